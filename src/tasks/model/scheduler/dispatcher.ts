import type { GossipVerdict, NodeChange } from '../../../cluster/nodes/model/liveness.ts';
import type {
  DataOf,
  LinkMessage,
  OutgoingMessage,
} from '../../../platform/link/model/messages.ts';
import type { AttemptOutcome } from '../outcome.ts';
import { type Demand, demandOf } from '../placement/demand.ts';
import type { Explanation } from '../placement/explanation.ts';
import { couldEverFit, explain, nodesFor, place } from '../placement/place.ts';
import { VolumePlaces } from '../placement/volume-locations.ts';
import type { TaskRecord } from '../records.ts';
import type { TaskSpec } from '../spec.ts';
import type { TaskState } from '../states.ts';
import { defaultTiming, type Moment, type Timing } from '../timing.ts';
import { type AccountOf, type ActiveTask, ActiveTasks } from './active-tasks.ts';
import { type AttemptEnd, lossMs } from './after-attempt.ts';
import { type AccountLimits, Shares } from './fair-share.ts';
import { Fleet } from './fleet.ts';
import type { FleetNode, Member } from './fleet-node.ts';
import {
  type AttemptRef,
  ackDraft,
  assignDraft,
  type Batch,
  cancelDraft,
  Outbox,
  type Send,
  type Signal,
} from './outbox.ts';
import { Reservation } from './reservation.ts';
import { whyWaiting } from './wait-reason.ts';

/** What may happen to a controller. */
export type DispatcherInput =
  /** The tasks must be new, checked, and as `newTask` makes them. */
  | { readonly type: 'submit'; readonly tasks: readonly TaskRecord[] }
  | {
      readonly type: 'cancel';
      readonly taskId: string;
      readonly reason: string;
      readonly signal?: DataOf<'task_cancel'>['signal'];
    }
  /** What others run after had ended before they came: a task, or a group. */
  | {
      readonly type: 'ended';
      readonly id: string;
      readonly state: TaskState;
      /** What people call it; absent: its id. */
      readonly name?: string;
    }
  /** It joined, or what is on record of it has changed. */
  | { readonly type: 'member'; readonly member: Member }
  | { readonly type: 'remove'; readonly nodeId: string }
  /**
   * A link said who it is. Sessions are numbered as links are accepted: an older link of the node is
   * superseded, and what it says late, even its registration, does not count.
   */
  | {
      readonly type: 'register';
      readonly nodeId: string;
      readonly session: number;
      readonly data: DataOf<'register'>;
    }
  | {
      readonly type: 'message';
      readonly nodeId: string;
      readonly session: number;
      readonly message: LinkMessage;
    }
  | { readonly type: 'disconnect'; readonly nodeId: string; readonly session: number }
  /** What gossip says now, by node id; of the others it says nothing. */
  | { readonly type: 'gossip'; readonly verdicts: ReadonlyMap<string, GossipVerdict> }
  /** Nodes whose beacons arrive now. */
  | { readonly type: 'beacons'; readonly nodeIds: ReadonlySet<string> }
  /** What admins grant from now on, by account; all others are equal, and without bounds. */
  | { readonly type: 'limits'; readonly limits: ReadonlyMap<string, AccountLimits> }
  /** The controller stood still for so long and heard nobody: call it before anything else. */
  | { readonly type: 'stalled'; readonly ms: number }
  /** Time has passed: see `wakeAt`. */
  | { readonly type: 'tick' };

/**
 * The controller's machine: every unfinished task, every member, who runs what. It does no I/O: feed
 * it with `handle`, call it again at `wakeAt`, and carry out what `drain` gives, in order.
 */
export class Dispatcher {
  readonly #timing: Timing;
  readonly #outbox = new Outbox();
  readonly #tasks: ActiveTasks;
  readonly #fleet: Fleet;
  /** Has something changed that may let a waiting task be placed? */
  #isPlacementDue = false;
  readonly #shares = new Shares();
  readonly #kept: Reservation;
  readonly #accountOf: AccountOf;

