/**
 * Messages between the daemon and the gateway process, and the storage interface for service keys.
 */
import type { PeerCertificate, TLSSocket } from 'node:tls';
import type { TlsCredentials } from '../../domain/cluster/credentials.ts';
import type { NodeRecord } from '../../domain/nodes/node-record.ts';
import type {
  DetachedProcess,
  DetachedProcesses,
  UncaughtErrorReport,
} from '../../lib/ports/process.ts';
import type { ControllerTarget } from '../../platform/link/ports.ts';
import type { AccessTable } from './model/access.ts';
import type { GatewayReport } from './model/access-log.ts';
import type { CustomCertificates } from './model/custom-certificates.ts';
import type { PublishedPort, ServiceRoutes } from './model/routes.ts';
import type { GatewayStatus } from './model/status.ts';

/** A private key and its certificate chain, as PEM. */
export interface ServiceCertificate {
  readonly keyPem: string;
  readonly certificatePem: string;
}

/** The address that a gateway listens on. */
export interface GatewayListenAddress {
  readonly host: string;
  /** Null selects 443, or a fallback if that port is in use. */
  readonly port: number | null;
  /**
   * Ports reserved for Muster on this machine. They are never published, even while the daemon is
   * down.
   */
  readonly ownPorts: readonly number[];
  /** The port to which requests for the node's own name are redirected. Absent or 0 disables that. */
  readonly consolePort?: number;
  readonly virtualIp?: string | undefined;
  /** The addresses and CIDR ranges whose forwarding headers the gateway believes. */
  readonly trustedProxies?: readonly string[];
}

/**
 * Makes the node a candidate for its virtual IP for a few seconds. Resolves with whether it holds the
 * address, and rejects with the reason if it cannot.
 */
export type OfferVirtualIp = () => Promise<boolean>;

/** Reports the published ports to the firewall of the machine. See `NodeFirewall`. */
export type SetPublishedPorts = (ports: { tcp: number[]; udp: number[] }) => Promise<void>;

/** The daemon's listener on port 443, which is open only while there is no gateway. */
export interface ConsoleRedirect {
  /** Does nothing if the port is unavailable. Idempotent, and never rejects. */
  open(): Promise<void>;
  close(): void;
  credentialsChanged(): void;
}

/** How a gateway reaches the leader's relay. */
export interface RelayRoute {
  readonly leader: ControllerTarget;
  /** Whether this node is outbound-only, so that all of its tunnels need the relay. */
  readonly isOutbound: boolean;
}

/** The leader's relay. See `model/relay.ts`. */
export interface Relay {
  /** Serves a connection. Returns false if the peer is not a member. */
  accept(socket: TLSSocket): boolean;
  /** Closes the connections of one node, or all connections. */
  close(nodeId?: string): void;
}

export interface RelayDeps {
  /** Returns the active member with this verified certificate. */
  authenticateNode(certificate: PeerCertificate): NodeRecord | undefined;
  /** Returns an id that cannot be guessed. */
  newId(): string;
  /** Sends a `relay_request`. Returns false if the node is not connected. */
  request(nodeId: string, relayId: string): boolean;
}

/** What a client failed to authenticate for: a tunnel between gateways, or a service with `--auth`. */
export type GatewayListener = 'tunnel' | 'gateway';

/** A message from the daemon to the gateway process. */
export type ToGateway =
  /** The first message to a newly started gateway. */
  | {
      readonly kind: 'listen';
      readonly nodeId: string;
      readonly place: GatewayListenAddress;
      /** The port of the gateway that this one replaces, or null. */
      readonly takesOver: number | null;
      /**
       * The published ports of the replaced gateway. Both gateways listen on them during the
       * handover.
       */
      readonly published: readonly number[];
      readonly credentials: TlsCredentials;
      readonly routes: ServiceRoutes;
      readonly access: AccessTable;
    }
  /** For a gateway that drains, and so takes only the rules of access from the routes. */
  | { readonly kind: 'rules'; readonly routes: ServiceRoutes }
  | { readonly kind: 'access'; readonly access: AccessTable }
  | { readonly kind: 'credentials'; readonly credentials: TlsCredentials }
  | { readonly kind: 'routes'; readonly routes: ServiceRoutes }
  /** Custom certificates, served instead of cluster-issued ones for the names that they cover. */
  | { readonly kind: 'own_certificates'; readonly own: CustomCertificates }
  /** The response to `certificate_wanted`. The certificate is null if none is available. */
  | {
      readonly kind: 'certificate';
      readonly service: string;
      readonly certificate: ServiceCertificate | null;
    }
  /** Lists the exports of served shares whose tunnels stay open. */
  | { readonly kind: 'share_exports'; readonly ids: readonly string[] }
  | { readonly kind: 'relay'; readonly relay: RelayRoute }
  /** See the control link message of this name. */
  | {
      readonly kind: 'retry_ports';
      readonly ports: readonly PublishedPort[];
      readonly liftsGuard: boolean;
    }
  /** Requests a `report` message. */
  | { readonly kind: 'report' }
  /** Requests a `pong` message. */
  | { readonly kind: 'ping' }
  /**
   * Makes the gateway stop accepting connections and exit after the last one closes. `isReplaced`
   * is true if a new gateway now listens on the same ports.
   */
  | { readonly kind: 'retire'; readonly isReplaced: boolean }
  | { readonly kind: 'end' };

