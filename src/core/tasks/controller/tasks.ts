/** Handlers for the task endpoints. */

import type { Actor, Authoriser } from '../../../cluster/access/controller.ts';
import type { Identities } from '../../../cluster/accounts/controller/identities.ts';
import type { Events } from '../../../cluster/events/controller.ts';
import { taskEvent } from '../../../cluster/events/model/event-log.ts';
import type { Enrolment } from '../../../cluster/membership/enrolment/controller/enrolment.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { isPrivateWork } from '../../../domain/tasks/privacy.ts';
import type { AttemptRecord, TaskRecord } from '../../../domain/tasks/records.ts';
import { resultsOf } from '../../../domain/tasks/results.ts';
import { submittedSpecOf } from '../../../domain/tasks/share-batch.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import {
  activeStates,
  endedStates,
  isTerminal,
  type TaskState,
  taskStates,
  taskTransitions,
} from '../../../domain/tasks/states.ts';
import { invalidField, MusterError, toMusterError } from '../../../lib/errors.ts';
import type { NumberedWork } from '../../../lib/ids.ts';
import { isArrayId } from '../../../lib/ids.ts';
import { sortRows } from '../../../lib/list-query.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { displayName, type Owned } from '../../../lib/principals.ts';
import type { Call } from '../../../platform/controller.ts';
import {
  type AuthenticatedCaller,
  requireStillAuthorised,
} from '../../../platform/http/api/caller.ts';
import { type Operations, sliceOf } from '../../../platform/http/api/endpoint.ts';
import type { Links } from '../../../platform/link/controller/links.ts';
import type { Removals, Target } from '../../../platform/removals/controller.ts';
import type { LossAcceptance, RemovalView } from '../../../platform/removals/model.ts';
import { PageTotals } from '../../../platform/store/controller/page-totals.ts';
import { scanTasks } from '../../../platform/store/controller/scan-tasks.ts';
import type { Paged, Store, TaskFilter, TaskPage } from '../../../platform/store/ports.ts';
import type { NodeDirectory } from '../../nodes/controller/directory.ts';
import { withDependencyIds, withImpliedDependencies } from '../../scheduler/dependencies.ts';
import {
  type Admission,
  type AdmissionRequest,
  ownerOf,
  placementStages,
} from '../admission/admission.ts';
import { checkFields } from '../admission/steps.ts';
import { type tasks as endpoints, type TaskView, waitMsMax } from '../api/tasks.ts';
import type { JobArrays } from '../arrays/controller/arrays.ts';
import type { Checkpoints } from '../checkpoints/controller.ts';
import {
  inputReplacer,
  inputsOfAnotherUser,
  specForAnotherNode,
  type TaskRetry,
  withCommand,
  withRetryChanges,
} from '../model/retry-changes.ts';
import { continuePipeline, type FailedStep } from '../pipelines/controller/continuation.ts';
import type { Pipelines } from '../pipelines/controller.ts';
import { checkProducer } from '../pipelines/model.ts';
import type { Programs } from '../programs/controller.ts';
import { programIdPattern, programOf } from '../programs/model.ts';
import type { Schedules } from '../schedules/controller.ts';
import type { BlobAccess } from './blob-access.ts';
import { findTask } from './find-task.ts';
import type { OnlyCopies } from './only-copies.ts';
import type { Queue } from './queue.ts';
import { restartTasks } from './restart.ts';
import { filesOf, type Retention } from './retention.ts';
import { type AdmitAll, idsOfKey, SubmitOnce } from './submit-once.ts';
import {
  estimateView,
  type NodeNames,
  taskDetailView,
  taskSummary,
  taskView,
  withoutSecrets,
  workerFields,
} from './task-views.ts';
import type { Uploads } from './uploads.ts';

const targetOf = ({ id }: TaskRecord): Target => ({ kind: 'task', id, name: id });
const continuationKey = ({ id }: TaskRecord) => `continue ${id}`;

