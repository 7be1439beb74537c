import { parseDuration } from '../../lib/duration.ts';
import { toMusterError } from '../../lib/errors.ts';
import { limits } from '../../lib/limits.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log } from '../../lib/ports/log.ts';
import { parseSize } from '../../lib/size.ts';
import { type Config, textOf } from '../../platform/config/model/config.ts';
import type { Store } from '../../platform/store/ports.ts';
import type { TaskRecord } from '../model/records.ts';
import type { BlobFacts, Blobs } from '../ports/blobs.ts';
import type { Uploads } from './uploads.ts';

/** How often history is cut back. */
const everyMs = 10 * 60_000;
/** How often files are looked through while there is room for them. */
const sweepBlobsMs = 3600 * 1000;
/** By less, no file is taken for much older than it is. */
const clockSetMs = 3600 * 1000;
/** Of a disk whose owner names no bound. */
const diskShare = 1 / 4;
/** A nearly full disk loses so much of its files in each round. */
const lowDiskShare = 1 / 10;

/** How long after a task was deleted its files go. */
const releaseMs = 2000;
/** To find out which ones takes at most this share of the time, however often tasks are deleted. */
const releaseShare = 1 / 10;
/** Tasks looked at in one query: each may take a megabyte. */
const pageSize = 100;

/** How long files of tasks stay that no waiting or running task needs. */
export interface FilesKept {
  /** The ones that were used longest ago go first; null: a quarter of the disk. */
  readonly bytesMax: number | null;
  /** Since they were used last. */
  readonly ageMsMax: number;
  /** What those of one account may take that cannot be deleted yet; null: as much as they leave free. */
  readonly accountBytesMax: number | null;
}

/** As the settings of the controller's machine say. */
export function filesToKeep(config: Config): FilesKept {
  const sizeOf = (key: 'files.keep_max' | 'files.account_max') => {
    const { text } = config[key];
    return text === null ? null : parseSize(text);
  };
  return {
    bytesMax: sizeOf('files.keep_max'),
    accountBytesMax: sizeOf('files.account_max'),
    ageMsMax: parseDuration(textOf(config, 'files.keep_for')),
  };
}

export interface RetentionDeps {
  readonly store: Store;
  readonly blobs: Blobs;
  readonly uploads: Pick<Uploads, 'isAwaited' | 'release'>;
  readonly clock: Clock;
  readonly log: Log;
  readonly filesKept: FilesKept;
  /** Hashes of the files that waiting and running tasks need, and those that are still to come. */
  neededFiles(): ReadonlySet<string>;
}

/** Keeps history within its bounds: finished tasks, audit lines, files of tasks. */
export class Retention {
  readonly #deps: RetentionDeps;
  #cancel: () => void = () => {};
  #cancelRelease: () => void = () => {};
  readonly #released = new Set<string>();
  #isReleaseDue = false;
  /** How long the last look for files that nobody names has taken. */
  #releaseTookMs = 0;
  #isStopped = true;
  #blobsSweptMs = Number.NEGATIVE_INFINITY;
  /** How far the wall clock is ahead of the monotonic one, since when, and whether it was set then. */
  #wall = { aheadMs: Number.NEGATIVE_INFINITY, sinceMs: 0, wasSet: false };

  constructor(deps: RetentionDeps) {
    this.#deps = deps;
  }

  start(): void {
    this.#isStopped = false;
    this.#later(0);
  }

  /** Idempotent; legal before start. */
  stop(): void {
    this.#isStopped = true;
    this.#cancel();
    this.#cancelRelease();
  }

