/** A Serf node without a daemon, for tests and benchmarks that need many gossip members. */

import { type ProfileName, profiles } from '../../../domain/cluster/gossip-profile.ts';
import { advertisedHost, resolveEndpoints } from '../../../lib/net/resolve-endpoint.ts';
import { TcpStreams } from '../../../lib/net/tcp-streams.ts';
import { UdpSocket } from '../../../lib/net/udp-socket.ts';
import type { Log } from '../../../lib/ports/log.ts';
import { createSystemClock } from '../../../lib/system/clock.ts';
import { createSystemRandom } from '../../../lib/system/random.ts';
import { createKeyRing, createNonceSource } from './cipher.ts';
import type { KeyResult } from './model/serf/internal-queries.ts';
import type { QueryRequest } from './model/serf/queries.ts';
import type { IncomingQuery, Member, MemberChange } from './model/serf/serf-types.ts';
import { type KeyRing, keyBytes, keyTexts } from './model/wire/key-ring.ts';
import { serfLimits } from './model/wire/limits.ts';
import { type QueryResult, SerfNode, type SerfNodeDeps } from './node/serf-node.ts';
import { TextSnapshot } from './snapshot-file.ts';

const anyHost = '0.0.0.0';
const defaultPort = 7946;
const noopLog: Log = { debug() {}, info() {}, warn() {}, error() {} };

/** An incoming query. `respond` throws if the deadline has passed or the response is too large. */
export interface Query {
  readonly name: string;
  readonly payload: Uint8Array;
  readonly from: string;
  respond(payload: Uint8Array | string): void;
}

/** Event handlers of a node. */
export interface NodeEvents {
  member(change: MemberChange, member: Member): void;
  event(name: string, payload: Uint8Array): void;
  query(query: Query): void;
  /** The keyring changed. Persist `node.keys()` in your secret store. */
  keys(): void;
  /**
   * Another node uses the same name, and the members voted for that node. This node has stopped
   * gossiping.
   */
  nameLost(): void;
}

export interface NodeOptions {
  /** Node name, unique in the cluster. */
  readonly name: string;
  /** Bind address. Default: 0.0.0.0. */
  readonly host?: string;
  /** UDP and TCP port. Default: 7946. */
  readonly port?: number;
  /** The address to advertise to other nodes, if it differs from the bind address. */
  readonly advertise?: { readonly host: string; readonly port?: number };
  readonly tags?: Readonly<Record<string, string>>;
  /** Timing profile, which should be the same on all nodes. Default: `lan`. */
  readonly profile?: ProfileName;
  /**
   * Base64 keys of 16, 24 or 32 bytes, primary key first. Without keys, traffic is not encrypted.
   */
  readonly keys?: readonly string[];
  /** Label that separates clusters on one network (memberlist 0.3 and newer). */
  readonly label?: string;
  /** Compress messages if that makes them smaller. Default: true. */
  readonly compress?: boolean;
  /**
   * Maximum encoded size of a user event, up to 9 KiB. Use the same value on all nodes. Default:
   * 512 bytes.
   */
  readonly eventBytesMax?: number;
  /** Path of the snapshot file, which stores known nodes across restarts. */
  readonly snapshot?: string;
  /** Rejoin the nodes in the snapshot even after a graceful leave. */
  readonly rejoinAfterLeave?: boolean;
  readonly on?: Partial<NodeEvents>;
  readonly log?: Log;
}

/** A node of a Serf cluster. */
export interface ClusterNode {
  readonly name: string;
  /** The gossip port. */
  readonly port: number;
  members(): readonly Member[];
  roundTripMs(member: string): number | undefined;
  stats(): Readonly<Record<string, number>>;
  /**
   * Joins through `HOST`, `HOST:PORT` or `[V6]:PORT` addresses. Resolves with the number that
   * responded.
   */
  join(addresses: readonly string[], options?: { readonly ignoreOld?: boolean }): Promise<number>;
  setTags(tags: Readonly<Record<string, string>>): Promise<void>;
  sendEvent(
    name: string,
    payload?: Uint8Array | string,
    options?: { readonly coalesce?: boolean },
  ): void;
  query(
    request: Omit<QueryRequest, 'payload'> & { readonly payload?: Uint8Array | string },
    callbacks?: { acked?(from: string): void; responded?(from: string, payload: Uint8Array): void },
  ): Promise<QueryResult>;
  /**
   * Marks a failed member as having left, so that nodes stop trying to reconnect to it (`serf
   * force-leave`). With `prune`, also removes it from the member list.
   */
  removeMember(name: string, options?: { readonly prune?: boolean }): Promise<void>;
  /** This node's secret keys in base64, primary key first. */
  keys(): readonly string[];
  /** The key operations below apply to all nodes. Keys are in base64. */
  installKey(key: string): Promise<KeyResult>;
  useKey(key: string): Promise<KeyResult>;
  removeKey(key: string): Promise<KeyResult>;
  listKeys(): Promise<KeyResult>;
  /**
   * Announces that this node is leaving, waits for the announcement to reach the other members, and
   * stops.
   */
  leave(): Promise<void>;
  /** Stops immediately. Other nodes detect this as a failure. */
  stop(): Promise<void>;
}

