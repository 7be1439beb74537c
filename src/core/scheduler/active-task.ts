/** The scheduler's in-memory state for one unfinished task. */

import type { HostPathTerms } from '../../domain/tasks/assignment.ts';
import { timedSpec } from '../../domain/tasks/assignment.ts';
import type { Rendezvous } from '../../domain/tasks/multi-node.ts';
import type { ExitCause, Readiness } from '../../domain/tasks/outcome.ts';
import { reportsReadiness } from '../../domain/tasks/port-spec.ts';
import { rankOf, type TaskRecord } from '../../domain/tasks/records.ts';
import type { TaskSpec } from '../../domain/tasks/spec.ts';
import { writesToShare } from '../../domain/tasks/storage-spec.ts';
import type { NodeLimit, NodeTallies } from './array-results.ts';
import type { Fault } from './fault.ts';
import {
  type Demand,
  demandKey,
  demandOf,
  placementRole,
  type TaskOwner,
} from './placement/demand.ts';
import type { ClusterPolicy } from './placement/task-policy.ts';
import type { ReadyTask } from './ready-queue.ts';
import type { SuspectedCrash } from './scheduler-node.ts';
import type { Vote } from './votes.ts';

/** The queue's capacity is measured in slots. This many characters of spec JSON occupy one slot. */
export const slotLength = 4096;

/**
 * Each character of a node selector counts this many times towards the size of a spec, because the
 * compiled selector uses far more memory than its text.
 */
const selectorWeight = 100;

/**
 * Returns a task's size in queue slots. Unfinished tasks are held in memory, so a large spec takes
 * several.
 */
export function slotsOf(spec: TaskSpec): number {
  const where = spec.requirements?.node ?? '';
  return Math.ceil((JSON.stringify(spec).length + where.length * selectorWeight) / slotLength);
}

/**
 * Returns the account and role for the `owner` field of a task record. For example, a task that is
 * owned by an API key belongs to the account of the key's user.
 */
export type OwnerOf = (owner: string) => TaskOwner & {
  /** Called for each assignment of a task with `mounts`. */
  hostPathsOf?(task: TaskRecord, nodeId: string): HostPathTerms;
  /** Called for each assignment. See `Assignment`. */
  shareRights?(): string;
};

/** The default `OwnerOf`: each owner gets a separate account and the `submitter` role. */
export const separateOwner: OwnerOf = (account) => ({ account, role: 'submitter' });

/** The settings of a job array that affect placement. */
export interface ArrayTerms {
  readonly id: string;
  readonly maxRunning: number | null;
  readonly failFast: boolean;
  /** The template of the items. */
  readonly spec: TaskSpec;
  /** How often the user has retried the array. */
  readonly generation: number;
  /** Whether each item belongs to one node, as with `--each`. */
  readonly isPinned: boolean;
  /** Returns the number of items that have no task yet. */
  backlog(): number;
  /** Whether the items have outputs, and none has yet shown how much space they need. */
  hasUnsizedOutputs(): boolean;
  /** Returns the stored results on each node. */
  tallies(): NodeTallies;
  /** Called when a node has a free slot, but too little memory or disk space for another item. */
  onLimited(nodeId: string, limit: NodeLimit): void;
}

/** How the last attempt of a task on one node has failed. */
export interface Failure {
  /** `size` means that the node is too small for the task. See shortages.ts. */
  readonly fault: Fault | 'size';
  readonly reason: string;
  /** The time of the first failure on the node, on the controller's wall clock. */
  readonly at: number;
}

/** Failures by node id. */
export type Failures = ReadonlyMap<string, Failure>;

export const noFailures: Failures = new Map();

/** Whether another attempt on the node would fail in the same way. */
export function rulesOutNode(failure: Failure | undefined): failure is Failure {
  return failure?.fault === 'start' || failure?.fault === 'size';
}

/** How often a node has lacked memory or disk space for a task, and the memory that it expects to need. */
export interface Shortages {
  readonly count: number;
  readonly needBytes: number;
  /** On each of its GPUs. */
  readonly gpuNeedBytes: number;
}

export const noShortages: Shortages = { count: 0, needBytes: 0, gpuNeedBytes: 0 };

/** Returns a key that is equal for the tasks that may wait behind each other. See `ReadyQueue`. */
export function queueKey(
  demand: Demand,
  priority: number,
  groupId = '',
  failures = noFailures,
): string {
  const avoided = [...failures].map(([nodeId, { fault }]) => `${nodeId}:${fault}`).sort();
  return `${priority} ${groupId} ${avoided.join()} ${demandKey(demand)}`;
}

const noVotes: readonly Vote[] = [];

