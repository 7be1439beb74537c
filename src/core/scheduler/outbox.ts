/**
 * Collects the dispatcher's decisions (changes to store, messages and events) into batches, and
 * builds its messages to nodes.
 */

import type { NodeChange } from '../../domain/nodes/liveness.ts';
import type { ApiRole } from '../../domain/roles.ts';
import type { HostPathTerms } from '../../domain/tasks/assignment.ts';
import { timedSpec } from '../../domain/tasks/assignment.ts';
import type { Rendezvous } from '../../domain/tasks/multi-node.ts';
import { traceOfAttempt } from '../../domain/tasks/origin.ts';
import {
  type AttemptRecord,
  assignedSpec,
  seriesOf,
  type TaskGroup,
  type TaskRecord,
} from '../../domain/tasks/records.ts';
import { traceHeaders } from '../../lib/request-context.ts';
import type { DataOf, OutgoingMessage } from '../../platform/link/model/messages.ts';
import type { ActiveTask, AttemptRef } from './active-task.ts';

/** A message to a node. It is dropped if the control link with this session number has closed. */
export interface Send {
  readonly nodeId: string;
  readonly session: number;
  readonly draft: OutgoingMessage;
}

interface Recipient {
  readonly id: string;
  readonly contact: { readonly session: number | null };
}

/** A result that a majority of other nodes contradicted. */
export interface WrongResult {
  readonly nodeId: string;
  readonly taskId: string;
  readonly description: string;
}

/** A change in the dispatcher's memory, on which the caller may act before it is stored. */
export type ImmediateEvent =
  | { readonly type: 'node_changed'; readonly change: NodeChange }
  /** A task of the group was added or removed, or its state, readiness or reachability changed. */
  | { readonly type: 'group_changed'; readonly group: TaskGroup };

/** An event that may be reported only after its batch is stored. */
export type StoredEvent =
  /** `waitMs` is how long the task had been queued. */
  | { readonly type: 'assigned'; readonly waitMs: number }
  | ({ readonly type: 'outvoted' } & WrongResult);

/**
 * One batch of the dispatcher's decisions. `inserts`, `updates` and `attempts` must be durable
 * before `sends` are sent, `events` are reported and watchers are notified of `changed`. The other
 * fields do not depend on stored state and apply at once, so that leases are renewed even while the
 * disk is full.
 */
export interface Batch {
  readonly inserts: readonly TaskRecord[];
  readonly updates: readonly TaskRecord[];
  readonly attempts: readonly AttemptRecord[];
  readonly sends: readonly Send[];
  readonly immediateSends: readonly Send[];
  readonly events: readonly StoredEvent[];
  readonly immediateEvents: readonly ImmediateEvent[];
  /** The tasks with `reuse` that have started to wait for a `lookup` input. */
  readonly lookups: readonly Readonly<TaskRecord>[];
  /** Snapshots of the tasks with user-visible changes, for watchers. */
  readonly changed: readonly TaskRecord[];
}

/** Accumulates the dispatcher's decisions until the next drain. */
export class Outbox {
  readonly #dirty = new Map<string, ActiveTask>();
  /**
   * Ids of the tasks in `#dirty` that must be stored but have no user-visible change. These are
   * rare.
   */
  readonly #silentlyChanged = new Set<string>();
  #attempts: AttemptRecord[] = [];
  #sends: Send[] = [];
  #immediateSends: Send[] = [];
  #events: StoredEvent[] = [];
  readonly #immediateEvents: ImmediateEvent[] = [];
  readonly #lookups: TaskRecord[] = [];

  changed(task: ActiveTask): void {
    this.#dirty.set(task.id, task);
    this.#silentlyChanged.delete(task.id);
  }

