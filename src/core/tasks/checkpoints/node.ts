/**
 * Saves an attempt's checkpoint periodically and after its exit.
 *
 * Invariants: one save of an attempt runs at a time. A save replaces the stored checkpoint completely or not
 * at all. A save that fails or is skipped is reported to the controller.
 */

import { posix } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import type { Assignment } from '../../../domain/tasks/assignment.ts';
import {
  type CheckpointContent,
  contentProblem,
  defaultIntervalMs,
  findTornFile,
  isLog,
} from '../../../domain/tasks/checkpoint.ts';
import {
  destinationOf,
  isInnerLink,
  type Link,
  omissionsOf,
  wholeMs,
} from '../../../domain/tasks/file-tree.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import type { AttemptKey, DriverExit } from '../../../execution/ports.ts';
import { backoffMs } from '../../../lib/backoff.ts';
import { MusterError, toMusterError } from '../../../lib/errors.ts';
import { exactPattern } from '../../../lib/glob.ts';
import { formatSize } from '../../../lib/size.ts';
import type { KeyedSlots } from '../../../lib/slots.ts';
import type { DataOf } from '../../../platform/link/model/messages.ts';
import type { Snapshot } from '../../task-files/ports/work-files.ts';
import { isUnreachableError, pauseBeforeRetry } from '../../worker/node/waiting.ts';
import type { WorkerDeps } from '../../worker/node/worker-deps.ts';
import { findIncompleteStep, type OpenFile, observeOpen, staysOpen } from './model/unfinished.ts';

export interface SaverDeps extends Pick<WorkerDeps, 'workFiles' | 'files' | 'clock' | 'log'> {
  /** Both calls reject with NOT_FOUND unless the attempt is current, or with UNAVAILABLE. */
  readonly checkpoints: {
    fetch(key: AttemptKey): Promise<CheckpointContent>;
    save(
      key: AttemptKey,
      report: Omit<DataOf<'checkpoint_save_request'>, 'task_id' | 'attempt'>,
    ): Promise<void>;
  };
  /** Sends a line for the task's status to the controller. */
  reportProgress(message: string): void;
  /** Limits concurrent saves by account, so that one account cannot occupy all snapshots of the node. */
  readonly saveSlots: KeyedSlots;
}

/** A periodic save prefers a directory that has been unchanged for this long. */
const quietMs = 1000;
/** After this many tries, a save stops waiting for a quiet moment, or reports why it cannot run. */
const triesMax = 5;
/** Bounds of the backoff between the tries of a periodic save. */
const retryBackoff = { firstMs: 1000, maxMs: 30_000 };

/** The task is writing to the directory, so a later try may succeed. */
class BusyError extends MusterError {
  constructor(activity: string) {
    super('CONFLICT', activity, {
      suggestion: 'write to NAME.tmp and then rename it',
    });
  }
}

/** Saves the checkpoint directory of one running attempt. */
export class CheckpointSaver {
  readonly #deps: SaverDeps;
  readonly #assignment: Assignment;
  readonly #directory: string;
  readonly #path: string;
  readonly #intervalMs: number;
  /** The hashes of the files of the last save, by `SnapshotFile.version`. */
  #hashes = new Map<string, string>();
  /** Files that have been uploaded since the last report to the controller. */
  readonly #uploaded = new Set<string>();
  /** When the stored checkpoint was read or restored, in wall-clock ms. */
  #storedAt: number;
  /** The problem that the controller has, null for none, or undefined before the first report. */
  #problem: string | null | undefined;
  /** Consecutive tries that have failed, and consecutive tries that found a recent write. */
  #failures = 0;
  #postponements = 0;
  /** The files, other than logs, that the latest try found open for writing. */
  #open = new Map<string, OpenFile>();
  #snapshotId: number | undefined;
  #saving: Promise<void> = Promise.resolve();
  #cancelTimer = () => {};
  #isStopped = false;

  /** @param startedAt When the process started, in wall-clock ms. */
  constructor(deps: SaverDeps, assignment: Assignment, directory: string, startedAt: number) {
    this.#deps = deps;
    this.#assignment = assignment;
    this.#directory = directory;
    this.#path = assignment.spec.checkpoint?.path ?? '';
    this.#intervalMs = assignment.spec.checkpoint?.interval_ms ?? defaultIntervalMs;
    this.#storedAt = startedAt;
  }

