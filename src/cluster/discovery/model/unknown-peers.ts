import { addressGroup, FairShare } from '../../../lib/fair-share.ts';
import { limits } from '../../../lib/limits.ts';
import { addressText } from '../../gossip/model/swim/address.ts';
import type { Standing } from './codec.ts';
import type { BeaconPorts, BeaconRecord, BeaconSender } from './messages.ts';
import { presenceAfter } from './timing.ts';

/** CoreLink's heartbeats come this often; they do not say so. */
const unsignedEveryMs = 5000;

/** `unconfirmed`: a member with a wrong clock that does not answer; `unsigned`: CoreLink, or anybody. */
export type StrangerKind = Exclude<Standing, 'member'> | 'unconfirmed' | 'unsigned';

/** A machine on this network that is no member. All it says of itself may be wrong. */
export interface Stranger {
  readonly kind: StrangerKind;
  /** Node id; of an unsigned one whatever it calls itself. */
  readonly id: string;
  readonly name: string;
  /** Empty: none. */
  readonly cluster: string;
  readonly clusterName: string;
  /** Where its last beacon came from. */
  readonly host: string;
  readonly roles: readonly string[];
  readonly ports: BeaconPorts;
  readonly gpus: number;
  /** Monotonic ms. */
  readonly heardAtMs: number;
  readonly everyMs: number;
}

/** Who is on the network besides the cluster: bounded in number, in all and from one address. */
export class Strangers {
  readonly #strangers = new Map<string, Stranger>();
  readonly #places = new FairShare<string>(limits.beaconStrangersMax);

  /** False when there is no room. */
  note(now: number, kind: StrangerKind, from: BeaconSender, record: BeaconRecord, host: string) {
    return this.#note(now, {
      kind,
      id: from.node_id,
      name: record.name,
      cluster: from.cluster,
      clusterName: record.cluster_name,
      host: reachableHost(host, record.addr),
      roles: record.roles,
      ports: record.ports,
      gpus: record.gpus.length,
      heardAtMs: now,
      everyMs: record.every_ms,
    });
  }

  /** False when there is no room. */
  noteUnsigned(now: number, name: string, gpus: number, host: string): boolean {
    return this.#note(now, {
      kind: 'unsigned',
      id: name,
      name,
      cluster: '',
      clusterName: '',
      host,
      roles: [],
      ports: { https: 0, link: 0, gossip: 0 },
      gpus,
      heardAtMs: now,
      everyMs: unsignedEveryMs,
    });
  }

  /** Those that are there or stale, in the order they were first heard. */
  all(now: number): readonly Stranger[] {
    return [...this.#strangers.values()].filter((stranger) => !isGone(stranger, now));
  }

  /** It has become a member, or was confirmed. */
  forget(id: string): void {
    for (const [key, stranger] of this.#strangers) {
      if (stranger.id === id && stranger.kind !== 'unsigned') this.#delete(key);
    }
  }

  #note(now: number, stranger: Stranger): boolean {
    // Unsigned ones may call themselves what they like: each address has its own.
    const isUnsigned = stranger.kind === 'unsigned';
    const key = isUnsigned ? `unsigned ${stranger.host} ${stranger.id}` : stranger.id;
    if (!this.#strangers.has(key) && !this.#makeRoom(now, key, stranger.host)) return false;
    this.#strangers.set(key, stranger);
    return true;
  }

  #delete(key: string): void {
    this.#strangers.delete(key);
    this.#places.giveBack(key);
  }

  #makeRoom(now: number, key: string, host: string): boolean {
    let atHost = 0;
    for (const [known, other] of this.#strangers) {
      if (isGone(other, now)) this.#delete(known);
      else if (other.host === host) atHost += 1;
    }
    if (atHost >= limits.beaconStrangersPerAddressMax) return false;
    const excess = this.#places.take(addressGroup(host), key);
    for (const other of excess) this.#strangers.delete(other);
    return !excess.includes(key);
  }
}

function isGone(stranger: Stranger, now: number): boolean {
  return presenceAfter(now - stranger.heardAtMs, stranger.everyMs) === 'removed';
}

/**
 * The address by which a node can be reached over TCP, too: of an IPv6 address that is valid on one link
 * only, most programs can make nothing.
 * @param source where its beacon came from
 * @param named the addresses that it names
 */
export function reachableHost(source: string, named: readonly string[]): string {
  if (!isLinkLocal(source)) return source;
  const ipv4 = named.find((address) => !address.includes(':'));
  return ipv4 ?? named.find((address) => !isLinkLocal(address)) ?? source;
}

function isLinkLocal(address: string): boolean {
  return /^fe[89ab]/i.test(address);
}

/** A cluster that is heard before this machine is in one: whether it is the right one, the digits show. */
export interface HeardClusterView {
  readonly id: string;
  readonly name: string;
  /** `host:port` where it can be asked. */
  readonly address: string;
  /** Name of the node there. */
  readonly node: string;
  readonly is_controller: boolean;
  /** Nodes of it that are heard. */
  readonly nodes: number;
  readonly age_ms: number;
}

/** The clusters that are heard, by name. Each is asked at a controller, where one is heard. */
export function heardClusters(
  strangers: readonly Stranger[],
  now: number,
): readonly HeardClusterView[] {
  const foreign = strangers.filter(({ kind, ports }) => kind === 'foreign' && ports.https !== 0);
  const byCluster = Map.groupBy(foreign, ({ cluster }) => cluster);
  const clusters = [...byCluster].flatMap(([id, nodes]) => {
    const best = nodes.find(isController) ?? nodes[0];
    if (best === undefined) return [];
    return {
      id,
      name: best.clusterName,
      address: addressText({ host: best.host, port: best.ports.https }),
      node: best.name,
      is_controller: isController(best),
      nodes: nodes.length,
      age_ms: Math.round(now - best.heardAtMs),
    };
  });
  return clusters.toSorted((a, b) => (a.name + a.id < b.name + b.id ? -1 : 1));
}

function isController({ roles }: Stranger): boolean {
  return roles.includes('controller');
}
