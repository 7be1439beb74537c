/** Builds the bubblewrap options for an attempt's sandbox. */

import type { WritableDirectories } from '../../images/model/image-paths.ts';
import type { BindMount } from '../../mounts/bind-mounts.ts';
import { type SystemView, sandboxUid } from './system-view.ts';

/** An image that a sandbox uses as its root instead of the host system. */
export interface SandboxImage {
  /** The root directory, which already contains every mount point. */
  readonly root: string;
  readonly user: { readonly uid: number; readonly gid: number };
  /** Writable copies that replace directories of the image. */
  readonly writableCopies: WritableDirectories;
}

export interface SandboxSettings {
  readonly system: SystemView;
  /** See `findPackageDirectories`. */
  readonly packageDirectories: readonly string[];
  readonly image: SandboxImage | undefined;
  /** The ids without an image. Undefined: `sandboxUid`. */
  readonly user?: SandboxImage['user'] | undefined;
  /** The host directory that is mounted at /work. */
  readonly workDirectory: string;
  /**
   * The host directory that is mounted at /tmp. It is on disk, because a tmpfs would count against
   * the memory limit.
   */
  readonly temporaryDirectory: string;
  /** The attempt's cgroup, from which programs read their memory and CPU limits. */
  readonly groupDirectory: string | undefined;
  readonly env: Readonly<Record<string, string>>;
  /** Whether the attempt runs in the host's network namespace. */
  readonly isHostNetwork: boolean;
  /** The files that are mounted over those in /etc, keyed by sandbox path. */
  readonly networkFiles: Readonly<Record<string, string>>;
  /** Create a network namespace with only loopback. Unnecessary if the runner is already in one. */
  readonly newNetwork: boolean;
  /** Devices to add to bwrap's default set, as host path and sandbox path. */
  readonly devices: readonly (readonly [file: string, place: string])[];
  /** Read-only host directories, keyed by sandbox path. */
  readonly readOnlyMounts: Readonly<Record<string, string>>;
  /** The task's volumes, shared directories and files, outer mounts first. */
  readonly binds: readonly Pick<BindMount, 'source' | 'target' | 'isReadOnly'>[];
  /**
   * Whether bwrap can limit the size of a tmpfs. Only then is /dev made read-only, with a separate
   * /dev/shm.
   */
  readonly supportsTmpfsSize: boolean;
  /** Size limit for each tmpfs. Undefined: the kernel's default of half the memory. */
  readonly memoryBytes: number | undefined;
  /** Options for the command that is process 1 of a shared sandbox, instead of bwrap's own init. */
  readonly itemRunner?: { readonly messageQueuesPath: string } | undefined;
  /** Default: that of the node. */
  readonly hostname?: string | undefined;
  /** See `loginOptions` and `programOptions`. */
  readonly extraOptions?: readonly string[] | undefined;
  /** The command's working directory. */
  readonly workdir: string;
  /** Host directories that must stay hidden even if they are inside a mounted one. */
  readonly hiddenDirectories: readonly string[];
  /**
   * Descriptors that bwrap inherits, for reading the seccomp program and for writing its status.
   */
  readonly seccompFd: number;
  readonly statusFd: number;
}

/**
 * Returns the options of bubblewrap (bwrap(1), 0.4 or later) for one attempt. Pass them with
 * `--args FD`, because they include the environment and any local user can read a command line.
 *
 * bwrap must be started by an unprivileged uid. If root starts it, the sandbox runs as root
 * regardless of `--uid`.
 */
