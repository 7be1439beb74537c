import type { NodeDeps } from '../../daemon/node/context.ts';
import { type MusterError, toMusterError } from '../../lib/errors.ts';
import { gossipKeys, listOf, textOf } from '../../platform/config/model/config.ts';
import type { NetworkView, RunningNodeView } from '../discovery/api.ts';
import { overhear } from '../discovery/node/discover.ts';
import type { JoinAnswer } from '../enrolment/model/join-messages.ts';
import type { MemberView } from '../gossip/api.ts';
import { Snapshot } from '../gossip/model/serf/snapshot.ts';
import { splitHostPort } from '../gossip/model/swim/address.ts';
import { defaultGossipPort } from '../gossip/node/gossip.ts';
import { GossipProbe, type ProbeResult } from '../gossip/node/gossip-probe.ts';
import { credentialsOf, validityOf } from '../identity/node/membership.ts';
import type { NodeIdentity, TlsCredentials } from '../identity/ports.ts';
import { decodeNodeTags } from '../nodes/model/node-tags.ts';
import { lanNames, mayVouchFor } from '../pki/model/certificates.ts';
import { type DoctorReport, diagnose } from './model/diagnose.ts';
import type {
  ClockFacts,
  IdentityProblem,
  MachineFacts,
  NetworkFacts,
  PeerFacts,
  ServerFacts,
} from './model/facts.ts';

/** Members that are asked; more would tell nothing new. */
const peersMax = 64;

const unknown: ProbeResult = {
  answers: 'no',
  answersLarge: false,
  reachesUs: null,
  hearsUs: null,
};

/** Who this machine is in its cluster; null when it is in none, or we may not read it. */
interface Standing {
  readonly identity: NodeIdentity;
  readonly membership: JoinAnswer;
}

/** Another member, and where it should be. Ports are null where nothing is known to listen. */
interface KnownPeer {
  readonly name: string;
  readonly host: string;
  readonly gossipPort: number;
  readonly httpsPort: number | null;
  readonly linkPort: number | null;
  /** As gossip says; null: not known. */
  readonly status: string | null;
}

/** How the doctor looks at this machine, whether or not its node runs. Everything has a deadline. */
export interface DoctorTools {
  /** With the problem, when it cannot be known. */
  readStanding(): Promise<{ readonly standing: Standing | null; readonly problem: unknown }>;
  /** Why a node could not start with what is in its data folder; null: it could. */
  stateProblem(standing: Standing | null): Promise<MusterError | null>;
  readMachine(
    isController: boolean,
  ): Promise<Omit<MachineFacts, 'daemonRuns' | 'identityProblem' | 'takenPorts'>>;
  isPortTaken(port: number): Promise<boolean>;
  askTimeServer(host: string): Promise<{ readonly offsetMs: number; readonly roundTripMs: number }>;
  isContainerNetwork(): Promise<boolean>;
  /** Why other machines do not reach this address of ours; null when they should. */
  whyUnreachable(address: string): Promise<string | null>;
  /** Tries the doors of a member; without credentials that of gossip alone. */
  openPorts(
    peer: KnownPeer,
    credentials: TlsCredentials | null,
  ): Promise<Readonly<Record<string, ServerFacts>>>;
}

/**
 * Examines this machine and its network, whether or not the node runs. Takes some seconds, and never
 * hangs: everything it waits for has a deadline.
 */
export async function examine(
  machine: NodeDeps,
  tools: DoctorTools,
  live: RunningNodeView | null,
): Promise<DoctorReport> {
  const { standing, problem: unread } = await tools.readStanding();
  const found = unread ?? (live ? live.refusal : await tools.stateProblem(standing));
  const problem = found && identityProblem(found);
  const [machineFacts, clock, network] = await Promise.all([
    gatherMachine(machine, tools, standing, {
      daemonRuns: live !== null,
      identityProblem: problem,
    }),
    gatherClock(machine, tools, standing),
    gatherNetwork(machine, tools, live, standing),
  ]);
  return diagnose({ machine: machineFacts, clock, network });
}

