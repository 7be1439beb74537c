/**
 * The state that a memory session shares with its command handlers, and the access checks on that state.
 * `session.ts` lists the states and invariants.
 */
import { regionBusyText, regionCorruptText, regionFreedText, regionsLostText } from './errors.ts';
import {
  commands,
  type ErrorPayload,
  type Handle,
  type Header,
  handleText,
  memoryErrors,
} from './frames.ts';
import { Incoming } from './incoming.ts';
import { Outgoing, type ResponseBuffer } from './outgoing.ts';
import type { RegionMemory } from './region-memory.ts';
import type { RegionUser } from './region-owners.ts';
import type { Regions } from './regions.ts';
import type { CopyGrant } from './replica-record.ts';
import type { RequestStats } from './request-stats.ts';

/** The connection to the client. */
export interface MemoryTransport {
  /**
   * Writes the first `length` bytes and returns the number accepted. After a short write, the
   * transport must call `MemorySession.drained` when the socket is writable.
   */
  write(bytes: Uint8Array, length: number): number;
  /** Stops reading until `resume`. */
  pause(): void;
  resume(): void;
  /** Closes the connection after the bytes written so far. */
  end(): void;
}

/**
 * Requests to the cluster. Each method calls `done` once, possibly synchronously. A numeric result
 * is an error code.
 */
export interface MemoryClusterClient {
  /** Resolves an API key or ticket to the identity of the client. */
  identify(key: string, done: (name: string | number) => void): void;
  /** Returns the `host:port` of the node that has a region, or that has capacity for a new one. */
  route(requested: Route, done: (address: string | number) => void): void;
  /** True if the client has sent an API key, so that requests can be forwarded on its behalf. */
  readonly canForward: boolean;
  /** Forwards a process or GPU request, or a request for a region on another node. */
  forward(head: Header, payload: Uint8Array, done: (result: ForwardedResponse) => void): void;
  /** Absent if the server cannot reach other nodes. */
  readonly relay?: RegionRelay | undefined;
}

/** The regions that the cluster placed for one client, and that end with the client's connection. */
export interface RegionRelay {
  readonly isEmpty: boolean;
  /** Returns the size of a region, or undefined if this relay did not allocate it. */
  sizeOf(handle: Handle): number | undefined;
  /** Forwards a request for one of the regions, or an ALLOC with a version 2 payload. */
  forward(head: Header, payload: Uint8Array, done: (result: ForwardedResponse) => void): void;
  /** Frees the regions. The relay can be used again afterwards. */
  close(): void;
}

export type ForwardedResponse =
  number | ErrorPayload | { readonly handle: Handle; readonly payload: Uint8Array };

export interface Route {
  /** The first 16 bits of the handle, or 0 without a handle. */
  readonly node: number;
  readonly size: number;
  /** Sixteen hexadecimal digits, or empty without a handle. */
  readonly handle: string;
  readonly isGpu: boolean;
}

export interface SessionDeps {
  readonly regions: Regions;
  readonly clusterClient: MemoryClusterClient;
  readonly responses: ResponseBuffer;
  readonly wire: MemoryTransport;
  readonly stats?: RequestStats;
}

/** The progress of a streamed read or write. */
export interface Transfer {
  readonly head: Header;
  /** Offset of the next byte in the region. */
  offset: number;
  /** Bytes that remain. */
  remainingBytes: number;
  /** The error code of an earlier chunk that was not replicated. */
  failure?: number;
}

export class SessionState {
  readonly regions: Regions;
  readonly memory: RegionMemory;
  readonly clusterClient: MemoryClusterClient;
  readonly wire: MemoryTransport;
  readonly user: RegionUser;
  readonly input = new Incoming();
  readonly output: Outgoing;
  readonly allowsAnonymous: boolean;
  readonly #resume: () => void;
  /** Time of the latest socket event, in seconds. */
  now = 0;
  /** The current request addresses a region on another node. */
  isRemote = false;
  /** Size of the forwarded request and of its expected response. */
  forwardedBytes = 0;
  streamedWrite: Transfer | null = null;
  streamedRead: Transfer | null = null;
  isWaiting = false;
  isEnded = false;
  /**
   * If the client's ticket is limited to certain regions, its rights to each one, by handle. Null
   * if the client may access all regions of its owner.
   */
  scope: Map<string, number> | null = null;
  /**
   * The replicated regions that requests have accessed since the session last waited for their
   * backups.
   */
  readonly replicated: Handle[] = [];
  /** The last entry of `replicated` has just been allocated. */
  isNewReplicated = false;
  /** The latest response reveals a change to a persistent region that is not on disk yet. */
  dependsOnUnstored = false;
  /** The peer's node ID, if the peer is a primary that replicates a region to this node. */
  primary: string | null = null;
  copyGrant: CopyGrant = { since: 0, owner: '' };
  /** The region that `primary` replicates. */
  backedUp: Handle | null = null;

