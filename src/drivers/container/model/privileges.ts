/** Decides which container settings give a workload power over its host. */
import type { ContainerOptions } from './container-options.ts';

/** The capabilities that a container has by default: Docker's, without MKNOD and NET_RAW. */
export const defaultCapabilities: readonly string[] = [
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

/** Converts `cap_chown` to `CHOWN`. */
export function capabilityName(text: string): string {
  return text.toUpperCase().replace(/^CAP_/, '');
}

/**
 * Lists the settings that give power over the host, such as `cap_add NET_ADMIN`. Empty if there are
 * none. Adding a default capability is not privileged, because it only undoes `cap_drop`.
 *
 * The host network alone has its own rule (`worker.host_network`). Together with `allow_privileged`,
 * which a Compose file requires for it, it is privileged as well.
 */
export function privilegedReasons(spec: {
  readonly container?: ContainerOptions | undefined;
  readonly host_network?: boolean | undefined;
  readonly allow_privileged?: boolean | undefined;
}): readonly string[] {
  const { container = {} } = spec;
  const { cap_add = [], devices = [], security_opt = [], host_paths = [] } = container;
  const added = cap_add.map(capabilityName).filter((name) => !defaultCapabilities.includes(name));
  return [
    ...(container.privileged ? ['privileged'] : []),
    ...added.map((name) => `cap_add ${name}`),
    ...devices.map(({ host }) => `device ${host}`),
    ...security_opt.map((option) => `security_opt ${option}`),
    ...(container.host_pid ? ['host PID namespace'] : []),
    ...(container.host_ipc ? ['host IPC namespace'] : []),
    ...host_paths.map(({ source }) => `host path ${source}`),
    ...(spec.host_network && spec.allow_privileged ? ['host network'] : []),
  ];
}
