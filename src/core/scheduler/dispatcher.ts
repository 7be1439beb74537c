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
import { lesserRole } from '../../domain/roles.ts';
import { type AttemptOutcome, shortageOf } from '../../domain/tasks/outcome.ts';
import { isAdoptable, publicTitle, type TaskRecord } from '../../domain/tasks/records.ts';
import type { TaskState } from '../../domain/tasks/states.ts';
import { mountedVolumesOf } from '../../domain/tasks/storage-spec.ts';
import {
  defaultTiming,
  leaseExtensionMs,
  type Moment,
  type Timing,
} from '../../domain/tasks/timing.ts';
import type { DataOf, LinkMessage, OutgoingMessage } from '../../platform/link/model/messages.ts';
import { type ActiveTask, type AttemptRef, type OwnerOf, separateOwner } from './active-task.ts';
import { ActiveTasks } from './active-tasks.ts';
import {
  type AttemptEnd,
  lossMs,
  mayRunElsewhere,
  type NodeSearch,
  unreachableMs,
} from './after-attempt.ts';
import { Bundles } from './bundles.ts';
import { Experience, reasonLengthMax } from './experience.ts';
import { Shares } from './fair-share.ts';
import { faultOf } from './fault.ts';
import { chooseDistinct, failedToPrepare, isHeld, rendezvousOf, stopsJob } from './gang.ts';
import { packedGpusOf, recordGpuShortage } from './gpu-packing.ts';
import type { AttemptSummary } from './link-messages.ts';
import { Metering } from './metering.ts';
import type { NodeInput } from './node-input.ts';
import { NodeSet } from './node-set.ts';
import {
  isAvoidance,
  type Obstacle,
  type ObstacleSources,
  Obstacles,
  reachedLimitOf,
} from './obstacles.ts';
import type { ReportedAttempt } from './orphans.ts';
import {
  ackDraft,
  assignDraft,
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
import type { Demand } from './placement/demand.ts';
import { type ElasticCapacity, noElasticCapacity } from './placement/elastic-capacity.ts';
import { slownessOf } from './placement/speeds.ts';
import type { ClusterPolicy } from './placement/task-policy.ts';
import { isTrustedFor } from './placement/trust.ts';
import { VolumeLocations } from './placement/volume-locations.ts';
import { claimantKind, mayPreempt, Preemption } from './preemption.ts';
import { Recalls } from './recalls.ts';
import { Reservation } from './reservation.ts';
import type { EnrolledNode, SchedulerNode } from './scheduler-node.ts';
import { mayRunAgain, recordShortage } from './shortages.ts';
import type { UsageRow } from './usage-meter.ts';
import { type ServiceVacancies, Vacancies } from './vacancies.ts';
import { countVote } from './verification.ts';
import { DispatcherView } from './view.ts';
import { isResult, type Vote, voteOf } from './votes.ts';

/** A task's reason to avoid a node can end with time, or through a change on a node that has no room. */
const avoidanceRecheckMs = 1000;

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
  /** The result of looking up a possible orphan in the store. See orphans.ts. */
  | {
      readonly type: 'orphan_checked';
      readonly nodeId: string;
      readonly ref: AttemptRef;
      readonly hasTaskEnded: boolean;
    }
  | {
      readonly type: 'orphans_described';
      readonly nodeId: string;
      readonly attempts: readonly AttemptSummary[];
    }
  | { readonly type: 'stop_orphan'; readonly nodeId: string; readonly ref: AttemptRef }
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
  /** Whether something has changed that may allow a waiting task to be placed. */
  #isPlacementDue = false;
  /** When to try the tasks again that avoid a node, on the monotonic clock. */
  #recheckMs = Number.POSITIVE_INFINITY;
  readonly #experience: Experience;
  readonly #shares: Shares = new Shares((account) => this.#vacancies.demandsOf(account));
  readonly #vacancies: Vacancies;
  readonly #reservation: Reservation;
  readonly #preemption: Preemption;
  /** The nodes on which a claim or a vacancy has ended since the last placement pass began. */
  readonly #unclaimed = new Set<SchedulerNode>();
  /** The assignments of the current placement pass. They are sent once their bundles are complete. */
  readonly #unsent = new Map<ActiveTask, SchedulerNode>();
  readonly #ownerOf: OwnerOf;
  readonly #peers: PeerContact;
  readonly #recalls: Recalls;
  readonly #metering = new Metering();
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
      onReleased: (node) => this.#unclaimed.add(node),
    });
    this.#reservation = new Reservation(
      (id) => this.#tasks.get(id),
      (task) => this.#isAtLimit(task),
      this.#vacancies,
    );
    this.#preemption = new Preemption(
      (id) => this.#tasks.get(id),
      (node) => this.#unclaimed.add(node),
      this.#vacancies,
    );
    this.#nodes = new NodeSet(
      timing,
      volumes,
      () => {
        this.#isPlacementDue = true;
      },
      (change) => this.#outbox.emitImmediately({ type: 'node_changed', change }),
    );
    this.#experience = new Experience(this.#nodes, this.#bundles);
    this.#sources = {
      nodeSet: this.#nodes,
      experience: this.#experience,
      taskOf: (id) => this.#tasks.get(id),
      shares: this.#shares,
      bundles: this.#bundles,
      reservation: this.#reservation,
      preemption: this.#preemption,
      vacancies: this.#vacancies,
    };
    this.#recalls = new Recalls(this.#sources, ownNodeId);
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
    this.#isPlacementDue = true;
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
    this.#hold(at, node, task, null);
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
        this.#isPlacementDue = true;
        return;
      case 'cancel':
        return this.#cancel(at, input.taskId, input.reason, input.signal ?? 'SIGTERM');
      case 'fail':
        return this.#tasks.failUnplaced(at, input.taskId, input.reason);
      case 'requeue':
        return this.#requeue(input.taskId, input.reason);
      case 'retry':
        this.#isPlacementDue = true;
        return this.#tasks.retryNow(at, input.taskId);
      case 'gate':
        this.#isPlacementDue = true;
        return this.#tasks.setGate(input.taskId, input.reason);
      case 'extend':
        this.#isPlacementDue = true;
        return this.#tasks.extendTimeout(input.taskId, input.timeoutMs);
      case 'ended':
        return this.#tasks.ended(input.id, input.state, input.name);
      case 'enrolled':
        return this.#enrol(at, input.node);
      case 'remove':
        return this.#remove(at, input.nodeId);
      case 'register':
        return this.#register(at, input.nodeId, input.session, input.data);
      case 'message':
        return this.#message(at, input.nodeId, input.session, input.message);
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
        this.#isPlacementDue = true;
        return;
      case 'limits':
        this.#shares.limits = input.limits;
        this.#isPlacementDue = true;
        return;
      case 'policy':
        this.#tasks.setPolicy(input.policy);
        this.#nodes.setPolicy(input.policy);
        this.#isPlacementDue = true;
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
        return this.#updateOrphans(input);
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
    this.#isPlacementDue = true;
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
      this.#recheckMs,
      this.#recalls.nextMs,
    );
    return Number.isFinite(wake) ? wake : null;
  }

  /** Places all tasks that fit, then returns everything that was decided since the last drain. */
  drain(at: Moment): Batch {
    if (this.#tasks.releaseDependents(at)) this.#isPlacementDue = true;
    this.#preemption.releaseObsolete();
    if (this.#isPlacementDue || this.#reservation.needsRelease || this.#unclaimed.size > 0) {
      this.#isPlacementDue = false;
      if (this.#nodes.takeResized()) this.#shares.measure(this.#nodes.values());
      do this.#placeAll(at);
      while (this.#reservation.needsRelease || this.#unclaimed.size > 0);
      this.#sendAssignments(at);
    }
    return this.#outbox.drain();
  }

  #sendAssignments(at: Moment): void {
    // A task on a reserved node is backfill, which was admitted only for its own timeout.
    const placed = [...this.#unsent].flatMap(([task, node]) => {
      const waiting = this.#reservation.taskFor(node);
      return waiting === null || waiting.array?.id === task.array?.id ? task : [];
    });
    for (const [task, node] of this.#bundles.yieldSlots())
      this.#send(node, recallDraft(task.ref, 'not started: other work was waiting for the node'));
    for (const [task, node] of this.#bundles.fill(at, placed, () => this.#nodes.values()))
      this.#assign(at, task, node);
    for (const [task, node] of this.#unsent) this.#send(node, this.#assignment(task, node));
    this.#unsent.clear();
  }

  #placeAll(at: Moment): void {
    const { openings } = this.#nodes;
    for (const freed of this.#reservation.releaseIfObsolete()) openings.add(freed);
    for (const node of this.#unclaimed) openings.add(node);
    this.#unclaimed.clear();
    openings.measure();
    this.#recheckMs = Number.POSITIVE_INFINITY;
    const obstacles = new Obstacles(this.#sources, at.wallMs);
    this.#tasks.assignAll<SchedulerNode | SchedulerNode[]>({
      choose: (task, demand) => this.#place(at, obstacles, task, demand),
      assign: (task, found) => {
        if (Array.isArray(found)) this.#assignGang(at, task, found);
        else this.#assign(at, task, found);
        openings.recordAttempt();
      },
      shareOf: (account) => this.#shares.of(account),
      shouldRetry: (waiting) =>
        (this.#reservation.isVacant && waiting.retryAtMs <= at.nowMs) ||
        (mayPreempt(waiting.task) && this.#preemption.isActive) ||
        openings.mightAdmit(waiting),
    });
    openings.clear();
  }

  /**
   * Returns the node for a task or the nodes for a multi-node job, or else the time at which to retry even
   * if no resources are freed.
   */
  #place(
    at: Moment,
    obstacles: Obstacles,
    task: ActiveTask,
    demand: Demand,
  ): SchedulerNode | SchedulerNode[] | number {
    if (this.#isAtLimit(task)) {
      this.#preemption.release(task);
      return 0;
    }
    const met: Obstacle[] = [];
    const isClear = (obstacle: Obstacle | null) => {
      if (obstacle?.rule === 'reserved') this.#reservation.recordBlocked();
      if (obstacle) met.push(obstacle);
      return obstacle === null;
    };
    const mayUse = (node: SchedulerNode) => {
      const obstacle = obstacles.on(task, node);
      // An item that has had a shortage has needs of its own.
      if (obstacle && 'resource' in obstacle && task.shortages.count === 0)
        task.array?.onLimited(node.id, obstacle);
      return isClear(obstacle);
    };
    const isGang = task.record.spec.nodes !== undefined;
    // Wait until all ranks are queued, because their start times can pass in different ticks.
    if (isGang && this.#tasks.gangOf(task).some(({ record }) => record.state !== 'queued'))
      return 0;
    const table = this.#experience.slownessFor(task);
    const found = isGang
      ? chooseDistinct(demand.nodeCount, (isUnused) =>
          this.#nodes.bestFor(demand, (node) => isUnused(node) && mayUse(node), table),
        )
      : (this.#homeOf(task, mayUse) ?? this.#nodes.bestFor(demand, mayUse, table));
    if (found !== null) return found;
    this.#nodes.openings.recordAttempt();
    const isPreempting =
      !isGang &&
      mayPreempt(task) &&
      this.#preemptFor(task, (node) => isClear(obstacles.despitePreemption(task, node)));
    const isAvoiding = met.some(isAvoidance);
    if (isAvoiding) {
      this.#recheckMs = at.nowMs + avoidanceRecheckMs;
      obstacles.trackAbsence(task);
    }
    if (isPreempting) return 0;
    // An item that is held back has room elsewhere, so it must not keep other tasks from any node.
    const isHeldBack = met.some(({ rule }) => rule === 'slower');
    const isWanted = (node: SchedulerNode) => !isHeldBack && !obstacles.avoids(task, node);
    for (const node of this.#reservation.releaseUnless(task, isWanted)) this.#unclaimed.add(node);
    if (isHeldBack) return 0;
    const wanted = this.#nodes.values().filter(isWanted);
    const retryAtMs = this.#reservation.recordUnplaced(at, task, wanted);
    // A task with volumes can become placeable when a volume is released or moved, even if no node
    // changes. Return 0, so that the task is tried in every placement pass.
    return isAvoiding || demand.volumes.length > 0 ? 0 : retryAtMs;
  }

  /** A replica returns to the node that keeps room for it, because that node has its predecessor's files. */
  #homeOf(task: ActiveTask, mayUse: (node: SchedulerNode) => boolean): SchedulerNode | null {
    if (!this.#vacancies.hasAnyFor(task)) return null;
    const isHome = (node: SchedulerNode) => this.#vacancies.awaits(task, node) && mayUse(node);
    return this.#nodes.bestFor(task.demand, isHome, null);
  }

  #isAtLimit(task: ActiveTask): boolean {
    return reachedLimitOf(this.#sources, task) !== null;
  }

  /** Claims a node for a task, and stops tasks there. Returns false if no node can be freed. */
  #preemptFor(task: ActiveTask, mayUse: (node: SchedulerNode) => boolean): boolean {
    const plan = this.#preemption.plan(task, mayUse);
    if (plan === null) {
      this.#preemption.release(task);
      return false;
    }
    this.#preemption.claim(task, plan.node);
    // All ranks of a multi-node job get SIGTERM together, so that they can save a checkpoint together.
    for (const victim of plan.victims.flatMap((one) => this.#tasks.gangOf(one))) {
      const node = this.#nodes.get(victim.record.nodeId);
      if (!node || !victim.isPlaced || victim.preemptionReason !== null) continue;
      const reason = `preempted by the ${claimantKind(task)} ${task.id} (${publicTitle(task.record.spec)})`;
      this.#tasks.preempting(victim, reason);
      this.#send(node, preemptDraft(victim.ref, reason));
    }
    return true;
  }

  #hold(at: Moment, node: SchedulerNode, task: ActiveTask, sentMs: number | null): void {
    task.meteredMs = at.nowMs;
    // For a restored or re-adopted attempt, part of the CPU time has already been charged. Null makes
    // its next report the baseline.
    task.meteredCpuMs = sentMs === null ? null : 0;
    if (sentMs === null) this.#bundles.rejoin(task);
    node.hold(task.id, task.demand, sentMs, packedGpusOf(this.#sources, task, node));
    if (task.record.group?.kind === 'service') node.allocation.replicas.add(task.id);
    if (node.allocation.waiting.has(task.id)) return;
    this.#bundles.open(at, task, node);
    this.#shares.hold(task.account, task.demand);
    this.#preemption.hold(node, task);
    this.#vacancies.fill(task, node);
  }

  #free(node: SchedulerNode, task: ActiveTask): void {
    this.#preemption.free(node, task);
    this.#recalls.forget(task);
    this.#bundles.leave(task);
    const isWaiting = node.allocation.waiting.has(task.id);
    if (node.release(task.id, task.demand) && !isWaiting)
      this.#shares.release(task.account, task.demand);
  }

  /**
   * Whether a message should still be sent. Messages are sent only after the related changes are
   * stored, and an attempt may have been abandoned or replaced in the meantime.
   */
  isCurrent({ nodeId, draft }: Send): boolean {
    if (draft.message_type !== 'task_assign') return true;
    return this.#current(nodeId, draft.data.task) !== undefined;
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
    if (node) this.#free(node, task);
    this.#tasks.forget(task);
    this.#isPlacementDue = true;
  }

  #assignGang(at: Moment, leader: ActiveTask, nodes: readonly SchedulerNode[]): void {
    const rendezvous = rendezvousOf(leader.record, nodes);
    for (const [rank, task] of this.#tasks.gangOf(leader).entries()) {
      const node = nodes[rank];
      task.rendezvous = rendezvous[rank];
      if (node) this.#assign(at, task, node);
    }
  }

  #assign(at: Moment, task: ActiveTask, node: SchedulerNode): void {
    task.demand.policy?.onAssigned(task.id, node);
    this.#tasks.assigned(at, task, node.id);
    // After a restore, the node may be running this very attempt already.
    node.orphans.delete(task.ref);
    this.#hold(at, node, task, at.nowMs);
    this.#recalls.assigned(at, task, node);
    this.#nodes.sweepBefore(at.nowMs + this.#timing.resendMs);
    if (this.#bundles.mayGrow(task)) this.#unsent.set(task, node);
    else this.#send(node, this.#assignment(task, node));
  }

  #assignment(task: ActiveTask, node: SchedulerNode): OutgoingMessage {
    const { record, account, interruption, rendezvous, demand, array } = task;
    const { gpus, volumes } = node;
    const { leaseMs } = node.contact;
    const existingVolumes = volumes.created(mountedVolumesOf(record.spec));
    const reserved = gpus.reservations.of(record.id);
    const owner = this.#ownerOf(record.owner);
    return assignDraft(record, {
      leaseMs,
      account,
      // A restarted controller resends an assignment, whose role must not exceed the stored one.
      role: lesserRole(demand.role, record.assignedRole ?? demand.role),
      hasHostNetwork: demand.hasHostNetwork,
      isUntrusted: node.isUntrusted,
      gpus: reserved,
      existingVolumes,
      hostPaths: record.spec.mounts && owner.hostPathsOf?.(record, node.id),
      shareRights: owner.shareRights?.(),
      interruption,
      rendezvous,
      bundleWaitMs: this.#bundles.prefetchOf(task)?.waitMs,
      ownInputs: array && (record.spec.inputs?.length ?? 0) - (array.spec.inputs?.length ?? 0),
    });
  }

  #send(node: SchedulerNode, draft: OutgoingMessage): void {
    if (node.contact.session !== null)
      this.#outbox.send({ nodeId: node.id, session: node.contact.session, draft });
  }

  #requeue(taskId: string, reason: string): void {
    const task = this.#tasks.get(taskId);
    for (const rank of task ? this.#tasks.gangOf(task) : []) {
      const node = this.#nodes.get(rank.record.nodeId);
      if (!node || !rank.isPlaced) continue;
      rank.isRequeued = true;
      this.#tasks.preempting(rank, reason);
      this.#send(node, preemptDraft(rank.ref, reason));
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
    if (node) this.#send(node, cancelDraft(task.ref, signal));
    // Recompute the deadlines. A task with `on_disconnect: wait` had none, but once it is
    // cancelled, it waits for an unreachable node only until the lease expires.
    this.#nodes.sweepBefore(at.nowMs);
  }

  #enrol(at: Moment, enrolled: EnrolledNode): void {
    const node = this.#nodes.add(at, enrolled, true);
    this.#isPlacementDue = true;
    if (node.isUntrusted) this.#sweep(at);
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
    this.#sweep(at);
  }

  #register(at: Moment, nodeId: string, session: number, data: DataOf<'register'>): void {
    const node = this.#nodes.get(nodeId);
    if (!node || node.removed || session < node.contact.lastSession) return;
    node.contact.session = session;
    node.contact.lastSession = session;
    const isSameBoot = data.boot !== undefined && node.registration?.boot === data.boot;
    node.register(data, this.#timing);
    if (data.lending) this.#nodes.lend(at, node, data.lending);
    this.#nodes.markSeen(at, node);
    const reported = new Map(data.attempts.map((attempt) => [attempt.task_id, attempt]));
    for (const taskId of [...node.allocation.tasks.keys()]) {
      const task = this.#tasks.get(taskId);
      if (!task) continue;
      if (reported.get(taskId)?.attempt !== task.record.attempt) {
        // If the daemon has not restarted and never accepted the assignment, the message was lost
        // with its previous link, so resend it.
        if (isSameBoot && node.allocation.tasks.get(taskId) !== null && !this.#mustStop(task)) {
          node.allocation.tasks.set(taskId, at.nowMs);
          this.#send(node, this.#assignment(task, node));
          this.#resendPreemption(node, task);
        } else this.#endAttempt(at, task, 'lost', 'the node reconnected without the attempt', null);
      } else if (this.#mustStop(task)) {
        this.#send(node, cancelDraft(task.ref, 'SIGTERM'));
      } else this.#resendPreemption(node, task);
      // The machine may have restarted the process, so its old health check result is void.
      if (task.isUnreachable && !isSameBoot) task.readiness = null;
    }
    const unknown: ReportedAttempt[] = [];
    for (const attempt of data.attempts) {
      const task = this.#current(nodeId, attempt) ?? this.#readopt(at, node, attempt);
      if (!task) {
        if (this.#mayBeOrphan(attempt)) unknown.push(attempt);
        else this.#stopStale(node, attempt);
        continue;
      }
      node.allocation.tasks.set(task.id, null);
      node.holdGpus(task.id, task.demand, attempt.gpus ?? []);
      task.restarts = attempt.restarts ?? 0;
      // The node's report that the attempt started may have been lost when the previous connection
      // closed, so record the start now.
      if (attempt.state === 'running') this.#started(at, task);
      if (attempt.state !== 'starting') this.#recalls.forget(task);
      if (attempt.readiness) this.#tasks.observed(task, attempt.readiness);
    }
    node.orphans.replace(unknown);
    this.#updatePauseReasons(node);
    this.#afterContact(at, node, false);
    this.#isPlacementDue = true;
  }

  #resendPreemption(node: SchedulerNode, { ref, preemptionReason }: ActiveTask): void {
    if (preemptionReason !== null) this.#send(node, preemptDraft(ref, preemptionReason));
  }

  /** Whether the task has been cancelled, or another rank of its multi-node job has failed. */
  #mustStop(task: ActiveTask): boolean {
    const ranks = this.#tasks.gangOf(task);
    return task.record.cancelReason !== null || ranks.some(({ record }) => stopsJob(record));
  }

  /** Stops the other ranks of a multi-node job if this rank is the first to fail. */
  #stopPeers(ended: ActiveTask): void {
    if (!stopsJob(ended.record) || ended.record.cancelReason !== null) return;
    const peers = this.#tasks.gangOf(ended).filter((task) => task !== ended);
    if (peers.some(({ record }) => stopsJob(record))) return;
    for (const { isPlaced, record, ref, preemptionReason } of peers) {
      const node = this.#nodes.get(record.nodeId);
      // Many programs treat a second SIGTERM as a request to skip their cleanup.
      if (isPlaced && node && preemptionReason === null)
        this.#send(node, cancelDraft(ref, 'SIGTERM'));
    }
  }

  /** Makes a lost attempt current again if it has no successor. Returns its task in that case. */
  #readopt(
    at: Moment,
    node: SchedulerNode,
    reported: AttemptRef & Partial<ReportedAttempt>,
  ): ActiveTask | undefined {
    const task = this.#tasks.get(reported.task_id);
    if (!task || !isAdoptable(task.record)) return undefined;
    const { nodeId, attempt, spec } = task.record;
    if (nodeId !== node.id || attempt !== reported.attempt) return undefined;
    // An `exclusive` attempt must not outlive its lease, but the result of one that ended is valid.
    const isFenced = spec.on_disconnect === 'exclusive' && reported.state !== 'ended';
    if (isFenced || !isTrustedFor(node, spec)) return undefined;
    this.#tasks.readopted(at, task);
    this.#hold(at, node, task, null);
    return task;
  }

  /** Adopts or stops the attempts that were marked lost while the node's link was silent. */
  #resumeLink(at: Moment, node: SchedulerNode): void {
    for (const [taskId, { attempt, sentMs, gpus }] of node.lostOnLink) {
      const ref = { task_id: taskId, attempt };
      const task = this.#readopt(at, node, ref);
      if (!task) {
        this.#stopStale(node, ref);
        continue;
      }
      node.allocation.tasks.set(taskId, sentMs);
      node.holdGpus(taskId, task.demand, gpus);
    }
    node.lostOnLink.clear();
    this.#nodes.sweepBefore(at.nowMs);
  }

  /** Re-evaluates the deadlines that a heartbeat or registration may have changed. */
  #afterContact(at: Moment, node: SchedulerNode, wasOnline: boolean): void {
    if (this.#peers.record(at.nowMs, node)) this.#sweep(at);
    else if (!wasOnline) this.#sweepNode(at, node);
  }

  #stopStale(node: SchedulerNode, ref: AttemptRef): void {
    this.#send(node, cancelDraft(ref, 'SIGTERM', true));
  }

  /** Whether the attempt still runs, and the unfinished tasks do not show that it is superseded. */
  #mayBeOrphan({ task_id: taskId, attempt, state }: ReportedAttempt): boolean {
    const record = this.view.task(taskId);
    if (state === 'ended') return false;
    if (!record) return true;
    // The restored task will run again, so an `exclusive` attempt must be stopped instead of kept as an
    // orphan.
    return attempt > record.attempt && record.spec.on_disconnect !== 'exclusive';
  }

  #updateOrphans(input: Extract<DispatcherInput, { type: `${string}orphan${string}` }>): void {
    const node = this.#nodes.get(input.nodeId);
    if (!node) return;
    if (input.type === 'orphans_described') {
      for (const summary of input.attempts) node.orphans.describe(summary);
      return;
    }
    const orphan = node.orphans.get(input.ref);
    if (!orphan) return;
    if (input.type === 'stop_orphan') {
      orphan.isStopping = true;
      this.#send(node, cancelDraft(input.ref, 'SIGTERM'));
    } else if (input.hasTaskEnded) {
      this.#forgetOrphan(node, input.ref);
      this.#stopStale(node, input.ref);
    } else orphan.isConfirmed = true;
  }

  #forgetOrphan(node: SchedulerNode, ref: AttemptRef): void {
    node.orphans.delete(ref);
    this.#isPlacementDue = true;
  }

  /** Returns the task if `ref` is its current attempt and this node holds it. */
  #current(nodeId: string, ref: AttemptRef): ActiveTask | undefined {
    const task = this.#tasks.get(ref.task_id);
    const isCurrent =
      task?.isPlaced && task.record.nodeId === nodeId && task.record.attempt === ref.attempt;
    return isCurrent &&
      !task.isEvicted &&
      isTrustedFor(this.#nodes.get(nodeId) ?? {}, task.record.spec)
      ? task
      : undefined;
  }

  #message(at: Moment, nodeId: string, session: number, message: LinkMessage): void {
    const node = this.#nodes.get(nodeId);
    if (!node || node.contact.session !== session) return;
    if (node.lostOnLink.size > 0) this.#resumeLink(at, node);
    switch (message.message_type) {
      case 'heartbeat': {
        const wasOnline = node.online;
        if (node.recordMeasurement(message.data)) this.#isPlacementDue = true;
        node.observations.decay(at.nowMs);
        this.#nodes.measured(node);
        if (message.data.status === 'stopping') node.contact.stopping = true;
        if (message.data.stops_attempts) node.contact.stopsAttempts = true;
        if (at.nowMs - node.contact.lastContactMs > node.contact.silentMs)
          node.contact.resumedMs = at.nowMs;
        this.#nodes.markSeen(at, node);
        this.#afterContact(at, node, wasOnline);
        return this.#renewLease(node, message.message_id);
      }
      case 'metrics':
        if (node.recordMeasurement(message.data)) this.#isPlacementDue = true;
        return this.#nodes.measured(node);
      case 'lending':
        this.#nodes.lend(at, node, message.data);
        return this.#updatePauseReasons(node);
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
        return this.#onParseError(at, node, message.data);
      default:
        return;
    }
  }

  /**
   * Updates the status text (`reason`) of a node's running tasks to show whether and why they are
   * paused.
   */
  #updatePauseReasons(node: SchedulerNode): void {
    for (const id of node.allocation.tasks.keys()) {
      const task = this.#tasks.get(id);
      if (task?.record.state !== 'running') continue;
      const reason = node.pauseReason ?? task.runningNote;
      if (task.record.reason === reason) continue;
      task.record.reason = reason;
      this.#outbox.changed(task);
    }
  }

  #renewLease(node: SchedulerNode, messageId: string): void {
    const draft = ackDraft(messageId, { lease_ms: node.contact.leaseMs });
    const { id: nodeId } = node;
    const { session } = node.contact;
    if (session !== null) this.#outbox.sendImmediately({ nodeId, session, draft });
  }

  #progress(
    at: Moment,
    node: SchedulerNode,
    message: Extract<LinkMessage, { message_type: 'task_accepted' | 'task_progress' }>,
  ): void {
    const task = this.#current(node.id, message.data);
    if (!task)
      return node.orphans.get(message.data) ? undefined : this.#stopStale(node, message.data);
    node.allocation.tasks.set(task.id, null);
    if (message.message_type !== 'task_progress') return;
    const { started_at: startedAt, readiness, message: progressText } = message.data;
    if (startedAt !== undefined) this.#started(at, task);
    const { is_preparing: isPreparing = startedAt === undefined } = message.data;
    if (!isPreparing) this.#recalls.started(at, task);
    if (readiness !== undefined) this.#tasks.observed(task, readiness);
    if (progressText !== undefined) this.#tasks.reportProgress(at, task, progressText);
  }

  #started(at: Moment, task: ActiveTask): void {
    const node = this.#nodes.get(task.record.nodeId);
    if (task.record.state === 'assigned') node?.recordTaskStart(task.id, at.nowMs);
    this.#tasks.started(at, task, node?.pauseReason ?? null);
  }

  #result(
    at: Moment,
    node: SchedulerNode,
    message: Extract<LinkMessage, { message_type: 'task_result' }>,
  ): void {
    const { data } = message;
    node.recordResult(data.status === 'lost' ? data.task_id : null);
    const task = this.#current(node.id, data);
    // The schema allows unknown fields, so remove those that only the controller may set.
    const { reused_from: _reusedFrom, held: _held, ...outcome }: AttemptOutcome = data.result;
    if (task)
      this.#endAttempt(
        at,
        task,
        statusOf(task, data.status, outcome),
        outcome.reason ?? null,
        outcome,
      );
    else this.#forgetOrphan(node, data);
    // Acknowledge stale and duplicate results too, so that the node can discard them.
    this.#send(node, ackDraft(message.message_id, { accepted: task !== undefined }));
  }

  /** Treats an assignment that the node could not parse as rejected. */
  #onParseError(at: Moment, node: SchedulerNode, error: DataOf<'error'>): void {
    const [taskId, attempt, kind] = error.original_message_id?.split('/') ?? [];
    if (taskId === undefined || kind !== 'assign') return;
    const task = this.#current(node.id, { task_id: taskId, attempt: Number(attempt) });
    if (task) this.#endAttempt(at, task, 'rejected', error.message, null);
  }

  /** Ends the current attempt and frees its resources. */
  #endAttempt(
    at: Moment,
    task: ActiveTask,
    state: AttemptEnd,
    reason: string | null,
    outcome: AttemptOutcome | null,
  ): void {
    // A program that requeues itself often exits before the signal arrives.
    if (task.isRequeued && (state === 'completed' || state === 'timeout'))
      return this.#endAttempt(at, task, 'preempted', task.preemptionReason, outcome);
    // A daemon that restarted during the grace period does not know why the process has ended.
    if (task.preemptionReason !== null && (state === 'failed' || state === 'rejected'))
      return this.#endAttempt(at, task, 'preempted', task.preemptionReason, outcome);
    const ran = this.#nodes.get(task.record.nodeId);
    if (ran) this.#metering.charge(at.nowMs, ran, task, outcome?.usage?.cpu_ms);
    if (outcome && (state === 'completed' || state === 'failed'))
      this.#bundles.finish(at, task, outcome, state === 'completed');
    // The start of a short command may not have been reported.
    if (outcome && state === 'completed') this.#recalls.started(at, task, outcome.execution_ms);
    this.#experience.attemptEnded(at.wallMs, task, { end: state, reason, outcome });
    const fault = faultOf(state, outcome);
    const rerun =
      fault === 'shortage' && ran && outcome
        ? this.#afterShortage(at, task, ran, outcome)
        : undefined;
    if (ran && !task.demand.isService) ran.allocation.lastEnd = { taskId: task.id, at: at.wallMs };
    if (ran) this.#free(ran, task);
    ran?.observations.recordAttempt(state === 'lost');
    if (ran && state === 'lost') this.#nodes.measured(ran);
    const fall = state === 'lost' ? ran?.suspectedCrashBy(task.id) : null;
    task.suspectedCrashes = fall ? [...task.suspectedCrashes, fall] : [];
    const vote = ran && task.record.spec.verify !== undefined && voteOf(ran.id, state, outcome);
    const counted = vote ? countVote(this.#nodes, task, vote) : undefined;
    for (const result of counted?.wrongResults ?? [])
      this.#outbox.emit({ type: 'outvoted', ...result });
    const isRank = task.record.spec.nodes !== undefined;
    if (isRank && ran && failedToPrepare(state, outcome))
      this.#ruleOutForJob(at, task, ran, reason);
    // The last rank to end decides for its job, although another rank may have failed.
    const search = fault === 'start' || isRank ? this.#searchOf(at, task, ran) : rerun;
    this.#tasks.endAttempt(at, task, state, outcome, { reason, verdict: counted?.verdict, search });
    this.#stopPeers(task);
    this.#isPlacementDue = true;
  }

  #afterShortage(
    at: Moment,
    task: ActiveTask,
    node: SchedulerNode,
    outcome: AttemptOutcome,
  ): NodeSearch {
    const alone =
      shortageOf(outcome) === 'gpu_memory'
        ? recordGpuShortage(this.#sources, at.wallMs, task, node, outcome)
        : recordShortage(this.#sources, at, task, node, outcome);
    if (!mayRunAgain(task))
      return {
        tried: [],
        canContinue: false,
        note: `that has happened ${task.shortages.count} times`,
      };
    const canContinue =
      alone === null || new Obstacles(this.#sources, at.wallMs).hasUntriedNode(task);
    return {
      tried: [],
      canContinue,
      ...(!canContinue && { note: `${alone}; no larger node can run it` }),
    };
  }

  /** Keeps all ranks of a multi-node job off the node on which one of them could not be prepared. */
  #ruleOutForJob(at: Moment, task: ActiveTask, node: SchedulerNode, reason: string | null): void {
    const text = reason?.slice(0, reasonLengthMax) ?? '';
    for (const rank of this.#tasks.gangOf(task))
      rank.addFailure([node.id], { fault: 'start', reason: text, at: at.wallMs });
  }

  #searchOf({ wallMs }: Moment, task: ActiveTask, ran: SchedulerNode | undefined): NodeSearch {
    const obstacles = new Obstacles(this.#sources, wallMs);
    if (task.demand.isService)
      return { tried: [], canContinue: ran !== undefined && obstacles.avoids(task, ran) };
    const tried = [...task.failures].flatMap(([id, { fault }]) =>
      fault === 'start' ? (this.#nodes.get(id)?.name ?? id) : [],
    );
    return { tried, canContinue: tried.length > 0 && obstacles.hasUntriedNode(task) };
  }

  #disconnect(at: Moment, nodeId: string, session: number): void {
    const node = this.#nodes.get(nodeId);
    if (!node || node.contact.session !== session) return;
    node.disconnect(at.nowMs);
    this.#sweep(at);
  }

  /**
   * Updates every node with new information from gossip or beacons, then checks again which nodes
   * are alive.
   */
  #applyEvidence(at: Moment, apply: (node: SchedulerNode) => void): void {
    for (const node of this.#nodes.values()) apply(node);
    this.#sweep(at);
  }

  #tick(at: Moment): void {
    if (this.#tasks.queueDelayed(at)) this.#isPlacementDue = true;
    if (this.#recheckMs <= at.nowMs) {
      this.#recheckMs = Number.POSITIVE_INFINITY;
      this.#isPlacementDue = true;
    }
    if (this.#nodes.nextSweepMs <= at.nowMs) this.#sweep(at);
    if (this.#recalls.nextMs <= at.nowMs) this.#recall(at);
  }

  #recall(at: Moment): void {
    for (const { task, from, to } of this.#recalls.due(at)) {
      task.recalledFor = to.id;
      const reason = `not started: ${from.name} was still preparing the task, and ${to.name} can start it sooner`;
      this.#send(from, recallDraft(task.ref, reason));
    }
  }

  /** Checks every node's deadlines: liveness, lost attempts and unacknowledged assignments. */
  #sweep(at: Moment): void {
    this.#nodes.beginSweep();
    for (const node of this.#nodes.values()) {
      this.#nodes.observe(at, node);
      this.#sweepNode(at, node);
      if (node.removed && node.allocation.tasks.size === 0) this.#nodes.delete(node);
    }
  }

  #sweepNode(at: Moment, node: SchedulerNode): void {
    for (const [taskId, sentMs] of node.allocation.tasks) this.#sweepTask(at, node, taskId, sentMs);
  }

  /**
   * Stops an attempt that requires a trusted node after its node was marked as untrusted. The node
   * may be disconnected and miss the cancellation. An attempt with `on_disconnect: exclusive` is
   * therefore replaced only after the node's lease has expired.
   */
  #evict(at: Moment, node: SchedulerNode, task: ActiveTask): void {
    task.isEvicted = true;
    // Do not wait for a commit. Heartbeats renew the attempt's lease even while commits fail.
    const draft = cancelDraft(task.ref, 'SIGKILL', true);
    if (node.contact.session !== null)
      this.#outbox.sendImmediately({ nodeId: node.id, session: node.contact.session, draft });
    const marginMs = leaseExtensionMs(task.record.spec) + this.#timing.exclusiveMarginMs;
    const expiredMs = node.trustedLeaseUntilMs + marginMs;
    if (task.record.spec.on_disconnect === 'exclusive' && at.nowMs < expiredMs) {
      return this.#nodes.sweepBefore(expiredMs);
    }
    this.#endAttempt(at, task, 'lost', `node ${node.name} is no longer trusted`, null);
  }

  #markLost(at: Moment, node: SchedulerNode, task: ActiveTask, sentMs: number | null): void {
    const { attempt, spec, cancelReason } = task.record;
    // Stop only an exclusive or cancelled attempt. For others, a cancellation would wait in the
    // unresponsive link and stop the attempt when the network recovers.
    if (spec.on_disconnect === 'exclusive' || cancelReason !== null)
      this.#stopStale(node, task.ref);
    else if (node.contact.session !== null) {
      node.lostOnLink.set(task.id, { attempt, sentMs, gpus: node.gpus.reservations.of(task.id) });
    }
    const reason = node.removed
      ? `node ${node.name} was removed from the cluster`
      : `node ${node.name} stopped responding`;
    this.#endAttempt(at, task, 'lost', reason, null);
  }

  /** Like `lossMs`, but later while the controller's own network may be the cause of the silence. */
  #lossMs(at: Moment, node: SchedulerNode, task: ActiveTask): number {
    const lostAtMs = lossMs(node, task, this.#timing);
    if (lostAtMs > at.nowMs || node.removed || task.record.cancelReason !== null) return lostAtMs;
    if (!mayRunElsewhere(node, task) || this.#peers.mayTakeOver(task, node, this.#nodes))
      return lostAtMs;
    return this.#peers.holdUntilMs(node);
  }

  #sweepTask(at: Moment, node: SchedulerNode, taskId: string, sentMs: number | null): void {
    const task = this.#tasks.get(taskId);
    if (!task) return;
    if (task.isEvicted || !isTrustedFor(node, task.record.spec)) return this.#evict(at, node, task);
    const lostAtMs = this.#lossMs(at, node, task);
    if (lostAtMs <= at.nowMs) return this.#markLost(at, node, task, sentMs);
    this.#nodes.sweepBefore(lostAtMs);
    const unreachableAtMs = unreachableMs(node, task.record, this.#timing);
    this.#tasks.setUnreachable(task, node, unreachableAtMs <= at.nowMs);
    if (!task.isUnreachable) this.#nodes.sweepBefore(unreachableAtMs);
    if (sentMs === null || node.contact.session === null) return;
    const resendMs = sentMs + this.#timing.resendMs;
    if (resendMs > at.nowMs) return this.#nodes.sweepBefore(resendMs);
    node.allocation.tasks.set(taskId, at.nowMs);
    this.#nodes.sweepBefore(at.nowMs + this.#timing.resendMs);
    this.#send(node, this.#assignment(task, node));
  }
}

/** A node must not complete a task with `verify` by reporting a success without a result. */
function statusOf(task: ActiveTask, status: AttemptEnd, outcome: AttemptOutcome): AttemptEnd {
  const lacksResult = task.record.spec.verify !== undefined && !isResult(status, outcome);
  return status === 'completed' && lacksResult ? 'failed' : status;
}
