/**
 * Runs `muster doctor`: collects facts about the host, clock and network, and passes them to
 * `diagnose`.
 */

import type { NetworkView, RunningNodeView } from '../../cluster/membership/discovery/api.ts';
import { listenPassively } from '../../cluster/membership/discovery/node/discover.ts';
import type { MemberView } from '../../cluster/membership/gossip/api.ts';
import type { PeerFacts, ServerFacts } from '../../cluster/membership/gossip/model/doctor-query.ts';
import { decodeNodeTags } from '../../cluster/membership/gossip/model/node-tags.ts';
import { Snapshot } from '../../cluster/membership/gossip/model/serf/snapshot.ts';
import { defaultGossipPort } from '../../cluster/membership/gossip/node/gossip.ts';
import {
  GossipProbe,
  type ProbeResult,
} from '../../cluster/membership/gossip/node/gossip-probe.ts';
import { credentialsOf, validityOf } from '../../cluster/membership/identity/node/membership.ts';
import type { ClusterDeps } from '../../cluster/membership/node.ts';
import { caPermitsName, lanNames } from '../../domain/cluster/certificates.ts';
import type { NodeIdentity, TlsCredentials } from '../../domain/cluster/credentials.ts';
import type { JoinAnswer } from '../../domain/cluster/join-messages.ts';
import type { SelfTest } from '../../domain/runtimes/self-test.ts';
import { type MusterError, toMusterError } from '../../lib/errors.ts';
import { splitHostPort } from '../../lib/ip-address.ts';
import { gossipKeys, listOf, outboundCauseOf, textOf } from '../../platform/config/model/config.ts';
import { inboundPorts } from '../../platform/config/model/inbound-ports.ts';
import { type DoctorReport, diagnose } from './model/diagnose.ts';
import type {
  ClockFacts,
  ControllerFacts,
  IdentityProblem,
  MachineFacts,
  NetworkFacts,
} from './model/facts.ts';

/** Maximum number of members to probe. Probing more would add little information. */
const peersMax = 64;

/** Longer than the interval between two beacons on a LAN. */
const multicastWaitMs = 7000;
const multicastPollMs = 500;

const unknown: ProbeResult = {
  probeResponse: 'no',
  respondsToLargeProbe: false,
  canReachLocalPort: null,
  outboundBeacons: null,
};

/** This node's identity and cluster membership, as read from the data directory. */
interface JoinedNode {
  readonly identity: Pick<NodeIdentity, 'nodeId' | 'tlsKeys'>;
  readonly membership: JoinAnswer;
}

/** Another member and its expected address. A port is null if no listener is known. */
interface KnownPeer {
  readonly name: string;
  readonly host: string;
  readonly gossipPort: number;
  readonly httpsPort: number | null;
  readonly linkPort: number | null;
  /** Gossip status, or null if unknown. */
  readonly status: string | null;
}

/**
 * System access for the doctor. Works with or without a running daemon. Every call has a timeout.
 */
export interface DoctorTools {
  /** Reads the identity and membership. `problem` holds the error if they cannot be read. */
  readJoinedNode(): Promise<{
    readonly joined: JoinedNode | null;
    readonly problem: unknown;
  }>;
  /** Returns the error that would prevent a start from this data directory, or null. */
  stateProblem(joined: JoinedNode | null): Promise<MusterError | null>;
  /** Returns why etcd is unusable, or null if it is usable or the store does not need it. */
  etcdProblem(): Promise<MusterError | null>;
  readMachine(
    isController: boolean,
  ): Promise<Omit<MachineFacts, 'isDaemonRunning' | 'identityProblem' | 'takenPorts'>>;
  /** Returns a warning for each retired setting that is still set. */
  retiredSettings(): Promise<readonly string[]>;
  runSelfTest(): Promise<SelfTest | null>;
  isPortTaken(port: number): Promise<boolean>;
  queryTimeServer(
    host: string,
  ): Promise<{ readonly offsetMs: number; readonly roundTripMs: number }>;
  /** Returns the status of the local node, `slow` if it does not respond, or null if it is not running. */
  queryNode(this: void): Promise<RunningNodeView | 'slow' | null>;
  /** Runs `gatherNetwork` in a process without privileges. */
  probeNetwork(query: NetworkQuery): Promise<NetworkFacts>;
}

/** The input of `gatherNetwork`, as plain data. */
export interface NetworkQuery {
  readonly live: Omit<RunningNodeView, 'refusal'> | null;
  readonly joined: JoinedNode | null;
  /** The gossip snapshot (the saved member list). */
  readonly snapshotText: string;
}

