/** The downloads of images that the controller polls, because they outlast a request on the control link. */

import type { Clock } from '../../../lib/ports/clock.ts';
import { serviceLimits } from '../limits.ts';

/** How long a poll waits for its image. It is below the timeout of the control link. */
const pollMs = 2000;
/** How long a result outlives its last poll. A deployment polls all its images until the slowest is ready. */
const resultMs = 30_000;

type Pull = (abort: AbortSignal, onProgress: (progress: string) => void) => Promise<unknown>;

interface Prefetch {
  readonly account: string;
  readonly ended: Promise<unknown>;
  progress: string;
  /** In monotonic ms. Infinity while the download runs. */
  expiresMs: number;
}

export class Prefetches {
  readonly #clock: Clock;
  /** By the JSON of the request. */
  readonly #all = new Map<string, Prefetch>();
  readonly #stopped = new AbortController();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Starts `pull` unless the same request has started it. Resolves with its progress, or with null once it
   * has succeeded. A failure is reported once, and the next poll tries again.
   */
  async poll(
    request: { readonly name: string; readonly account: string },
    pull: Pull,
  ): Promise<string | null> {
    const clock = this.#clock;
    for (const [key, { expiresMs }] of this.#all)
      if (expiresMs <= clock.now()) this.#all.delete(key);
    const key = JSON.stringify(request);
    const prefetch = this.#all.get(key) ?? this.#start(request, pull);
    const late = new Promise<void>((resolve) => clock.after(pollMs, resolve));
    if (prefetch === undefined) return await late.then(() => `waiting to fetch ${request.name}`);
    this.#all.set(key, prefetch);
    prefetch.expiresMs = Math.max(prefetch.expiresMs, clock.now() + resultMs);
    try {
      return await Promise.race([
        prefetch.ended.then(() => null),
        late.then(() => prefetch.progress),
      ]);
    } catch (error) {
      this.#all.delete(key);
      throw error;
    }
  }

  /** Returns undefined if the account has too many downloads. */
  #start({ name, account }: Parameters<Prefetches['poll']>[0], pull: Pull): Prefetch | undefined {
    const running = [...this.#all.values()].filter(
      (one) => one.account === account && one.expiresMs === Infinity,
    );
    if (running.length >= serviceLimits.imagePrefetchesMax) return undefined;
    const status = { account, progress: `fetching ${name}`, expiresMs: Infinity };
    const ended = pull(this.#stopped.signal, (progress) => {
      status.progress = progress;
    }).finally(() => {
      status.expiresMs = this.#clock.now() + resultMs;
    });
    return Object.assign(status, { ended });
  }

  stop(): void {
    this.#stopped.abort();
  }
}