/** A message from the gateway process to the daemon. */
export type FromGateway =
  | { readonly kind: 'pong' }
  | UncaughtErrorReport
  /** The hello message, sent whenever a daemon connects. */
  | {
      readonly kind: 'here';
      readonly version: string;
      /** Null until the gateway has handled `listen`. */
      readonly place: GatewayListenAddress | null;
      /** 0 if the gateway is not listening. */
      readonly port: number;
      readonly isRetired: boolean;
      /** The published ports that the gateway listens on. */
      readonly published: readonly number[];
      /** The last routes received, so that they can be passed to a replacement. */
      readonly routes: ServiceRoutes | null;
      /** The last custom certificates received, so that they can be passed to a replacement. */
      readonly own: CustomCertificates;
    }
  | { readonly kind: 'listening'; readonly port: number }
  /** The gateway cannot listen and is exiting. */
  | { readonly kind: 'failed'; readonly problem: string; readonly details: string }
  /** The gateway cannot listen on a published port and will retry. */
  | { readonly kind: 'port_taken'; readonly port: number; readonly problem: string }
  /** Sent whenever a daemon connects, and on every change. */
  | { readonly kind: 'status'; readonly status: GatewayStatus }
  /** A retiring gateway could not route new connections to its replacement. */
  | { readonly kind: 'handover_failed'; readonly problem: string }
  /** The gateway rejected a credential from this address. */
  | { readonly kind: 'auth_failed'; readonly address: string; readonly listener: GatewayListener }
  | { readonly kind: 'service_used'; readonly service: string }
  | { readonly kind: 'certificate_wanted'; readonly service: string }
  | { readonly kind: 'report'; readonly report: GatewayReport };

export type GatewayProcess = DetachedProcess<ToGateway, FromGateway>;
export type GatewayProcesses = DetachedProcesses<ToGateway, FromGateway>;

/** The configuration that a gateway received from the controller, by the name under which it is stored. */
export interface GatewayConfig {
  readonly routes: ServiceRoutes;
  readonly certificates: CustomCertificates;
  readonly access: AccessTable;
}

/** Stores the gateway's configuration durably, so that it can start without a controller. */
export interface GatewayStore {
  /** Resolves with null if the part is missing, damaged or from an earlier identity of the node. */
  read<Part extends keyof GatewayConfig>(part: Part): Promise<GatewayConfig[Part] | null>;
  write<Part extends keyof GatewayConfig>(part: Part, value: GatewayConfig[Part]): Promise<void>;
}

/**
 * Stores the keys and certificates of services as PEM files that only the daemon's user can read.
 */
export interface ServiceKeys {
  read(service: string): Promise<string | undefined>;
  write(service: string, pem: string): Promise<void>;
}

/** An ACME certificate authority. */
export interface AcmeIssuer {
  readonly directoryUrl: string;
  /** Whether it uses DNS-01 challenges. Otherwise gateways respond to HTTP-01 challenges. */
  readonly usesDns: boolean;
  /** Resolves with the certificate chain as PEM. Rejects with the CA's reason, or `AcmeBusyError`. */
  issue(order: {
    readonly domain: string;
    readonly accountKeyPem: string;
    /** The private key of the certificate. */
    readonly keyPem: string;
  }): Promise<string>;
}

/** The CA was unreachable, has failed, or limits the rate of orders. */
export class AcmeBusyError extends Error {
  /** The wait that the CA has demanded, or 0. */
  readonly retryAfterMs: number;

  constructor(message: string, retryAfterMs: number) {
    super(message);
    this.retryAfterMs = retryAfterMs;
  }
}
