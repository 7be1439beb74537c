/** Runs an asynchronous step repeatedly, with a delay that each step chooses. */

interface Timers {
  after(delayMs: number, callback: () => void): () => void;
}

export interface Repeater {
  /** Runs the next step at once, or as soon as the current one has finished. */
  wake(): void;
  /** Prevents further steps, and resolves when the current one has finished. Idempotent. */
  stop(): Promise<void>;
}

/**
 * Starts the first step in a later tick. Steps never overlap.
 * @param step Resolves with the delay before the next step, in ms.
 * @param onError Called when a step rejects. Returns the delay before the next step.
 */
export function repeat(
  timers: Timers,
  step: () => Promise<number>,
  onError: (error: unknown) => number,
): Repeater {
  let running: Promise<void> | null = null;
  let isWoken = false;
  let isStopped = false;
  let cancel = timers.after(0, run);

  function run(): void {
    isWoken = false;
    running = step()
      .catch(onError)
      .then((delayMs) => {
        running = null;
        if (!isStopped) cancel = timers.after(isWoken ? 0 : delayMs, run);
      });
  }

  return {
    wake() {
      isWoken = true;
      if (running !== null || isStopped) return;
      cancel();
      cancel = timers.after(0, run);
    },
    async stop() {
      isStopped = true;
      cancel();
      await running;
    },
  };
}
