/** Ends the current process after a signal. */
import type { Log } from '../ports/log.ts';

/**
 * Calls `stop` on the first signal and exits immediately on the second. Attempts keep running
 * either way.
 */
export function stopOnSignals(stop: () => void): void {
  let isStopping = false;
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
    process.on(signal, () => {
      // oxlint-disable-next-line eslint/no-restricted-properties -- a second signal forces the exit
      if (isStopping) process.exit(130);
      isStopping = true;
      stop();
    });
  }
}

/** Time allowed for the process to exit by itself after shutdown. */
const endMs = 2000;

/**
 * Call after shutdown. Forces an exit if a leaked handle keeps the process alive for longer than
 * `endMs`.
 */
export function forceExitAfterShutdown(log: Log & { flush(): void }): void {
  log.flush();
  const end = () => {
    const kept = process.getActiveResourcesInfo();
    log.warn('forcing exit; open handles kept the process alive', { kept });
    log.flush();
    // oxlint-disable-next-line eslint/no-restricted-properties -- shutdown has already completed
    process.exit();
  };
  // oxlint-disable-next-line eslint/no-restricted-globals -- a Clock timer cannot be unref'd
  setTimeout(end, endMs).unref();
}
