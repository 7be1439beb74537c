/** Decides whether a node's shared directories satisfy a mount. The scheduler and the node both use this. */

/** The part of a node's lending rules that describes its shared directories. */
export interface Shares {
  readonly directories?: readonly string[];
  /** Those of `directories` that tasks may write to. */
  readonly writable_directories?: readonly string[];
  /** Those of `directories` that contain no home directory. Colleagues can read them by default. */
  readonly open_directories?: readonly string[];
  /** Those of `writable_directories` in which only one task at a time may write to a path. */
  readonly single_writer_directories?: readonly string[];
  /** Those of `writable_directories` in which writers may run together even if locks are unreliable. */
  readonly no_locks_directories?: readonly string[];
  /** Each of `writable_directories` → its `PathFacts.inode` when it was shared. */
  readonly directory_inodes?: Readonly<Record<string, string>>;
  /** Name of a shared file system → its entry in `directories`. */
  readonly named_directories?: Readonly<Record<string, string>>;
  /** Those of `directories` that other nodes can mount by name. */
  readonly served_directories?: Readonly<Record<string, Serving>>;
}

/** Why other nodes cannot mount a directory. Work on its own node is not affected. */
export interface ServingObstacle {
  readonly reason: string;
  /** Whether they can still read it. */
  readonly writes_only: boolean;
}

export interface Serving {
  /** As it was found when the directory was shared. */
  readonly obstacle?: ServingObstacle;
  /** A mount point that was then below the directory. NFS clients do not see such file systems. */
  readonly inner_mount?: string;
  /** The only owners whose work may mount the directory, as `user:NAME` or `key:NAME`. */
  readonly users?: readonly string[];
}

/** What a node reports about one of its paths. */
export interface PathFacts {
  /** The path without symbolic links. Its last components may be missing. */
  readonly real: string;
  readonly exists: boolean;
  /** Whether it overlaps the node's data directory. */
  readonly is_node_data: boolean;
  /** Whether it is or contains the home directory of an account. */
  readonly is_home: boolean;
  /** Whether workloads would write to it through bindfs, where file locks are unreliable. */
  readonly needs_bindfs: boolean;
  /** Whether root owns the directory, and the work of non-admins could not write to it. */
  readonly needs_owner?: boolean;
  /** How to mount the directory with `nosuid`, if it lacks that option. */
  readonly nosuid_remedy?: string;
  /** Distinguishes a directory from any other that later has its path. */
  readonly inode?: string;
  /** What would restrict `--serve`. Absent unless it is a directory. */
  readonly serving?: Pick<Serving, 'obstacle' | 'inner_mount'>;
}

/** An entry of a spec's `mounts`. */
export interface MountRequest {
  readonly source: string;
  readonly writable?: boolean;
  readonly create?: boolean;
  readonly optional?: boolean;
  readonly project?: string;
  readonly share?: string | undefined;
}

/**
 * The `project` of a host path that an admin has approved for one task or service. The spec itself records
 * that approval. The names of Compose projects have no capital letters.
 */
export const noProject = 'None';

export const shareNamePattern = '^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$';

/** A Unix account, with an optional group, as for chown(1). */
export const unixOwnerPattern = '^\\w[\\w.@-]{0,63}(:\\w[\\w.@-]{0,63})?$';

export const shareUserPattern = '^(user|key):[^\\s/,]{1,120}$';

export function isInside(path: string, directory: string): boolean {
  return path === directory || path.startsWith(directory === '/' ? directory : `${directory}/`);
}

/** Returns the name of the shared file system that a source refers to, or undefined for a host path. */
export function shareNameOf(source: string): string | undefined {
  return source.startsWith('/') ? undefined : source.split('/')[0];
}

/** Returns the source's path on the node, or undefined if the node lacks its shared file system. */
export function hostPathOf({ named_directories: named = {} }: Shares, source: string) {
  const name = shareNameOf(source);
  if (name === undefined) return source;
  return Object.hasOwn(named, name) ? `${named[name]}${source.slice(name.length)}` : undefined;
}

/** Returns the names of the shares around a host path. */
export function shareNamesAround(
  { named_directories: named = {} }: Shares,
  path: string,
): string[] {
  return Object.entries(named).flatMap(([name, directory]) =>
    isInside(path, directory) ? name : [],
  );
}

