/**
 * HashiCorp's memberlist and Serf for Node.js, on the wire: a node that joins clusters of `serf` agents,
 * and that `serf` agents join. See docs/memberlist.md.
 */

import type { MusterError } from '../../lib/errors.ts';
import { advertisedHost, resolveEndpoints } from '../../lib/net/resolve-endpoint.ts';
import { TcpStreams } from '../../lib/net/tcp-streams.ts';
import { UdpSocket } from '../../lib/net/udp-socket.ts';
import type { Log } from '../../lib/ports/log.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import { createSystemRandom } from '../../lib/system/random.ts';
import { createTappedLog } from '../../observability/logs/node-log.ts';
import { AgentRpcServer } from './agent-rpc/server.ts';
import { createKeyRing, createNonceSource } from './cipher.ts';
import { rpcLimits } from './model/agent-rpc/messages.ts';
import type { KeyResult } from './model/serf/internal-queries.ts';
import type { QueryRequest } from './model/serf/queries.ts';
import type { IncomingQuery, Member, MemberChange } from './model/serf/serf-types.ts';
import { type ProfileName, profiles } from './model/swim/profile.ts';
import { type KeyRing, keyBytes, keyTexts } from './model/wire/key-ring.ts';
import { serfLimits } from './model/wire/limits.ts';
import { AgentOperations } from './node/agent.ts';
import { type QueryResult, SerfNode, type SerfNodeDeps } from './node/serf-node.ts';
import { TextSnapshot } from './snapshot-file.ts';

export type { KeyResult, Member, MemberChange, MusterError, ProfileName, QueryResult };

const anyHost = '0.0.0.0';
const defaultPort = 7946;
const defaultRpcPort = 7373;
const silent: Log = { debug() {}, info() {}, warn() {}, error() {} };

/** A query of another node. `respond` throws when the time is up or the answer too large. */
export interface Query {
  readonly name: string;
  readonly payload: Uint8Array;
  readonly from: string;
  respond(payload: Uint8Array | string): void;
}

/** What a node tells as it happens. */
export interface NodeEvents {
  member(change: MemberChange, member: Member): void;
  event(name: string, payload: Uint8Array): void;
  query(query: Query): void;
  /** The keys changed; keep `node.keys()` where you keep secrets. */
  keys(): void;
  /** Another node has our name and keeps it; this one has stopped taking part. */
  nameLost(): void;
  /** A client of the agent RPC made this node leave; it has stopped. */
  left(): void;
}

export interface NodeOptions {
  /** Unique in the cluster. */
  readonly name: string;
  /** Default: 0.0.0.0. */
  readonly host?: string;
  /** For UDP and TCP. Default: 7946. */
  readonly port?: number;
  /** Where others reach this node, when that is not where it is bound. */
  readonly advertise?: { readonly host: string; readonly port?: number };
  readonly tags?: Readonly<Record<string, string>>;
  /** The pace; all nodes should keep the same. Default: `lan`. */
  readonly profile?: ProfileName;
  /** Keys of 16, 24 or 32 bytes in base64, the one to encrypt with first. None: no encryption. */
  readonly keys?: readonly string[];
  /** Keeps clusters on one network apart (memberlist 0.3 and newer). */
  readonly label?: string;
  /** Compress what that makes shorter. Default: true. */
  readonly compress?: boolean;
  /** A user event as encoded, at most. Default: 512 bytes; up to 9 KiB. All nodes should keep the same. */
  readonly eventBytesMax?: number;
  /** A file in which known nodes are remembered over a restart. */
  readonly snapshot?: string;
  /** Look for those nodes even after a graceful leave. */
  readonly rejoinAfterLeave?: boolean;
  /**
   * Serf's agent RPC, so that `serf members`, `serf event` … work on this node. Who knows the key may do
   * everything. Default: 127.0.0.1, port 7373.
   */
  readonly agentRpc?: { readonly authKey: string; readonly host?: string; readonly port?: number };
  readonly on?: Partial<NodeEvents>;
  readonly log?: Log;
}

/** A node of a Serf cluster. */
export interface ClusterNode {
  readonly name: string;
  /** The port it listens on. */
  readonly port: number;
  /** The port of the agent RPC, when that is on. */
  readonly agentPort: number | undefined;
  members(): readonly Member[];
  /** Estimated round-trip time between two nodes in ms, without asking them. */
  roundTripMs(a: string, b: string): number | undefined;
  stats(): Readonly<Record<string, number>>;
  /** `HOST`, `HOST:PORT`, `[V6]:PORT`. Resolves with how many nodes answered. */
  join(addresses: readonly string[], options?: { readonly ignoreOld?: boolean }): Promise<number>;
  setTags(tags: Readonly<Record<string, string>>): Promise<void>;
  sendEvent(
    name: string,
    payload?: Uint8Array | string,
    options?: { readonly coalesce?: boolean },
  ): void;
  query(
    request: Omit<QueryRequest, 'payload'> & { readonly payload?: Uint8Array | string },
    heard?: { acked?(from: string): void; responded?(from: string, payload: Uint8Array): void },
  ): Promise<QueryResult>;
  /** Sends a failed member away; `prune`: and forgets it. */
  removeMember(name: string, options?: { readonly prune?: boolean }): Promise<void>;
  /** Keys of this node in base64, the primary one first. Secret. */
  keys(): readonly string[];
  /** Change the keys of all nodes. Keys are base64. */
  installKey(key: string): Promise<KeyResult>;
  useKey(key: string): Promise<KeyResult>;
  removeKey(key: string): Promise<KeyResult>;
  listKeys(): Promise<KeyResult>;
  /** Says goodbye, waits until others know, and stops. */
  leave(): Promise<void>;
  /** Stops at once, as a crash would look to others. */
  stop(): Promise<void>;
}

