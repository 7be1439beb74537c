import { MusterError } from '../../../lib/errors.ts';
import { Heap } from '../../../lib/heap.ts';
import { limits } from '../../../lib/limits.ts';
import { type AttemptOutcome, lastWords, type Readiness, withoutTails } from '../outcome.ts';
import { type Demand, demandKey, demandOf } from '../placement/demand.ts';
import type { TaskRecord } from '../records.ts';
import type { TaskSpec } from '../spec.ts';
import { isTerminal, mayBecome, type TaskState } from '../states.ts';
import type { Moment, Timing } from '../timing.ts';
import { type AttemptEnd, afterAttempt, backOffMsMax } from './after-attempt.ts';
import { Dependents } from './dependencies.ts';
import type { Fall } from './fleet-node.ts';
import type { AttemptRef, Batch, Outbox } from './outbox.ts';
import { type Decisions, ReadyQueue, type ReadyTask } from './ready-queue.ts';

/** Characters of JSON for which a task takes one place in the queue. */
const placeLength = 4096;
/** Where it may run is kept as tests, which take so much more than their text. */
const whereFactor = 100;

/** All that is not finished is held in memory: what asks for much takes the places of several tasks. */
function placesOf(spec: TaskSpec): number {
  const where = spec.requirements?.node ?? '';
  return Math.ceil((JSON.stringify(spec).length + where.length * whereFactor) / placeLength);
}

/** Places of a queue. */
export interface QueueRoom {
  readonly all: number;
  /** So many one owner may have. */
  readonly own: number;
}

/** What is not finished takes a quarter of this memory at most. */
export function roomIn(memoryBytes: number): QueueRoom {
  const share = Math.min(1, memoryBytes / 4 / placeLength / limits.activeTasksMax);
  const of = (places: number) => Math.floor(share * places);
  return { all: of(limits.activeTasksMax), own: of(limits.ownActiveTasksMax) };
}

/** A task that is not finished, with what only the dispatcher needs of it. */
export class ActiveTask implements ReadyTask {
  readonly record: TaskRecord;
  readonly order: number;
  readonly account: string;
  demand: Demand;
  demandKey: string;
  /** In the queue. */
  readonly places: number;
  /** Is it in the store yet? */
  isStored: boolean;
  /** When it said last how far it is. */
  saidMs = Number.NEGATIVE_INFINITY;
  /** What its node says of the current attempt, when others use it. */
  readiness: Readiness | null = null;
  /** How the attempt before the current one ended, for people; null: nobody here has seen one. */
  endedBefore: string | null = null;
  /** Ids of what it runs after and has not ended; absent: it runs after nothing. */
  waitsFor?: Set<string>;
  /** Nodes that fell silent right after it began there, one after the other. */
  falls: readonly Fall[] = [];

  /**
   * @param order see `ReadyTask`
   * @param account who stands behind its owner, which may be a key
   */
  constructor(record: TaskRecord, isStored: boolean, order = 0, account = record.owner) {
    this.record = record;
    this.order = order;
    this.account = account;
    const { group } = record;
    // Replicas keep away from each other, unless they are packed; others only where that is asked for.
    const { placement } = record.spec;
    const isApart = placement === undefined ? group?.index === undefined : placement === 'spread';
    const apart = isApart ? group?.id : null;
    this.demand = demandOf(record.spec, apart, account);
    this.demandKey = demandKey(this.demand, record.priority);
    this.places = placesOf(record.spec);
    this.isStored = isStored;
  }

  get id(): string {
    return this.record.id;
  }

  /** Its current attempt, as messages name it. */
  get ref(): AttemptRef {
    return { task_id: this.record.id, attempt: this.record.attempt };
  }

  get priority(): number {
    return this.record.priority;
  }

  get isReady(): boolean {
    return this.record.state === 'queued';
  }

  /** Does it do what it is for? Who listens nowhere does so when it runs. */
  get isServing(): boolean {
    const { state, spec } = this.record;
    return state === 'running' && (spec.ports === undefined || this.readiness?.is_ready === true);
  }

