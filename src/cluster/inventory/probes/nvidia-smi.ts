import { type ChildProcess, spawn } from 'node:child_process';
import { limits } from '../../../lib/limits.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { printable } from '../../../lib/printable.ts';
import { LineSplitter } from '../../../platform/link/model/line-codec.ts';
import {
  type GpuQueryField,
  gpuQueryArguments,
  gpuQueryFields,
  invalidField,
  parseGpuLine,
  parseProcessLine,
  processQueryArguments,
} from '../model/nvidia-smi.ts';
import type { Gpu, GpuProcess } from '../model/schemas.ts';

const lineBytesMax = 16 << 10;
/** First and longest wait before a program that ended is started again; doubled each time. */
const restartMsMin = 1000;
const restartMsMax = 60_000;
/** What was not printed for this many intervals, and so long in any case, is not there any more. */
const missedIntervals = 3;
const missedMsMin = 3000;
/** Processes that are remembered, of all GPUs together. */
const processesMax = 4 * limits.processesPerGpuMax;

interface Seen<Thing> {
  readonly thing: Thing;
  readonly atMs: number;
}

/** What one GPU's process uses of it. */
interface NvidiaProcess {
  readonly gpuUuid: string;
  readonly process: Omit<GpuProcess, 'name'>;
}

/** Lines of a complaint that are kept. */
const saidLinesMax = 2;
/** In place of a card's name: all of them. */
const allCards = '';

/**
 * NVIDIA's GPUs, by two long-lived `nvidia-smi`: one prints the GPUs, one their processes, every interval.
 * A driver that hangs or crashes takes only them with it. When one card is broken they end without a word
 * about the others, which do answer when they are asked by name: then each card has two of its own.
 */
export class NvidiaSmi {
  readonly #program: string;
  readonly #clock: Clock;
  readonly #gpus = new Map<string, Seen<Gpu>>();
  readonly #processes = new Map<string, Seen<NvidiaProcess>>();
  readonly #first = Promise.withResolvers<void>();
  /** By the card that they ask for. */
  readonly #running = new Map<string, readonly LineProcess[]>();
  /** Cards on the bus, by PCI address. */
  #plugged: readonly string[] = [];
  /** Those that were asked for and of which nothing comes any more. */
  readonly #silent = new Set<string>();
  #isOneByOne = false;
  #hasFailed = false;
  #fields: readonly GpuQueryField[] = gpuQueryFields;
  #intervalMs: number;
  #restartMs = restartMsMin;
  #cancelRestart: (() => void) | null = null;
  #isStopped = true;
  /** What was said last that was no measurement, by the card that was asked for. */
  readonly #complaints = new Map<string, string>();

  constructor(deps: { program: string; clock: Clock; intervalMs: number }) {
    this.#program = deps.program;
    this.#clock = deps.clock;
    this.#intervalMs = deps.intervalMs;
  }

  /**
   * Starts it, or starts it anew: so it sees GPUs that came since.
   * @param plugged PCI addresses of NVIDIA's cards, where the bus is seen
   */
  restart(plugged: readonly string[]): void {
    this.#isStopped = false;
    this.#plugged = plugged;
    this.#isOneByOne = this.#hasFailed = false;
    this.#launch();
  }

