/** Collects a node's system, GPU and attempt metrics, and measures its clock drift with NTP. */
import type { AttemptKey, Driver, DriverLoad } from '../../drivers/ports.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log } from '../../lib/ports/log.ts';
import type { DataOf, OutgoingMessage } from '../../platform/link/model/messages.ts';
import { taskLimits } from '../../tasks/limits.ts';
import type { AttemptLoad, Gpu } from './model/schemas.ts';
import type { GpuProbe, Probe } from './ports.ts';

interface MeasuringDeps {
  readonly probe: Probe;
  readonly gpus: GpuProbe;
  readonly clock: Clock;
  readonly log: Log;
  readonly heartbeatMs: number;
  /** Returns the clock drift in seconds, or undefined if unknown. */
  clockDrift(): number | undefined;
  /** Whether attempt directories can be created. */
  canWrite(): boolean;
  /** Returns the running attempts. */
  running(): readonly AttemptKey[];
  readonly driver: Pick<Driver, 'load' | 'ownerOf'>;
  /** Returns false if the control link is down. */
  send(message: OutgoingMessage): boolean;
}

type Measurement = DataOf<'metrics'>;

/**
 * Samples this node's metrics once per heartbeat, and more often while a controller requests live
 * updates. Nothing is persisted.
 */
export class MetricsSampler {
  readonly #deps: MeasuringDeps;
  #latest: Measurement = { system_metrics: {} };
  #sampling: Promise<void> | null = null;
  #reporting: Promise<void> | null = null;
  /** CPU time of each attempt at the previous sample. */
  #cpuMs = new Map<string, { readonly cpuMs: number; readonly atMs: number }>();
  #watchedUntilMs = Number.NEGATIVE_INFINITY;
  #intervalMs = 0;
  #cancelTimer: (() => void) | null = null;
  #isStopped = false;

  constructor(deps: MeasuringDeps) {
    this.#deps = deps;
  }

  get latest(): Measurement {
    return this.#latest;
  }

