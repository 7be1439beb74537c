/** Supervises the long-running `nvidia-smi` processes and keeps their latest output. */

import type { ChildProcess } from 'node:child_process';
import { clusterLimits } from '../../../../domain/cluster/limits.ts';
import type { Gpu, GpuProcess } from '../../../../domain/nodes/inventory.ts';
import { nextBackoffMs } from '../../../../lib/backoff.ts';
import type { Clock } from '../../../../lib/ports/clock.ts';
import { printable } from '../../../../lib/printable.ts';
import { startProgram, userEnvironment } from '../../../../lib/system/programs.ts';
import { LineSplitter } from '../../../../platform/link/model/line-codec.ts';
import {
  type GpuQueryField,
  gpuQueryArguments,
  gpuQueryFields,
  invalidField,
  parseGpuLine,
  parseProcessLine,
  processQueryArguments,
} from '../model/nvidia-smi.ts';

const lineBytesMax = 16 << 10;
/** Initial and maximum delay of the exponential backoff before restarting `nvidia-smi`. */
const restartMsMin = 1000;
const restartMsMax = 60_000;
/**
 * A GPU or process is stale after this many intervals without output, but never before
 * `missedMsMin`.
 */
const missedIntervals = 3;
const missedMsMin = 3000;
/** The time that a suspended GPU gets for its first sample. */
const wakeMsMax = 8000;
/** Maximum number of tracked processes across all GPUs. */
const processesMax = 4 * clusterLimits.processesPerGpuMax;

interface Seen<Value> {
  readonly value: Value;
  readonly atMs: number;
}

/** A process's usage of one GPU. */
interface NvidiaProcess {
  readonly gpuUuid: string;
  readonly process: Omit<GpuProcess, 'name'>;
}

/** Number of error output lines to retain. */
const errorLinesMax = 2;
/** Key for a query that covers all GPUs. */
const allCards = '';

/**
 * Monitors NVIDIA GPUs with two long-running `nvidia-smi` processes, one for GPUs and one for their
 * processes. A driver hang or crash then affects only those subprocesses. One broken GPU makes
 * `nvidia-smi` exit without reporting the others, so after a failure each GPU is queried by its own
 * pair of processes.
 */
export class NvidiaSmi {
  readonly #program: string;
  readonly #clock: Clock;
  readonly #gpus = new Map<string, Seen<Gpu>>();
  readonly #processes = new Map<string, Seen<NvidiaProcess>>();
  readonly #first = Promise.withResolvers<void>();
  /** Running processes, keyed by the GPU that they query. */
  readonly #running = new Map<string, readonly LineProcess[]>();
  /** PCI addresses of the GPUs on the bus. */
  #busAddresses: readonly string[] = [];
  /** GPUs whose query process has exited. */
  readonly #exited = new Set<string>();
  #queriesEachGpu = false;
  #hasFailed = false;
  #fields: readonly GpuQueryField[] = gpuQueryFields;
  #intervalMs: number;
  #restartMs = restartMsMin;
  #cancelRestart: (() => void) | null = null;
  #isStopped = true;
  /** The last samples count as current until this time. See `pause`. */
  #keptUntilMs = -Infinity;
  /** The latest error output, keyed by the queried GPU. */
  readonly #errors = new Map<string, string>();

  constructor(deps: { program: string; clock: Clock; intervalMs: number }) {
    this.#program = deps.program;
    this.#clock = deps.clock;
    this.#intervalMs = deps.intervalMs;
  }

  /**
   * Starts or restarts the queries, so that they pick up newly added GPUs.
   * @param busAddresses PCI addresses of the NVIDIA GPUs, if the bus is visible.
   */
  restart(busAddresses: readonly string[]): void {
    this.#isStopped = false;
    if (this.isPaused) this.#keptUntilMs = this.#clock.now() + wakeMsMax;
    this.#busAddresses = busAddresses;
    this.#queriesEachGpu = this.#hasFailed = false;
    this.#launch();
  }

  /** Resolves when the first GPU is reported or `nvidia-smi` exits. */
  get firstSeen(): Promise<void> {
    return this.#first.promise;
  }