  /** Like `changed`, but only stores the task and does not notify watchers. */
  changedSilently(task: ActiveTask): void {
    if (!this.#dirty.has(task.id)) this.#silentlyChanged.add(task.id);
    this.#dirty.set(task.id, task);
  }

  /** The tasks that have changed since the last `drain`. */
  get undrained(): Iterable<Readonly<ActiveTask>> {
    return this.#dirty.values();
  }

  ended(attempt: AttemptRecord): void {
    this.#attempts.push(attempt);
  }

  /** Does nothing if the node has no control link. */
  send({ id: nodeId, contact: { session } }: Recipient, draft: OutgoingMessage): void {
    if (session !== null) this.#sends.push({ nodeId, session, draft });
  }

  /** Like `send`, but does not wait for the commit. */
  sendImmediately({ id: nodeId, contact: { session } }: Recipient, draft: OutgoingMessage): void {
    if (session !== null) this.#immediateSends.push({ nodeId, session, draft });
  }

  emit(event: StoredEvent): void {
    this.#events.push(event);
  }

  emitImmediately(event: ImmediateEvent): void {
    this.#immediateEvents.push(event);
  }

  lookUp(task: TaskRecord): void {
    this.#lookups.push(task);
  }

  drainImmediateEvents(): readonly ImmediateEvent[] {
    return this.#immediateEvents.splice(0);
  }

  /**
   * Returns all collected changes and messages as one batch, and empties the outbox. The batch
   * contains copies of the task records. Later changes to these tasks become updates instead of
   * inserts.
   */
  drain(): Batch {
    const inserts: TaskRecord[] = [];
    const updates: TaskRecord[] = [];
    for (const task of this.#dirty.values()) {
      (task.isStored ? updates : inserts).push({ ...task.record });
      task.isStored = true;
    }
    this.#dirty.clear();
    const all = [...inserts, ...updates];
    const batch = {
      inserts,
      updates,
      attempts: this.#attempts,
      sends: this.#sends,
      immediateSends: this.#immediateSends,
      events: this.#events.splice(0),
      immediateEvents: this.drainImmediateEvents(),
      lookups: this.#lookups.splice(0),
      changed:
        this.#silentlyChanged.size === 0
          ? all
          : all.filter(({ id }) => !this.#silentlyChanged.has(id)),
    };
    this.#silentlyChanged.clear();
    this.#attempts = [];
    this.#sends = [];
    this.#immediateSends = [];
    return batch;
  }

  /**
   * Takes back a batch that could not be stored, so that the next `drain` returns it again. Newly
   * submitted tasks and their attempts are discarded instead. Messages about those tasks are still
   * requeued, but `Dispatcher.isCurrent` filters them out.
   */
  requeueBatch(batch: Batch, taskOf: (record: TaskRecord) => ActiveTask): void {
    const discarded = new Set(batch.inserts.map((record) => record.id));
    const visible = new Set(batch.changed.map((record) => record.id));
    for (const id of discarded) {
      this.#dirty.delete(id);
      this.#silentlyChanged.delete(id);
    }
    for (const record of batch.updates) {
      const task = this.#dirty.get(record.id) ?? taskOf(record);
      if (visible.has(record.id)) this.changed(task);
      else this.changedSilently(task);
    }
    const attempts = [...batch.attempts, ...this.#attempts];
    this.#attempts = attempts.filter(({ taskId }) => !discarded.has(taskId));
    this.#sends = [...batch.sends, ...this.#sends];
    this.#events = [...batch.events, ...this.#events];
  }
}

export type Signal = DataOf<'task_cancel'>['signal'];

/** Builds the `task_assign` message for a task's current attempt. */
export function assignDraft(
  record: TaskRecord,
  {
    leaseMs,
    account,
    role = 'submitter',
    hasHostNetwork,
    isUntrusted,
    gpus = [],
    existingVolumes = [],
    hostPaths,
    shareRights,
    interruption,
    rendezvous,
    bundleWaitMs,
    ownInputs = 0,
  }: {
    readonly leaseMs: number;
    readonly account: string;
    readonly role?: ApiRole;
    /** UUIDs of the GPUs reserved for the attempt. */
    readonly gpus?: readonly string[];
    readonly hasHostNetwork?: boolean | undefined;
    readonly isUntrusted?: boolean;
    readonly existingVolumes?: readonly string[];
    readonly hostPaths?: HostPathTerms | undefined;
    readonly shareRights?: string | undefined;
    readonly interruption?: string | undefined;
    readonly rendezvous?: Rendezvous | undefined;
    readonly bundleWaitMs?: number | undefined;
    readonly ownInputs?: number | undefined;
  },
): OutgoingMessage {
  const { env: environment = {}, ...payload } = assignedSpec(record);
  const { origin = {} } = record;
  const trace = traceOfAttempt(origin, record.attempt);
  const series = seriesOf(record);
  return {
    message_type: 'task_assign',
    // If the node cannot parse the message, its error quotes this id, which identifies the attempt.
    message_id: `${record.id}/${record.attempt}/assign`,
    data: {
      task: {
        task_id: record.id,
        attempt: record.attempt,
        task_type: record.spec.driver ?? 'exec',
        priority: record.priority,
        timeout: timedSpec(record).timeout_ms ?? null,
        payload,
        requirements: record.spec.requirements ?? {},
        environment,
        lease_ms: leaseMs,
        ...(gpus.length === 0 ? {} : { gpus: [...gpus] }),
        ...(existingVolumes.length === 0 ? {} : { existing_volumes: [...existingVolumes] }),
        ...(hostPaths && { host_paths: { ...hostPaths, existing: [...hostPaths.existing] } }),
        ...(interruption && { interruption }),
        ...(rendezvous && { rendezvous }),
        ...(series !== undefined && { series }),
        ...(ownInputs > 0 && { own_inputs: ownInputs }),
        ...(record.group?.kind === 'service' && { service_id: record.group.id }),
        ...(record.bundle !== undefined && { bundle: record.bundle }),
        ...(bundleWaitMs && { bundle_wait_ms: bundleWaitMs }),
        ...(record.givenBack && { given_back: record.givenBack }),
        account,
        ...(shareRights && { share_rights: shareRights }),
        role,
        ...(hasHostNetwork && { has_host_network: true }),
        ...(isUntrusted && { is_untrusted: true }),
        ...(origin.requestId !== undefined && { request_id: origin.requestId }),
        ...(trace && traceHeaders(trace)),
      },
    },
  };
}

/**
 * Builds a `task_cancel` message. `stale` means that the controller has given up on the attempt, so
 * the node must stop it and report no result.
 */
export function cancelDraft(
  { task_id, attempt }: AttemptRef,
  signal: Signal,
  stale = false,
): OutgoingMessage {
  const data = { task_id, attempt, signal, ...(stale ? { stale } : {}) };
  return { message_type: 'task_cancel', data };
}

/** Stops an attempt that is no longer its task's current one. */
export function staleCancelDraft(ref: AttemptRef): OutgoingMessage {
  return cancelDraft(ref, 'SIGTERM', true);
}

export function preemptDraft(ref: AttemptRef, reason: string): OutgoingMessage {
  return { message_type: 'task_preempt', data: { ...ref, reason } };
}

export function recallDraft(ref: AttemptRef, reason: string): OutgoingMessage {
  return { message_type: 'task_recall', data: { ...ref, reason } };
}

export function ackDraft(messageId: string, result: unknown): OutgoingMessage {
  return {
    message_type: 'ack',
    reply_to: messageId,
    data: { original_message_id: messageId, result },
  };
}
