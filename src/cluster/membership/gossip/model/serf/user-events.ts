/** Serf user events: sending, deduplication and delivery. */
import { copyOf, equalBytes } from '../../../../../lib/bytes.ts';
import { MusterError } from '../../../../../lib/errors.ts';
import type { BroadcastQueue } from '../swim/broadcast-queue.ts';
import { encodeMessage } from '../wire/struct.ts';
import type { LamportClock } from './lamport-clock.ts';
import { RecentBuffer } from './lamport-clock.ts';
import { serfTypes, type UserEventMessage, userEvent } from './messages.ts';
import type { SerfOutput } from './serf-types.ts';

type SeenEvent = Pick<UserEventMessage, 'name' | 'payload'>;

/** Broadcasts user events and delivers each one once, in no particular order. */
export class UserEvents {
  readonly clock: LamportClock;
  readonly #queue: BroadcastQueue;
  readonly #bytesMax: number;
  readonly #emit: (output: SerfOutput) => void;
  readonly #recent = new RecentBuffer<SeenEvent>(
    (a, b) => a.name === b.name && equalBytes(a.payload, b.payload),
  );

  constructor(deps: {
    clock: LamportClock;
    queue: BroadcastQueue;
    bytesMax: number;
    emit: (output: SerfOutput) => void;
  }) {
    this.clock = deps.clock;
    this.#queue = deps.queue;
    this.#bytesMax = deps.bytesMax;
    this.#emit = deps.emit;
  }

  /** Sends an event to all nodes, including this one. Throws PAYLOAD_TOO_LARGE. */
  send(name: string, payload: Uint8Array, canCoalesce: boolean): void {
    const event = { lTime: this.clock.time, name, payload: copyOf(payload), canCoalesce };
    const message = encodeMessage(serfTypes.userEvent, userEvent, event);
    if (message.length > this.#bytesMax) {
      throw new MusterError('PAYLOAD_TOO_LARGE', 'the event is too large', {
        details: `the size is ${message.length} bytes, the limit is ${this.#bytesMax}`,
        suggestion: 'send a reference and fetch the data elsewhere',
      });
    }
    this.clock.increment();
    this.handle(event);
    this.#queue.add(message);
  }

  /** Delivers an event. Returns true if it is new and should be rebroadcast. */
  handle(event: UserEventMessage): boolean {
    const { lTime, name, canCoalesce } = event;
    if (!this.clock.witness(lTime)) return false;
    const payload = copyOf(event.payload);
    if (!this.#recent.add(lTime, { name, payload }, this.clock.time)) return false;
    this.#emit({ type: 'userEvent', name, payload, lTime, canCoalesce });
    return true;
  }

  ignoreBefore(lTime: number): void {
    this.#recent.ignoreBefore(lTime);
  }

  /** Returns the recent events, which are sent to peers in a full state sync (push/pull). */
  recent(): readonly { readonly lTime: number; readonly events: readonly SeenEvent[] }[] {
    return this.#recent.all().map(({ lTime, items }) => ({ lTime, events: items }));
  }
}
