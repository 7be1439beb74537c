/** Polling for conditions in tests. */
import { setTimeout as delay } from 'node:timers/promises';

/**
 * Timeout for anything that a test waits for. It detects hangs and is not a performance target: it
 * is ten times the slowest wait on two idle cores, so that a busy machine causes no failures.
 */
export const timeoutMs = 180_000;
const intervalMsMin = 25;
/** The poll interval backs off to a tenth of the elapsed time, up to this limit. */
const backoffMsMax = 250;
/**
 * Maximum fraction of time spent polling. A poll may spawn a process and must not overload the
 * machine.
 */
const dutyCycleMax = 0.2;
const intervalMsMax = 1000;

/**
 * Polls until `check` returns a value other than false or undefined, and resolves with that value.
 * If `check` throws (for example, while a node is down), polling continues. Rejects after
 * `limitMs` with the description, and the last error as its cause.
 */
export async function until<T>(
  description: string,
  check: () => Promise<T | false | undefined> | T | false | undefined,
  limitMs = timeoutMs,
): Promise<T> {
  const startedMs = performance.now();
  const deadline = startedMs + limitMs;
  for (;;) {
    let failure: unknown;
    const pollStartMs = performance.now();
    try {
      const result = await check();
      if (result !== false && result !== undefined) return result;
    } catch (error) {
      failure = error;
    }
    const nowMs = performance.now();
    if (nowMs > deadline) {
      throw new Error(`timed out after ${limitMs / 1000} s waiting until: ${description}`, {
        cause: failure,
      });
    }
    const backoffMs = Math.min((nowMs - startedMs) / 10, backoffMsMax);
    const sleepMs = Math.max(intervalMsMin, backoffMs, (nowMs - pollStartMs) / dutyCycleMax);
    await delay(Math.min(sleepMs, intervalMsMax));
  }
}
