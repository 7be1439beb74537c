import type { BeaconCrypto } from '../../cluster/discovery/model/codec.ts';
import type { JoinAnswer } from '../../cluster/enrolment/model/join-messages.ts';
import type { KeyRing } from '../../cluster/gossip/model/wire/key-ring.ts';
import type {
  MakeCertificateRequest,
  NodeIdentity,
  TlsCredentials,
} from '../../cluster/identity/ports.ts';
import type {
  GpuProbe,
  LendingFile,
  Presence,
  Probe,
  SharedDirectories,
  SnapshotFile,
} from '../../cluster/inventory/ports.ts';
import type { Driver } from '../../drivers/ports.ts';
import type { PtyOpener, TerminalCommand } from '../../drivers/pty/ports.ts';
import type { GatewayProcesses, ServiceKeys } from '../../gateway/ports.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log, LogTap, NodeLog } from '../../lib/ports/log.ts';
import type {
  Datagrams,
  DialLine,
  Endpoint,
  Lan,
  OwnPorts,
  Streams,
  Whereabouts,
} from '../../lib/ports/network.ts';
import type { RandomSource } from '../../lib/ports/random.ts';
import type { MemoryProcesses, RegionFiles } from '../../memory/ports.ts';
import type { AttemptDirectories } from '../../tasks/ports/attempt-directories.ts';
import type { Blobs } from '../../tasks/ports/blobs.ts';
import type {
  ControllerClient,
  ControllerTarget,
  JoinClient,
} from '../../tasks/ports/controller-client.ts';
import type { Config } from '../config/model/config.ts';

/** What a node has of the machine that it is on, to be a member of a cluster. */
export interface NodeDeps {
  readonly config: Config;
  readonly clock: Clock;
  readonly random: RandomSource;
  readonly place: Whereabouts;
  /** Its local networks, as the settings want them used. */
  readonly lan: Lan;
  readonly beaconCrypto: BeaconCrypto;
  /** Remembered members of gossip. */
  readonly snapshot: SnapshotFile;
  /** The ring of these keys (base64), the first one sealing; null when there are none. */
  keyRing(keys: readonly string[]): KeyRing | null;
  /** A source of nonces, each given out once. */
  nonces(): () => Uint8Array;
  datagrams(at: Endpoint): Datagrams;
  streams(at: Endpoint, timeoutMs: number): Streams;
  /** A TCP port of that address that nobody listens on. */
  freePort(host: string): Promise<number>;
  /** `HOST`, `HOST:PORT`; rejects when the name is not known. */
  resolve(text: string, defaultPort: number): Promise<readonly Endpoint[]>;
  readonly makeRequest: MakeCertificateRequest;
  /** @param address `host:port` of a controller's HTTPS door */
  joinClient(address: string): JoinClient;
  /** Which start of a controller with this identity answers there, and since when; null: none. */
  controllerAt(
    nodeId: string,
    to: Endpoint,
    credentials: TlsCredentials,
  ): Promise<{ readonly boot: string; readonly uptimeMs: number } | null>;
  /** The wall time of this start, ms, later than that of every start before it. */
  startTime(): Promise<number>;
}

/** What it has besides, to run the tasks of others. */
export interface NodeWorkerDeps {
  readonly probe: Probe;
  readonly gpus: GpuProbe;
  readonly driver: Driver;
  readonly directories: AttemptDirectories;
  readonly ownPorts: OwnPorts;
  /** Inputs that were fetched. */
  readonly cache: Blobs;
  readonly ptys: PtyOpener;
  readonly presence: Presence;
  readonly lendingFile: LendingFile;
  readonly sharedDirectories: SharedDirectories;
  readonly gateways: GatewayProcesses;
  readonly serviceKeys: ServiceKeys;
  readonly memories: MemoryProcesses;
  readonly gpuMemories: MemoryProcesses;
  /** Loaded for the first task that has some. */
  regionFiles(): Promise<RegionFiles>;
  readonly dial: DialLine;
  /** @param target the controller whose link is open; null: none */
  controllerServer(target: () => ControllerTarget | null): ControllerClient;
  /** A command, or with none a shell, as the user that this process runs as. */
  loginCommand(command: readonly string[]): TerminalCommand;
  /** How far the server's clock is ahead of ours, ms. */
  askTimeServer(host: string, signal: AbortSignal): Promise<{ readonly offsetMs: number }>;
  /** What there is to lend. */
  capacity(): { readonly cpus: number; readonly memoryBytes: number };
  readonly isTermux: boolean;
  /** Variables that every attempt gets unless its task sets them: PATH, LANG. */
  readonly baseEnv: Readonly<Record<string, string>>;
}

/** What every part of a running node shares. */
export interface NodeContext extends NodeDeps {
  readonly identity: NodeIdentity;
  /** Random text of this start of the daemon. */
  readonly boot: string;
  readonly log: Log & LogTap;
  /** What it has logged. */
  readonly nodeLog: NodeLog;
  /** Changes when the certificate is renewed. */
  membership(): JoinAnswer;
  credentials(): TlsCredentials;
  /** Durable when it resolves, unless it could not be kept, which is logged. */
  changeMembership(change: (membership: JoinAnswer) => JoinAnswer): Promise<void>;
  /** The ports really listened on, which differ from the wanted ones when those are 0. */
  readonly ports: { https: number; link: number; gossip: number };
}
