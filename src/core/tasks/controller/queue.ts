/**
 * The task queue: connects the pure dispatcher to the store, the control links and the reconcilers.
 *
 * Each turn of the commit loop handles node messages, runs the reconcilers and commits the
 * resulting changes together. Watchers and events see a change only after it is durable. A failed
 * commit is undone in memory.
 */

import { type ClusterEvent, nodeEvents } from '../../../cluster/events/model/event-log.ts';
import type { AccountLimits } from '../../../domain/roles.ts';
import type { AdmittedSpec } from '../../../domain/tasks/admitted-spec.ts';
import {
  type AttemptRecord,
  completingAttempt,
  type TaskRecord,
} from '../../../domain/tasks/records.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { isTerminal, type TaskState } from '../../../domain/tasks/states.ts';
import { blobsOf } from '../../../domain/tasks/storage-spec.ts';
import type { Moment, Timing } from '../../../domain/tasks/timing.ts';
import { MusterError, toMusterError } from '../../../lib/errors.ts';
import { isArrayId } from '../../../lib/ids.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { RandomSource } from '../../../lib/ports/random.ts';
import { principalId } from '../../../lib/principals.ts';
import type { Links } from '../../../platform/link/controller/links.ts';
import type { DataOf, LinkMessage } from '../../../platform/link/model/messages.ts';
import type { Step } from '../../../platform/store/controller/collection.ts';
import {
  CommitLoop,
  type CommitLoopDeps,
  type StoreHealth,
  type Turn,
} from '../../../platform/store/controller/commit-loop.ts';
import type { Found, Store, TaskFilter, TaskPage, Write } from '../../../platform/store/ports.ts';
import type { NodeDirectory, NodeTracker } from '../../nodes/controller/directory.ts';
import type { OwnerOf } from '../../scheduler/active-task.ts';
import {
  checkQueueCapacity,
  type QueueCapacity,
  QueueSlotBudget,
  queueCapacityFor,
} from '../../scheduler/active-tasks.ts';
import type { AttemptResult } from '../../scheduler/attempt-result.ts';
import { resolveDependencyNames } from '../../scheduler/dependencies.ts';
import { Dispatcher, type DispatcherInput } from '../../scheduler/dispatcher.ts';
import type { NodeInput } from '../../scheduler/node-input.ts';
import type { Orphan } from '../../scheduler/orphans.ts';
import type { Batch, ImmediateEvent, Send } from '../../scheduler/outbox.ts';
import type { ElasticCapacity } from '../../scheduler/placement/elastic-capacity.ts';
import type { Explanation } from '../../scheduler/placement/explanation.ts';
import type { ClusterPolicy } from '../../scheduler/placement/task-policy.ts';
import { trustNeedOf } from '../../scheduler/placement/trust.ts';
import type { SchedulerNode } from '../../scheduler/scheduler-node.ts';
import type { UsageRow } from '../../scheduler/usage-meter.ts';
import type { DispatcherView } from '../../scheduler/view.ts';
import { openVotes, type Vote } from '../../scheduler/votes.ts';
import { PlacementChecks } from '../model/placement-checks.ts';
import { stateSummary } from '../model/state-summary.ts';
import { noChangedGroups, type Reconciler } from './reconciler.ts';
import { TaskAnnouncer, type TaskObserver } from './task-announcer.ts';
import { type SubmissionOrigin, TaskFactory } from './task-factory.ts';

/**
 * Node messages handled per commit, unless the backlog is large. Handling the whole backlog at once
 * would block the event loop, and make the store and the nodes wait for each other instead of
 * working in parallel.
 */
const commitMessagesMax = 256;

/** The number of stored tasks from which a new controller learns run times. */
const historyTasksMax = 1000;

export type CancelSignal = DataOf<'task_cancel'>['signal'];

export interface NodeOrphan {
  readonly node: Readonly<SchedulerNode>;
  readonly orphan: Readonly<Orphan>;
}

/** Finds and records the results that tasks with `reuse` can take over. */
interface ResultIndex {
  /** Must lead to one call of `Queue.finishLookup` for each task. */
  lookUp(tasks: readonly Readonly<TaskRecord>[]): void;
  entriesFor(tasks: readonly TaskRecord[]): readonly Write[];
}

