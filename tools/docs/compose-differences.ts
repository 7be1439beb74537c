/**
 * The known differences between a project under Docker Compose and under Muster. The Compose reference lists
 * them. The differential suite (tests/e2e/support/compose-rows.ts) fails on any other difference, and on a
 * listed one that no longer occurs.
 */

interface Difference {
  readonly description: string;
  readonly reason: string;
  /** Maps the name of each affected observation to its value under Muster. Absent if it has no row. */
  readonly observed?: Readonly<Record<string, string>>;
  /** Default: both runtimes. */
  readonly only?: 'runc' | 'dockerd';
}

export const composeDifferences: readonly Difference[] = [
  {
    description:
      'A deployment that replaces or drops a mount with data needs `--allow storage-change`.',
    reason: 'Docker would start the application on empty data without a warning.',
    observed: { 'another volume at a mount point': 'refused' },
  },
  {
    description:
      'Under runc, a container with `network_mode: service:` has no raw sockets, which the `ping` of BusyBox needs. On older kernels, neither has one with a `net.core` sysctl.',
    reason: 'Its user namespace does not own the network.',
    observed: { 'ping in the network of another service': 'no' },
    only: 'runc',
  },
  {
    description:
      'Under runc, two containers may share a writable path on NFS or FUSE only with `--allow no-locks:PATH`.',
    reason:
      'Each container has its own page cache and POSIX locks there, so SQLite would lose rows.',
    only: 'runc',
  },
  {
    description:
      'A container is also re-created when it moves to another node, and by a `restart` command if its service has several replicas or `start-first`.',
    reason:
      'Its files are on one node, and the old container still uses them during a rolling restart.',
  },
  {
    description: 'A client that connects over IPv6 or through another node appears as `192.0.0.8`.',
    reason:
      'The network has only IPv4. Docker shows its gateway address in such a network, which applications tend to trust.',
  },
  {
    description:
      'Through the Docker socket, services have neither their labels nor their names. A reverse proxy that needs them is rejected.',
    reason: 'Muster manages the containers, and may run them without Docker.',
  },
  {
    description:
      'An anonymous volume in the file keeps its data when the project is removed and deployed again.',
    reason: 'Its name is derived from the service and the mount point.',
    observed: { 'anonymous volume after a removal': 'kept' },
  },
  {
    description:
      'A missing source of a bind mount is created only by a deployment, with the owner of its parent directory, and not as root.',
    reason:
      'At a later start, an empty directory would hide the loss of its data. A file server may deny access to root.',
    observed: { 'owner of a created source': '1000:1000 755' },
  },
  {
    description:
      'Secrets and configs from files are copies that every user of the container can read.',
    reason: 'They are stored in the cluster, so that the service can run on any node.',
    observed: { 'modes of a secret and a config': '444 444' },
  },
  {
    description: 'A container lacks `MKNOD`.',
    reason: 'It could leave device files for the node to open.',
    observed: { 'default capabilities': '00000000a00425fb' },
  },
];
