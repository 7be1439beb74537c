import { imageNetworkFiles } from '../images/image-store.ts';
import type { OwnDirectories } from '../images/writable-directories.ts';
import { type SystemView, sandboxUid } from './system-view.ts';

/** What a sandbox shows instead of this machine's system. */
export interface SandboxImage {
  /** Its root folder, with a place for all that is mounted in it. */
  readonly root: string;
  readonly user: { readonly uid: number; readonly gid: number };
  /** Folders that it may write, instead of those of the image. */
  readonly own: OwnDirectories;
}

export interface SandboxSettings {
  readonly system: SystemView;
  readonly image: SandboxImage | undefined;
  /** The attempt's work folder on the host; it is /work inside. */
  readonly workDirectory: string;
  /** The same for /tmp: on the disk, since a file in memory counts as memory of the attempt. */
  readonly temporaryDirectory: string;
  /** Its control group, where programs read how much memory and CPU they have. */
  readonly groupDirectory: string | undefined;
  readonly env: Readonly<Record<string, string>>;
  /** May it use the network? Then it sees the settings for it. */
  readonly network: boolean;
  /** Where it finds names, in a network of its own; undefined: as this machine does. */
  readonly resolverFile: string | undefined;
  /** Its /etc/hosts; undefined: as everywhere. */
  readonly hostsFile: string | undefined;
  /** Makes a network with only a loopback device; not needed by who is started in such a one. */
  readonly newNetwork: boolean;
  /** Device files that it gets besides the harmless ones, each with where it finds it. */
  readonly devices: readonly (readonly [file: string, place: string])[];
  /** Folders of the host that it may read, by where it finds them. */
  readonly shown: Readonly<Record<string, string>>;
  /** Folders of the host that it may write, each with where it finds it. */
  readonly volumes: readonly (readonly [directory: string, place: string])[];
  /** The same that it may only read, with all that is mounted in them. */
  readonly mounts: readonly (readonly [directory: string, place: string])[];
  /** Can files in memory be bounded? Only then are there few places for them. */
  readonly hasSizes: boolean;
  /** How much of them each such place takes; undefined: what the kernel allows, half of the memory. */
  readonly memoryBytes: number | undefined;
  /** Where the command begins. */
  readonly workdir: string;
  /** Host folders that must stay hidden even when they lie below one that is shown. */
  readonly hiddenDirectories: readonly string[];
  /** Descriptors, open in bwrap: where it reads the seccomp program, and where it reports the start. */
  readonly seccompFd: number;
  readonly statusFd: number;
}

/**
 * The options of bubblewrap (bwrap(1), 0.5 or later) for one attempt. They are read with `--args FD`,
 * because they hold the environment, and a command line can be read by everyone.
 *
 * bwrap has to be started by an unprivileged uid: started by root, the sandbox stays root whatever
 * `--uid` says.
 */
export function bubblewrapArguments(settings: SandboxSettings): string[] {
  const { image, newNetwork } = settings;
  const groupDirectory = settings.groupDirectory === undefined ? [] : [settings.groupDirectory];
  const forDevices = image || settings.devices.length === 0 ? [] : settings.system.forDevices;
  const { uid, gid } = image?.user ?? { uid: sandboxUid, gid: sandboxUid };
  return [
    ...['--unshare-user', '--unshare-pid', '--unshare-ipc', '--unshare-uts'],
    '--unshare-cgroup-try',
    ...(newNetwork ? ['--unshare-net'] : []),
    ...['--uid', String(uid), '--gid', String(gid)],
    ...['--die-with-parent', '--new-session'],
    ...(image ? filesOfImage(image, settings) : filesOfSystem(settings)),
    ...['--proc', '/proc', '--dev', '/dev'],
    ...settings.devices.flatMap(([file, place]) => ['--dev-bind-try', file, place]),
    ...forDevices.flatMap((path) => ['--ro-bind-try', path, path]),
    ...(settings.hasSizes ? ['--perms', '1777', ...filesInMemory('/dev/shm', settings)] : []),
    ...['--bind', settings.temporaryDirectory, '/tmp'],
    ...groupDirectory.flatMap((path) => ['--ro-bind', path, '/sys/fs/cgroup']),
    ...Object.entries(settings.shown).flatMap(([place, directory]) => [
      '--ro-bind',
      directory,
      place,
    ]),
    ...['--bind', settings.workDirectory, '/work', '--chdir', settings.workdir],
    // These come last so that no other mount point is resolved inside them. `checkMounts` rejects nesting.
    ...settings.volumes.flatMap(([directory, place]) => ['--bind', directory, place]),
    ...settings.mounts.flatMap(([directory, place]) => ['--ro-bind', directory, place]),
    ...(settings.hasSizes ? ['--remount-ro', '/dev'] : []),
    ...['--remount-ro', '/'],
    ...['--seccomp', String(settings.seccompFd)],
    ...['--json-status-fd', String(settings.statusFd)],
    '--clearenv',
    ...Object.entries(settings.env).flatMap(([name, value]) => ['--setenv', name, value]),
  ];
}

