/**
 * Retention: prunes task history and the audit log, and garbage-collects task files in the blob
 * store.
 */

import { isDeepStrictEqual } from 'node:util';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import type { TaskRecord } from '../../../domain/tasks/records.ts';
import { blobsOf } from '../../../domain/tasks/storage-spec.ts';
import { parseDuration } from '../../../lib/duration.ts';
import { toMusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Log } from '../../../lib/ports/log.ts';
import { parseSize } from '../../../lib/size.ts';
import { type Config, textOf } from '../../../platform/config/model/config.ts';
import type { Store } from '../../../platform/store/ports.ts';
import type { BlobInfo, Blobs } from '../../task-files/ports/blobs.ts';
import type { Checkpoints } from '../checkpoints/controller.ts';
import { mergeLimits, type RetentionLimits } from '../model/retention-limits.ts';
import type { ScheduleHistory } from './schedule-history.ts';
import type { Uploads } from './uploads.ts';

/** Interval between pruning rounds. */
const pruneIntervalMs = 10 * 60_000;
/** Interval between deletions of old task files while the blob store is within its size limit. */
const sweepBlobsMs = 3600 * 1000;
/** Smallest wall-clock change that counts as a jump. Smaller changes barely affect file ages. */
const clockJumpMs = 3600 * 1000;
/**
 * Fraction of the disk that the task history may use. Task files have the same limit, unless
 * `files.keep_max` is set.
 */
const diskShare = 1 / 4;
/** Fraction of the stored bytes to delete in each round while disk space is low. */
const lowDiskShare = 1 / 10;

/** Minimum delay between deleting a task and deleting its files. */
const releaseMs = 2000;
/**
 * Maximum fraction of time spent scanning for unreferenced files, however often tasks are deleted.
 */
const releaseShare = 1 / 10;
/** Tasks per query. The number is small because a single record can be 1 MB. */
const pageSize = 100;

const limitsDocument = { collection: 'retention', id: 'limits' } as const;

/** This controller's retention settings for files that no active task needs. */
export interface FileRetentionPolicy {
  /** Total size limit, enforced by LRU eviction. Null means a quarter of the disk. */
  readonly bytesMax: number | null;
  /** Maximum time since a file was last used. */
  readonly ageMsMax: number;
  /** Whether `ageMsMax` comes from a setting instead of the default. */
  readonly isAgeConfigured?: boolean;
  /**
   * Limit on the total size of one account's files that cannot be deleted yet. If null, an account
   * may use as much space as is still free on the disk.
   */
  readonly accountBytesMax: number | null;
}

/** Reads the retention policy from the controller's configuration. */
export function fileRetentionPolicy(config: Config): FileRetentionPolicy {
  const sizeOf = (key: 'files.keep_max' | 'files.account_max') => {
    const { text } = config[key];
    return text === null ? null : parseSize(text);
  };
  return {
    bytesMax: sizeOf('files.keep_max'),
    accountBytesMax: sizeOf('files.account_max'),
    ageMsMax: parseDuration(textOf(config, 'files.keep_for')),
    isAgeConfigured: config['files.keep_for'].origin !== 'default',
  };
}

export interface RetentionDeps {
  readonly store: Store;
  readonly blobs: Blobs;
  readonly uploads: Pick<Uploads, 'isAwaited' | 'release'>;
  /** Called with the hashes of the files that a sweep has deleted. */
  onDeleted?(hashes: readonly string[]): Promise<void>;
  readonly checkpoints: Pick<Checkpoints, 'referencedFiles' | 'prune'>;
  readonly scheduleHistory?: Pick<ScheduleHistory, 'prune'>;
  readonly clock: Clock;
  readonly log: Log;
  readonly fileRetention: FileRetentionPolicy;
  readonly nodeId: string;
  controllerIds(): readonly string[];
  /** Hashes of the files needed by active tasks and by tasks that will be created later. */
  neededFiles(): ReadonlySet<string>;
  /** Updates the part of `neededFiles` that requires reading the store. */
  refreshNeededFiles?(): Promise<void>;
}

