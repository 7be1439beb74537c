import type { NodeRecord } from '../../../cluster/identity/model/node-record.ts';
import type { NodeChange } from '../../../cluster/nodes/model/liveness.ts';
import { causeOf, type TaskRecord, taskTitle } from '../../../tasks/model/records.ts';
import type { TaskState } from '../../../tasks/model/states.ts';

/** What events are about. */
export const eventKinds = ['node', 'task', 'alert', 'cluster'] as const;
export type EventKind = (typeof eventKinds)[number];

/** Something that happened in the cluster, with its cause. */
export interface ClusterEvent {
  readonly kind: EventKind;
  /**
   * What it became. `joined`: a machine was let in; `ca_settled`: one CA alone is trusted again;
   * `copy_found`: a copy of the controller was started; `notice`: somebody wanted to be told of this.
   */
  readonly what:
    | Exclude<NodeChange['to'], 'joining'>
    | 'joined'
    | 'renamed'
    | TaskState
    | 'deleted'
    | 'firing'
    | 'resolved'
    | 'ca_replaced'
    | 'ca_settled'
    | 'copy_found'
    | 'notice';
  /** Name of the node; of a task the one it is on. Null: none yet. */
  readonly node: string | null;
  readonly nodeId: string | null;
  readonly taskId: string | null;
  /** What people call the task. */
  readonly taskName?: string;
  /** Why, for people; null: nobody said. */
  readonly cause: string | null;
  /** Wall-clock ms. */
  readonly at: number;
}

export interface NumberedEvent extends ClusterEvent {
  /** Grows by one with every event of the controller's life, from 1. */
  readonly sequence: number;
}

/** The last events of each kind, so that a burst of tasks does not push out what happened to nodes. */
export class EventLog {
  readonly #rings: Readonly<Record<EventKind, Ring>>;
  #last = 0;

  /** @param bounds how many events of each kind are kept */
  constructor(bounds: Readonly<Record<EventKind, number>>) {
    this.#rings = {
      node: new Ring(bounds.node),
      task: new Ring(bounds.task),
      alert: new Ring(bounds.alert),
      cluster: new Ring(bounds.cluster),
    };
  }

  /** Number of the newest event; 0: there was none. */
  get last(): number {
    return this.#last;
  }

  add(event: ClusterEvent): void {
    this.#last += 1;
    this.#rings[event.kind].add({ ...event, sequence: this.#last });
  }

  /** The oldest events after that number, at most so many; `isGap`: some before them are gone. */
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

  /** The newest events, oldest first. */
  newest(kinds: readonly EventKind[], countMax: number): readonly NumberedEvent[] {
    const events = kinds.flatMap((kind) => this.#rings[kind].after(0).slice(-countMax));
    return events.toSorted((a, b) => a.sequence - b.sequence).slice(-countMax);
  }
}

/** The last so many events, in order. */
class Ring {
  readonly #countMax: number;
  #events: NumberedEvent[] = [];
  /** Where the oldest stands, once the ring is full. */
  #start = 0;
  /** Number of the newest event that is not kept any more. */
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

  /** Those after that number, oldest first. */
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

/** A machine was let in. */
export function joinedEvent({ id, name, joinedAt: at }: NodeRecord): ClusterEvent {
  const cause = 'it was let in';
  return { kind: 'node', what: 'joined', node: name, nodeId: id, taskId: null, cause, at };
}

/** A machine is called something else. */
export function renamedEvent(
  { id, name }: NodeRecord,
  formerName: string,
  at: number,
): ClusterEvent {
  const cause = `it was ${formerName}`;
  return { kind: 'node', what: 'renamed', node: name, nodeId: id, taskId: null, cause, at };
}

/** Empty for a step that `joinedEvent` has told already. */
export function nodeEvents(change: NodeChange): readonly ClusterEvent[] {
  const { nodeId, name: node, to, cause, at } = change;
  if (to === 'joining') return [];
  return [{ kind: 'node', what: to, node, nodeId, taskId: null, cause, at }];
}

/**
 * A task came into its state.
 *
 * @param node name of the node it is on
 * @param at wall-clock ms
 */
export function taskEvent(task: TaskRecord, node: string | null, at: number): ClusterEvent {
  const { id: taskId, spec, state: what, nodeId } = task;
  const cause = causeOf(task);
  return { kind: 'task', what, node, nodeId, taskId, taskName: taskTitle(spec), cause, at };
}