  /** Resolves when the first GPU was printed, or the program has ended. */
  get firstSeen(): Promise<void> {
    return this.#first.promise;
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#cancelRestart?.();
    this.#cancelRestart = null;
    this.#first.resolve();
    const running = [...this.#running.values()].flat();
    this.#running.clear();
    await Promise.all(running.map((each) => each.stop()));
  }

  setPace(intervalMs: number): void {
    if (intervalMs === this.#intervalMs) return;
    this.#intervalMs = intervalMs;
    if (!this.#isStopped) this.#launch();
  }

  /** Every GPU that was ever seen, by number; those that are not printed any more are lost. */
  gpus(): readonly Gpu[] {
    const sinceMs = this.#presentSince();
    return [...this.#gpus.values()]
      .map(({ thing, atMs }) => (atMs >= sinceMs ? thing : this.#lost(thing)))
      .toSorted((a, b) => a.id - b.id);
  }

  processes(): readonly NvidiaProcess[] {
    const sinceMs = this.#presentSince();
    for (const [key, { atMs }] of this.#processes) {
      if (atMs < sinceMs) this.#processes.delete(key);
    }
    return [...this.#processes.values()].map(({ thing }) => thing);
  }

  /** What it said last that was no measurement, of the card at this PCI address or of all. */
  complaint(bus?: string): string | undefined {
    return this.#complaints.get(bus ?? allCards) ?? this.#complaints.get(allCards);
  }

  #presentSince(): number {
    return this.#clock.now() - Math.max(missedMsMin, missedIntervals * this.#intervalMs);
  }

  /** Of what was measured nothing is true any more. */
  #lost({ id, model, uuid, vendor, bus, memory_total_bytes }: Gpu): Gpu {
    return {
      id,
      model,
      state: 'lost',
      problem:
        this.#complaints.get(uuid ?? allCards) ??
        this.complaint(bus) ??
        'nvidia-smi does not show it any more',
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
    this.#silent.clear();
    const cards = this.#cards();
    this.#isOneByOne = this.#hasFailed && !this.#isOneByOne && cards.length > 1;
    this.#hasFailed = false;
    for (const card of this.#isOneByOne ? cards : [allCards]) this.#ask(card);
  }

  /** Names of all cards that there are or were. */
  #cards(): readonly string[] {
    const seen = [...this.#gpus.values()].map(({ thing }) => thing);
    const others = this.#plugged.filter((bus) => !seen.some((gpu) => gpu.bus === bus));
    return [...this.#gpus.keys(), ...others].slice(0, limits.devicesPerNodeMax);
  }

  #ask(card: string): void {
    const name = card === allCards ? undefined : card;
    const said: string[] = [];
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
        (text) => this.#gpuLine(card, text, said),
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

  /** @param said what this run said before that was no measurement */
  #gpuLine(card: string, line: string, said: string[]): void {
    const gpu = parseGpuLine(line, this.#fields);
    if (gpu?.uuid === undefined) return this.#heard(card, line, said);
    if (!this.#gpus.has(gpu.uuid) && this.#gpus.size >= limits.devicesPerNodeMax) return;
    this.#gpus.set(gpu.uuid, { thing: gpu, atMs: this.#clock.now() });
    this.#complaints.delete(card);
    said.length = 0;
    this.#restartMs = restartMsMin;
    this.#first.resolve();
  }

  #heard(card: string, line: string, said: string[]): void {
    const unknown = invalidField(line);
    if (unknown === undefined) {
      // The first lines say what is wrong; some have a second one, or an empty one, after it.
      if (line.trim() === '' || said.length >= saidLinesMax) return;
      said.push(line.trim());
      this.#complaints.set(card, printable(said.join('; ')).slice(0, 256));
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
    const thing = { gpuUuid, process: { pid, ...memory } };
    this.#processes.set(key, { thing, atMs: this.#clock.now() });
  }

  /** What measures has ended: the driver, or a card, is in trouble. */
  #failed(card: string): void {
    if (this.#restartMs > 0) {
      this.#hasFailed = true;
      this.#first.resolve();
    }
    this.#ended(card);
  }

  /** None of them ends by itself. While some go on, they are left alone. */
  #ended(card: string): void {
    if (this.#silent.has(card)) return;
    this.#silent.add(card);
    if (this.#silent.size < this.#running.size) {
      this.#cancelRestart ??= this.#clock.after(restartMsMax, () => this.#askSilent());
      return;
    }
    this.#cancelRestart?.();
    const delayMs = this.#restartMs;
    this.#restartMs = Math.min(restartMsMax, Math.max(restartMsMin, 2 * delayMs));
    this.#cancelRestart = this.#clock.after(delayMs, () => this.#launch());
  }

  #askSilent(): void {
    this.#cancelRestart = null;
    for (const card of [...this.#silent]) {
      this.#silent.delete(card);
      this.#ask(card);
    }
  }
}

/** A process that prints lines until it is ended: stdout and stderr alike. */
class LineProcess {
  readonly #child: ChildProcess;
  readonly #gone: Promise<void>;

  /**
   * @param handlers `gone` comes once, also when the program cannot be started
   */
  constructor(
    program: string,
    args: readonly string[],
    handlers: { line(line: string): void; gone(): void },
  ) {
    this.#child = spawn(program, args, { stdio: ['ignore', 'pipe', 'pipe'] });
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
    // It must not keep a daemon alive that ends.
    this.#child.unref();
  }

  /** Resolves when it is gone. */
  async stop(): Promise<void> {
    this.#child.kill('SIGKILL');
    await this.#gone;
  }
}
