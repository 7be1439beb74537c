import type { Validity } from '../../pki/model/certificates.ts';

/** What is known of this machine and its network. Unknown is null: not everybody may see everything. */
export interface Facts {
  readonly machine: MachineFacts;
  readonly clock: ClockFacts;
  readonly network: NetworkFacts;
}

/** Programs that drivers use; a node does without all but the first. */
export const programNames = [
  'sh',
  'bwrap',
  'setpriv',
  'slirp4netns',
  'python3',
  'qemu-system-x86_64',
  'nvidia-ctk',
] as const;
type ProgramName = (typeof programNames)[number];

export interface MachineFacts {
  /** `linux 6.18.1 x64`. */
  readonly system: string;
  readonly runtimeVersion: string;
  readonly isRoot: boolean;
  readonly home: string;
  /** Why MUSTER_HOME cannot be used; null: it can. */
  readonly homeProblem: string | null;
  readonly diskFreeBytes: number | null;
  /** Programs by name, and whether they are there. */
  readonly programs: Readonly<Partial<Record<ProgramName, boolean>>>;
  /** The Docker or Podman that runs images here; null: none does. */
  readonly engine: string | null;
  /** Why one that is installed does not; null: none is, or it does. */
  readonly engineProblem: string | null;
  /** Why a sandbox cannot be made, as it was just tried; null: it can. */
  readonly sandboxProblem: string | null;
  /** Settings of the kernel that forbid sandboxes, with values that allow them. */
  readonly sandboxSettings: readonly string[];
  readonly hasCgroups: boolean;
  readonly gpuDriver: string | null;
  /** GPUs that cannot be used, each with the reason. */
  readonly gpuProblems: readonly string[];
  /** Is a card of NVIDIA plugged in, whatever its driver does? */
  readonly hasNvidiaCard: boolean;
  /** What installs a package here, such as `apt-get install`. */
  readonly installCommand: string;
  /** Whether its accounts can sign in by PAM; null: they are not to. */
  readonly hostSignin: HostSigninFacts | null;
  readonly daemonRuns: boolean;
  /** Why this machine cannot be the node that it was; null: it can, or was none. */
  readonly identityProblem: IdentityProblem | null;
  /** Doors that could not be opened, though the daemon does not run. */
  readonly takenPorts: readonly string[];
  /** Chains of the packet filter that refuse what they do not know; null: they cannot be read. */
  readonly refusingChains: readonly string[] | null;
}

export interface IdentityProblem {
  readonly message: string;
  readonly details: string;
  readonly suggestion: string;
  /** It is there, but for another user: then this one sees nothing of the running node either. */
  readonly isForbidden: boolean;
}

export interface HostSigninFacts {
  readonly service: string;
  /** Is there such a service? Else PAM takes another one, which lets nobody in, or everybody. */
  readonly hasService: boolean;
  /** Why PAM cannot be used; null: it can. */
  readonly problem: string | null;
  /** Does a setting say who may sign in? */
  readonly isAnybodyListed: boolean;
}

export interface ClockFacts {
  /** Wall-clock ms. */
  readonly now: number;
  /** Answers of time servers: how far they are ahead of us. */
  readonly answers: readonly {
    readonly server: string;
    readonly offsetMs: number;
    readonly roundTripMs: number;
  }[];
  /** Servers that did not answer, and why. */
  readonly silent: readonly string[];
  /** Of our certificate, wall-clock ms; null while this machine is in no cluster. */
  readonly certificate: Validity | null;
  /** A name that others may call this node by, and that its CA may not vouch for. */
  readonly forbiddenName?: string | undefined;
}

/** How a beacon came to its listener; `none`: it was not heard. */
export type Hearing = 'multicast' | 'unicast' | 'none';

export interface NetworkFacts {
  readonly interfaces: readonly {
    readonly name: string;
    readonly addresses: readonly string[];
    /** Are beacons sent and heard there? */
    readonly used: boolean;
    /** Why not, or what does not work. */
    readonly reason: string | null;
  }[];
  /** Address at which members know this node; null while it is in no cluster. */
  readonly advertised: string | null;
  /** Why other machines do not reach that address; null: they should. */
  readonly advertisedProblem: string | null;
  /** Is this a container on a network of its engine, and not on that of its machine? */
  readonly isContainerNetwork: boolean;
  readonly beaconsOn: boolean;
  /** Clusters that are heard by a machine that is in none, for people; null: it is in one. */
  readonly clusters: readonly string[] | null;
  /** Where another machine runs with the identity of this node. */
  readonly duplicateAt: string | null;
  /** Our own node's answer to our own datagrams; null: it does not run. */
  readonly ownAnswers: boolean | null;
  readonly peers: readonly PeerFacts[];
}

/** What a TCP connection to a door of a peer came to. */
export interface ServerFacts {
  readonly port: number;
  /** Null: it was opened. */
  readonly problem: string | null;
  /** Wall-clock ms by the peer's own clock, minus ours; null: it did not say. */
  readonly clockAheadMs: number | null;
}

/** Another member, and what of it reaches us and what of us reaches it. */
export interface PeerFacts {
  readonly name: string;
  readonly host: string;
  /** As gossip says; null: not known. */
  readonly status: string | null;
  /** Its beacons, here. */
  readonly heard: Hearing;
  /** Our beacons there, as it says itself; null: it did not say. */
  readonly hearsUs: Hearing | null;
  /** Its answer to a datagram: from itself, only through another member, or none. */
  readonly answers: 'directly' | 'relayed' | 'no';
  /** Does it answer the largest datagram that gossip sends? */
  readonly answersLarge: boolean;
  /** Does a datagram that it sends unasked reach our gossip port? null: nobody listens there, or unknown. */
  readonly reachesUs: boolean | null;
  /** Doors by name: gossip, https, link. */
  readonly servers: Readonly<Record<string, ServerFacts>>;
}

/** The query by which the doctor of one node asks another whether it hears its beacons. */
export const doctorQuery = 'muster-doctor';
const nodeIdPattern = /^[0-9a-f]{32}$/;

/** The node id that is asked about; undefined when the payload is no question. Padding follows it. */
export function parseDoctorQuestion(payload: Uint8Array): string | undefined {
  const id = new TextDecoder().decode(payload.subarray(0, 32));
  return nodeIdPattern.test(id) ? id : undefined;
}

/** @param paddingBytes makes the datagram larger, to find out whether large ones get through */
export function encodeDoctorQuestion(nodeId: string, paddingBytes: number): Uint8Array {
  const payload = new Uint8Array(32 + paddingBytes);
  payload.set(new TextEncoder().encode(nodeId.slice(0, 32)));
  return payload;
}

export function encodeDoctorAnswer(hears: Hearing): Uint8Array {
  return new TextEncoder().encode(hears);
}

/** Undefined when it is no answer. */
export function parseDoctorAnswer(payload: Uint8Array): Hearing | undefined {
  const text = new TextDecoder().decode(payload.subarray(0, 16));
  return text === 'multicast' || text === 'unicast' || text === 'none' ? text : undefined;
}
