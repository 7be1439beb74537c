import type { Member } from '../../cluster/gossip/model/serf/serf-types.ts';
import type { NodeRecord } from '../../cluster/identity/model/node-record.ts';
import { nodeStatus } from '../../cluster/nodes/controller.ts';
import { gossipVerdicts } from '../../cluster/nodes/model/node-tags.ts';
import { formatDuration } from '../../lib/duration.ts';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { isGroupId, makeTaskId } from '../../lib/ids.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { RandomSource } from '../../lib/ports/random.ts';
import {
  type ClusterEvent,
  joinedEvent,
  nodeEvents,
  renamedEvent,
  taskEvent,
} from '../../observability/events/model/event-log.ts';
import type { DroppedEntries } from '../../platform/link/api.ts';
import { type LinkSession, Links } from '../../platform/link/controller/links.ts';
import {
  type DataOf,
  isMeasurement,
  type LinkMessage,
} from '../../platform/link/model/messages.ts';
import type { Step } from '../../platform/store/controller/collection.ts';
import { CommitLoop, type Turn } from '../../platform/store/controller/commit-loop.ts';
import type { Paged, Store, TaskFilter, TaskPage, Write } from '../../platform/store/ports.ts';
import type { Volumes } from '../../services/volumes/controller.ts';
import { priorityOf } from '../model/placement/demand.ts';
import { type Explanation, impossibleTask } from '../model/placement/explanation.ts';
import {
  type AttemptRecord,
  completingAttempt,
  newTask,
  type TaskGroup,
  type TaskRecord,
} from '../model/records.ts';
import {
  type AccountOf,
  PlacesLeft,
  type QueueRoom,
  refuseTooMany,
  roomIn,
} from '../model/scheduler/active-tasks.ts';
import { linked } from '../model/scheduler/dependencies.ts';
import { Dispatcher, type DispatcherInput } from '../model/scheduler/dispatcher.ts';
import type { AccountLimits } from '../model/scheduler/fair-share.ts';
import type { NodeStatus } from '../model/scheduler/fleet-node.ts';
import type { Batch, Send } from '../model/scheduler/outbox.ts';
import type { TaskSpec } from '../model/spec.ts';
import { isTerminal, type TaskState } from '../model/states.ts';
import type { Moment, Timing } from '../model/timing.ts';

/**
 * Messages of nodes that one commit holds. With all that wait in one, store and nodes would take turns
 * instead of working at the same time, and the event loop would stand still meanwhile.
 */
const commitMessagesMax = 256;

/** A daemon that is gone closes its link, unless its machine went down: then it is silent for so long. */
const otherDaemonHeartbeats = 2;

/** What can be read of the dispatcher. */
export type DispatcherView = Pick<
  Dispatcher,
  'activeTasks' | 'membersOf' | 'node' | 'nodes' | 'task' | 'explain' | 'plan' | 'nodesFor'
>;

export type CancelSignal = DataOf<'task_cancel'>['signal'];

export interface StoreHealth {
  readonly healthy: boolean;
  /** What is wrong, for people; null when healthy. */
  readonly message: string | null;
}

/** A task that is to be there besides those that people submit. */
export interface NewMember {
  readonly owner: string;
  readonly spec: TaskSpec;
  readonly group: TaskGroup;
}

/** What is decided about tasks in a turn, and is stored in the same commit. */
export interface ReconcileResult {
  readonly start: NewMember[];
  readonly stop: { readonly taskId: string; readonly reason: string }[];
  readonly steps: Step[];
  /** Groups that are over, for what runs after them; absent: none. */
  readonly ended?: readonly {
    readonly id: string;
    readonly state: TaskState;
    readonly name: string;
  }[];
}

/** Why it may be time to decide anew. */
export interface WhatChanged {
  /** A node has come, gone, or takes other work than before. */
  readonly isFleetChanged: boolean;
  /** Ids of groups of which a task has changed. */
  readonly changedGroups: ReadonlySet<string>;
  /** What may be started now. */
  readonly places: PlacesLeft;
}

