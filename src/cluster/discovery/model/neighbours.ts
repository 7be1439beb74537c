import { limits } from '../../../lib/limits.ts';
import type { Address } from '../../gossip/model/swim/address.ts';
import type { JsonObject } from './canonical-json.ts';
import { CardAssembly } from './descriptor.ts';
import type { BeaconRecord, BeaconSender, CardPart } from './messages.ts';
import { type Presence, presenceAfter } from './timing.ts';

/** How a member was heard. */
export type Channel = 'multicast' | 'unicast';

/** When: monotonic ms for durations, wall-clock ms for comparing clocks. */
export interface Moment {
  readonly now: number;
  readonly wallNow: number;
}

/** A member of the cluster, as its beacons show it. */
export interface Neighbour {
  readonly id: string;
  readonly boot: string;
  readonly record: BeaconRecord;
  /** What it was heard from: where it can be asked. */
  readonly address: Address;
  /** When it was heard by multicast, monotonic ms; -Infinity: never. */
  readonly multicastAtMs: number;
  /** Its clock minus ours, ms; network and whole seconds make it inexact. */
  readonly clockAheadMs: number;
  /** Monotonic ms. */
  readonly heardAtMs: number;
  readonly card: JsonObject | null;
}

/**
 * What became of a heartbeat. `repeated`: the same by another way, or twice. `stale`: older than what is
 * known, so a replay. `unconfirmed`: it may be a replay, so its sender has to answer first. `full`: there
 * is no room for another node.
 */
export type Acceptance =
  | 'first'
  | 'restarted'
  | 'newer'
  | 'repeated'
  | 'stale'
  | 'unconfirmed'
  | 'full';

export interface Heard {
  readonly from: BeaconSender;
  readonly record: BeaconRecord;
  /** Where the datagram came from. */
  readonly source: Address;
  readonly channel: Channel;
  /** It answers a question of ours, so it is no replay whatever its clock says. */
  readonly isAnswer: boolean;
}

/** A captured heartbeat is of no use for longer, unless the node is there and has said nothing since. */
export const freshMs = 60_000;

type Mark = Pick<Neighbour, 'boot'> & { readonly seq: number };

/** The members that are heard, by node id. Only what was verified comes here. */
export class Neighbours {
  readonly #nodes = new Map<string, Neighbour>();
  /** Who was heard last at an address. */
  readonly #ids = new Map<string, string>();
  /** The newest that every node ever said, also of those that are gone: nothing older counts again. */
  readonly #marks = new Map<string, Mark>();
  readonly #assemblies = new Map<string, CardAssembly>();

