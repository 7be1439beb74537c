/** Builds a container's `config.json` (https://github.com/opencontainers/runtime-spec). */

import type { ContainerOptions } from '../../../domain/runtimes/container-options.ts';
import type { ContainerUser } from '../../images/model/accounts.ts';
import { setuidCapabilities, setuidProfile } from '../../mounts/setuid-profile.ts';
import { capabilitiesOf, tmpfsOptions } from '../engine/model/privileges.ts';
import { bundleDirectory } from './model/mount-plan.ts';
import { seccompProfile } from './seccomp-profile.ts';

/** A bind mount. runc resolves the target inside the container's root. */
export interface ContainerBind {
  readonly source: string;
  readonly target: string;
  readonly isReadOnly: boolean;
}

/** A device file for runc to create, which requires root on the host. */
export interface ContainerDevice {
  readonly path: string;
  readonly type: 'c' | 'b';
  readonly major: number;
  readonly minor: number;
  readonly fileMode: number;
  readonly uid: number;
  readonly gid: number;
  /** Any of `r`, `w` and `m`. */
  readonly access: string;
}

export interface ContainerSettings {
  readonly options: ContainerOptions;
  readonly command: readonly string[];
  readonly env: Readonly<Record<string, string>>;
  readonly workdir: string;
  readonly user: ContainerUser;
  readonly hostname: string;
  readonly binds: readonly ContainerBind[];
  /** Whether the container writes to a host directory, where a setuid file would be a threat. */
  readonly forbidsSetuid: boolean;
  readonly isInProject?: boolean;
  /** If set, runc mounts the container's cgroups, and hides these hierarchies. */
  readonly hiddenCgroups?: readonly string[] | undefined;
  /** Set if runc runs as root on the host, where it also manages a cgroup. */
  readonly privileged?: {
    readonly devices: readonly ContainerDevice[];
    /** The capabilities that this machine can grant. */
    readonly capabilities: readonly string[];
    readonly groupName: string;
    readonly memoryBytes: number | undefined;
    readonly cpus: number | undefined;
    readonly pids: number;
    readonly fileSizeBytes: number | undefined;
  };
}

/** The paths that Docker hides or makes read-only. */
const maskedPaths = [
  ...'acpi asound kcore keys latency_stats sched_debug scsi timer_list timer_stats'
    .split(' ')
    .map((name) => `/proc/${name}`),
  '/sys/firmware',
  '/sys/devices/virtual/powercap',
];
const readonlyPaths = ['/proc/bus', '/proc/fs', '/proc/irq', '/proc/sys', '/proc/sysrq-trigger'];
const shmBytesDefault = 64 << 20;
const cpuPeriodUs = 100_000;

/** Returns the value of a security option such as `seccomp=unconfined`. */
export function securityOption({ security_opt = [] }: ContainerOptions, name: string) {
  return security_opt.findLast((option) => option.startsWith(name))?.slice(name.length + 1);
}

export function runtimeConfig(settings: ContainerSettings) {
  const { options, user, privileged, forbidsSetuid } = settings;
  const forbidden: readonly string[] = forbidsSetuid ? setuidCapabilities : [];
  const isUnconfined = (name: string) =>
    options.privileged === true || securityOption(options, name) === 'unconfined';
  const capabilities = capabilitiesOf(options, settings.isInProject).filter(
    (name) => !forbidden.includes(name) && (privileged?.capabilities.includes(name) ?? true),
  );
  const bounding = capabilities.map((name) => `CAP_${name}`);
  const held = user.uid === 0 ? bounding : [];
  const profile = securityOption(options, 'apparmor');
  // The network namespace is the runner's, and the user namespace already exists.
  const namespaces = [
    ...['mount', 'uts', 'cgroup'],
    ...(options.host_pid ? [] : ['pid']),
    ...(options.host_ipc ? [] : ['ipc']),
  ];
  const sysctls = Object.entries(options.sysctls ?? {});
  return {
    ociVersion: '1.0.2',
    root: { path: 'rootfs', readonly: options.read_only ?? false },
    hostname: settings.hostname,
    process: {
      terminal: options.tty ?? false,
      user: { uid: user.uid, gid: user.gid, additionalGids: user.additionalGids },
      args: settings.command,
      env: Object.entries(settings.env).map((entry) => entry.join('=')),
      cwd: settings.workdir,
      capabilities: { bounding, effective: held, permitted: held },
      noNewPrivileges: options.no_new_privileges ?? false,
      ...(profile !== undefined && profile !== 'unconfined' && { apparmorProfile: profile }),
      rlimits: rlimitsOf(settings),
      ...(privileged && { oomScoreAdj: 500 }),
    },
    mounts: mountsOf(settings),
    linux: {
      namespaces: namespaces.map((type) => ({ type })),
      sysctl: Object.fromEntries(sysctls.filter(([name]) => !name.startsWith('net.'))),
      ...(!isUnconfined('seccomp') && {
        seccomp: forbidsSetuid ? setuidProfile() : seccompProfile(capabilities),
      }),
      ...(!isUnconfined('systempaths') && {
        maskedPaths: [...maskedPaths, ...(settings.hiddenCgroups ?? [])],
        readonlyPaths,
      }),
      ...(privileged && controlGroupOf(privileged, options)),
    },
  };
}