function identityProblem(error: unknown): IdentityProblem {
  const { message, details = '', suggestion = '', cause } = toMusterError(error);
  // What a damaged identity hides may be that its files are not ours to read.
  const isForbidden = [error, cause].some(
    (reason) => reason instanceof Error && toMusterError(reason).code === 'PERMISSION_DENIED',
  );
  return { message, details, suggestion, isForbidden };
}

async function gatherMachine(
  { config }: NodeDeps,
  tools: DoctorTools,
  standing: Standing | null,
  known: Pick<MachineFacts, 'daemonRuns' | 'identityProblem'>,
): Promise<MachineFacts> {
  const isController = standing?.membership.node.roles.includes('controller') ?? true;
  const servers = ['https', 'gossip', ...(isController ? (['link'] as const) : [])] as const;
  const takenPorts: string[] = [];
  // Where the daemon cannot be seen, the ports may be its own.
  const isHidden = known.daemonRuns || known.identityProblem?.isForbidden === true;
  for (const door of isHidden ? [] : servers) {
    const port = Number(textOf(config, `ports.${door}`));
    if (await tools.isPortTaken(port)) takenPorts.push(`${door} ${port}`);
  }
  return { ...(await tools.readMachine(isController)), ...known, takenPorts };
}

async function gatherClock(
  { config, clock, place }: NodeDeps,
  tools: DoctorTools,
  standing: Standing | null,
): Promise<ClockFacts> {
  const silent: string[] = [];
  const answers: ClockFacts['answers'][number][] = [];
  await Promise.all(
    listOf(config, 'ntp.servers').map(async (server) => {
      try {
        answers.push({ server, ...(await tools.askTimeServer(server)) });
      } catch (error) {
        silent.push(`${server}: ${toMusterError(error).message}`);
      }
    }),
  );
  const { node, certificate_pem: pem, ca_pem: ca } = standing?.membership ?? {};
  const names = node && ca ? lanNames(node.name, place.domain()) : [];
  return {
    now: clock.wallNow(),
    answers,
    silent,
    certificate: pem === undefined ? null : validityOf(pem),
    forbiddenName: names.find((name) => !mayVouchFor(ca ?? '', name)),
  };
}

/** What this machine hears of the network, and the network of it. */
async function gatherNetwork(
  machine: NodeDeps,
  tools: DoctorTools,
  live: RunningNodeView | null,
  standing: Standing | null,
): Promise<NetworkFacts> {
  // Another user than that of the daemon may not read it.
  const remembered = await machine.snapshot.read().catch(() => '');
  const snapshot = new Snapshot(remembered, true);
  const own = live?.members.find(({ node_id: id }) => id === standing?.identity.nodeId);
  const ownAt = splitHostPort(own?.address ?? '') ?? null;
  const advertised = ownAt?.host ?? machine.place.reachable()[0] ?? null;
  const known = live === null ? peersFromFiles(snapshot, standing) : peersFromMembers(live, own);
  // Who may not know what makes the node a member cannot speak with others as it does.
  const isOutsider = live !== null && standing === null;
  const peers = isOutsider ? [] : known.slice(0, peersMax);
  const credentials = standing && credentialsOf(standing.identity, standing.membership);
  const [{ network, clusters }, answers, servers] = await Promise.all([
    live === null
      ? overhear(machine, standing, peers.length)
      : { network: live.network, clusters: [] },
    standing === null || advertised === null
      ? new Map<string, ProbeResult>()
      : probe(machine, {
          standing,
          peers,
          host: advertised,
          gossipPort: ownAt?.port ?? null,
          queryTime: snapshot.clocks.queryClock + 1,
        }),
    Promise.all(peers.map((peer) => tools.openPorts(peer, credentials))),
  ]);
  return {
    interfaces: network.interfaces,
    advertised: standing === null ? null : advertised,
    advertisedProblem: advertised === null ? null : await tools.whyUnreachable(advertised),
    isContainerNetwork: await tools.isContainerNetwork(),
    beaconsOn: network.enabled,
    clusters:
      live === null && standing === null
        ? clusters.map(({ name, address }) => `${name} at ${address}`)
        : null,
    duplicateAt: network.duplicate_address,
    ownAnswers: ownAt === null ? null : answers.get(own?.name ?? '')?.answers === 'directly',
    peers: peers.map((peer, i) => ({
      ...peerFacts(peer, network, answers.get(peer.name), servers[i]),
      // While our node is down it says nothing that could be heard.
      ...(live === null ? { hearsUs: null } : {}),
    })),
  };
}

