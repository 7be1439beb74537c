/** Limits how often a function runs. */

/**
 * Returns a function that runs `work` immediately and then at most once per interval. All calls
 * during an interval are coalesced into one run at its end.
 */
export function throttle(
  clock: { after(delayMs: number, run: () => void): unknown },
  intervalMs: number,
  work: () => void,
): () => void {
  let isWaiting = false;
  let isDue = false;
  const run = () => {
    isWaiting = true;
    isDue = false;
    clock.after(intervalMs, () => {
      isWaiting = false;
      if (isDue) run();
    });
    work();
  };
  return () => {
    if (isWaiting) isDue = true;
    else run();
  };
}