export interface TaskOperationsDeps {
  readonly admission: Admission;
  readonly removals: Removals;
  readonly access: Authoriser;
  /** Whether a grant gives the caller access to the task. */
  readonly isGranted: (caller: Actor, task: TaskRecord) => boolean;
  readonly resolveJobNumber: (text: string) => NumberedWork | undefined;
  readonly findService: (name: string) => Owned | undefined;
  /** Called while a task that a user deletes is still stored with its attempts. */
  readonly beforeDelete: (task: TaskRecord) => Promise<void>;
  readonly nodeDirectory: NodeDirectory;
  readonly links: Links;
  readonly queue: Queue;
  readonly enrolment: Pick<Enrolment, 'node' | 'listNodes'>;
  readonly identities: Pick<Identities, 'roleOfAnyOwner' | 'heldSince'>;
  readonly store: Store;
  readonly uploads: Pick<Uploads, 'submitted'>;
  readonly blobAccess: Pick<BlobAccess, 'sizesOf'>;
  readonly clock: Clock;
  readonly events: Events;
  readonly retention: Retention;
  readonly onlyCopies: Pick<OnlyCopies, 'refresh'>;
  readonly programs: Pick<Programs, 'reportFor' | 'workersOf'>;
  readonly checkpoints: Pick<Checkpoints, 'isResumable' | 'view' | 'remove'>;
  readonly pipelines: Pick<Pipelines, 'assertUnneeded' | 'dependencies'>;
  readonly arrays: Pick<JobArrays, 'all' | 'find' | 'progressOf' | 'save'>;
  readonly schedules: Pick<Schedules, 'find' | 'progressOf'>;
}

/** Validates, authorises and executes task requests. */
export class TaskOperations {
  readonly #deps: TaskOperationsDeps;
  readonly #once: SubmitOnce;
  readonly #totals: PageTotals;

  constructor(deps: TaskOperationsDeps) {
    this.#deps = deps;
    this.#totals = new PageTotals(deps.clock);
    this.#once = new SubmitOnce(deps);
  }

  /**
   * Submits one task.
   * @param key An idempotency key; see `SubmitOnce`.
   * @param stored See `BlobAccess.sizesOf`.
   * @param failedOn See `TaskOrigin`.
   */
  async submit(
    caller: AuthenticatedCaller,
    spec: TaskSpec,
    key?: string,
    stored: readonly TaskSpec[] = [],
    failedOn?: string,
  ): Promise<TaskView> {
    const request = { ...this.#requestFor(caller, spec), stored, failedOn };
    const [task] = await this.#submit([spec], request, key);
    if (task === undefined) throw new Error('the queue returned no task for a submission');
    return { ...this.view(task), ...this.policyWarnings(caller, [spec]) };
  }

  /** The copy of a service runs its owner's program, which must not get the caller's rights or caches. */
  #requestFor(caller: AuthenticatedCaller, spec: TaskSpec): AdmissionRequest {
    const { access, admission, findService } = this.#deps;
    const work = spec.copy_of === undefined ? undefined : findService(spec.copy_of);
    if (work === undefined || access.owns(caller, work)) return { caller };
    access.require(caller, 'service.readSpec', work);
    admission.check(['restart'], spec, { caller, work });
    return { caller, work };
  }

