import { setTimeout as delay } from 'node:timers/promises';

/**
 * How long tests wait for anything that must happen: not how long it may take, but when it will never come.
 * Ten times what the slowest takes on two quiet cores, so that a busy machine fails nothing.
 */
export const timeoutMs = 180_000;
const everyMs = 25;
/** Who has waited for long can wait a little longer: a tenth of that, and this at most. */
const hesitationMsMax = 250;
/** To ask may mean to start a program: it is not to keep the machine busy that the answer comes from. */
const shareOfTimeMax = 0.2;
const everyMsMax = 1000;

/**
 * Asks again and again until the answer is neither false nor nothing, and resolves with it. A question
 * that fails (the node is down just now) counts as not yet. Rejects when patience ends, with what was
 * awaited and the last failure.
 */
export async function until<T>(
  what: string,
  ask: () => Promise<T | false | undefined> | T | false | undefined,
): Promise<T> {
  const startedMs = performance.now();
  const deadline = startedMs + timeoutMs;
  for (;;) {
    let failure: unknown;
    const askedMs = performance.now();
    try {
      const answer = await ask();
      if (answer !== false && answer !== undefined) return answer;
    } catch (error) {
      failure = error;
    }
    const nowMs = performance.now();
    if (nowMs > deadline) {
      throw new Error(`never within ${timeoutMs / 1000} s: ${what}`, { cause: failure });
    }
    const hesitationMs = Math.min((nowMs - startedMs) / 10, hesitationMsMax);
    const restMs = Math.max(everyMs, hesitationMs, (nowMs - askedMs) / shareOfTimeMax);
    await delay(Math.min(restMs, everyMsMax));
  }
}
