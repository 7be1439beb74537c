/** Counts and times the requests of a memory server, for the `muster_memory_*` metrics. */
import { commands, memoryErrors } from './frames.ts';

/** Upper bounds of the request duration buckets, in seconds. */
export const requestDurationBounds = [0.000_05, 0.000_25, 0.001, 0.005, 0.025, 0.1, 0.5, 2.5, 10];

/** The counters of one memory server since it started. */
export interface RequestCounts {
  /** Requests by command name. */
  readonly requests: Readonly<Record<string, number>>;
  /** Error responses by the name of their code. */
  readonly errors: Readonly<Record<string, number>>;
  /** Timed requests in each bucket of `requestDurationBounds`, then above them. Not cumulative. */
  readonly durations: readonly number[];
  /** The total duration of the timed requests. */
  readonly seconds: number;
}

export const noRequests: RequestCounts = { requests: {}, errors: {}, durations: [], seconds: 0 };

/** The counters that all sessions of a server share. */
export class RequestStats {
  readonly nowMs: () => number;
  readonly #requests = new Float64Array(256);
  /** Indexed by the negated error code. */
  readonly #errors = new Float64Array(256);
  readonly #durations = new Float64Array(requestDurationBounds.length + 1);
  #seconds = 0;

  constructor(nowMs: () => number) {
    this.nowMs = nowMs;
  }

  countRequest(command: number): void {
    this.#requests[command] = (this.#requests[command] ?? 0) + 1;
  }

  countError(code: number): void {
    this.#errors[-code] = (this.#errors[-code] ?? 0) + 1;
  }

  /** Records `count` requests that each took this long. */
  observe(durationMs: number, count: number): void {
    const seconds = durationMs / 1000;
    let bucket = 0;
    while (seconds > (requestDurationBounds[bucket] ?? Number.POSITIVE_INFINITY)) bucket += 1;
    this.#durations[bucket] = (this.#durations[bucket] ?? 0) + count;
    this.#seconds += seconds * count;
  }

  get counts(): RequestCounts {
    const named = (codes: Readonly<Record<string, number>>, counts: Float64Array) =>
      Object.fromEntries(
        Object.entries(codes)
          .map(([name, code]) => [name, counts[Math.abs(code)] ?? 0] as const)
          .filter(([, count]) => count > 0),
      );
    return {
      requests: named(commands, this.#requests),
      errors: named(memoryErrors, this.#errors),
      durations: [...this.#durations],
      seconds: this.#seconds,
    };
  }
}

/**
 * Times the region requests of one session. It reads the clock twice per turn of the event loop
 * instead of twice per request, because the responses of one turn are sent together.
 */
export class RequestTimer {
  readonly #stats: RequestStats;
  /** Timed requests that began in this turn, and the start of the first one. */
  #count = 0;
  #startMs = 0;
  #isLastTimed = false;
  /** The start of a request that an earlier turn left unfinished, or null. */
  #unfinishedSinceMs: number | null = null;

  constructor(stats: RequestStats) {
    this.#stats = stats;
  }

  /** Records the header of a request. Requests run in order, so the previous one has finished. */
  begin(command: number): void {
    this.#stats.countRequest(command);
    this.#finishEarlier();
    // Other commands are not timed, because some of them wait for a process or for the cluster.
    this.#isLastTimed = command >= commands.ALLOC && command <= commands.BATCH;
    if (this.#isLastTimed && this.#count++ === 0) this.#startMs = this.#stats.nowMs();
  }

  /** @param isUnfinished Whether the latest request has not been responded to completely. */
  endTurn(isUnfinished: boolean): void {
    if (!isUnfinished) this.#finishEarlier();
    else if (this.#count > 0 && this.#isLastTimed) {
      this.#count -= 1;
      this.#unfinishedSinceMs = this.#startMs;
    }
    if (this.#count > 0) this.#stats.observe(this.#stats.nowMs() - this.#startMs, this.#count);
    this.#count = 0;
  }

  #finishEarlier(): void {
    if (this.#unfinishedSinceMs === null) return;
    this.#stats.observe(this.#stats.nowMs() - this.#unfinishedSinceMs, 1);
    this.#unfinishedSinceMs = null;
  }
}