/** Returns the innermost shared directory around the path. */
export function innermostShareOf({ directories = [] }: Shares, path: string): string | undefined {
  return directories
    .filter((directory) => isInside(path, directory))
    .toSorted((a, b) => b.length - a.length)[0];
}

/** Returns the outermost directory around the path that is shared for writing. */
export function writableShareOf(shares: Shares, path: string): string | undefined {
  const around = shares.writable_directories?.filter(
    (directory) => isInside(path, directory) && shares.directories?.includes(directory),
  );
  return around?.toSorted((a, b) => a.length - b.length)[0];
}

/** How many workloads at a time may write to a path on which file locks are unreliable. */
export type Writers = 'single' | 'concurrent';

/** Undefined if the owner has made no choice, because the share's file system has changed since. */
export function writersOf(shares: Shares, path: string): Writers | undefined {
  if (shares.single_writer_directories?.some((it) => overlaps(path, it))) return 'single';
  const isUnlocked = shares.no_locks_directories?.some((directory) => isInside(path, directory));
  return isUnlocked ? 'concurrent' : undefined;
}

/** Directories that hold kernel interfaces, the sockets of system services or the state of an engine. */
const systemDirectories = [
  ...['/proc', '/sys', '/dev', '/run', '/var/run', '/var/snap/docker', '/var/snap/lxd'],
  ...['docker', 'containerd', 'containers', 'lxd', 'incus'].map((name) => `/var/lib/${name}`),
];
/** Writing to one of these paths would give a task control of the machine. */
const programDirectories = [
  '/bin /boot /etc /lib /lib32 /lib64 /nix/store /nix/var /sbin /snap /usr /var/spool',
  '/var/cache/apt /var/lib/apt /var/lib/dpkg /var/lib/pacman /var/lib/rpm /var/lib/snapd',
  '/var/lib/cloud /var/lib/dkms /var/lib/polkit-1 /var/lib/systemd',
  '/root/.ssh /root/.docker /root/.config/systemd /root/.local/bin /root/bin /root/.profile',
  '/root/.bashrc /root/.bash_profile /root/.bash_login /root/.bash_logout /root/.zshrc /root/.zshenv',
].flatMap((line) => line.split(' '));

export const overlaps = (a: string, b: string): boolean => isInside(a, b) || isInside(b, a);

/** Whether only a privileged container may have this access to a real path. */
export function isSystemPath(path: string, isWritable: boolean): boolean {
  const directories = [...systemDirectories, ...(isWritable ? programDirectories : [])];
  return directories.some((directory) => overlaps(path, directory));
}

/** Whether a directory holds much more than one project, as `/srv`, `/etc` or a home directory does. */
export function isBroadDirectory(path: string): boolean {
  return /^\/([^/]*|(home|Users|var)\/[^/]+)$/.test(path) || isSystemPath(path, true);
}

/** Returns the command that would share the source of a mount, or undefined if it is shared. */
export function missingShare(shares: Shares, { source, writable }: MountRequest) {
  const path = hostPathOf(shares, source);
  const isShared = path !== undefined && shares.directories?.some((one) => isInside(path, one));
  if (isShared && (!writable || writableShareOf(shares, path) !== undefined)) return undefined;
  const name = shareNameOf(source);
  const directory = name === undefined ? source : hostPathOf(shares, name);
  const flags = directory === undefined ? [`--as ${name}`] : namingFlagsOf(shares, directory);
  const command = ['muster shares create', directory ?? 'DIR', ...flags].join(' ');
  return writable ? `${command} --write` : command;
}

/** The flags that name, serve and restrict a share. Sharing it again without one removes that setting. */
function namingFlagsOf(shares: Shares, directory: string): readonly string[] {
  const { named_directories: named = {}, served_directories: served = {} } = shares;
  const serving = served[directory];
  return [
    ...Object.keys(named).flatMap((name) => (named[name] === directory ? `--as ${name}` : [])),
    ...(serving ? ['--serve', ...(serving.users ?? []).map((user) => `--user ${user}`)] : []),
  ];
}
