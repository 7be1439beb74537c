/** Measures the sizes of volumes when they are listed. */
import type { Clock } from '../../../lib/ports/clock.ts';
import type { VolumeRecord } from '../controller.ts';
import type { NodeJobs } from './node-jobs.ts';

/** How long a list waits for new sizes before it uses the previous ones. */
const waitMsMax = 2000;
const emptyTestMsMax = 10_000;
/** A node spends at most this fraction of its time on measuring. */
const dutyCycleMax = 0.05;
/**
 * A measurement that takes less than this is repeated for every list, but at most once per this
 * interval.
 */
const cheapMs = 500;

interface Measurement {
  readonly sizes: ReadonlyMap<string, number | null>;
  /** Monotonic time after which the sizes are measured again. */
  readonly expiresMs: number;
}

export class VolumeSizes {
  readonly #jobs: NodeJobs;
  readonly #clock: Clock;
  readonly #byNode = new Map<string, Measurement>();
  readonly #running = new Map<string, Promise<void>>();

  constructor(jobs: NodeJobs, clock: Clock) {
    this.#jobs = jobs;
    this.#clock = clock;
  }

  /** The disk space that the volume used at its last measurement, or null if there was none. */
  of({ name, nodeId }: VolumeRecord): number | null {
    return this.#byNode.get(nodeId)?.sizes.get(name) ?? null;
  }

  /** Measures the volumes whose sizes are outdated. Never rejects. */
  async refresh(volumes: readonly VolumeRecord[], signal: AbortSignal): Promise<void> {
    const started: Promise<void>[] = [];
    for (const [nodeId, onNode] of Map.groupBy(volumes, (volume) => volume.nodeId)) {
      const { sizes, expiresMs = 0 } = this.#byNode.get(nodeId) ?? {};
      const names = onNode.map(({ name }) => name);
      const isCurrent = this.#clock.now() < expiresMs && names.every((name) => sizes?.has(name));
      if (isCurrent || this.#running.has(nodeId)) continue;
      const work = this.#measure(nodeId, names, signal).finally(() => this.#running.delete(nodeId));
      this.#running.set(nodeId, work);
      started.push(work);
    }
    const { promise: late, resolve } = Promise.withResolvers<void>();
    const cancel = this.#clock.after(waitMsMax, resolve);
    await Promise.race([Promise.all(started), late]);
    cancel();
  }

  /** False also if the node does not confirm it in time. Never rejects. */
  async isEmpty({ name, nodeId }: VolumeRecord): Promise<boolean> {
    const timeout = new AbortController();
    const cancel = this.#clock.after(emptyTestMsMax, () => timeout.abort());
    const job = { action: 'test-empty', name } as const;
    const output = await this.#jobs.read({ nodeId, job }, timeout.signal).catch(() => '');
    cancel();
    return output === 'empty';
  }

  async #measure(nodeId: string, names: readonly string[], signal: AbortSignal): Promise<void> {
    const startMs = this.#clock.now();
    const found = await this.#jobs.measure(nodeId, names, signal).catch(() => undefined);
    const sizes = new Map(names.map((name) => [name, found?.get(name) ?? null]));
    const tookMs = this.#clock.now() - startMs;
    const expiresMs = startMs + (tookMs < cheapMs ? cheapMs : tookMs / dutyCycleMax);
    this.#byNode.set(nodeId, { sizes, expiresMs });
  }
}
