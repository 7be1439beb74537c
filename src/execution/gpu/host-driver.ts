/** Describes the host's driver for a set of GPUs: its devices, libraries, programs and loader files. */
import { existsSync, readdirSync, readFileSync, realpathSync, statSync } from 'node:fs';
import { machine } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { MusterError } from '../../lib/errors.ts';
import { describeFailure, findProgram, runProgram, systemPath } from '../../lib/system/programs.ts';
import {
  type GpuBind,
  isLibrary,
  loaderDirectories,
  loaderDirectoryOf,
  withoutLibraryDirectory,
} from './model.ts';

export interface HostDriver {
  readonly vendors: readonly string[];
  /** The device files that exist. */
  readonly devices: readonly string[];
  /** What an image needs from the host, at its usual path. `text` replaces the content of a loader file. */
  readonly files: readonly (GpuBind & { readonly text?: string })[];
}

/** The fields of a Container Device Interface (CDI) specification that Muster reads. */
interface CdiSpec {
  readonly kind?: string;
  readonly containerEdits?: {
    readonly deviceNodes?: readonly { readonly path: string }[];
    readonly mounts?: readonly { readonly hostPath: string; readonly containerPath: string }[];
  };
  readonly devices?: readonly Pick<CdiSpec, 'containerEdits'>[];
}

/** Where distributions, WSL, Jetson Linux, NixOS and GKE install the driver's libraries. */
const libraryDirectories = [
  '/usr/lib/wsl/lib',
  ...['', '/nvidia', '/tegra'].map(
    (name) => `/usr/lib/${machine().replace('arm64', 'aarch64')}-linux-gnu${name}`,
  ),
  ...['/usr/lib64', '/usr/lib', '/run/opengl-driver/lib', '/usr/local/nvidia/lib64'],
];
/** The libraries that must match the kernel module. An image brings the CUDA toolkit itself. */
const nvidiaLibrary =
  /\/(lib(cuda\.|cudadebugger|nvidia-(?!container|gtk)|nvcuvid|nvoptix|\w+_nvidia\.)|(tegra|nvidia|wsl\/lib)\/)[^/]*$/;

/**
 * @param requested The device files that the GPUs may have.
 * @param root The directory that holds the host's files, for tests.
 */
export function describeDriver(requested: readonly string[], root = ''): HostDriver {
  const has = (pattern: RegExp) => requested.some((path) => pattern.test(path));
  const vendors = [...(has(/^\/dev\/nv/) ? ['nvidia'] : []), ...(has(/kfd$/) ? ['amd'] : [])];
  if (vendors.length === 0) vendors.push('intel');
  const exists = (path: string) => existsSync(root + path);
  const isDirectory = (path: string) => exists(path) && statSync(root + path).isDirectory();
  const list = (path: string) =>
    isDirectory(path)
      ? readdirSync(root + path)
          .sort()
          .map((name) => join(path, name))
      : [];
  const resolve = (path: string) => realpathSync(root + path).slice(root.length);
  // On Jetson and WSL, all GPUs share their device files, so the edits of single devices apply too.
  const isShared = ['/dev/nvmap', '/dev/dxg'].some((it) => requested.includes(it) && exists(it));
  const specs = ['/etc/cdi', '/var/run/cdi'].flatMap(list).map((path) => readSpec(root + path));

  function nvidiaFiles(): string[] {
    const cuda = libraryDirectories.map((it) => `${it}/libcuda.so.1`).find(exists);
    if (cuda === undefined) return [];
    const loaderFiles = loaderDirectories.flatMap((name) =>
      ['/usr/share', '/etc', '/run/opengl-driver/share', '/run/opengl-driver/etc'].flatMap((it) =>
        list(`${it}/${name}`),
      ),
    );
    const programs = [...systemPath.split(':'), dirname(cuda)].map((it) => `${it}/nvidia-smi`);
    return [
      ...[resolve(cuda), cuda]
        .flatMap((it) => list(dirname(it)))
        .filter((it) => isLibrary(it) && nvidiaLibrary.test(it)),
      ...loaderFiles.filter((it) => /nvidia(?!.*i686)/.test(basename(it))),
      ...programs.filter(exists).slice(0, 1),
      ...['/usr/lib/wsl/drivers', '/usr/share/nvidia'],
    ];
  }

  /** CDI lists a library once, but programs load it by the names of the links to it. */
  function withLinks({ source, target }: GpuBind): GpuBind[] {
    const stem = source.slice(0, source.lastIndexOf('.so') + 3);
    const links = (isLibrary(source) ? list(dirname(source)) : [])
      .filter((it) => it.startsWith(stem) && exists(it) && resolve(it) === resolve(source))
      .map((it) => join(dirname(target), basename(it)));
    return [target, ...links].map((it) => ({ source, target: it }));
  }

  const devices = requested.flatMap((path) => (isDirectory(path) ? list(path) : [path]));
  const found = vendors.flatMap((vendor) => {
    const spec = specs.findLast((it) => it?.kind === `${vendor}.com/gpu`);
    const edits = [spec, ...(isShared ? (spec?.devices ?? []) : [])].map(
      (it) => it?.containerEdits,
    );
    devices.push(...edits.flatMap((it) => it?.deviceNodes ?? []).map(({ path }) => path));
    const mounts = edits.flatMap((it) => it?.mounts ?? []);
    const listed = mounts
      .filter(({ hostPath }) => exists(hostPath))
      .flatMap(({ hostPath, containerPath }) =>
        withLinks({ source: hostPath, target: containerPath }),
      );
    // The host's own files complete a specification that a driver update has left outdated.
    const own = vendor === 'nvidia' ? nvidiaFiles().filter(exists) : [];
    return [...own.map((path) => ({ source: path, target: path })), ...listed];
  });
  const files = found.flatMap(({ source: path, target }) => {
    const source = root + resolve(path);
    const stats = statSync(source);
    // A socket would connect the attempt to a service of the host.
    if (!stats.isFile() && !stats.isDirectory()) return [];
    if (!stats.isFile() || loaderDirectoryOf(target) === undefined) return [{ source, target }];
    return [{ source, target, text: withoutLibraryDirectory(readFileSync(source, 'utf8')) }];
  });
  return { vendors, devices: [...new Set(devices.filter(exists))], files };
}

function readSpec(path: string): CdiSpec | null {
  if (!/\.(json|yaml)$/.test(path)) return null;
  try {
    // Only root can write these files. JSON is a subset of YAML.
    return Bun.YAML.parse(readFileSync(path, 'utf8')) as CdiSpec | null;
  } catch {
    // As in container engines, one vendor's invalid file must not disable the devices of others.
    return null;
  }
}

/** Loads `nvidia-uvm`. After a reboot, the first CUDA program does that, but cannot in a sandbox. */
export async function loadUnifiedMemory(): Promise<void> {
  if (!existsSync('/dev/nvidiactl') || existsSync('/dev/nvidia-uvm')) return;
  await runProgram('nvidia-modprobe', ['-u', '-c=0']).catch((error: unknown) => {
    const cause = findProgram('nvidia-modprobe')
      ? describeFailure(error)
      : 'install nvidia-modprobe';
    throw new MusterError('UNAVAILABLE', `cannot create /dev/nvidia-uvm: ${cause}`);
  });
}
