/** The adapters and shared state that the daemon provides to node modules. */

import type { ArchiveStore } from '../../cluster/backups/ports.ts';
import type { BeaconCrypto } from '../../cluster/discovery/model/codec.ts';
import type { JoinAnswer } from '../../cluster/enrolment/model/join-messages.ts';
import type { KeyRing } from '../../cluster/gossip/model/wire/key-ring.ts';
import type {
  MakeCertificateRequest,
  NodeIdentity,
  TlsCredentials,
} from '../../cluster/identity/ports.ts';
import type {
  ApprovedLendingRules,
  GpuProbe,
  LendingFile,
  Presence,
  Probe,
  SharedDirectories,
  SnapshotFile,
} from '../../cluster/inventory/ports.ts';
import type { Terminals, VolumeJobs, WorkerDriver } from '../../drivers/ports.ts';
import type {
  ConsoleRedirect,
  GatewayProcesses,
  GatewayStore,
  ServiceKeys,
} from '../../gateway/ports.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log, LogTap, NodeLog } from '../../lib/ports/log.ts';
import type {
  Datagrams,
  DialBackListener,
  DialLine,
  Endpoint,
  Lan,
  LocalAddresses,
  LocalPorts,
  Streams,
} from '../../lib/ports/network.ts';
import type { RandomSource } from '../../lib/ports/random.ts';
import type { Telemetry } from '../../lib/ports/telemetry.ts';
import type { TransferCap } from '../../lib/transfer-cap.ts';
import type { MemoryProcesses, RegionFiles } from '../../memory/ports.ts';
import type { WatcherAdapters } from '../../observability/alerts/ports.ts';
import type { SleepAdapters } from '../../sleep/ports.ts';
import type { AttemptDirectories } from '../../tasks/ports/attempt-directories.ts';
import type { Blobs } from '../../tasks/ports/blobs.ts';
import type {
  ControllerClient,
  ControllerTarget,
  JoinClient,
} from '../../tasks/ports/controller-client.ts';
import type { Environments } from '../../tasks/ports/environments.ts';
import type { ReplicaStore } from '../../tasks/ports/replica-store.ts';
import type { Config } from '../config/model/config.ts';

/** The adapters that every member of a cluster needs. */
export interface NodeDeps {
  readonly config: Config;
  readonly clock: Clock;
  readonly random: RandomSource;
  readonly localAddresses: LocalAddresses;
  /** The local networks that the configuration selects. */
  readonly lan: Lan;
  readonly beaconCrypto: BeaconCrypto;
  /** The persisted list of gossip members. */
  readonly snapshot: SnapshotFile;
  /** Creates a keyring from base64 keys, primary key first. Returns null if there are no keys. */
  keyRing(keys: readonly string[]): KeyRing | null;
  /** Creates a generator of unique nonces. */
  nonces(): () => Uint8Array;
  datagrams(at: Endpoint): Datagrams;
  streams(at: Endpoint, timeoutMs: number): Streams;
  /** Finds an unused TCP port on this address. */
  freePort(host: string): Promise<number>;
  /** Resolves `HOST` or `HOST:PORT`. Rejects if the name is unknown. */
  resolve(text: string, defaultPort: number): Promise<readonly Endpoint[]>;
  listenForDialBack(at: Endpoint, token: string): Promise<DialBackListener>;
  readonly makeRequest: MakeCertificateRequest;
  /** @param address The `host:port` of a controller's API server. */
  joinClient(address: string): JoinClient;
  /** Returns the HTTP proxy that the environment specifies for a server, if any. */
  proxyUrlFor(to: Endpoint): string | undefined;
  /**
   * Returns the boot id and uptime of the controller with this identity at the address, or null if
   * none responds.
   */
  probeControllerAt(
    nodeId: string,
    to: Endpoint,
    credentials: TlsCredentials,
  ): Promise<{ readonly boot: string; readonly uptimeMs: number } | null>;
  /**
   * Returns the daemon's start time in wall-clock milliseconds, guaranteed to be later than that of
   * all previous starts.
   */
  startTime(): Promise<number>;
}

/** The additional adapters that a worker needs to run tasks. */
export interface NodeWorkerDeps {
  readonly probe: Probe;
  readonly gpus: GpuProbe;
  readonly driver: WorkerDriver;
  readonly directories: AttemptDirectories;
  readonly replicaStore: ReplicaStore;
  readonly archives: ArchiveStore;
  readonly watcher: WatcherAdapters;
  readonly ownPorts: LocalPorts;
  /** Downloaded input files. */
  readonly cache: Blobs;
  readonly environments: Environments;
  readonly terminals: Terminals;
  readonly presence: Presence;
  readonly sleep: SleepAdapters;
  readonly lendingFile: LendingFile;
  readonly approvedLendingRules: ApprovedLendingRules;
  readonly sharedDirectories: SharedDirectories;
  readonly volumeJobs: VolumeJobs;
  readonly gateways: GatewayProcesses;
  /** Connects the leader's relay to the local gateway. */
  acceptRelay(leader: ControllerTarget, relayId: string, gateway: Endpoint): Promise<void>;
  readonly serviceKeys: ServiceKeys;
  readonly gatewayStore: GatewayStore;
  /** Absent if the redirect is turned off. */
  readonly consoleRedirect?: ConsoleRedirect | undefined;
  readonly memories: MemoryProcesses;
  readonly gpuMemories: MemoryProcesses;
  /**
   * Loads the adapter that exposes remote memory regions as files. Called when a task first needs
   * it.
   */
  regionFiles(): Promise<RegionFiles>;
  readonly dial: DialLine;
  /** Absent unless `worker.transfer_rate_max` is set. */
  readonly transferCap?: TransferCap | undefined;
  /**
   * Creates the HTTPS client for the controller.
   * @param target Returns the connected controller, or null while the control link is down.
   */
  controllerServer(target: () => ControllerTarget | null): ControllerClient;
  /** Returns how far the server's clock is ahead of the local clock. */
  queryTimeServer(host: string, signal: AbortSignal): Promise<{ readonly offsetMs: number }>;
  /** The resources that the machine can lend. */
  capacity(): { readonly cpus: number; readonly memoryBytes: number };
  readonly isTermux: boolean;
  /** True on Windows and macOS, where a worker runs only `portableFeatures` and has no gateway. */
  readonly isPortable?: boolean;
  /** Default environment variables of every attempt: PATH and LANG. */
  readonly baseEnv: Readonly<Record<string, string>>;
}

/** The adapters that depend on the operating system. */
export type SystemAdapters = Pick<
  NodeWorkerDeps,
  | 'isPortable'
  | 'driver'
  | 'directories'
  | 'probe'
  | 'gpus'
  | 'presence'
  | 'terminals'
  | 'sharedDirectories'
  | 'volumeJobs'
  | 'consoleRedirect'
>;

/** The state shared by all modules of a running node. */
export interface NodeContext extends NodeDeps {
  readonly identity: NodeIdentity;
  /** A random id for this run of the daemon. */
  readonly boot: string;
  readonly log: Log & LogTap;
  /** Reads the daemon's log. */
  readonly nodeLog: NodeLog;
  readonly telemetry: Telemetry;
  /** Returns this node's cluster membership data, which changes when its certificate is renewed. */
  membership(): JoinAnswer;
  credentials(): TlsCredentials;
  /** Resolves when the change is durable. A failure to save it is logged, not thrown. */
  changeMembership(change: (membership: JoinAnswer) => JoinAnswer): Promise<void>;
  /** The actual listening ports. They differ from the configured ports when those are 0. */
  readonly ports: { https: number; link: number; gossip: number };
}