  /** Does a node hold its current attempt? */
  get isPlaced(): boolean {
    return this.record.state === 'assigned' || this.record.state === 'running';
  }
}

/** Nodes look for progress a little less often. */
const progressMsMin = 4000;
/** Of what a task runs after, so many are named. */
const namedMax = 5;
/** An attempt that ran for so long makes good for earlier losses. */
const settledMs = 600_000;

/** Who stands behind the owner of a task: `user:ann` behind `key:anns-laptop`. */
export type AccountOf = (owner: string) => string;

/** Every unfinished task, and its steps from one state to the next. What changed is in the outbox. */
export class ActiveTasks {
  readonly #timing: Timing;
  readonly #outbox: Outbox;
  readonly #tasks = new Map<string, ActiveTask>();
  readonly #placesByOwner = new Map<string, number>();
  readonly #ready = new ReadyQueue<ActiveTask>();
  readonly #delayed = new DelayedTasks();
  readonly #dependents = new Dependents();
  readonly #groups = new Map<string, Set<ActiveTask>>();
  readonly #accountOf: AccountOf;
  #changedGroups = new Set<string>();
  #count = 0;
  #places = 0;

  constructor(timing: Timing, outbox: Outbox, accountOf: AccountOf) {
    this.#timing = timing;
    this.#outbox = outbox;
    this.#accountOf = accountOf;
  }

  get size(): number {
    return this.#tasks.size;
  }

  /** In the queue, which all of them take together. */
  get places(): number {
    return this.#places;
  }

  placesTakenBy(owner: string): number {
    return this.#placesByOwner.get(owner) ?? 0;
  }

  get(taskId: string): ActiveTask | undefined {
    return this.#tasks.get(taskId);
  }

  values(): MapIterator<ActiveTask> {
    return this.#tasks.values();
  }

  /** Those of a group that have not ended. */
  membersOf(groupId: string): Iterable<ActiveTask> {
    return this.#groups.get(groupId) ?? [];
  }

  /** Groups of which a member has changed since this was asked last. */
  takeChangedGroups(): ReadonlySet<string> {
    const changed = this.#changedGroups;
    this.#changedGroups = new Set();
    return changed;
  }

  /** When a task's back-off ends next, on the monotonic clock; Infinity: none backs off. */
  get nextMs(): number {
    return this.#delayed.nextMs;
  }

  /** Takes up what the store holds. */
  restore(at: Moment, record: TaskRecord): ActiveTask {
    const task = this.#make({ ...record }, true);
    if (record.attempt > 0 && record.notBefore !== null) {
      const latest = at.wallMs + backOffMsMax(record, this.#timing);
      task.record.notBefore = Math.min(record.notBefore, latest);
    }
    if (!task.isPlaced) this.#wait(at, task);
    return task;
  }

  submit(at: Moment, records: readonly TaskRecord[]): void {
    const tasks = records.map((record) => this.#make(record, false));
    for (const task of tasks) {
      const { record } = task;
      // All are there now, in whatever order they came.
      if (record.spec.after) record.reason = this.#runsAfter(Object.keys(record.spec.after));
      this.#outbox.changed(task);
      this.#wait(at, task);
    }
  }

  #runsAfter(ids: readonly string[]): string {
    const names = ids.slice(0, namedMax).map((id) => this.get(id)?.record.spec.name ?? id);
    const others = ids.length - names.length;
    return `it runs after ${names.join(', ')}${others > 0 ? ` and ${others} more` : ''}`;
  }

  /** For a node, for others, or for its time. */
  #wait(at: Moment, task: ActiveTask): void {
    const { attempt, spec } = task.record;
    if (task.isReady) this.#ready.push(task);
    else if (attempt === 0 && spec.after !== undefined) this.#dependents.add(task);
    else this.#delay(at, task);
  }

  /** What others may run after has ended. */
  ended(id: string, state: TaskState, name = id): void {
    this.#dependents.ended(id, state, name);
  }

