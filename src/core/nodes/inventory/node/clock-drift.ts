/** Measures a node's clock drift with NTP. */
import type { Clock } from '../../../../lib/ports/clock.ts';

/**
 * The first NTP query is delayed until startup has finished. Later queries are infrequent, as
 * public NTP servers require.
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
        // Try the next server without logging. Many machines have no internet access, and `muster
        // doctor` reports unreachable servers.
      }
    }
    return undefined;
  }
}
