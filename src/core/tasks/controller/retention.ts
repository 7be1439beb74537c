/**
 * Retention: prunes task history and the audit log, and garbage-collects task files in the blob
 * store. An output that has never been fetched is the only copy, so no limit deletes it or its task. Job
 * arrays pause instead. The exception is a schedule's output, which expires, and gives way on a full disk.
 */

import { isDeepStrictEqual } from 'node:util';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import type { TaskRecord } from '../../../domain/tasks/records.ts';
import { resultBlobsOf, resultsOf } from '../../../domain/tasks/results.ts';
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
import {
  diskRisk,
  firstBytes,
  type Holding,
  holdingAdvice,
  largestHoldings,
  largestOwnerFirst,
  ownersAtHistoryLimit,
  type ResultsRisk,
  selectEvictions,
  totalBytes,
  type UnfetchedFile,
  type UnfetchedOutput,
} from '../model/eviction.ts';
import { mergeLimits, type RetentionLimits } from '../model/retention-limits.ts';
import { FetchedOutputs } from './fetched-outputs.ts';
import type { ScheduleHistory } from './schedule-history.ts';
import type { UnreportedOutputs } from './unreported-outputs.ts';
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
const diskFraction = 1 / 4;
/** Fraction of the stored bytes to delete in each round while disk space is low. */
const lowDiskFraction = 1 / 10;
/**
 * The free space, as a fraction of the disk and at most, that job arrays leave unused. Below it, replaceable
 * files are deleted, and an alert names the unfetched outputs.
 */
const margin = { share: 1 / 20, bytesMax: 128 << 20 };

/** Minimum delay between deleting a task and deleting its files. */
const releaseMs = 2000;
/**
 * Maximum fraction of time spent scanning for unreferenced files, however often tasks are deleted.
 */
const releaseShare = 1 / 10;
/** Work may be waiting for an early round, so one slow round must not delay the next for minutes. */
const hurriedPauseMsMax = 10_000;
/** Maximum age of the scan from which waiting work learns what holds the space. */
const adviceAgeMsMax = 30_000;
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
  readonly uploads: Pick<Uploads, 'isAwaited' | 'release' | 'releaseFetched' | 'setUnfetched'>;
  readonly unreported?: Pick<UnreportedOutputs, 'since' | 'hashes'>;
  /** Called with the hashes of the files that a sweep has deleted. */
  onDeleted?(hashes: readonly string[]): Promise<void>;
  readonly checkpoints: Pick<Checkpoints, 'referencedFiles' | 'prune'>;
  readonly scheduleHistory?: Pick<ScheduleHistory, 'prune'>;
  /** See `OnlyCopies.has`. */
  hasOnlyCopy?(taskId: string): boolean;
  readonly clock: Clock;
  readonly log: Log;
  readonly fileRetention: FileRetentionPolicy;
  readonly nodeId: string;
  controllerIds(): readonly string[];
  /** Hashes of the files needed by active tasks and by tasks that will be created later. */
  neededFiles(): { has(sha256: string): boolean };
  /** The inputs that give way like fetched outputs when their task has ended. */
  itemFilesOf?(task: TaskRecord): readonly string[];
  /** Updates the part of `neededFiles` that requires reading the store. */
  refreshNeededFiles?(): Promise<void>;
}

/** A task with results. */
interface Holder {
  readonly id: string;
  readonly owner: string;
  readonly work: string;
  /** The blobs of its unfetched results. */
  readonly hashes: readonly string[];
  /** Whether its record contains an unfetched result. */
  readonly isInRecord: boolean;
}

/** What has unfetched outputs. Nothing is known about the work that has ended since `scannedAt`. */
interface Holders {
  readonly scannedAt: number;
  readonly taskIds: readonly string[];
  /** The ids of job arrays and single tasks. */
  readonly works: ReadonlySet<string>;
  readonly pausedOwners: ReadonlySet<string>;
  /** See `largestHoldings`. */
  readonly largest: readonly Holding[];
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

