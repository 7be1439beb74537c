/**
 * The leader's background work on task files. A *survey* lists the files of all reachable controllers.
 * The leader then fetches the files that it lacks, copies every file to every follower, and passes
 * on its deletions. A survey runs when a controller comes or goes, and every ten minutes.
 */
import { succeeds, toMusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Log } from '../../../lib/ports/log.ts';
import { type Repeater, repeat } from '../../../lib/repeat.ts';
import type { LocalBlobs } from '../../task-files/ports/blobs.ts';
import { FileCopies, latestUses } from '../model/file-copies.ts';
import type { FileStatus } from '../model/overview.ts';
import type { PeerFiles } from './peer-files.ts';
import type { Tombstones } from './tombstones.ts';

const checkMs = 500;
const surveyIntervalMs = 600_000;
/** The delay before the next survey if an online controller did not list its files. */
const surveyRetryMs = 2000;
/** The delay before failed copies to a controller are tried again. */
const copyRetryMs = 60_000;

export interface RepairDeps {
  readonly nodeId: string;
  readonly local: LocalBlobs;
  readonly peerFiles: PeerFiles;
  readonly clock: Clock;
  readonly log: Log;
  /** The node ids of the other controllers. */
  otherIds(): readonly string[];
  isOnline(nodeId: string): boolean;
}

export class Repair {
  readonly #deps: RepairDeps;
  readonly #tombstones: Tombstones;
  readonly #firstSurvey = Promise.withResolvers<void>();
  /** The copying in progress, by destination. A slow controller does not delay the others. */
  readonly #copying = new Map<string, Promise<void>>();
  readonly #failures = new Map<string, { problem: string; atMs: number; hashes: Set<string> }>();
  #copies = new FileCopies(new Map());
  /** The files that were stored during the current survey, with their holders. */
  #storedMeanwhile: Map<string, readonly string[]> | null = null;
  #survey = { scope: '', dueMs: Number.NEGATIVE_INFINITY };
  #loop: Repeater | null = null;
  #isStopped = false;

  constructor(deps: RepairDeps, tombstones: Tombstones) {
    this.#deps = deps;
    this.#tombstones = tombstones;
  }

  /** Resolves when the local times of last use include those of the other controllers. */
  get surveyed(): Promise<void> {
    return this.#deps.otherIds().length === 0 ? Promise.resolve() : this.#firstSurvey.promise;
  }

