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
  const [added, dropped] = [cap_add.map(capabilityName), cap_drop.map(capabilityName)];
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
  const { cap_add = [], devices = [], security_opt = [], host_paths = [] } = container;
  const added = cap_add.map(capabilityName).filter((name) => !defaultCapabilities.includes(name));
  return [
    // A build is privileged, because a Dockerfile runs arbitrary code in the engine, outside the task's
    // limits and network.
    ...(spec.build ? ['image build'] : []),
    ...(container.privileged ? ['privileged'] : []),
    ...added.map((name) => `cap_add ${name}`),
    ...devices.map(({ host }) => `device ${host}`),
    ...security_opt.map((option) => `security_opt ${option}`),
    ...privilegedUlimits
      .filter((name) => (container.ulimits?.[name]?.hard ?? 0) !== 0)
      .map((name) => `ulimit ${name}`),
    ...(container.host_pid ? ['host PID namespace'] : []),
    ...(container.host_ipc ? ['host IPC namespace'] : []),
    ...host_paths.map(({ source }) => `host path ${source}`),
    ...(spec.image !== undefined && spec.host_network && isInProject ? ['host network'] : []),
  ];
}
