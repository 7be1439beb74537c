/** Types, default timings and tag encoding for the Serf layer. */

import type { Profile } from '../../../../../domain/cluster/gossip-profile.ts';
import type { Address } from '../../../../../lib/ip-address.ts';
import type { SwimMember, Versions } from '../swim/member.ts';
import type { SwimRandom } from '../swim/random.ts';
import type { SwimOutput } from '../swim/swim-types.ts';
import type { WireSettings } from '../wire/settings.ts';
import { decode, dictionary, encodeMessage, text } from '../wire/struct.ts';
import type { Snapshot } from './snapshot.ts';

/**
 * A member event type. `reap` means that a failed or left member was removed from the member list.
 */
export type MemberChange = 'join' | 'leave' | 'failed' | 'update' | 'reap';

/** A received query, to which this node may respond. */
export interface IncomingQuery {
  readonly lTime: number;
  readonly id: number;
  readonly name: string;
  readonly payload: Uint8Array;
  /** Name of the sender. Responses go to `address`. */
  readonly from: string;
  readonly address: Address;
  readonly relayFactor: number;
  /** The `Timers.now` time after which the sender ignores responses. */
  readonly deadline: number;
}

/** An action or event emitted by the Serf state machine. */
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
  /** The encryption keys changed and should be persisted. */
  | { readonly type: 'keys' }
  | { readonly type: 'snapshot'; readonly text: string; readonly replaces: boolean }
  /** This node's announcement that it is leaving has had time to reach the other members. */
  | { readonly type: 'left' }
  /**
   * Another node uses the same name, and the members voted for that node. The state machine has
   * stopped.
   */
  | { readonly type: 'nameLost' };

/** Serf's defaults, in ms. */
export const serfTiming = {
  /** Maximum time to wait for a leave, force-leave or tag update to be broadcast. */
  broadcastTimeoutMs: 5000,
  /** How long a leaving node keeps responding, so that its announcement can reach all members. */
  leavePropagateMs: 1000,
  reapIntervalMs: 15_000,
  reconnectIntervalMs: 30_000,
  /**
   * How long nodes try to reconnect to a failed member before they remove it from the member list.
   */
  reconnectTimeoutMs: 24 * 3_600_000,
  /** How long a node that left stays in the member list. */
  tombstoneTimeoutMs: 24 * 3_600_000,
  recentIntentTimeoutMs: 5 * 60_000,
  /** Changes within this window are written to the snapshot in one batch. */
  snapshotDelayMs: 500,
  /**
   * The default query timeout is `queryTimeoutMultiplier` × the gossip interval × ⌈log10(nodes +
   * 1)⌉.
   */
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
  /** Rejects the keyring queries, with which any member could read or replace this node's keys. */
  readonly rejectsKeyQueries?: boolean;
  readonly random: SwimRandom;
  /** The memberlist and Serf protocol versions to use, each from 2 to 5. */
  readonly versions?: Partial<Versions>;
  /**
   * The saved list of known members, which lets the node rejoin after a restart. Null disables it.
   */
  readonly snapshot: Snapshot | null;
  /** Maximum encoded size of a user event, up to `serfLimits.userEventBytesMax`. */
  readonly userEventBytesMax?: number;
}

/** A node's key-value metadata. */
export type Tags = ReadonlyMap<string, string>;

const tagsStruct = dictionary(text);
/**
 * First byte of node metadata that contains tags. Without it, the metadata is in Serf's older
 * format, which holds only the node's role.
 */
const magicByte = 255;

/** Encodes tags as memberlist node metadata. */
export function encodeTags(tags: Tags): Uint8Array {
  return encodeMessage(magicByte, tagsStruct, tags);
}

/** Decodes tags, or a legacy role, from node metadata. Malformed metadata gives no tags. */
export function decodeTags(meta: Uint8Array): Tags {
  if (meta[0] !== magicByte) {
    return new Map([['role', new TextDecoder().decode(meta)]]);
  }
  const decoded = decode(tagsStruct, meta, 1);
  return decoded.problem === undefined ? decoded.value : new Map();
}

/**
 * Member statuses and their wire values. Serf reconnects to `failed` nodes but not to `left` ones.
 */
export const memberStatuses = { none: 0, alive: 1, leaving: 2, left: 3, failed: 4 } as const;
export type MemberStatus = Exclude<keyof typeof memberStatuses, 'none'>;

/** A member of the gossip pool. */
export interface Member {
  readonly name: string;
  readonly address: Address;
  readonly tags: Tags;
  readonly status: MemberStatus;
  readonly versions: Versions;
}

/** A member with the state machine's internal bookkeeping. */
export interface MemberEntry {
  member: Member;
  /** The IP address bytes as received. */
  ip: Uint8Array;
  /**
   * The logical timestamp (Lamport time) of the member's last announcement that it is joining or
   * leaving.
   */
  statusLTime: number;
  /** The `Timers.now` time at which the member failed or left. */
  departedAtMs: number;
}

/** Builds a Serf member from a SWIM member and a status. */
export function toMember(swim: SwimMember, status: MemberStatus): Member {
  const { name, address, versions, meta } = swim;
  return { name, address, versions, status, tags: decodeTags(meta) };
}
