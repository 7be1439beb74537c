import type { AttemptKey, Driver, DriverLoad } from '../../drivers/ports.ts';
import { limits } from '../../lib/limits.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log } from '../../lib/ports/log.ts';
import type { DataOf, OutgoingMessage } from '../../platform/link/model/messages.ts';
import type { AttemptLoad, Gpu } from './model/schemas.ts';
import type { GpuProbe, Probe } from './ports.ts';

interface MeasuringDeps {
  readonly probe: Probe;
  readonly gpus: GpuProbe;
  readonly clock: Clock;
  readonly log: Log;
  readonly heartbeatMs: number;
  /** How far the clock is off, seconds; undefined: not known. */
  clockDrift(): number | undefined;
  /** Can attempts have folders here? */
  canWrite(): boolean;
  /** What runs now. */
  running(): readonly AttemptKey[];
  readonly driver: Pick<Driver, 'load' | 'ownerOf'>;
  /** False when there is no link. */
  send(draft: OutgoingMessage): boolean;
}

type Measurement = DataOf<'metrics'>;

/**
 * Measures this node: once for every heartbeat, and in between while a controller says that somebody
 * looks. Nothing is written anywhere.
 */
export class Measuring {
  readonly #deps: MeasuringDeps;
  #latest: Measurement = { system_metrics: {} };
  #underWay: Promise<void> | null = null;
  #telling: Promise<void> | null = null;
  /** CPU time of each attempt at the look before. */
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

  /** Measures now; one look at a time. Never rejects. */
  measure(): Promise<void> {
    this.#underWay ??= this.#look()
      .catch((error: unknown) => {
        this.#deps.log.warn('the node could not be measured', { problem: String(error) });
      })
      .finally(() => {
        this.#underWay = null;
      });
    return this.#underWay;
  }

  /** For what decides about the next tasks, and cannot wait for the next heartbeat. Never rejects. */
  tell(): Promise<void> {
    this.#telling ??= this.measure().then(() => {
      this.#telling = null;
      if (!this.#isStopped) this.#deps.send({ message_type: 'metrics', data: this.#latest });
    });
    return this.#telling;
  }

  /** A controller asks to be told more often for a while. */
  requested({ interval_ms: intervalMs, for_ms: forMs }: DataOf<'metrics_request'>): void {
    if (this.#isStopped) return;
    this.#watchedUntilMs = this.#deps.clock.now() + forMs;
    if (this.#cancelTimer && intervalMs === this.#intervalMs) return;
    this.#intervalMs = intervalMs;
    this.#deps.gpus.setPace(intervalMs);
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
    if (clock.now() > this.#watchedUntilMs) return gpus.setPace(heartbeatMs);
    this.#tickLater();
    await this.tell();
  }

  async #look(): Promise<void> {
    const { probe, gpus, running } = this.#deps;
    const [metrics, measuredGpus, attempts] = await Promise.all([
      probe.metrics(),
      gpus.gpus(),
      this.#loads(running()),
    ]);
    const owned = await Promise.all(measuredGpus.map((gpu) => this.#withOwners(gpu)));
    const drift = this.#deps.clockDrift();
    // So it is given no tasks.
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
    const looked = keys.slice(0, limits.attemptsPerNodeMax);
    const loads = await Promise.all(looked.map((key) => this.#deps.driver.load(key)));
    const before = this.#cpuMs;
    this.#cpuMs = new Map();
    return looked.map(({ taskId, attempt }, index) => {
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

/** Of one core, since the look before; undefined when no time has passed. */
function cpuPercent(
  last: { readonly cpuMs: number; readonly atMs: number },
  cpuMs: number,
  nowMs: number,
): number | undefined {
  const elapsedMs = nowMs - last.atMs;
  if (elapsedMs <= 0 || cpuMs < last.cpuMs) return undefined;
  return Math.round((1000 * (cpuMs - last.cpuMs)) / elapsedMs) / 10;
}

/** Soon, but not while the node starts; and then seldom, as those who run public servers ask for. */
const firstMs = 5000;
const againMs = 15 * 60_000;

interface ClockDriftDeps {
  readonly clock: Clock;
  /** Asked in this order until one answers; none: nobody is asked. */
  readonly servers: readonly string[];
  /** How far the server's clock is ahead of ours, ms. */
  ask(server: string, signal: AbortSignal): Promise<{ readonly offsetMs: number }>;
}

/** How far the clock of this machine is off, by time servers. */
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
    if (this.#deps.servers.length > 0) this.#askLater(firstMs);
  }

  /** Idempotent. */
  stop(): void {
    this.#stopping.abort();
    this.#cancel?.();
    this.#cancel = null;
  }

  /** Local clock less the servers'; undefined while none has answered. */
  get seconds(): number | undefined {
    return this.#seconds;
  }

  #askLater(delayMs: number): void {
    this.#cancel = this.#deps.clock.after(delayMs, () => void this.#ask());
  }

  /** Never rejects. */
  async #ask(): Promise<void> {
    const { signal } = this.#stopping;
    this.#seconds = await this.#firstAnswer(signal);
    if (!signal.aborted) this.#askLater(againMs);
  }

  async #firstAnswer(signal: AbortSignal): Promise<number | undefined> {
    for (const server of this.#deps.servers) {
      if (signal.aborted) break;
      try {
        const { offsetMs } = await this.#deps.ask(server, signal);
        return -Math.round(offsetMs) / 1000;
      } catch {
        // Machines without a way out are common: the doctor says so, and the next server may answer.
      }
    }
    return undefined;
  }
}