  /** Queues what waits for no other task any more. Was there anything? */
  releaseDependents(at: Moment): boolean {
    let isAny = false;
    for (const [task, failure] of this.#dependents.released()) {
      if (failure !== null) {
        this.cancelled(at, task, failure);
        continue;
      }
      // Its time may not have come yet.
      this.#delay(at, task);
      isAny = true;
    }
    return isAny && this.queueDelayed(at);
  }

  /** As if it had never been submitted. */
  forget(task: ActiveTask): void {
    task.record.state = 'cancelled';
    this.#ready.left(task);
    this.ended(task.id, 'cancelled', task.record.spec.name);
    this.#delete(task);
  }

  #make(record: TaskRecord, isStored: boolean): ActiveTask {
    const task = new ActiveTask(record, isStored, this.#count++, this.#accountOf(record.owner));
    this.#add(task);
    return task;
  }

  #add(task: ActiveTask): void {
    this.#tasks.set(task.id, task);
    const { group, owner } = task.record;
    this.#places += task.places;
    this.#placesByOwner.set(owner, this.placesTakenBy(owner) + task.places);
    if (group === null) return;
    const members = this.#groups.get(group.id) ?? new Set();
    this.#groups.set(group.id, members.add(task));
    this.#changedGroups.add(group.id);
  }

  #delete(task: ActiveTask): void {
    if (!this.#tasks.delete(task.id)) return;
    const { group, owner } = task.record;
    const left = this.placesTakenBy(owner) - task.places;
    this.#places -= task.places;
    if (left > 0) this.#placesByOwner.set(owner, left);
    else this.#placesByOwner.delete(owner);
    if (group === null) return;
    const members = this.#groups.get(group.id);
    members?.delete(task);
    if (members?.size === 0) this.#groups.delete(group.id);
    this.#changedGroups.add(group.id);
  }

  /** The batch could not be stored: its changes go out again with the next. */
  undrain(batch: Batch): void {
    this.#outbox.undrain(
      batch,
      (record) => this.#tasks.get(record.id) ?? new ActiveTask({ ...record }, true),
    );
  }

  /** See `ReadyQueue.assignAll`. */
  assignAll<Node extends object>(by: Decisions<ActiveTask, Node>): void {
    this.#ready.assignAll(by);
  }

  assigned(at: Moment, task: ActiveTask, nodeId: string): void {
    const { record } = task;
    task.endedBefore = record.reason ?? (record.outcome && lastWords(record.outcome));
    this.#become(at.wallMs, task, 'assigned', null);
    record.attempt += 1;
    record.nodeId = nodeId;
    record.assignedAt = at.wallMs;
    record.startedAt = null;
    record.outcome = null;
    task.readiness = null;
  }

  /** Its node says what its start is waiting for, or how far it is. */
  isAt({ nowMs }: Moment, task: ActiveTask, reason: string): void {
    const { state } = task.record;
    // Each is stored: a node that says more than ours do is not heard.
    if (state === 'running' && nowMs - task.saidMs < progressMsMin) return;
    if (state === 'running') task.saidMs = nowMs;
    if (state === 'assigned' || state === 'running') this.#explain(task, reason);
  }

  /** @param reason why it stands still; null: it does not */
  started(at: Moment, task: ActiveTask, reason: string | null): void {
    if (task.record.state !== 'assigned') return;
    this.#become(at.wallMs, task, 'running', reason);
    task.record.startedAt = at.wallMs;
  }

  /** Its node has asked it whether it can be used. */
  observed(task: ActiveTask, readiness: Readiness): void {
    task.readiness = readiness;
    const reason = readiness.is_ready ? null : (readiness.reason ?? null);
    if (task.record.state === 'running') this.#explain(task, reason);
    const { group } = task.record;
    if (group !== null) this.#changedGroups.add(group.id);
  }

  #explain(task: ActiveTask, reason: string | null): void {
    if (task.record.reason === reason) return;
    task.record.reason = reason;
    this.#outbox.changed(task);
  }

  /** Ends one that no node holds. */
  cancelled(at: Moment, task: ActiveTask, reason: string): void {
    this.#become(at.wallMs, task, 'cancelled', reason);
    this.#ready.left(task);
  }

  /** The current attempt is over: into history with it, and the task to its next state. */
  endAttempt(
    at: Moment,
    task: ActiveTask,
    state: AttemptEnd,
    reason: string | null,
    outcome: AttemptOutcome | null,
  ): void {
    const { record } = task;
    const assignedAt = record.assignedAt ?? record.createdAt;
    if (outcome && record.startedAt === null) {
      // By this controller's clock, and in whole ms whatever the node measures in.
      const startedAt = Math.round(at.wallMs - outcome.execution_ms);
      record.startedAt = Math.max(assignedAt, startedAt);
    }
    const endedAt = outcome ? endOf(record, outcome, at) : at.wallMs;
    record.outcome = outcome;
    // It went well for long: what was before says nothing about what comes.
    if (endedAt - (record.startedAt ?? endedAt) >= settledMs) {
      record.losses = 0;
      if (record.spec.lifetime === 'service') record.retries = 0;
    }
    const next = afterAttempt(record, state, reason, this.#timing, felledIn(task.falls, at));
    record.retries = next.retries;
    record.losses = next.losses;
    this.#become(endedAt, task, next.state, next.reason);
    // See `completingAttempt`.
    if (next.state === 'completed') return;
    if (next.state === 'queued') this.#ready.push(task);
    if (next.state === 'pending') {
      record.notBefore = at.wallMs + next.delayMs;
      this.#delay(at, task);
    }
    this.#outbox.ended({
      taskId: task.id,
      attempt: record.attempt,
      nodeId: record.nodeId ?? '',
      state,
      reason,
      assignedAt,
      startedAt: record.startedAt,
      endedAt,
      // The last attempt's output stands in the task.
      outcome: outcome && isTerminal(record.state) ? withoutTails(outcome) : outcome,
    });
    // One that runs again is in memory until then, without what is in its history. Services show last words.
    if (outcome && !isTerminal(record.state) && record.spec.lifetime !== 'service') {
      const { outputs: _outputs, ...facts } = withoutTails(outcome);
      record.outcome = facts;
    }
  }

  /** Queues what has backed off long enough. Was there anything? */
  queueDelayed(at: Moment): boolean {
    let isAny = false;
    for (const task of this.#delayed.due(at.nowMs)) {
      const { attempt, notBefore } = task.record;
      // A back-off is over by the monotonic clock; a time that people name, when it is that time.
      if (attempt === 0 && (notBefore ?? 0) > at.wallMs) {
        this.#delay(at, task);
        continue;
      }
      task.record.notBefore = null;
      this.#become(at.wallMs, task, 'queued', attempt === 0 ? null : task.record.reason);
      this.#ready.push(task);
      isAny = true;
    }
    return isAny;
  }

  /** @param sinceMs wall-clock ms: when it came to that */
  #become(sinceMs: number, task: ActiveTask, state: TaskState, reason: string | null): void {
    const { record } = task;
    if (!mayBecome(record.state, state)) {
      throw new Error(`task ${record.id} may not go from ${record.state} to ${state}`);
    }
    record.state = state;
    record.reason = reason;
    this.#outbox.changed(task);
    if (record.group !== null) this.#changedGroups.add(record.group.id);
    if (!isTerminal(state)) return;
    record.endedAt = sinceMs;
    record.notBefore = null;
    this.ended(task.id, state, record.spec.name);
    this.#delete(task);
  }

  #delay(at: Moment, task: ActiveTask): void {
    const waitMs = Math.max(0, (task.record.notBefore ?? at.wallMs) - at.wallMs);
    this.#delayed.add(at.nowMs + Math.min(waitMs, this.#timing.retryDelayMaxMs), task);
  }
}

