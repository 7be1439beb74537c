/** The simulated transport of the control link. */

import { linkProtocol } from '../../src/daemon/link-messages.ts';
import { decodeLine, encodeLine } from '../../src/platform/link/model/line-codec.ts';
import type { LinkMessage, OutgoingMessage } from '../../src/platform/link/model/messages.ts';
import type { Host } from './host.ts';
import type { World } from './world.ts';

/** Retry interval for a message that is blocked by a partition. */
const stallCheckMs = 1000;

/** One direction of a node's network: its latency and the time until which it is partitioned. */
export interface Lane {
  readonly delayMs: () => number;
  /** Temporary additional latency. */
  extraMs: number;
  stalledUntilMs: number;
}

export interface Receiver {
  readonly host: Host;
  message(message: LinkMessage): void;
  closed(): void;
}

/** One direction of a link. It carries encoded lines, reliably and in order, until it breaks. */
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
      // The type and the data come from the same draft, so they match.
    } as LinkMessage;
    this.#enqueue(encodeLine(message).slice(0, -1));
    return message.message_id;
  }

  /** Closes the sending side. The receiver sees the close after all earlier messages. */
  end(): void {
    this.#enqueue(null);
    this.#isEnded = true;
  }

  /**
   * Drops all messages in flight and all later ones. The receiver detects this after `noticeMs`.
   */
  break(noticeMs: number): void {
    if (this.#isBroken) return;
    this.#isBroken = true;
    this.#queue = [];
    this.#world.after(noticeMs, () => this.#receiver.host.whenAwake(() => this.#receiver.closed()));
  }

  #enqueue(line: string | null): void {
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
      // Poll, because the partition may be healed early.
      this.#world.after(Math.min(stalledMs, stallCheckMs), () => this.#pump());
      return;
    }
    this.#receiver.host.whenAwake(() => this.#deliver());
  }

  #deliver(): void {
    for (let head = this.#queue[0]; head && head.readyMs <= this.#world.nowMs;) {
      this.#queue.shift();
      this.#receive(head.line);
      head = this.#queue[0];
    }
  }

  #receive(line: string | null): void {
    if (line === null) return this.#receiver.closed();
    const decoded = decodeLine(linkProtocol, line);
    if (!decoded.ok)
      this.#world.fail(`a state machine sent a message that its peer rejects: ${decoded.detail}`);
    this.#receiver.message(decoded.message);
  }
}