/** The other members, as the running node knows them. */
function peersFromMembers(
  { members }: RunningNodeView,
  own: MemberView | undefined,
): readonly KnownPeer[] {
  return members.flatMap((member): KnownPeer[] => {
    const at = splitHostPort(member.address);
    if (member === own || member.status === 'left' || at === undefined) return [];
    const tags = decodeNodeTags(new Map(Object.entries(member.tags)));
    return [
      {
        name: member.name,
        host: at.host,
        gossipPort: at.port,
        httpsPort: tags?.httpsPort ?? null,
        linkPort: tags?.linkPort ?? null,
        status: member.status,
      },
    ];
  });
}

/** The members that this node remembers, and the controllers that it joined. */
function peersFromFiles({ alive }: Snapshot, standing: Standing | null): readonly KnownPeer[] {
  if (standing === null) return [];
  const { membership, identity } = standing;
  const peers = new Map<string, KnownPeer>();
  for (const controller of membership.controllers) {
    const https = splitHostPort(controller.https);
    const link = splitHostPort(controller.link);
    if (controller.node_id === identity.nodeId || link === undefined) continue;
    const gossip = splitHostPort(controller.gossip ?? '');
    peers.set(link.host, {
      name: 'controller',
      host: link.host,
      gossipPort: gossip?.port ?? defaultGossipPort,
      httpsPort: https?.port ?? null,
      linkPort: link.port,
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
  answered: ProbeResult = unknown,
  servers: PeerFacts['servers'] = {},
): PeerFacts {
  const heard = nodes.find((node) => node.name === name);
  const hearing = heard?.state === 'online' ? heard.channel : 'none';
  return { name, host, status, heard: hearing, ...answered, servers };
}

async function probe(
  { config, clock, random, freePort, datagrams, keyRing, nonces }: NodeDeps,
  asked: {
    readonly standing: Standing;
    readonly peers: readonly KnownPeer[];
    readonly host: string;
    readonly gossipPort: number | null;
    readonly queryTime: number;
  },
): Promise<ReadonlyMap<string, ProbeResult>> {
  const { standing, peers, host, gossipPort, queryTime } = asked;
  try {
    const port = await freePort(host);
    const gossip = new GossipProbe({
      datagrams: datagrams({ host, port }),
      wire: {
        label: new Uint8Array(0),
        keyRing: keyRing(gossipKeys(config, standing.membership)),
        sealVersion: 1,
        compress: false,
        makeNonce: nonces(),
      },
      clock,
      random,
      self: {
        name: standing.membership.node.name,
        nodeId: standing.identity.nodeId,
        address: { host, port },
        gossipPort,
      },
      queryTime,
    });
    const targets = peers.map(({ name, host: at, gossipPort: to }) => ({
      name,
      address: { host: at, port: to },
    }));
    const { name } = standing.membership.node;
    const own =
      gossipPort === null ? [] : [{ name, address: { host, port: gossipPort }, isOwn: true }];
    return await gossip.probe([...own, ...targets]);
  } catch {
    // Our address is not one of this machine, which is a finding of its own.
    return new Map();
  }
}