/** By this controller's clock; the news may have come much later, when link or daemon were away. */
function endOf({ startedAt }: TaskRecord, outcome: AttemptOutcome, { wallMs }: Moment): number {
  return Math.min(wallMs, Math.round((startedAt ?? wallMs) + outcome.execution_ms));
}

/** Tasks that back off, in the order in which they are due. Those that were cancelled drop out. */
class DelayedTasks {
  readonly #entries = new Heap<{ readonly dueMs: number; readonly task: ActiveTask }>(
    (a, b) => a.dueMs < b.dueMs,
    ({ task }) => isDelayed(task),
  );

  /** When the next one is due; Infinity: none waits. */
  get nextMs(): number {
    return this.#entries.peek()?.dueMs ?? Number.POSITIVE_INFINITY;
  }

  add(dueMs: number, task: ActiveTask): void {
    this.#entries.push({ dueMs, task });
  }

  /** Takes out what is due. */
  *due(nowMs: number): Generator<ActiveTask> {
    for (let head = this.#entries.peek(); head; head = this.#entries.peek()) {
      if (head.dueMs > nowMs) return;
      this.#entries.pop();
      if (isDelayed(head.task)) yield head.task;
    }
  }
}

/**
 * Names of nodes that died, or are given up: others have only lost their connection, and work that is soon
 * replaced is lost by that alone.
 */
