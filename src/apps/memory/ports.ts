/**
 * Messages between the daemon and the memory process, and the interface through which tasks use
 * regions as files.
 */
import type { Readable } from 'node:stream';
import type { TlsCredentials } from '../../domain/cluster/credentials.ts';
import type {
  DetachedProcess,
  DetachedProcesses,
  UncaughtErrorReport,
} from '../../lib/ports/process.ts';
import type { RegionInfo } from './model/frames.ts';
import type { ReplicaClaim } from './model/replica-record.ts';
import type { RequestCounts } from './model/request-stats.ts';

/** The default port of the memory server. */
export const defaultMemoryPort = 9999;

/**
 * Prefix of a ticket, a short-lived credential that a controller hands out for use in place of an
 * API key.
 */
export const ticketPrefix = 'ticket:';
/** Precedes the id of the API key or session for which a ticket was issued, if there is one. */
export const ticketKeySeparator = '/';

/** Asks whether the holder of a ticket or certificate still has access. Its name is the first line. */
export function revalidationOf(holder: string, ticket: string): MemoryClusterRequest {
  const [name = ''] = holder.split('\n');
  return { kind: 'still', name, keyId: ticket.split(ticketKeySeparator)[1] };
}

/** The address that a node's memory server listens on. */
export interface MemoryListenAddress {
  readonly host: string;
  /** Null selects 9999, or any free port if that one is in use. */
  readonly port: number | null;
}

/** The listening sockets of a memory server that has not started yet. */
export interface ReservedPort {
  readonly port: number;
  /** The socket for loopback clients, followed by the one for other machines, if any. */
  readonly sockets: readonly number[];
  hasClient(): boolean;
  close(): void;
}

/**
 * A request from the memory process to the cluster. The response is a string or a code from
 * `memoryErrors`.
 */
export type MemoryClusterRequest =
  /** Authenticates an API key. Returns the owner name, such as `key:ci`. */
  | { readonly kind: 'key'; readonly key: string }
  /**
   * Authorises a node that presented its certificate. Returns the owner name, such as `node:nas`.
   */
  | { readonly kind: 'node'; readonly nodeId: string }
  /** Checks that an authenticated name is still authorised. Returns the same name. */
  | { readonly kind: 'still'; readonly name: string; readonly keyId?: string | undefined }
  /**
   * Finds the server for a handle prefix or, if `node` is 0, a server with `size` bytes free.
   * Returns `host:port`.
   */
  | {
      readonly kind: 'route';
      readonly node: number;
      readonly size: number;
      /** Sixteen hexadecimal digits, or empty if there is no handle. */
      readonly handle: string;
      readonly isGpu: boolean;
    }
  /**
   * Submits a claim for a replicated region. Returns the resulting `ReplicaRecord` as JSON, or
   * `null`.
   */
  | { readonly kind: 'claim'; readonly handle: string; readonly claim: ReplicaClaim }
  /**
   * Locates a region or, without a handle, places one for a local client that has no API key.
   * Returns a `RegionAccess` as JSON.
   */
  | { readonly kind: 'local'; readonly criteria: LocalCriteria }
  /** Finds another node with capacity for a backup. Returns a `RegionAccess` as JSON. */
  | {
      readonly kind: 'backup';
      readonly handle: string;
      readonly owner: string;
      readonly size: number;
    };

/** The fields of `local_memory_request`. */
interface LocalCriteria {
  readonly handle?: string;
  readonly size_bytes?: number;
  readonly node?: string;
  readonly allow_untrusted?: boolean;
}

/** A region as shown in listings. */
export interface MemoryRegion extends Omit<RegionInfo, 'handle' | 'size' | 'rights'> {
  /** Sixteen hexadecimal digits. */
  readonly handle: string;
  /** Null if the region belongs to an unauthenticated connection. */
  readonly owner: string | null;
  readonly sizeBytes: number;
  /** Whether this is the backup of a region whose primary is on another node. */
  readonly isBackup: boolean;
}

/**
 * A node's role for a replicated region. The primary serves requests, and the backup takes over if
 * it fails.
 */
export type RegionRole = 'primary' | 'backup' | 'none';

/** The address and credentials for connecting to a node's memory server. */
export interface RegionAccess {
  readonly node: string;
  readonly node_id: string;
  readonly host: string;
  readonly port: number;
  readonly ticket: string;
  readonly ca_pem: string;
}

