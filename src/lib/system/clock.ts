/** The `Clock` implementation for the real system, and helpers for waiting. */

import { openSync, readSync } from 'node:fs';
import { uptime } from 'node:os';
import { portableSystem } from '../operating-system.ts';
import type { Clock } from '../ports/clock.ts';

/** Longest delay of a Node.js timer. A longer one would fire immediately. */
const timerMsMax = 2 ** 31 - 1;

/**
 * Creates the system clock. The runtime's monotonic clock stops during suspend, but leases must
 * keep expiring. This clock therefore compares it with the boot clock, at most once a second, and
 * adds the time slept.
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
        // Ignore small differences, which come from the limited resolution of /proc/uptime.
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
/**
 * The descriptor of /proc/uptime. It stays open because an idle node reads it every second, and
 * opening costs five times as much as reading.
 */
let file: number | undefined;

/**
 * Returns the time since boot in ms, or undefined without /proc. It includes time spent in suspend.
 * All processes see the same value, including shell scripts, although a container may have its own
 * uptime.
 */
export function readUptimeMs(): number | undefined {
  // The uptime of Windows and macOS also includes sleep.
  if (portableSystem !== null) return uptime() * 1000;
  try {
    file ??= openSync('/proc/uptime', 'r');
    const length = readSync(file, text, 0, text.length, 0);
    const uptimeMs = Number.parseFloat(text.toString('latin1', 0, length)) * 1000;
    return Number.isFinite(uptimeMs) ? uptimeMs : undefined;
  } catch {
    return undefined;
  }
}

/** Resolves after the delay, or as soon as the signal aborts. */
export function pause(clock: Clock, delayMs: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    if (signal?.aborted) return resolve();
    const end = () => {
      cancel();
      signal?.removeEventListener('abort', end);
      resolve();
    };
    const cancel = clock.after(delayMs, end);
    signal?.addEventListener('abort', end);
  });
}

/**
 * Yields to the event loop, so that long-running work can be split into steps that do not block it.
 */
export function nextTurn(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}
