/** Notices a batch that has kept whole GPUs mostly idle, and names the flag that would help. */

import type { TaskView } from '../../client/client.ts';
import type { Usage } from '../../domain/tasks/outcome.ts';
import type { TaskSpec } from '../../domain/tasks/spec.ts';
import { formatSize } from '../../lib/size.ts';

/** From this mean utilisation, sharing would gain less than a factor of two. */
const idlePercent = 50;
/** Loading a framework and a model takes seconds, so it can dominate only shorter items. */
const loadingMsMax = 60_000;
/** Such items compute for a small part of their time. */
const loadingPercent = 10;

export class IdleGpus {
  #count = 0;
  #ms = 0;
  #percentMs = 0;
  #peakBytes = 0;

  add({
    state,
    usage,
    execution_ms: ms,
  }: Pick<TaskView, 'state' | 'execution_ms'> & { readonly usage: Usage | null }): void {
    if (state !== 'completed' || usage?.gpu_utilization === undefined || !ms) return;
    this.#count += 1;
    this.#ms += ms;
    this.#percentMs += ms * usage.gpu_utilization;
    this.#peakBytes = Math.max(this.#peakBytes, usage.gpu_memory_peak_bytes ?? 0);
  }

  /** @param readSpec Called only if the GPUs were idle. */
  async notice(
    readSpec: () => Promise<Pick<TaskSpec, 'resources' | 'nodes'> | undefined>,
  ): Promise<string | undefined> {
    const percent = Math.round(this.#percentMs / this.#ms);
    if (this.#count < 2 || percent >= idlePercent) return undefined;
    const { resources, nodes } = (await readSpec()) ?? {};
    if (
      !resources ||
      nodes ||
      (resources.gpu_memory_bytes ?? resources.gpu_memory_auto) !== undefined
    )
      return undefined;
    const peak =
      this.#peakBytes > 0 ? `, and an item used at most ${formatSize(this.#peakBytes)}` : '';
    const isLoading = percent < loadingPercent && this.#ms / this.#count < loadingMsMax;
    const once = isLoading
      ? '; to load a model only once, give each command many items with -n 100, or map a Python function'
      : '';
    return `muster: the GPUs were busy ${percent} % of the time${peak}; to run several items on each, add --gpu-memory auto${once}`;
  }
}
