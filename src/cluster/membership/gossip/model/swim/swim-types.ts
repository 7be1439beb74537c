/** Inputs, outputs and shared context of the SWIM state machine. */

import type { Profile } from '../../../../../domain/cluster/gossip-profile.ts';
import type { Address } from '../../../../../lib/ip-address.ts';
import type { StreamMessage } from '../wire/stream.ts';
import type { MemberList, SwimMember } from './member.ts';
import type { SwimRandom } from './random.ts';
import type { Timers } from './timers.ts';

/**
 * An input to the state machine. An exchange is one TCP stream with one message in each direction.
 * An outgoing exchange starts with an `ask` output and ends with an `answered` or `failed` input.
 * An incoming exchange starts with a `request` input and has a negative id.
 */
export type SwimInput =
  | { readonly type: 'wake' }
  | { readonly type: 'packet'; readonly from: Address; readonly bytes: Uint8Array }
  | { readonly type: 'request'; readonly exchange: number; readonly message: StreamMessage }
  | { readonly type: 'answered'; readonly exchange: number; readonly message: StreamMessage }
  | { readonly type: 'failed'; readonly exchange: number; readonly reason: string };

/** I/O that the state machine needs the caller to perform. */
export type SwimOutput =
  | { readonly type: 'packet'; readonly to: Address; readonly bytes: Uint8Array }
  | {
      readonly type: 'ask';
      readonly exchange: number;
      readonly to: Address;
      readonly bytes: Uint8Array;
      readonly timeoutMs: number;
    }
  /** The response to a request. If `bytes` is undefined, close the stream without responding. */
  | { readonly type: 'answer'; readonly exchange: number; readonly bytes: Uint8Array | undefined };

/**
 * Callbacks through which Serf, the protocol layer on top of SWIM, sends and receives its data.
 * memberlist calls this a delegate. All callbacks run synchronously inside `handle`.
 */
export interface SwimDelegate {
  /**
   * Returns messages to piggyback on a packet. `overheadBytes` is the framing overhead per message.
   */
  broadcasts(overheadBytes: number, bytesMax: number): readonly Uint8Array[];
  /** Whether the delegate has queued broadcasts. */
  hasBroadcasts(): boolean;
  /**
   * Handles an incoming message for the upper layer. The message shares memory with the packet, so
   * copy any part that is kept.
   */
  message(message: Uint8Array): void;
  localState(join: boolean): Uint8Array;
  mergeState(state: Uint8Array, join: boolean): void;
  /** A direct ping was acked. */
  notifyPingComplete(member: SwimMember, roundTripMs: number): void;
  notifyJoin(member: SwimMember): void;
  notifyUpdate(member: SwimMember): void;
  /** A member died or left. */
  notifyLeave(member: SwimMember): void;
  /** Another address claimed an existing member's name. The existing member keeps the name. */
  conflict(member: SwimMember, other: Address): void;
}

/** Initial values of the counters for traffic, errors and exceeded limits. */
export const zeroCounters = {
  'packet.label': 0,
  'packet.key': 0,
  'packet.checksum': 0,
  'packet.malformed': 0,
  packets: 0,
  streams: 0,
  streamProblems: 0,
  malformedMessages: 0,
  unknownMessages: 0,
  pingsForOthers: 0,
  tooManyMembers: 0,
  tooManyRelays: 0,
  tooManyExchanges: 0,
  failedProbes: 0,
  refutations: 0,
  conflicts: 0,
  stalls: 0,
};
export type SwimCounters = typeof zeroCounters;

/** State and I/O helpers shared by the components of one SWIM instance. */
export interface SwimContext {
  readonly name: string;
  readonly address: Address;
  readonly ip: Uint8Array;
  readonly profile: Profile;
  readonly random: SwimRandom;
  readonly timers: Timers;
  readonly members: MemberList;
  readonly awareness: Awareness;
  readonly delegate: SwimDelegate;
  readonly counters: SwimCounters;
  /** Sends a message in one packet, and piggybacks as many broadcasts as fit. */
  send(to: Address, message: Uint8Array): void;
  /** Sends only these messages in one packet, with a checksum if the member supports it. */
  sendTo(member: SwimMember, messages: readonly Uint8Array[]): void;
  /** Queues a broadcast. It replaces any queued broadcast with the same key. */
  broadcast(key: string, message: Uint8Array, finished?: () => void): void;
  /**
   * Sends a request over TCP and calls `onResponse` once. Returns false if too many streams are
   * open.
   */
  sendStreamRequest(
    to: Address,
    message: Uint8Array,
    timeoutMs: number,
    onResponse: StreamResponseHandler,
  ): boolean;
}

/** Receives the response, or a string that explains the failure. */
export type StreamResponseHandler = (answer: StreamMessage | string) => void;

/**
 * This node's estimate of its own health, from the Lifeguard extensions to SWIM. 0 is healthy. The
 * score rises when there are signs that this node itself is slow or cut off: a probe fails and the
 * members that were asked to help do not respond either, or other nodes wrongly suspect this one.
 * Successful probes lower the score.
 */
export class Awareness {
  readonly #max: number;
  #score = 0;

  /** @param max Exclusive upper bound of the score. */
  constructor(max: number) {
    this.#max = max;
  }

  get score(): number {
    return this.#score;
  }

  add(delta: number): void {
    this.#score = Math.min(Math.max(0, this.#score + delta), this.#max - 1);
  }

  /** Scales a timeout by the score, so that an unhealthy node gives its peers more time. */
  scale(durationMs: number): number {
    return durationMs * (this.#score + 1);
  }
}