  /** Starts the periodic saves. */
  start(): void {
    this.#schedule(this.#intervalMs);
  }

  /** Ends the periodic saves, including one that is in progress. */
  stop(): void {
    this.#isStopped = true;
    this.#cancelTimer();
    this.#closeSnapshot();
  }

  /**
   * Saves the directory after the process has exited, and waits for an unreachable controller until
   * `stopping` aborts. Resolves with the reason why it was not saved, or with undefined. Never rejects.
   */
  async saveFinal(exit: DriverExit, stopping: AbortSignal): Promise<string | undefined> {
    this.stop();
    await this.#saving;
    for (;;) {
      try {
        await this.#save(exit);
        return undefined;
      } catch (error) {
        const problem = toMusterError(error);
        // The controller has replaced this attempt, so its files are obsolete.
        if (problem.code === 'NOT_FOUND') return undefined;
        if (!isUnreachableError(problem) || stopping.aborted)
          return await this.#reportFailure(problem);
        await pauseBeforeRetry(this.#deps.clock, stopping);
      }
    }
  }

  #schedule(delayMs: number): void {
    if (this.#isStopped) return;
    this.#cancelTimer = this.#deps.clock.after(delayMs, () => {
      this.#saving = this.#savePeriodically();
    });
  }

  async #savePeriodically(): Promise<void> {
    try {
      const isSaved = await this.#save(null);
      this.#failures = 0;
      this.#postponements = isSaved ? 0 : this.#postponements + 1;
      this.#schedule(isSaved ? this.#intervalMs : retryBackoff.firstMs);
    } catch (error) {
      if (this.#isStopped) return;
      const problem = toMusterError(error);
      const isTransient = problem.code === 'CONFLICT' || isUnreachableError(problem);
      this.#failures += 1;
      this.#postponements = 0;
      if (!isTransient || this.#failures >= triesMax) await this.#reportFailure(problem);
      const delayMs = backoffMs(retryBackoff, this.#failures - 1);
      this.#schedule(isTransient ? Math.min(delayMs, this.#intervalMs) : this.#intervalMs);
    }
  }

  /**
   * Resolves with false if the save is postponed because of a recent write.
   * @param exit Null while the process runs.
   */
  async #save(exit: DriverExit | null): Promise<boolean> {
    const { checkpoints, workFiles, clock, saveSlots } = this.#deps;
    using _ = await saveSlots.take(this.#assignment.account ?? '');
    if (exit === null && this.#isStopped) return true;
    const stored = await checkpoints.fetch(this.#assignment);
    const readAt = clock.wallNow();
    const query = { pattern: exactPattern(this.#path), isCheckpoint: true };
    const snapshot = await workFiles.openSnapshot(this.#directory, query);
    this.#snapshotId = snapshot.id;
    try {
      if (exit === null && this.#isStopped) return true;
      if ((this.#assignment.rendezvous?.rank ?? 0) > 0) {
        const written = snapshot.files.find(({ modifiedAt }) => modifiedAt >= this.#storedAt);
        if (written === undefined) return true;
        throw new MusterError(
          'INVALID_ARGUMENT',
          `only rank 0 can save, but this rank wrote ${written.path}`,
          {
            suggestion:
              'write the checkpoint on rank 0, or write shards to a shared directory with --mount',
          },
        );
      }
      if (snapshot.activity !== undefined) throw new BusyError(snapshot.activity);
      const found = this.#relative(snapshot);
      const sizes = new Map(stored.files.map((file) => [file.path, file.size_bytes]));
      const state = found.files.filter(
        ({ path, sizeBytes }) => !isLog(path, sizeBytes < (sizes.get(path) ?? 0)),
      );
      // Never save a directory without state. A program may delete its checkpoint before it writes the
      // next one.
      const hadState = stored.files.some(({ path }) => !isLog(path));
      if (isEmpty(found) || (hadState && state.length === 0 && exit?.exitCode !== 0)) return true;
      const incomplete = exit?.exitCode === 0 ? undefined : incompleteStep(state, found.links);
      const complete = state.filter(({ path }) => !isWithin(path, incomplete));
      const closed = complete.filter(({ isOpen }) => !isOpen);
      this.#open = new Map(
        complete
          .filter(({ isOpen }) => isOpen)
          .map(({ path, sizeBytes, createdAt }) => [
            path,
            observeOpen(this.#open.get(path), sizeBytes, sizes.has(path) ? readAt : createdAt),
          ]),
      );
      for (const [path, file] of this.#open)
        if (exit !== null || !staysOpen(file, closed))
          throw new BusyError(`${this.#path}/${path} is open for writing`);
      // Postpone the save after a recent write. The program may be between two files of one checkpoint,
      // with no file open.
      const isRecent = state.some(
        ({ modifiedAt, isOpen }) => !isOpen && Math.abs(readAt - modifiedAt) < quietMs,
      );
      if (exit === null && isRecent && this.#postponements + 1 < triesMax) return false;
      const torn = exit && findTornFile(closed, stored, this.#storedAt, exit);
      if (torn)
        throw new BusyError(
          `${torn.path} may be incomplete, because the process ended while writing it`,
        );
      const content = await this.#upload(found, stored, readAt, incomplete);
      const isChanged = !isDeepStrictEqual(content, stored);
      if (isChanged || this.#problem !== null) await this.#report(isChanged ? { content } : {});
      this.#storedAt = readAt;
      return true;
    } finally {
      this.#closeSnapshot();
    }
  }

  /** Makes the paths relative to the checkpoint directory. */
  #relative({ id, files, links, directories, special }: Snapshot): Snapshot {
    const path = this.#path;
    if ([...files, ...links].some((entry) => entry.path === path))
      throw new MusterError('INVALID_ARGUMENT', `${path} is no longer a directory`);
    const inside = <Entry extends { readonly path: string }>(entry: Entry) => ({
      ...entry,
      path: entry.path.slice(path.length + 1),
    });
    const roots = [`/work/${path}`, `${this.#directory}/work/${path}`];
    return {
      id,
      files: files.map(inside),
      directories: directories.filter((entry) => entry.path !== path).map(inside),
      special: special.map((entry) => entry.slice(path.length + 1)),
      links: links.map((link) => relativeLink(inside(link), roots)),
    };
  }

  /** Uploads the files that the controller lacks. A file that has not changed is not even read. */
  async #upload(
    found: Snapshot,
    stored: CheckpointContent,
    readAt: number,
    incomplete: string | undefined,
  ): Promise<CheckpointContent> {
    const { workFiles, files } = this.#deps;
    const isSaved = ({ path }: { readonly path: string }) =>
      !isWithin(path, incomplete) && !this.#open.has(path);
    const saved = found.files.filter(isSaved);
    // A file that stays open keeps its stored version.
    const kept = [...stored.files.entries()].filter(([, { path }]) => this.#open.has(path));
    const contentWith = (hashes: readonly string[]): CheckpointContent => ({
      files: [
        ...saved.map(({ path, sizeBytes, mode }, at) => ({
          path,
          sha256: hashes[at] ?? '0'.repeat(64),
          size_bytes: sizeBytes,
          mode,
        })),
        ...kept.map(([, file]) => file),
      ],
      times: [
        ...saved.map(({ modifiedAt }) => wholeMs(modifiedAt)),
        ...kept.map(([at]) => stored.times?.[at] ?? wholeMs(readAt)),
      ],
      directories: found.directories
        .filter(isSaved)
        .map(({ path, modifiedAt }) => ({ path, modified_at_ms: wholeMs(modifiedAt) })),
      links: found.links.filter(isSaved).filter(isInnerLink),
      ...omissionsOf([
        ...(incomplete === undefined
          ? []
          : [`${incomplete} (incomplete, compared with earlier steps)`]),
        ...[...this.#open.keys()].map((path) => `${path} (open for writing)`),
        ...found.links
          .filter((link) => !isInnerLink(link))
          .map(({ path }) => `${path} (a link that leads outside the directory)`),
        ...found.special.map((path) => `${path} (a socket, pipe or device)`),
      ]),
    });
    const problem = contentProblem(contentWith([]));
    if (problem !== undefined) throw new MusterError('INVALID_ARGUMENT', problem);
    // Hard links are detected before anything is read, and copies as soon as their hash is known.
    const countLink = repetitionCounter();
    const countCopy = repetitionCounter();
    for (const { version, sizeBytes } of saved) countLink(version, sizeBytes);
    const storedHashes = new Set(stored.files.map(({ sha256 }) => sha256));
    const hashes: string[] = [];
    const known = new Map<string, string>();
    for (const [index, { path, version, sizeBytes, modifiedAt }] of found.files.entries()) {
      if (!isSaved({ path })) continue;
      if (sizeBytes > taskLimits.blobBytesMax)
        throw new MusterError(
          'PAYLOAD_TOO_LARGE',
          `${path} is larger than ${formatSize(taskLimits.blobBytesMax)}`,
        );
      let sha256 = this.#hashes.get(version);
      if (sha256 === undefined || !storedHashes.has(sha256)) {
        const read = async () => workFiles.readSnapshot(found.id, index).body;
        sha256 = await files.storeFile(read, sizeBytes, this.#assignment.taskId);
        this.#uploaded.add(sha256);
      }
      countCopy(sha256, sizeBytes);
      hashes.push(sha256);
      // Timestamps are coarse, so a recent file can be written again without getting a new version.
      if (modifiedAt < readAt - quietMs) known.set(version, sha256);
    }
    this.#hashes = known;
    return contentWith(hashes);
  }

  async #report(report: {
    readonly content?: CheckpointContent;
    readonly problem?: string;
  }): Promise<void> {
    const kept = new Set(report.content?.files.map(({ sha256 }) => sha256));
    const abandoned = [...this.#uploaded.difference(kept)].slice(0, taskLimits.snapshotFilesMax);
    await this.#deps.checkpoints
      .save(this.#assignment, { ...report, abandoned })
      .catch((error: unknown) => {
        // The controller may lack a file, so check all of them in the next save.
        this.#hashes.clear();
        throw error;
      });
    this.#uploaded.clear();
    const { problem = null } = report;
    const message = problem ?? (this.#problem ? 'the checkpoint is being saved again' : null);
    if (message !== null && problem !== this.#problem && !this.#isStopped)
      this.#deps.reportProgress(message);
    this.#problem = problem;
  }

  /** Resolves with the text of the report. Never rejects. */
  async #reportFailure({ message, details, suggestion }: MusterError): Promise<string> {
    const { taskId, attempt } = this.#assignment;
    const cause = `${message}${details ? ` (${details})` : ''}${suggestion ? `; ${suggestion}` : ''}`;
    const problem = `the checkpoint was not saved: ${cause}`.slice(0, 3000);
    if (problem !== this.#problem)
      this.#deps.log.warn('a checkpoint was not saved', { taskId, attempt, cause });
    await this.#report({ problem }).catch(() => {});
    return problem;
  }

  #closeSnapshot(): void {
    const id = this.#snapshotId;
    this.#snapshotId = undefined;
    if (id !== undefined) this.#deps.workFiles.closeSnapshot(id);
  }
}

function isWithin(path: string, top: string | undefined): boolean {
  return top !== undefined && `${path}/`.startsWith(`${top}/`);
}

/** A link such as `latest` shows that the program has finished the step. */
function incompleteStep(files: Snapshot['files'], links: readonly Link[]): string | undefined {
  const step = findIncompleteStep(files);
  return links.some((link) => isWithin(destinationOf(link), step)) ? undefined : step;
}

/** Returns a function that records a file, and throws once too many bytes repeat an earlier file. */
function repetitionCounter(): (identity: string, sizeBytes: number) => void {
  const { checkpointRepeatedBytesMax: bytesMax } = taskLimits;
  const seen = new Set<string>();
  let repeatedBytes = 0;
  return (identity, sizeBytes) => {
    if (seen.has(identity)) repeatedBytes += sizeBytes;
    seen.add(identity);
    if (repeatedBytes <= bytesMax) return;
    throw new MusterError(
      'PAYLOAD_TOO_LARGE',
      `more than ${formatSize(bytesMax)} of the files are copies or hard links of other files`,
      { suggestion: 'replace them with symbolic links' },
    );
  };
}

/**
 * Rewrites a link's target as the shortest relative path.
 * @param roots The absolute paths at which the task sees the checkpoint directory.
 */
function relativeLink({ path, target }: Link, roots: readonly string[]): Link {
  const root = roots.find((one) => `${target}/`.startsWith(`${one}/`)) ?? roots[0] ?? '/';
  const parent = posix.dirname(posix.join(root, path));
  return { path, target: posix.relative(parent, posix.resolve(parent, target)) || '.' };
}

export function isEmpty({ files, links }: Record<'files' | 'links', readonly unknown[]>): boolean {
  return files.length + links.length === 0;
}
