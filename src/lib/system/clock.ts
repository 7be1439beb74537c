import { openSync, readSync } from 'node:fs';
import type { Clock } from '../ports/clock.ts';

/** Longest delay of a Node timer; a longer one would fire at once. */
const timerMsMax = 2 ** 31 - 1;

/**
 * The machine's clocks. Node's monotonic clock stops while a laptop sleeps, and a lease must not: so the
 * time slept is found by comparing with the boot clock, at most once a second, and added.
 */
export function createSystemClock(): Clock {
  const startUptimeMs = readUptimeMs();
  const startMs = performance.now();
  let sleptMs = 0;
  let comparedMs = startMs;
  return {
    now() {
      const nowMs = performance.now();
      if (startUptimeMs !== undefined && nowMs - comparedMs >= 1000) {
        comparedMs = nowMs;
        const bootMs = (readUptimeMs() ?? startUptimeMs) - startUptimeMs;
        // Below the resolution of /proc/uptime it is noise, not sleep.
        if (bootMs - (nowMs - startMs) - sleptMs > 100) sleptMs = bootMs - (nowMs - startMs);
      }
      return nowMs + sleptMs;
    },
    wallNow: () => Date.now(),
    after(delayMs, callback) {
      const timer = setTimeout(callback, Math.min(Math.ceil(delayMs), timerMsMax));
      return () => clearTimeout(timer);
    },
  };
}

const text = Buffer.alloc(64);
/** Stays open: an idle node reads it each second, and to open it costs five times as much. */
let file: number | undefined;

/**
 * Boot time in ms, which counts suspension and is the same for all processes, shells among them (a container
 * may have one of its own); undefined where there is no /proc.
 */
export function readUptimeMs(): number | undefined {
  try {
    file ??= openSync('/proc/uptime', 'r');
    const length = readSync(file, text, 0, text.length, 0);
    const uptimeMs = Number.parseFloat(text.toString('latin1', 0, length)) * 1000;
    return Number.isFinite(uptimeMs) ? uptimeMs : undefined;
  } catch {
    return undefined;
  }
}

/** Resolves after the delay. */
export function pause(clock: Clock, delayMs: number): Promise<void> {
  return new Promise((resolve) => clock.after(delayMs, resolve));
}

/** Resolves when the event loop has come round: for work in pieces that must not hold it up. */
export function nextTurn(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}
