import type { TlsCredentials } from '../cluster/identity/ports.ts';
import type {
  DetachedProcess,
  DetachedProcesses,
  UncaughtErrorReport,
} from '../lib/ports/process.ts';
import type { GatewayReport } from './model/access-log.ts';
import type { OwnCertificates } from './model/custom-certificates.ts';
import type { ServiceRoutes } from './model/routes.ts';

/** A key and what is shown with it: PEM. */
export interface ServiceCertificate {
  readonly keyPem: string;
  readonly certificatePem: string;
}

/** Where a gateway listens. */
export interface GatewayPlace {
  readonly host: string;
  /** Null: 443, or the next best. */
  readonly port: number | null;
  /** What Muster itself uses on this machine, also while it is down: no service is opened there. */
  readonly ownPorts: readonly number[];
}

/** What a daemon tells the gateway of its node. */
export type ToGateway =
  /** First of all, to one that has just started. */
  | {
      readonly kind: 'listen';
      readonly nodeId: string;
      readonly place: GatewayPlace;
      /** The port of the gateway whose place it takes. */
      readonly takesOver: number | null;
      /** Ports that lead to services there: they are listened on together. */
      readonly published: readonly number[];
      readonly credentials: TlsCredentials;
      readonly routes: ServiceRoutes;
    }
  | { readonly kind: 'credentials'; readonly credentials: TlsCredentials }
  | { readonly kind: 'routes'; readonly routes: ServiceRoutes }
  /** Shown for the names that they cover, instead of one of the cluster. */
  | { readonly kind: 'own_certificates'; readonly own: OwnCertificates }
  /** The answer to `certificate_wanted`; null: there is none now. */
  | {
      readonly kind: 'certificate';
      readonly service: string;
      readonly certificate: ServiceCertificate | null;
    }
  /** Answered with `report`. */
  | { readonly kind: 'report' }
  /** Take nothing new, and end with the last connection. Replaced: another one has the same ports now. */
  | { readonly kind: 'retire'; readonly isReplaced: boolean }
  | { readonly kind: 'end' };

/** What a gateway tells the daemon of its node. */
export type FromGateway =
  | UncaughtErrorReport
  /** As soon as there is somebody to talk to. */
  | {
      readonly kind: 'here';
      readonly version: string;
      /** Null: it has not been told yet. */
      readonly place: GatewayPlace | null;
      /** 0: it does not listen. */
      readonly port: number;
      readonly isRetired: boolean;
      /** Ports that lead to services, as far as they could be had. */
      readonly published: readonly number[];
      /** As it was told last, for the one that takes its place. */
      readonly routes: ServiceRoutes | null;
      /** The same. */
      readonly own: OwnCertificates;
    }
  | { readonly kind: 'listening'; readonly port: number }
  /** It cannot listen, and ends. */
  | { readonly kind: 'failed'; readonly problem: string; readonly details: string }
  /** One that leads to a service; it is tried again. */
  | { readonly kind: 'port_taken'; readonly port: number; readonly problem: string }
  | { readonly kind: 'certificate_wanted'; readonly service: string }
  | { readonly kind: 'report'; readonly report: GatewayReport };

export type GatewayProcess = DetachedProcess<ToGateway, FromGateway>;
export type GatewayProcesses = DetachedProcesses<ToGateway, FromGateway>;

/** Keys and certificates of services, as PEM in files that only this daemon's user can read. */
export interface ServiceKeys {
  read(service: string): Promise<string | undefined>;
  write(service: string, pem: string): Promise<void>;
}
