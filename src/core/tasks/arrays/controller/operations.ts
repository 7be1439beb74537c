/**
 * Handlers of the job array endpoints: submit, list, show, wait, results, cancel, retry and
 * archive.
 */

import type { Actor, Authoriser } from '../../../../cluster/access/controller.ts';
import type { SecretBox } from '../../../../cluster/membership/identity/ports.ts';
import { outputPatternsOf } from '../../../../domain/tasks/changed-files.ts';
import { taskLimits } from '../../../../domain/tasks/limits.ts';
import type { TaskRecord } from '../../../../domain/tasks/records.ts';
import { submittedCommand } from '../../../../domain/tasks/slurm-command.ts';
import type { TaskSpec, TreeEntry } from '../../../../domain/tasks/spec.ts';
import { MusterError } from '../../../../lib/errors.ts';
import { isArrayId } from '../../../../lib/ids.ts';
import { pick } from '../../../../lib/pick.ts';
import type { Clock } from '../../../../lib/ports/clock.ts';
import { displayName, ownedBy } from '../../../../lib/principals.ts';
import { isoTime, isoTimeOrNull } from '../../../../lib/wall-time.ts';
import { PortableNames } from '../../../../lib/zip.ts';
import type { Call } from '../../../../platform/controller.ts';
import {
  type AuthenticatedCaller,
  type BatchScope,
  batchScopeOf,
} from '../../../../platform/http/api/caller.ts';
import {
  type Input,
  type Operations,
  pageOf,
  sliceOf,
} from '../../../../platform/http/api/endpoint.ts';
import { CallerQuota } from '../../../../platform/http/controller/caller-quota.ts';
import { noSuch } from '../../../../platform/store/controller/collection.ts';
import type { Store } from '../../../../platform/store/ports.ts';
import type { DispatcherView } from '../../../scheduler/view.ts';
import type { Blobs } from '../../../task-files/ports/blobs.ts';
import { type Admission, placementStages } from '../../admission/admission.ts';
import { checkFields } from '../../admission/steps.ts';
import { waitMsMax } from '../../api/tasks.ts';
import type { BlobAccess } from '../../controller/blob-access.ts';
import type { FileOperations } from '../../controller/files.ts';
import type { LogOperations } from '../../controller/logs/logs.ts';
import type { Queue } from '../../controller/queue.ts';
import { restartTasks } from '../../controller/restart.ts';
import type { TaskReader } from '../../controller/task-reader.ts';
import type { TaskRemovals } from '../../controller/task-removals.ts';
import type { TaskRetries } from '../../controller/task-retries.ts';
import type { TaskSubmissions } from '../../controller/task-submissions.ts';
import {
  inputReplacer,
  inputsOfAnotherUser,
  replaceableInputs,
  withRetryChanges,
} from '../../model/retry-changes.ts';
import type { arrays as endpoints, JobArrayResultView, JobArrayView } from '../api.ts';
import { listedItemsMax, resultsMax } from '../limits.ts';
import {
  type ArrayProgress,
  type ArrayRecord,
  elapsedMsOf,
  elementSpec,
  endStateOf,
  filesBy,
  indexOf,
  isEnding,
  newestNamed,
  positionOfIndex,
  valuesOf,
} from '../model/array.ts';
import { awaitedItemsText } from '../model/awaited-items.ts';
import { indexesOf } from '../model/index-ranges.ts';
import { nodeTotalsOf } from '../model/node-totals.ts';
import { hasPlaceholder } from '../model/placeholders.ts';
import type { ArrayItem } from '../model/template.ts';
import { type ArchiveReader, noOutput, writeArrayArchive } from './archive.ts';
import type { JobArrays } from './arrays.ts';
import { definitionOf } from './definition.ts';
import { checkItems, ElementChecks } from './element-checks.ts';
import { listElements, readActivity } from './inspection.ts';
import { ItemUploads } from './item-uploads.ts';
import { findLostOutputs, retryOf } from './lost-outputs.ts';
import { StartBarrier } from './start-barrier.ts';
import type { InputStorage } from './streams.ts';
import type { ReadLog } from './whole-log.ts';

/** The fields of a job array that every viewer may see. */
const summaryFields = [
  'id',
  'name',
  'state',
  'owner',
  'count',
  'is_multi_node',
  'done',
  'failed',
  'cancelled',
  'running',
  'max_running',
  'remaining_ms',
  'elapsed_ms',
  'outputs_keyed_by',
  'created_at',
  'ended_at',
] as const;