  /** Takes a sample, or joins the one in progress. Never rejects. */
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
      if (!this.#isStopped) this.#deps.send({ message_type: 'metrics', data: this.#latest });
    });
    return this.#reporting;
  }

  /** Handles a controller's request for more frequent metrics for a limited time. */
  onMetricsRequest({ interval_ms: intervalMs, for_ms: forMs }: DataOf<'metrics_request'>): void {
    if (this.#isStopped) return;
    this.#watchedUntilMs = this.#deps.clock.now() + forMs;
    if (this.#cancelTimer && intervalMs === this.#intervalMs) return;
    this.#intervalMs = intervalMs;
    this.#deps.gpus.setSampleInterval(intervalMs);
    this.#cancelTimer?.();
    this.#tickLater();
  }

  /** Idempotent. */
  stop(): void {
    this.#isStopped = true;
    this.#cancelTimer?.();
    this.#cancelTimer = null;
  }

  #tickLater(): void {
    this.#cancelTimer = this.#deps.clock.after(this.#intervalMs, () => void this.#tick());
  }

  /** Never rejects. */
  async #tick(): Promise<void> {
    const { clock, gpus, heartbeatMs } = this.#deps;
    this.#cancelTimer = null;
    if (clock.now() > this.#watchedUntilMs) return gpus.setSampleInterval(heartbeatMs);
    this.#tickLater();
    await this.reportNow();
  }

  async #sample(): Promise<void> {
    const { probe, gpus, running } = this.#deps;
    const [metrics, measuredGpus, attempts] = await Promise.all([
      probe.metrics(),
      gpus.gpus(),
      this.#loads(running()),
    ]);
    const owned = await Promise.all(measuredGpus.map((gpu) => this.#withOwners(gpu)));
    const drift = this.#deps.clockDrift();
    // Report a full disk so that the scheduler places no tasks here.
    const disk = this.#deps.canWrite() ? {} : { disk_free_bytes: 0 };
    this.#latest = {
      system_metrics: {
        ...metrics,
        ...disk,
        ...(drift === undefined ? {} : { clock_drift_s: drift }),
      },
      ...(owned.length === 0 ? {} : { gpus: owned }),
      ...(attempts.length === 0 ? {} : { attempts }),
    };
  }

  async #loads(keys: readonly AttemptKey[]): Promise<AttemptLoad[]> {
    const nowMs = this.#deps.clock.now();
    const sampled = keys.slice(0, taskLimits.attemptsPerNodeMax);
    const loads = await Promise.all(sampled.map((key) => this.#deps.driver.load(key)));
    const before = this.#cpuMs;
    this.#cpuMs = new Map();
    return sampled.map(({ taskId, attempt }, index) => {
      const { cpuMs, memoryBytes }: DriverLoad = loads[index] ?? {};
      const name = `${taskId}.${attempt}`;
      const last = before.get(name);
      if (cpuMs !== undefined) this.#cpuMs.set(name, { cpuMs, atMs: nowMs });
      const share = cpuMs === undefined || !last ? undefined : cpuPercent(last, cpuMs, nowMs);
      return {
        task_id: taskId,
        attempt,
        ...(share === undefined ? {} : { cpu_percent: share }),
        ...(cpuMs === undefined ? {} : { cpu_ms: Math.round(cpuMs) }),
        ...(memoryBytes === undefined ? {} : { memory_bytes: Math.round(memoryBytes) }),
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

/**
 * Returns CPU usage since the previous sample, in percent of one core. Undefined if no time has
 * passed.
 */
function cpuPercent(
  last: { readonly cpuMs: number; readonly atMs: number },
  cpuMs: number,
  nowMs: number,
): number | undefined {
  const elapsedMs = nowMs - last.atMs;
  if (elapsedMs <= 0 || cpuMs < last.cpuMs) return undefined;
  return Math.round((1000 * (cpuMs - last.cpuMs)) / elapsedMs) / 10;
}

/**
 * The first NTP query waits for startup to finish. Later ones are rare, as public servers require.
 */
const firstQueryDelayMs = 5000;
const queryIntervalMs = 15 * 60_000;

interface ClockDriftDeps {
  readonly clock: Clock;
  /** NTP servers, tried in order until one responds. If empty, no queries are sent. */
  readonly servers: readonly string[];
  /** Returns how far the server's clock is ahead of the local clock, in ms. */
  queryServer(server: string, signal: AbortSignal): Promise<{ readonly offsetMs: number }>;
}

/** Periodically measures the offset of the local clock from NTP servers. */
export class ClockDrift {
  readonly #deps: ClockDriftDeps;
  #seconds: number | undefined;
  #cancel: (() => void) | null = null;
  /** Aborted by `stop`. */
  #stopping = new AbortController();

  constructor(deps: ClockDriftDeps) {
    this.#deps = deps;
  }

  start(): void {
    this.#stopping = new AbortController();
    if (this.#deps.servers.length > 0) this.#scheduleQuery(firstQueryDelayMs);
  }

  /** Idempotent. */
  stop(): void {
    this.#stopping.abort();
    this.#cancel?.();
    this.#cancel = null;
  }

  /** Local time minus server time, or undefined if no server responded. */
  get seconds(): number | undefined {
    return this.#seconds;
  }

  #scheduleQuery(delayMs: number): void {
    this.#cancel = this.#deps.clock.after(delayMs, () => void this.#refresh());
  }

  /** Never rejects. */
  async #refresh(): Promise<void> {
    const { signal } = this.#stopping;
    this.#seconds = await this.#queryServers(signal);
    if (!signal.aborted) this.#scheduleQuery(queryIntervalMs);
  }

  async #queryServers(signal: AbortSignal): Promise<number | undefined> {
    for (const server of this.#deps.servers) {
      if (signal.aborted) break;
      try {
        const { offsetMs } = await this.#deps.queryServer(server, signal);
        return -Math.round(offsetMs) / 1000;
      } catch {
        // Try the next server. Machines without internet access are common, and `muster doctor`
        // reports it.
      }
    }
    return undefined;
  }
}
