/** Finds the programs and the kernel that microVMs need. It starts no process. */
import { basename, dirname, join } from 'node:path';
import { compareNames } from '../../../lib/compare-names.ts';
import { Directory } from '../../../lib/linux/directory.ts';
import type { Programs } from '../../exec-driver/host/host-types.ts';

export interface MicrovmRequirements {
  readonly qemu: string;
  readonly busybox: string;
  /** The path of `vmlinuz-VERSION`. */
  readonly kernel: string;
  /** The path of `lib/modules/VERSION`. */
  readonly modules: string;
}

export interface MissingRequirements {
  readonly problem: string;
  /** The Debian packages that would solve the problem. */
  readonly packages: readonly string[];
}

/** @param configuredKernel The value of `worker.microvm_kernel`. */
export async function findMicrovmRequirements(
  { 'qemu-system-x86_64': qemu, busybox }: Programs,
  configuredKernel: string | undefined,
): Promise<MicrovmRequirements | MissingRequirements> {
  if (process.arch !== 'x64') return { problem: 'only x64 machines are supported', packages: [] };
  const kernel = await findKernel(configuredKernel);
  if (qemu && busybox && kernel) return { qemu, busybox, ...kernel };
  const noKernel = configuredKernel
    ? `worker.microvm_kernel (${configuredKernel}) is not a readable kernel with 9p modules in ../lib/modules`
    : '/boot has no readable kernel with 9p support';
  const missing = [
    ...(qemu ? [] : [['QEMU is not installed', 'qemu-system-x86']]),
    ...(busybox ? [] : [['busybox is not installed', 'busybox']]),
    ...(kernel ? [] : [[noKernel, ...(configuredKernel ? [] : ['linux-image-amd64'])]]),
  ];
  return {
    problem: missing.map(([problem]) => problem).join(', '),
    packages: missing.flatMap(([, ...packages]) => packages),
  };
}

/** Returns the newest kernel that can mount 9p file systems. Cloud kernels cannot. */
async function findKernel(configured: string | undefined) {
  const directory = configured ? dirname(configured) : '/boot';
  using boot = Directory.find(directory);
  const names = configured ? [basename(configured)] : ((await boot?.list().catch(() => [])) ?? []);
  const newestFirst = names
    .filter((name) => name.startsWith('vmlinuz-'))
    .toSorted((a, b) => compareNames(b, a));
  for (const name of newestFirst) {
    const modules = join(directory, '../lib/modules', name.slice('vmlinuz-'.length));
    using tree = Directory.find(modules);
    const builtIn = String((await tree?.read('modules.builtin', 1 << 20))?.bytes ?? '');
    const has9p = tree?.stat('kernel/fs/9p') !== undefined || builtIn.includes('/9p.ko');
    if (has9p && (await boot?.read(name, 1))) return { kernel: join(directory, name), modules };
  }
  return undefined;
}