interface NetworkTools {
  isContainerNetwork(): Promise<boolean>;
  /**
   * Returns the reason why other machines cannot reach this local address, or null if they should.
   */
  whyUnreachable(address: string): Promise<string | null>;
  /** Probes a member's TCP ports. Without credentials, only the gossip port is probed. */
  openPorts(
    peer: KnownPeer,
    credentials: TlsCredentials | null,
  ): Promise<Readonly<Record<string, ServerFacts>>>;
}

/**
 * Checks this machine and its network, with or without a running daemon. Takes a few seconds, and
 * cannot hang because every step has a timeout.
 */
export async function runDoctorChecks(
  machine: ClusterDeps,
  tools: DoctorTools,
): Promise<DoctorReport> {
  const node = await tools.queryNode();
  const live = node === 'slow' ? null : node;
  const { joined, problem: readError } = await tools.readJoinedNode();
  // A follower that cannot open its store keeps running as a worker, and the leader lists it as offline.
  const isRunningNormally = node && !live?.offlineControllerIds.includes(joined?.identity.nodeId);
  const found =
    readError ?? (isRunningNormally ? (live?.refusal ?? null) : await tools.stateProblem(joined));
  const problem = found && identityProblem(found);
  const isOtherUser = problem?.isForbidden === true;
  // A running node's own results count, because its unit and its user can differ from this command's.
  const selfTest = node || isOtherUser ? (live?.selfTest ?? null) : await tools.runSelfTest();
  const [machineFacts, clock, network, controllers] = await Promise.all([
    gatherMachine(machine, tools, joined, {
      isDaemonRunning: node !== null,
      isDaemonSlow: node === 'slow',
      identityProblem: problem,
    }),
    gatherClock(machine, tools, joined),
    probeUntilSettled(machine, tools, live, joined),
    gatherControllers(tools, live, joined),
  ]);
  return diagnose({
    machine: machineFacts,
    selfTest,
    inboundPorts: inboundPorts(machine.config),
    clock,
    network,
    outage: live?.outage ?? null,
    versionProblem: live?.network.version_problem,
    retiredSettings: await tools.retiredSettings(),
    controllers,
    outbound: outboundOf(machine, joined),
  });
}

function outboundOf({ config }: Pick<ClusterDeps, 'config'>, joined: JoinedNode | null) {
  return (joined && outboundCauseOf(config, joined.membership)) ?? undefined;
}

async function gatherControllers(
  tools: DoctorTools,
  live: RunningNodeView | null,
  joined: JoinedNode | null,
): Promise<ControllerFacts | undefined> {
  const { controllers = [], node } = joined?.membership ?? {};
  if (controllers.length <= 1) return undefined;
  const etcdProblem = node?.roles.includes('controller') ? await tools.etcdProblem() : null;
  return { etcdProblem, warnings: live?.controllerWarnings ?? [] };
}

function identityProblem(error: unknown): IdentityProblem {
  const { message, details = '', suggestion = '', cause } = toMusterError(error);
  // A "damaged identity" error may be caused by missing read permission on the files.
  const isForbidden = [error, cause].some(
    (reason) => reason instanceof Error && toMusterError(reason).code === 'PERMISSION_DENIED',
  );
  return { message, details, suggestion, isForbidden };
}

async function gatherMachine(
  { config }: ClusterDeps,
  tools: DoctorTools,
  joined: JoinedNode | null,
  known: Pick<MachineFacts, 'isDaemonRunning' | 'isDaemonSlow' | 'identityProblem'>,
): Promise<MachineFacts> {
  const isController = joined?.membership.node.roles.includes('controller') ?? true;
  const facts = await tools.readMachine(isController);
  const isOutbound = facts.portableSystem ?? outboundOf({ config }, joined);
  const servers = [
    'https',
    ...(isOutbound ? [] : (['gossip'] as const)),
    ...(isController && !isOutbound ? (['link'] as const) : []),
  ] as const;
  const takenPorts: string[] = [];
  // Skip the check for ports in use if the daemon is running, or may be running as another user,
  // because the daemon itself would hold the ports.
  const isHidden = known.isDaemonRunning || known.identityProblem?.isForbidden === true;
  for (const portName of isHidden ? [] : servers) {
    const port = Number(textOf(config, `ports.${portName}`));
    if (await tools.isPortTaken(port)) takenPorts.push(`${portName} ${port}`);
  }
  return { ...facts, ...known, takenPorts };
}