/** An unfinished task: its record, and transient state that only the dispatcher needs. */
export class ActiveTask implements ReadyTask {
  readonly record: TaskRecord;
  readonly order: number;
  readonly account: string;
  demand: Demand;
  demandKey: string;
  /** Undefined unless the task is an element of a job array. */
  readonly array: ArrayTerms | undefined;
  /** Number of queue slots that the task occupies. */
  readonly slotCount: number;
  /** Whether the task has been inserted into the store. */
  isStored: boolean;
  /** When the last progress report was accepted. */
  lastProgressMs = Number.NEGATIVE_INFINITY;
  /** Readiness of the current attempt as reported by its node, or null if none was reported. */
  readiness: Readiness | null = null;
  /** The current attempt has been ready, or was already running when this controller started. */
  mayHaveServed = false;
  /** How often the node restarted the current attempt while it had no controller. */
  restarts = 0;
  /** Whether the node of the current attempt is not responding. The attempt may still be running. */
  isUnreachable = false;
  /** Why the current attempt is being preempted, or null if it is not. */
  preemptionReason: string | null = null;
  /** Whether the task is queued again however the current attempt exits. */
  isRequeued = false;
  /** Whether the current attempt is being killed because its node lost trust, even if only briefly. */
  isEvicted = false;
  /** Whether the task waits because this controller has seen its last attempt end by preemption. */
  wasPreempted = false;
  /** The node for which the current attempt is being recalled, or for which the last one was. */
  recalledFor: string | null = null;
  /** Whether a recall has ended one of its attempts. See recalls.ts. */
  wasRecalled = false;
  /** When the task last entered the queue, in wall-clock ms. Null if that was at its creation. */
  queuedAt: number | null = null;
  /** Description of how the previous attempt ended, or null if this controller has not seen one. */
  previousAttemptEnd: string | null = null;
  /** The cause that the node reported for the previous attempt, if this controller has seen one. */
  previousCause: ExitCause | null = null;
  /** When a user last had this replica retried, in wall-clock ms. Cleared by the next health report. */
  retriedAt: number | null = null;
  /** Ids of the dependencies that have not ended. Absent if the task has no dependencies. */
  pendingDependencies?: Set<string>;
  /**
   * The nodes that became unresponsive right after this task started on them, in consecutive
   * attempts.
   */
  suspectedCrashes: readonly SuspectedCrash[] = [];
  /** For a rank of a multi-node job, the peers of the attempt that this controller has assigned. */
  rendezvous?: Rendezvous | undefined;
  /** The results that a task with `verify` has collected so far. */
  votes: readonly Vote[] = noVotes;
  /** The nodes on which the task has failed, and which it may therefore avoid. See avoidance.ts. */
  failures = noFailures;
  shortages = noShortages;
  /** Whether the task waits for the lookup of an earlier result instead of for a node. */
  awaitsLookup = false;
  /** Why a reconciler keeps the task unplaced, like a scheduling gate in Kubernetes. Null once open. */
  gate?: string | null;
  /** Why the last attempt that ran lost its node or a share, if it did. */
  interruption?: string | undefined;
  /** Up to when, on the monotonic clock, the current attempt's reservation has been metered. */
  meteredMs = 0;
  /** How much of the current attempt's CPU time has been metered, or null if that is unknown. */
  meteredCpuMs: number | null = 0;

  /** @param order The submission sequence number. A lower number means an older task. */
  constructor(
    record: TaskRecord,
    isStored: boolean,
    order = 0,
    owner = separateOwner(record.owner),
    { policy, array }: { policy?: ClusterPolicy | null; array?: ArrayTerms | undefined } = {},
  ) {
    this.record = record;
    this.order = order;
    this.array = array;
    this.account = owner.account;
    const { group } = record;
    // By default, a service's replicas are spread across nodes, and a job array's elements are not.
    // The spec's `placement` overrides that.
    const { placement } = record.spec;
    const isApart = placement === undefined ? group?.index === undefined : placement === 'spread';
    const apart = isApart ? group?.id : null;
    this.demand = demandOf(
      record.spec,
      apart,
      owner,
      policy?.forTask(record.spec, record.owner, placementRole(record.spec, owner.role)),
    );
    this.demandKey = this.#demandKey();
    this.slotCount = slotsOf(record.spec);
    this.isStored = isStored;
    const { failedOn } = record.origin ?? {};
    if (failedOn !== undefined)
      this.recordFailure([failedOn], { fault: 'task', reason: '', at: record.createdAt });
  }

  extendTimeout(timeoutMs: number, policy: ClusterPolicy | null): void {
    this.record.extendedTimeoutMs = timeoutMs;
    this.demand = { ...this.demand, timeoutMs };
    this.setPolicy(policy);
  }

  /** Evaluates a new policy for the task. The caller must rebuild the ready queue. */
  setPolicy(policy: ClusterPolicy | null): void {
    const { owner } = this.record;
    this.demand = {
      ...this.demand,
      policy: policy?.forTask(timedSpec(this.record), owner, this.demand.role) ?? null,
    };
    this.demandKey = this.#demandKey();
  }

  /** Replaces the votes, and excludes their nodes from placement. The task must not be queued. */
  setVotes(votes: readonly Vote[]): void {
    this.votes = votes;
    this.demand = { ...this.demand, voters: votes.map(({ nodeId }) => nodeId) };
    this.demandKey = this.#demandKey();
  }