/** Decides which tasks there should be. */
export interface Reconciler {
  reconcile(at: Moment, tasks: Dispatcher, changed: WhatChanged): ReconcileResult;
  /** What else is to be stored of how tasks have changed, in the same commit. */
  counted?(at: Moment, batch: Batch): readonly Step[];
  /** When it has to look again though nothing has changed, on the monotonic clock; Infinity: never. */
  wakeAt(): number;
}

/**
 * Drives the dispatcher: hands it what people and nodes say, and carries out what it decides once the loop
 * has stored that.
 */
export class Queue {
  readonly #store: Store;
  readonly #clock: Clock;
  readonly #random: RandomSource;
  readonly #dispatcher: Dispatcher;
  readonly #reconcilers: readonly Reconciler[];
  readonly #volumes: Volumes | null;
  #isFleetChanged = true;
  readonly #members = new Map<string, NodeRecord>();
  readonly links: Links;
  readonly #happened: (events: readonly ClusterEvent[]) => void;
  readonly #failed: (error: unknown) => void;
  readonly #watchers = new Map<string, Set<(task: TaskRecord) => void>>();
  readonly #loop: CommitLoop;
  /** What nodes have said of their work, and the dispatcher was not told yet. */
  #messages: DispatcherInput[] = [];
  #sequence: number;
  #fleetVersion = 0;
  readonly #room: QueueRoom;

