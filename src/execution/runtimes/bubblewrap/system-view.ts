/**
 * Selects the parts of the host file system that a sandbox can see, and builds its minimal /etc.
 */
import {
  chmod,
  lstat,
  mkdir,
  readdir,
  readFile,
  readlink,
  realpath,
  rm,
  stat,
  symlink,
  writeFile,
} from 'node:fs/promises';
import { hostname } from 'node:os';
import { basename, join } from 'node:path';

/** The parts of the host system that a sandboxed attempt sees, all read-only. */
export interface SystemView {
  /** Directories that are mounted unchanged. */
  readonly directories: readonly string[];
  /** The symbolic links of a merged /usr, such as `/bin` → `usr/bin`. */
  readonly links: readonly { readonly path: string; readonly target: string }[];
  /**
   * A generated directory that is mounted as /etc. It has mount points for `etc` and
   * `etcForNetwork`.
   */
  readonly etcDirectory: string;
  /** Files and directories in /etc that are mounted from the host. */
  readonly etc: readonly string[];
  /**
   * Like `etc`, but only for attempts with network access: resolver configuration and certificates.
   */
  readonly etcForNetwork: readonly string[];
  /**
   * Directories in /sys that are mounted, if they exist, for attempts that are assigned devices.
   */
  readonly forDevices: readonly string[];
  /** The directories in /sys that describe the network interfaces, for attempts on the host network. */
  readonly forHostNetwork: readonly string[];
}

/**
 * The host directories that a sandbox sees: programs, libraries, interpreters, and CPU and memory
 * topology. Never add /home, /root, /var, /srv or /mnt.
 */
const systemDirectories = [
  '/usr',
  '/bin',
  '/sbin',
  '/lib',
  '/lib32',
  '/lib64',
  '/libx32',
  '/nix',
  '/gnu',
  // Links into /nix and /gnu, which hold the programs and GPU libraries of NixOS and Guix.
  '/run/current-system',
  '/run/opengl-driver',
  '/sys/devices/system',
];
/**
 * The toolchains in /opt that every sandbox sees. The rest of /opt often holds applications with their
 * passwords, so the machine's owner has to list it.
 */
const toolchainInOpt =
  /^(rocm|amdgpu|cuda|nvidia|intel|hpcx|(ana|mini)?conda|miniforge|mambaforge|jupyter|llama|rh|hostedtoolcache|java|jdk|yarn)([-_]?v?\d[\d.]*)?$/;
/**
 * Where GPU libraries look for the driver, the devices and their topology. The symbolic links in
 * the other directories point into /sys/devices.
 */
const deviceDirectories = [
  '/sys/devices',
  '/sys/bus/pci',
  '/sys/bus/platform',
  '/sys/class/drm',
  '/sys/class/kfd',
  '/sys/class/pci_bus',
  '/sys/dev/char',
  ...['nvidia', 'nvidia_uvm', 'nvidia_modeset', 'nvidia_drm', 'amdgpu', 'i915', 'xe'].map(
    (driver) => `/sys/module/${driver}`,
  ),
];
/**
 * Entries of /etc to copy. Programs need them to start, and they reveal nothing about the host's
 * owner.
 */
const copiedEtc =
  /^(ld\.so\.cache|localtime|timezone|os-release|mime\.types|protocols|services|fonts|magic|locale\.alias|python[\d.]*|java[\w.-]*|perl|R|julia|OpenCL|vulkan|glvnd|static)$/;
/**
 * Entries of /etc that are mounted instead of copied, because a copy would go stale. Each mount
 * costs 40 µs per attempt.
 */
const mountedEtcPaths = ['/etc/alternatives'];
/** Network configuration, which changes at run time and is therefore always mounted. */
const networkPaths = [
  'resolv.conf',
  'hosts',
  'host.conf',
  'gai.conf',
  'ssl',
  'pki',
  'crypto-policies',
].map((name) => `/etc/${name}`);

/** The uid and gid of an attempt inside its sandbox, regardless of its uid on the host. */
export const sandboxUid = 1000;
export const sandboxUser = 'muster';

/**
 * Generated files that let user and host names resolve in the sandbox, including its own host name.
 */
const generatedFiles = () => ({
  passwd: `root:x:0:0:root:/:/usr/sbin/nologin\n${sandboxUser}:x:${sandboxUid}:${sandboxUid}:muster:/work:/bin/sh\nnobody:x:65534:65534:nobody:/work:/bin/sh\n`,
  group: `root:x:0:\n${sandboxUser}:x:${sandboxUid}:\nnogroup:x:65534:\n`,
  hosts: `127.0.0.1 localhost ${hostname()}\n::1 localhost ${hostname()}\n`,
  // `myhostname` is needed with network access, where the host's own `hosts` file is mounted and
  // may not list the host name.
  'nsswitch.conf': 'passwd: files\ngroup: files\nhosts: files myhostname dns\n',
});