  /** Tasks with these files were deleted: what no other task names goes within seconds. */
  release(files: readonly string[]): void {
    for (const sha256 of files) this.#released.add(sha256);
    if (this.#isReleaseDue || this.#released.size === 0 || this.#isStopped) return;
    this.#isReleaseDue = true;
    // Reading every task is dear, so that many which are deleted in a row share it.
    const delayMs = Math.max(releaseMs, this.#releaseTookMs / releaseShare);
    this.#cancelRelease = this.#deps.clock.after(delayMs, () => {
      void this.#deleteReleased()
        .catch(this.#failed)
        .finally(() => {
          this.#isReleaseDue = false;
          this.release([]);
        });
    });
  }

  async #deleteReleased(): Promise<void> {
    const { uploads, clock, neededFiles } = this.#deps;
    const startMs = clock.now();
    const released = new Set(this.#released);
    this.#released.clear();
    const usedBefore = clock.wallNow() - releaseMs;
    const named = await this.#namedFiles();
    this.#releaseTookMs = clock.now() - startMs;
    // What schedules, services and groups start later has no task yet.
    const needed = neededFiles();
    const isFree = (sha256: string) =>
      !named.has(sha256) && !needed.has(sha256) && !uploads.isAwaited(sha256);
    await this.#sweep(usedBefore, (sha256) => !released.has(sha256) || !isFree(sha256));
  }

  /**
   * What no waiting or running task needs, and nobody has used for so long. By default that are inputs of any
   * age, and outputs that somebody had the time to fetch.
   */
  async prunable(unusedMs?: number): Promise<readonly BlobFacts[]> {
    const { blobs, clock, neededFiles, uploads } = this.#deps;
    const now = clock.wallNow();
    const files = await blobs.list();
    const named = await this.#namedFiles();
    const needed = neededFiles();
    return files.filter(({ sha256, usedAt }) => {
      const name = named.get(sha256);
      // What no task names may belong to one that is about to be submitted, or to end.
      const isYoung = name === undefined || (name === 'output' && unusedMs === undefined);
      const settleMs = isYoung ? limits.filesSettleMs : 0;
      const isFree = !needed.has(sha256) && !uploads.isAwaited(sha256);
      return isFree && usedAt < now - Math.max(unusedMs ?? 0, settleMs);
    });
  }

  /** Deletes it. */
  async prune(unusedMs?: number): Promise<readonly BlobFacts[]> {
    const usedBefore = this.#deps.clock.wallNow() - (unusedMs ?? 0);
    const going = new Set((await this.prunable(unusedMs)).map(({ sha256 }) => sha256));
    return await this.#sweep(usedBefore, (sha256) => !going.has(sha256));
  }

  async #sweep(...wanted: Parameters<Blobs['sweep']>): Promise<readonly BlobFacts[]> {
    const gone = await this.#deps.blobs.sweep(...wanted);
    this.#deps.uploads.release(gone.map(({ sha256 }) => sha256));
    return gone;
  }

