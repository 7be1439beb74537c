/** The input to `diagnose`. */

import type { HostSigninFacts } from '../../../cluster/accounts/model/host-signin.ts';
import type { FirewallConsent } from '../../../cluster/install/model/firewall.ts';
import type { PeerFacts } from '../../../cluster/membership/gossip/model/doctor-query.ts';
import type { Validity } from '../../../domain/cluster/certificates.ts';
import type { VersionProblem } from '../../../domain/nodes/liveness.ts';
import type { SelfTest } from '../../../domain/runtimes/self-test.ts';
import type { PortableSystem } from '../../../lib/operating-system.ts';
import type { OutboundCause } from '../../../lib/reach.ts';

/** Facts about this machine and its network. Values that the current user cannot read are null. */
export interface Facts {
  readonly machine: MachineFacts;
  readonly selfTest: SelfTest | null;
  /** The ports that other machines connect to, such as `7443/tcp`. */
  readonly inboundPorts: readonly string[];
  readonly clock: ClockFacts;
  readonly network: NetworkFacts;
  /** Details of the outage if the running daemon cannot reach a controller. */
  readonly outage?: readonly string[] | null;
  /** Present if the controller rejects the version of this node. */
  readonly versionProblem?: VersionProblem | undefined;
  /** A warning for each retired setting that is still set. */
  readonly retiredSettings?: readonly string[];
  /** Present if the node is outbound-only. */
  readonly outbound?: OutboundCause | undefined;
  /** Absent unless the cluster has several controllers. */
  readonly controllers?: ControllerFacts | undefined;
}

export interface ControllerFacts {
  /** Why this machine cannot run etcd. Null if it can, or does not need to. */
  readonly etcdProblem: {
    readonly message: string;
    readonly suggestion: string | undefined;
  } | null;
  /** The leader's warnings about the controllers, such as settings that differ. */
  readonly warnings: readonly string[];
}

/** The programs that the self-test does not cover. */
export const programNames = ['unshare', 'keepalived'] as const;
type ProgramName = (typeof programNames)[number];

export interface MachineFacts {
  /** For example, `linux 6.18.1 x64`. */
  readonly system: string;
  /** Set on Windows and macOS, where the facts about sandboxes, containers and drivers do not apply. */
  readonly portableSystem?: PortableSystem | null;
  readonly runtimeVersion: string;
  readonly isRoot: boolean;
  readonly home: string;
  /** Why MUSTER_HOME is unusable, or null if it is usable. */
  readonly homeProblem: string | null;
  readonly diskFreeBytes: number | null;
  /**
   * Either the missing requirements of microVMs and their Debian packages, or the kernel that microVMs
   * would boot.
   */
  readonly microvm:
    | { readonly problem: string; readonly packages: readonly string[] }
    | { readonly kernel: string; readonly hasKvm: boolean };
  /** Whether each program starts. */
  readonly programs: Readonly<Partial<Record<ProgramName, boolean>>>;
  /**
   * Sysctls that currently block sandboxes. Each is given as `name=value`, with the value to set.
   */
  readonly sandboxSettings: readonly string[];
  /** Whether this user can open /dev/net/tun, which slirp4netns needs. */
  readonly canOpenTun: boolean;
  /** False in a container whose user namespace lacks the ids of tasks. */
  readonly hasTaskUids: boolean;
  readonly gpuDriver: string | null;
  /** One message per unusable GPU, with the reason. */
  readonly gpuProblems: readonly string[];
  /** True if an NVIDIA GPU is on the PCI bus, regardless of its driver. */
  readonly hasNvidiaCard: boolean;
  /** Whether `gateway.virtual_ip` is set. */
  readonly hasVirtualIp?: boolean;
  readonly hasApt: boolean;
  /** State of PAM sign-in for host accounts, or null if it is disabled. */
  readonly hostSignin: HostSigninFacts | null;
  readonly isDaemonRunning: boolean;
  /** True if the daemon accepts connections, but has not responded in time. */
  readonly isDaemonSlow?: boolean;
  /** Why the node cannot start with its stored identity. Null if it can, or if it has none. */
  readonly identityProblem: IdentityProblem | null;
  /** Configured ports that are in use although the daemon is not running. */
  readonly takenPorts: readonly string[];
  readonly firewallConsent?: FirewallFacts | null;
  /** Firewall chains that drop inbound traffic by default, or null if they cannot be read. */
  readonly defaultDropChains: readonly string[] | null;
}

/** What `muster setup` has opened, and what has changed since. */
interface FirewallFacts extends FirewallConsent {
  /** The private subnets that the machine has joined. */
  readonly newSubnets: readonly string[];
  /** The opened traffic that the firewall has no rule for, or null if its rules cannot be read. */
  readonly missingRules: readonly string[] | null;
}

export interface IdentityProblem {
  readonly message: string;
  readonly details: string;
  readonly suggestion: string;
  /** True if the identity belongs to another user. The running daemon is then inaccessible too. */
  readonly isForbidden: boolean;
}

export interface ClockFacts {
  /** Wall-clock time in ms. */
  readonly now: number;
  /** NTP responses. `offsetMs` is positive if the server is ahead of the local clock. */
  readonly responses: readonly {
    readonly server: string;
    readonly offsetMs: number;
    readonly roundTripMs: number;
  }[];
  /** NTP servers that did not respond, each with the error. */
  readonly unresponsiveServers: readonly string[];
  /**
   * Validity period of the node certificate in wall-clock ms, or null if the node is not in a
   * cluster.
   */
  readonly certificate: Validity | null;
  /** When the cluster's CA expires, in wall-clock ms. */
  readonly caEndsAt?: number | undefined;
  /** A DNS name of this node that the CA's name constraints exclude. */
  readonly forbiddenName?: string | undefined;
}

export interface NetworkFacts {
  readonly interfaces: readonly {
    readonly name: string;
    readonly addresses: readonly string[];
    /** Whether beacons are sent and received on this interface. */
    readonly used: boolean;
    /** Why the interface is unused, or what fails on it. */
    readonly reason: string | null;
  }[];
  /** The address advertised to other members, or null if the node is not in a cluster. */
  readonly advertised: string | null;
  /** Why other machines cannot reach that address, or null if they should be able to. */
  readonly advertisedProblem: string | null;
  /** True in a container that uses an engine network instead of the host network. */
  readonly isContainerNetwork: boolean;
  readonly areBeaconsEnabled: boolean;
  /** Display names of the discovered clusters, or null if this machine is already in a cluster. */
  readonly clusters: readonly string[] | null;
  /** Address of another machine that uses this node's identity. */
  readonly duplicateAddress: string | null;
  /** Whether the local daemon responded to the gossip probe, or null if it is not running. */
  readonly localDaemonResponds: boolean | null;
  readonly peers: readonly PeerFacts[];
}