async function gatherClock(
  { config, clock, localAddresses }: ClusterDeps,
  tools: DoctorTools,
  joined: JoinedNode | null,
): Promise<ClockFacts> {
  const unresponsiveServers: string[] = [];
  const answers: ClockFacts['responses'][number][] = [];
  await Promise.all(
    listOf(config, 'ntp.servers').map(async (server) => {
      try {
        answers.push({ server, ...(await tools.queryTimeServer(server)) });
      } catch (error) {
        unresponsiveServers.push(`${server}: ${toMusterError(error).message}`);
      }
    }),
  );
  const { node, certificate_pem: pem, ca_pem: ca } = joined?.membership ?? {};
  const names = node && ca ? lanNames(node.name, localAddresses.domain()) : [];
  return {
    now: clock.wallNow(),
    responses: answers,
    unresponsiveServers,
    certificate: pem === undefined ? null : validityOf(pem),
    caEndsAt: ca === undefined ? undefined : validityOf(ca).notAfter,
    forbiddenName: names.find((name) => !caPermitsName(ca ?? '', name)),
  };
}

/**
 * Probes the network. Two nodes that have just met know each other only by unicast until their next
 * beacons, so multicast counts as missing only after a whole beacon interval.
 */
async function probeUntilSettled(
  { clock, snapshot }: ClusterDeps,
  tools: DoctorTools,
  initial: RunningNodeView | null,
  stored: JoinedNode | null,
): Promise<NetworkFacts> {
  // The snapshot may be readable only by the daemon's user.
  const snapshotText = await snapshot.read().catch(() => '');
  const joined = stored && {
    identity: stored.identity,
    membership: stored.membership,
  };
  const deadline = clock.now() + multicastWaitMs;
  for (let live = initial; ;) {
    const isLast = clock.now() >= deadline;
    const facts = await tools.probeNetwork({ live, joined, snapshotText });
    const lacksMulticast = facts.peers.some(
      ({ probeResponse, inboundBeacons, outboundBeacons }) =>
        probeResponse !== 'no' &&
        (inboundBeacons !== 'multicast' || (outboundBeacons ?? 'multicast') !== 'multicast'),
    );
    if (isLast || live === null || !facts.areBeaconsEnabled || !lacksMulticast) return facts;
    await new Promise<void>((resolve) => void clock.after(multicastPollMs, resolve));
    const latest = await tools.queryNode();
    if (latest === 'slow') return facts;
    live = latest;
  }
}

/** Tests network connectivity in both directions. */
export async function gatherNetwork(
  machine: ClusterDeps,
  tools: NetworkTools,
  { live, joined, snapshotText }: NetworkQuery,
): Promise<NetworkFacts> {
  const snapshot = new Snapshot(snapshotText, true);
  const localNode = live?.members.find(({ node_id: id }) => id === joined?.identity.nodeId);
  const localAddress = splitHostPort(localNode?.address ?? '') ?? null;
  const advertised = localAddress?.host ?? machine.localAddresses.reachable()[0] ?? null;
  const known =
    live === null ? peersFromFiles(snapshot, joined) : peersFromMembers(live, localNode);
  // Without access to the node's credentials, the doctor cannot probe peers on its behalf.
  const isOutsider = live !== null && joined === null;
  const peers = isOutsider || outboundOf(machine, joined) ? [] : known.slice(0, peersMax);
  const credentials = joined && credentialsOf(joined.identity, joined.membership);
  const [{ network, clusters }, answers, servers] = await Promise.all([
    live === null
      ? listenPassively(machine, joined, peers.length)
      : { network: live.network, clusters: [] },
    joined === null || advertised === null
      ? new Map<string, ProbeResult>()
      : probe(machine, {
          joined,
          peers,
          host: advertised,
          gossipPort: localAddress?.port ?? null,
          queryTime: snapshot.clocks.queryClock + 1,
        }),
    Promise.all(peers.map((peer) => tools.openPorts(peer, credentials))),
  ]);
  return {
    interfaces: network.interfaces,
    advertised: joined === null ? null : advertised,
    advertisedProblem: advertised === null ? null : await tools.whyUnreachable(advertised),
    isContainerNetwork: await tools.isContainerNetwork(),
    areBeaconsEnabled: network.enabled,
    clusters:
      live === null && joined === null
        ? clusters.map(({ name, address }) => `${name} at ${address}`)
        : null,
    duplicateAddress: network.duplicate_address,
    localDaemonResponds:
      localAddress === null ? null : answers.get(localNode?.name)?.probeResponse === 'directly',
    peers: peers.map((peer, i) => ({
      ...peerFacts(peer, network, answers.get(peer.name), servers[i]),
      // A stopped node sends no beacons, so peers cannot have received any.
      ...(live === null ? { outboundBeacons: null } : {}),
    })),
  };
}