  /** @param resume continues request processing after an asynchronous wait */
  constructor(
    deps: SessionDeps,
    name: string | null,
    allowsAnonymous: boolean,
    resume: () => void,
  ) {
    this.regions = deps.regions;
    this.memory = deps.regions.memory;
    this.clusterClient = deps.clusterClient;
    this.wire = deps.wire;
    this.output = new Outgoing(deps.responses, deps.wire, deps.stats);
    this.allowsAnonymous = allowsAnonymous;
    this.user = deps.regions.owners.newUser(name);
    this.#resume = resume;
  }

  /** True while a response is only partly sent. */
  get isBlocked(): boolean {
    return this.output.hasBackpressure || this.streamedRead !== null;
  }

  /** True if the session may consume more input. */
  get isReady(): boolean {
    return !this.isBlocked && !this.isWaiting && !this.isEnded;
  }

  /** Flushes the responses and closes the connection. */
  end(): void {
    this.output.flush();
    this.isEnded = true;
    this.wire.end();
  }

  /** Suspends request processing until `start` calls back, which it may do synchronously. */
  waitFor<Result>(
    start: (done: (result: Result) => void) => void,
    take: (result: Result) => void,
  ): void {
    let isSynchronous = true;
    this.isWaiting = true;
    start((result) => {
      if (this.isEnded || !this.isWaiting) return;
      this.isWaiting = false;
      take(result);
      if (!isSynchronous) this.#resume();
    });
    isSynchronous = false;
  }

  /**
   * Returns a function for `waitFor` that calls back when the region has been loaded from disk or
   * resized.
   */
  untilLoaded(handle: Handle): (done: () => void) => void {
    return (done) => this.regions.whenLoaded(handle, done);
  }

  /** Returns true if the cluster placed the region for this connection. */
  isRelayed(handle: Handle): boolean {
    return this.clusterClient.relay?.sizeOf(handle) !== undefined;
  }

  /** Returns the payload of the current request, without copying it. */
  payload({ size }: Header): Uint8Array {
    return this.input.bytes.subarray(this.input.start, this.input.start + size);
  }

  /** Returns true if the peer may send client requests. Otherwise sends an error response. */
  requireClient(head: Header): boolean {
    if (this.primary !== null) {
      this.output.respondError(head, memoryErrors.DENIED);
      return false;
    }
    if (this.allowsAnonymous || this.user.owner.name !== null) return true;
    this.output.respondError(
      head,
      memoryErrors.DENIED,
      'not authenticated: send AUTH with an API key first',
    );
    return false;
  }

  /** Returns the region's slot if the client has the rights. Otherwise sends and returns an error code. */
  findRegion(head: Header, requested: number): number {
    const allowed = this.scope?.get(handleText(head.handle)) ?? 0;
    if (this.scope !== null && (allowed === 0 || (allowed & requested) !== requested)) {
      this.output.respondError(head, memoryErrors.DENIED);
      return memoryErrors.DENIED;
    }
    const slot = this.regions.find(head.handle, this.user, requested);
    if (slot === memoryErrors.NOTFOUND && this.regions.wasFreed(head.handle))
      this.output.respondError(head, slot, regionFreedText);
    else if (slot === memoryErrors.BUSY) this.output.respondError(head, slot, regionBusyText);
    else if (slot === memoryErrors.CORRUPT && this.regions.slotOf(head.handle) < 0) {
      // Freeing a lost region is harmless, and a client that retries treats NOTFOUND as success.
      const isFree = head.command === commands.FREE;
      this.output.respondError(head, isFree ? memoryErrors.NOTFOUND : slot, regionsLostText);
    } else if (slot === memoryErrors.CORRUPT)
      this.output.respondError(head, slot, regionCorruptText);
    else if (slot < 0) this.output.respondError(head, slot);
    const isElsewhere = slot < 0 && this.regions.replicas?.hasRemotePrimary(head.handle) === true;
    if (isElsewhere || this.regions.isReplicated(slot)) this.replicated.push(head.handle);
    const isVisible = slot >= 0 || slot === memoryErrors.NOTFOUND;
    if (isVisible && this.regions.persistent.changes.hasUnstored(head.handle.key))
      this.dependsOnUnstored = true;
    return slot;
  }

  /** Returns true if the range is inside the region. Otherwise sends an error response. */
  requireRange(head: Header, slot: number, offset: number, length: number): boolean {
    const size = this.regions.sizeOf(slot);
    if (offset + length <= size) return true;
    this.output.respondError(head, memoryErrors.OVERFLOW, `the region ends at ${size} bytes`);
    return false;
  }
}