type ResultCheck = (result: AttemptResult, nodeId: string) => AttemptResult;

/** Records which node holds each volume. */
export interface VolumeTracker {
  readonly locations: ConstructorParameters<typeof Dispatcher>[1];
  /** Returns the store changes that record the volumes and caches that these tasks have created. */
  stepsForPlacedTasks(tasks: readonly TaskRecord[]): readonly Step[];
}

/**
 * Feeds API requests and node messages to the dispatcher, and acts on its decisions after the
 * commit.
 */
export class Queue implements NodeTracker {
  readonly #store: Store;
  readonly #clock: Clock;
  readonly #dispatcher: Dispatcher;
  /** A live, read-only view of all active tasks and all nodes. */
  readonly dispatcher: DispatcherView;
  readonly placement: PlacementChecks;
  readonly #reconcilers: readonly Reconciler[];
  readonly #volumes: VolumeTracker | null;
  readonly #results: ResultIndex;
  readonly #checkResult: ResultCheck;
  readonly #factory: TaskFactory;
  readonly #announcer: TaskAnnouncer;
  #haveNodesChanged = true;
  #changedGroups = noChangedGroups();
  readonly #nodes: NodeDirectory;
  readonly #links: Links;
  readonly #emitEvents: (events: readonly ClusterEvent[]) => void;
  readonly #onError: (error: unknown) => void;
  readonly #loop: CommitLoop;
  /** Node messages that have not been passed to the dispatcher yet. */
  #messages: DispatcherInput[] = [];
  #version = 0;
  readonly #capacity: QueueCapacity;

