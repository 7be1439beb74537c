/** Manages the current process: its memory, its limits and uncaught errors. */
import { readFileSync } from 'node:fs';
import { uncaughtErrorLogEntry } from '../errors.ts';
import type { Clock } from '../ports/clock.ts';
import type { Log } from '../ports/log.ts';

const checkMs = 15_000;
/**
 * CPU share below which the process counts as idle. A full collection pauses it for about 50 ms.
 */
const idleFractionMax = 0.05;
/** Collect only if the heap has grown by this factor since the last collection. */
const growthMin = 1.5;

/**
 * Runs a full garbage collection when the process is idle, to return memory to the OS after startup
 * or a burst of work. The runtime collects only under allocation pressure, which an idle node never
 * has. Returns a function that stops the checks.
 */
export function returnIdleMemory(clock: Clock): () => void {
  let before = { atMs: clock.now(), cpu: process.cpuUsage() };
  let settledBytes = 0;
  let cancel = clock.after(checkMs, check);
  function check(): void {
    const { user, system } = process.cpuUsage(before.cpu);
    const fraction = (user + system) / 1000 / Math.max(1, clock.now() - before.atMs);
    if (fraction < idleFractionMax && heapBytes() > settledBytes * growthMin) {
      Bun.gc(true);
      settledBytes = heapBytes();
    }
    before = { atMs: clock.now(), cpu: process.cpuUsage() };
    cancel = clock.after(checkMs, check);
  }
  return () => cancel();
}

const memoryCheckMs = 5000;

/**
 * Calls `exceeded` once if this process's resident memory grows beyond the limit. This bounds a leak where
 * there is no cgroup, but not a sudden burst or a compromised process.
 */
export function watchMemoryLimit(clock: Clock, bytesMax: () => number, exceeded: () => void): void {
  clock.after(memoryCheckMs, () => {
    if (process.memoryUsage.rss() > bytesMax()) exceeded();
    else watchMemoryLimit(clock, bytesMax, exceeded);
  });
}

/** Returns this process's open file limit, or Infinity if it is unknown. */
export function openFilesMax(): number {
  try {
    const [, max] = /^Max open files +(\d+)/m.exec(readFileSync('/proc/self/limits', 'utf8')) ?? [];
    return max === undefined ? Number.POSITIVE_INFINITY : Number(max);
  } catch {
    return Number.POSITIVE_INFINITY;
  }
}

function heapBytes(): number {
  return process.memoryUsage().heapTotal;
}

/**
 * Logs uncaught exceptions and unhandled rejections instead of exiting. Each one is a bug, but it
 * should fail only the operation involved and not the node's tasks, servers or cluster.
 */
export function logUncaughtErrors(log: Pick<Log, 'error'>): void {
  const logError = (error: unknown) => log.error(...uncaughtErrorLogEntry(error));
  process.on('uncaughtException', logError);
  process.on('unhandledRejection', logError);
}

/**
 * Replaces the caller's umask. A node's processes and tasks have different users, which a strict umask would
 * lock out of each other's directories. Private files get an explicit mode.
 */
export function useStandardUmask(): void {
  process.umask(0o022);
}
