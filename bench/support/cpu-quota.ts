/** A cgroup that makes its processes as slow as a weaker machine. It needs root. */
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmdirSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { until } from '../../tests/support/until.ts';

/** Shorter than the kernel's default, so that a throttled process pauses often but briefly. */
const periodMicros = 20_000;
const isLegacy = existsSync('/sys/fs/cgroup/cpu/cpu.cfs_quota_us');
const root = isLegacy ? '/sys/fs/cgroup/cpu' : '/sys/fs/cgroup';

export class CpuQuota implements AsyncDisposable {
  readonly #directory: string;
  readonly #cores: number;
  /** Writing a pid to this file moves the process into the cgroup. */
  readonly procsFile: string;

  constructor(name: string, cores: number) {
    this.#directory = join(root, `muster-bench-${process.pid}-${name}`);
    this.#cores = cores;
    this.procsFile = join(this.#directory, 'cgroup.procs');
    mkdirSync(this.#directory);
  }

  /** The processes that `start` spawns stay in the cgroup. */
  async within<Result>(start: () => Promise<Result>): Promise<Result> {
    const line = isLegacy ? /^\d+:(?:\w+,)*cpu(?:,\w+)*:(.*)$/m : /^0::(.*)$/m;
    const [, own = ''] = line.exec(readFileSync('/proc/self/cgroup', 'utf8')) ?? [];
    writeFileSync(this.procsFile, String(process.pid));
    try {
      return await start();
    } finally {
      writeFileSync(join(root, own, 'cgroup.procs'), String(process.pid));
    }
  }

  /** Applies the quota until the result is disposed of. Programs start and stop faster without it. */
  enforce(): Disposable {
    this.#limit(Math.round(this.#cores * periodMicros));
    return { [Symbol.dispose]: () => this.#limit(null) };
  }

  #limit(quotaMicros: number | null): void {
    const write = (file: string, text: string) => writeFileSync(join(this.#directory, file), text);
    if (!isLegacy) return write('cpu.max', `${quotaMicros ?? 'max'} ${periodMicros}`);
    // cgroup v1 rejects a quota below that of a descendant, such as a node's limit for all its tasks.
    for (const child of descendantsOf(this.#directory))
      writeFileSync(join(child, 'cpu.cfs_quota_us'), '-1');
    write('cpu.cfs_period_us', String(periodMicros));
    write('cpu.cfs_quota_us', String(quotaMicros ?? -1));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const isEmpty = (directory: string) =>
      readFileSync(join(directory, 'cgroup.procs'), 'utf8') === '';
    // A node's helper processes exit shortly after its daemon.
    await until('the cgroup is empty', () =>
      [...descendantsOf(this.#directory), this.#directory].every(isEmpty),
    );
    for (const directory of [...descendantsOf(this.#directory), this.#directory])
      rmdirSync(directory);
  }
}

/** Returns the deepest first. */
function descendantsOf(directory: string): string[] {
  return readdirSync(directory, { withFileTypes: true })
    .filter((entry) => entry.isDirectory())
    .flatMap(({ name }) => [...descendantsOf(join(directory, name)), join(directory, name)]);
}
