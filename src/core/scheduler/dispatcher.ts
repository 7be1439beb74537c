/**
 * The controller's scheduling state machine: it assigns tasks to nodes and processes their reports.
 *
 * A task is `pending`, `queued`, `assigned`, `running` or terminal (see ../../domain/tasks/states.ts).
 *
 * Invariants: a task has at most one current attempt, and reports about any other attempt do not
 * change it. Only messages from a node's newest control link are accepted. Resources are reserved
 * from the assignment until the attempt ends. If a node stops responding, an attempt with
 * `on_disconnect: exclusive` is replaced only after the node's lease has expired.
 * A lost attempt is adopted again if its node returns with it before a successor is assigned.
 * The ranks of a multi-node job are placed, retried and ended together (see gang.ts).
 * If a task requires a trusted node, reports about it from an untrusted node are ignored.
 */

import type { AccountLimits } from '../../domain/roles.ts';
import type { TaskRecord } from '../../domain/tasks/records.ts';
import type { TaskState } from '../../domain/tasks/states.ts';
import { defaultTiming, type Moment, type Timing } from '../../domain/tasks/timing.ts';
import type { DataOf } from '../../platform/link/model/messages.ts';
import { type ActiveTask, type OwnerOf, separateOwner } from './active-task.ts';
import { ActiveTasks } from './active-tasks.ts';
import { Assignments } from './assignments.ts';
import { AttemptEnds } from './attempt-ends.ts';
import { Bundles } from './bundles.ts';
import { Deadlines } from './deadlines.ts';
import { Experience } from './experience.ts';
import { Shares } from './fair-share.ts';
import { isHeld } from './gang.ts';
import { Metering } from './metering.ts';
import type { NodeInput } from './node-input.ts';
import { NodeReports, type OrphanInput } from './node-reports.ts';
import { NodeSet } from './node-set.ts';
import { type ObstacleSources, reachedLimitOf } from './obstacles.ts';
import {
  type Batch,
  cancelDraft,
  type ImmediateEvent,
  Outbox,
  preemptDraft,
  recallDraft,
  type Send,
  type Signal,
} from './outbox.ts';
import { PeerContact } from './peer-contact.ts';
import { type ElasticCapacity, noElasticCapacity } from './placement/elastic-capacity.ts';
import { slownessOf } from './placement/speeds.ts';
import type { ClusterPolicy } from './placement/task-policy.ts';
import { VolumeLocations } from './placement/volume-locations.ts';
import { Placer } from './placer.ts';
import { Preemption } from './preemption.ts';
import { Recalls } from './recalls.ts';
import { Reservation } from './reservation.ts';
import type { EnrolledNode, SchedulerNode } from './scheduler-node.ts';
import type { UsageRow } from './usage-meter.ts';
import { type ServiceVacancies, Vacancies } from './vacancies.ts';
import { DispatcherView } from './view.ts';
import type { Vote } from './votes.ts';

/** The inputs that the dispatcher handles. */
export type DispatcherInput =
  | NodeInput
  /** The tasks must be new, validated and created by `newTask`. */
  | { readonly type: 'submit'; readonly tasks: readonly TaskRecord[] }
  /** Stops the current attempt like a preemption, and queues the task again. */
  | { readonly type: 'requeue'; readonly taskId: string; readonly reason: string }
  /** Forgets the failures of a replica, and ends its backoff. */
  | { readonly type: 'retry'; readonly taskId: string }
  | { readonly type: 'gate'; readonly taskId: string; readonly reason: string | null }
  /** Fails a task that has not been placed. */
  | { readonly type: 'fail'; readonly taskId: string; readonly reason: string }
  | { readonly type: 'extend'; readonly taskId: string; readonly timeoutMs: number }
  | {
      readonly type: 'cancel';
      readonly taskId: string;
      readonly reason: string;
      readonly signal?: DataOf<'task_cancel'>['signal'];
    }
  /**
   * Reports that a dependency of other tasks has ended. The dispatcher cannot see this itself if
   * the dependency is a job array, or a task that ended before its dependents were submitted.
   */
  | {
      readonly type: 'ended';
      readonly id: string;
      readonly state: TaskState;
      /** Display name. Defaults to the id. */
      readonly name?: string;
    }
  /** The end of a lookup from `Batch.lookups`. `earlier` is the task whose result can be reused. */
  | { readonly type: 'lookup'; readonly taskId: string; readonly earlier: TaskRecord | null }
  | ({ readonly type: 'vacancies' } & ServiceVacancies)
  /** A volume has been unlocked or moved. */
  | { readonly type: 'volumes' }
  /** Replaces the limits of all accounts. Unlisted accounts have weight 1 and no limit. */
  | { readonly type: 'limits'; readonly limits: ReadonlyMap<string, AccountLimits> }
  /** Replaces the cluster's policies. Null means that there are none. */
  | { readonly type: 'policy'; readonly policy: ClusterPolicy | null }
  /** The controller stalled for `ms` and received nothing. Pass this before any other input. */
  | { readonly type: 'stalled'; readonly ms: number }
  | OrphanInput
  /** A timer fired. See `wakeAt`. */
  | { readonly type: 'tick' };

