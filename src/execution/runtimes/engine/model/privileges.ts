/** A container's capabilities, and the settings that give a workload power over its host. */

import { noProject } from '../../../../domain/nodes/shares.ts';
import type { ContainerOptions } from '../../../../domain/runtimes/container-options.ts';

/** The capabilities of Linux, in the order of their numbers in linux/capability.h. */
export const allCapabilities: readonly string[] =
  `CHOWN DAC_OVERRIDE DAC_READ_SEARCH FOWNER FSETID KILL
  SETGID SETUID SETPCAP LINUX_IMMUTABLE NET_BIND_SERVICE NET_BROADCAST NET_ADMIN NET_RAW IPC_LOCK IPC_OWNER
  SYS_MODULE SYS_RAWIO SYS_CHROOT SYS_PTRACE SYS_PACCT SYS_ADMIN SYS_BOOT SYS_NICE SYS_RESOURCE SYS_TIME
  SYS_TTY_CONFIG MKNOD LEASE AUDIT_WRITE AUDIT_CONTROL SETFCAP MAC_OVERRIDE MAC_ADMIN SYSLOG WAKE_ALARM
  BLOCK_SUSPEND AUDIT_READ PERFMON BPF CHECKPOINT_RESTORE`.split(/\s+/);

/**
 * The capabilities that a container has by default: Docker's, without two. With MKNOD, a container
 * could leave device files for the node to open. With NET_RAW, it could forge frames on a bridge that
 * other users' containers share, so only the members of a project network have it.
 */
const defaultCapabilities: readonly string[] = [
  'AUDIT_WRITE',
  'CHOWN',
  'DAC_OVERRIDE',
  'FOWNER',
  'FSETID',
  'KILL',
  'NET_BIND_SERVICE',
  'SETFCAP',
  'SETGID',
  'SETPCAP',
  'SETUID',
  'SYS_CHROOT',
];

/** The capabilities that a container engine may grant unless they are dropped. */
export const engineCapabilities: readonly string[] = [...defaultCapabilities, 'MKNOD', 'NET_RAW'];

/**
 * Applies `cap_add` and `cap_drop`. As in Docker, an added capability wins, unless it is `ALL`.
 * @param isInProject Whether the container's only link leads to a router that checks its source address.
 */
export function capabilitiesOf(
  { privileged, cap_add = [], cap_drop = [] }: ContainerOptions,
  isInProject = false,
) {
  if (privileged) return allCapabilities;
  const added = cap_add.map(capabilityName);
  const dropped = cap_drop.map(capabilityName);
  if (added.includes('ALL')) return allCapabilities.filter((name) => !dropped.includes(name));
  const isKept = (name: string) =>
    (defaultCapabilities.includes(name) || (isInProject && name === 'NET_RAW')) &&
    !dropped.includes(name) &&
    !dropped.includes('ALL');
  return allCapabilities.filter((name) => added.includes(name) || isKept(name));
}

/** Returns the mount options of a tmpfs, with Docker's defaults. */
export function tmpfsOptions(mount: NonNullable<ContainerOptions['tmpfs']>[string]): string[] {
  const { size_bytes: sizeBytes, mode, exec } = mount;
  return [
    ...['nosuid', 'nodev', exec ? 'exec' : 'noexec'],
    ...(mode === undefined ? [] : [`mode=${mode.toString(8)}`]),
    ...(sizeBytes === undefined ? [] : [`size=${sizeBytes}`]),
  ];
}

/** Limits that allow real-time scheduling, a higher priority, or core dumps that the host handles. */
const privilegedUlimits = ['core', 'nice', 'rtprio'];

/** Converts `cap_chown` to `CHOWN`. */
export function capabilityName(text: string): string {
  return text.toUpperCase().replace(/^CAP_/, '');
}

/** The power over the host that each setting gives, or null if it acts only inside the container. */
const privilegesBySetting: Readonly<
  Record<keyof ContainerOptions, ((container: ContainerOptions) => readonly string[]) | null>
> = {
  privileged: ({ privileged }) => (privileged ? ['privileged'] : []),
  cap_add: ({ cap_add = [] }) =>
    cap_add
      .map(capabilityName)
      .flatMap((name) => (defaultCapabilities.includes(name) ? [] : `cap_add ${name}`)),
  devices: ({ devices = [] }) => devices.map(({ host }) => `device ${host}`),
  security_opt: ({ security_opt = [] }) => security_opt.map((option) => `security_opt ${option}`),
  ulimits: ({ ulimits }) =>
    privilegedUlimits.flatMap((name) => (ulimits?.[name]?.hard ? `ulimit ${name}` : [])),
  host_pid: ({ host_pid }) => (host_pid ? ['host PID namespace'] : []),
  host_ipc: ({ host_ipc }) => (host_ipc ? ['host IPC namespace'] : []),
  host_paths: ({ host_paths = [] }) => host_paths.map(({ source }) => `host path ${source}`),

  user: null,
  group_add: null,
  hostname: null,
  read_only: null,
  init: null,
  tty: null,
  stop_signal: null,
  shm_bytes: null,
  tmpfs: null,
  cap_drop: null,
  no_new_privileges: null,
  sysctls: null,
  dns: null,
  dns_search: null,
  dns_options: null,
  extra_hosts: null,
};
const privilegeChecks = Object.values(privilegesBySetting).filter((check) => check !== null);

/**
 * Lists the settings that give power over the host, such as `cap_add NET_ADMIN`. Empty if there are
 * none. Adding a default capability is not privileged, because it only undoes `cap_drop`.
 *
 * The host network alone has its own rule (`worker.host_network`). For an image of a Compose project, which
 * has `host_access`, it is privileged as well.
 */
export function privilegedReasons(spec: {
  readonly container?: ContainerOptions | undefined;
  readonly build?: object | undefined;
  readonly image?: string | undefined;
  readonly host_network?: boolean | undefined;
  readonly host_access?: { readonly project?: string } | undefined;
}): readonly string[] {
  const { container = {} } = spec;
  const isInProject = spec.host_access && spec.host_access.project !== noProject;
  return [
    // A build is privileged, because a Dockerfile runs arbitrary code in the engine, outside the task's
    // limits and network.
    ...(spec.build ? ['image build'] : []),
    ...privilegeChecks.flatMap((privilegesOf) => privilegesOf(container)),
    ...(spec.image !== undefined && spec.host_network && isInProject ? ['host network'] : []),
  ];
}