function filesOfSystem(settings: SandboxSettings): string[] {
  const { system, network, hiddenDirectories } = settings;
  const hosts = settings.hostsFile === undefined ? [] : ['/etc/hosts'];
  const etc = [...system.etc, ...(network ? system.etcForNetwork : hosts)];
  return [
    ...system.directories.flatMap((path) => ['--ro-bind', path, path]),
    ...system.links.flatMap(({ path, target }) => ['--symlink', target, path]),
    ...['--ro-bind', system.etcDirectory, '/etc'],
    ...etc.flatMap((path) => ['--ro-bind-try', sourceOf(path, settings), path]),
    ...['--dir', '/run', '--dir', '/var', '--symlink', '../tmp', '/var/tmp'],
    ...hiddenBelow(system.directories, hiddenDirectories).flatMap((path) =>
      filesInMemory(path, { ...settings, memoryBytes: 1 }),
    ),
  ];
}

function filesOfImage({ root, own }: SandboxImage, settings: SandboxSettings): string[] {
  const hosts = settings.hostsFile === undefined ? [] : ['/etc/hosts'];
  const network = settings.network ? imageNetworkFiles : hosts;
  return [
    ...['--ro-bind', root, '/'],
    ...own.copied.flatMap(([directory, place]) => ['--bind', directory, place]),
    ...own.shown.flatMap((place) => ['--ro-bind', `${root}${place}`, place]),
    ...filesInMemory('/run', settings),
    ...['--bind', settings.temporaryDirectory, '/var/tmp'],
    ...network.flatMap((path) => ['--ro-bind-try', sourceOf(path, settings), path]),
  ];
}

/** No limit of a process counts them. The kernel rounds up to a page. */
function filesInMemory(place: string, { hasSizes, memoryBytes }: SandboxSettings): string[] {
  const isBounded = hasSizes && memoryBytes !== undefined;
  return [...(isBounded ? ['--size', String(memoryBytes)] : []), '--tmpfs', place];
}

function sourceOf(path: string, settings: SandboxSettings): string {
  const { resolverFile = path, hostsFile = path } = settings;
  if (path === '/etc/hosts') return hostsFile;
  return path === '/etc/resolv.conf' ? resolverFile : path;
}

/** Those that would be seen, and are not inside one that is hidden anyway. */
function hiddenBelow(shown: readonly string[], hidden: readonly string[]): string[] {
  const isBelow = (path: string, directories: readonly string[]) =>
    directories.some((directory) => path.startsWith(`${directory}/`));
  return hidden.filter((path) => isBelow(path, shown) && !isBelow(path, hidden));
}

/**
 * Did bwrap get as far as running the command? Its status report ends with an `exit-code` only then;
 * without one, the sandbox could not be set up or the command could not be executed.
 */
export function commandRan(statusReport: string): boolean {
  return statusReport.includes('"exit-code"');
}