  start(): void {
    const { clock, log } = this.#deps;
    this.#loop = repeat(
      clock,
      () => this.#step().finally(this.#firstSurvey.resolve),
      (error) => {
        log.debug('could not repair the copies of files', {
          problem: toMusterError(error).message,
        });
        return surveyRetryMs;
      },
    );
  }

  wake(): void {
    this.#loop?.wake();
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#firstSurvey.resolve();
    this.#deps.peerFiles.disconnect();
    await this.#loop?.stop();
    await Promise.all(this.#copying.values());
  }

  /** Schedules the copies of a new file. */
  onStored(sha256: string, holderIds: readonly string[]): void {
    this.#copies.add(sha256, holderIds);
    this.#storedMeanwhile?.set(sha256, holderIds);
    this.wake();
  }

  /** The number of files that a controller lacks, or null if that is unknown. */
  missingCount(nodeId: string): number | null {
    return this.#copies.missingOn(nodeId)?.size ?? null;
  }

  status(): FileStatus {
    const { local, otherIds } = this.#deps;
    const problems = new Map([...this.#failures].map(([id, { problem }]) => [id, problem]));
    if (otherIds().length === 0) return { singleCopies: 0, problems: new Map() };
    if (this.#survey.scope !== this.#scope()) return { singleCopies: null, problems };
    const isAlone = this.#copies.nodeIds.length === 1;
    return {
      singleCopies: isAlone ? local.usage.files : this.#copies.singleCopies().length,
      problems,
    };
  }

  /** Changes when a controller is added or removed, or goes online or offline. */
  #scope(): string {
    const { otherIds, isOnline } = this.#deps;
    return JSON.stringify(otherIds().map((id) => [id, isOnline(id)]));
  }

  async #step(): Promise<number> {
    const { clock, otherIds } = this.#deps;
    if (otherIds().length === 0) {
      this.#copies = new FileCopies(new Map());
      this.#survey.scope = '';
      await this.#tombstones.removeConfirmed([]);
      return surveyIntervalMs;
    }
    if (this.#survey.scope !== this.#scope() || clock.now() >= this.#survey.dueMs)
      await this.#runSurvey();
    for (const id of this.#copies.nodeIds) {
      if (this.#copying.has(id)) continue;
      const copying = this.#update(id).finally(() => this.#copying.delete(id));
      this.#copying.set(id, copying);
    }
    await this.#tombstones.removeConfirmed(otherIds());
    return checkMs;
  }

  /** Never rejects. Deletions and copies take turns, so that a late copy cannot undo a deletion. */
  async #update(id: string): Promise<void> {
    const { nodeId, peerFiles } = this.#deps;
    const deleteCopies = (hashes: string[]) => peerFiles.call(id, 'deleteFiles', { hashes });
    // Failed deletions stay unconfirmed, so the next step repeats them.
    if (id !== nodeId) await succeeds(this.#tombstones.applyTo(id, deleteCopies));
    await this.#copyMissing(id);
  }

  async #runSurvey(): Promise<void> {
    const { nodeId, local, peerFiles, clock, otherIds, isOnline } = this.#deps;
    const scope = this.#scope();
    const onlineIds = otherIds().filter(isOnline);
    const stored = new Map<string, readonly string[]>();
    this.#storedMeanwhile = stored;
    const listings = await peerFiles.list(onlineIds);
    const isComplete = listings.size === onlineIds.length;
    const uses = latestUses(listings.values());
    const own = await local.list();
    for (const { sha256, usedAt } of own) {
      const latest = uses.get(sha256) ?? 0;
      // File systems round times, so ignore small differences.
      if (latest > usedAt + 1000) await local.markUsed(sha256, latest);
    }
    this.#copies = new FileCopies(listings.set(nodeId, own));
    for (const [sha256, holderIds] of stored) this.#copies.add(sha256, holderIds);
    this.#storedMeanwhile = null;
    this.#failures.clear();
    this.#survey = { scope, dueMs: clock.now() + (isComplete ? surveyIntervalMs : surveyRetryMs) };
  }

  /** Never rejects. A file that cannot be copied does not hold up the others. */
  async #copyMissing(nodeId: string): Promise<void> {
    const { clock } = this.#deps;
    const copies = this.#copies;
    if (clock.now() - (this.#failures.get(nodeId)?.atMs ?? 0) > copyRetryMs)
      this.#failures.delete(nodeId);
    // Files with the fewest copies come first.
    const isSingle = (sha256: string) => copies.holdersOf(sha256).length === 1;
    const { urgent = [], others = [] } = Object.groupBy(
      copies.missingOn(nodeId)?.difference(this.#failures.get(nodeId)?.hashes ?? new Set()) ?? [],
      (sha256) => (isSingle(sha256) ? 'urgent' : 'others'),
    );
    for (const sha256 of [...urgent, ...others]) {
      if (this.#isStopped || copies !== this.#copies) return;
      try {
        await this.#copy(sha256, nodeId, copies);
      } catch (error) {
        const { code, message: problem } = toMusterError(error);
        // Stop copying to an unreachable controller. The next repair step tries again.
        if (code === 'UNAVAILABLE') return;
        const isFull = code === 'STORAGE_FULL' && !isSingle(sha256);
        this.#onFailure(nodeId, problem, isFull ? [sha256, ...others] : [sha256]);
        if (isFull) return;
      }
    }
  }

  /** Suspends the copying of these files to the controller for `copyRetryMs`. */
  #onFailure(nodeId: string, problem: string, hashes: readonly string[]): void {
    const { clock, log } = this.#deps;
    const failure = this.#failures.get(nodeId) ?? { problem, atMs: clock.now(), hashes: new Set() };
    if (failure.hashes.size === 0)
      log.warn('could not copy a file to a controller', { nodeId, sha256: hashes[0], problem });
    for (const sha256 of hashes) failure.hashes.add(sha256);
    this.#failures.set(nodeId, failure);
  }

  async #copy(sha256: string, to: string, copies: FileCopies): Promise<void> {
    const { nodeId, peerFiles } = this.#deps;
    const holderIds = copies.holdersOf(sha256);
    if (this.#tombstones.has(sha256)) return copies.forget(sha256);
    if (holderIds.includes(to)) return;
    // Only the leader pushes files, so it must fetch the file itself before a follower can receive it.
    if (to !== nodeId && !holderIds.includes(nodeId)) return;
    const exists = await (to === nodeId
      ? peerFiles.pull(sha256, holderIds)
      : peerFiles.push(sha256, to, holderIds.length >= 2));
    if (exists) copies.copied(sha256, to);
    else copies.forget(sha256);
  }
}
