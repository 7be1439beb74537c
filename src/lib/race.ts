/** Tries several ways of connecting, with staggered starts as in Happy Eyeballs (RFC 8305). */

/** Delay between the starts of all attempts after the second. */
const staggerMs = 250;

/**
 * Resolves with the first result. A failure starts the next attempt at once. If all attempts fail, rejects
 * with an `AggregateError` that has their errors in order.
 * @param headStartMs How long the first attempt runs alone.
 * @param discard Receives the results that come too late.
 */
export function raceStaggered<Result>(
  clock: { after(delayMs: number, callback: () => void): () => void },
  attempts: readonly (() => Promise<Result>)[],
  headStartMs: number,
  discard: (late: Result) => void = () => {},
): Promise<Result> {
  const { promise, resolve, reject } = Promise.withResolvers<Result>();
  const errors: unknown[] = [];
  let started = 0;
  let failed = 0;
  let isWon = false;
  let cancelTimer = () => {};
  function startNext(): void {
    cancelTimer();
    if (failed === attempts.length) return reject(new AggregateError(errors));
    const at = started;
    const attempt = attempts[at];
    if (isWon || attempt === undefined) return;
    started += 1;
    if (started < attempts.length)
      cancelTimer = clock.after(at === 0 ? headStartMs : staggerMs, startNext);
    attempt().then(
      (result) => {
        if (isWon) return discard(result);
        isWon = true;
        cancelTimer();
        resolve(result);
      },
      (error: unknown) => {
        errors[at] = error;
        failed += 1;
        startNext();
      },
    );
  }
  startNext();
  return promise;
}

/** The errors of the attempts, if `raceStaggered` rejected with `error`. */
export function errorsOf(error: unknown): readonly unknown[] {
  return error instanceof AggregateError ? error.errors : [error];
}
