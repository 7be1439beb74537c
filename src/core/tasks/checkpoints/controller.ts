/** Stores the latest checkpoint of each task, and releases the files of replaced checkpoints. */

import { type CheckpointContent, contentProblem } from '../../../domain/tasks/checkpoint.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import type { TaskRecord } from '../../../domain/tasks/records.ts';
import { MusterError } from '../../../lib/errors.ts';
import { FairShare } from '../../../lib/fair-share.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Owned } from '../../../lib/principals.ts';
import { isoTimeOrNull } from '../../../lib/wall-time.ts';
import type { DataOf } from '../../../platform/link/model/messages.ts';
import {
  Collection,
  commitWith,
  type Step,
} from '../../../platform/store/controller/collection.ts';
import type { Store } from '../../../platform/store/ports.ts';
import type { AttemptRef } from '../../scheduler/active-task.ts';
import { isTrustedFor } from '../../scheduler/placement/trust.ts';
import type { DispatcherView } from '../../scheduler/view.ts';
import type { TaskView } from '../api/tasks.ts';
import type { Uploads } from '../controller/uploads.ts';

/** The stored checkpoint of a task. It has the owner and the creation time of the task. */
interface CheckpointRecord extends CheckpointContent, Owned {
  /** The element of a job array, such as `g12/3`, or null. */
  readonly element: string | null;
  /** The attempt that saved the files. Null if there are none, or if they came from another task. */
  readonly attempt: number | null;
  /** Wall-clock ms, or null if nothing has been saved. */
  readonly savedAt: number | null;
  /** Why the latest save failed, or null. */
  readonly problem: string | null;
}

interface CheckpointsDeps {
  readonly store: Store;
  readonly clock: Clock;
  readonly dispatcher: Pick<
    DispatcherView,
    'task' | 'node' | 'accountOf' | 'activeTasks' | 'tasksInGroup'
  >;
  readonly uploads: Pick<Uploads, 'stat'>;
  /** Deletes these files unless something references them. */
  releaseFiles(hashes: readonly string[]): void;
}

/** Number of tasks or files that are looked up at once. */
const lookupsMax = 100;

const hashesOf = (record: CheckpointContent | undefined) =>
  record?.files.map(({ sha256 }) => sha256) ?? [];

export class Checkpoints {
  readonly #deps: CheckpointsDeps;
  /** By task id. */
  readonly #records = new Collection<CheckpointRecord>('checkpoints');
  /** The latest save request of each task that is in progress. An earlier one must not overtake it. */
  readonly #saving = new Map<string, object>();

  constructor(deps: CheckpointsDeps) {
    this.#deps = deps;
  }

  async start(): Promise<void> {
    await this.#records.load(this.#deps.store);
  }

  /** Returns the task's checkpoint, if one has been saved. */
  find(taskId: string): CheckpointRecord | undefined {
    const record = this.#records.get(taskId);
    return record?.savedAt === null ? undefined : record;
  }