  /** Returns the id that `submit` gives the caller's task with this idempotency key. */
  idFor(caller: AuthenticatedCaller, key: string): string {
    const owner = ownerOf({ caller });
    return idsOfKey(owner, key, this.#deps.identities.heldSince(owner) ?? 0, 1)[0] ?? '';
  }

  /** Returns the `policy_warnings` field for specs that the caller has submitted. */
  policyWarnings(caller: AuthenticatedCaller, specs: readonly TaskSpec[]) {
    const stored = specs.map((spec) => this.#deps.admission.withDefaults(spec, { caller }));
    return this.#deps.queue.placement.policyWarnings(stored, caller.principal.actor);
  }

  /** Submits the tasks atomically, and returns their ids in the order of the specs. */
  async submitBatch(
    caller: AuthenticatedCaller,
    specs: readonly TaskSpec[],
    key?: string,
  ): Promise<readonly string[]> {
    const tasks = await this.#submit(specs, { caller }, key, (index) => `tasks/${index}/`);
    return tasks.map((task) => task.id);
  }

  /** @param whereOf Returns the position of a spec in the request, for errors. */
  async #submit(
    requested: readonly TaskSpec[],
    {
      stored = [],
      failedOn,
      ...request
    }: AdmissionRequest & {
      readonly stored?: readonly TaskSpec[];
      readonly failedOn?: string | undefined;
    },
    key: string | undefined,
    whereOf: (index: number) => string = () => '',
  ) {
    const { admission, identities, queue, uploads } = this.#deps;
    const { caller, work } = request;
    const specs = await this.resolveDependencies(caller, requested);
    const fileSizes = await this.#deps.blobAccess.sizesOf(caller, specs, { stored });
    const admit: AdmitAll = (skipped) => {
      requireStillAuthorised(caller);
      return specs.map((spec, index) =>
        admission.admit(
          spec,
          { ...request, fileSizes, where: whereOf(index), hasResolvedDependencies: true },
          skipped,
        ),
      );
    };
    const owner = ownerOf(request);
    const origin = { request: caller.request, failedOn };
    const tasks = await (key === undefined
      ? queue.submit(owner, admit([]), origin)
      : this.#once.submit(key, work?.createdAt ?? identities.heldSince(owner) ?? 0, {
          owner,
          count: specs.length,
          admit,
          origin,
        }));
    uploads.submitted(caller.principal.actor, new Set(fileSizes.keys()));
    const guarded = tasks.filter(
      ({ spec, state }) => (spec.secrets ?? spec.links ?? spec.volumes) && !isTerminal(state),
    );
    if (guarded.length > 0) await this.#recheckReferences(guarded, request);
    return tasks;
  }

  /**
   * Resolves each dependency to a full id, except names of tasks in the same batch. Rejects with NOT_FOUND
   * if a dependency does not exist, or with PERMISSION_DENIED if the caller may not read its outputs.
   */
  async resolveDependencies(
    caller: AuthenticatedCaller,
    requested: readonly TaskSpec[],
  ): Promise<readonly TaskSpec[]> {
    const specs = requested.map(withImpliedDependencies);
    if (specs.every(({ after }) => after === undefined)) return specs;
    const inputs = Map.groupBy(
      specs.flatMap((spec) => spec.task_inputs ?? []),
      ({ task }) => task,
    );
    const batch = new Map(specs.map((spec) => [spec.name, spec]));
    const ids = new Map<string, string>();
    let readsPrivateWork = false;
    for (const text of new Set(specs.flatMap(({ after = {} }) => Object.keys(after)))) {
      // A single task or job array that reads from its own name means its predecessor.
      let spec = specs.length === 1 && inputs.has(text) ? undefined : batch.get(text);
      if (spec === undefined) {
        const found = await (inputs.has(text)
          ? this.#findProducer(caller, text)
          : this.findWork(caller, text).catch(noSuchDependency(text)));
        ids.set(text, found.id);
        spec = found.spec;
        // Colleagues cannot read the tasks of a key.
        readsPrivateWork ||=
          inputs.has(text) &&
          !found.owner.startsWith('user:') &&
          caller.principal.actor.startsWith('user:');
      }
      for (const input of inputs.get(text) ?? []) checkProducer(spec, input);
      readsPrivateWork ||= inputs.has(text) && isPrivateWork(spec);
    }
    // One private producer makes every consumer in the batch private, including the indirect ones.
    return specs.map((spec) => ({
      ...withDependencyIds(spec, (text) => ids.get(text)),
      ...(readsPrivateWork && spec.task_inputs && { private: true }),
    }));
  }

  /** Finds a task, or the job array that has this id or name. */
  async findWork(caller: AuthenticatedCaller, text: string) {
    const { arrays } = this.#deps;
    const array = isArrayId(text) ? arrays.find(text.toLowerCase()) : undefined;
    if (array !== undefined) return array;
    const task = await this.find(text, caller);
    // If the name belongs to the tasks of a job array, it means the whole array.
    if (task.group?.index === undefined || (task.spec.name !== text && text !== '@last'))
      return task;
    return arrays.find(task.group.id) ?? { ...task, id: task.group.id };
  }

  async #findProducer(caller: AuthenticatedCaller, text: string) {
    const { access, isGranted } = this.#deps;
    const found = await this.findWork(caller, text).catch((error: unknown) => {
      if (toMusterError(error).code !== 'NOT_FOUND') throw error;
    });
    if (found === undefined || (found.spec.name === text && !access.owns(caller, found))) {
      throw new MusterError(
        'NOT_FOUND',
        `the input ${text} is neither a local file nor one of your tasks`,
        {
          suggestion:
            'use --input LOCAL[:PATH] or --input TASK:PATH; a task of another user needs its id',
        },
      );
    }
    access.requireRead(caller, found, () => 'state' in found && isGranted(caller, found));
    if ('items' in found && found.items !== null && found.indexes !== undefined)
      throw new MusterError('INVALID_ARGUMENT', `${text} has the results of only some items`, {
        details: '--reuse has skipped the items whose results were in the local directory',
        suggestion: 'fetch its results, and send the local files with --input or --sync',
      });
    return found;
  }

  /**
   * Repeats the access checks after the commit, and cancels the tasks if a check fails. A secret
   * may have been removed during the commit, and the tasks must not receive a secret that another
   * user later creates with the same name.
   */
  async #recheckReferences(
    active: readonly TaskRecord[],
    request: AdmissionRequest,
  ): Promise<void> {
    try {
      for (const { spec } of active) this.#deps.admission.check(['access'], spec, request);
    } catch (error) {
      const reason =
        'a secret, volume or linked service changed while the task was being submitted';
      for (const { id } of active) await this.#deps.queue.cancel(id, reason).catch(() => undefined);
      throw error;
    }
  }

  readonly endpoints: Operations<typeof endpoints, Call> = {
    list: async (query, { caller }) => {
      const { since, after, schedule, sort: order = 'newest' } = query;
      const filter = {
        ...taskFilterOf(query),
        ...(since !== undefined && { createdSince: timeOf(since) }),
        ...(schedule !== undefined && { scheduleId: schedule.toLowerCase() }),
      };
      const page = { ...sliceOf(query), order };
      if (after === undefined)
        return await this.#totals.read(JSON.stringify(filter), page, (it) =>
          this.#readPage(caller, filter, it),
        );
      // The first page had the total. One extra task shows whether another page follows.
      const { items } = await this.#readPage(caller, filter, {
        ...page,
        after,
        limit: page.limit + 1,
      });
      return { items: items.slice(0, page.limit), hasNext: items.length > page.limit };
    },
    show: async ({ id }, { caller }) => await this.#detail(caller, await this.find(id, caller)),
    plan: (request, { caller }) => {
      const { admission, queue, clock } = this.#deps;
      // The request type is a read-only TaskSpec, and planning does not modify it.
      const spec = admission.withDefaults(request as TaskSpec, { caller });
      checkFields(spec, { caller });
      admission.check(placementStages, spec, { caller });
      const plan = queue.dispatcher.plan(clock.wallNow(), spec, caller.principal.actor);
      const estimate = queue.dispatcher.estimate(
        spec,
        caller.principal.actor,
        plan.node && this.#nodeId(plan.node),
      );
      return { ...plan, ...(estimate && { estimate: estimateView(estimate, null) }) };
    },
    explain: async ({ id, limit }, { caller }) => {
      const task = await this.findReadable(caller, id);
      const { summary, nodes } = await this.#deps.queue.explain(task.id, (node) =>
        this.nameOfNode(node),
      );
      const cancellation = this.#pendingCancellation(task);
      return {
        task_id: task.id,
        state: task.state,
        summary: cancellation === null ? summary : `the task is ${task.state}, ${cancellation}`,
        nodes:
          limit === undefined ? nodes : sortRows(nodes, failedRuleCount, false).slice(0, limit),
      };
    },
    /** Resolves when the task finishes, the timeout expires or the client disconnects. */
    wait: async ({ id, timeout_ms: timeoutMs = waitMsMax }, { caller, abortSignal }) => {
      const task = await this.find(id, caller);
      await this.#waitUntilEnded(task.id, timeoutMs, abortSignal());
      return await this.#detail(caller, await this.find(task.id));
    },
    cancel: async ({ id, signal }, { caller }) => {
      const { access, programs, queue } = this.#deps;
      const workers = programIdPattern.test(id) ? programs.workersOf(id) : [];
      const [first, ...others] = workers.filter((one) => access.may(caller, 'task.manage', one));
      const task = first ?? (await this.findAuthorised(caller, id, activeStates));
      const reason = `cancelled by ${displayName(caller.principal.actor)}`;
      const cancel = (one: TaskRecord) => queue.cancel(one.id, reason, signal, caller.request?.id);
      // Another worker may have just ended.
      const [cancelled] = await Promise.all([cancel(task), Promise.allSettled(others.map(cancel))]);
      return await this.#detail(caller, cancelled);
    },
    restart: async ({ id }, { caller }) => {
      const task = await this.findAuthorised(caller, id, activeStates);
      if (isTerminal(task.state))
        throw new MusterError('CONFLICT', `the task is already ${task.state}`, {
          suggestion: `run it again with: muster retry ${task.id}`,
        });
      await restartTasks(this.#deps.queue, [task], caller.principal.actor);
      return await this.#detail(caller, await this.find(task.id));
    },
    previewRemoval: async ({ id }, { caller }) =>
      await this.#deps.removals.preview([
        targetOf(await this.findAuthorised(caller, id, endedStates)),
      ]),
    remove: async ({ id, ...acceptance }, { caller, commit }) => {
      const { store, events, clock, queue } = this.#deps;
      const task = await this.findAuthorised(caller, id, endedStates);
      if (!isTerminal(task.state)) throw notEnded(task);
      this.#deps.pipelines.assertUnneeded(task);
      const consent = await this.#deps.removals.consent([targetOf(task)], acceptance);
      await this.#deps.beforeDelete(task);
      // A dependent task may have been submitted in the meantime.
      this.#deps.pipelines.assertUnneeded(task);
      const attempts = await queue.attempts(task);
      const { name } = task.spec;
      const named = commit.withAuditFields({ details: name === undefined ? null : `name ${name}` });
      await consent
        .audited('task', task.id, named)
        .commit(store, [{ kind: 'task.delete', id: task.id }]);
      const cause = `deleted by ${displayName(caller.principal.actor)}`;
      const node = this.#nodeName(task.nodeId);
      events.record([
        { ...taskEvent(task, node, clock.wallNow(), caller.request?.id), what: 'deleted', cause },
      ]);
      await this.#deleteFiles(task, attempts);
      return this.view(task);
    },
  };

  /** Deletes what a removed task has left on the controller and on nodes. */
  async #deleteFiles(task: TaskRecord, attempts: readonly AttemptRecord[]): Promise<void> {
    const { retention, checkpoints, links } = this.#deps;
    retention.release(filesOf(task));
    await checkpoints.remove(task.id);
    await this.#deps.onlyCopies.refresh([task.id]);
    for (const { attempt, nodeId } of attempts) {
      const data = { task_id: task.id, attempt };
      links.sendOrQueue(nodeId, { message_type: 'attempt_deleted', data });
    }
  }

  async previewRemovalOfElements(arrayId: string): Promise<RemovalView> {
    return await this.#deps.removals.preview(await this.#elementTargets(arrayId));
  }

  /** Only the elements with results can have dependants. Rejects if unfinished work reads them. */
  async #elementTargets(group: string): Promise<readonly Target[]> {
    const { store, pipelines } = this.#deps;
    const targets: Target[] = [];
    const needed = pipelines.dependencies();
    for await (const task of scanTasks(store, { group }, { limit: Number.MAX_SAFE_INTEGER })) {
      if (needed.has(task.id) || needed.has(group)) pipelines.assertUnneeded(task);
      if (resultsOf(task.outcome).length > 0) targets.push(targetOf(task));
    }
    return targets;
  }

  /**
   * Removes the tasks of a job array that has ended. The caller must have been authorised.
   * @param removeArray Runs after the checks, so that no retry can add tasks afterwards.
   */
  async removeElements(
    caller: AuthenticatedCaller,
    group: string,
    acceptance: LossAcceptance,
    removeArray: () => Promise<void>,
  ): Promise<void> {
    const { store, queue, removals, events, clock } = this.#deps;
    await removals.consent(await this.#elementTargets(group), acceptance);
    await removeArray();
    const cause = `deleted by ${displayName(caller.principal.actor)}`;
    for (;;) {
      const { items } = await store.tasks({ group }, { offset: 0, limit: taskLimits.pageSizeMax });
      const [first] = items;
      if (first === undefined) return;
      for (const task of items) await this.#deps.beforeDelete(task);
      const attempts = await Promise.all(items.map((task) => queue.attempts(task)));
      await store.commit(items.map(({ id }) => ({ kind: 'task.delete', id })));
      // One event for each page updates the live lists, without filling the event log.
      const event = taskEvent(
        first,
        this.#nodeName(first.nodeId),
        clock.wallNow(),
        caller.request?.id,
      );
      events.record([{ ...event, what: 'deleted', cause }]);
      for (const [at, task] of items.entries()) await this.#deleteFiles(task, attempts[at] ?? []);
    }
  }

  /** Reads a page of records, which only `viewFor` may show to a caller. */
  async records(filter: TaskFilter, page: TaskPage): Promise<Paged<TaskRecord>> {
    const { items, total = 0 } = await this.#readRecords(filter, { ...page, isCounted: true });
    return { items, total };
  }

  async #readPage(caller: Actor, filter: TaskFilter, page: TaskPage) {
    const { items, total } = await this.#readRecords(filter, page);
    return { items: items.map((task) => this.viewFor(caller, task)), total };
  }

  #readRecords(filter: TaskFilter, page: TaskPage) {
    const nodeId = filter.nodeId && this.#nodeId(filter.nodeId);
    return this.#deps.queue.tasks(nodeId === undefined ? filter : { ...filter, nodeId }, page);
  }

  /** Returns only a summary if the caller may not read the task. */
  viewFor(caller: Actor, task: TaskRecord): TaskView {
    return this.#mayRead(caller, task) ? this.view(task) : taskSummary(this.view(task));
  }

  #mayRead(caller: Actor, task: TaskRecord): boolean {
    return this.#deps.access.mayRead(caller, task, this.#deps.isGranted(caller, task));
  }

  async #waitUntilEnded(id: string, timeoutMs: number, abortSignal: AbortSignal): Promise<void> {
    const { queue, clock } = this.#deps;
    const { promise, resolve } = Promise.withResolvers<void>();
    const stopWatching = queue.watch(id, ({ state }) => {
      if (isTerminal(state)) resolve();
    });
    const stopTimer = clock.after(Math.min(timeoutMs, waitMsMax), resolve);
    abortSignal.addEventListener('abort', () => resolve(), { once: true });
    try {
      // The task may have finished before the watch was registered.
      const now = await queue.task(id);
      if (now !== undefined && !isTerminal(now.state) && !abortSignal.aborted) await promise;
    } finally {
      stopWatching();
      stopTimer();
    }
  }

  /**
   * Submits a new task with the same spec. It keeps the original owner, so that another user's
   * program does not gain access to the caller's caches and memory regions.
   * @param key An idempotency key, as for `submit`.
   * @param request Without `elsewhere`, the new task resumes from the checkpoint of a task that has ended
   *   without completing, and its pipeline continues.
   */
  async retry(
    caller: AuthenticatedCaller,
    id: string,
    key?: string,
    request: TaskRetry = {},
  ): Promise<TaskView> {
    const task = await this.findAuthorised(caller, id);
    const base = request.elsewhere
      ? specForAnotherNode(task, this.#deps.enrolment.node(task.nodeId))
      : await this.#resumedSpec(task);
    const { inputs = [], command } = request;
    if ((inputs.length > 0 || command) && !this.#deps.access.owns(caller, task))
      throw inputsOfAnotherUser(task.owner);
    const changed = withRetryChanges(command ? withCommand(base, command) : base, request);
    const spec = inputReplacer(base.inputs ?? [], inputs)(changed);
    // The name belongs to the job array, and would otherwise lead to this separate task.
    const { name: _, ...unnamed } = spec;
    const isElement = task.group?.kind === 'array';
    const retried = await this.#resubmit(caller, task, isElement ? unnamed : spec, key);
    if (!request.elsewhere && !command && isTerminal(task.state) && task.state !== 'completed')
      await this.continuePipeline(caller, task, retried.id);
    return retried;
  }

  /** See {@link continuePipeline}. */
  async continuePipeline(
    caller: AuthenticatedCaller,
    failed: FailedStep,
    retryId: string,
  ): Promise<void> {
    const continueTask = this.#continueTask.bind(this);
    const replacementOf = this.#replacementOf.bind(this);
    await continuePipeline({ ...this.#deps, continueTask, replacementOf }, caller, failed, retryId);
  }

  /** Returns the new id, or undefined if the retry of another dependency has already replaced the task. */
  async #continueTask(caller: AuthenticatedCaller, task: TaskRecord, spec: TaskSpec) {
    if (await this.#replacementOf(task)) return undefined;
    return (await this.#resubmit(caller, task, spec, continuationKey(task))).id;
  }

  async #replacementOf(task: TaskRecord): Promise<TaskRecord | undefined> {
    const { identities, store } = this.#deps;
    // `#submit` derives one id for the owner, and another for an admin.
    const ids = [identities.heldSince(task.owner) ?? 0, task.createdAt].flatMap((since) =>
      idsOfKey(task.owner, continuationKey(task), since, 1),
    );
    return (await store.tasksOf(ids))[0];
  }

  async #resubmit(
    caller: AuthenticatedCaller,
    task: TaskRecord,
    spec: TaskSpec,
    key: string | undefined,
  ): Promise<TaskView> {
    if (spec.nodes !== undefined) {
      throw new MusterError('CONFLICT', 'one rank of a multi-node job cannot be retried alone', {
        suggestion: `retry the job: muster tasks retry ${task.group?.id}`,
      });
    }
    if (programOf(task) !== undefined) {
      throw new MusterError('CONFLICT', 'a function worker cannot be retried', {
        details: `${task.id} gets its calls from a program, which starts its own workers`,
        suggestion: `run ${spec.name ?? 'the program'} again`,
      });
    }
    if (spec.stdin === 'stream') {
      throw new MusterError('CONFLICT', 'a task with streamed stdin cannot be retried', {
        details: `the stdin of ${task.id} was deleted when the task ended`,
        suggestion: 'submit a new task and send the input again',
      });
    }
    const hasFailed = task.state === 'failed' || task.state === 'timeout';
    const failedOn = hasFailed ? (task.nodeId ?? undefined) : undefined;
    if (this.#deps.access.owns(caller, task))
      return await this.submit(caller, spec, key, [task.spec], failedOn);
    const request = { caller, work: task };
    this.#deps.admission.check(['restart'], spec, request);
    const [retried = task] = await this.#submit([spec], { ...request, failedOn }, key);
    return this.view(retried);
  }

  async #resumedSpec({ id, spec, state }: TaskRecord): Promise<TaskSpec> {
    if (spec.checkpoint === undefined) return submittedSpecOf(spec);
    const { resume_from: earlier, ...checkpoint } = spec.checkpoint;
    const isUnfinished = isTerminal(state) && state !== 'completed';
    for (const source of [isUnfinished ? id : undefined, earlier]) {
      if (source !== undefined && (await this.#deps.checkpoints.isResumable(source)))
        return { ...spec, checkpoint: { ...checkpoint, resume_from: source } };
    }
    return { ...spec, checkpoint };
  }

  view(task: TaskRecord): TaskView {
    const report = this.#deps.programs.reportFor(task);
    return Object.assign(taskView(task, this.#nodeName), workerFields(task, report));
  }

  /** Returns a node's name, or its id if the node is no longer known. */
  nameOfNode(nodeId: string): string {
    return this.#nodeName(nodeId) ?? nodeId;
  }

  /** Resolves a task reference; see `findTask`. */
  async find(
    text: string,
    caller?: AuthenticatedCaller,
    states?: readonly TaskState[],
  ): Promise<TaskRecord> {
    return await findTask(this.#deps, text, caller, states);
  }

  /** The id of the job array that has this Slurm job number. */
  arrayNumbered(text: string): string | undefined {
    return this.#deps.resolveJobNumber(text)?.array;
  }

  /** Like `find`, but rejects with PERMISSION_DENIED if the caller may see only the task's summary. */
  async findReadable(
    caller: AuthenticatedCaller,
    text: string,
    states?: readonly TaskState[],
  ): Promise<TaskRecord> {
    const task = await this.find(text, caller, states);
    this.#deps.access.requireRead(caller, task, () => this.#deps.isGranted(caller, task));
    return task;
  }

  /**
   * Like `find`, but rejects with PERMISSION_DENIED unless the caller is the owner or an admin.
   */
  async findAuthorised(
    caller: AuthenticatedCaller,
    text: string,
    states?: readonly TaskState[],
  ): Promise<TaskRecord> {
    const task = await this.find(text, caller, states);
    this.#deps.access.require(caller, 'task.manage', task);
    return task;
  }

  async #detail(caller: AuthenticatedCaller, task: TaskRecord): Promise<TaskView> {
    if (!this.#mayRead(caller, task)) return { ...taskSummary(this.view(task)), is_owner: false };
    const attempts = await this.#deps.queue.attempts(task);
    const found = taskDetailView(task, attempts, this.#nodeName);
    const { queue, clock } = this.#deps;
    const { spec, owner, state, nodeId, startedAt } = task;
    const estimate = isTerminal(state) ? null : queue.dispatcher.estimate(spec, owner, nodeId);
    const ranMs = state === 'running' && startedAt !== null ? clock.wallNow() - startedAt : null;
    const checkpoint = this.#deps.checkpoints.view(task);
    const view = {
      ...found,
      ...workerFields(task, this.#deps.programs.reportFor(task)),
      ...(checkpoint && { checkpoint }),
      reason: this.#pendingCancellation(task) ?? found.reason,
      ...(estimate && { estimate: estimateView(estimate, ranMs) }),
    };
    const isOwn = this.#deps.access.owns(caller, task);
    const seesAll = this.#deps.access.may(caller, 'task.readSpec', task);
    return { ...(seesAll ? view : withoutSecrets(view)), is_owner: isOwn };
  }

  /**
   * Returns the status text for a task that was cancelled but has not stopped yet, or null for any
   * other task. The text names who cancelled the task, and mentions if its node is unreachable.
   */
  #pendingCancellation({ state, cancelReason, nodeId }: TaskRecord): string | null {
    if (cancelReason === null || isTerminal(state)) return null;
    const node = this.#deps.nodeDirectory.list().find(({ id }) => id === nodeId);
    const isUnreachable = node !== undefined && node.state !== 'online';
    return `being stopped (${cancelReason})${isUnreachable ? `, but ${node.name} is unreachable: ${node.cause}` : ''}`;
  }

  /** Returns a node's name, even if the node has been removed. */
  readonly #nodeName: NodeNames = (id) => this.#deps.enrolment.node(id)?.name ?? null;

  #nodeId(nameOrId: string): string {
    const nodes = this.#deps.enrolment.listNodes();
    const named = nodes.find(({ name, state }) => name === nameOrId && state === 'active');
    return named?.id ?? nameOrId;
  }
}

/**
 * Returns an error handler for a dependency that was not found. `build:web` can be a task name, or
 * the task `build` with a mistyped condition. If no task has the full name, the error therefore
 * lists the valid conditions.
 */
function noSuchDependency(text: string): (error: unknown) => never {
  const [, name, condition] = /^(.+):([^:]*)$/s.exec(text) ?? [];
  return (error) => {
    if (condition === undefined || toMusterError(error).code !== 'NOT_FOUND') throw error;
    throw new MusterError('NOT_FOUND', `the dependency ${text.slice(0, 64)} does not exist`, {
      details: `if you meant ${name?.slice(0, 64)}: the condition must be ok, any or failed, not ${condition.slice(0, 40)}`,
      suggestion: `use --after ${name?.slice(0, 64)}:ok`,
      cause: error,
    });
  };
}

function notEnded({ id, state }: TaskRecord): MusterError {
  return new MusterError('CONFLICT', `the task is ${state}`, {
    details: 'only tasks that have ended can be deleted',
    suggestion: `cancel the task first with \`muster tasks cancel ${id}\``,
  });
}

/** Builds a task filter from query parameters. Throws INVALID_ARGUMENT. */
export function taskFilterOf(query: {
  readonly state?: string;
  readonly node?: string;
  readonly owner?: string;
  readonly name?: string;
  readonly array?: string;
}): TaskFilter {
  const { state, node, owner, name, array } = query;
  return {
    ...(state !== undefined && { states: statesOf(state) }),
    ...(node !== undefined && { nodeId: node }),
    ...(owner !== undefined && { owner }),
    ...(name !== undefined && { name }),
    ...(array !== undefined && { group: array === 'none' ? null : array.toLowerCase() }),
  };
}

function statesOf(text: string): TaskState[] {
  const isState = (word: string): word is TaskState => Object.hasOwn(taskTransitions, word);
  return text.split(',').map((word) => {
    if (isState(word)) return word;
    throw invalidField('state', {
      details: `${JSON.stringify(word.slice(0, 40))} is not one of: ${taskStates.join(', ')}`,
    });
  });
}

/** Parses the `since` parameter to ms since 1970. Throws INVALID_ARGUMENT. */
export function timeOf(text: string): number {
  const at = Date.parse(text);
  if (!Number.isNaN(at)) return at;
  throw invalidField('since', {
    details: `${JSON.stringify(text)} is not a valid time`,
    suggestion: 'use ISO 8601, such as 2026-01-31T12:00:00Z',
  });
}

function failedRuleCount({
  rules,
}: {
  readonly rules: readonly { readonly pass: boolean }[];
}): number {
  return rules.filter(({ pass }) => !pass).length;
}