export interface ArrayOperationsDeps {
  readonly access: Authoriser;
  readonly admission: Admission;
  readonly blobAccess: Pick<BlobAccess, 'sizesOf'>;
  readonly secretBox: Pick<SecretBox, 'deriveEcKey'>;
  readonly arrays: JobArrays;
  readonly storage: InputStorage;
  readonly tasks: TaskReader;
  readonly taskSubmissions: Pick<TaskSubmissions, 'policyWarnings' | 'resolveDependencies'>;
  readonly taskRetries: Pick<TaskRetries, 'continuePipeline'>;
  readonly taskRemovals: Pick<TaskRemovals, 'previewRemovalOfElements' | 'removeElements'>;
  readonly logs: Pick<LogOperations, 'read'>;
  readonly store: Store;
  readonly clock: Clock;
  readonly blobs: Pick<Blobs, 'get' | 'stat'>;
  readonly files: Pick<FileOperations, 'fetchedPositions'>;
  readonly queue: Pick<Queue, 'checkCapacity' | 'placement' | 'watch' | 'requeue'> & {
    readonly dispatcher: DispatcherView;
  };
}

/** An archive that is generated while it is read. */
interface ArrayArchive {
  readonly name: string;
  /**
   * Rejects with RESOURCE_EXHAUSTED at the limit of concurrent downloads, or with the reader's
   * error.
   */
  read(reader: ArchiveReader): Promise<void>;
}

type Submission = Input<(typeof endpoints)['submit']>;

/** Implements the job array API. */
export class ArrayOperations {
  readonly #deps: ArrayOperationsDeps;
  readonly barrier: StartBarrier;
  readonly #checks: ElementChecks;
  readonly #uploads: ItemUploads;
  readonly #archiveQuota = new CallerQuota(taskLimits.archiveReadersMax);

  constructor(deps: ArrayOperationsDeps) {
    this.#deps = deps;
    this.#checks = new ElementChecks(deps);
    this.#uploads = new ItemUploads({ ...deps, checks: this.#checks });
    this.barrier = new StartBarrier(deps.queue.dispatcher, deps.secretBox);
  }

