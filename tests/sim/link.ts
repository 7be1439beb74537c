import { decodeLine, encodeLine } from '../../src/platform/link/model/line-codec.ts';
import type { LinkMessage, OutgoingMessage } from '../../src/platform/link/model/messages.ts';
import type { Host } from './host.ts';
import type { World } from './world.ts';

/** How often a message that cannot get through is tried again. */
const stallCheckMs = 1000;

/** The network of one node: how long a message takes each way, and until when none gets through. */
export interface Lane {
  readonly delayMs: () => number;
  /** On top of the delay, for a while. */
  extraMs: number;
  stalledUntilMs: number;
}

export interface Receiver {
  readonly host: Host;
  message(message: LinkMessage): void;
  closed(): void;
}

/** One direction of a link: ordered and reliable until it breaks. Carries encoded lines. */
export class Wire {
  readonly #world: World;
  readonly #lane: Lane;
  readonly #receiver: Receiver;
  #queue: { readonly readyMs: number; readonly line: string | null }[] = [];
  #isBroken = false;
  #isEnded = false;
  #count = 0;

  constructor(world: World, lane: Lane, receiver: Receiver) {
    this.#world = world;
    this.#lane = lane;
    this.#receiver = receiver;
  }

  send(draft: OutgoingMessage, sender: string, target: string): string {
    const { message_type, reply_to, data } = draft;
    this.#count += 1;
    const message = {
      message_type,
      sender_id: sender,
      target_id: target,
      message_id: draft.message_id ?? `${sender}-${this.#count}`,
      ...(reply_to === undefined ? {} : { reply_to }),
      timestamp: '2026-01-01T00:00:00Z',
      data,
      // Type and data come from one draft, so that they belong together.
    } as LinkMessage;
    this.#put(encodeLine(message).slice(0, -1));
    return message.message_id;
  }

  /** The sender closes: the receiver learns of it behind everything that was sent. */
  end(): void {
    this.#put(null);
    this.#isEnded = true;
  }

  /** What is under way is lost, and nothing follows. The receiver notices after `noticeMs`. */
  break(noticeMs: number): void {
    if (this.#isBroken) return;
    this.#isBroken = true;
    this.#queue = [];
    this.#world.after(noticeMs, () => this.#receiver.host.whenAwake(() => this.#receiver.closed()));
  }

  #put(line: string | null): void {
    if (this.#isBroken || this.#isEnded) return;
    const lastMs = this.#queue.at(-1)?.readyMs ?? 0;
    const readyMs = Math.max(lastMs, this.#world.nowMs + this.#lane.delayMs() + this.#lane.extraMs);
    this.#queue.push({ readyMs, line });
    this.#world.after(readyMs - this.#world.nowMs, () => this.#pump());
  }

  #pump(): void {
    const { nowMs } = this.#world;
    const head = this.#queue[0];
    if (!head || head.readyMs > nowMs) return;
    const stalledMs = this.#lane.stalledUntilMs - nowMs;
    if (stalledMs > 0) {
      // The network may be repaired before its time.
      this.#world.after(Math.min(stalledMs, stallCheckMs), () => this.#pump());
      return;
    }
    this.#receiver.host.whenAwake(() => this.#deliver());
  }

  #deliver(): void {
    for (let head = this.#queue[0]; head && head.readyMs <= this.#world.nowMs; ) {
      this.#queue.shift();
      this.#take(head.line);
      head = this.#queue[0];
    }
  }

  #take(line: string | null): void {
    if (line === null) return this.#receiver.closed();
    const decoded = decodeLine(line);
    if (!decoded.ok) this.#world.fail(`a core sent what its peer refuses: ${decoded.detail}`);
    this.#receiver.message(decoded.message);
  }
}
