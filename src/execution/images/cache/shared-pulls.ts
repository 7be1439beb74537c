/** Lets concurrent attempts wait for one pull, which ends when the last of them is cancelled. */

import type { OnPullProgress } from '../../ports.ts';

export interface Waiter {
  readonly abort?: AbortSignal | undefined;
  readonly onProgress: OnPullProgress;
}

interface Pull {
  readonly done: Promise<string>;
  readonly waiters: Set<Waiter>;
  readonly stop: AbortController;
}

export class SharedPulls {
  readonly #pulls = new Map<string, Pull>();

  isRunning(key: string): boolean {
    return this.#pulls.get(key)?.stop.signal.aborted === false;
  }

  /** Resolves with the result of the pull with this key, which `start` begins unless it is in progress. */
  async join(
    key: string,
    waiter: Waiter,
    start: (stop: AbortSignal, onProgress: OnPullProgress) => Promise<string>,
  ): Promise<string> {
    waiter.abort?.throwIfAborted();
    let pull = this.#pulls.get(key);
    if (!pull || pull.stop.signal.aborted) {
      const all = new Set<Waiter>();
      const controller = new AbortController();
      const notifyAll: OnPullProgress = (...progress) => {
        for (const each of all) each.onProgress(...progress);
      };
      pull = { done: start(controller.signal, notifyAll), waiters: all, stop: controller };
      this.#pulls.set(key, pull);
    }
    const { done, waiters, stop } = pull;
    const leave = () => {
      waiters.delete(waiter);
      if (waiters.size === 0) stop.abort();
    };
    waiters.add(waiter);
    waiter.abort?.addEventListener('abort', leave);
    try {
      return await done;
    } finally {
      waiter.abort?.removeEventListener('abort', leave);
      if (this.#pulls.get(key) === pull) this.#pulls.delete(key);
    }
  }
}