function felledIn(falls: readonly Fall[], { nowMs }: Moment): readonly string[] {
  if (falls.length === 0) return [];
  const died = falls.filter(({ node, boot }) => {
    return node.registration?.boot !== boot || node.liveness(nowMs).state === 'offline';
  });
  return [...new Map(died.map(({ node, boot }) => [`${node.id} ${boot}`, node.name])).values()];
}

function isDelayed(task: ActiveTask): boolean {
  return task.record.state === 'pending';
}

interface Places {
  readonly placesTaken: number;
  placesTakenBy(owner: string): number;
}

/**
 * Places of the queue for what services, groups and schedules start. Nobody is refused by that, so that it is
 * shared out here, among all that start something in one turn.
 */
export class PlacesLeft {
  readonly #tasks: Places;
  readonly #room: QueueRoom;
  #given = 0;
  readonly #givenTo = new Map<string, number>();

  constructor(tasks: Places, room: QueueRoom) {
    this.#tasks = tasks;
    this.#room = room;
  }

  /**
   * How many of so many such tasks may start.
   * @param share more than 1: there are some for it when submissions have taken all
   */
  take(owner: string, spec: TaskSpec, wanted: number, share = 1): number {
    const givenBefore = this.#givenTo.get(owner) ?? 0;
    const own = this.#tasks.placesTakenBy(owner) + givenBefore;
    const all = this.#tasks.placesTaken + this.#given;
    const each = placesOf(spec);
    const free = Math.min(share * this.#room.all - all, share * this.#room.own - own);
    const count = Math.max(0, Math.min(wanted, Math.floor(free / each)));
    this.#given += count * each;
    this.#givenTo.set(owner, givenBefore + count * each);
    return count;
  }
}

/** Throws RESOURCE_EXHAUSTED when the queue has no places for so much more. */
export function refuseTooMany(
  tasks: Places,
  { all: max, own: ownMax }: QueueRoom,
  owner: string,
  specs: readonly TaskSpec[],
): void {
  const { placesTaken: all } = tasks;
  const own = tasks.placesTakenBy(owner);
  const count = specs.reduce((sum, spec) => sum + placesOf(spec), 0);
  if (all + count <= max && own + count <= ownMax) return;
  const details =
    all + count > max ? `${all} of ${max} places` : `${own} of at most ${ownMax} places for you`;
  throw new MusterError('RESOURCE_EXHAUSTED', 'the queue is full', {
    details: `${details} are taken; each 4 KiB of what a task asks for take one`,
    suggestion: 'wait until some are done, cancel what is not needed, or send long data as files',
  });
}