  /** @param accountOf absent: every owner stands for themselves */
  constructor(
    timing: Timing = defaultTiming,
    volumes = new VolumePlaces(),
    accountOf: AccountOf = (owner) => owner,
  ) {
    this.#timing = timing;
    this.#accountOf = accountOf;
    this.#tasks = new ActiveTasks(timing, this.#outbox, accountOf);
    this.#kept = new Reservation((id) => this.#tasks.get(id), this.#shares);
    this.#fleet = new Fleet(timing, volumes, () => {
      this.#isPlacementDue = true;
    });
  }

  /**
   * Takes up what the store holds, once, before any input. Nothing counts as lost until the nodes had
   * time to return.
   */
  restore(at: Moment, members: readonly Member[], tasks: readonly TaskRecord[]): void {
    for (const member of members) this.#fleet.add(at, member, false);
    for (const record of tasks) {
      const task = this.#tasks.restore(at, record);
      if (task.isPlaced) this.#restorePlaced(at, task);
    }
    this.#isPlacementDue = true;
  }

  #restorePlaced(at: Moment, task: ActiveTask): void {
    const id = task.record.nodeId ?? '';
    let node = this.#fleet.get(id);
    if (!node) {
      // It was removed, but may still run this: `exclusive` work waits for its lease all the same.
      node = this.#fleet.add(at, { id, name: id, draining: true }, false);
      node.removed = true;
      this.#fleet.sweepBefore(at.nowMs);
    }
    this.#hold(node, task, null);
  }

  get activeCount(): number {
    return this.#tasks.size;
  }

  /** See `placesOf`. */
  get placesTaken(): number {
    return this.#tasks.places;
  }

  placesTakenBy(owner: string): number {
    return this.#tasks.placesTakenBy(owner);
  }

  /** The live record of an unfinished task. */
  task(taskId: string): Readonly<TaskRecord> | undefined {
    return this.#tasks.get(taskId)?.record;
  }

  activeTasks(): Iterable<Readonly<TaskRecord>> {
    return this.#tasks.values().map((task) => task.record);
  }

  /** Those of a group that have not ended. */
  membersOf(groupId: string): readonly Readonly<ActiveTask>[] {
    return [...this.#tasks.membersOf(groupId)];
  }

  /** Groups of which a member has changed since this was asked last. */
  takeChangedGroups(): ReadonlySet<string> {
    return this.#tasks.takeChangedGroups();
  }

  nodes(): Iterable<Readonly<FleetNode>> {
    return this.#fleet.values();
  }

  node(nodeId: string): Readonly<FleetNode> | undefined {
    return this.#fleet.get(nodeId);
  }

  /** Why no member could ever run this; null when one could, or when a member was not seen yet. */
  refusal(spec: TaskSpec): Explanation | null {
    const demand = demandOf(spec);
    if (couldEverFit(this.#fleet.values(), demand)) return null;
    const nodes = [...this.#fleet.values()];
    // Of a member that was not seen yet only the name is known.
    const mayYetFit = nodes.some(
      (node) => !node.isSeen && demand.where?.missing(node, false) === undefined,
    );
    return mayYetFit ? null : explain(nodes, demand);
  }

  /** The nodes that could run it now if they were empty. */
  nodesFor(spec: TaskSpec): readonly Readonly<FleetNode>[] {
    const online = [...this.#fleet.values()].filter((node) => node.online && !node.removed);
    return nodesFor(online, demandOf(spec));
  }

  /** @param task whose it is; without an id it is not submitted yet */
  explain(
    wallMs: number,
    spec: TaskSpec,
    task: Partial<Pick<TaskRecord, 'id' | 'owner'>> = {},
  ): Explanation {
    const account = this.#accountOf(task.owner ?? '');
    const known = {
      nodes: [...this.#fleet.values()],
      kept: this.#kept,
      bound: this.#shares.boundOf(account),
      taskOf: (id: string) => this.#tasks.get(id),
      wallMs,
    };
    return whyWaiting(known, demandOf(spec, null, account), task.id);
  }

  /** Where it would go if it were submitted now, and why not elsewhere; null: it would wait. */
  plan(
    wallMs: number,
    spec: TaskSpec,
    owner: string,
  ): Explanation & { readonly node: string | null } {
    const found = this.explain(wallMs, spec, { owner });
    const open = [...this.#fleet.values()].filter((_, index) => found.nodes[index]?.fits);
    return {
      ...found,
      node: place(open, demandOf(spec, null, this.#accountOf(owner)))?.name ?? null,
    };
  }

  handle(at: Moment, input: DispatcherInput): void {
    switch (input.type) {
      case 'submit':
        this.#tasks.submit(at, input.tasks);
        this.#isPlacementDue = true;
        return;
      case 'cancel':
        return this.#cancel(at, input.taskId, input.reason, input.signal ?? 'SIGTERM');
      case 'ended':
        return this.#tasks.ended(input.id, input.state, input.name);
      case 'member':
        this.#fleet.add(at, input.member, true);
        this.#isPlacementDue = true;
        return;
      case 'remove':
        return this.#remove(at, input.nodeId);
      case 'register':
        return this.#register(at, input.nodeId, input.session, input.data);
      case 'message':
        return this.#message(at, input.nodeId, input.session, input.message);
      case 'disconnect':
        return this.#disconnect(at, input.nodeId, input.session);
      case 'gossip':
        return this.#weigh(at, (node) => node.gossipSays(input.verdicts.get(node.id) ?? 'unknown'));
      case 'beacons':
        return this.#weigh(at, (node) => {
          node.beaconHeard = input.nodeIds.has(node.id);
        });
      case 'limits':
        this.#shares.limits = input.limits;
        this.#isPlacementDue = true;
        return;
      case 'stalled':
        return this.#fleet.forgive(input.ms);
      case 'tick':
        return this.#tick(at);
    }
  }

  /** How nodes have changed since this was asked last. */
  takeNews(): readonly NodeChange[] {
    return this.#fleet.takeNews();
  }

  /** When `tick` is due, on the monotonic clock; null: nothing waits for time. */
  wakeAt(): number | null {
    const wake = Math.min(this.#fleet.nextSweepMs, this.#tasks.nextMs);
    return Number.isFinite(wake) ? wake : null;
  }

  /** Places what can be placed, then gives out everything since the last drain. */
  drain(at: Moment): Batch {
    if (this.#tasks.releaseDependents(at)) this.#isPlacementDue = true;
    if (this.#isPlacementDue || this.#kept.isOver) {
      this.#isPlacementDue = false;
      if (this.#fleet.takeResized()) this.#shares.measure(this.#fleet.values());
      do this.#placeAll(at);
      while (this.#kept.isOver);
    }
    return this.#outbox.drain();
  }

  #placeAll(at: Moment): void {
    const { openings } = this.#fleet;
    const freed = this.#kept.review();
    if (freed) openings.add(freed);
    openings.measure();
    this.#tasks.assignAll({
      choose: (task, demand) => this.#place(at, task, demand),
      assign: (task, node) => {
        this.#assign(at, task, node);
        openings.asked();
      },
      shareOf: (account) => this.#shares.of(account),
      isWorthAsking: (waiting) =>
        (this.#kept.isVacant && waiting.againMs <= at.nowMs) || openings.mayTake(waiting),
    });
    openings.clear();
  }

  /** @returns where it goes; or when to ask again, even if nothing comes free */
  #place(at: Moment, task: ActiveTask, demand: Demand): FleetNode | number {
    if (this.#shares.boundOf(task.account) !== null) return 0;
    const mayUse = (node: FleetNode) => !this.#kept.isBarred(at, task, node);
    const node = this.#fleet.bestFor(task.demandKey, demand, mayUse);
    if (node !== null) return node;
    this.#fleet.openings.asked();
    const againMs = this.#kept.missed(at, task, this.#fleet.values());
    // Where volumes are changes without any news of a node.
    return demand.volumes.length > 0 ? 0 : againMs;
  }

  #hold(node: FleetNode, task: ActiveTask, sentMs: number | null): void {
    node.hold(task.id, task.demand, sentMs);
    this.#shares.hold(task.account, task.demand);
  }

  #free(node: FleetNode, task: ActiveTask): void {
    if (node.release(task.id, task.demand)) this.#shares.release(task.account, task.demand);
  }

  /**
   * May this still go out? While a batch was being stored its assignment may have been given up, and
   * perhaps be replaced already.
   */
  isCurrent({ nodeId, draft }: Send): boolean {
    if (draft.message_type !== 'task_assign') return true;
    return this.#current(nodeId, draft.data.task) !== undefined;
  }

  /**
   * The batch could not be stored. Its submissions never happened; everything else of it is given
   * out again by the next drain.
   */
  undrain(batch: Batch): void {
    for (const { id } of batch.inserts) {
      const task = this.#tasks.get(id);
      if (task) this.#forget(task);
    }
    this.#tasks.undrain(batch);
  }

  /** As if it had never been submitted. */
  #forget(task: ActiveTask): void {
    const node = task.record.nodeId === null ? undefined : this.#fleet.get(task.record.nodeId);
    if (node) this.#free(node, task);
    this.#tasks.forget(task);
    this.#isPlacementDue = true;
  }

  #assign(at: Moment, task: ActiveTask, node: FleetNode): void {
    this.#tasks.assigned(at, task, node.id);
    this.#hold(node, task, at.nowMs);
    this.#fleet.sweepBefore(at.nowMs + this.#timing.resendMs);
    this.#send(node, this.#assignment(task, node));
  }

  #assignment({ record, account }: ActiveTask, { gpus, leaseMs }: FleetNode): OutgoingMessage {
    return assignDraft(record, { leaseMs, account, gpus: gpus.reservations.of(record.id) });
  }

  #send(node: FleetNode, draft: OutgoingMessage): void {
    if (node.session !== null) this.#outbox.send({ nodeId: node.id, session: node.session, draft });
  }

  #cancel(at: Moment, taskId: string, reason: string, signal: Signal): void {
    const task = this.#tasks.get(taskId);
    if (!task) return;
    const { record } = task;
    if (!task.isPlaced) return this.#tasks.cancelled(at, task, reason);
    record.cancelReason ??= reason;
    this.#outbox.noted(task);
    const node = record.nodeId === null ? undefined : this.#fleet.get(record.nodeId);
    if (node) this.#send(node, cancelDraft(task.ref, signal));
    // It may have waited for its node without end; from now on it waits for the lease at most.
    this.#fleet.sweepBefore(at.nowMs);
  }

  /** Its certificate is void. What it ran is lost at once, but `exclusive` work only after its lease. */
  #remove(at: Moment, nodeId: string): void {
    const node = this.#fleet.get(nodeId);
    if (!node) return;
    node.removed = true;
    node.session = null;
    node.online = false;
    this.#sweep(at);
  }

  #register(at: Moment, nodeId: string, session: number, data: DataOf<'register'>): void {
    const node = this.#fleet.get(nodeId);
    if (!node || node.removed || session < node.lastSession) return;
    node.session = session;
    node.lastSession = session;
    const wentOn = data.boot !== undefined && node.registration?.boot === data.boot;
    node.register(data, this.#timing);
    if (data.lending) this.#fleet.lend(at, node, data.lending);
    this.#fleet.heard(at, node);
    const reported = new Map(data.attempts.map((attempt) => [attempt.task_id, attempt]));
    for (const taskId of [...node.tasks.keys()]) {
      const task = this.#tasks.get(taskId);
      if (!task) continue;
      if (reported.get(taskId)?.attempt !== task.record.attempt) {
        // It never heard of it: the assignment came by the link of before, which it no longer reads.
        if (wentOn && node.tasks.get(taskId) !== null && task.record.cancelReason === null) {
          node.tasks.set(taskId, at.nowMs);
          this.#send(node, this.#assignment(task, node));
        } else this.#endAttempt(at, task, 'lost', 'its node came back without it', null);
      } else if (task.record.cancelReason !== null) {
        this.#send(node, cancelDraft(task.ref, 'SIGTERM'));
      }
    }
    for (const attempt of data.attempts) {
      const task = this.#current(nodeId, attempt);
      if (!task) {
        this.#send(node, cancelDraft(attempt, 'SIGKILL', true));
        continue;
      }
      node.tasks.set(task.id, null);
      node.holdGpus(task.id, task.demand, attempt.gpus ?? []);
      // The news of its start may have been lost with an earlier link.
      if (attempt.state === 'running') this.#started(at, task);
      if (attempt.readiness) this.#tasks.observed(task, attempt.readiness);
    }
    this.#sayPaused(node);
    this.#isPlacementDue = true;
  }

  /** The task, when this is its current attempt and this node holds it. */
  #current(nodeId: string, ref: AttemptRef): ActiveTask | undefined {
    const task = this.#tasks.get(ref.task_id);
    const isCurrent =
      task?.isPlaced && task.record.nodeId === nodeId && task.record.attempt === ref.attempt;
    return isCurrent ? task : undefined;
  }

  #message(at: Moment, nodeId: string, session: number, message: LinkMessage): void {
    const node = this.#fleet.get(nodeId);
    if (!node || node.session !== session) return;
    switch (message.message_type) {
      case 'heartbeat':
        if (node.measured(message.data)) this.#isPlacementDue = true;
        if (message.data.status === 'stopping') node.stopping = true;
        this.#fleet.heard(at, node);
        return this.#renewLease(node, message.message_id);
      case 'metrics':
        if (node.measured(message.data)) this.#isPlacementDue = true;
        return;
      case 'lending':
        this.#fleet.lend(at, node, message.data);
        return this.#sayPaused(node);
      case 'task_accepted':
      case 'task_progress':
        return this.#progress(at, node, message);
      case 'task_rejected': {
        const task = this.#current(nodeId, message.data);
        if (task) this.#endAttempt(at, task, 'rejected', message.data.reason, null);
        return this.#send(node, ackDraft(message.message_id, { accepted: task !== undefined }));
      }
      case 'task_result':
        return this.#result(at, node, message);
      case 'error':
        return this.#refused(at, node, message.data);
      default:
        return;
    }
  }

  /** A running task says whether it stands still, and why. */
  #sayPaused(node: FleetNode): void {
    for (const id of node.tasks.keys()) {
      const task = this.#tasks.get(id);
      if (task?.record.state !== 'running' || task.record.reason === node.pausedBecause) continue;
      task.record.reason = node.pausedBecause;
      this.#outbox.changed(task);
    }
  }

  #renewLease(node: FleetNode, messageId: string): void {
    const draft = ackDraft(messageId, { lease_ms: node.leaseMs });
    const { id: nodeId, session } = node;
    if (session !== null) this.#outbox.sendPromptly({ nodeId, session, draft });
  }

  #progress(
    at: Moment,
    node: FleetNode,
    message: Extract<LinkMessage, { message_type: 'task_accepted' | 'task_progress' }>,
  ): void {
    const task = this.#current(node.id, message.data);
    if (!task) return this.#send(node, cancelDraft(message.data, 'SIGKILL', true));
    node.tasks.set(task.id, null);
    if (message.message_type !== 'task_progress') return;
    const { started_at: startedAt, readiness, message: words } = message.data;
    if (startedAt !== undefined) this.#started(at, task);
    if (readiness !== undefined) this.#tasks.observed(task, readiness);
    if (words !== undefined) this.#tasks.isAt(at, task, words);
  }

  #started(at: Moment, task: ActiveTask): void {
    const node = this.#fleet.get(task.record.nodeId ?? '');
    if (task.record.state === 'assigned') node?.began(task.id, at.nowMs);
    this.#tasks.started(at, task, node?.pausedBecause ?? null);
  }

  #result(
    at: Moment,
    node: FleetNode,
    message: Extract<LinkMessage, { message_type: 'task_result' }>,
  ): void {
    const { data } = message;
    node.isDoubtful = data.status === 'lost';
    const task = this.#current(node.id, data);
    if (task) this.#endAttempt(at, task, data.status, data.result.reason ?? null, data.result);
    // Also when it is stale or a repetition: the node may forget it.
    this.#send(node, ackDraft(message.message_id, { accepted: task !== undefined }));
  }

  /** The node could not read an assignment: the same as a rejection. */
  #refused(at: Moment, node: FleetNode, error: DataOf<'error'>): void {
    const [taskId, attempt, kind] = error.original_message_id?.split('/') ?? [];
    if (taskId === undefined || kind !== 'assign') return;
    const task = this.#current(node.id, { task_id: taskId, attempt: Number(attempt) });
    if (task) this.#endAttempt(at, task, 'rejected', error.message, null);
  }

  /** The current attempt is over, and what it held is free. */
  #endAttempt(
    at: Moment,
    task: ActiveTask,
    state: AttemptEnd,
    reason: string | null,
    outcome: AttemptOutcome | null,
  ): void {
    const ran = this.#fleet.get(task.record.nodeId ?? '');
    if (ran) this.#free(ran, task);
    const fall = state === 'lost' ? ran?.fallWith(task.id) : null;
    task.falls = fall ? [...task.falls, fall] : [];
    this.#tasks.endAttempt(at, task, state, reason, outcome);
    this.#isPlacementDue = true;
  }

  #disconnect(at: Moment, nodeId: string, session: number): void {
    const node = this.#fleet.get(nodeId);
    if (!node || node.session !== session) return;
    node.session = null;
    node.online = false;
    node.disconnectedMs = at.nowMs;
    this.#sweep(at);
  }

  /** Something about the nodes that their links do not tell. */
  #weigh(at: Moment, take: (node: FleetNode) => void): void {
    for (const node of this.#fleet.values()) take(node);
    this.#sweep(at);
  }

  #tick(at: Moment): void {
    if (this.#tasks.queueDelayed(at)) this.#isPlacementDue = true;
    if (this.#fleet.nextSweepMs <= at.nowMs) this.#sweep(at);
  }

  /** Looks at every node for what time has changed: liveness, losses, unanswered assignments. */
  #sweep(at: Moment): void {
    this.#fleet.beginSweep();
    for (const node of this.#fleet.values()) {
      this.#fleet.observe(at, node);
      for (const [taskId, sentMs] of node.tasks) this.#sweepTask(at, node, taskId, sentMs);
      if (node.removed && node.tasks.size === 0) this.#fleet.delete(node);
    }
  }

  #sweepTask(at: Moment, node: FleetNode, taskId: string, sentMs: number | null): void {
    const task = this.#tasks.get(taskId);
    if (!task) return;
    const lostAtMs = lossMs(node, task.record, this.#timing);
    if (lostAtMs <= at.nowMs) {
      this.#send(node, cancelDraft(task.ref, 'SIGKILL', true));
      const reason = node.removed
        ? `node ${node.name} was removed from the cluster`
        : `node ${node.name} was not heard of in time`;
      return this.#endAttempt(at, task, 'lost', reason, null);
    }
    this.#fleet.sweepBefore(lostAtMs);
    if (sentMs === null || node.session === null) return;
    const resendMs = sentMs + this.#timing.resendMs;
    if (resendMs > at.nowMs) return this.#fleet.sweepBefore(resendMs);
    node.tasks.set(taskId, at.nowMs);
    this.#fleet.sweepBefore(at.nowMs + this.#timing.resendMs);
    this.#send(node, this.#assignment(task, node));
  }
}