/** The limits of a region download. */
export interface RegionDownload {
  readonly signal: AbortSignal;
  /** Resolves with how many more bytes may be written to disk. Negative if over the limit. */
  headroomBytes(): Promise<number>;
}

/**
 * Transfers task files to and from regions, directly between nodes. Methods reject with
 * MusterError.
 */
export interface RegionFiles {
  /**
   * Streams a region to `use`, which must read it to the end. The remote node is not trusted:
   * the download is limited by `headroomBytes` and stops when the signal aborts.
   */
  fetch(
    way: RegionAccess,
    handle: string,
    place: RegionDownload,
    use: (content: Readable) => Promise<void>,
  ): Promise<void>;
  /** Uploads a stream as a new region, unless the signal aborts first. */
  store(
    way: RegionAccess,
    file: { readonly body: Readable; readonly sizeBytes: number },
    label: string,
    signal: AbortSignal,
  ): Promise<void>;
}

/** How much memory a node lends, and how much of it is in use. */
export interface MemoryUsage {
  readonly lentBytes: number;
  readonly usedBytes: number;
  readonly regions: number;
  /** Absent if the process was started by an earlier release. */
  readonly persistentRegions?: number;
  /** See `PersistentRegions.names`. */
  readonly persistentNames?: readonly string[];
  readonly connections: number;
}

/** A message from the daemon to the memory process. */
export type ToMemory =
  /** The first message to a newly started process. */
  | {
      readonly kind: 'listen';
      readonly nodeId: string;
      readonly place: MemoryListenAddress;
      /** Present if the process has inherited the sockets of a `ReservedPort`. */
      readonly reservedPort?: number | undefined;
      readonly lentBytes: number;
      /**
       * PCI bus id of the GPU whose memory is lent, such as `0000:01:00.0`. Null for host memory.
       */
      readonly gpuBus: string | null;
      /** Whether a previous process exited while it held regions. */
      readonly hasLost: boolean;
      /** URL of the node's API server, through which remote processes are started. */
      readonly server: string;
      readonly credentials: TlsCredentials;
    }
  | { readonly kind: 'lend'; readonly lentBytes: number; readonly server: string }
  | { readonly kind: 'credentials'; readonly credentials: TlsCredentials }
  | { readonly kind: 'answer'; readonly id: number; readonly answer: string | number }
  /**
   * Requests a `regions` message. `cursor` is 0 at first, and then `next` of the previous response.
   */
  | { readonly kind: 'list'; readonly id: number; readonly cursor: number }
  /** Requests a `holding` message with the process's role for a region. */
  | { readonly kind: 'holds'; readonly id: number; readonly handle: string }
  /** Exit if there are no regions and no connections. */
  | { readonly kind: 'retire' }
  | { readonly kind: 'end' };

/** A message from the memory process to the daemon. */
export type FromMemory =
  | UncaughtErrorReport
  /** The hello message, sent whenever a daemon connects. */
  | {
      readonly kind: 'here';
      readonly version: string;
      /** Null until the process has handled `listen`. */
      readonly place: MemoryListenAddress | null;
      /** 0 if the process is not listening. */
      readonly port: number;
      readonly use: MemoryUsage;
      /** As in `listen`. */
      readonly gpuBus: string | null;
    }
  | { readonly kind: 'listening'; readonly port: number }
  /** The process cannot listen and is exiting. */
  | { readonly kind: 'failed'; readonly problem: string; readonly details: string }
  /** An error in the storage of persistent regions, for the daemon to log. */
  | { readonly kind: 'problem'; readonly problem: string; readonly details: string }
  /** The server rejected the credential of the client at this address. */
  | { readonly kind: 'auth_failed'; readonly address: string }
  | { readonly kind: 'asked'; readonly id: number; readonly question: MemoryClusterRequest }
  | { readonly kind: 'use'; readonly use: MemoryUsage }
  | { readonly kind: 'counts'; readonly counts: RequestCounts }
  | { readonly kind: 'holding'; readonly id: number; readonly holding: RegionRole }
  | {
      readonly kind: 'regions';
      readonly id: number;
      readonly regions: readonly MemoryRegion[];
      /** The cursor for the next page, or 0 after the last page. */
      readonly next: number;
    };

export type MemoryProcess = DetachedProcess<ToMemory, FromMemory>;
export type MemoryProcesses = DetachedProcesses<ToMemory, FromMemory>;
