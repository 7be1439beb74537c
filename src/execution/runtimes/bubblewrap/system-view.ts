/** Selects the directories of the host that a sandbox can see. For /etc, see sandbox-etc.ts. */

import { existsSync, readdirSync } from 'node:fs';
import { lstat, readdir, readlink, realpath } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { visibleInOpt } from '../../../domain/runtimes/opt-directories.ts';

/** The parts of the host system that a sandboxed attempt sees, all read-only. */
export interface SystemView {
  /** Directories that are mounted unchanged. */
  readonly directories: readonly string[];
  /** The symbolic links of a merged /usr, such as `/bin` → `usr/bin`. */
  readonly links: readonly { readonly path: string; readonly target: string }[];
  /** The directory that is mounted as /etc. */
  readonly etcDirectory: string;
  /**
   * Directories in /sys that are mounted, if they exist, for attempts that are assigned devices.
   */
  readonly forDevices: readonly string[];
  /** The directories in /sys that describe the network interfaces, for attempts on the host network. */
  readonly forHostNetwork: readonly string[];
}

/** The directories of the host's programs, libraries and interpreters. */
export const programDirectories = [
  '/usr',
  '/bin',
  '/sbin',
  '/lib',
  '/lib32',
  '/lib64',
  '/libx32',
  '/nix',
  '/gnu',
  // A link into /nix or /gnu, which hold the programs of NixOS and Guix.
  '/run/current-system',
];
/**
 * The host directories that a sandbox sees: programs, the GPU libraries of NixOS, and CPU and memory
 * topology. Never add /home, /root, /var, /srv or /mnt.
 */
const systemDirectories = [...programDirectories, '/run/opengl-driver', '/sys/devices/system'];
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
/** What package managers generate outside /usr. As there, only root writes, and nothing is secret. */
const packageDirectories = [
  ...['texmf', 'ghostscript', 'ghc', 'gems', 'aspell', 'ispell', 'dictionaries-common'],
  ...['sgml-base', 'xml-core', 'libreoffice', 'ca-certificates'],
]
  .map((name) => `/var/lib/${name}`)
  .concat('/var/cache/fontconfig');

/** The uid and gid of an attempt inside its sandbox, regardless of its uid on the host. */
export const sandboxUid = 1000;
export const sandboxUser = 'muster';

/** The paths that a confined host process can read in place of a `SystemView`. */
export async function findSystemDirectories(listedInOpt: readonly string[] = []) {
  const { directories, links } = await findSystemView('', listedInOpt);
  return [...directories, ...links.map(({ path }) => path), ...packageDirectories];
}

/** @param listedInOpt The setting `worker.opt_directories`. */
export async function findSystemView(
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
  const sys = { forDevices: deviceDirectories, forHostNetwork: await interfaceDirectories() };
  return { directories, links, etcDirectory, ...sys };
}

/**
 * Returns the bwrap options for a root file system in which a helper program of the host can run. Binding the
 * host's whole root would fail whenever another task's mount disappears while bwrap is starting.
 *
 * @param program An absolute path. Outside the system's directories, its installation prefix is mounted too.
 */
export function helperRootOptions(program: string): string[] {
  const isOfSystem = programDirectories.some((path) => program.startsWith(`${path}/`));
  const prefix = isOfSystem ? [] : [dirname(dirname(program))];
  return [
    ...[...prefix, ...programDirectories, '/etc'].flatMap((path) => ['--ro-bind-try', path, path]),
    ...['--bind', '/proc', '/proc', '--dev-bind', '/dev/null', '/dev/null'],
  ];
}

/** UCX, which MPI libraries use, finds the interfaces only through the symbolic links in /sys/class/net. */
async function interfaceDirectories(): Promise<string[]> {
  const links = '/sys/class/net';
  const virtual = '/sys/devices/virtual/net';
  const names = await readdir(links).catch(() => []);
  const targets = await Promise.all(
    names.map((name) => realpath(join(links, name)).catch(() => '')),
  );
  const physical = targets.filter(
    (it) => it.startsWith('/sys/devices/') && !it.startsWith(virtual),
  );
  return [links, virtual, ...physical];
}

/** Omits a directory with a socket or a FIFO, which even a read-only mount would expose. */
export function findPackageDirectories(paths = packageDirectories): readonly string[] {
  return paths.filter((path) => {
    try {
      return existsSync(path) && !hasChannel(path);
    } catch {
      return false;
    }
  });
}

function hasChannel(directory: string): boolean {
  return readdirSync(directory, { withFileTypes: true }).some((entry) =>
    entry.isDirectory()
      ? hasChannel(join(directory, entry.name))
      : entry.isSocket() || entry.isFIFO(),
  );
}
