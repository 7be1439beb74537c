/**
 * The known differences between a project under Docker Compose and under Muster. The Compose reference lists
 * them. The differential suite (tests/e2e/support/compose-rows.ts) fails on any other difference, and on a
 * listed one that no longer occurs.
 */

interface Difference {
  readonly description: string;
  readonly reason: string;
  /** Maps the name of each affected observation to its value under Muster. */
  readonly observed: Readonly<Record<string, string>>;
  /** Default: both runtimes. */
  readonly only?: 'runc' | 'dockerd';
}

export const composeDifferences: readonly Difference[] = [
  {
    description:
      'Files that a container writes outside its mounts and the volumes of its image are lost when it restarts. Docker loses them only at an update or removal.',
    reason: 'Every start creates a new container.',
    observed: {
      'container files after a restart': 'lost',
      'container files after a stop': 'lost',
      'container files after a crash': 'lost',
    },
  },
  {
    description:
      'An anonymous volume in the file keeps its data when the project is removed and deployed again.',
    reason: 'Its name is derived from the service and the mount point.',
    observed: { 'anonymous volume after a removal': 'kept' },
  },
  {
    description:
      'A missing source of a bind mount is created with the owner of its parent directory, and not as root.',
    reason: 'A file server may deny access to root.',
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