  /** The task must not be queued. Ranks ignore this: see `addFailure`. */
  recordFailure(nodeIds: readonly string[], failure: Failure): void {
    const { lifetime, nodes, verify } = this.record.spec;
    if (lifetime === 'service') return this.#recordReplicaFailure(nodeIds, failure);
    if (nodes !== undefined) return;
    // Any other failure of a verified task is a vote, which already excludes its node.
    if (verify !== undefined && !rulesOutNode(failure)) return;
    this.addFailure(nodeIds, failure);
  }

  /**
   * A replica leaves a node only if it cannot start there, and has no data there. Waiting for a busy node
   * would prolong an outage, so no node is ruled out.
   */
  #recordReplicaFailure(nodeIds: readonly string[], failure: Failure): void {
    const { spec } = this.record;
    const hasData =
      this.demand.volumes.length > 0 ||
      spec.host_access !== undefined ||
      writesToShare(spec, 'local');
    if (failure.fault !== 'start' || hasData) return;
    // The replica has returned to a node for lack of others, which may have been repaired since.
    if (nodeIds.some((id) => this.failures.has(id))) this.failures = noFailures;
    this.addFailure(nodeIds, { ...failure, fault: 'node' });
  }

  /** Records a failure unconditionally, such as that of any rank of the task's multi-node job. */
  addFailure(nodeIds: readonly string[], failure: Failure): void {
    const failures = new Map(this.failures);
    for (const id of nodeIds)
      failures.set(id, { ...failure, at: failures.get(id)?.at ?? failure.at });
    this.failures = failures;
    this.demandKey = this.#demandKey();
  }

  /** The task must not be queued. */
  recordShortage({ needBytes = 0, gpuNeedBytes = 0 }: Partial<Shortages>): void {
    const before = this.shortages;
    this.shortages = {
      count: before.count + 1,
      needBytes: Math.max(before.needBytes, needBytes),
      gpuNeedBytes: Math.max(before.gpuNeedBytes, gpuNeedBytes),
    };
    this.demandKey = this.#demandKey();
  }

  /** Records whether the attempt that has just ended was given back. The task must not be queued. */
  settleRecall(isGivenBack: boolean): void {
    if (this.recalledFor === null) return;
    // The attempt that follows a recall cannot be recalled again, so its end clears the node too.
    if (!isGivenBack || this.wasRecalled) this.recalledFor = null;
    this.wasRecalled ||= isGivenBack;
    this.demandKey = this.#demandKey();
  }

  /** Tasks with the same requirements must not block each other if their obstacles can differ. */
  #demandKey(): string {
    const groupId = this.array?.id ?? this.serviceId;
    const key = queueKey(this.demand, this.priority, groupId, this.failures);
    if (this.recalledFor === null && this.shortages.count === 0) return key;
    return `${this.recalledFor} ${this.shortages.needBytes} ${this.shortages.gpuNeedBytes} ${key}`;
  }

  /** The spec that describes the kind of work. All items of an array have the same. */
  get template(): TaskSpec {
    return this.array?.spec ?? this.record.spec;
  }

  /** Undefined unless the task is a replica. */
  get serviceId(): string | undefined {
    const { group } = this.record;
    return group?.kind === 'service' ? group.id : undefined;
  }

  get id(): string {
    return this.record.id;
  }

  /** Identifies the current attempt in link messages. */
  get ref(): AttemptRef {
    return { task_id: this.record.id, attempt: this.record.attempt };
  }

  get priority(): number {
    return this.record.priority;
  }

  get isReady(): boolean {
    return this.record.state === 'queued' && !this.awaitsLookup && !this.gate && !this.isFollower;
  }

  /** Whether the task is a rank of a multi-node job that is placed together with rank 0. */
  get isFollower(): boolean {
    return this.record.spec.nodes !== undefined && rankOf(this.record) > 0;
  }

  /** Whether the task is running and ready. See `reportsReadiness`. */
  get isServing(): boolean {
    const { state, spec } = this.record;
    return state === 'running' && (!reportsReadiness(spec) || this.readiness?.is_ready === true);
  }

  /** The status text of a running attempt that its node has restarted, or null. */
  get restartNote(): string | null {
    if (this.restarts === 0) return null;
    const times = this.restarts === 1 ? 'once' : `${this.restarts} times`;
    return `restarted ${times} by its node while the controller was unreachable`;
  }

  /** The status text of a running attempt that is not paused. */
  get runningNote(): string | null {
    return this.readiness?.is_ready === false ? (this.readiness.reason ?? null) : this.restartNote;
  }

  /** Whether a node holds the current attempt. */
  get isPlaced(): boolean {
    return this.record.state === 'assigned' || this.record.state === 'running';
  }
}

/** A waiting task, or a spec that has not been submitted. */
export type Contender = Pick<
  ActiveTask,
  | 'account'
  | 'demand'
  | 'demandKey'
  | 'priority'
  | 'order'
  | 'array'
  | 'serviceId'
  | 'template'
  | 'failures'
  | 'recalledFor'
  | 'shortages'
>;

/** Identifies an attempt in link messages. */
export interface AttemptRef {
  readonly task_id: string;
  readonly attempt: number;
}
