/** Enforces the disk limits of running attempts by measuring their directories with `du`. */

import { text } from 'node:stream/consumers';
import { driverLimits } from '../../domain/runtimes/limits.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import { Directory } from '../../lib/linux/directory.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { helperEnvironment } from '../../lib/system/programs.ts';
import { isCache } from '../volumes/volumes.ts';
import type { Attempt } from './attempt.ts';

/**
 * Scans use at most this fraction of one CPU. Because a scan of a slow disk takes long but uses
 * little CPU, the pause after a scan also lasts at least as long as the scan did.
 */
const cpuFractionMax = 1 / 20;
/** A scan runs only if the disk's free space has changed by at least this much. */
const changeBytesMin = 1 << 20;
/**
 * A change of this many free inodes also triggers a scan. Most file systems have a fixed number of
 * inodes.
 */
const changeFilesMin = 5000;
/** Timeout for a scan. Attempts that it did not cover are scanned last the next time. */
const scanTimeoutMs = 30_000;

/** The default disk limit of an attempt: half of the free space. */
export function diskBytesDefault(directory: string): number | undefined {
  const { blocks, bavail, frsize } = statfsOf(directory);
  // Some file systems report no size.
  if (blocks === 0) return undefined;
  return Math.max(taskLimits.diskFreeBytesMin, Math.floor((bavail * frsize) / 2));
}

function statfsOf(directory: string) {
  using attempt = Directory.open(directory);
  return attempt.statfs();
}

export interface DiskUsageMonitorDeps {
  readonly clock: Clock;
  /** Path of the `du` executable. If undefined, nothing is measured. */
  readonly du: string | undefined;
  /** Called with a human-readable reason when an attempt exceeds a disk limit. */
  exceeded(attempt: Attempt, reason: string): void;
}

/** Periodically measures the disk usage of running attempts, including their output. */
export class DiskUsageMonitor {
  readonly #deps: DiskUsageMonitorDeps;
  #freeBytes = Number.NaN;
  #freeFiles = Number.NaN;
  #dueMs = Number.NEGATIVE_INFINITY;
  #slow: ReadonlySet<Attempt> = new Set();

  constructor(deps: DiskUsageMonitorDeps) {
    this.#deps = deps;
  }

  /**
   * Scans the attempts' directories if a scan is due, and reports those over a limit. Cheap to call
   * often.
   */
  async measure(attempts: readonly Attempt[]): Promise<void> {
    const { clock, du, exceeded } = this.#deps;
    const [first] = attempts;
    const startedMs = clock.now();
    if (du === undefined || !first || startedMs < this.#dueMs) return;
    const { bavail, frsize, ffree } = statfsOf(first.facts.directory);
    const haveFilesChanged = !(Math.abs(ffree - this.#freeFiles) < changeFilesMin);
    if (Math.abs(bavail * frsize - this.#freeBytes) < changeBytesMin && !haveFilesChanged) return;
    this.#freeBytes = bavail * frsize;
    this.#freeFiles = ffree;
    this.#dueMs = Number.POSITIVE_INFINITY;
    const order = attempts.toSorted(
      (a, b) => Number(this.#slow.has(a)) - Number(this.#slow.has(b)),
    );
    const directories = order.map(({ facts }) => facts.directory);
    const { amounts: used, cpuMs } = await usedBy(directories, [du, '-skx']);
    const { amounts: files, cpuMs: filesCpuMs } = haveFilesChanged
      ? await usedBy(directories, [du, '-sx', '--inodes'])
      : nothingUsed;
    this.#slow = new Set(order.filter(({ facts }) => !used.has(facts.directory)));
    const nowMs = clock.now();
    // Delay the next scan in proportion to this scan's CPU time. Elapsed time would overstate the
    // cost, because on a busy machine a scan spends most of its time waiting.
    this.#dueMs = nowMs + Math.max((cpuMs + filesCpuMs) / cpuFractionMax, nowMs - startedMs);
    const isFull = bavail * frsize < driverLimits.cachesFreeBytesMin;
    for (const attempt of order) {
      const { directory, record } = attempt.facts;
      if (isFull && Object.values(record.volumes ?? {}).some(isCache)) {
        exceeded(attempt, 'the disk is full and the attempt is writing to a cache');
      }
      const { diskBytes = Infinity } = record;
      const count = files.get(directory) ?? 0;
      if ((used.get(directory) ?? 0) * 1024 > diskBytes) {
        exceeded(attempt, `disk limit of ${diskBytes} bytes exceeded`);
      } else if (count > Math.max(driverLimits.diskFilesMin, ffree)) {
        exceeded(
          attempt,
          `too many files: the attempt created ${count}, and the disk has ${ffree} inodes free`,
        );
      }
    }
  }
}

interface Used {
  /** Keyed by directory. A directory is missing if measuring it timed out or failed. */
  readonly amounts: ReadonlyMap<string, number>;
  readonly cpuMs: number;
}

const nothingUsed: Used = { amounts: new Map(), cpuMs: 0 };

/**
 * Runs `du` on the directories and reports its CPU time. The result is empty if it cannot be
 * spawned.
 */
async function usedBy(directories: readonly string[], du: readonly string[]): Promise<Used> {
  const options = {
    env: helperEnvironment,
    stdout: 'pipe',
    stderr: 'ignore',
    timeout: scanTimeoutMs,
  } as const;
  try {
    // Only `Bun.spawn` reports the CPU time that a program used.
    const scan = Bun.spawn([...du, '--', ...directories], options);
    const lines = (await text(scan.stdout)).split('\n').map((line) => line.split('\t'));
    // Ignore the exit status, which is non-zero whenever a file disappears during the scan.
    await scan.exited;
    const amounts = new Map(lines.map(([amount, directory = '']) => [directory, Number(amount)]));
    return { amounts, cpuMs: Number(scan.resourceUsage()?.cpuTime.total ?? 0) / 1000 };
  } catch {
    return nothingUsed;
  }
}
