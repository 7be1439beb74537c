import { statfsSync } from 'node:fs';
import { text } from 'node:stream/consumers';
import { limits } from '../../lib/limits.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Attempt } from './attempt.ts';
import { isCache } from './volumes.ts';

/** Looks take at most this share of one CPU, and half of the time: a disk can be slow, too … */
const cpuShareMax = 1 / 20;
/** … and come only when the free space of the disk has changed by so much. */
const changeBytesMin = 1 << 20;
/** … or has room for so many files less or more. Most file systems have room for a fixed number. */
const changeFilesMin = 5000;
/** Who has made so many files that a look takes longer is looked at last the next time. */
const lookMsMax = 30_000;

/** What an attempt may take of the disk when its task does not say: half of what is free. */
export function diskBytesDefault(directory: string): number | undefined {
  const { blocks, bavail, frsize } = statfsSync(directory);
  // Some file systems have no size.
  if (blocks === 0) return undefined;
  return Math.max(limits.diskFreeBytesMin, Math.floor((bavail * frsize) / 2));
}

export interface DiskUseDeps {
  readonly clock: Clock;
  /** Path of the program; undefined: this machine has none, and nothing is measured. */
  readonly du: string | undefined;
  /** The attempt takes more of the disk than it may; the reason is for people. */
  exceeded(attempt: Attempt, reason: string): void;
}

/** Measures from time to time what running attempts take of the disk, their output included. */
export class DiskUse {
  readonly #deps: DiskUseDeps;
  #freeBytes = Number.NaN;
  #freeFiles = Number.NaN;
  #dueMs = Number.NEGATIVE_INFINITY;
  #slow: ReadonlySet<Attempt> = new Set();

  constructor(deps: DiskUseDeps) {
    this.#deps = deps;
  }

  /** To be called often; does nothing while it need not. */
  async look(attempts: readonly Attempt[]): Promise<void> {
    const { clock, du, exceeded } = this.#deps;
    const [first] = attempts;
    const startedMs = clock.now();
    if (du === undefined || !first || startedMs < this.#dueMs) return;
    const { bavail, frsize, ffree } = statfsSync(first.facts.directory);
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
    // While others work, a look waits for most of its time.
    this.#dueMs = nowMs + Math.max((cpuMs + filesCpuMs) / cpuShareMax, nowMs - startedMs);
    const isFull = bavail * frsize < limits.cachesFreeBytesMin;
    for (const attempt of order) {
      const { directory, record } = attempt.facts;
      if (isFull && Object.values(record.volumes ?? {}).some(isCache)) {
        exceeded(attempt, 'the disk is full, and it fills a cache');
      }
      const { diskBytes = Infinity } = record;
      const count = files.get(directory) ?? 0;
      if ((used.get(directory) ?? 0) * 1024 > diskBytes) {
        exceeded(attempt, `disk limit of ${diskBytes} bytes exceeded`);
      } else if (count > Math.max(limits.diskFilesMin, ffree)) {
        exceeded(attempt, `it made ${count} files, and the disk has room for ${ffree} more`);
      }
    }
  }
}

interface Used {
  /** By folder; one that could not be measured in time, or not in this way, is missing. */
  readonly amounts: ReadonlyMap<string, number>;
  readonly cpuMs: number;
}

const nothingUsed: Used = { amounts: new Map(), cpuMs: 0 };

/** What `du` says of each folder, and what that took; nothing where no process can be started now. */
async function usedBy(directories: readonly string[], du: readonly string[]): Promise<Used> {
  const options = { stdout: 'pipe', stderr: 'ignore', timeout: lookMsMax } as const;
  try {
    const look = Bun.spawn([...du, '--', ...directories], options);
    const lines = (await text(look.stdout)).split('\n').map((line) => line.split('\t'));
    // Its status tells of files that went meanwhile, which there always are.
    await look.exited;
    const amounts = new Map(lines.map(([amount, directory = '']) => [directory, Number(amount)]));
    return { amounts, cpuMs: Number(look.resourceUsage()?.cpuTime.total ?? 0) / 1000 };
  } catch {
    return nothingUsed;
  }
}