  constructor(deps: {
    store: Store;
    clock: Clock;
    random: RandomSource;
    nodeDirectory: NodeDirectory;
    links: Links;
    timing?: Timing;
    /**
     * The components that create tasks for services, job arrays and schedules. If absent, the queue
     * holds only submitted tasks.
     */
    reconcilers?: readonly Reconciler[];
    /** If absent, volumes are not tracked. */
    volumes?: VolumeTracker;
    /** If absent, no result is reused. */
    results?: ResultIndex;
    /** Can replace the result that a node reports. If absent, every result is accepted. */
    checkResult?: ResultCheck;
    /** If absent, each owner is a submitter with a separate account. */
    ownerOf?: OwnerOf;
    /** Returns the id of the principal that has an owner's name now. If absent, names are never reused. */
    principalIdOf?: (owner: string) => string;
    /** The id of the node on which the controller runs. */
    ownNodeId?: string;
    /** This machine's memory, which determines the queue limits. Default: unlimited. */
    memoryBytes?: number;
    observer?: TaskObserver;
    /** Receives each task whose end has been stored. */
    onEnded?: (task: TaskRecord) => void;
    /** Receives cluster events. */
    onEvents?: (events: readonly ClusterEvent[]) => void;
    /**
     * Receives unexpected errors that aborted the handling of one message or one iteration of the
     * commit loop. If absent, the errors are thrown.
     */
    failed?: (error: unknown) => void;
    /** Lets the simulator run the commit loop in virtual time. */
    defer?: CommitLoopDeps['defer'];
    /** Lets the simulator check the dispatcher's inputs and decisions. */
    createDispatcher?: (...args: ConstructorParameters<typeof Dispatcher>) => Dispatcher;
  }) {
    this.#nodes = deps.nodeDirectory;
    this.#links = deps.links;
    this.#emitEvents = deps.onEvents ?? (() => {});
    this.#onError = deps.failed ?? raise;
    this.#checkResult = deps.checkResult ?? ((result) => result);
    this.#store = deps.store;
    this.#clock = deps.clock;
    this.#factory = new TaskFactory({
      clock: deps.clock,
      random: deps.random,
      principalIdOf: deps.principalIdOf ?? ((owner) => principalId(owner, 0)),
      isTracing: () => deps.observer?.isTracing ?? false,
    });
    this.#announcer = new TaskAnnouncer({
      clock: deps.clock,
      nodeDirectory: deps.nodeDirectory,
      emitEvents: this.#emitEvents,
      observer: deps.observer,
      onEnded: deps.onEnded,
    });
    const {
      createDispatcher = (...args: ConstructorParameters<typeof Dispatcher>) =>
        new Dispatcher(...args),
    } = deps;
    this.#dispatcher = createDispatcher(
      deps.timing,
      deps.volumes?.locations,
      deps.ownerOf,
      deps.ownNodeId,
    );
    this.dispatcher = this.#dispatcher.view;
    this.placement = new PlacementChecks(this.dispatcher);
    this.#reconcilers = deps.reconcilers ?? [];
    const arrays = this.#reconcilers.find((one) => 'termsOf' in one);
    this.#dispatcher.useArrays((id) => arrays?.termsOf?.(id));
    this.#capacity = queueCapacityFor(deps.memoryBytes ?? Number.POSITIVE_INFINITY);
    this.#volumes = deps.volumes ?? null;
    this.#results = deps.results ?? {
      lookUp: (tasks) => {
        for (const { id } of tasks) this.finishLookup(id, null);
      },
      entriesFor: () => [],
    };
    this.#loop = new CommitLoop({
      store: deps.store,
      clock: deps.clock,
      defer: deps.defer,
      turn: () => this.#turn(),
      wakeAt: () => this.#wakeAt(),
      wake: () => this.#input({ type: 'tick' }),
      failed: this.#onError,
    });
  }

  /** Restores the active tasks from the store. The node directory must have started. */
  async start(followsOutage = false): Promise<void> {
    const tasks = await this.#store.activeTasks();
    const votes = new Map<string, readonly Vote[]>();
    for (const { id, attempt, spec } of tasks) {
      if (spec.verify !== undefined && attempt > 0)
        votes.set(id, openVotes(await this.#store.attempts(id), spec.verify));
    }
    this.#observe(
      this.#dispatcher.restore(this.#moment(), this.#nodes.records(), tasks, votes, followsOutage),
    );
    this.#loop.start();
    await this.#reportFinishedDependencies([...this.dispatcher.activeTasks()]);
  }

  /** Reports when the lease of a node expired, if the node has never registered with this leader. */
  leaseExpired(nodeId: string, atMs: number): void {
    this.#input({ type: 'lease_expired', nodeId, atMs });
  }

  /** Reports to the dispatcher the dependencies of these tasks that have already finished. */
  async #reportFinishedDependencies(tasks: readonly Readonly<TaskRecord>[]): Promise<void> {
    const waiting = tasks.filter(({ state, attempt }) => state === 'pending' && attempt === 0);
    const ids = new Set(waiting.flatMap(({ spec }) => Object.keys(spec.after ?? {})));
    for (const id of ids) {
      if (isArrayId(id) || this.dispatcher.task(id)) continue;
      // Treat a dependency that was pruned from history as completed. If it had failed, no task
      // would still be waiting for it.
      const { state = 'completed', spec } = (await this.#store.task(id)) ?? {};
      this.#input({ type: 'ended', id, state, ...(spec?.name && { name: spec.name }) });
    }
  }

  /**
   * Waits for the current commit, then sends nothing more. Idempotent, and safe to call before
   * `start`.
   */
  async stop(): Promise<void> {
    await this.#loop.stop();
  }

  /**
   * Submits the tasks atomically and resolves once they are durable. Rejects with RESOURCE_EXHAUSTED
   * (too many active tasks) or STORAGE_FULL.
   * @param options `ids` are unused ids for the tasks. They are generated if omitted.
   */
  async submit(
    owner: string,
    specs: readonly AdmittedSpec[],
    { ids, ...origin }: { readonly ids?: readonly string[] } & SubmissionOrigin = {},
  ): Promise<readonly TaskRecord[]> {
    checkQueueCapacity(this.dispatcher, this.#capacity, owner, specs);
    const given = ids ?? specs.map(() => this.#factory.newId(this.#clock.wallNow()));
    const tasks = resolveDependencyNames(specs, given).map((spec, at) =>
      this.#factory.create({ owner, spec, ...origin }, given[at]),
    );
    await this.#inputDurably({ type: 'submit', tasks });
    return tasks;
  }

  /**
   * Cancels a task. Rejects with NOT_FOUND, or CONFLICT if the task has already finished.
   * @param reason Human-readable text that identifies who cancelled the task.
   * @param signal The first signal to send. Default: SIGTERM.
   */
  async cancel(
    id: string,
    reason: string,
    signal?: CancelSignal,
    requestId?: string,
  ): Promise<TaskRecord> {
    const task = await this.task(id);
    if (!task) throw noSuchTask(id);
    if (isTerminal(task.state)) {
      throw new MusterError('CONFLICT', `the task is already ${task.state}`, {
        details: `task ${id}`,
        suggestion: 'a finished task cannot be changed; run it again with `muster tasks retry`',
      });
    }
    if (requestId !== undefined && this.dispatcher.task(id))
      this.#announcer.recordCancelRequest(id, requestId);
    await this.#inputDurably({
      type: 'cancel',
      taskId: id,
      reason,
      ...(signal === undefined ? {} : { signal }),
    });
    return (await this.task(id)) ?? task;
  }

  /** Applies to later assignments and to estimates. The caller stores it, and informs the task's node. */
  extendTimeout(taskId: string, timeoutMs: number): void {
    this.#input({ type: 'extend', taskId, timeoutMs });
  }

  /** Forgets the failures of a replica, and ends its backoff. */
  retryNow(taskId: string): void {
    this.#input({ type: 'retry', taskId });
  }

  /** Stops the task's current attempt, if it has one, and queues the task again without using up a retry. */
  requeue(taskId: string, reason: string): Promise<void> {
    return this.#inputDurably({ type: 'requeue', taskId, reason });
  }

  /** Looks up a task in memory, then in the store. */
  async task(id: string): Promise<TaskRecord | undefined> {
    const live = this.dispatcher.task(id);
    return live ? { ...live } : this.#store.task(id);
  }

  tasks(filter: TaskFilter, page: TaskPage): Promise<Found<TaskRecord>> {
    return this.#store.tasks(filter, page);
  }

  /** Hashes of the input files of all active tasks. */
  neededFiles(): ReadonlySet<string> {
    const needed = new Set<string>();
    for (const { spec } of this.dispatcher.activeTasks()) {
      for (const { sha256 } of blobsOf(spec)) needed.add(sha256);
    }
    return needed;
  }

  /**
   * The task's finished attempts, oldest first. The current attempt is described by the task
   * record.
   */
  async attempts(task: TaskRecord): Promise<readonly AttemptRecord[]> {
    const stored = await this.#store.attempts(task.id);
    const last = completingAttempt(task);
    // Omit a stored record of the current attempt. It exists if the attempt was marked lost and later
    // adopted again.
    const isPlaced = task.state === 'assigned' || task.state === 'running';
    const ended =
      last || isPlaced ? stored.filter(({ attempt }) => attempt < task.attempt) : stored;
    return last ? [...ended, last] : ended;
  }

  /** The number of tasks in each state. A missing state means 0. */
  counts(): Promise<Readonly<Partial<Record<TaskState, number>>>> {
    return this.#store.taskCounts();
  }

  /** See `TaskAnnouncer.watch`. */
  watch(id: string, listener: (task: TaskRecord) => void): () => void {
    return this.#announcer.watch(id, listener);
  }

  /** Explains why a task is waiting, for each node. Rejects with NOT_FOUND. */
  async explain(id: string, nameOf = (nodeId: string) => nodeId): Promise<Explanation> {
    const task = await this.task(id);
    if (!task) throw noSuchTask(id);
    const wallNow = this.#clock.wallNow();
    const explanation = this.dispatcher.explain(wallNow, task.spec, task);
    if (task.state === 'queued') return explanation;
    const earlier = task.attempt > 1 ? await this.#store.attempts(id) : [];
    return { ...explanation, summary: stateSummary(task, earlier, wallNow, nameOf) };
  }

  /** Increases whenever a node or task may have changed. Measurements and time do not increase it. */
  get version(): number {
    return this.#version;
  }

  get isIdle(): boolean {
    return this.dispatcher.activeCount === 0;
  }

  get isStopped(): boolean {
    return this.#loop.isStopped;
  }

  /** The number of attempts on the node that may not run on an untrusted node. */
  countRequiringTrust(nodeId: string): number {
    const ids = [...(this.dispatcher.node(nodeId)?.allocation.tasks.keys() ?? [])];
    const specs = ids.flatMap((id) => this.dispatcher.task(id)?.spec ?? []);
    return specs.filter((spec) => trustNeedOf(spec) !== null).length;
  }

  /** Schedules an iteration of the commit loop. Call it when a reconciler's desired state changes. */
  wake(): void {
    this.#loop.schedule();
  }

  #wakeAt(): number | null {
    const wakeAt = Math.min(
      this.#dispatcher.wakeAt() ?? Number.POSITIVE_INFINITY,
      ...this.#reconcilers.map((one) => one.wakeAt()),
    );
    return Number.isFinite(wakeAt) ? wakeAt : null;
  }

  storeHealth(): StoreHealth {
    return this.#loop.health;
  }

  track(input: NodeInput): void {
    const { type } = input;
    // Handle heartbeats immediately instead of queueing them behind a commit.
    if (type === 'message' && !isMeasurement(input.message)) {
      this.#messages.push(this.#checked(input));
      return this.#loop.schedule();
    }
    // The dispatcher ignores messages from a closed or replaced link, so handle them first.
    if (type === 'register' || type === 'disconnect' || type === 'remove') this.#handleMessages();
    this.#input(input);
    if (type === 'register') this.#checkOrphans(input.nodeId).catch(this.#onError);
  }

  #checked(input: Extract<NodeInput, { type: 'message' }>): NodeInput {
    const { message, nodeId } = input;
    if (message.message_type !== 'task_result') return input;
    return { ...input, message: { ...message, data: this.#checkResult(message.data, nodeId) } };
  }

  /** Looks up a node's possible orphans in the store, and requests their details from the node. */
  async #checkOrphans(nodeId: string): Promise<void> {
    const orphans = () => [...(this.dispatcher.node(nodeId)?.orphans.values() ?? [])];
    for (const { ref } of orphans()) {
      const isStored = (await this.#store.task(ref.task_id)) !== undefined;
      if (this.#loop.isStopped) return;
      const hasTaskEnded = isStored && this.dispatcher.task(ref.task_id) === undefined;
      this.#input({ type: 'orphan_checked', nodeId, ref, hasTaskEnded });
    }
    if (orphans().length === 0) return;
    // An untrusted node rejects the request. Its orphans are listed without details.
    const listed = await this.#links.request(nodeId, 'attempt_list_request', {}).catch(() => null);
    if (listed) this.#input({ type: 'orphans_described', nodeId, attempts: listed.attempts });
  }

  /** The attempts that nodes run but that the store has no record of. */
  orphans(): readonly NodeOrphan[] {
    return [...this.dispatcher.nodes()].flatMap((node) =>
      [...node.orphans.values()].flatMap((orphan) =>
        orphan.isConfirmed ? [{ node, orphan }] : [],
      ),
    );
  }

  /** Sends SIGTERM to an orphan, which stays listed until its node reports that it has ended. */
  stopOrphan({ node, orphan }: NodeOrphan): void {
    this.#input({ type: 'stop_orphan', nodeId: node.id, ref: orphan.ref });
  }

  /** Returns the resources that accounts have used since the last call. */
  meterUsage(): readonly UsageRow[] {
    return this.#dispatcher.meterUsage(this.#moment());
  }

  /** Rebuilds the estimates of run time and memory from the newest completed tasks. */
  async restoreRunHistory(): Promise<void> {
    const pageSize = 100;
    for (let offset = historyTasksMax - pageSize; offset >= 0; offset -= pageSize) {
      const { items } = await this.#store.tasks(
        { states: ['completed'] },
        { offset, limit: pageSize },
      );
      for (const task of items.toReversed()) this.#dispatcher.learnFrom(task);
    }
  }

  /** Completes a task that has `reuse` with the result of `earlier`, or lets it run if that is null. */
  finishLookup(taskId: string, earlier: TaskRecord | null): void {
    this.#input({ type: 'lookup', taskId, earlier });
  }

  /** Retries the placement of tasks, after a volume has been unlocked or moved. */
  volumesChanged(): void {
    this.#input({ type: 'volumes' });
  }

  /** Replaces the per-account limits that admins have set. */
  setAccountLimits(granted: ReadonlyMap<string, AccountLimits>): void {
    this.#input({ type: 'limits', limits: granted });
  }

  setElasticCapacity(capacity: ElasticCapacity): void {
    this.#dispatcher.elasticCapacity = capacity;
  }

  /** Replaces the cluster's policies. Null means that there are none. */
  setPolicy(policy: ClusterPolicy | null): void {
    this.#haveNodesChanged = true;
    this.#input({ type: 'policy', policy });
  }

  /** The number of unfinished tasks that an enforced `admit` rule rejects. */
  countRejectedByPolicy(): number {
    return this.dispatcher.countRejectedByPolicy();
  }

  /** Throws RESOURCE_EXHAUSTED if the queue has no capacity for `count` tasks with this spec. */
  checkCapacity(owner: string, spec: TaskSpec, count = 1): void {
    const specs = Array.from({ length: count }, () => spec);
    checkQueueCapacity(this.dispatcher, this.#capacity, owner, specs);
  }

  #moment(): Moment {
    return { nowMs: this.#clock.now(), wallMs: this.#clock.wallNow() };
  }

  #input(input: DispatcherInput): void {
    this.#handle(input);
    this.#loop.schedule();
  }

  #handle(input: DispatcherInput): void {
    const moment = this.#moment();
    this.compensateForStall(moment);
    this.#observe(this.#dispatcher.handle(moment, input));
    const isMeasured =
      input.type === 'ping' ||
      input.type === 'signed_state' ||
      (input.type === 'message' && isMeasurement(input.message));
    if (!isMeasured) this.#version += 1;
    // A registration counts as a change, because it can change the node's gateway port. The service
    // routes contain that port, so they must be rebuilt.
    if (input.type === 'enrolled' || input.type === 'register') this.#haveNodesChanged = true;
  }

  /** Notes the changes for the reconcilers, and reports those of nodes. */
  #observe(events: readonly ImmediateEvent[]): void {
    for (const event of events) {
      if (event.type === 'group_changed') {
        this.#changedGroups[event.group.kind].add(event.group.id);
        continue;
      }
      this.#haveNodesChanged = true;
      this.#version += 1;
      this.#emitEvents(nodeEvents(event.change));
    }
  }

  /** Handles queued node messages in order. */
  #handleMessages(countMax = this.#messages.length): void {
    for (const message of this.#messages.splice(0, countMax)) {
      try {
        this.#handle(message);
      } catch (error) {
        // One node's bad message must not discard the messages of other nodes.
        this.#onError(error);
      }
    }
  }

  compensateForStall(moment = this.#moment()): void {
    const ms = this.#loop.stalledMs(moment.nowMs);
    if (ms > 0) this.#observe(this.#dispatcher.handle(moment, { type: 'stalled', ms }));
  }

  /** Whether the node is a member of the cluster, even if it is offline. */
  hasNode(nodeId: string): boolean {
    return this.#nodes.record(nodeId) !== undefined;
  }

  /** Resolves once all work that is due has been decided and committed. Rejects like `submit`. */
  async flush(): Promise<void> {
    await this.#inputDurably({ type: 'tick' });
  }

  /** Resolves once this input and all earlier inputs are durable. */
  async #inputDurably(input: DispatcherInput): Promise<void> {
    await this.#loop.durable(() => this.#input(input));
  }

  #turn(): Turn {
    // Handle at least an eighth of a large backlog. Nodes resend results that stay unacknowledged
    // for too long, which would make the backlog grow.
    this.#handleMessages(Math.max(commitMessagesMax, this.#messages.length / 8));
    const reconciled = this.#reconcile();
    const undo = reconciled.map((step) => step.apply());
    const at = this.#moment();
    const batch = this.#dispatcher.drain(at);
    this.#observe(batch.immediateEvents);
    const derived = [
      ...(this.#volumes?.stepsForPlacedTasks([...batch.inserts, ...batch.updates]) ?? []),
      ...this.#reconcilers.flatMap((one) => one.stepsForBatch?.(at, batch) ?? []),
    ];
    undo.push(...derived.map((step) => step.apply()));
    const steps = [...reconciled, ...derived];
    this.#sendAll(batch.immediateSends);
    this.#results.lookUp(batch.lookups);
    const writes = [
      ...writesOf(batch),
      ...steps.map(({ write }) => write),
      ...this.#results.entriesFor(batch.updates),
    ];
    if (writes.length > 0) this.#version += 1;
    return {
      writes,
      hasMoreInput: this.#messages.length > 0,
      release: () => this.#release(batch),
      rollBack: () => {
        this.#observe(this.#dispatcher.requeueBatch(batch));
        for (const takeBack of undo.toReversed()) takeBack();
        this.#haveNodesChanged = true;
        this.#version += 1;
      },
    };
  }

  /**
   * Runs the reconcilers, and submits and cancels the tasks that they request. Returns the other
   * store changes that they request.
   */
  #reconcile(): readonly Step[] {
    const at = this.#moment();
    const haveNodesChanged = this.#haveNodesChanged;
    this.#haveNodesChanged = false;
    const changedGroups = this.#changedGroups;
    this.#changedGroups = noChangedGroups();
    const slotBudget = new QueueSlotBudget(this.dispatcher, this.#capacity);
    const changed = { haveNodesChanged, changedGroups, slotBudget };
    const handle = (input: DispatcherInput) => this.#observe(this.#dispatcher.handle(at, input));
    return this.#reconcilers.flatMap((one) => {
      const {
        start,
        stop,
        steps,
        ended = [],
        gates = [],
        vacancies = [],
      } = one.reconcile(at, this.dispatcher, changed);
      for (const group of ended) handle({ type: 'ended', ...group });
      for (const gate of gates) handle({ type: 'gate', ...gate });
      for (const service of vacancies) handle({ type: 'vacancies', ...service });
      for (const task of stop) handle({ type: 'cancel', ...task });
      const tasks = start.map((task) => this.#factory.create(task));
      if (tasks.length > 0) handle({ type: 'submit', tasks });
      for (const [position, { id: taskId }] of tasks.entries()) {
        const reason = start[position]?.failure;
        if (reason !== undefined) handle({ type: 'fail', taskId, reason });
      }
      return steps;
    });
  }

  #release(batch: Batch): void {
    this.#sendAll(batch.sends);
    this.#reportFinishedDependencies(batch.inserts).catch(this.#onError);
    this.#announcer.announce(batch);
  }

  #sendAll(sends: readonly Send[]): void {
    for (const send of sends) {
      const open = this.#links.get(send.nodeId);
      if (open?.id === send.session && this.#dispatcher.isCurrent(send))
        open.send(this.#withRequestId(send.draft));
    }
  }

  #withRequestId(draft: Send['draft']): Send['draft'] {
    if (draft.message_type !== 'task_cancel') return draft;
    const id = this.#announcer.cancelRequestOf(draft.data.task_id);
    return id === undefined ? draft : { ...draft, data: { ...draft.data, request_id: id } };
  }
}

function raise(error: unknown): never {
  throw toMusterError(error);
}

function noSuchTask(id: string): MusterError {
  return new MusterError('NOT_FOUND', 'there is no such task', {
    details: id,
    suggestion: 'list tasks with `muster tasks list`',
  });
}

/** The store writes for a batch, which belong in one commit. */
function writesOf(batch: Batch): Write[] {
  const writes: Write[] = [];
  for (const task of batch.inserts) writes.push({ kind: 'task.insert', task });
  for (const task of batch.updates) writes.push({ kind: 'task.update', task });
  for (const attempt of batch.attempts) writes.push({ kind: 'attempt.put', attempt });
  return writes;
}

/** Whether the message carries periodic node metrics. */
function isMeasurement({ message_type: type }: LinkMessage): boolean {
  return type === 'heartbeat' || type === 'metrics';
}
