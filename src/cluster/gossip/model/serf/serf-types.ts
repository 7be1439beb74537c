import type { Address } from '../swim/address.ts';
import type { SwimMember, Versions } from '../swim/member.ts';
import type { Profile } from '../swim/profile.ts';
import type { SwimRandom } from '../swim/random.ts';
import type { SwimOutput } from '../swim/swim-types.ts';
import type { WireSettings } from '../wire/packet.ts';
import { decode, dictionary, encodeMessage, text } from '../wire/struct.ts';
import type { Snapshot } from './snapshot.ts';

/** What became of a member. `reap`: it was gone for so long that it is forgotten. */
export type MemberChange = 'join' | 'leave' | 'failed' | 'update' | 'reap';

/** A query of another node that this one should answer, or not. */
export interface IncomingQuery {
  readonly lTime: number;
  readonly id: number;
  readonly name: string;
  readonly payload: Uint8Array;
  /** The node that asked, and where it wants the answer. */
  readonly from: string;
  readonly address: Address;
  readonly relayFactor: number;
  /** Lived time after which nobody listens any more. */
  readonly deadline: number;
}

/** What the machine wants done or told. */
export type SerfOutput =
  | SwimOutput
  | { readonly type: 'member'; readonly change: MemberChange; readonly member: Member }
  | {
      readonly type: 'userEvent';
      readonly name: string;
      readonly payload: Uint8Array;
      readonly lTime: number;
      readonly canCoalesce: boolean;
    }
  | { readonly type: 'query'; readonly query: IncomingQuery }
  /** The key ring changed: keep it. */
  | { readonly type: 'keys' }
  | { readonly type: 'snapshot'; readonly text: string; readonly replaces: boolean }
  /** Leaving is done: others know. */
  | { readonly type: 'left' }
  /** Another node has our name, and most nodes mean that one. This machine does nothing more. */
  | { readonly type: 'nameLost' };

/** Serf's defaults, in ms. */
export const serfTiming = {
  /** How long a leave, removal or change of tags may take to be gossiped. */
  broadcastTimeoutMs: 5000,
  /** How long a node that leaves goes on answering, until all know. */
  leavePropagateMs: 1000,
  reapIntervalMs: 15_000,
  reconnectIntervalMs: 30_000,
  /** How long a failed node is expected back. */
  reconnectTimeoutMs: 24 * 3_600_000,
  /** How long it is known that a node left. */
  tombstoneTimeoutMs: 24 * 3_600_000,
  recentIntentTimeoutMs: 5 * 60_000,
  /** What changes within this time is written to the snapshot together. */
  snapshotDelayMs: 500,
  /** Times gossip interval × ⌈log10(nodes + 1)⌉: how long a query is open by default. */
  queryTimeoutMultiplier: 16,
} as const;
export type SerfTiming = { readonly [K in keyof typeof serfTiming]: number };

export interface SerfOptions {
  readonly name: string;
  readonly address: Address;
  readonly tags: Tags;
  readonly profile: Profile;
  readonly timing?: Partial<SerfTiming>;
  readonly wire: WireSettings;
  readonly random: SwimRandom;
  /** Versions of memberlist's and Serf's protocol to speak: 2…5 each. */
  readonly versions?: Partial<Versions>;
  /** Null: nothing is remembered. */
  readonly snapshot: Snapshot | null;
  /** A user event as encoded, at most; up to `serfLimits.userEventBytesMax`. */
  readonly userEventBytesMax?: number;
}

/** What a node says of itself, by name. */
export type Tags = ReadonlyMap<string, string>;

const tagsStruct = dictionary(text);
/** First byte of tags; before there were tags, the bytes were the node's role. */
const magicByte = 255;

/** Tags as they travel with membership. */
export function encodeTags(tags: Tags): Uint8Array {
  return encodeMessage(magicByte, tagsStruct, tags);
}

/** Tags of any age; those that cannot be read are none. */
export function decodeTags(meta: Uint8Array): Tags {
  if (meta[0] !== magicByte) {
    return new Map([['role', new TextDecoder().decode(meta)]]);
  }
  const decoded = decode(tagsStruct, meta, 1);
  return decoded.problem === undefined ? decoded.value : new Map();
}

/** What a cluster thinks of a node. `failed` nodes are expected back, `left` ones are not. */
export const memberStatuses = { none: 0, alive: 1, leaving: 2, left: 3, failed: 4 } as const;
export type MemberStatus = Exclude<keyof typeof memberStatuses, 'none'>;

/** One node of the cluster. */
export interface Member {
  readonly name: string;
  readonly address: Address;
  readonly tags: Tags;
  readonly status: MemberStatus;
  readonly versions: Versions;
}

/** A member with what only the machine needs. */
export interface MemberEntry {
  member: Member;
  /** The IP address as it came. */
  ip: Uint8Array;
  /** Lamport time of the last intent. */
  statusLTime: number;
  /** Lived time when it failed or left. */
  goneAt: number;
}

/** What membership says of a member, with a status. */
export function toMember(swim: SwimMember, status: MemberStatus): Member {
  const { name, address, versions, meta } = swim;
  return { name, address, versions, status, tags: decodeTags(meta) };
}
