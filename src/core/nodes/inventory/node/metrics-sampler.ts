/** Collects a node's system, GPU and attempt metrics. */

import type {
  AttemptLoad,
  FileSystemUsage,
  Gpu,
  SpeedReport,
} from '../../../../domain/nodes/inventory.ts';
import { taskLimits } from '../../../../domain/tasks/limits.ts';
import type { AttemptKey, Driver, DriverLoad } from '../../../../execution/ports.ts';
import type { Clock } from '../../../../lib/ports/clock.ts';
import type { Log } from '../../../../lib/ports/log.ts';
import type { DroppedRecords } from '../../../../lib/telemetry.ts';
import type { DataOf, OutgoingMessage } from '../../../../platform/link/model/messages.ts';
import { gpuLoadOf } from '../model/gpu-load.ts';
import { type GpuProbe, type Probe, rateIntervalMsMin } from '../ports.ts';

interface MeasuringDeps {
  readonly probe: Probe;
  readonly gpus: GpuProbe;
  readonly clock: Clock;
  readonly log: Log;
  readonly heartbeatMs: number;
  /** Returns the clock drift in seconds, or undefined if unknown. */
  clockDrift(): number | undefined;
  /** Returns undefined until the speed is known. */
  speed(): SpeedReport | undefined;
  droppedRecords(): DroppedRecords;
  /** Whether attempt directories can be created. */
  canWrite(): boolean;
  /** The last measurement of the other file systems with users' data. */
  fileSystems(): readonly FileSystemUsage[];
  /** Returns the running attempts. */
  running(): readonly AttemptKey[];
  readonly driver: Pick<Driver, 'load' | 'ownerOf'>;
  /** Returns false if the control link is down. */
  send(message: OutgoingMessage): boolean;
}

type Measurement = DataOf<'metrics'>;

/** The interval while attempts use GPUs, and how long one call of `hurry` lasts. */
const hurried = { intervalMs: 1000, forMs: 10_000 };

interface CpuSample {
  readonly cpuMs: number;
  readonly atMs: number;
  /** Usage since the previous sample, in percent of one CPU. */
  readonly percent?: number;
}

/**
 * Samples this node's metrics once per heartbeat, and more often while a controller requests live
 * updates or attempts use GPUs. Nothing is persisted.
 */
export class MetricsSampler {
  readonly #deps: MeasuringDeps;
  #latest: Measurement = { system_metrics: {} };
  #sampling: Promise<void> | null = null;
  #reporting: Promise<void> | null = null;
  /** The latest sample of each attempt. */
  #cpuSamples = new Map<string, CpuSample>();
  readonly #listeners: ((measurement: Measurement) => void)[] = [];
  #watched = { intervalMs: 0, untilMs: Number.NEGATIVE_INFINITY };
  #hurriedUntilMs = Number.NEGATIVE_INFINITY;
  #intervalMs = 0;
  #cancelTimer: (() => void) | null = null;
  #isStopped = false;

  constructor(deps: MeasuringDeps) {
    this.#deps = deps;
  }

  get latest(): Measurement {
    const speed = this.#deps.speed();
    return speed ? { ...this.#latest, speed } : this.#latest;
  }

  /** Takes a sample, or waits for the one that is in progress. Never rejects. */
  measure(): Promise<void> {
    this.#sampling ??= this.#sample()
      .catch((error: unknown) => {
        this.#deps.log.warn('metrics collection failed', { problem: String(error) });
      })
      .finally(() => {
        this.#sampling = null;
      });
    return this.#sampling;
  }

  /** Samples and sends metrics now, for changes that affect scheduling. Never rejects. */
  reportNow(): Promise<void> {
    this.#reporting ??= this.measure().then(() => {
      this.#reporting = null;
      if (!this.#isStopped) this.#deps.send({ message_type: 'metrics', data: this.latest });
    });
    return this.#reporting;
  }

  /** Handles a controller's request for more frequent metrics for a limited time. */
  onMetricsRequest({ interval_ms: intervalMs, for_ms: forMs }: DataOf<'metrics_request'>): void {
    this.#watched = { intervalMs, untilMs: this.#deps.clock.now() + forMs };
    this.#schedule();
  }

  /** Samples and sends metrics every second, for a limited time. */
  hurry(): void {
    this.#hurriedUntilMs = this.#deps.clock.now() + hurried.forMs;
    this.#schedule();
  }

  onSample(listener: (measurement: Measurement) => void): void {
    this.#listeners.push(listener);
  }

