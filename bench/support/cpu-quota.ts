/** A cgroup that makes its processes as slow as a weaker machine. It needs root. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Cgroup, descendantsOf, isLegacy } from './cgroup.ts';

/** Shorter than the kernel's default, so that a throttled process pauses often but briefly. */
const periodMicros = 20_000;

export class CpuQuota extends Cgroup {
  readonly #cores: number;

  constructor(name: string, cores: number) {
    super('cpu', name);
    this.#cores = cores;
  }

  /** Applies the quota until the result is disposed of. Programs start and stop faster without it. */
  enforce(): Disposable {
    this.#limit(Math.round(this.#cores * periodMicros));
    return { [Symbol.dispose]: () => this.#limit(null) };
  }

  #limit(quotaMicros: number | null): void {
    if (!isLegacy) return this.write('cpu.max', `${quotaMicros ?? 'max'} ${periodMicros}`);
    // cgroup v1 rejects a quota below that of a descendant, such as a node's limit for all its tasks.
    for (const child of descendantsOf(this.directory))
      writeFileSync(join(child, 'cpu.cfs_quota_us'), '-1');
    this.write('cpu.cfs_period_us', String(periodMicros));
    this.write('cpu.cfs_quota_us', String(quotaMicros ?? -1));
  }
}
