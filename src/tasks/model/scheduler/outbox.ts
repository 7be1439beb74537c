import type { DataOf, OutgoingMessage } from '../../../platform/link/model/messages.ts';
import type { AttemptRecord, TaskRecord } from '../records.ts';
import type { ActiveTask } from './active-tasks.ts';

/** A message to a node; void once that session is gone. */
export interface Send {
  readonly nodeId: string;
  readonly session: number;
  readonly draft: OutgoingMessage;
}

/**
 * What the dispatcher decided. `inserts`, `updates` and `attempts` must be durable before anything of
 * `sends` and `changed` is let out; `promptSends` promise nothing durable and go at once, so that
 * leases are renewed even while the disk is full.
 */
export interface Batch {
  readonly inserts: readonly TaskRecord[];
  readonly updates: readonly TaskRecord[];
  readonly attempts: readonly AttemptRecord[];
  readonly sends: readonly Send[];
  readonly promptSends: readonly Send[];
  /** Snapshots of every task that changed as people see it, for those who watch. */
  readonly changed: readonly TaskRecord[];
}

/** What the dispatcher has decided since it was drained last. */
export class Outbox {
  readonly #dirty = new Map<string, ActiveTask>();
  /** Those of them in which there is nothing new for people: very few. */
  readonly #noted = new Set<string>();
  #attempts: AttemptRecord[] = [];
  #sends: Send[] = [];
  #promptSends: Send[] = [];

  changed(task: ActiveTask): void {
    this.#dirty.set(task.id, task);
    this.#noted.delete(task.id);
  }

  /** Like `changed`, for what only the store must know. */
  noted(task: ActiveTask): void {
    if (!this.#dirty.has(task.id)) this.#noted.add(task.id);
    this.#dirty.set(task.id, task);
  }

  ended(attempt: AttemptRecord): void {
    this.#attempts.push(attempt);
  }

  send(send: Send): void {
    this.#sends.push(send);
  }

  sendPromptly(send: Send): void {
    this.#promptSends.push(send);
  }

  /** Everything so far, as snapshots. A task counts as stored from here on. */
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
      promptSends: this.#promptSends,
      changed: this.#noted.size === 0 ? all : all.filter(({ id }) => !this.#noted.has(id)),
    };
    this.#noted.clear();
    this.#attempts = [];
    this.#sends = [];
    this.#promptSends = [];
    return batch;
  }

  /**
   * Takes back a batch that could not be stored, without the history of its submissions. Messages
   * for them come again: see `Dispatcher.isCurrent`.
   */
  undrain(batch: Batch, taskOf: (record: TaskRecord) => ActiveTask): void {
    const never = new Set(batch.inserts.map((record) => record.id));
    const news = new Set(batch.changed.map((record) => record.id));
    for (const id of never) {
      this.#dirty.delete(id);
      this.#noted.delete(id);
    }
    for (const record of batch.updates) {
      const task = this.#dirty.get(record.id) ?? taskOf(record);
      if (news.has(record.id)) this.changed(task);
      else this.noted(task);
    }
    const attempts = [...batch.attempts, ...this.#attempts];
    this.#attempts = attempts.filter(({ taskId }) => !never.has(taskId));
    this.#sends = [...batch.sends, ...this.#sends];
  }
}

/** An attempt, as messages name it. */
export interface AttemptRef {
  readonly task_id: string;
  readonly attempt: number;
}

export type Signal = DataOf<'task_cancel'>['signal'];

/**
 * The current attempt of a task, for the node that is to run it.
 */
export function assignDraft(
  record: TaskRecord,
  {
    leaseMs,
    account,
    gpus = [],
  }: {
    readonly leaseMs: number;
    readonly account: string;
    /** UUIDs of those reserved for it. */
    readonly gpus?: readonly string[];
  },
): OutgoingMessage {
  // These are over.
  const { env, after: _after, start_at: _startAt, ...payload } = record.spec;
  const { id, index } = record.group ?? {};
  return {
    message_type: 'task_assign',
    // The node's refusal of an unreadable line names this id, and by it the attempt.
    message_id: `${record.id}/${record.attempt}/assign`,
    data: {
      task: {
        task_id: record.id,
        attempt: record.attempt,
        task_type: record.spec.driver ?? 'exec',
        priority: record.priority,
        timeout: record.spec.timeout_ms ?? null,
        payload,
        requirements: record.spec.requirements ?? {},
        environment:
          index === undefined
            ? (env ?? {})
            : { ...env, MUSTER_GROUP: id ?? '', MUSTER_INDEX: String(index) },
        lease_ms: leaseMs,
        ...(gpus.length === 0 ? {} : { gpus: [...gpus] }),
        account,
      },
    },
  };
}

/** @param stale the attempt is not current any more: it is to end at once and report nothing */
export function cancelDraft(
  { task_id, attempt }: AttemptRef,
  signal: Signal,
  stale = false,
): OutgoingMessage {
  const data = { task_id, attempt, signal, ...(stale ? { stale } : {}) };
  return { message_type: 'task_cancel', data };
}

export function ackDraft(messageId: string, result: unknown): OutgoingMessage {
  return {
    message_type: 'ack',
    reply_to: messageId,
    data: { original_message_id: messageId, result },
  };
}