/**
 * Starts a node that has not joined a cluster yet.
 * @throws INVALID_ARGUMENT for invalid options, or UNAVAILABLE if a port is in use.
 */
export async function startNode(options: NodeOptions): Promise<ClusterNode> {
  const { name, host = anyHost, port = defaultPort, keys = [] } = options;
  const { streamTimeoutMs } = profiles[options.profile ?? 'lan'];
  const keyRing = createKeyRing(keys);
  const on = options.on ?? {};
  const clock = createSystemClock();
  const serf: SerfNode = new SerfNode({
    serf: serfOptions(options, port, keyRing),
    datagrams: new UdpSocket({ host, port }),
    streams: new TcpStreams({ host, port }, streamTimeoutMs),
    clock,
    log: options.log ?? noopLog,
    snapshotFile: options.snapshot === undefined ? null : new TextSnapshot(options.snapshot),
    rejoinAfterLeave: options.rejoinAfterLeave ?? false,
    handlers: {
      memberChanged: (change, member) => on.member?.(change, member),
      userEvent: (event) => on.event?.(event.name, event.payload),
      query: (query) => on.query?.(toQuery(serf, query)),
      keysChanged: () => on.keys?.(),
      nameLost: () => on.nameLost?.(),
    },
  });
  await serf.start();
  return toClusterNode(serf, { name, port, keyRing });
}

function serfOptions(
  options: NodeOptions,
  port: number,
  keyRing: KeyRing | null,
): SerfNodeDeps['serf'] {
  const { name, host = anyHost, advertise, tags = {} } = options;
  return {
    name,
    address: { host: advertise?.host ?? advertisedHost(host), port: advertise?.port ?? port },
    tags: new Map(Object.entries(tags)),
    profile: profiles[options.profile ?? 'lan'],
    random: createSystemRandom(),
    userEventBytesMax: options.eventBytesMax ?? serfLimits.userEventBytesDefault,
    wire: {
      label: new TextEncoder().encode(options.label ?? ''),
      keyRing,
      encryptionVersion: 1,
      compress: options.compress ?? true,
      makeNonce: createNonceSource(),
    },
  };
}

function toClusterNode(
  serf: SerfNode,
  { name, port, keyRing }: { name: string; port: number; keyRing: KeyRing | null },
): ClusterNode {
  return {
    name,
    port,
    members: () => serf.members(),
    roundTripMs: (member) => serf.roundTripMs(member),
    stats: () => serf.stats(),
    async join(addresses, joinOptions) {
      const endpoints = await Promise.all(addresses.map((a) => resolveEndpoints(a, defaultPort)));
      return serf.join(endpoints.flat(), joinOptions);
    },
    setTags: (changed) => serf.setTags(new Map(Object.entries(changed))),
    sendEvent: (event, payload = '', { coalesce = true } = {}) =>
      serf.sendEvent(event, toBytes(payload), coalesce),
    query: ({ payload = '', ...request }, callbacks) =>
      serf.query({ ...request, payload: toBytes(payload) }, callbacks),
    removeMember: (member, removal) => serf.removeMember(member, removal),
    keys: () => keyTexts(keyRing),
    installKey: (key) => serf.changeKeys('install-key', keyBytes(key)),
    useKey: (key) => serf.changeKeys('use-key', keyBytes(key)),
    removeKey: (key) => serf.changeKeys('remove-key', keyBytes(key)),
    listKeys: () => serf.changeKeys('list-keys'),
    async leave() {
      await serf.leave();
      await serf.stop();
    },
    stop: () => serf.stop(),
  };
}

function toQuery(serf: SerfNode, query: IncomingQuery): Query {
  const { name, payload, from } = query;
  return {
    name,
    payload,
    from,
    respond: (response) => serf.respond(query, toBytes(response)),
  };
}

function toBytes(payload: Uint8Array | string): Uint8Array {
  return typeof payload === 'string' ? new TextEncoder().encode(payload) : payload;
}
