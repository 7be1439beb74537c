/** Measures the power of the CPU packages with the kernel's RAPL energy counters (Intel and AMD). */
import type { KernelFiles } from '../../../../lib/linux/kernel-files.ts';

const directory = 'sys/class/powercap';

export class CpuPower {
  readonly #files: KernelFiles;
  #counters: readonly string[] | undefined;
  #before: { readonly atMs: number; readonly microjoules: readonly number[] } | undefined;

  constructor(files: KernelFiles) {
    this.#files = files;
  }

  /**
   * Returns the mean power in watts since the previous call. Undefined on the first call, if a counter has
   * wrapped around, or if the counters are not readable; by default, only root can read them.
   */
  async sample(atMs: number): Promise<number | undefined> {
    this.#counters ??= await this.#findCounters();
    if (this.#counters.length === 0) return undefined;
    const texts = await Promise.all(this.#counters.map((path) => this.#files.read(path)));
    const microjoules = texts.map((text) => Number.parseInt(text ?? '', 10));
    const before = this.#before;
    this.#before = { atMs, microjoules };
    if (!before || atMs <= before.atMs) return undefined;
    const used = microjoules.map((value, at) => value - (before.microjoules[at] ?? 0));
    if (!used.every((value) => value >= 0)) return undefined;
    // Round to whole watts, because precise values are a side channel for the data that the CPU processes.
    return Math.round(used.reduce((a, b) => a + b) / 1000 / (atMs - before.atMs));
  }

  /** Other zones, such as `core` and `psys`, overlap with the packages. */
  async #findCounters(): Promise<readonly string[]> {
    const zones = (await this.#files.list(directory)).filter((zone) =>
      /^intel-rapl:\d+$/.test(zone),
    );
    const names = await Promise.all(
      zones.map((zone) => this.#files.read(`${directory}/${zone}/name`)),
    );
    return zones
      .filter((_, at) => names[at]?.startsWith('package-'))
      .map((zone) => `${directory}/${zone}/energy_uj`);
  }
}