  /** Never rejects. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#cancelRestart?.();
    this.#cancelRestart = null;
    this.#first.resolve();
    const running = [...this.#running.values()].flat();
    this.#running.clear();
    await Promise.all(running.map((each) => each.stop()));
  }

  /** Ends the queries until `restart`, and keeps their last samples. A query keeps its GPU awake. */
  pause(): void {
    this.#keptUntilMs = Infinity;
    void this.stop();
  }

  get isPaused(): boolean {
    return this.#keptUntilMs === Infinity;
  }

  setSampleInterval(intervalMs: number): void {
    if (intervalMs === this.#intervalMs) return;
    this.#intervalMs = intervalMs;
    if (!this.#isStopped) this.#launch();
  }

  /**
   * Returns every GPU seen so far, sorted by index. GPUs that are no longer reported are marked
   * lost.
   */
  gpus(): readonly Gpu[] {
    const sinceMs = this.#clock.now() < this.#keptUntilMs ? -Infinity : this.#presentSince();
    return [...this.#gpus.values()]
      .map(({ value, atMs }) => (atMs >= sinceMs ? value : this.#lost(value)))
      .toSorted((a, b) => a.id - b.id);
  }

  processes(): readonly NvidiaProcess[] {
    const sinceMs = this.#presentSince();
    for (const [key, { atMs }] of this.#processes) {
      if (atMs < sinceMs) this.#processes.delete(key);
    }
    return [...this.#processes.values()].map(({ value }) => value);
  }

  /** Returns the latest error output for the GPU at this PCI address, or for the all-GPU query. */
  lastError(bus?: string): string | undefined {
    return this.#errors.get(bus ?? allCards) ?? this.#errors.get(allCards);
  }

  #presentSince(): number {
    return this.#clock.now() - Math.max(missedMsMin, missedIntervals * this.#intervalMs);
  }

  /** Marks a GPU as lost and drops its stale measurements. */
  #lost({ id, model, uuid, vendor, bus, memory_total_bytes }: Gpu): Gpu {
    return {
      id,
      model,
      state: 'lost',
      problem:
        this.#errors.get(uuid ?? allCards) ??
        this.lastError(bus) ??
        'no longer listed by nvidia-smi',
      ...(uuid === undefined ? {} : { uuid }),
      ...(vendor === undefined ? {} : { vendor }),
      ...(bus === undefined ? {} : { bus }),
      ...(memory_total_bytes === undefined ? {} : { memory_total_bytes }),
    };
  }

  #launch(): void {
    this.#cancelRestart?.();
    this.#cancelRestart = null;
    for (const replaced of [...this.#running.values()].flat()) void replaced.stop();
    this.#running.clear();
    this.#exited.clear();
    const gpuIds = this.#gpuIds();
    this.#queriesEachGpu = this.#hasFailed && !this.#queriesEachGpu && gpuIds.length > 1;
    this.#hasFailed = false;
    for (const card of this.#queriesEachGpu ? gpuIds : [allCards]) this.#startQueries(card);
  }

  /** Returns the identifiers of all current and previously seen GPUs. */
  #gpuIds(): readonly string[] {
    const seen = [...this.#gpus.values()].map(({ value }) => value);
    const others = this.#busAddresses.filter((bus) => !seen.some((gpu) => gpu.bus === bus));
    return [...this.#gpus.keys(), ...others].slice(0, clusterLimits.devicesPerNodeMax);
  }

  #startQueries(card: string): void {
    const name = card === allCards ? undefined : card;
    const errorLines: string[] = [];
    const start = (args: readonly string[], line: (text: string) => void, gone: () => void) => {
      const isCurrent = () => this.#running.get(card) === pair;
      return new LineProcess(this.#program, args, {
        line: (text) => {
          if (isCurrent()) line(text);
        },
        gone: () => {
          if (isCurrent()) gone();
        },
      });
    };
    for (const replaced of this.#running.get(card) ?? []) void replaced.stop();
    const pair = [
      start(
        gpuQueryArguments(this.#fields, this.#intervalMs, name),
        (text) => this.#gpuLine(card, text, errorLines),
        () => this.#failed(card),
      ),
      start(
        processQueryArguments(this.#intervalMs, name),
        (text) => this.#processLine(text),
        () => this.#ended(card),
      ),
    ];
    this.#running.set(card, pair);
  }

  /** @param errorLines Error output of this run so far. */
  #gpuLine(card: string, line: string, errorLines: string[]): void {
    const gpu = parseGpuLine(line, this.#fields);
    if (gpu?.uuid === undefined) return this.#otherLine(card, line, errorLines);
    if (!this.#gpus.has(gpu.uuid) && this.#gpus.size >= clusterLimits.devicesPerNodeMax) return;
    this.#gpus.set(gpu.uuid, { value: gpu, atMs: this.#clock.now() });
    this.#errors.delete(card);
    errorLines.length = 0;
    this.#restartMs = restartMsMin;
    this.#first.resolve();
  }

  #otherLine(card: string, line: string, errorLines: string[]): void {
    const unknown = invalidField(line);
    if (unknown === undefined) {
      // Keep the first non-empty lines, which describe the error. Some errors span two lines.
      if (line.trim() === '' || errorLines.length >= errorLinesMax) return;
      errorLines.push(line.trim());
      this.#errors.set(card, printable(errorLines.join('; ')).slice(0, 256));
      return;
    }
    this.#fields = this.#fields.filter((field) => field !== unknown);
    this.#restartMs = 0;
  }

  #processLine(line: string): void {
    const found = parseProcessLine(line);
    if (!found) return;
    const { gpuUuid, pid, memoryBytes } = found;
    const key = `${gpuUuid} ${pid}`;
    if (!this.#processes.has(key) && this.#processes.size >= processesMax) return;
    const memory = memoryBytes === undefined ? {} : { memory_bytes: memoryBytes };
    // A process keeps its object, by which callers recognise it.
    const process = Object.assign(this.#processes.get(key)?.value.process ?? { pid }, memory);
    const value = { gpuUuid, process };
    this.#processes.set(key, { value, atMs: this.#clock.now() });
  }

  /** Handles the exit of a GPU query, which indicates a faulty driver or GPU. */
  #failed(card: string): void {
    if (this.#restartMs > 0) {
      this.#hasFailed = true;
      this.#first.resolve();
    }
    this.#ended(card);
  }

  /**
   * Schedules a restart after an unexpected exit. Queries that are still running are not disturbed.
   */
  #ended(card: string): void {
    if (this.#exited.has(card)) return;
    this.#exited.add(card);
    if (this.#exited.size < this.#running.size) {
      this.#cancelRestart ??= this.#clock.after(restartMsMax, () => this.#restartExited());
      return;
    }
    this.#cancelRestart?.();
    const delayMs = this.#restartMs;
    this.#restartMs = nextBackoffMs({ firstMs: restartMsMin, maxMs: restartMsMax }, delayMs);
    this.#cancelRestart = this.#clock.after(delayMs, () => this.#launch());
  }

  #restartExited(): void {
    this.#cancelRestart = null;
    for (const card of [...this.#exited]) {
      this.#exited.delete(card);
      this.#startQueries(card);
    }
  }
}

/** A subprocess that prints lines until it is killed. Stdout and stderr are treated alike. */
class LineProcess {
  readonly #child: ChildProcess;
  readonly #gone: Promise<void>;

  /** @param handlers `gone` is called when the process exits or cannot be started. */
  constructor(
    program: string,
    args: readonly string[],
    handlers: { line(line: string): void; gone(): void },
  ) {
    this.#child = startProgram(program, args, {
      env: userEnvironment(),
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#gone = promise;
    for (const stream of [this.#child.stdout, this.#child.stderr]) {
      const splitter = new LineSplitter(lineBytesMax);
      stream?.on('data', (chunk: Buffer) => {
        const lines = splitter.push(chunk);
        if (lines === null) this.#child.kill('SIGKILL');
        for (const line of lines ?? []) handlers.line(line);
      });
    }
    const end = () => {
      resolve();
      handlers.gone();
    };
    this.#child.once('error', end);
    this.#child.once('close', end);
    // Do not keep the daemon alive when it wants to exit.
    this.#child.unref();
  }

  /** Kills the process and resolves when it has exited. Never rejects. */
  async stop(): Promise<void> {
    this.#child.kill('SIGKILL');
    await this.#gone;
  }
}