/** Starts a node, alone at first. Rejects with INVALID_ARGUMENT, UNAVAILABLE (a port is taken). */
export async function startNode(options: NodeOptions): Promise<ClusterNode> {
  const { name, host = anyHost, port = defaultPort, keys = [] } = options;
  const { streamTimeoutMs } = profiles[options.profile ?? 'lan'];
  const keyRing = createKeyRing(keys);
  const on = options.on ?? {};
  const clock = createSystemClock();
  const log = createTappedLog(options.log ?? silent, clock, rpcLimits.logLinesMax);
  const serf: SerfNode = new SerfNode({
    serf: serfOptions(options, port, keyRing),
    datagrams: new UdpSocket({ host, port }),
    streams: new TcpStreams({ host, port }, streamTimeoutMs),
    clock,
    log,
    snapshotFile: options.snapshot === undefined ? null : new TextSnapshot(options.snapshot),
    rejoinAfterLeave: options.rejoinAfterLeave ?? false,
    handlers: {
      memberChanged(change, member) {
        on.member?.(change, member);
        agent.handlers.memberChanged(change, member);
      },
      userEvent(event) {
        on.event?.(event.name, event.payload);
        agent.handlers.userEvent(event);
      },
      query(query) {
        on.query?.(toQuery(serf, query));
        agent.handlers.query(query);
      },
      keysChanged: () => on.keys?.(),
      nameLost: () => on.nameLost?.(),
    },
  });
  const agent = new AgentOperations({
    serf: () => serf,
    log,
    version: 'musterd/memberlist',
    ownTags: [],
    resolve: (address) => resolveEndpoints(address, defaultPort),
    stop: () => void node.stop().then(() => on.left?.()),
  });
  const { agentRpc } = options;
  const door =
    agentRpc === undefined
      ? null
      : new AgentRpcServer({
          agent,
          clock,
          log,
          host: '127.0.0.1',
          port: defaultRpcPort,
          ...agentRpc,
        });
  const node = toClusterNode(serf, { name, port, keyRing, door });
  await serf.start();
  try {
    await door?.start();
  } catch (error) {
    await node.stop();
    throw error;
  }
  return node;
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
      sealVersion: 1,
      compress: options.compress ?? true,
      makeNonce: createNonceSource(),
    },
  };
}

function toClusterNode(
  serf: SerfNode,
  {
    name,
    port,
    keyRing,
    door,
  }: { name: string; port: number; keyRing: KeyRing | null; door: AgentRpcServer | null },
): ClusterNode {
  const stop = async (): Promise<void> => {
    await Promise.all([door?.stop(), serf.stop()]);
  };
  return {
    name,
    port,
    get agentPort() {
      return door?.port;
    },
    members: () => serf.members(),
    roundTripMs: (a, b) => serf.roundTripMs(a, b),
    stats: () => serf.stats(),
    async join(addresses, joinOptions) {
      const endpoints = await Promise.all(addresses.map((a) => resolveEndpoints(a, defaultPort)));
      return serf.join(endpoints.flat(), joinOptions);
    },
    setTags: (changed) => serf.setTags(new Map(Object.entries(changed))),
    sendEvent: (event, payload = '', { coalesce = true } = {}) =>
      serf.sendEvent(event, toBytes(payload), coalesce),
    query: ({ payload = '', ...request }, heard) =>
      serf.query({ ...request, payload: toBytes(payload) }, heard),
    removeMember: (member, removal) => serf.removeMember(member, removal),
    keys: () => keyTexts(keyRing),
    installKey: (key) => serf.changeKeys('install-key', keyBytes(key)),
    useKey: (key) => serf.changeKeys('use-key', keyBytes(key)),
    removeKey: (key) => serf.changeKeys('remove-key', keyBytes(key)),
    listKeys: () => serf.changeKeys('list-keys'),
    async leave() {
      await serf.leave();
      await stop();
    },
    stop,
  };
}

function toQuery(serf: SerfNode, query: IncomingQuery): Query {
  const { name, payload, from } = query;
  return {
    name,
    payload,
    from,
    respond: (answer) => serf.respond(query, toBytes(answer)),
  };
}

function toBytes(payload: Uint8Array | string): Uint8Array {
  return typeof payload === 'string' ? new TextEncoder().encode(payload) : payload;
}