  readonly fetched: FetchedOutputs;
  /** Whether the first round is over. Until then, the quotas lack the unfetched outputs. */
  hasRun = false;
  /** The results of the last scan. */
  #risks: readonly ResultsRisk[] = [];
  #holders: Holders = {
    scannedAt: 0,
    taskIds: [],
    works: new Set(),
    pausedOwners: new Set(),
    largest: [],
  };
  /** Since when `#risks` has had an entry, in monotonic ms. */
  #warnedMs = Number.POSITIVE_INFINITY;
  #wantedBytes: number | null = null;
  #roomWanted: 'disk' | 'quota' | null = null;
  /** Whether the next round is early, and scans the files in any case. */
  #isHurried = false;
  #isRunning = false;
  #runTookMs = 0;

  constructor(deps: RetentionDeps) {
    this.#deps = deps;
    this.fetched = new FetchedOutputs({
      store: deps.store,
      onFetched: (owner, files) => {
        deps.uploads.releaseFetched(owner, files);
        if (this.#isDiskShort || this.#holders.pausedOwners.size > 0) this.#hurry();
      },
      onError: (error) =>
        deps.log.warn('failed to record a download', { problem: toMusterError(error).message }),
    });
  }

  /** The unfetched outputs that fill the disk. */
  get risks(): readonly ResultsRisk[] {
    return this.#risks.length > 0 && this.#isDiskShort ? this.#risks : [];
  }

  /** Whether the history has no room for more of this owner's tasks with unfetched outputs. */
  isHistoryFull(owner: string): boolean {
    return this.#holders.pausedOwners.has(owner);
  }

  /** Whether a job array had unfetched outputs at the last scan. Undefined if it has ended since then. */
  holdsOutputs(id: string, endedAt: number): boolean | undefined {
    return endedAt < this.#holders.scannedAt ? this.#holders.works.has(id) : undefined;
  }

  /**
   * Names what holds the space for which an owner waits. Undefined if no holder is known. An old scan is
   * repeated in the background, so a later call may know more.
   */
  adviceFor(owner: string, limit: 'disk' | 'quota'): string | undefined {
    const { largest, scannedAt } = this.#holders;
    if (Math.abs(this.#deps.clock.wallNow() - scannedAt) > adviceAgeMsMax) this.#hurry();
    const holding = largest.find((it) => limit === 'disk' || it.owner === owner);
    return holding && holdingAdvice(holding, owner);
  }

  /** Finds the unfetched outputs, and remembers their tasks. */
  async scan() {
    const scannedAt = this.#deps.clock.wallNow();
    const files = await this.#deps.blobs.list();
    const found = await this.#scanTasks(await this.fetched.read());
    // An admin's `prune` can delete an unfetched output.
    const stored = new Set(files.map(({ sha256 }) => sha256));
    const holders = found.holders.filter(
      ({ id, hashes, isInRecord }) =>
        isInRecord || hashes.some((it) => stored.has(it)) || this.#deps.hasOnlyCopy?.(id),
    );
    this.#holders = {
      scannedAt,
      taskIds: holders.map(({ id }) => id),
      works: new Set(holders.map(({ work }) => work)),
      largest: largestHoldings(
        found.holdings.filter(({ sha256 }) => !sha256 || stored.has(sha256)),
      ),
      pausedOwners: ownersAtHistoryLimit(
        holders.map(({ owner }) => owner),
        taskLimits.finishedTasksMax,
      ),
    };
    return { ...found, files };
  }

  /** The disk space that the outputs of job arrays may still use. It can be negative. */
  get roomBytes(): number {
    const { blobs } = this.#deps;
    if (blobs.isRemote) return Number.POSITIVE_INFINITY;
    const { freeBytes, diskBytes } = blobs.usage;
    return freeBytes - Math.min(diskBytes * margin.share, margin.bytesMax);
  }

  /** Sets the `roomBytes` for which work is waiting. Replaceable files are deleted if that provides it. */
  setDiskWanted(bytes: number | null): void {
    this.#wantedBytes = bytes;
    if (bytes !== null) this.#hurry();
  }

  /**
   * Starts an early round in which fetched outputs and `itemFilesOf` have no minimum retention.
   * @param limit What an upload is waiting for. With a quota, only the size limit causes deletions.
   */
  makeRoom(limit: 'disk' | 'quota'): void {
    if (limit === 'quota' && this.#deps.blobs.usage.bytes <= this.bytesMax) return;
    if (this.#roomWanted !== 'disk') this.#roomWanted = limit;
    this.#hurry();
  }

  #hurry(): void {
    if (this.#isHurried || this.#isStopped) return;
    this.#isHurried = true;
    if (this.#isRunning) return;
    this.#cancel();
    this.#scheduleRun(this.#pauseMs);
  }

  get #pauseMs(): number {
    const tookMs = this.#runTookMs;
    const earlyMs = Math.max(releaseMs, tookMs, Math.min(tookMs / releaseShare, hurriedPauseMsMax));
    return Math.min(this.#isHurried ? earlyMs : pruneIntervalMs, pruneIntervalMs);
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
    const { referenced } = await this.#scanTasks();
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
   * are inputs of any age, and outputs that have been fetched and are not new.
   * @param asOfMs The wall-clock time at which the ages are taken, unless it is in the future.
   */
  async prunable(unusedMs?: number, asOfMs = Infinity): Promise<readonly BlobInfo[]> {
    const { blobs, clock, neededFiles, uploads } = this.#deps;
    const now = Math.min(clock.wallNow(), asOfMs);
    const files = await blobs.list();
    const { referenced, unfetched } = await this.#scanTasks(await this.fetched.read());
    await this.#deps.refreshNeededFiles?.();
    const needed = neededFiles();
    return files.filter(({ sha256, usedAt }) => {
      if (unusedMs === undefined && unfetched.has(sha256)) return false;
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
   * Finds the files that stored tasks reference. A file that is both an input and an output counts as an
   * output.
   * @param records See `FetchedOutputs.read`. Without them, `unfetched` and `spentAt` are empty.
   */
  async #scanTasks(records?: ReadonlyMap<string, readonly number[]>) {
    const referenced = new Map<string, 'input' | 'output'>();
    const unfetched = new Map<string, UnfetchedOutput>();
    /** The end of the newest task for which this file is a fetched output, or one of `itemFilesOf`. */
    const spentAt = new Map<string, number>();
    const removed = new Set(records?.keys());
    const holders: Holder[] = [];
    const holdings: (Holding & { readonly sha256?: string })[] = [];
    const isRetried = retryTest();
    for await (const task of this.#tasks()) {
      const { id, owner, spec, outcome, group, endedAt } = task;
      const results = resultsOf(outcome);
      removed.delete(id);
      for (const { sha256 } of blobsOf(spec))
        if (!referenced.has(sha256)) referenced.set(sha256, 'input');
      for (const { blob } of results) if (blob) referenced.set(blob.sha256, 'output');
      if (records === undefined) continue;
      for (const sha256 of this.#deps.itemFilesOf?.(task) ?? [])
        if (endedAt !== null) spentAt.set(sha256, Math.max(endedAt, spentAt.get(sha256) ?? 0));
      const work = group?.kind === 'array' ? group.id : id;
      if (isRetried(work, group)) continue;
      const positions = new Set(records.get(id));
      const expires = group?.kind === 'schedule';
      const hashes: string[] = [];
      let isInRecord = false;
      for (const { position, kind, home, blob } of results) {
        if (home === 'record' && !positions.has(position) && !expires) {
          isInRecord = true;
          holdings.push({ work, owner, kind, bytes: outcome?.stdout?.size_bytes ?? 0 });
        }
        if (blob === undefined) continue;
        if (!positions.has(position)) {
          hashes.push(blob.sha256);
          holdings.push({ work, owner, kind, sha256: blob.sha256, bytes: blob.size_bytes });
        } else if (!spentAt.has(blob.sha256)) spentAt.set(blob.sha256, endedAt ?? 0);
      }
      for (const sha256 of hashes)
        if (!expires || !unfetched.has(sha256)) unfetched.set(sha256, { owner, work, expires });
      if (results.length > 0 && !expires) holders.push({ id, owner, work, hashes, isInRecord });
    }
    for (const sha256 of this.#deps.checkpoints.referencedFiles()) {
      referenced.set(sha256, 'output');
      spentAt.delete(sha256);
    }
    return { referenced, unfetched, holders, holdings, spentAt, removed: [...removed] };
  }

  /** Yields every stored task at least once, newest first. */
  async *#tasks(): AsyncGenerator<TaskRecord> {
    const { store } = this.#deps;
    for (let after: string | undefined; ;) {
      const page = { offset: 0, limit: pageSize, ...(after !== undefined && { after }) };
      const { items } = await store.tasks({}, page);
      yield* items;
      // The page after a deleted task is empty. Stopping there would leave the older outputs unprotected.
      const isCursorGone = items.length === 0 && after !== undefined && !(await store.task(after));
      if (items.length < pageSize && !isCursorGone) return;
      after = items.at(-1)?.id;
    }
  }

  /** The disk space that task files may use, in bytes. */
  get bytesMax(): number {
    return (this.#limits ?? this.#ownLimits()).fileBytes.value;
  }

  #ownLimits(share = diskFraction): RetentionLimits {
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

  get #isDiskShort(): boolean {
    const isTight = this.#wantedBytes !== null || this.roomBytes < 0;
    return this.#needsDiskSpace || (isTight && this.#deps.controllerIds().length <= 1);
  }

  /** One account's large items must not cost others their files, unless that lets the items continue. */
  #isWorthFreeing(bytes: number): boolean {
    if (!this.#isDiskShort) return false;
    const { roomBytes } = this;
    return this.#needsDiskSpace || roomBytes < 0 || roomBytes + bytes >= (this.#wantedBytes ?? 0);
  }

  /** Runs one pruning round. It writes nothing if the limits are unchanged and nothing exceeds them. */
  async run(): Promise<void> {
    const { store, blobs, clock } = this.#deps;
    const isHurried = this.#isHurried || this.#roomWanted !== null;
    this.#isHurried = false;
    const finishedTasksMax = taskLimits.finishedTasksMax;
    const auditMax = taskLimits.auditEntriesMax;
    const limits = await this.#updateLimits();
    const { total = 0 } = await store.tasks({}, { offset: 0, limit: 1, isCounted: true });
    if (total >= finishedTasksMax || this.#holders.pausedOwners.size > 0) await this.scan();
    const bytesMax = Math.min(taskLimits.historyBytesMax, limits.historyBytes.value);
    const bounds = {
      finishedTasksMax,
      auditMax,
      perOwnerMin: taskLimits.historyPerOwnerMin,
      bytesMax,
      keptIds: this.#holders.taskIds,
      finishedBefore: this.#holders.scannedAt,
    };
    // A full disk rejects these commits until files have been deleted.
    await this.#deps.scheduleHistory?.prune().catch(this.#onError);
    while (!this.#isStopped && (await store.prune(bounds)) > 0);
    if (!this.#isStopped) await this.#deps.checkpoints.prune();
    if (!this.#isStopped) await this.#deps.refreshNeededFiles?.();
    const isFull = this.#isDiskShort || blobs.usage.bytes > this.bytesMax;
    if (!this.#isDiskShort) this.#warnedMs = Number.POSITIVE_INFINITY;
    if (!isFull && !isHurried && clock.now() - this.#blobsSweptMs < sweepBlobsMs) return;
    this.#blobsSweptMs = clock.now();
    await this.#evictFiles(limits.fileAgeMs.value);
  }

  async #evictFiles(ageMsMax: number): Promise<void> {
    const { clock, log, uploads } = this.#deps;
    const roomWanted = this.#roomWanted;
    this.#roomWanted = null;
    const isAgeKnown = await this.#isAgeKnown();
    const now = clock.wallNow();
    // Before the scan, which can miss the result of a task that ends meanwhile.
    const unreported = this.#deps.unreported?.hashes() ?? new Set<string>();
    const { since: trackedSince = Number.POSITIVE_INFINITY } = this.#deps.unreported ?? {};
    const { files, unfetched, spentAt, removed } = await this.scan();
    const needed = this.#deps.neededFiles();
    const isShort = this.#isDiskShort || roomWanted !== null;
    const settledBefore = now - taskLimits.fileRetentionMsMin;
    // A fetched output or an item's input may go unless it is about to be referenced. An output is stored
    // after its task's `endedAt`, so a later use alone does not show that.
    const isSpent = ({ sha256, usedAt }: BlobInfo) => {
      const endedAt = spentAt.get(sha256);
      if (!isShort || endedAt === undefined || uploads.isAwaited(sha256) || unreported.has(sha256))
        return false;
      return usedAt <= endedAt || (usedAt >= trackedSince && usedAt < now - releaseMs);
    };
    // On a full disk, even a recent use does not protect it, because it counts in no quota.
    const isInTheWay = ({ sha256 }: BlobInfo) =>
      this.#needsDiskSpace && spentAt.has(sha256) && !unfetched.has(sha256);
    const free = files.filter(
      (file) =>
        !needed.has(file.sha256) &&
        unfetched.get(file.sha256)?.expires !== false &&
        (file.usedAt < settledBefore || isSpent(file) || isInTheWay(file)),
    );
    const bytes = totalBytes(files);
    const isReplaceable = (sha256: string) => !unfetched.has(sha256);
    const freeableBytes = totalBytes(free.filter(({ sha256 }) => isReplaceable(sha256)));
    const replaceable = selectEvictions(free, isReplaceable, {
      excessBytes: Math.max(
        bytes - this.bytesMax,
        this.#isWorthFreeing(freeableBytes) ? bytes * lowDiskFraction : 0,
        roomWanted === 'disk' ? totalBytes(free.filter(isSpent)) : 0,
      ),
      expiredBefore: isAgeKnown ? now - ageMsMax : Number.NEGATIVE_INFINITY,
    });
    const isLastResort =
      replaceable.length === 0 &&
      this.#needsDiskSpace &&
      clock.now() - this.#warnedMs >= pruneIntervalMs;
    const selected = isLastResort
      ? firstBytes(
          largestOwnerFirst(free, (sha256) => unfetched.get(sha256)?.owner),
          Math.max(1, -this.roomBytes),
        )
      : replaceable;
    const toDelete = new Set(selected.map(({ sha256 }) => sha256));
    // `#sweep` keeps a file that has been used since it was listed above.
    const usedBefore = isShort ? now : settledBefore;
    const keep = (sha256: string) => !toDelete.has(sha256);
    const swept = toDelete.size > 0 ? await this.#sweep(usedBefore, keep) : [];
    if (swept.length > 0) log.info('deleted old task files', sizeOfFiles(swept));
    const lost = swept.filter(({ sha256 }) => unfetched.has(sha256));
    if (lost.length > 0) log.warn('deleted outputs that were never fetched', sizeOfFiles(lost));
    // A spent file that was used a moment ago can go in the next round.
    const isRecent = ({ sha256, usedAt }: BlobInfo) =>
      spentAt.has(sha256) && usedAt >= now - releaseMs && usedAt <= now;
    const mayFreeMore = swept.length > 0 || files.some(isRecent);
    if (mayFreeMore && this.#wantedBytes !== null && !isLastResort) this.#hurry();
    const kept = files.flatMap((file) => {
      const output = toDelete.has(file.sha256) ? undefined : unfetched.get(file.sha256);
      return output ? { ...file, ...output } : [];
    });
    this.#publish(kept);
    await this.fetched.forget(removed);
  }

  /** Updates the quotas and the alerts. */
  #publish(unfetched: readonly UnfetchedFile[]): void {
    const { clock, uploads } = this.#deps;
    uploads.setUnfetched(unfetched);
    this.#risks = diskRisk(unfetched);
    const isWarning = this.risks.length > 0;
    this.#warnedMs = isWarning ? Math.min(this.#warnedMs, clock.now()) : Number.POSITIVE_INFINITY;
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
      const startMs = this.#deps.clock.now();
      this.#isRunning = true;
      void this.run()
        .catch(this.#onError)
        .finally(() => {
          this.#isRunning = false;
          this.hasRun = true;
          this.#runTookMs = this.#deps.clock.now() - startMs;
          if (!this.#isStopped) this.#scheduleRun(this.#pauseMs);
        });
    });
  }
}

/** Returns a function that tests whether a retry has replaced a task. Call it for the newest first. */
function retryTest(): (work: string, group: TaskRecord['group']) => boolean {
  /** The latest generation of each item that has been retried. */
  const generations = new Map<string, number>();
  return (work, group) => {
    if (group?.kind !== 'array') return false;
    const item = `${work}.${group.index}`;
    if ((generations.get(item) ?? 0) > group.generation) return true;
    if (group.generation > 0) generations.set(item, group.generation);
    return false;
  };
}

/** The number of files and their total size on disk. */
export function sizeOfFiles(files: readonly BlobInfo[]): { files: number; bytes: number } {
  return { files: files.length, bytes: totalBytes(files) };
}

/** Hashes of a task's inputs and stored results. */
export function filesOf({ spec, outcome }: TaskRecord): readonly string[] {
  return [...blobsOf(spec), ...resultBlobsOf(outcome)].map(({ sha256 }) => sha256);
}