/** Stands for RLIM_INFINITY, which a JavaScript number cannot represent. */
const unlimited = -1;

type RuntimeConfig = ReturnType<typeof runtimeConfig>;

export function decodeRuntimeConfig(text: string): RuntimeConfig {
  // `encodeRuntimeConfig` wrote the text, and only the runc that receives the result can change it.
  return JSON.parse(
    text.replace(/([{,]"(?:soft|hard)"):18446744073709551615\b/g, '$1:-1'),
  ) as RuntimeConfig;
}

/** Serialises the result of `runtimeConfig`, or its `process`. */
export function encodeRuntimeConfig(config: RuntimeConfig | RuntimeConfig['process']): string {
  // A quote inside a string is escaped, so the pattern matches only keys.
  return JSON.stringify(config).replace(/([{,]"(?:soft|hard)"):-1\b/g, '$1:18446744073709551615');
}

function rlimitsOf({ options, privileged }: ContainerSettings) {
  const fixed = (value: number) => ({ soft: value, hard: value });
  // An unprivileged container inherits these limits from its runner.
  const defaults = privileged && {
    core: fixed(0),
    fsize: fixed(privileged.fileSizeBytes ?? unlimited),
  };
  return Object.entries({ ...defaults, ...options.ulimits }).map(([name, { soft, hard }]) => ({
    type: `RLIMIT_${name.toUpperCase()}`,
    soft,
    hard,
  }));
}

function controlGroupOf(
  { devices, groupName, memoryBytes, cpus, pids }: NonNullable<ContainerSettings['privileged']>,
  options: ContainerOptions,
) {
  const rules = devices.map(({ type, major, minor, access }) => ({
    allow: true,
    type,
    major,
    minor,
    access,
  }));
  return {
    cgroupsPath: groupName,
    devices: devices.map(({ access: _access, ...device }) => device),
    resources: {
      devices: [{ allow: options.privileged ?? false, access: 'rwm' }, ...rules],
      pids: { limit: pids },
      ...(memoryBytes !== undefined && { memory: { limit: memoryBytes } }),
      ...(cpus && {
        cpu: { period: cpuPeriodUs, quota: Math.max(1000, Math.round(cpus * cpuPeriodUs)) },
      }),
    },
  };
}

function mountsOf({ options, binds, hiddenCgroups }: ContainerSettings) {
  const restricted = ['nosuid', 'nodev', 'noexec'];
  const special = (type: string, destination: string, ...flags: string[]) => ({
    destination,
    type,
    source: type,
    options: flags,
  });
  const bind = ({ source, target, isReadOnly }: ContainerBind) => ({
    destination: target,
    type: 'bind',
    source,
    // `rro` makes the mount and all mounts below it read-only.
    options: ['rbind', ...(isReadOnly ? ['rro'] : [])],
  });
  const shmSize = `size=${options.shm_bytes ?? shmBytesDefault}`;
  const system = [
    special('proc', '/proc', ...restricted),
    special('tmpfs', '/dev', 'nosuid', 'mode=755', 'size=65536k'),
    special(
      'devpts',
      '/dev/pts',
      'nosuid',
      'noexec',
      'newinstance',
      'ptmxmode=0666',
      'mode=0620',
      'gid=5',
    ),
    special('mqueue', '/dev/mqueue', ...restricted),
    options.host_ipc
      ? bind({ source: '/dev/shm', target: '/dev/shm', isReadOnly: false })
      : special('tmpfs', '/dev/shm', ...restricted, 'mode=1777', shmSize),
    options.privileged
      ? special('sysfs', '/sys', ...restricted)
      : bind({ source: `${bundleDirectory}/sys`, target: '/sys', isReadOnly: true }),
    ...(hiddenCgroups && !binds.some(({ target }) => target === '/sys')
      ? [special('cgroup', '/sys/fs/cgroup', 'ro', ...restricted)]
      : []),
  ];
  const own = [
    ...Object.entries(options.tmpfs ?? {}).map(([path, mount]) =>
      special('tmpfs', path, ...tmpfsOptions(mount)),
    ),
    ...binds.map(bind),
  ];
  const isReplaced = ({ destination }: { destination: string }) =>
    own.some((mount) => mount.destination === destination);
  // Outer mounts precede the ones inside them.
  return [...system.filter((mount) => !isReplaced(mount)), ...own].toSorted(
    (a, b) => a.destination.split('/').length - b.destination.split('/').length,
  );
}