export function bubblewrapArguments(settings: SandboxSettings): string[] {
  const { image, newNetwork } = settings;
  const groupDirectory = settings.groupDirectory === undefined ? [] : [settings.groupDirectory];
  const forDevices = settings.devices.length === 0 ? [] : settings.system.forDevices;
  const { uid, gid } = image?.user ?? settings.user ?? { uid: sandboxUid, gid: sandboxUid };
  return [
    ...['--unshare-user', '--unshare-pid', '--unshare-ipc', '--unshare-uts'],
    '--unshare-cgroup-try',
    ...(newNetwork ? ['--unshare-net'] : []),
    ...['--uid', String(uid), '--gid', String(gid)],
    ...['--die-with-parent', '--new-session'],
    ...(image ? imageMounts(image, settings) : systemMounts(settings)),
    ...Object.entries(settings.networkFiles).flatMap(([path, file]) => [
      '--ro-bind-try',
      file,
      path,
    ]),
    ...['--proc', '/proc', '--dev', '/dev'],
    // The task cannot write there, but could pass a descriptor to a container that runs as the host's root.
    ...['--ro-bind-try', '/proc/sys', '/proc/sys'],
    ...settings.devices.flatMap(([file, mountPath]) => ['--dev-bind-try', file, mountPath]),
    ...(image && forDevices.length > 0
      ? tmpfsOptions('/sys', { ...settings, memoryBytes: 1 })
      : []),
    ...forDevices.flatMap((path) => ['--ro-bind-try', path, path]),
    ...(settings.supportsTmpfsSize
      ? ['--perms', '1777', ...tmpfsOptions('/dev/shm', settings)]
      : []),
    ...(settings.hostname === undefined ? [] : ['--hostname', settings.hostname]),
    ...(settings.extraOptions ?? []),
    ...['--bind', settings.temporaryDirectory, '/tmp'],
    ...groupDirectory.flatMap((path) => ['--ro-bind', path, '/sys/fs/cgroup']),
    ...Object.entries(settings.readOnlyMounts).flatMap(([mountPath, directory]) => [
      '--ro-bind',
      directory,
      mountPath,
    ]),
    ...['--bind', settings.workDirectory, '/work', '--chdir', settings.workdir],
    // Mount the task's volumes and host directories last, so that none of the mount points above is
    // resolved inside one of them.
    ...settings.binds.flatMap(({ source, target, isReadOnly }) => [
      isReadOnly ? '--ro-bind' : '--bind',
      source,
      target,
    ]),
    ...(settings.itemRunner
      ? ['--as-pid-1', '--mqueue', settings.itemRunner.messageQueuesPath]
      : []),
    ...(settings.supportsTmpfsSize ? ['--remount-ro', '/dev'] : []),
    ...['--remount-ro', '/'],
    ...['--seccomp', String(settings.seccompFd)],
    ...['--json-status-fd', String(settings.statusFd)],
    // Old versions lack --clearenv. A runner starts without variables, and exports only this one.
    ...(settings.supportsTmpfsSize ? ['--clearenv'] : ['--unsetenv', 'MUSTER_ATTEMPT']),
    ...Object.entries(settings.env).flatMap(([name, value]) => ['--setenv', name, value]),
  ];
}

function systemMounts(settings: SandboxSettings): string[] {
  const { system, packageDirectories, hiddenDirectories } = settings;
  return [
    ...system.directories.flatMap((path) => ['--ro-bind', path, path]),
    ...system.links.flatMap(({ path, target }) => ['--symlink', target, path]),
    ...(settings.isHostNetwork ? system.forHostNetwork : []).flatMap((path) => [
      '--ro-bind-try',
      path,
      path,
    ]),
    ...['--ro-bind', system.etcDirectory, '/etc'],
    ...['--dir', '/run', '--dir', '/var', '--symlink', '../tmp', '/var/tmp'],
    ...packageDirectories.flatMap((path) => ['--ro-bind-try', path, path]),
    ...hiddenBelow(system.directories, hiddenDirectories).flatMap((path) =>
      tmpfsOptions(path, { ...settings, memoryBytes: 1 }),
    ),
  ];
}

function imageMounts(
  { root, writableCopies: own }: SandboxImage,
  settings: SandboxSettings,
): string[] {
  return [
    ...['--ro-bind', root, '/'],
    ...own.copied.flatMap(([directory, mountPath]) => ['--bind', directory, mountPath]),
    ...own.readOnlyPaths.flatMap((mountPath) => ['--ro-bind', `${root}${mountPath}`, mountPath]),
    ...tmpfsOptions('/run', settings),
    ...['--bind', settings.temporaryDirectory, '/var/tmp'],
  ];
}

/**
 * Returns the options that mount a tmpfs. It gets a size limit, because no rlimit covers its files.
 * The kernel rounds the size up to a page.
 */
function tmpfsOptions(
  mountPath: string,
  { supportsTmpfsSize, memoryBytes }: SandboxSettings,
): string[] {
  const isBounded = supportsTmpfsSize && memoryBytes !== undefined;
  return [...(isBounded ? ['--size', String(memoryBytes)] : []), '--tmpfs', mountPath];
}

/**
 * Returns the hidden paths that are inside a mounted directory and not inside another hidden one.
 */
function hiddenBelow(shown: readonly string[], hidden: readonly string[]): string[] {
  const isBelow = (path: string, directories: readonly string[]) =>
    directories.some((directory) => path.startsWith(`${directory}/`));
  return hidden.filter((path) => isBelow(path, shown) && !isBelow(path, hidden));
}

/**
 * Whether bwrap executed the command. Only then does its status report end with an `exit-code`.
 * Otherwise the sandbox setup or the exec failed.
 */
export function commandRan(statusReport: string): boolean {
  return statusReport.includes('"exit-code"');
}