  /** Whether the task has a checkpoint whose files have not expired. */
  async isResumable(taskId: string): Promise<boolean> {
    const record = this.find(taskId);
    return record !== undefined && (await this.#hasFiles(record));
  }

  /** The summary for the task's view. Undefined if the task saves no checkpoint. */
  view(task: TaskRecord): TaskView['checkpoint'] {
    const { id, spec } = task;
    if (spec.checkpoint === undefined) return undefined;
    const {
      files = [],
      attempt = null,
      savedAt = null,
      problem = null,
      omitted,
    } = this.#records.get(id) ?? {};
    if (isLaterRank(task) && problem === null) return undefined;
    return {
      path: spec.checkpoint.path,
      saved_at: isoTimeOrNull(savedAt),
      attempt,
      files: files.length,
      size_bytes: files.reduce((sum, file) => sum + file.size_bytes, 0),
      problem,
      ...(omitted && { omitted }),
    };
  }

  /** Handles a `checkpoint_request`. A task that resumes another one first takes over its checkpoint. */
  async fetch(ref: AttemptRef, nodeId: string): Promise<CheckpointContent> {
    const task = this.#writerFor(this.#currentTask(ref, nodeId));
    if (this.#records.get(task.id) === undefined) await this.#inherit(task, ref, nodeId);
    return contentOf(this.#records.get(task.id) ?? emptyRecord(task));
  }

  /** All ranks of a multi-node job receive the checkpoint of rank 0, so they resume at the same step. */
  #writerFor(task: TaskRecord): TaskRecord {
    if (!isLaterRank(task)) return task;
    const ranks = this.#deps.dispatcher.tasksInGroup(task.group?.id);
    return ranks.find(({ record }) => record.group?.index === 0)?.record ?? task;
  }

  async #inherit(task: TaskRecord, ref: AttemptRef, nodeId: string): Promise<void> {
    const requested = task.spec.checkpoint?.resume_from;
    const sourceId = this.#earlierElement(task) ?? requested;
    if (sourceId === undefined) return;
    const source = (await this.isResumable(sourceId)) ? this.find(sourceId) : undefined;
    const problem = `the checkpoint of task ${sourceId} has expired or was deleted`;
    if (source === undefined && requested !== undefined)
      throw new MusterError('CONFLICT', problem, { details: 'submit the task without --resume' });
    this.#currentTask(ref, nodeId);
    if (this.#records.get(task.id) !== undefined) return;
    const taken = source ? { ...contentOf(source), savedAt: source.savedAt } : { problem };
    await this.#commit([this.#records.put(task.id, { ...emptyRecord(task), ...taken })]);
  }

  /** For a retried element of a job array, the id of its latest earlier task that has a checkpoint. */
  #earlierElement(task: TaskRecord): string | undefined {
    const element = elementOf(task);
    if (element === null || task.group?.generation === 0) return undefined;
    const earlier = this.#records
      .all()
      .filter(([, one]) => one.element === element && one.savedAt !== null);
    return earlier.toSorted(([, a], [, b]) => a.createdAt - b.createdAt).at(-1)?.[0];
  }

  /** Handles a `checkpoint_save_request`, and resolves once the change is durable. */
  async save(request: DataOf<'checkpoint_save_request'>, nodeId: string): Promise<void> {
    const { attempt, content, problem = null, abandoned } = request;
    const { id } = this.#currentTask(request, nodeId);
    const invalid = content && contentProblem(content);
    if (invalid) throw new MusterError('INVALID_ARGUMENT', invalid);
    this.#saving.set(id, request);
    try {
      if (content && !(await this.#hasFiles(content)))
        throw new MusterError('UNAVAILABLE', 'a file of the checkpoint has not been uploaded');
      if (this.#saving.get(id) !== request)
        throw new MusterError('CONFLICT', 'a newer save of the checkpoint has started');
    } finally {
      if (this.#saving.get(id) === request) this.#saving.delete(id);
    }
    // Nothing may be awaited between this check and the commit.
    const task = this.#currentTask(request, nodeId);
    const before = this.#records.get(id);
    const savedAt = this.#deps.clock.wallNow();
    const saved = content && { ...emptyRecord(task), ...contentOf(content), attempt, savedAt };
    const record = { ...(saved ?? before ?? emptyRecord(task)), problem };
    if (saved || problem !== (before?.problem ?? null))
      await this.#commit([this.#records.put(id, record)]);
    const unused = new Set([...hashesOf(before), ...abandoned]).difference(
      new Set(hashesOf(record)),
    );
    this.#deps.releaseFiles([...unused]);
  }

  /** Deletes the checkpoint of a deleted task, unless a waiting task still needs it. */
  async remove(taskId: string): Promise<void> {
    if (this.#records.get(taskId) !== undefined && !this.#neededIds().has(taskId))
      await this.#delete([taskId]);
  }

  /** Deletes the checkpoints of tasks that have left the history, and those that exceed the limit. */
  async prune(): Promise<void> {
    const neededBefore = this.#neededIds();
    const finished = this.#records
      .all()
      .filter(([id]) => !neededBefore.has(id))
      .toSorted(([, a], [, b]) => (a.savedAt ?? 0) - (b.savedAt ?? 0));
    const obsolete: string[] = [];
    const shares = new FairShare<string>(taskLimits.finishedCheckpointFilesMax);
    for (let at = 0; at < finished.length; at += lookupsMax) {
      const page = finished.slice(at, at + lookupsMax);
      const stored = await this.#deps.store.tasksOf(page.map(([id]) => id));
      for (const [id, { owner, files, links, directories = [] }] of page) {
        const account = this.#deps.dispatcher.accountOf(owner);
        const isStored = stored.some((task) => task.id === id);
        obsolete.push(
          ...(isStored
            ? shares.take(account, id, files.length + links.length + directories.length)
            : [id]),
        );
      }
    }
    const needed = this.#neededIds();
    const unneeded = obsolete.filter((id) => !needed.has(id));
    for (let at = 0; at < unneeded.length; at += lookupsMax)
      await this.#delete(unneeded.slice(at, at + lookupsMax));
  }

  /** The hashes of the files from which unfinished tasks may resume. */
  neededFiles(): readonly string[] {
    return [...this.#neededIds()].flatMap((id) => hashesOf(this.#records.get(id)));
  }

  /** The hashes of the files of all checkpoints. */
  referencedFiles(): readonly string[] {
    return this.#records.all().flatMap(([, record]) => hashesOf(record));
  }

  #neededIds(): ReadonlySet<string> {
    const ids = new Set<string>();
    if (this.#records.size === 0) return ids;
    for (const { id, spec } of this.#deps.dispatcher.activeTasks()) {
      if (spec.checkpoint === undefined) continue;
      ids.add(this.#records.get(id) === undefined ? (spec.checkpoint.resume_from ?? id) : id);
    }
    return ids;
  }

  /** The fencing check. Throws NOT_FOUND unless the node runs the task's current attempt. */
  #currentTask({ task_id: taskId, attempt }: AttemptRef, nodeId: string): TaskRecord {
    const { dispatcher } = this.#deps;
    const task = dispatcher.task(taskId);
    const node = dispatcher.node(nodeId);
    const isCurrent = task?.attempt === attempt && node?.allocation.tasks.has(taskId) === true;
    if (isCurrent && task.spec.checkpoint && isTrustedFor(node, task.spec)) return task;
    throw new MusterError('NOT_FOUND', 'the attempt is no longer current', {
      details: `attempt ${attempt} of task ${taskId}`,
    });
  }

  async #hasFiles({ files }: CheckpointContent): Promise<boolean> {
    for (let at = 0; at < files.length; at += lookupsMax) {
      const page = files.slice(at, at + lookupsMax);
      const sizes = await Promise.all(page.map(({ sha256 }) => this.#deps.uploads.stat(sha256)));
      if (page.some((file, index) => file.size_bytes !== sizes[index])) return false;
    }
    return true;
  }

  async #delete(ids: readonly string[]): Promise<void> {
    const hashes = ids.flatMap((id) => hashesOf(this.#records.get(id)));
    await this.#commit(ids.map((id) => this.#records.delete(id)));
    this.#deps.releaseFiles(hashes);
  }

  async #commit(steps: readonly Step[]): Promise<void> {
    await commitWith().commit(this.#deps.store, [], steps);
  }
}

function contentOf({
  files,
  links,
  times,
  directories,
  omitted,
}: CheckpointContent): CheckpointContent {
  return {
    files,
    links,
    ...(times && { times }),
    ...(directories && { directories }),
    ...(omitted && { omitted }),
  };
}

function isLaterRank({ spec, group }: TaskRecord): boolean {
  return spec.nodes !== undefined && group?.index !== 0;
}

function elementOf({ group }: TaskRecord): string | null {
  return group?.index === undefined ? null : `${group.id}/${group.index}`;
}

function emptyRecord(task: TaskRecord): CheckpointRecord {
  const { owner, ownerId, createdAt } = task;
  return {
    owner,
    ownerId,
    createdAt,
    element: elementOf(task),
    attempt: null,
    savedAt: null,
    problem: null,
    files: [],
    links: [],
  };
}
