/** Retention of the logs and working directories of finished attempts on a node. */
import { basename, join } from 'node:path/posix';
import { freeInodesMin } from '../../domain/nodes/resources.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { AttemptStorage } from './attempt-storage.ts';

/** Maximum fraction of the disk for the logs of finished attempts, and again for their undeclared files. */
const diskFractionMax = 1 / 10;
/** The low-disk threshold is this fraction of the disk, clamped to the two bounds below. */
const lowDiskFraction = 1 / 20;
const lowDiskBytesMin = 2 * taskLimits.diskFreeBytesMin;
const lowDiskBytesMax = 128 << 20;

/** The file in an attempt's directory that records `RetainedParts.undeclaredBytes`. */
const sizeFile = 'undeclared-bytes';

export interface RetainedLogsDeps {
  readonly storage: AttemptStorage;
  /** The directory that holds one subdirectory per finished attempt. */
  readonly directory: string;
  readonly countMax: number;
  readonly bytesMax: number;
  /** The size of the logs in an attempt's directory. */
  sizeBytes(directory: string): number;
  discard(directory: string): Promise<void>;
}

/**
 * The retained logs of finished attempts, limited by count, bytes and fraction of the disk. The
 * oldest are evicted first. All may be evicted when disk space is low, so that new tasks can run.
 */
export class RetainedLogs {
  readonly #deps: RetainedLogsDeps;
  /** Sizes by directory name (`TASK.ATTEMPT`), oldest first. */
  readonly #retained = new Map<string, number>();
  #bytes = 0;

  constructor(deps: RetainedLogsDeps) {
    this.#deps = deps;
  }