/** Lists the other members according to the running daemon. */
function peersFromMembers(
  { members }: Pick<RunningNodeView, 'members'>,
  localNode: MemberView | undefined,
): readonly KnownPeer[] {
  // Only the leader listens on its control link port. A single controller may have no leader tag.
  const hasElection = members.filter(({ tags }) => 'link' in tags).length > 1;
  return members.flatMap((member): KnownPeer[] => {
    const at = splitHostPort(member.address);
    if (member === localNode || member.status === 'left' || at === undefined) return [];
    const tags = decodeNodeTags(new Map(Object.entries(member.tags)));
    return [
      {
        name: member.name,
        host: at.host,
        gossipPort: at.port,
        httpsPort: tags?.httpsPort ?? null,
        linkPort: hasElection && !('leader' in member.tags) ? null : (tags?.linkPort ?? null),
        status: member.status,
      },
    ];
  });
}

/** Lists the members in the gossip snapshot and the controllers in the stored membership. */
function peersFromFiles({ alive }: Snapshot, joined: JoinedNode | null): readonly KnownPeer[] {
  if (joined === null) return [];
  const { membership, identity } = joined;
  const peers = new Map<string, KnownPeer>();
  for (const controller of membership.controllers) {
    const https = splitHostPort(controller.https);
    const link = splitHostPort(controller.link);
    if (controller.node_id === identity.nodeId || link === undefined) continue;
    const gossip = splitHostPort(controller.gossip ?? '');
    peers.set(link.host, {
      name: controller.name ?? 'controller',
      host: link.host,
      gossipPort: gossip?.port ?? defaultGossipPort,
      httpsPort: https?.port ?? null,
      // Only the leader listens on this port, and the files do not show which controller leads.
      linkPort: membership.controllers.length === 1 ? link.port : null,
      status: null,
    });
  }
  for (const [name, address] of alive) {
    const at = splitHostPort(address);
    if (at === undefined || name === membership.node.name) continue;
    const known = peers.get(at.host) ?? { httpsPort: null, linkPort: null };
    peers.set(at.host, { ...known, name, host: at.host, gossipPort: at.port, status: null });
  }
  return [...peers.values()];
}

function peerFacts(
  { name, host, status }: KnownPeer,
  { nodes }: NetworkView,
  probeResult: ProbeResult = unknown,
  servers: PeerFacts['servers'] = {},
): PeerFacts {
  const discovered = nodes.find((node) => node.name === name);
  const reception = discovered?.state === 'online' ? discovered.channel : 'none';
  return { name, host, status, inboundBeacons: reception, ...probeResult, servers };
}

async function probe(
  { config, clock, random, freePort, datagrams, keyRing, nonces }: ClusterDeps,
  options: {
    readonly joined: JoinedNode;
    readonly peers: readonly KnownPeer[];
    readonly host: string;
    readonly gossipPort: number | null;
    readonly queryTime: number;
  },
): Promise<ReadonlyMap<string, ProbeResult>> {
  const { joined, peers, host, gossipPort, queryTime } = options;
  try {
    const port = await freePort(host);
    const gossip = new GossipProbe({
      datagrams: datagrams({ host, port }),
      wire: {
        label: new Uint8Array(0),
        keyRing: keyRing(gossipKeys(config, joined.membership)),
        encryptionVersion: 1,
        compress: false,
        makeNonce: nonces(),
      },
      clock,
      random,
      self: {
        name: joined.membership.node.name,
        nodeId: joined.identity.nodeId,
        address: { host, port },
        gossipPort,
      },
      queryTime,
    });
    const targets = peers.map(({ name, host: at, gossipPort: to }) => ({
      name,
      address: { host: at, port: to },
    }));
    const { name } = joined.membership.node;
    const localNode =
      gossipPort === null ? [] : [{ name, address: { host, port: gossipPort }, isOwn: true }];
    return await gossip.probe([...localNode, ...targets]);
  } catch {
    // The advertised address is not local to this machine, which is reported as a separate finding.
    return new Map();
  }
}
