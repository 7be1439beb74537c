import type { StreamMessage } from '../wire/stream.ts';
import type { Address } from './address.ts';
import type { MemberList, SwimMember } from './member.ts';
import type { Profile } from './profile.ts';
import type { SwimRandom } from './random.ts';
import type { Timers } from './timers.ts';

/**
 * What happens to the machine. An exchange is one stream with one message each way: we `ask` and it is
 * `answered` or has `failed`, or another node makes a `request`. Its number is chosen by who opens it;
 * numbers of requests are negative.
 */
export type SwimInput =
  | { readonly type: 'wake' }
  | { readonly type: 'packet'; readonly from: Address; readonly bytes: Uint8Array }
  | { readonly type: 'request'; readonly exchange: number; readonly message: StreamMessage }
  | { readonly type: 'answered'; readonly exchange: number; readonly message: StreamMessage }
  | { readonly type: 'failed'; readonly exchange: number; readonly reason: string };

/** What the machine wants done. */
export type SwimOutput =
  | { readonly type: 'packet'; readonly to: Address; readonly bytes: Uint8Array }
  | {
      readonly type: 'ask';
      readonly exchange: number;
      readonly to: Address;
      readonly bytes: Uint8Array;
      readonly timeoutMs: number;
    }
  /** The answer to a request; none: close the stream. */
  | { readonly type: 'answer'; readonly exchange: number; readonly bytes: Uint8Array | undefined };

/** The layer above: what it adds to messages, and what it is told. All of it runs inside `handle`. */
export interface SwimDelegate {
  /** Messages to gossip along. `overheadBytes` is what each costs besides its length. */
  broadcasts(overheadBytes: number, bytesMax: number): readonly Uint8Array[];
  /** Messages wait in its queues. */
  hasBroadcasts(): boolean;
  /** A message of this layer from another node. Views of the packet: copy what is kept. */
  message(message: Uint8Array): void;
  localState(join: boolean): Uint8Array;
  mergeState(state: Uint8Array, join: boolean): void;
  /** Travels with every answer to a ping. */
  ackPayload(): Uint8Array;
  /** A ping was answered directly. */
  pinged(member: SwimMember, roundTripMs: number, payload: Uint8Array): void;
  joined(member: SwimMember): void;
  updated(member: SwimMember): void;
  /** Dead, or left. */
  gone(member: SwimMember): void;
  /** Another address claims the name of a member, which keeps it. */
  conflict(member: SwimMember, other: Address): void;
}

/** What went wrong or was bounded, since the start. */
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

/** What the parts of one membership machine share. */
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
  /** One packet, with as much gossip as fits. */
  send(to: Address, message: Uint8Array): void;
  /** One packet with just these messages, checksummed if the member understands that. */
  sendTo(member: SwimMember, messages: readonly Uint8Array[]): void;
  /** Gossips; a later message with the same key replaces it. */
  broadcast(key: string, message: Uint8Array, finished?: () => void): void;
  /** Opens a stream, writes the message and hears once what came of it. False: too many are open. */
  ask(to: Address, message: Uint8Array, timeoutMs: number, heard: AnswerHandler): boolean;
}

/** The answer as it came, or a sentence that says why there is none. */
export type AnswerHandler = (answer: StreamMessage | string) => void;

/**
 * Local health: how much this node doubts itself (0: not at all). Probes that fail while others hear
 * well, and being accused, raise it; answered probes lower it. From Lifeguard.
 */
export class Awareness {
  readonly #max: number;
  #score = 0;

  /** @param max scores are below it */
  constructor(max: number) {
    this.#max = max;
  }

  get score(): number {
    return this.#score;
  }

  add(delta: number): void {
    this.#score = Math.min(Math.max(0, this.#score + delta), this.#max - 1);
  }

  /** A node in doubt gives others more time. */
  scale(durationMs: number): number {
    return durationMs * (this.#score + 1);
  }
}