/**
 * Inspects the host and updates `etcDirectory`. Unchanged files are not rewritten, because an
 * earlier daemon's attempts may have them mounted.
 *
 * @param listedInOpt The setting `worker.opt_directories`.
 * @throws A system error if `etcDirectory` cannot be written.
 */
export async function prepareSystemView(
  etcDirectory: string,
  listedInOpt: readonly string[] = [],
): Promise<SystemView> {
  const directories: string[] = [];
  const links: { path: string; target: string }[] = [];
  const inOpt = visibleInOpt(await readdir('/opt').catch(() => []), listedInOpt);
  for (const path of [...systemDirectories, ...inOpt]) {
    const found = await lstat(path).catch(() => undefined);
    if (found?.isSymbolicLink()) links.push({ path, target: await readlink(path) });
    else if (found?.isDirectory()) directories.push(path);
  }
  await ensureDirectory(etcDirectory);
  for (const [name, text] of Object.entries(generatedFiles())) {
    await ensureFile(Buffer.from(text), join(etcDirectory, name));
  }
  const names = await readdir('/etc').catch(() => []);
  for (const name of names.filter((candidate) => copiedEtc.test(candidate))) {
    await copyPublicConfig(join('/etc', name), join(etcDirectory, name));
  }
  const etc = await withMountPoints(mountedEtcPaths, etcDirectory);
  const etcForNetwork = await withMountPoints(networkPaths, etcDirectory);
  const sys = { forDevices: deviceDirectories, forHostNetwork: await interfaceDirectories() };
  return { directories, links, etcDirectory, etc, etcForNetwork, ...sys };
}

/** Returns the paths of the entries of /opt that a sandbox sees. */
export function visibleInOpt(
  names: readonly string[],
  listed: readonly string[],
): readonly string[] {
  const isVisible = (name: string) =>
    toolchainInOpt.test(name) || listed.includes(name) || listed.includes(`/opt/${name}`);
  return names.filter(isVisible).map((name) => `/opt/${name}`);
}

/** UCX, which MPI libraries use, finds the interfaces only through the symbolic links in /sys/class/net. */
async function interfaceDirectories(): Promise<string[]> {
  const [links, virtual] = ['/sys/class/net', '/sys/devices/virtual/net'];
  const names = await readdir(links).catch(() => []);
  const targets = await Promise.all(
    names.map((name) => realpath(join(links, name)).catch(() => '')),
  );
  const physical = targets.filter(
    (it) => it.startsWith('/sys/devices/') && !it.startsWith(virtual),
  );
  return [links, virtual, ...physical];
}

/** Returns the paths that exist, and creates a mount point for each in `etcDirectory`. */
async function withMountPoints(paths: readonly string[], etcDirectory: string): Promise<string[]> {
  const mountable: string[] = [];
  for (const path of paths) {
    const mountPoint = join(etcDirectory, basename(path));
    const found = await stat(path).catch(() => undefined);
    if (found?.isDirectory()) await ensureDirectory(mountPoint);
    else if (found?.isFile()) await writeFile(mountPoint, '', { flag: 'a' });
    else continue;
    mountable.push(path);
  }
  return mountable;
}

/** Limits on copying. Anything larger, deeper or more numerous is not configuration. */
const fileBytesMax = 4 << 20;
const depthMax = 6;
const entriesMax = 2000;

/**
 * Copies the world-readable parts of a configuration file, link or directory. Unchanged files are
 * not rewritten, so a copy that is in use is never briefly empty.
 */
export async function copyPublicConfig(source: string, target: string, depth = 0): Promise<void> {
  const found = await lstat(source).catch(() => undefined);
  if (!found) return;
  const isWorldReadable = (found.mode & 0o004) !== 0;
  if (found.isSymbolicLink()) return ensureLink(await readlink(source), target);
  if (found.isFile() && isWorldReadable && found.size <= fileBytesMax) {
    return ensureFile(await readFile(source), target);
  }
  if (!found.isDirectory() || !isWorldReadable || depth === depthMax) return;
  await ensureDirectory(target);
  for (const name of (await readdir(source)).slice(0, entriesMax)) {
    await copyPublicConfig(join(source, name), join(target, name), depth + 1);
  }
}

export async function ensureDirectory(path: string): Promise<void> {
  await mkdir(path, { recursive: true });
  await chmod(path, 0o755);
}

export async function ensureFile(content: Uint8Array, path: string): Promise<void> {
  const current = await readFile(path).catch(() => undefined);
  if (current && Buffer.compare(current, content) === 0) return;
  await writeFile(path, content);
  await chmod(path, 0o644);
}

async function ensureLink(to: string, path: string): Promise<void> {
  if ((await readlink(path).catch(() => undefined)) === to) return;
  await rm(path, { recursive: true, force: true });
  await symlink(to, path);
}