  /** Waits for one interval of `hurry`, and takes a sample. Never rejects. */
  async nextSample(): Promise<void> {
    await new Promise<void>((resolve) => this.#deps.clock.after(hurried.intervalMs, resolve));
    await this.measure();
  }

  /** Idempotent. */
  stop(): void {
    this.#isStopped = true;
    this.#cancelTimer?.();
    this.#cancelTimer = null;
  }

  /** Keeps a timer with the shortest requested interval, or none if the heartbeats suffice. */
  #schedule(): void {
    const { clock, gpus, heartbeatMs } = this.#deps;
    const intervalMs = Math.min(
      clock.now() > this.#watched.untilMs ? Infinity : this.#watched.intervalMs,
      clock.now() > this.#hurriedUntilMs ? Infinity : hurried.intervalMs,
    );
    if (this.#isStopped || (this.#cancelTimer && intervalMs === this.#intervalMs)) return;
    this.#cancelTimer?.();
    const isRequested = Number.isFinite(intervalMs);
    if (intervalMs !== this.#intervalMs)
      gpus.setSampleInterval(isRequested ? intervalMs : heartbeatMs);
    this.#intervalMs = intervalMs;
    this.#cancelTimer = isRequested ? clock.after(intervalMs, () => void this.#tick()) : null;
  }

  /** Never rejects. */
  async #tick(): Promise<void> {
    this.#cancelTimer = null;
    this.#schedule();
    if (Number.isFinite(this.#intervalMs)) await this.reportNow();
  }

  async #sample(): Promise<void> {
    const { probe, gpus, running } = this.#deps;
    const [metrics, measuredGpus, loads] = await Promise.all([
      probe.metrics(),
      gpus.gpus(),
      this.#loads(running()),
    ]);
    const owned = await Promise.all(measuredGpus.map((gpu) => this.#withOwners(gpu)));
    const attempts = loads.map((load) => ({ ...load, ...gpuLoadOf(owned, load.task_id) }));
    const drift = this.#deps.clockDrift();
    const dropped = this.#deps.droppedRecords();
    // If task directories cannot be created, report a full disk, so that no tasks are placed here.
    const disk = this.#deps.canWrite() ? {} : { disk_free_bytes: 0 };
    const fileSystems = [...this.#deps.fileSystems()];
    this.#latest = {
      system_metrics: {
        ...metrics,
        ...disk,
        ...(fileSystems.length > 0 && { file_systems: fileSystems }),
        ...(drift === undefined ? {} : { clock_drift_s: drift }),
        ...(Object.keys(dropped).length > 0 && { export_dropped: dropped }),
      },
      ...(owned.length === 0 ? {} : { gpus: owned }),
      ...(attempts.length === 0 ? {} : { attempts }),
    };
    for (const listener of this.#listeners) listener(this.#latest);
  }

  async #loads(keys: readonly AttemptKey[]): Promise<AttemptLoad[]> {
    const sampled = keys.slice(0, taskLimits.attemptsPerNodeMax);
    const loads = await Promise.all(sampled.map((key) => this.#deps.driver.load(key)));
    const nowMs = this.#deps.clock.now();
    const before = this.#cpuSamples;
    this.#cpuSamples = new Map();
    return sampled.map(({ taskId, attempt }, index) => {
      const load: DriverLoad = loads[index] ?? {};
      const { cpuMs, cpuSampledAtMs: atMs = nowMs, memoryBytes, outputLoss, replacedMounts } = load;
      const name = `${taskId}.${attempt}`;
      if (cpuMs !== undefined)
        this.#cpuSamples.set(name, nextCpuSample(before.get(name), cpuMs, atMs));
      const percentage = this.#cpuSamples.get(name)?.percent;
      return {
        task_id: taskId,
        attempt,
        ...(percentage === undefined ? {} : { cpu_percent: percentage }),
        ...(cpuMs === undefined ? {} : { cpu_ms: Math.round(cpuMs) }),
        ...(memoryBytes === undefined ? {} : { memory_bytes: Math.round(memoryBytes) }),
        ...(outputLoss && { output_loss: outputLoss }),
        ...(replacedMounts?.[0] && { replaced_mount: replacedMounts[0] }),
        ...(load.failedMount && { failed_mount: load.failedMount }),
      };
    });
  }

  async #withOwners(gpu: Gpu): Promise<Gpu> {
    if (!gpu.processes || gpu.processes.length === 0) return gpu;
    const processes = await Promise.all(
      gpu.processes.map(async (process) => {
        const owner = await this.#deps.driver.ownerOf(process.pid);
        return owner ? { ...process, task_id: owner.taskId, attempt: owner.attempt } : process;
      }),
    );
    return { ...gpu, processes };
  }
}

/** Returns `last`, and so keeps its rate, until the driver has a sufficiently newer measurement. */
function nextCpuSample(last: CpuSample | undefined, cpuMs: number, atMs: number): CpuSample {
  if (last === undefined || cpuMs < last.cpuMs) return { cpuMs, atMs };
  const elapsedMs = atMs - last.atMs;
  if (elapsedMs < rateIntervalMsMin) return last;
  return { cpuMs, atMs, percent: Math.round((1000 * (cpuMs - last.cpuMs)) / elapsedMs) / 10 };
}