  /** Loads the directories that a previous daemon retained. */
  async start(): Promise<void> {
    for (const directory of await byAge(this.#deps)) this.#remember(directory);
  }

  async add(directory: string): Promise<void> {
    this.#remember(directory);
    while (this.#isFull()) await this.#discardOldest(this.#earlierThan(basename(directory)));
  }

  /** Stops tracking a directory that the caller deletes. */
  forget(directory: string): void {
    const name = basename(directory);
    this.#bytes -= this.#retained.get(name) ?? 0;
    this.#retained.delete(name);
  }

  /** Whether free disk space is below the eviction threshold. */
  isDiskLow(): boolean {
    return this.headroomBytes() < 0;
  }

  /** Bytes that can be written before the eviction threshold is reached. */
  headroomBytes(): number {
    return -this.#missingBytes();
  }

  /** Evicts logs until enough disk space is free. Resolves with whether any were evicted. */
  async evictForSpace(): Promise<boolean> {
    let missingBytes = this.#missingBytes();
    const willEvict = missingBytes > 0 && this.#retained.size > 0;
    while (missingBytes > 0 && this.#retained.size > 0) missingBytes -= await this.#discardOldest();
    return willEvict;
  }

  #remember(directory: string): void {
    const bytes = this.#deps.sizeBytes(directory);
    this.forget(directory);
    // Copy the string, because a substring keeps its whole parent string in memory.
    this.#retained.set(Buffer.from(basename(directory)).toString(), bytes);
    this.#bytes += bytes;
  }

  /** Whether a limit is exceeded. The newest entry is always retained, whatever its size. */
  #isFull(): boolean {
    if (this.#retained.size > this.#deps.countMax) return true;
    if (this.#retained.size <= 1) return false;
    return (
      this.#bytes > Math.min(this.#deps.bytesMax, diskFractionMax * diskOf(this.#deps).sizeBytes)
    );
  }

  /**
   * Returns the oldest other attempt of the same task as `newest`. Evicting that one first stops a
   * crash loop from displacing the logs of other tasks.
   */
  #earlierThan(newest: string): string | undefined {
    // Fast path: most attempts are a task's first, and would otherwise scan every entry.
    if (newest.endsWith('.1')) return undefined;
    const taskPrefix = newest.slice(0, newest.lastIndexOf('.') + 1);
    return this.#retained.keys().find((name) => name !== newest && name.startsWith(taskPrefix));
  }

  /** Evicts an entry, by default the oldest, and resolves with its size in bytes. */
  async #discardOldest(name = this.#retained.keys().next().value): Promise<number> {
    if (name === undefined) return 0;
    const bytes = this.#retained.get(name) ?? 0;
    const directory = join(this.#deps.directory, name);
    this.forget(directory);
    await this.#deps.discard(directory);
    return bytes;
  }

  #missingBytes(): number {
    const { sizeBytes, freeBytes } = diskOf(this.#deps);
    const thresholdBytes = Math.min(
      Math.max(lowDiskFraction * sizeBytes, lowDiskBytesMin),
      lowDiskBytesMax,
    );
    return thresholdBytes - freeBytes;
  }
}

/** Returns the disk's size and free space. The synchronous call is cheap, because it needs no disk I/O. */
function diskOf(deps: Pick<RetainedLogsDeps, 'storage' | 'directory'>) {
  using directory = deps.storage.open(deps.directory);
  const { blocks, bavail, frsize, files, ffree } = directory.statfs();
  // Some file systems report a size of 0.
  if (blocks === 0) return { sizeBytes: Infinity, freeBytes: Infinity };
  // As with bytes, eviction begins before the node stops receiving tasks.
  const lacksInodes = files > 0 && ffree < 2 * freeInodesMin;
  return { sizeBytes: blocks * frsize, freeBytes: lacksInodes ? 0 : bavail * frsize };
}

async function byAge({ storage, directory: place }: RetainedLogsDeps): Promise<string[]> {
  const aged = [];
  using parent = storage.open(place);
  for (const name of await parent.list()) {
    const path = join(place, name);
    const found = parent.stat(name);
    if (found) aged.push({ path, ms: found.mtimeMs });
  }
  return aged.sort((a, b) => a.ms - b.ms).map(({ path }) => path);
}

export interface RetainedWorkDeps {
  readonly storage: AttemptStorage;
  /** The directory that holds one subdirectory per finished attempt. */
  readonly directory: string;
  readonly clock: Clock;
  /** Deletes the working files in an attempt's directory. */
  discard(directory: string): Promise<void>;
}

/**
 * Working directories of finished attempts that hold only by-products. They are retained for a limited time
 * and within a quota. All are evicted when the disk is nearly full.
 */
export class RetainedWork {
  readonly #deps: RetainedWorkDeps;
  /** The function that cancels each directory's expiry timer, oldest first. */
  readonly #retained = new Map<string, () => void>();

  /** Their sizes, oldest first. */
  readonly #undeclared = new Map<string, number>();
  #undeclaredBytes = 0;

  constructor(deps: RetainedWorkDeps) {
    this.#deps = deps;
  }

  /** Loads the directories that a previous daemon retained. */
  async start(): Promise<void> {
    const { storage, directory: place } = this.#deps;
    using parent = storage.open(place);
    // The ctime is the time of the retirement, which was the last change.
    const found = (await parent.list())
      .filter((name) => parent.stat(`${name}/work`))
      .map((name) => ({ name, sinceMs: parent.stat(name)?.ctimeMs ?? 0 }));
    for (const { name, sinceMs } of found.toSorted((a, b) => a.sinceMs - b.sinceMs)) {
      this.#keepSince(join(place, name), sinceMs);
      const size = await parent.read(`${name}/${sizeFile}`, 32);
      this.#charge(join(place, name), Number(size?.bytes) || 0);
    }
  }

  /**
   * Schedules the deletion of a directory that has been retained since `sinceMs`. One that already
   * appears expired is checked again later, because the clock may be wrong just after boot.
   */
  #keepSince(directory: string, sinceMs: number): void {
    const { clock } = this.#deps;
    const remainingMs = () =>
      Math.max(0, sinceMs + taskLimits.workDirectoryRetentionMs - clock.wallNow());
    if (remainingMs() > 0) return this.#keep(directory, remainingMs());
    const cancel = clock.after(taskLimits.clockGracePeriodMs, () =>
      this.#keep(directory, remainingMs()),
    );
    this.#retained.set(directory, cancel);
  }

  stop(): void {
    for (const cancel of this.#retained.values()) cancel();
    this.#retained.clear();
  }

  async add(directory: string, undeclaredBytes = 0): Promise<void> {
    this.forget(directory);
    this.#keep(directory, taskLimits.workDirectoryRetentionMs);
    this.#charge(directory, undeclaredBytes);
    using attempt = this.#deps.storage.open(directory);
    // If the disk is too full for this, the directory is about to be evicted.
    await attempt.writeFile(sizeFile, String(undeclaredBytes), 0o600).catch(() => {});
  }

  #charge(directory: string, sizeBytes: number): void {
    this.#undeclared.set(directory, sizeBytes);
    this.#undeclaredBytes += sizeBytes;
  }

  /** Evicts the oldest undeclared files, but not the newest. The quota shrinks as the disk fills. */
  async applyQuota(): Promise<void> {
    if (this.#undeclared.size <= 1) return;
    const { sizeBytes, freeBytes } = diskOf(this.#deps);
    const bytesMax = Math.min(diskFractionMax * sizeBytes, freeBytes);
    for (const oldest of this.#undeclared.keys()) {
      const { size: count } = this.#undeclared;
      const fits =
        count <= taskLimits.undeclaredWorkDirectoriesMax && this.#undeclaredBytes <= bytesMax;
      if (fits || count === 1) return;
      await this.#discard(oldest);
    }
  }

  /** Deletes all retained working directories, and resolves with whether there were any. */
  async discardAll(): Promise<boolean> {
    const { directories } = this;
    for (const directory of directories) await this.#discard(directory);
    return directories.length > 0;
  }

  get directories(): readonly string[] {
    return [...this.#retained.keys()];
  }

  has(directory: string): boolean {
    return this.#retained.has(directory);
  }

  /** Stops tracking a directory that the caller deletes. */
  forget(directory: string): void {
    this.#retained.get(directory)?.();
    this.#retained.delete(directory);
    this.#undeclaredBytes -= this.#undeclared.get(directory) ?? 0;
    this.#undeclared.delete(directory);
  }

  #keep(directory: string, forMs: number): void {
    const cancel = this.#deps.clock.after(forMs, () => {
      // If the deletion fails, it is retried at the next start.
      void this.#discard(directory).catch(() => {});
    });
    this.#retained.set(directory, cancel);
  }

  async #discard(directory: string): Promise<void> {
    this.forget(directory);
    await this.#deps.discard(directory);
  }
}
