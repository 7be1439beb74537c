/** A cgroup of one controller, in which a benchmark starts its programs. It needs root. */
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

export const isLegacy = existsSync('/sys/fs/cgroup/cpu/cpu.cfs_quota_us');

export class Cgroup implements AsyncDisposable {
  readonly directory: string;
  /** Writing a pid to this file moves the process into the cgroup. */
  readonly procsFile: string;
  readonly #ownDirectory: string;

  constructor(controller: 'cpu' | 'memory', name: string) {
    const root = join('/sys/fs/cgroup', isLegacy ? controller : '');
    const line = isLegacy
      ? new RegExp(`^\\d+:(?:\\w+,)*${controller}(?:,\\w+)*:(.*)$`, 'm')
      : /^0::(.*)$/m;
    const [, own = ''] = line.exec(readFileSync('/proc/self/cgroup', 'utf8')) ?? [];
    this.#ownDirectory = join(root, own);
    // In cgroup v2, a group with processes cannot pass a controller on.
    this.directory = join(
      isLegacy ? this.#ownDirectory : root,
      `muster-bench-${process.pid}-${name}`,
    );
    this.procsFile = join(this.directory, 'cgroup.procs');
    mkdirSync(this.directory);
  }

  write(file: string, text: string): void {
    writeFileSync(join(this.directory, file), text);
  }

  /** The processes that `start` spawns stay in the cgroup. */
  async within<Result>(start: () => Promise<Result>): Promise<Result> {
    writeFileSync(this.procsFile, String(process.pid));
    try {
      return await start();
    } finally {
      writeFileSync(join(this.#ownDirectory, 'cgroup.procs'), String(process.pid));
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const isEmpty = (directory: string) =>
      readFileSync(join(directory, 'cgroup.procs'), 'utf8') === '';
    // A node's helper processes exit shortly after its daemon.
    await until('the cgroup is empty', () =>
      [...descendantsOf(this.directory), this.directory].every(isEmpty),
    );
    for (const directory of [...descendantsOf(this.directory), this.directory])
      rmdirSync(directory);
  }
}

/** Returns the deepest first. */
export function descendantsOf(directory: string): string[] {
  return readdirSync(directory, { withFileTypes: true })
    .filter((entry) => entry.isDirectory())
    .flatMap(({ name }) => [...descendantsOf(join(directory, name)), join(directory, name)]);
}