  #warnings(caller: AuthenticatedCaller, { spec, count }: Omit<ArrayRecord, 'id'>, isEach = false) {
    const { taskSubmissions, queue } = this.#deps;
    const all = taskSubmissions.policyWarnings(caller, [spec]).policy_warnings ?? [];
    // Slurm's commands report on the shares of a job themselves.
    const maySpread = count > 1 && !isEach && submittedCommand(spec) === spec.command;
    const confined = maySpread && queue.dispatcher.singleNodeWarning(spec, caller.principal.actor);
    if (confined) all.push(confined);
    return all.length === 0 ? {} : { policy_warnings: all };
  }

  readonly endpoints: Operations<typeof endpoints, Call> = {
    list: ({ batch, ...page }, { caller }) => {
      const all = this.#deps.arrays.all.filter(
        (it) =>
          (batch === undefined || it.coordinator === batch) &&
          this.#deps.access.isInScope(caller, it),
      );
      const { items, total } = pageOf(all.toReversed(), page);
      return { items: items.map((array) => this.viewFor(caller, array)), total };
    },
    show: ({ id }, { caller }) => {
      const named = isArrayId(id)
        ? undefined
        : newestNamed(this.#deps.arrays.all, id, caller.principal.actor);
      const array = named ?? this.#find(id);
      return { ...this.viewFor(caller, array), is_owner: this.#deps.access.owns(caller, array) };
    },
    submit: async (requested, { caller, commit }) => {
      const { arrays, access } = this.#deps;
      const batch = batchScopeOf(caller);
      const submission = batch ? confinedSubmission(batch, requested) : requested;
      const { idempotency_key: key = null } = submission;
      const existing = arrays.all.find(
        (one) => one.key === key && access.owns(caller, one) && access.isInScope(caller, one),
      );
      if (key !== null && existing !== undefined) return this.#view(existing);
      const { request } = caller;
      const array = {
        ...(await this.#newRecord(caller, submission)),
        ...(request && { request }),
        ...(batch && { coordinator: batch.coordinator }),
      };
      const warnings = this.#warnings(caller, array, submission.each_node);
      const page = array.isStreamed ? itemsOf(submission.items ?? []) : undefined;
      const added = await arrays.add(array, commit, page);
      if (page) this.#uploads.onStored(added, page);
      return { ...this.#view(added), ...warnings };
    },
    addItems: async ({ id, offset, items }, { caller }) => {
      const array = this.#findForUpdate(caller, id);
      const isStored = await this.#uploads.add(caller, array, offset, itemsOf(items));
      return { array: this.#view(this.#find(id)), is_stored: isStored };
    },
    room: ({ id, wanted_bytes: wantedBytes = 0 }, { caller }) => {
      if (id === undefined) {
        const work = { ...ownedBy(caller.principal), createdAt: this.#deps.clock.wallNow() };
        return this.#uploads.roomBefore(work);
      }
      const array = this.#findForUpdate(caller, id);
      return { ...this.#uploads.roomOf(array, wantedBytes), array: this.#view(array) };
    },
    wait: async ({ id, timeout_ms: timeoutMs }, { caller, abortSignal }) => {
      const array = this.#find(id);
      const hasFinished = () => this.#deps.arrays.progressOf(array).endedAt !== null;
      await this.#until(id, async () => hasFinished(), timeoutMs, abortSignal());
      return this.viewFor(caller, this.#find(id));
    },
    results: async (
      { id, order = 'ended', after, files = false, timeout_ms: timeoutMs = 0 },
      { caller, abortSignal },
    ) => {
      const array = this.#findReadable(caller, id);
      const by = order === 'ended' ? 'rank' : 'index';
      // A retry of a multi-node job replaces all earlier results.
      const { since } = this.#deps.arrays.progressOf(array);
      const replaced = array.spec.nodes === undefined ? 0 : since.ended;
      const last = after ?? (by === 'rank' ? replaced : -1);
      let results: readonly JobArrayResultView[] = [];
      // Read the array's state before its results, so that a client that sees an ended array has
      // not missed any result.
      let view = this.#view(array);
      const poll = async () => {
        view = this.#view(this.#find(id));
        if (view.ended_at !== null) {
          // The array counts as ended in memory before its last results are stored. An empty commit
          // waits for that write.
          await this.#deps.store.commit([]);
          view = this.#view(this.#find(id));
        }
        results = await this.#results(array, by, last, view.ended_at !== null, files);
        return results.length > 0 || view.ended_at !== null;
      };
      await this.#until(id, poll, timeoutMs, abortSignal());
      return { array: view, results };
    },
    elements: async ({ id, ...page }, { caller }) => {
      const array = this.#findReadable(caller, id);
      const progress = this.#deps.arrays.progressOf(array);
      const items = await listElements(this.#deps, array, progress, sliceOf(page));
      return { items, total: array.count };
    },
    activity: ({ id }, { caller }) => {
      const array = this.#findReadable(caller, id);
      return readActivity(this.#deps, array, this.#deps.arrays.progressOf(array));
    },
    inputs: async ({ id, with_completed: hasCompleted }, { caller }) => {
      const array = this.#findForUpdate(caller, id);
      const progress = this.#deps.arrays.progressOf(array);
      const gone = hasCompleted ? await findLostOutputs(this.#deps, array, progress) : undefined;
      const repeated = gone ? retryOf(array, progress, gone).lost : [];
      const positions = [
        ...this.#failedPositions(array),
        ...repeated.map((index) => positionOfIndex(array, index)),
      ];
      const listed = array.isStreamed ? positions.slice(0, listedItemsMax) : positions;
      const items = await this.#deps.arrays.streams.itemsAt(array, listed);
      return { inputs: replaceableInputs(inputsOf(array, items.values())) };
    },
    definition: ({ id, index }, { caller }) => {
      const array = this.#find(id);
      this.#deps.access.require(caller, 'task.readSpec', array);
      return definitionOf(this.#deps.arrays.streams, array, index);
    },
    previewRemoval: ({ id }, { caller }) =>
      this.#deps.taskRemovals.previewRemovalOfElements(this.#findEnded(caller, id).id),
    remove: async ({ id, ...acceptance }, { caller, commit }) => {
      const array = this.#findEnded(caller, id);
      const view = this.#view(array);
      await this.#deps.taskRemovals.removeElements(caller, array.id, acceptance, async () => {
        // A retry may have started during the checks.
        await this.#deps.arrays.remove(this.#findEnded(caller, array.id), commit);
      });
      return view;
    },
    cancel: async ({ id }, { caller, commit }) => {
      const array = this.#findForUpdate(caller, id);
      if (this.#deps.arrays.progressOf(array).endedAt !== null) throw hasEnded(array);
      const cancelReason = `cancelled by ${displayName(caller.principal.actor)}`;
      await this.#deps.arrays.save({ ...array, cancelReason }, commit);
      return this.#view(this.#find(id));
    },
    restart: async ({ id }, { caller }) => {
      const { arrays, queue } = this.#deps;
      const array = this.#findForUpdate(caller, id);
      if (arrays.progressOf(array).endedAt !== null) throw hasEnded(array);
      const tasks = queue.dispatcher.tasksInGroup(array.id).map(({ record }) => record);
      await restartTasks(queue, tasks, caller.principal.actor);
      return this.#view(array);
    },
    retry: async ({ id, inputs = [], ...changes }, { caller, commit }) => {
      const before = this.#findForUpdate(caller, id);
      if (before.coordinator !== undefined) throw partOfBatch(before);
      const gone = await findLostOutputs(this.#deps, before, this.#deps.arrays.progressOf(before));
      const updated = await this.#withInputs(caller, before, inputs);
      const array = this.#find(before.id);
      const { hasWork, lost } = retryOf(array, this.#deps.arrays.progressOf(array), gone);
      if (!hasWork && lost.length === 0) throw nothingFailed(array);
      const request = { caller, work: array };
      const skipped = [
        // New files are a new program, which gets at most the rights of the caller's credential.
        ...(updated ? [] : (['defaults'] as const)),
        'validation',
        ...(changes.resources ? [] : (['quota'] as const)),
      ] as const;
      const spec = this.#deps.admission.admit(
        withRetryChanges({ ...array.spec, ...updated?.common }, changes),
        request,
        skipped,
      );
      if (changes.resources) checkFields(spec, request);
      this.#deps.admission.check(['restart'], spec, request);
      this.#deps.queue.placement.checkPolicies(spec, array.owner);
      if (updated?.paged) await this.#deps.arrays.streams.replace(array, updated.paged);
      const { repeats } = this.#find(array.id);
      const retried = {
        ...array,
        ...updated?.list,
        spec,
        cancelReason: null,
        skipped: [],
        repeats: repeats + 1,
        ...(lost.length > 0 && { lost: { repeats: repeats + 1, indexes: lost } }),
      };
      await this.#deps.arrays.save(retried, commit);
      await this.#deps.arrays.streams.holdUnfinished(retried);
      await this.#deps.taskRetries.continuePipeline(caller, array, array.id);
      return this.#view(this.#find(id));
    },
  };

  /** The positions of the items that have failed or were cancelled. */
  #failedPositions(array: ArrayRecord): readonly number[] {
    const { arrays, queue } = this.#deps;
    const resultOf = arrays.resultsOf(array.id, queue.dispatcher);
    const count = (array.items ?? array.isStreamed) ? arrays.streams.receivedCountOf(array) : 0;
    const countMax = array.isStreamed ? listedItemsMax : count;
    const positions: number[] = [];
    for (let at = 0; at < count && positions.length < countMax; at++)
      if (resultOf(indexOf(array, at)) === 'failed') positions.push(at);
    return positions;
  }

  /** Validates the new input files of a retry. Resolves with what changes, or null without files. */
  async #withInputs(caller: AuthenticatedCaller, array: ArrayRecord, files: readonly TreeEntry[]) {
    if (files.length === 0) return null;
    if (!this.#deps.access.owns(caller, array)) throw inputsOfAnotherUser(array.owner);
    const failed = await this.#deps.arrays.streams.itemsAt(array, this.#failedPositions(array));
    const replace = inputReplacer(inputsOf(array, failed.values()), files);
    const spec = replace<TaskSpec>(array.spec);
    const replaced = new Map(failed.entries().map(([at, item]) => [at, replace(item)]));
    await this.#checks.checkRetry(caller, { ...array, spec }, replaced);
    const common = spec.inputs && { inputs: spec.inputs };
    if (array.isStreamed) {
      // The pages are stored before the retry, which could not lower the rights of the job array in time.
      this.#uploads.requireSubmitter(caller, array);
      return { common, paged: replaced };
    }
    const items = array.items?.map((item, at) => replaced.get(at) ?? item) ?? null;
    const addedBytes = JSON.stringify(items).length - JSON.stringify(array.items).length;
    return { common, list: { items, listBytes: array.listBytes + addedBytes } };
  }

  /** Opens the results of an array as a ZIP archive. The size is not known in advance. */
  openArchive(caller: AuthenticatedCaller, id: string): ArrayArchive {
    const { arrays, tasks } = this.#deps;
    const array = this.#findReadable(caller, id);
    const nodes = new PortableNames();
    const isByNode = filesBy(array) === 'node';
    const directoryOf = (task: TaskRecord) => {
      const { node, index } = tasks.view(task);
      return isByNode && node !== null ? nodes.assign(node) : String(index);
    };
    const write = async (reader: ArchiveReader) => {
      const readLog: ReadLog = (...args) => this.#deps.logs.read(caller, ...args);
      const deps = { ...this.#deps, directoryOf, readLog };
      await writeArrayArchive(deps, array, arrays.progressOf(array), reader);
    };
    const read = async (reader: ArchiveReader) =>
      this.#archiveQuota.withSlot(caller, () => write(reader));
    return { name: `${array.id}.zip`, read };
  }

  async #newRecord(
    caller: AuthenticatedCaller,
    submission: Submission,
  ): Promise<Omit<ArrayRecord, 'id'>> {
    const { admission, taskSubmissions, queue, clock } = this.#deps;
    // The schema describes TaskSpec and only the wire type is read-only, so a copy is safe to cast.
    const requested = structuredClone(submission.spec as TaskSpec);
    const own = admission.withDefaults(requested, { caller });
    const [spec = own] = await taskSubmissions.resolveDependencies(caller, [own]);
    rejectUnsupportedSpec(spec);
    checkNumbering(submission);
    checkItems(submission.items, submission.spec.command, submission.shell);
    const elements = this.#elementsOf(submission, spec, caller);
    const array = {
      ...ownedBy(caller.principal),
      createdAt: clock.wallNow(),
      spec,
      ...elements,
      ...(submission.shell && { isShell: true }),
      maxRunning: submission.max_running ?? null,
      failFast: submission.fail_fast ?? false,
      cancelReason: null,
      repeats: 0,
      key: submission.idempotency_key ?? null,
    };
    await this.#checks.check(caller, array, array.items ?? itemsOf(submission.items ?? []));
    // The elements were validated instead of the template. With `each_node`, they already have their nodes.
    const skipped = submission.each_node
      ? (['validation', 'quota'] as const)
      : (['validation'] as const);
    const admitted = admission.admit(spec, { caller }, skipped);
    if (submission.each_node) queue.placement.checkPolicies(admitted, array.owner);
    if (spec.nodes !== undefined) queue.checkCapacity(array.owner, admitted, spec.nodes);
    return { ...array, spec: admitted };
  }

  #elementsOf(
    submission: Submission,
    spec: TaskSpec,
    caller: AuthenticatedCaller,
  ): Pick<
    ArrayRecord,
    'count' | 'first' | 'step' | 'indexes' | 'items' | 'isStreamed' | 'listBytes'
  > {
    const { array, items, item_indexes: indexes, each_node: isEach } = submission;
    const { max_running: maxRunning, fail_fast: failFast } = submission;
    if (spec.nodes !== undefined) {
      if (array ?? items ?? (isEach || maxRunning || failFast)) {
        throw invalid(
          'a multi-node job cannot have the options of a job array',
          'remove array, items, each_node, max_running and fail_fast, or remove nodes',
        );
      }
      return { count: spec.nodes, first: 0, step: 1, items: null, listBytes: 0 };
    }
    if ([array, items, isEach || undefined].filter((one) => one !== undefined).length !== 1) {
      throw invalid(
        'specify exactly one of array, items, each_node and spec.nodes',
        'each of these fields defines the items of the job array',
      );
    }
    if (array !== undefined) return { ...indexesOf([array].flat()), items: null };
    if (items !== undefined) {
      const { item_count: count = items.length } = submission;
      const isStreamed = count > items.length;
      const own = isStreamed ? null : itemsOf(items);
      const listBytes = JSON.stringify([own, indexes]).length;
      const numbering = indexes && { first: indexes[0] ?? 1, indexes: [...indexes] };
      return {
        count,
        first: 1,
        step: 1,
        items: own,
        listBytes,
        ...numbering,
        ...(isStreamed && { isStreamed }),
      };
    }
    const nodes = this.#deps.queue.dispatcher
      .nodesFor(spec, caller.principal.actor)
      .map(({ id }) => ({ node: id }));
    if (nodes.length === 0) {
      this.#deps.admission.check(placementStages, spec, { caller });
      throw new MusterError('UNSATISFIABLE', 'no online node matches the requirements', {
        suggestion: 'see: muster nodes list',
      });
    }
    return { count: nodes.length, first: 1, step: 1, items: nodes, listBytes: 0 };
  }

  async #results(
    array: ArrayRecord,
    by: 'rank' | 'index',
    after: number,
    hasFinished: boolean,
    hasFiles: boolean,
  ): Promise<readonly JobArrayResultView[]> {
    const { store, tasks, arrays } = this.#deps;
    const found = await store.elements(array.id, { by, after, limit: resultsMax });
    const items = await arrays.streams.itemsAt(
      array,
      found.flatMap(({ state, group }) =>
        hasFiles || state !== 'completed' ? positionOfIndex(array, group?.index ?? 0) : [],
      ),
    );
    const results: Promise<JobArrayResultView>[] = [];
    const indexAfter = (index: number) => indexOf(array, positionOfIndex(array, index + 1));
    let expected = indexAfter(after);
    for (const task of found) {
      const { rank, outcome, group } = task;
      const index = group?.index ?? 0;
      // In index order, stop at the first element that has not ended or has no task yet.
      if (by === 'index' && !hasFinished && (rank === null || index !== expected)) break;
      if (rank === null) continue;
      expected = indexAfter(index);
      const { stdout = noOutput, stderr = noOutput } = outcome ?? {};
      const item = items.get(positionOfIndex(array, index));
      const values = (item?.text ?? item?.values) === undefined ? undefined : valuesOf(item);
      const result = { rank, task: tasks.view(task), stdout, stderr, ...(values && { values }) };
      const withFiles = async () =>
        by === 'rank' && (await this.#isReplaced(array, task))
          ? { ...result, is_replaced: true }
          : { ...result, ...(hasFiles && { declared_outputs: outputPatternsOf(task.spec) }) };
      results.push(withFiles());
    }
    return await Promise.all(results);
  }

  async #isReplaced(array: ArrayRecord, { id, state, rank, group }: TaskRecord): Promise<boolean> {
    // The latest retry covered every failure before it.
    if ((rank ?? 0) > this.#deps.arrays.progressOf(array).since.ended) return false;
    if (state !== 'completed') return true;
    if (array.lost === undefined) return false;
    const query = { by: 'index', after: (group?.index ?? 0) - 1, limit: 1 } as const;
    const [latest] = await this.#deps.store.elements(array.id, query);
    return latest?.id !== id;
  }

  /**
   * Waits until the condition holds, the timeout expires or the caller disconnects. Re-evaluates
   * the condition whenever a task of the array changes.
   */
  async #until(
    id: string,
    condition: () => Promise<boolean>,
    timeoutMs = waitMsMax,
    abortSignal: AbortSignal,
  ): Promise<void> {
    const { queue, clock } = this.#deps;
    const over = new AbortController();
    let next = Promise.withResolvers<void>();
    const stopWatching = queue.watch(id, () => next.resolve());
    const stopWatchingEnds = this.#deps.arrays.ends.subscribe(() => next.resolve());
    const stopWaiting = () => {
      over.abort();
      next.resolve();
    };
    const stopTimer = clock.after(Math.min(timeoutMs, waitMsMax), stopWaiting);
    abortSignal.addEventListener('abort', stopWaiting, { once: true });
    try {
      while (!(await condition()) && !over.signal.aborted && !abortSignal.aborted) {
        await next.promise;
        next = Promise.withResolvers();
      }
    } finally {
      stopWatching();
      stopWatchingEnds();
      stopTimer();
    }
  }

  #find(id: string): ArrayRecord {
    const { arrays, tasks } = this.#deps;
    const array = arrays.find(tasks.arrayNumbered(id) ?? id.toLowerCase());
    if (array !== undefined) return array;
    throw noSuch('array', id, []);
  }

  #findReadable(caller: AuthenticatedCaller, id: string): ArrayRecord {
    const array = this.#find(id);
    this.#deps.access.requireRead(caller, array);
    return array;
  }

  /** Returns only a summary if the caller may not read the array. */
  viewFor(caller: Actor, array: ArrayRecord): JobArrayView {
    const view = this.#view(array);
    if (this.#deps.access.mayRead(caller, array)) return view;
    return { ...pick(view, summaryFields), reason: null, command: [], is_summary: true };
  }

  #findForUpdate(caller: AuthenticatedCaller, id: string): ArrayRecord {
    const array = this.#find(id);
    this.#deps.access.require(caller, 'array.manage', array);
    if (!this.#deps.access.isInScope(caller, array)) throw noSuch('array', id, []);
    return array;
  }

  #findEnded(caller: AuthenticatedCaller, id: string): ArrayRecord {
    const array = this.#findForUpdate(caller, id);
    if (!this.#deps.arrays.unfinished().includes(array)) return array;
    throw new MusterError('CONFLICT', `job array ${array.id} has not ended`, {
      suggestion: `cancel it first: muster tasks cancel ${array.id}`,
    });
  }

  #view(array: ArrayRecord): JobArrayView {
    const { dispatcher } = this.#deps.queue;
    const progress = this.#deps.arrays.progressOf(array);
    const { done, failed, cancelled } = progress;
    const isPaused = this.#deps.arrays.throttle.reasonOf(array.id) !== null;
    const active = dispatcher.tasksInGroup(array.id);
    const running = active.filter(
      (task) => task.isPlaced && !dispatcher.waitsInBundle(task.record),
    ).length;
    const awaited = array.spec.nodes === undefined ? [] : this.barrier.awaitedNodes(active);
    const received = this.#deps.arrays.streams.receivedCountOf(array);
    const awaitedItems = received < array.count && {
      count: array.count - received,
      first_index: indexOf(array, received),
      last_index: indexOf(array, array.count - 1),
    };
    const isStarved =
      awaitedItems && done + failed + cancelled === received && !isEnding(array, progress);
    return {
      id: array.id,
      name: array.spec.name ?? null,
      ...(isStarved
        ? { state: 'queued', reason: awaitedItemsText(array.id, awaitedItems) }
        : this.#stateOf(array, progress, running)),
      ...(awaitedItems && { awaited_items: awaitedItems }),
      ...(isPaused && { is_paused: true }),
      ...(awaited.length > 0 && {
        reason: `the inputs, image or setup command are not ready on ${awaited.join(', ')}`,
        preparing_nodes: [...awaited],
      }),
      ...(array.coordinator !== undefined && { batch: array.coordinator }),
      owner: array.owner,
      command: submittedCommand(array.spec),
      count: array.count,
      is_multi_node: array.spec.nodes !== undefined,
      done,
      failed,
      cancelled,
      running,
      ...(progress.nodes && {
        nodes: nodeTotalsOf(progress.nodes, (id) => this.#deps.tasks.nameOfNode(id)),
      }),
      max_running: array.maxRunning,
      remaining_ms: isPaused || isStarved ? null : this.#remainingMs(array, progress),
      elapsed_ms: elapsedMsOf(array, progress, this.#deps.clock.wallNow()),
      outputs_keyed_by: filesBy(array),
      common_outputs: array.spec.outputs?.filter((path) => !hasPlaceholder(path)) ?? [],
      created_at: isoTime(array.createdAt),
      ended_at: isoTimeOrNull(progress.endedAt),
    };
  }

  #stateOf(
    array: ArrayRecord,
    progress: ArrayProgress,
    running: number,
  ): Pick<JobArrayView, 'state' | 'reason'> {
    const { failed, endedAt, next, cancelled } = progress;
    const isStopped = isEnding(array, progress) && next < array.count;
    const why =
      array.cancelReason ??
      progress.blockedBecause ??
      (isStopped ? 'stopped at the first failure' : this.#deps.arrays.throttle.reasonOf(array.id));
    if (endedAt === null) {
      const { queue, clock } = this.#deps;
      const active = queue.dispatcher.tasksInGroup(array.id);
      if (running > 0) return { state: 'running', reason: why ?? preparationOf(active) };
      const [rank] = array.spec.nodes === undefined ? [] : active;
      if (rank?.record.state === 'pending')
        return { state: 'queued', reason: why ?? rank.record.reason ?? 'waiting to retry' };
      const { record } = rank ?? active.find(({ isReady }) => isReady) ?? {};
      const { summary } = queue.dispatcher.explain(
        clock.wallNow(),
        record?.spec ?? elementSpec(array, Math.min(next, array.count - 1)),
        record ?? { owner: array.owner },
      );
      return { state: 'queued', reason: why ?? summary };
    }
    const state = endStateOf(array, progress);
    if (state === 'completed') return { state, reason: null };
    const counted = state === 'failed' ? `${failed} of ${array.count} failed` : null;
    return { state, reason: why ?? counted ?? `${cancelled} of ${array.count} were cancelled` };
  }

  #remainingMs({ count }: ArrayRecord, progress: ArrayProgress): number | null {
    const { done, failed, cancelled, ended, since, endedAt } = progress;
    const passed = ended - since.ended;
    if (endedAt !== null || passed === 0) return null;
    const tookMs = this.#deps.clock.wallNow() - since.at;
    return Math.max(0, Math.round((tookMs / passed) * (count - done - failed - cancelled)));
  }
}

/**
 * Returns what a node reports about its preparation, such as an installation, while no element is running.
 */
function preparationOf(active: readonly { readonly record: TaskRecord }[]): string | null {
  if (active.some(({ record }) => record.state === 'running')) return null;
  const preparing = active.find(
    ({ record }) => record.state === 'assigned' && record.reason !== null,
  );
  return preparing?.record.reason ?? null;
}

/** The common inputs, and those of the items. */
function inputsOf({ spec }: ArrayRecord, items: Iterable<ArrayItem>): readonly TreeEntry[] {
  return [...(spec.inputs ?? []), ...[...items].flatMap(({ inputs = [] }) => inputs)];
}

function checkNumbering(submission: Submission): void {
  const { items, item_indexes: indexes, item_count: count = items?.length } = submission;
  if ((count ?? 0) < (items?.length ?? 0) || (count !== undefined && items === undefined))
    throw invalid('invalid item_count', 'give the first items, and the number of all items');
  const isAscending = indexes?.every((index, at) => index > (indexes[at - 1] ?? -1));
  if (indexes && (indexes.length !== count || !isAscending))
    throw invalid('invalid item_indexes', 'give one index for each item, in ascending order');
}

/** The schema describes `ArrayItem`, and only the wire type is read-only. Nothing changes an item. */
const itemsOf = (items: NonNullable<Submission['items']>) => items as readonly ArrayItem[];

/** A coordinator chooses the items and their files. Everything else is as its owner has submitted it. */
function confinedSubmission({ spec }: BatchScope, requested: Submission): Submission {
  const { inputs = [] } = spec;
  const added = requested.spec.inputs?.filter(({ path }) => !inputs.some((it) => it.path === path));
  const { array: _array, each_node: _each, ...others } = requested;
  return { ...others, spec: added?.length ? { ...spec, inputs: [...inputs, ...added] } : spec };
}

function partOfBatch({ id, coordinator }: ArrayRecord): MusterError {
  return new MusterError('CONFLICT', `${id} is part of a batch in a share`, {
    details: 'only the task of that batch can save its results',
    suggestion: `run the batch again: muster tasks retry ${coordinator}`,
  });
}

function rejectUnsupportedSpec({ stdin, lifetime, share_batch: batch }: TaskSpec): void {
  if (batch)
    throw invalid('a job array cannot have share_batch', 'submit it to POST /api/v1/tasks');
  if (stdin === 'stream') {
    throw invalid('a job array cannot stream standard input', 'pass the data as a file in inputs');
  }
  if (lifetime === 'service') {
    throw invalid('a job array cannot contain services', 'create a service with replicas instead');
  }
}

function invalid(message: string, details: string): MusterError {
  return new MusterError('INVALID_ARGUMENT', message, { details });
}

function hasEnded({ id }: ArrayRecord): MusterError {
  return new MusterError('CONFLICT', `job array ${id} has already ended`, {
    suggestion: `to retry its failed tasks, run: muster tasks retry ${id}`,
  });
}

function nothingFailed({ id }: ArrayRecord): MusterError {
  return new MusterError('CONFLICT', 'there is nothing to retry', {
    details: `${id} has no failed or cancelled tasks, and all of its outputs are stored`,
  });
}