/** Keeps finished tasks, audit entries and task files within their limits. */
export class Retention {
  readonly #deps: RetentionDeps;
  #cancel: () => void = () => {};
  #cancelRelease: () => void = () => {};
  readonly #released = new Set<string>();
  #isReleaseDue = false;
  /** Duration of the last scan for unreferenced files. */
  #releaseTookMs = 0;
  #isStopped = true;
  /** Undefined until the first round. */
  #limits: RetentionLimits | undefined;
  #blobsSweptMs = Number.NEGATIVE_INFINITY;
  /**
   * For detecting clock jumps: how far the wall clock is ahead of the monotonic clock, since when
   * (monotonic ms), and whether that offset resulted from a jump.
   */
  #wall = { aheadMs: Number.NEGATIVE_INFINITY, sinceMs: 0, wasSet: false };

  constructor(deps: RetentionDeps) {
    this.#deps = deps;
  }

  start(): void {
    this.#isStopped = false;
    this.#scheduleRun(0);
  }

  /** Idempotent, and safe to call before `start`. */
  stop(): void {
    this.#isStopped = true;
    this.#cancel();
    this.#cancelRelease();
  }

  /**
   * Schedules the deletion of files whose task was deleted. Within seconds, each file is deleted
   * unless another task references it.
   */
  release(files: readonly string[]): void {
    for (const sha256 of files) this.#released.add(sha256);
    if (this.#isReleaseDue || this.#released.size === 0 || this.#isStopped) return;
    this.#isReleaseDue = true;
    // Scanning all tasks is expensive, so consecutive deletions share one scan.
    const delayMs = Math.max(releaseMs, this.#releaseTookMs / releaseShare);
    this.#cancelRelease = this.#deps.clock.after(delayMs, () => {
      void this.#deleteReleased()
        .catch(this.#onError)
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
    const referenced = await this.#referencedFiles();
    this.#releaseTookMs = clock.now() - startMs;
    // Also keep the files that schedules, services and job arrays need for tasks that they will
    // create later.
    const needed = neededFiles();
    const isFree = (sha256: string) =>
      !referenced.has(sha256) && !needed.has(sha256) && !uploads.isAwaited(sha256);
    await this.#sweep(usedBefore, (sha256) => !released.has(sha256) || !isFree(sha256));
  }

  /**
   * The files that no active task needs and that have been unused for `unusedMs`. By default, these
   * are inputs of any age, and outputs that are old enough to have been downloaded.
   * @param asOfMs The wall-clock time at which the ages are taken, unless it is in the future.
   */
  async prunable(unusedMs?: number, asOfMs = Infinity): Promise<readonly BlobInfo[]> {
    const { blobs, clock, neededFiles, uploads } = this.#deps;
    const now = Math.min(clock.wallNow(), asOfMs);
    const files = await blobs.list();
    const referenced = await this.#referencedFiles();
    await this.#deps.refreshNeededFiles?.();
    const needed = neededFiles();
    return files.filter(({ sha256, usedAt }) => {
      const name = referenced.get(sha256);
      // A file that no task references may be an input of a task that is about to be submitted, or
      // an output of a task that is about to finish. Keep such a file for a minimum time.
      const isYoung = name === undefined || (name === 'output' && unusedMs === undefined);
      const settleMs = isYoung ? taskLimits.fileRetentionMsMin : 0;
      const isFree = !needed.has(sha256) && !uploads.isAwaited(sha256);
      return isFree && usedAt < now - Math.max(unusedMs ?? 0, settleMs);
    });
  }

  async preview(unusedMs?: number) {
    const asOfMs = this.#deps.clock.wallNow();
    return { ...sizeOfFiles(await this.prunable(unusedMs, asOfMs)), as_of_ms: asOfMs };
  }

  /** Deletes the files that `prunable` selects, and resolves with them. */
  async prune(unusedMs?: number, asOfMs?: number): Promise<readonly BlobInfo[]> {
    const usedBefore = this.#deps.clock.wallNow() - (unusedMs ?? 0);
    const toDelete = new Set((await this.prunable(unusedMs, asOfMs)).map(({ sha256 }) => sha256));
    return await this.#sweep(usedBefore, (sha256) => !toDelete.has(sha256));
  }

  async #sweep(...args: Parameters<Blobs['sweep']>): Promise<readonly BlobInfo[]> {
    const deleted = await this.#deps.blobs.sweep(...args);
    const hashes = deleted.map(({ sha256 }) => sha256);
    this.#deps.uploads.release(hashes);
    // Freeing space must also work while the store cannot commit.
    this.#deps.onDeleted?.(hashes).catch(() => {});
    return deleted;
  }

  /**
   * The files that stored tasks reference. A file that is both an input and an output counts as an
   * output.
   */
  async #referencedFiles(): Promise<ReadonlyMap<string, 'input' | 'output'>> {
    const referenced = new Map<string, 'input' | 'output'>();
    let after: string | undefined;
    for (;;) {
      const page = { offset: 0, limit: pageSize, ...(after !== undefined && { after }) };
      const { items } = await this.#deps.store.tasks({}, page);
      for (const { spec, outcome } of items) {
        for (const { sha256 } of blobsOf(spec))
          if (!referenced.has(sha256)) referenced.set(sha256, 'input');
        for (const { sha256 } of outcome?.outputs ?? []) referenced.set(sha256, 'output');
      }
      after = items.at(-1)?.id;
      if (items.length < pageSize) break;
    }
    for (const sha256 of this.#deps.checkpoints.referencedFiles()) referenced.set(sha256, 'output');
    return referenced;
  }

  /** The disk space that task files may use, in bytes. */
  get bytesMax(): number {
    return (this.#limits ?? this.#ownLimits()).fileBytes.value;
  }

  #ownLimits(share = diskShare): RetentionLimits {
    const { blobs, fileRetention, nodeId } = this.#deps;
    const { bytesMax, ageMsMax, isAgeConfigured = false } = fileRetention;
    const shareBytes = Math.floor(blobs.usage.diskBytes * share);
    return {
      fileBytes: { nodeId, value: bytesMax ?? shareBytes, isConfigured: bytesMax !== null },
      fileAgeMs: { nodeId, value: ageMsMax, isConfigured: isAgeConfigured },
      historyBytes: { nodeId, value: shareBytes, isConfigured: false },
    };
  }

  async #updateLimits(): Promise<RetentionLimits> {
    const { store, log } = this.#deps;
    const { collection, id } = limitsDocument;
    // Only this method writes the document.
    const stored = (await store.document(collection, id)) as RetentionLimits | undefined;
    const controllerIds = this.#deps.controllerIds();
    const own = this.#ownLimits();
    // A leader with a larger disk may have failed before it could store its limits. In that
    // case, keep everything that this disk can hold.
    const before = stored ?? (controllerIds.length > 1 ? this.#ownLimits(1) : own);
    const limits = mergeLimits(before, own, controllerIds);
    if (!isDeepStrictEqual(limits, stored)) {
      // Continue after a failure, because a full disk rejects the commit until files have been deleted.
      const write = { kind: 'document.put', collection, id, body: limits } as const;
      await store.commit([write]).catch(this.#onError);
    }
    for (const [name, setting] of [
      ['fileBytes', 'files.keep_max'],
      ['fileAgeMs', 'files.keep_for'],
    ] as const) {
      if (this.#limits || !own[name].isConfigured || limits[name].value === own[name].value)
        continue;
      log.warn(
        'a higher retention limit of another controller applies; lower it there, and make that controller the leader',
        { setting, controller: limits[name].nodeId },
      );
    }
    this.#limits = limits;
    return limits;
  }

  /** A deletion applies to all controllers, so one full disk is a reason only if there is no other. */
  get #needsDiskSpace(): boolean {
    const { blobs } = this.#deps;
    return blobs.isDiskLow && !blobs.isRemote && this.#deps.controllerIds().length <= 1;
  }

  /** Runs one pruning round. It writes nothing if the limits are unchanged and nothing exceeds them. */
  async run(): Promise<void> {
    const { store, blobs, clock } = this.#deps;
    const finishedTasksMax = taskLimits.finishedTasksMax;
    const auditMax = taskLimits.auditEntriesMax;
    const perOwnerMin = taskLimits.historyPerOwnerMin;
    const limits = await this.#updateLimits();
    const bytesMax = Math.min(taskLimits.historyBytesMax, limits.historyBytes.value);
    const bounds = { finishedTasksMax, auditMax, perOwnerMin, bytesMax };
    // A full disk rejects these commits until files have been deleted.
    await this.#deps.scheduleHistory?.prune().catch(this.#onError);
    while (!this.#isStopped && (await store.prune(bounds)) > 0);
    if (!this.#isStopped) await this.#deps.checkpoints.prune();
    if (!this.#isStopped) await this.#deps.refreshNeededFiles?.();
    const isFull = this.#needsDiskSpace || blobs.usage.bytes > this.bytesMax;
    if (!isFull && clock.now() - this.#blobsSweptMs < sweepBlobsMs) return;
    this.#blobsSweptMs = clock.now();
    await this.#evictFiles(limits.fileAgeMs.value);
  }

  async #evictFiles(ageMsMax: number): Promise<void> {
    const { blobs, clock, log } = this.#deps;
    const isAgeKnown = await this.#isAgeKnown();
    const files = await blobs.list();
    const { bytes } = blobs.usage;
    const lowDiskTarget = this.#needsDiskSpace ? bytes * (1 - lowDiskShare) : Infinity;
    const now = clock.wallNow();
    const toDelete = selectEvictions(files, this.#deps.neededFiles(), {
      bytesMax: Math.min(this.bytesMax, lowDiskTarget),
      usedBefore: isAgeKnown ? now - ageMsMax : Number.NEGATIVE_INFINITY,
      settledBefore: now - taskLimits.fileRetentionMsMin,
    });
    if (toDelete.size === 0) return;
    // A file may have been used since it was listed above. `#sweep` checks the time of last use
    // again, and keeps such a file.
    const deleted = await this.#sweep(
      now - taskLimits.fileRetentionMsMin,
      (sha256) => !toDelete.has(sha256),
    );
    log.info('deleted old task files', sizeOfFiles(deleted));
  }

  /**
   * Whether file ages can be trusted. A forward clock jump makes every file look old, so expiry
   * waits until the clock has been stable for a while. After a jump, all files are marked as just
   * used.
   */
  async #isAgeKnown(): Promise<boolean> {
    const { clock, blobs } = this.#deps;
    const nowMs = clock.now();
    const { aheadMs: before } = this.#wall;
    const aheadMs = clock.wallNow() - nowMs;
    if (Math.abs(aheadMs - before) > clockJumpMs) {
      this.#wall = { aheadMs, sinceMs: nowMs, wasSet: Number.isFinite(before) };
    }
    if (nowMs - this.#wall.sinceMs < taskLimits.clockGracePeriodMs) return false;
    if (this.#wall.wasSet) for (const { sha256 } of await blobs.list()) await blobs.stat(sha256);
    this.#wall.wasSet = false;
    return true;
  }

  readonly #onError = (error: unknown): void => {
    const problem = toMusterError(error).message;
    this.#deps.log.warn('history pruning failed', { problem });
  };

  #scheduleRun(ms: number): void {
    this.#cancel = this.#deps.clock.after(ms, () => {
      void this.run()
        .catch(this.#onError)
        .finally(() => {
          if (!this.#isStopped) this.#scheduleRun(pruneIntervalMs);
        });
    });
  }
}

/** The number of files and their total size on disk. */
export function sizeOfFiles(files: readonly BlobInfo[]): { files: number; bytes: number } {
  const bytes = files.reduce((sum, { diskBytes }) => sum + diskBytes, 0);
  return { files: files.length, bytes };
}

/** Hashes of a task's inputs and outputs. */
export function filesOf({ spec, outcome }: TaskRecord): readonly string[] {
  return [...blobsOf(spec), ...(outcome?.outputs ?? [])].map(({ sha256 }) => sha256);
}

/**
 * Selects the files to evict.
 * @param files Ordered from least to most recently used.
 */
function selectEvictions(
  files: readonly BlobInfo[],
  needed: ReadonlySet<string>,
  bounds: {
    readonly bytesMax: number;
    /** Wall-clock ms. Files used after this time are evicted only to meet `bytesMax`. */
    readonly usedBefore: number;
    /** Wall-clock ms. Files used after this time are never evicted. */
    readonly settledBefore: number;
  },
): ReadonlySet<string> {
  let remainingBytes = files.reduce((sum, { diskBytes }) => sum + diskBytes, 0);
  const toDelete = new Set<string>();
  for (const { sha256, diskBytes, usedAt } of files) {
    if (usedAt >= bounds.settledBefore) break;
    if (usedAt >= bounds.usedBefore && remainingBytes <= bounds.bytesMax) break;
    if (needed.has(sha256)) continue;
    toDelete.add(sha256);
    remainingBytes -= diskBytes;
  }
  return toDelete;
}
