import { readFileSync } from 'node:fs';
import { monitorEventLoopDelay } from 'node:perf_hooks';
import { defectOf } from '../errors.ts';
import { usableMemoryBytes } from '../linux/process-limits.ts';
import type { Clock } from '../ports/clock.ts';
import type { Log } from '../ports/log.ts';
import type { OwnProcess, ProcessUsage } from '../ports/process.ts';

const checkMs = 15_000;
/** Busier than this share of a core is not idle: a collection stops everything for some 50 ms. */
const idleShareMax = 0.05;
/** A heap that has grown by less since the last collection is left alone. */
const growthMin = 1.5;

/**
 * Gives the system back what a burst of work, or the start, has left of this thread's heap: by itself the
 * runtime keeps it until it needs more, which on an idle node is never. Returns how to stop.
 */
export function returnIdleMemory(clock: Clock): () => void {
  let before = { atMs: clock.now(), cpu: process.cpuUsage() };
  let settledBytes = 0;
  let cancel = clock.after(checkMs, check);
  function check(): void {
    const { user, system } = process.cpuUsage(before.cpu);
    const share = (user + system) / 1000 / Math.max(1, clock.now() - before.atMs);
    if (share < idleShareMax && heapBytes() > settledBytes * growthMin) {
      Bun.gc(true);
      settledBytes = heapBytes();
    }
    before = { atMs: clock.now(), cpu: process.cpuUsage() };
    cancel = clock.after(checkMs, check);
  }
  return () => cancel();
}

/** How many files this process can have open; without end where the system does not tell. */
export function openFilesMax(): number {
  try {
    const [, max] = /^Max open files +(\d+)/m.exec(readFileSync('/proc/self/limits', 'utf8')) ?? [];
    return max === undefined ? Number.POSITIVE_INFINITY : Number(max);
  } catch {
    return Number.POSITIVE_INFINITY;
  }
}

function heapBytes(): number {
  return process.memoryUsage().heapTotal;
}

/**
 * From here on, what nobody caught (in a timer, a handler of events, a promise) costs what it belonged
 * to, and not the node: its tasks, its doors and its cluster have nothing to do with it. Each is a
 * defect, and is logged as one.
 */
export function survive(log: Pick<Log, 'error'>): void {
  const goOn = (error: unknown) => log.error(...defectOf(error));
  process.on('uncaughtException', goOn);
  process.on('unhandledRejection', goOn);
}

/** Attempts go on in either case: the second time somebody is impatient. */
export function stopOnSignals(stop: () => void): void {
  let isStopping = false;
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
    process.on(signal, () => {
      // oxlint-disable-next-line eslint/no-restricted-properties -- who is impatient has decided it
      if (isStopping) process.exit(130);
      isStopping = true;
      stop();
    });
  }
}

/** A process whose work is done ends by itself within this time, or is ended. */
const endMs = 2000;

/** The node has let go of everything: what still keeps this process must not keep who waits for its end. */
export function endSoon(log: Log & { flush(): void }): void {
  log.flush();
  const end = () => {
    const kept = process.getActiveResourcesInfo();
    log.warn('the process was ended: something kept it', { kept });
    log.flush();
    // oxlint-disable-next-line eslint/no-restricted-properties -- nobody else is left to decide it
    process.exit();
  };
  // oxlint-disable-next-line eslint/no-restricted-globals -- a timer of the clock would keep the process
  setTimeout(end, endMs).unref();
}

/** How often it is looked whether the event loop is late. */
const resolutionMs = 20;

/** Reads the use of this process, by Node's own means. */
export class NodeProcess implements OwnProcess {
  readonly memoryBytesMax = usableMemoryBytes();
  #delay: ReturnType<typeof monitorEventLoopDelay> | undefined;

  read(): ProcessUsage {
    const { user, system } = process.cpuUsage();
    return {
      residentBytes: process.memoryUsage.rss(),
      cpuSeconds: (user + system) / 1e6,
      ...this.#readDelay(),
    };
  }

  stop(): void {
    this.#delay?.disable();
    this.#delay = undefined;
  }

  #readDelay(): Pick<ProcessUsage, 'eventLoopDelayP99Seconds'> {
    if (this.#delay === undefined) {
      this.#delay = monitorEventLoopDelay({ resolution: resolutionMs });
      this.#delay.enable();
      return {};
    }
    if (this.#delay.count === 0) return {};
    // It measures from one look to the next.
    const lateMs = Math.max(0, this.#delay.percentile(99) / 1e6 - resolutionMs);
    this.#delay.reset();
    return { eventLoopDelayP99Seconds: lateMs / 1000 };
  }
}