  constructor(deps: {
    store: Store;
    clock: Clock;
    random: RandomSource;
    timing?: Timing;
    /** Absent: there are only the tasks that people submit. */
    reconcilers?: readonly Reconciler[];
    /** Absent: tasks have none. */
    volumes?: Volumes;
    /** Absent: every owner stands for themselves. */
    accountOf?: AccountOf;
    /** Of this machine; default: more than is needed. */
    memoryBytes?: number;
    /** Told what happened; absent: nobody listens. */
    happened?: (events: readonly ClusterEvent[]) => void;
    /** Told of a defect that cost one message or one turn; absent: it is thrown. */
    failed?: (error: unknown) => void;
    /** Tells the questions of this start to nodes from those of earlier ones. */
    boot?: string;
    /** Called when invalid entries are dropped from a list that a node sent. */
    onDropped?: (dropped: DroppedEntries) => void;
  }) {
    this.links = new Links({
      clock: deps.clock,
      boot: deps.boot ?? '',
      onDropped: deps.onDropped,
      nameOf: (nodeId) => this.#members.get(nodeId)?.name,
    });
    this.#happened = deps.happened ?? (() => {});
    this.#failed = deps.failed ?? raise;
    this.#store = deps.store;
    this.#clock = deps.clock;
    this.#random = deps.random;
    // Ids count in their first characters: those of this start are not to begin like those of the last.
    this.#sequence = deps.random.uint32() % 2 ** 20;
    this.#dispatcher = new Dispatcher(deps.timing, deps.volumes?.places, deps.accountOf);
    this.#reconcilers = deps.reconcilers ?? [];
    this.#room = roomIn(deps.memoryBytes ?? Number.POSITIVE_INFINITY);
    this.#volumes = deps.volumes ?? null;
    this.#loop = new CommitLoop({
      store: deps.store,
      clock: deps.clock,
      turn: () => this.#turn(),
      wakeAt: () => this.#wakeAt(),
      wake: () => this.#input({ type: 'tick' }),
      failed: this.#failed,
    });
  }

  /** Takes up what the store holds. The store must be open. */
  async start(): Promise<void> {
    const documents = await this.#store.documents('nodes');
    for (const { body } of documents) {
      // Only `enrolment` writes this collection.
      const record = body as NodeRecord;
      if (record.state === 'active') this.#members.set(record.id, record);
    }
    this.#dispatcher.restore(
      this.#moment(),
      [...this.#members.values()],
      await this.#store.activeTasks(),
    );
    this.#loop.start();
    await this.#tellEnded([...this.#dispatcher.activeTasks()]);
  }

  /** What these tasks run after may have ended before they came. */
  async #tellEnded(tasks: readonly Readonly<TaskRecord>[]): Promise<void> {
    const waiting = tasks.filter(({ state, attempt }) => state === 'pending' && attempt === 0);
    const ids = new Set(waiting.flatMap(({ spec }) => Object.keys(spec.after ?? {})));
    for (const id of ids) {
      if (isGroupId(id) || this.#dispatcher.task(id)) continue;
      // What is not in the history any more has ended well: else nobody would wait for it.
      const { state = 'completed', spec } = (await this.#store.task(id)) ?? {};
      this.#input({ type: 'ended', id, state, ...(spec?.name && { name: spec.name }) });
    }
  }

  /** Waits for the commit under way, then lets nothing more out. Idempotent; legal before start. */
  async stop(): Promise<void> {
    await this.#loop.stop();
  }

  /**
   * Resolves once all of them are on stable storage; all or none. Rejects with UNSATISFIABLE,
   * RESOURCE_EXHAUSTED (too many active tasks), STORAGE_FULL.
   * @param ids of the tasks, which must be new; without them they are made
   */
  async submit(
    owner: string,
    specs: readonly TaskSpec[],
    ids?: readonly string[],
  ): Promise<readonly TaskRecord[]> {
    refuseTooMany(this.#dispatcher, this.#room, owner, specs);
    for (const spec of specs) this.refuseImpossible(spec);
    const given = ids ?? specs.map(() => this.#newId(this.#clock.wallNow()));
    const tasks = linked(specs, given).map((spec, at) => this.#newTask({ owner, spec }, given[at]));
    await this.#stored({ type: 'submit', tasks });
    return tasks;
  }

  #newTask(of: Pick<NewMember, 'owner' | 'spec'> & Partial<NewMember>, id?: string): TaskRecord {
    const createdAt = this.#clock.wallNow();
    const priority = priorityOf(of.spec);
    return newTask({ ...of, id: id ?? this.#newId(createdAt), priority, createdAt });
  }

  /**
   * `reason` says who asked, for people; the signal is the first one sent, default SIGTERM. Rejects
   * with NOT_FOUND, CONFLICT (already terminal).
   */
  async cancel(id: string, reason: string, signal?: CancelSignal): Promise<TaskRecord> {
    const task = await this.task(id);
    if (!task) throw noSuchTask(id);
    if (isTerminal(task.state)) {
      throw new MusterError('CONFLICT', `the task is already ${task.state}`, {
        details: `task ${id}`,
        suggestion: 'a finished task never changes; run it again with: muster tasks retry',
      });
    }
    await this.#stored({
      type: 'cancel',
      taskId: id,
      reason,
      ...(signal === undefined ? {} : { signal }),
    });
    return (await this.task(id)) ?? task;
  }

  /** Memory first, then the store. */
  async task(id: string): Promise<TaskRecord | undefined> {
    const live = this.#dispatcher.task(id);
    return live ? { ...live } : this.#store.task(id);
  }

  tasks(filter: TaskFilter, page: TaskPage): Promise<Paged<TaskRecord>> {
    return this.#store.tasks(filter, page);
  }

  /** Hashes of the files that tasks need which have not ended. */
  neededFiles(): ReadonlySet<string> {
    const needed = new Set<string>();
    for (const { spec } of this.#dispatcher.activeTasks()) {
      for (const { sha256 } of spec.inputs ?? []) needed.add(sha256);
    }
    return needed;
  }

  /** Ended ones, oldest first; the facts of the current one stand in its task. */
  async attempts(task: TaskRecord): Promise<readonly AttemptRecord[]> {
    const stored = await this.#store.attempts(task.id);
    const last = completingAttempt(task);
    // Earlier versions have stored that one, too.
    return last && stored.at(-1)?.attempt !== last.attempt ? [...stored, last] : stored;
  }

  /** How many tasks are in each state (absent: 0). */
  counts(): Promise<Readonly<Partial<Record<TaskState, number>>>> {
    return this.#store.taskCounts();
  }

  /** Calls back at every change of the task, or of a task of the group. Returns how to stop. */
  watch(id: string, listener: (task: TaskRecord) => void): () => void {
    const listeners = this.#watchers.get(id) ?? new Set();
    listeners.add(listener);
    this.#watchers.set(id, listeners);
    return () => {
      listeners.delete(listener);
      if (listeners.size === 0) this.#watchers.delete(id);
    };
  }

  /** Rejects with NOT_FOUND. */
  async explain(id: string): Promise<Explanation> {
    const task = await this.task(id);
    if (!task) throw noSuchTask(id);
    const wallNow = this.#clock.wallNow();
    const explanation = this.#dispatcher.explain(wallNow, task.spec, task);
    if (task.state === 'queued') return explanation;
    const why = task.reason === null ? '' : `: ${task.reason}`;
    return {
      ...explanation,
      summary: `the task is ${task.state}${why}${backOffOf(task, wallNow)}`,
    };
  }

  /**
   * Grows when something happens that `nodes()` may show; what time alone changes, and
   * what is only measured, does not count.
   */
  get fleetVersion(): number {
    return this.#fleetVersion;
  }

  /** Every member, live. */
  nodes(): readonly NodeStatus[] {
    const moment = this.#moment();
    this.#excuseStall(moment);
    return [...this.#members.values()].map((record) => {
      const live = this.#dispatcher.node(record.id);
      return nodeStatus(record, live, this.addressOf(record.id) ?? null, moment.nowMs);
    });
  }

  /** Where others reach a node; undefined: that is not known. */
  addressOf(nodeId: string): string | undefined {
    const { registration } = this.#dispatcher.node(nodeId) ?? {};
    // What the node says of itself: behind a router its link comes from another address.
    const [claimed = this.#members.get(nodeId)?.addresses[0]] = registration?.addresses ?? [];
    return claimed ?? this.links.get(nodeId)?.address ?? undefined;
  }

  /** Every unfinished task, and every node, as they are just now. */
  get dispatcher(): DispatcherView {
    return this.#dispatcher;
  }

  /** Something other than tasks and nodes has changed that decides which tasks there should be. */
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
    const { problem } = this.#loop;
    if (problem === null) return { healthy: true, message: null };
    return { healthy: false, message: `${problem.message}: ${problem.details ?? ''}` };
  }

  /** A node joined, was removed, or its record changed: called once that is durable. */
  memberChanged(record: NodeRecord): void {
    this.#fleetVersion += 1;
    if (record.state === 'removed') {
      this.#takeMessages();
      this.#members.delete(record.id);
      this.links.close(record.id);
      return this.#input({ type: 'remove', nodeId: record.id });
    }
    const { name: formerName = record.name } = this.#members.get(record.id) ?? {};
    if (!this.#members.has(record.id)) this.#happened([joinedEvent(record)]);
    if (formerName !== record.name) {
      this.#happened([renamedEvent(record, formerName, this.#clock.wallNow())]);
    }
    this.#members.set(record.id, record);
    this.#input({ type: 'member', member: record });
  }

  /**
   * Where another daemon is that has the identity of this node too, and spoke just now; null: there is none.
   * Both would take each other's place without end, and tasks would begin again with each change.
   * @param boot of the one that opens a link
   */
  otherDaemon(nodeId: string, boot: string | undefined): string | null {
    const open = this.links.get(nodeId);
    const live = this.#dispatcher.node(nodeId);
    const known = live?.registration;
    if (!open || !live || !known?.boot || !boot || boot === known.boot) return null;
    const silentMs = this.#clock.now() - live.lastHeardMs;
    if (silentMs >= otherDaemonHeartbeats * known.heartbeat_ms) return null;
    // What it says of itself tells more: both may come from one address.
    return known.addresses[0] ?? open.address;
  }

  /** A node opened its link. False: it is no member, and the link should be closed. */
  register(nodeId: string, session: LinkSession, data: DataOf<'register'>): boolean {
    if (!this.#members.has(nodeId) || this.#loop.isStopped) return false;
    // Of a link that was overtaken by a newer one, even the registration comes too late.
    if (session.id < (this.#dispatcher.node(nodeId)?.lastSession ?? 0)) return false;
    this.#takeMessages();
    this.links.add(nodeId, session);
    this.#input({ type: 'register', nodeId, session: session.id, data });
    return true;
  }

  message(nodeId: string, sessionId: number, message: LinkMessage): void {
    const input: DispatcherInput = { type: 'message', nodeId, session: sessionId, message };
    // A sign of life waits for no commit.
    if (isMeasurement(message)) return this.#input(input);
    this.#messages.push(input);
    this.#loop.schedule();
  }

  disconnect(nodeId: string, sessionId: number): void {
    this.#takeMessages();
    this.links.forget(nodeId, sessionId);
    this.#input({ type: 'disconnect', nodeId, session: sessionId });
  }

  /** The beacons of these nodes arrive, and of no others. */
  beaconsHeard(nodeIds: ReadonlySet<string>): void {
    this.#input({ type: 'beacons', nodeIds });
  }

  /** What gossip says now, as the members of it. `ownName`: the node that listens. */
  gossipHeard(members: readonly Member[], ownName: string): void {
    const nameOf = (nodeId: string) => this.#members.get(nodeId)?.name;
    this.#input({ type: 'gossip', verdicts: gossipVerdicts(members, ownName, nameOf) });
  }

  /** What admins grant accounts from now on. */
  limit(granted: ReadonlyMap<string, AccountLimits>): void {
    this.#input({ type: 'limits', limits: granted });
  }

  /** Throws UNSATISFIABLE when no node could ever run this. */
  refuseImpossible(spec: TaskSpec): void {
    if (spec.queue_if_unsatisfiable) return;
    const refusal = this.#dispatcher.refusal(spec);
    if (refusal !== null) throw impossibleTask(refusal, spec.requirements?.node);
  }

  /** Throws RESOURCE_EXHAUSTED when the queue has no place for this. */
  refuseFull(owner: string, spec: TaskSpec): void {
    refuseTooMany(this.#dispatcher, this.#room, owner, [spec]);
  }

  #newId(wallMs: number): string {
    this.#sequence = (this.#sequence + 1) % 2 ** 20;
    return makeTaskId(wallMs, this.#sequence, this.#random.uint32() >>> 2);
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
    this.#excuseStall(moment);
    this.#dispatcher.handle(moment, input);
    const news = this.#dispatcher.takeNews();
    const isMeasured = input.type === 'message' && isMeasurement(input.message);
    if (news.length > 0 || !isMeasured) this.#fleetVersion += 1;
    if (news.length > 0 || input.type === 'member') this.#isFleetChanged = true;
    this.#happened(news.flatMap(nodeEvents));
  }

  /** In order; all of them before anything that ends what was said on a link. */
  #takeMessages(countMax = this.#messages.length): void {
    for (const message of this.#messages.splice(0, countMax)) {
      try {
        this.#handle(message);
      } catch (error) {
        // What one node said must not cost others their words.
        this.#failed(error);
      }
    }
  }

  /** A controller that stood still takes its own silence for nobody else's. */
  #excuseStall(moment: Moment): void {
    const ms = this.#loop.stalledMs(moment.nowMs);
    if (ms > 0) this.#dispatcher.handle(moment, { type: 'stalled', ms });
  }

  /** Resolves once all that is due now was decided upon, and is durable. Rejects as `submit`. */
  async decided(): Promise<void> {
    await this.#stored({ type: 'tick' });
  }

  /** Resolves once the input and all before it are durable. */
  async #stored(input: DispatcherInput): Promise<void> {
    await this.#loop.durable(() => this.#input(input));
  }

  #turn(): Turn {
    // Of a long backlog a part: a result that waits too long is sent again.
    this.#takeMessages(Math.max(commitMessagesMax, this.#messages.length / 8));
    const steered = this.#reconcile();
    const undo = steered.map((step) => step.apply());
    const at = this.#moment();
    const batch = this.#dispatcher.drain(at);
    const made = [
      ...(this.#volumes?.madeFor([...batch.inserts, ...batch.updates]) ?? []),
      ...this.#reconcilers.flatMap((one) => one.counted?.(at, batch) ?? []),
    ];
    undo.push(...made.map((step) => step.apply()));
    const steps = [...steered, ...made];
    this.#sendAll(batch.promptSends);
    const writes = [...writesOf(batch), ...steps.map(({ write }) => write)];
    if (writes.length > 0) this.#fleetVersion += 1;
    return {
      writes,
      isMoreToCome: this.#messages.length > 0,
      release: () => this.#release(batch),
      takeBack: () => {
        this.#dispatcher.undrain(batch);
        for (const takeBack of undo.toReversed()) takeBack();
        this.#isFleetChanged = true;
        this.#fleetVersion += 1;
      },
    };
  }

  /** Has tasks come and go that nobody submitted; returns what else is to be stored of that. */
  #reconcile(): readonly Step[] {
    if (this.#reconcilers.length === 0) return [];
    const at = this.#moment();
    const isFleetChanged = this.#isFleetChanged;
    this.#isFleetChanged = false;
    const changedGroups = this.#dispatcher.takeChangedGroups();
    const places = new PlacesLeft(this.#dispatcher, this.#room);
    const changed = { isFleetChanged, changedGroups, places };
    return this.#reconcilers.flatMap((one) => {
      const { start, stop, steps, ended = [] } = one.reconcile(at, this.#dispatcher, changed);
      for (const over of ended) this.#dispatcher.handle(at, { type: 'ended', ...over });
      for (const member of stop) this.#dispatcher.handle(at, { type: 'cancel', ...member });
      const tasks = start.map((member) => this.#newTask(member));
      if (tasks.length > 0) this.#dispatcher.handle(at, { type: 'submit', tasks });
      return steps;
    });
  }

  #release(batch: Batch): void {
    this.#sendAll(batch.sends);
    this.#tellEnded(batch.inserts).catch(this.#failed);
    const at = this.#clock.wallNow();
    const nodeOf = ({ nodeId }: TaskRecord) => this.#members.get(nodeId ?? '')?.name ?? null;
    this.#happened(batch.changed.map((task) => taskEvent(task, nodeOf(task), at)));
    if (this.#watchers.size === 0) return;
    for (const task of batch.changed) {
      for (const id of [task.id, task.group?.id ?? '']) {
        for (const listener of this.#watchers.get(id) ?? []) listener(task);
      }
    }
  }

  #sendAll(sends: readonly Send[]): void {
    for (const send of sends) {
      const open = this.links.get(send.nodeId);
      if (open?.id === send.session && this.#dispatcher.isCurrent(send)) open.send(send.draft);
    }
  }
}

function raise(error: unknown): never {
  throw toMusterError(error);
}

function noSuchTask(id: string): MusterError {
  return new MusterError('NOT_FOUND', 'there is no such task', {
    details: id,
    suggestion: 'see: muster tasks list',
  });
}

/** What of a batch is to be stored, in one commit. */
export function writesOf(batch: Batch): Write[] {
  const writes: Write[] = [];
  for (const task of batch.inserts) writes.push({ kind: 'task.insert', task });
  for (const task of batch.updates) writes.push({ kind: 'task.update', task });
  for (const attempt of batch.attempts) writes.push({ kind: 'attempt.put', attempt });
  return writes;
}

/** The end of a sentence about a task that waits between two attempts; else empty. */
function backOffOf({ state, attempt, notBefore }: TaskRecord, wallNow: number): string {
  if (state !== 'pending' || attempt === 0 || notBefore === null) return '';
  return `; attempt ${attempt} has ended, and the next is due in ${formatDuration(notBefore - wallNow)}`;
}
