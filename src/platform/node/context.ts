/** The adapters and shared state that the daemon provides to node modules. */

import type {
  KeyPurpose,
  MakeCertificateRequest,
  NodeIdentity,
  TlsCredentials,
} from '../../domain/cluster/credentials.ts';
import type { JoinAnswer } from '../../domain/cluster/join-messages.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log, LogTap, NodeLog } from '../../lib/ports/log.ts';
import type { DialBackListener, Endpoint, Lan, LocalAddresses } from '../../lib/ports/network.ts';
import type { RandomSource } from '../../lib/ports/random.ts';
import type { Telemetry } from '../../lib/ports/telemetry.ts';
import type { Config } from '../config/model/config.ts';
import type { JoinClient } from '../link/ports.ts';

/** The adapters that every member of a cluster needs. */
export interface NodeDeps {
  readonly config: Config;
  readonly clock: Clock;
  readonly random: RandomSource;
  readonly localAddresses: LocalAddresses;
  /** The local networks that the configuration selects. */
  readonly lan: Lan;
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
  /** Returns the credentials of one process, by default the daemon. Give each process only its own. */
  credentials(purpose?: KeyPurpose): TlsCredentials;
  /** Resolves when the change is durable. A failure to save it is logged, not thrown. */
  changeMembership(change: (membership: JoinAnswer) => JoinAnswer): Promise<void>;
  /** The actual listening ports. They differ from the configured ports when those are 0. */
  readonly ports: { https: number; link: number; gossip: number };
}
