import {
  chmod,
  lstat,
  mkdir,
  readdir,
  readFile,
  readlink,
  rm,
  stat,
  symlink,
  writeFile,
} from 'node:fs/promises';
import { hostname } from 'node:os';
import { basename, join } from 'node:path';

/** What of this machine's system a sandboxed attempt sees, read-only. */
export interface SystemView {
  /** Folders shown as they are. */
  readonly directories: readonly string[];
  /** Links of a merged /usr: `/bin` → `usr/bin`. */
  readonly links: readonly { readonly path: string; readonly target: string }[];
  /** Shown as /etc: made up, with mount points for the parts below. */
  readonly etcDirectory: string;
  /** Files and folders below /etc shown as they are. */
  readonly etc: readonly string[];
  /** The same, only for attempts that may use the network: resolver and certificates. */
  readonly etcForNetwork: readonly string[];
  /** Shown, as far as they exist, to attempts that have devices of their own. */
  readonly forDevices: readonly string[];
}

/**
 * Programs, libraries and interpreters, and how many processors and how much memory there are; never /home,
 * /root, /var, /srv, /mnt.
 */
const systemDirectories = [
  '/usr',
  '/bin',
  '/sbin',
  '/lib',
  '/lib32',
  '/lib64',
  '/libx32',
  '/opt',
  '/nix',
  '/gnu',
  // Links into the two before: the programs of NixOS and Guix, and the libraries of their GPUs.
  '/run/current-system',
  '/run/opengl-driver',
  '/sys/devices/system',
];
/**
 * Where the libraries of GPUs look for the driver, for the cards and for how they are connected. The links in
 * the others lead to /sys/devices.
 */
const deviceDirectories = [
  '/sys/devices',
  '/sys/bus/pci',
  '/sys/class/drm',
  '/sys/class/kfd',
  '/sys/class/pci_bus',
  '/sys/dev/char',
  ...['nvidia', 'nvidia_uvm', 'nvidia_modeset', 'nvidia_drm', 'amdgpu', 'i915', 'xe'].map(
    (driver) => `/sys/module/${driver}`,
  ),
];
/** Parts of /etc that programs need to start and that tell nothing of the owner: copied. */
const copiedEtc =
  /^(ld\.so\.cache|localtime|timezone|os-release|mime\.types|protocols|services|fonts|magic|locale\.alias|python[\d.]*|java[\w.-]*|perl|R|julia|static)$/;
/** The same, where a copy would go stale: shown as it is. Each mount costs an attempt 40 µs. */
const livePaths = ['/etc/alternatives'];
/** What the network needs, and what changes with it: always shown as it is. */
const networkPaths = [
  'resolv.conf',
  'hosts',
  'host.conf',
  'gai.conf',
  'ssl',
  'pki',
  'crypto-policies',
].map((name) => `/etc/${name}`);

/** The uid and gid that an attempt has inside its sandbox, whatever it is outside. */
export const sandboxUid = 1000;
export const sandboxUser = 'muster';

/** Small files made up for the sandbox, so that user and host names resolve, its own one too. */
const madeUp = () => ({
  passwd: `root:x:0:0:root:/:/usr/sbin/nologin\n${sandboxUser}:x:${sandboxUid}:${sandboxUid}:muster:/work:/bin/sh\nnobody:x:65534:65534:nobody:/:/usr/sbin/nologin\n`,
  group: `root:x:0:\n${sandboxUser}:x:${sandboxUid}:\nnogroup:x:65534:\n`,
  hosts: `127.0.0.1 localhost ${hostname()}\n::1 localhost ${hostname()}\n`,
  // With the network, the machine's own `hosts` is shown, which need not name the machine.
  'nsswitch.conf': 'passwd: files\ngroup: files\nhosts: files myhostname dns\n',
});

/**
 * Looks at this machine's system and brings `etcFolder` up to date. What is right stays untouched:
 * attempts of an earlier daemon may have it mounted.
 *
 * @throws the system's error when `etcFolder` cannot be written.
 */
export async function prepareSystemView(etcDirectory: string): Promise<SystemView> {
  const directories: string[] = [];
  const links: { path: string; target: string }[] = [];
  for (const path of systemDirectories) {
    const found = await lstat(path).catch(() => undefined);
    if (found?.isSymbolicLink()) links.push({ path, target: await readlink(path) });
    else if (found?.isDirectory()) directories.push(path);
  }
  await ensureDirectory(etcDirectory);
  for (const [name, text] of Object.entries(madeUp())) {
    await ensureFile(Buffer.from(text), join(etcDirectory, name));
  }
  const names = await readdir('/etc').catch(() => []);
  for (const name of names.filter((candidate) => copiedEtc.test(candidate))) {
    await copySettings(join('/etc', name), join(etcDirectory, name));
  }
  const etc = await withMountPoints(livePaths, etcDirectory);
  const etcForNetwork = await withMountPoints(networkPaths, etcDirectory);
  return { directories, links, etcDirectory, etc, etcForNetwork, forDevices: deviceDirectories };
}

/** Those of the paths below /etc that exist, each with something in `etcFolder` to mount it on. */
async function withMountPoints(paths: readonly string[], etcDirectory: string): Promise<string[]> {
  const mountable: string[] = [];
  for (const path of paths) {
    const place = join(etcDirectory, basename(path));
    const found = await stat(path).catch(() => undefined);
    if (found?.isDirectory()) await ensureDirectory(place);
    else if (found?.isFile()) await writeFile(place, '', { flag: 'a' });
    else continue;
    mountable.push(path);
  }
  return mountable;
}

/** Settings are small; what is larger, deeper or more is something else. */
const fileBytesMax = 4 << 20;
const depthMax = 6;
const entriesMax = 2000;

/**
 * Copies a file, link or folder of settings, as far as everyone may read it. What is there and right
 * stays untouched, so that a copy in use is never empty for a moment, and nothing is written twice.
 */
export async function copySettings(source: string, target: string, depth = 0): Promise<void> {
  const found = await lstat(source).catch(() => undefined);
  if (!found) return;
  const isForAll = (found.mode & 0o004) !== 0;
  if (found.isSymbolicLink()) return ensureLink(await readlink(source), target);
  if (found.isFile() && isForAll && found.size <= fileBytesMax) {
    return ensureFile(await readFile(source), target);
  }
  if (!found.isDirectory() || !isForAll || depth === depthMax) return;
  await ensureDirectory(target);
  for (const name of (await readdir(source)).slice(0, entriesMax)) {
    await copySettings(join(source, name), join(target, name), depth + 1);
  }
}

async function ensureDirectory(path: string): Promise<void> {
  await mkdir(path, { recursive: true });
  await chmod(path, 0o755);
}

async function ensureFile(content: Uint8Array, path: string): Promise<void> {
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
