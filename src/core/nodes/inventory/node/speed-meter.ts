/** Provides the speed that this node reports: its owner's setting, or the best result of a benchmark. */
import type { SpeedReport } from '../../../../domain/nodes/inventory.ts';
import { speedRange } from '../../../../domain/nodes/speed.ts';
import type { Clock } from '../../../../lib/ports/clock.ts';

/**
 * Other work and power saving can only make a result worse, and a machine is busiest just after it has
 * booted. The benchmark is therefore repeated, at intervals that grow to an hour.
 */
const intervalsMs = [10_000, 60_000, 600_000];
const intervalMsMax = 3_600_000;
/** Each new report makes the controller compare all nodes again, so a smaller gain is ignored. */
const gainMin = 1.05;
const quotaFractionMin = 0.001;

interface SpeedMeterDeps {
  readonly clock: Clock;
  /** The value of `worker.speed`, or null. */
  readonly setting: string | null;
  /** Never rejects. */
  measureSpeed(): Promise<number>;
  /** The node's CPU quota, divided by the number of CPUs that it offers. Infinity without a quota. */
  quotaPerCpu(): number;
  onChange(): void;
}

export class SpeedMeter {
  /** The best result of the benchmark, or 0 before the first. */
  #best = 0;
  readonly #deps: SpeedMeterDeps;
  #cancelTimer: (() => void) | null = null;

  constructor(deps: SpeedMeterDeps) {
    this.#deps = deps;
  }

  /** Undefined until the first measurement has ended. */
  get report(): SpeedReport | undefined {
    const { setting } = this.#deps;
    if (setting !== null) return { value: Number(setting), is_measured: false };
    if (this.#best === 0) return undefined;
    // A round of the benchmark is too short to be throttled, and a quota can change at any time.
    const fraction = Math.min(1, Math.max(quotaFractionMin, this.#deps.quotaPerCpu()));
    const speed = Number((this.#best * fraction).toPrecision(2));
    const value = Math.min(speedRange.maximum, Math.max(speedRange.minimum, speed));
    return { value, is_measured: true, ...(fraction < 1 && { quota_share: fraction }) };
  }

  /** Returns before the first measurement. */
  start(): void {
    if (this.#deps.setting === null) this.#measureAfter(0, 0);
  }

  /** Idempotent. */
  stop(): void {
    this.#cancelTimer?.();
    this.#cancelTimer = null;
  }

  #measureAfter(delayMs: number, count: number): void {
    this.#cancelTimer = this.#deps.clock.after(delayMs, () => void this.#measure(count));
  }

  /** Never rejects. */
  async #measure(count: number): Promise<void> {
    const measured = await this.#deps.measureSpeed();
    if (this.#cancelTimer === null) return;
    this.#measureAfter(intervalsMs[count] ?? intervalMsMax, count + 1);
    if (measured < gainMin * this.#best) return;
    this.#best = measured;
    this.#deps.onChange();
  }
}