  hear(at: Moment, heard: Heard): Acceptance {
    const { from, record } = heard;
    const mark = this.#marks.get(from.node_id);
    if (mark !== undefined) {
      const order = compare(mark, { boot: from.boot, seq: record.seq });
      if (order === 0 && !heard.isAnswer) return 'repeated';
      if (order > 0) return 'stale';
    }
    const known = this.#live(from.node_id, at.now);
    if (!heard.isAnswer && !isFresh(at, record, known)) return 'unconfirmed';
    if (!this.#nodes.has(from.node_id) && !this.#makeRoom(at.now)) return 'full';
    this.#note(at, heard, known);
    if (known === undefined) return 'first';
    return known.boot === from.boot ? 'newer' : 'restarted';
  }

  /** The card of a node is complete when its last part comes. */
  takePart(sha256: (data: Uint8Array) => Uint8Array, nodeId: string, part: CardPart): void {
    const node = this.#nodes.get(nodeId);
    if (node === undefined || node.record.card !== part.digest || node.card !== null) return;
    let assembly = this.#assemblies.get(nodeId);
    if (assembly?.digest !== part.digest) assembly = new CardAssembly(part.digest);
    this.#assemblies.set(nodeId, assembly);
    const card = assembly.add(sha256, part);
    if (card === undefined) return;
    this.#assemblies.delete(nodeId);
    this.#nodes.set(nodeId, { ...node, card });
  }

  /** Undefined when it is unknown or removed. */
  get(nodeId: string, now: number): Neighbour | undefined {
    return this.#live(nodeId, now);
  }

  /** Those that are there or stale, in the order they were first heard. */
  all(now: number): readonly Neighbour[] {
    return [...this.#nodes.values()].filter((node) => presenceOf(node, now) !== 'removed');
  }

  /** Is this the address of one that is there? */
  hasAddress(host: string, now: number): boolean {
    return this.#live(this.#ids.get(host) ?? '', now)?.address.host === host;
  }

  forget(nodeId: string): void {
    this.#leaveAddress(nodeId);
    this.#nodes.delete(nodeId);
    this.#assemblies.delete(nodeId);
  }

  #live(nodeId: string, now: number): Neighbour | undefined {
    const node = this.#nodes.get(nodeId);
    return node !== undefined && presenceOf(node, now) !== 'removed' ? node : undefined;
  }

  #note({ now, wallNow }: Moment, heard: Heard, known: Neighbour | undefined): void {
    const { from, record, channel } = heard;
    const id = from.node_id;
    const address = addressOf(heard);
    this.#leaveAddress(id);
    this.#ids.set(address.host, id);
    this.#nodes.set(id, {
      id,
      boot: from.boot,
      record,
      address,
      multicastAtMs: channel === 'multicast' ? now : (known?.multicastAtMs ?? -Infinity),
      clockAheadMs: record.epoch * 1000 - wallNow,
      heardAtMs: now,
      card: known !== undefined && known.record.card === record.card ? known.card : null,
    });
    // Marks are kept in the order of use: those of nodes long gone are the first to be forgotten.
    this.#marks.delete(id);
    this.#marks.set(id, { boot: from.boot, seq: record.seq });
    const [oldest] = this.#marks.keys();
    if (this.#marks.size > 2 * limits.nodesMax && oldest !== undefined) this.#marks.delete(oldest);
  }

  #leaveAddress(nodeId: string): void {
    const host = this.#nodes.get(nodeId)?.address.host ?? '';
    if (this.#ids.get(host) === nodeId) this.#ids.delete(host);
  }

  #makeRoom(now: number): boolean {
    if (this.#nodes.size < limits.nodesMax) return true;
    for (const node of this.#nodes.values()) {
      if (presenceOf(node, now) === 'removed') this.forget(node.id);
    }
    return this.#nodes.size < limits.nodesMax;
  }
}

export function presenceOf(node: Neighbour, now: number): Presence {
  return presenceAfter(now - node.heardAtMs, node.record.every_ms);
}

/** How it reaches us: questions are answered by unicast, whether or not multicast gets through. */
export function channelOf(node: Neighbour, now: number): Channel {
  const byMulticast = presenceAfter(now - node.multicastAtMs, node.record.every_ms);
  return byMulticast === 'online' ? 'multicast' : 'unicast';
}

/** Less than 0 when the second is newer. A newer start wins over any number. */
function compare(a: Mark, b: Mark): number {
  if (a.boot !== b.boot) return a.boot < b.boot ? -1 : 1;
  return a.seq - b.seq;
}

/**
 * Where a node is asked: what it was heard from, if that is an address it signed for. Who repeats somebody
 * else's heartbeat must not draw our questions.
 */
function addressOf({ record, source }: Heard): Address {
  const [first] = record.addr;
  const plain = source.host.replace(/%.*$/s, '');
  if (first === undefined || record.addr.includes(plain)) return source;
  return { host: first, port: source.port };
}

/** A clock may be wrong; but then it stays wrong by the same amount. */
function isFresh({ wallNow }: Moment, record: BeaconRecord, known: Neighbour | undefined): boolean {
  const aheadMs = record.epoch * 1000 - wallNow;
  return Math.abs(aheadMs - (known?.clockAheadMs ?? 0)) <= freshMs;
}