/**
 * Tracks every unfinished task, every node and their assignments, without I/O. Pass inputs to
 * `handle`, send a `tick` at `wakeAt`, and apply the batches from `drain` in order. Each immediate event
 * is returned once, by the call that caused it.
 */
export class Dispatcher {
  readonly view: DispatcherView;
  readonly #sources: ObstacleSources;
  readonly #timing: Timing;
  readonly #outbox = new Outbox();
  readonly #tasks: ActiveTasks;
  readonly #nodes: NodeSet;
  readonly #experience: Experience;
  readonly #shares: Shares = new Shares((account) => this.#vacancies.demandsOf(account));
  readonly #vacancies: Vacancies;
  readonly #ownerOf: OwnerOf;
  readonly #peers: PeerContact;
  readonly #recalls: Recalls;
  readonly #metering = new Metering();
  readonly #assignments: Assignments;
  readonly #placer: Placer;
  readonly #deadlines: Deadlines;
  readonly #reports: NodeReports;
  readonly #bundles = new Bundles({
    tasksOf: (id) => this.#tasks.tasksInGroup(id),
    nextQueued: () => this.#tasks.nextQueued().filter((task) => !this.#isAtLimit(task)),
    slownessOf: (task, node): number => slownessOf(node, this.#experience.slownessFor(task)),
  });
  /** The pools that can add nodes. They affect only explanations, never placement. */
  elasticCapacity: ElasticCapacity = noElasticCapacity;

  /** @param ownNodeId The id of the node on which the controller runs. */
  constructor(
    timing: Timing = defaultTiming,
    volumes = new VolumeLocations(),
    ownerOf = separateOwner,
    ownNodeId: string | null = null,
  ) {
    const requestPlacement = () => this.#placer.request();
    const onUnclaimed = (node: SchedulerNode) => this.#placer.onUnclaimed(node);
    this.#peers = new PeerContact(timing, ownNodeId);
    this.#timing = timing;
    this.#ownerOf = ownerOf;
    this.#tasks = new ActiveTasks(timing, this.#outbox, ownerOf);
    this.#vacancies = new Vacancies({
      taskOf: (id) => this.#tasks.get(id),
      nodeOf: (id) => this.#nodes.get(id),
      accountOf: (owner) => ownerOf(owner).account,
      demandOf: (spec, owner) => this.view.demandFor(spec, owner),
      exceedsQuota: (account, demand) => this.#shares.exceedsQuota(account, demand),
      onReleased: onUnclaimed,
    });
    const reservation = new Reservation(
      (id) => this.#tasks.get(id),
      (task) => this.#isAtLimit(task),
      this.#vacancies,
    );
    const preemption = new Preemption((id) => this.#tasks.get(id), onUnclaimed, this.#vacancies);
    this.#nodes = new NodeSet(timing, volumes, requestPlacement, (change) =>
      this.#outbox.emitImmediately({ type: 'node_changed', change }),
    );
    this.#experience = new Experience(this.#nodes, this.#bundles);
    this.#sources = {
      nodeSet: this.#nodes,
      experience: this.#experience,
      taskOf: (id) => this.#tasks.get(id),
      shares: this.#shares,
      bundles: this.#bundles,
      reservation,
      preemption,
      vacancies: this.#vacancies,
    };
    this.#recalls = new Recalls(this.#sources, ownNodeId);
    const state = {
      timing,
      sources: this.#sources,
      tasks: this.#tasks,
      nodes: this.#nodes,
      recalls: this.#recalls,
      outbox: this.#outbox,
    };
    const assignments = new Assignments({ ...state, bundles: this.#bundles, ownerOf });
    const ends = new AttemptEnds({
      ...state,
      assignments,
      experience: this.#experience,
      metering: this.#metering,
      requestPlacement,
    });
    const deadlines = new Deadlines({ ...state, assignments, ends, peers: this.#peers });
    this.#assignments = assignments;
    this.#deadlines = deadlines;
    this.#placer = new Placer({ ...state, assignments });
    this.#reports = new NodeReports({ ...state, assignments, ends, deadlines, requestPlacement });
    this.view = new DispatcherView({
      ...this.#sources,
      tasks: this.#tasks,
      nodeSet: this.#nodes,
      experience: this.#experience,
      volumes,
      outbox: this.#outbox,
      ownerOf,
      elasticCapacity: () => this.elasticCapacity,
    });
  }

  /** Sets the source of the settings of job arrays. Call it before `restore`. */
  useArrays(arrayOf: ActiveTasks['arrayOf']): void {
    this.#tasks.arrayOf = arrayOf;
  }

  /**
   * Loads the stored state. Call it once, before any input. No attempt is marked lost until the
   * nodes have had time to reconnect.
   * @param votes The results so far of the tasks with `verify`, by task id.
   */
  restore(
    at: Moment,
    enrolledNodes: readonly EnrolledNode[],
    tasks: readonly TaskRecord[],
    votes?: ReadonlyMap<string, readonly Vote[]>,
    followsOutage = false,
  ): readonly ImmediateEvent[] {
    for (const enrolled of enrolledNodes) this.#nodes.add(at, enrolled, false);
    this.#peers.start(at.nowMs, followsOutage);
    for (const record of tasks) {
      const task = this.#tasks.restore(at, record, votes?.get(record.id));
      if (task.isPlaced) this.#restorePlaced(at, task);
    }
    this.#placer.request();
    return this.#outbox.drainImmediateEvents();
  }

  #restorePlaced(at: Moment, task: ActiveTask): void {
    const id = task.record.nodeId ?? '';
    let node = this.#nodes.get(id);
    if (!node) {
      // The node was removed but may still run the task. Track it as a removed node, so that an
      // `exclusive` attempt is not replaced before the node's lease expires.
      node = this.#nodes.add(at, { id, name: id, draining: true }, false);
      node.contact.removed = true;
      this.#nodes.sweepBefore(at.nowMs);
    }
    this.#assignments.hold(at, node, task, null);
    this.#nodes.sweepBefore(at.nowMs + this.#timing.firstContactMs);
  }

  /** Adds a task from the stored history to the estimates. */
  learnFrom(task: TaskRecord): void {
    const array = task.group?.kind === 'array' ? this.#tasks.arrayOf(task.group.id) : undefined;
    this.#experience.restore(this.#ownerOf(task.owner).account, task, array);
  }

  /** Charges the running attempts up to now, and returns the usage of accounts since the last call. */
  meterUsage({ nowMs }: Moment): readonly UsageRow[] {
    return this.#metering.take(nowMs, this.#nodes.values(), (id) => this.#tasks.get(id));
  }

  handle(at: Moment, input: DispatcherInput): readonly ImmediateEvent[] {
    this.#apply(at, input);
    return this.#outbox.drainImmediateEvents();
  }

  #apply(at: Moment, input: DispatcherInput): void {
    switch (input.type) {
      case 'submit':
        this.#tasks.submit(at, input.tasks);
        this.#placer.request();
        return;
      case 'cancel':
        return this.#cancel(at, input.taskId, input.reason, input.signal ?? 'SIGTERM');
      case 'fail':
        return this.#tasks.failUnplaced(at, input.taskId, input.reason);
      case 'requeue':
        return this.#requeue(input.taskId, input.reason);
      case 'retry':
        this.#placer.request();
        return this.#tasks.retryNow(at, input.taskId);
      case 'gate':
        this.#placer.request();
        return this.#tasks.setGate(input.taskId, input.reason);
      case 'extend':
        this.#placer.request();
        return this.#tasks.extendTimeout(input.taskId, input.timeoutMs);
      case 'ended':
        return this.#tasks.ended(input.id, input.state, input.name);
      case 'enrolled':
        return this.#enrol(at, input.node);
      case 'remove':
        return this.#remove(at, input.nodeId);
      case 'register':
        return this.#reports.register(at, input.nodeId, input.session, input.data);
      case 'message':
        return this.#reports.message(at, input.nodeId, input.session, input.message);
      case 'disconnect':
        return this.#disconnect(at, input.nodeId, input.session);
      case 'gossip':
        return this.#applyEvidence(at, (node) =>
          node.setGossipVerdict(input.verdicts.get(node.id) ?? 'unknown'),
        );
      case 'rejected':
        return this.#applyEvidence(at, (node) => {
          if (node.id === input.nodeId && !node.online) node.contact.rejected = input;
        });
      case 'asleep':
        return this.#applyEvidence(at, (node) => {
          node.contact.isAsleep ||= node.id === input.nodeId;
        });
      case 'remembered_shares': {
        const node = this.#nodes.get(input.nodeId);
        if (node?.lending === null) node.shareWriters.update({ id: node.id, shares: input.shares });
        return;
      }
      case 'lease_expired':
        return this.#applyEvidence(at, (node) => {
          if (node.id === input.nodeId && !node.hasRegistered)
            node.contact.leaseUntilMs = input.atMs;
        });
      case 'beacons':
        return this.#applyEvidence(at, (node) => {
          node.contact.isBeaconReceived = input.nodeIds.has(node.id);
        });
      case 'lookup':
        return this.#finishLookup(at, input.taskId, input.earlier);
      case 'vacancies':
        return this.#vacancies.set(input);
      case 'volumes':
        this.#nodes.reconsiderAll();
        this.#placer.request();
        return;
      case 'limits':
        this.#shares.limits = input.limits;
        this.#placer.request();
        return;
      case 'policy':
        this.#tasks.setPolicy(input.policy);
        this.#nodes.setPolicy(input.policy);
        this.#placer.request();
        return;
      case 'ping':
        return this.#recordPing(input.nodeId, input.roundTripMs);
      case 'signed_state': {
        const node = this.#nodes.get(input.nodeId);
        if (!node) return;
        node.observations.signedState = input.state;
        return this.#nodes.measured(node);
      }
      case 'orphan_checked':
      case 'orphans_described':
      case 'stop_orphan':
        return this.#reports.updateOrphans(input);
      case 'stalled':
        this.#peers.extend(input.ms);
        return this.#nodes.extendDeadlines(input.ms);
      case 'tick':
        return this.#tick(at);
    }
  }

  /** A result is not reused if a policy rejects the task, or excludes the node that produced the result. */
  #finishLookup(at: Moment, taskId: string, earlier: TaskRecord | null): void {
    const task = this.#tasks.get(taskId);
    if (!task) return;
    const { policy } = task.demand;
    const node = this.#nodes.get(earlier?.nodeId);
    const isRefused =
      policy && (policy.rejection !== null || !node || policy.permanentRefusal(node));
    this.#tasks.finishLookup(at, task, isRefused ? null : earlier);
    this.#placer.request();
  }

  #recordPing(nodeId: string, roundTripMs: number | null): void {
    const node = this.#nodes.get(nodeId);
    if (!node) return;
    node.observations.recordPing(roundTripMs);
    this.#nodes.measured(node);
  }

  /** Returns the monotonic time at which the next `tick` is due, or null if no timer is pending. */
  wakeAt(): number | null {
    const wake = Math.min(
      this.#nodes.nextSweepMs,
      this.#tasks.nextMs,
      this.#placer.nextMs,
      this.#recalls.nextMs,
    );
    return Number.isFinite(wake) ? wake : null;
  }

  /** Places all tasks that fit, then returns everything that was decided since the last drain. */
  drain(at: Moment): Batch {
    if (this.#tasks.releaseDependents(at)) this.#placer.request();
    this.#placer.placeIfDue(at);
    return this.#outbox.drain();
  }

  #isAtLimit(task: ActiveTask): boolean {
    return reachedLimitOf(this.#sources, task) !== null;
  }

  /**
   * Whether a message should still be sent. Messages are sent only after the related changes are
   * stored, and an attempt may have been abandoned or replaced in the meantime.
   */
  isCurrent({ nodeId, draft }: Send): boolean {
    if (draft.message_type !== 'task_assign') return true;
    return this.#assignments.current(nodeId, draft.data.task) !== undefined;
  }

  /**
   * Handles a batch of changes that could not be written to the store. Tasks that were newly
   * submitted in the batch are discarded. The next `drain` returns the other changes again.
   */
  requeueBatch(batch: Batch): readonly ImmediateEvent[] {
    for (const { id } of batch.inserts) {
      const task = this.#tasks.get(id);
      if (task) this.#forget(task);
    }
    this.#tasks.requeueBatch(batch);
    return this.#outbox.drainImmediateEvents();
  }

  /** Removes a task as if it had never been submitted. */
  #forget(task: ActiveTask): void {
    const node = task.record.nodeId === null ? undefined : this.#nodes.get(task.record.nodeId);
    if (node) this.#assignments.free(node, task);
    this.#tasks.forget(task);
    this.#placer.request();
  }

  #requeue(taskId: string, reason: string): void {
    const task = this.#tasks.get(taskId);
    for (const rank of task ? this.#tasks.gangOf(task) : []) {
      const node = this.#nodes.get(rank.record.nodeId);
      if (!node || !rank.isPlaced) continue;
      rank.isRequeued = true;
      this.#tasks.preempting(rank, reason);
      this.#outbox.send(node, preemptDraft(rank.ref, reason));
    }
  }

  #cancel(at: Moment, taskId: string, reason: string, signal: Signal): void {
    const task = this.#tasks.get(taskId);
    if (!task) return;
    for (const each of this.#tasks.gangOf(task)) this.#cancelOne(at, each, reason, signal);
  }

  #cancelOne(at: Moment, task: ActiveTask, reason: string, signal: Signal): void {
    const { record } = task;
    record.cancelReason ??= reason;
    if (!task.isPlaced && !isHeld(record)) return this.#tasks.cancelled(at, task, reason);
    this.#outbox.changedSilently(task);
    if (!task.isPlaced) return;
    const node = record.nodeId === null ? undefined : this.#nodes.get(record.nodeId);
    if (node) this.#outbox.send(node, cancelDraft(task.ref, signal));
    // Recompute the deadlines. A task with `on_disconnect: wait` had none, but once it is
    // cancelled, it waits for an unreachable node only until the lease expires.
    this.#nodes.sweepBefore(at.nowMs);
  }

  #enrol(at: Moment, enrolled: EnrolledNode): void {
    const node = this.#nodes.add(at, enrolled, true);
    this.#placer.request();
    if (node.isUntrusted) this.#deadlines.sweep(at);
  }

  /**
   * Removes a node. Its attempts are marked lost immediately, except those with `on_disconnect:
   * exclusive`, which are marked lost when the node's lease expires.
   */
  #remove(at: Moment, nodeId: string): void {
    const node = this.#nodes.get(nodeId);
    if (!node) return;
    node.contact.removed = true;
    node.orphans.replace([]);
    node.lostOnLink.clear();
    node.contact.session = null;
    node.online = false;
    this.#deadlines.sweep(at);
  }

  #disconnect(at: Moment, nodeId: string, session: number): void {
    const node = this.#nodes.get(nodeId);
    if (!node || node.contact.session !== session) return;
    node.disconnect(at.nowMs);
    this.#deadlines.sweep(at);
  }

  /**
   * Updates every node with new information from gossip or beacons, then checks again which nodes
   * are alive.
   */
  #applyEvidence(at: Moment, apply: (node: SchedulerNode) => void): void {
    for (const node of this.#nodes.values()) apply(node);
    this.#deadlines.sweep(at);
  }

  #tick(at: Moment): void {
    if (this.#tasks.queueDelayed(at)) this.#placer.request();
    this.#placer.tick(at);
    if (this.#nodes.nextSweepMs <= at.nowMs) this.#deadlines.sweep(at);
    if (this.#recalls.nextMs <= at.nowMs) this.#recall(at);
  }

  #recall(at: Moment): void {
    for (const { task, from, to } of this.#recalls.due(at)) {
      task.recalledFor = to.id;
      const reason = `not started: ${from.name} was still preparing the task, and ${to.name} can start it sooner`;
      this.#outbox.send(from, recallDraft(task.ref, reason));
    }
  }
}
