/** Cluster event types, their constructors, and a bounded in-memory event log. */

import type { NodeChange } from '../../../domain/nodes/liveness.ts';
import type { NodeRecord } from '../../../domain/nodes/node-record.ts';
import { causeOf, publicTitle, type TaskRecord, taskTitle } from '../../../domain/tasks/records.ts';
import type { TaskState } from '../../../domain/tasks/states.ts';
import type { Owned } from '../../../lib/principals.ts';

/** The kinds of object that an event can be about. */
export const eventKinds = ['node', 'task', 'alert', 'cluster'] as const;
export type EventKind = (typeof eventKinds)[number];

/** An event in the cluster, with its cause. */
export interface ClusterEvent {
  readonly kind: EventKind;
  /**
   * The new state, or what happened. `joined`: a node was admitted. `ca_settled`: a CA rotation
   * finished and only one CA is trusted. `copy_found`: a duplicate controller was started.
   * `outvoted`: other nodes contradicted this node's result.
   * `notice`: a notification that a user requested.
   */
  readonly what:
    | Exclude<NodeChange['to'], 'joining'>
    | 'joined'
    | 'renamed'
    | 'outvoted'
    | TaskState
    | 'deleted'
    | 'firing'
    | 'resolved'
    | 'ca_replaced'
    | 'ca_settled'
    | 'copy_found'
    | 'leader_changed'
    | 'volume_promoted'
    | 'notice';
  /** The node's name; for a task, the node that it is assigned to. Null if there is none. */
  readonly node: string | null;
  readonly nodeId: string | null;
  readonly taskId: string | null;
  /** The task's display name. */
  readonly taskName?: string;
  readonly isReplica?: true;
  /** Present for a task. Callers who may not read the task receive only its `publicName`, and no cause. */
  readonly work?: Owned & { readonly publicName: string };
  /** The cause as shown to users, or null if it is unknown. */
  readonly cause: string | null;
  readonly requestId?: string;
  /** Wall-clock milliseconds. */
  readonly at: number;
}

export interface NumberedEvent extends ClusterEvent {
  /** Starts at 1 when the controller starts, and increases by one with each event. */
  readonly sequence: number;
}

/** Keeps one ring buffer per kind, so that a burst of task events does not evict node events. */
export class EventLog {
  readonly #rings: Readonly<Record<EventKind, Ring>>;
  #last = 0;

  /** @param bounds The number of events to retain for each kind. */
  constructor(bounds: Readonly<Record<EventKind, number>>) {
    this.#rings = {
      node: new Ring(bounds.node),
      task: new Ring(bounds.task),
      alert: new Ring(bounds.alert),
      cluster: new Ring(bounds.cluster),
    };
  }

  /** The sequence number of the newest event, or 0 if there is none. */
  get last(): number {
    return this.#last;
  }

  add(event: ClusterEvent): void {
    this.#last += 1;
    this.#rings[event.kind].add({ ...event, sequence: this.#last });
  }

  /**
   * Returns up to `countMax` events after `sequence`, oldest first. `isGap` is true if some were
   * evicted.
   */
  after(
    sequence: number,
    kinds: readonly EventKind[],
    countMax: number,
  ): { readonly events: readonly NumberedEvent[]; readonly isGap: boolean } {
    const rings = kinds.map((kind) => this.#rings[kind]);
    const events = rings.flatMap((ring) => ring.after(sequence).slice(0, countMax));
    events.sort((a, b) => a.sequence - b.sequence);
    return {
      events: events.slice(0, countMax),
      isGap: rings.some((ring) => ring.lastDropped > sequence),
    };
  }

  /** Returns the events that a request caused, oldest first. */
  ofRequest(requestId: string): readonly NumberedEvent[] {
    return this.#rings.task.after(0).filter((event) => event.requestId === requestId);
  }

  /** Returns the most recent events, oldest first. */
  newest(kinds: readonly EventKind[], countMax: number): readonly NumberedEvent[] {
    const events = kinds.flatMap((kind) => this.#rings[kind].after(0).slice(-countMax));
    return events.toSorted((a, b) => a.sequence - b.sequence).slice(-countMax);
  }
}

/** A fixed-size ring buffer of events in sequence order. */
class Ring {
  readonly #countMax: number;
  #events: NumberedEvent[] = [];
  /** The index of the oldest event, once the ring is full. */
  #start = 0;
  /** The sequence number of the most recently evicted event. */
  lastDropped = 0;

  constructor(countMax: number) {
    this.#countMax = countMax;
  }

  add(event: NumberedEvent): void {
    const oldest = this.#events[this.#start];
    if (this.#events.length < this.#countMax || oldest === undefined) {
      this.#events.push(event);
      return;
    }
    this.lastDropped = oldest.sequence;
    this.#events[this.#start] = event;
    this.#start = (this.#start + 1) % this.#countMax;
  }

  /** Returns the events after `sequence`, oldest first. */
  after(sequence: number): readonly NumberedEvent[] {
    let low = 0;
    let high = this.#events.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      const found = this.#at(middle);
      if (found !== undefined && found.sequence > sequence) high = middle;
      else low = middle + 1;
    }
    const count = this.#events.length - low;
    return Array.from({ length: count }, (_, i) => this.#at(low + i)).filter(
      (event) => event !== undefined,
    );
  }

  #at(index: number): NumberedEvent | undefined {
    return this.#events[(this.#start + index) % this.#countMax];
  }
}

/** Returns the event for a node's admission to the cluster. */
export function joinedEvent({ id, name, joinedAt: at }: NodeRecord): ClusterEvent {
  const cause = 'admitted to the cluster';
  return { kind: 'node', what: 'joined', node: name, nodeId: id, taskId: null, cause, at };
}

/** Returns the event for a node's change of name. */
export function renamedEvent(
  { id, name }: NodeRecord,
  formerName: string,
  at: number,
): ClusterEvent {
  const cause = `renamed from ${formerName}`;
  return { kind: 'node', what: 'renamed', node: name, nodeId: id, taskId: null, cause, at };
}

/**
 * Returns the events for a node's state change. Empty for `joining`, which `joinedEvent` covers.
 */
export function nodeEvents(change: NodeChange): readonly ClusterEvent[] {
  const { nodeId, name: node, to, cause, at } = change;
  if (to === 'joining') return [];
  return [{ kind: 'node', what: to, node, nodeId, taskId: null, cause, at }];
}

/**
 * Returns the event for a task that entered its current state.
 * @param node The name of the task's node.
 * @param at Wall-clock milliseconds.
 * @param requestId The request that caused the change. Default: the one that created the task.
 */
export function taskEvent(
  task: TaskRecord,
  node: string | null,
  at: number,
  requestId = task.origin?.requestId,
): ClusterEvent {
  const { id: taskId, spec, state: what, nodeId, owner, ownerId, createdAt } = task;
  const cause = causeOf(task);
  return {
    kind: 'task',
    what,
    node,
    nodeId,
    taskId,
    taskName: taskTitle(spec),
    ...(task.group?.kind === 'service' && { isReplica: true }),
    work: { owner, ownerId, createdAt, publicName: publicTitle(spec) },
    cause,
    at,
    ...(requestId !== undefined && { requestId }),
  };
}