  /** Files of every task in the store; what is an output of one may be an input of others. */
  async #namedFiles(): Promise<ReadonlyMap<string, 'input' | 'output'>> {
    const named = new Map<string, 'input' | 'output'>();
    let after: string | undefined;
    for (;;) {
      const page = { offset: 0, limit: pageSize, ...(after !== undefined && { after }) };
      const { items } = await this.#deps.store.tasks({}, page);
      for (const { spec, outcome } of items) {
        for (const { sha256 } of spec.inputs ?? [])
          if (!named.has(sha256)) named.set(sha256, 'input');
        for (const { sha256 } of outcome?.outputs ?? []) named.set(sha256, 'output');
      }
      after = items.at(-1)?.id;
      if (items.length < pageSize) return named;
    }
  }

  /** What files may take of the disk. */
  get bytesMax(): number {
    const { blobs, filesKept } = this.#deps;
    return filesKept.bytesMax ?? Math.floor(blobs.usage.diskBytes * diskShare);
  }

  /** One round; a round that has nothing to do writes nothing. */
  async run(): Promise<void> {
    const { store, blobs, clock } = this.#deps;
    const { finishedTasksMax, auditLinesMax: auditMax, ownHistoryMin: ownMin } = limits;
    const bytesMax = Math.min(limits.historyBytesMax, blobs.usage.diskBytes * diskShare);
    const bounds = { finishedTasksMax, auditMax, ownMin, bytesMax };
    while (!this.#isStopped && (await store.prune(bounds)) > 0);
    const isFull = blobs.isDiskLow || blobs.usage.bytes > this.bytesMax;
    if (!isFull && clock.now() - this.#blobsSweptMs < sweepBlobsMs) return;
    this.#blobsSweptMs = clock.now();
    await this.#cutFilesBack();
  }

  async #cutFilesBack(): Promise<void> {
    const { blobs, clock, filesKept, log } = this.#deps;
    const isAgeKnown = await this.#isAgeKnown();
    const files = await blobs.list();
    const { bytes } = blobs.usage;
    const room = blobs.isDiskLow ? bytes * (1 - lowDiskShare) : Infinity;
    const now = clock.wallNow();
    const going = pastBounds(files, this.#deps.neededFiles(), {
      bytesMax: Math.min(this.bytesMax, room),
      usedBefore: isAgeKnown ? now - filesKept.ageMsMax : Number.NEGATIVE_INFINITY,
      settledBefore: now - limits.filesSettleMs,
    });
    if (going.size === 0) return;
    // What was used since then stays.
    const gone = await this.#sweep(now - limits.filesSettleMs, (sha256) => !going.has(sha256));
    log.info('old files of tasks were deleted', sizeOfFiles(gone));
  }

  /**
   * A clock that jumps years ahead makes every file old. So none goes for its age before the clock has gone
   * on steadily for a while; once it was set, all files count as used just now.
   */
  async #isAgeKnown(): Promise<boolean> {
    const { clock, blobs } = this.#deps;
    const nowMs = clock.now();
    const { aheadMs: before } = this.#wall;
    const aheadMs = clock.wallNow() - nowMs;
    if (Math.abs(aheadMs - before) > clockSetMs) {
      this.#wall = { aheadMs, sinceMs: nowMs, wasSet: Number.isFinite(before) };
    }
    if (nowMs - this.#wall.sinceMs < limits.clockSettlesMs) return false;
    if (this.#wall.wasSet) for (const { sha256 } of await blobs.list()) await blobs.stat(sha256);
    this.#wall.wasSet = false;
    return true;
  }

  readonly #failed = (error: unknown): void => {
    const problem = toMusterError(error).message;
    this.#deps.log.warn('history could not be cut back', { problem });
  };

  #later(ms: number): void {
    this.#cancel = this.#deps.clock.after(ms, () => {
      void this.run()
        .catch(this.#failed)
        .finally(() => {
          if (!this.#isStopped) this.#later(everyMs);
        });
    });
  }
}

/** What they take of the disk. */
export function sizeOfFiles(files: readonly BlobFacts[]): { files: number; bytes: number } {
  const bytes = files.reduce((sum, { diskBytes }) => sum + diskBytes, 0);
  return { files: files.length, bytes };
}

/** Hashes of its inputs and outputs. */
export function filesOf({ spec, outcome }: TaskRecord): readonly string[] {
  return [...(spec.inputs ?? []), ...(outcome?.outputs ?? [])].map(({ sha256 }) => sha256);
}

/** @param files the one that was used longest ago first */
function pastBounds(
  files: readonly BlobFacts[],
  needed: ReadonlySet<string>,
  bounds: {
    readonly bytesMax: number;
    /** Wall-clock ms; what was used later goes for its bytes alone. */
    readonly usedBefore: number;
    /** The same; what was used later stays. */
    readonly settledBefore: number;
  },
): ReadonlySet<string> {
  let left = files.reduce((sum, { diskBytes }) => sum + diskBytes, 0);
  const going = new Set<string>();
  for (const { sha256, diskBytes, usedAt } of files) {
    if (usedAt >= bounds.settledBefore) break;
    if (usedAt >= bounds.usedBefore && left <= bounds.bytesMax) break;
    if (needed.has(sha256)) continue;
    going.add(sha256);
    left -= diskBytes;
  }
  return going;
}
