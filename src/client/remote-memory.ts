/**
 * The remote memory API of the client: locates regions, pools connections to nodes and retries
 * requests.
 */

import type { MemoryAccessView, MemoryNodeView } from '../apps/memory/api.ts';
import {
  commands,
  decodeAllocation,
  decodeRegionInfo,
  encodeAllocation,
  encodeFrame,
  encodeGrant,
  encodeRead,
  encodeWords,
  encodeWrite,
  type Handle,
  handleText,
  headerBytes,
  leases,
  parseHandle,
  type RegionInfo,
  readHeader,
  rights,
  sameLease,
  viewOf,
} from '../apps/memory/model/frames.ts';
import { bufferedBytesMax } from '../apps/memory/model/session-framing.ts';
import { backoffMs } from '../lib/backoff.ts';
import { MusterError } from '../lib/errors.ts';
import type { MemoryClient, MemoryClientResponse } from './memory-client.ts';

/** Size of one read or write request. Up to `chunksMax` requests are in flight. */
const chunkBytes = 1 << 20;
const chunksMax = 8;
/** Largest lease duration that the 32-bit protocol field can hold (136 years). */
const secondsMax = 2 ** 32 - 1;
/** Commands that are safe to retry. */
const idempotentCommands: readonly number[] = [
  ...[commands.READ, commands.STAT, commands.WRITE, commands.GRANT],
  ...[commands.REALLOC, commands.FREE],
];

export interface AllocateOptions {
  /** Free the region after this many seconds. */
  readonly seconds?: number;
  /**
   * Keep the region until it is freed. Without `keep` or `seconds`, it is freed when this client
   * closes.
   */
  readonly keep?: boolean;
  /** Make the region survive a reboot of its node. Requires `seconds` or `keep`. */
  readonly persist?: boolean;
  /**
   * The number of nodes that hold the region. With 2, the second node takes over if the first
   * fails, and `seconds` or `keep` is required.
   */
  readonly replicas?: number;
  readonly label?: string;
  /** Node name or selector, such as `cpus>=4`. The matching node with the most free memory is used. */
  readonly node?: string;
  /** Allocate in the memory of an NVIDIA GPU. */
  readonly gpu?: boolean;
  /** Also use untrusted nodes, which can read and change the region. Has no effect with replicas. */
  readonly allowUntrusted?: boolean;
}

/** The input of `POST /memory/access`. */
export interface AccessCriteria {
  readonly handle?: string;
  readonly size_bytes?: number;
  readonly node?: string;
  readonly gpu?: boolean;
  readonly replicas?: number;
  readonly allow_untrusted?: boolean;
  /** Set only for forwarded requests, and replaced with a node and a GPU id before the API is called. */
  readonly gpuIndex?: number;
}
type FindAccess = (criteria: AccessCriteria) => Promise<MemoryAccessView>;

/** One operation of `RemoteMemory.batch`. The fields are the arguments of the method of that name. */
export type BatchOperation = { readonly offset: number } & (
  | { readonly kind: 'read'; readonly length: number }
  | { readonly kind: 'write'; readonly data: string | Uint8Array }
  | { readonly kind: 'add'; readonly value: bigint }
  | { readonly kind: 'swap'; readonly expected: bigint; readonly value: bigint }
);

/**
 * Accesses regions on any node by handle (16 hexadecimal digits). Data goes directly to the node
 * that holds the region. All methods reject with `MusterError`.
 */
export class RemoteMemory {
  readonly #find: FindAccess;
  /** Connections, keyed by `serverKey`. */
  readonly #connections = new Map<string, Promise<MemoryClient>>();
  /** Maps a region's handle to the key of the server that holds it. */
  readonly #locations = new Map<string, string>();
  readonly #breakers = new Map<string, CircuitBreaker>();
  readonly #responseTimeoutMs: number | undefined;

  /**
   * @param find Locates a region, or capacity for a new one, as `POST /memory/access` does.
   * @param responseTimeoutMs Response timeout. Defaults to one minute.
   */
  constructor(find: FindAccess, responseTimeoutMs?: number) {
    this.#find = find;
    this.#responseTimeoutMs = responseTimeoutMs;
  }

  close(): void {
    for (const each of this.#connections.values()) each.then((it) => it.close()).catch(() => {});
    this.#connections.clear();
  }

  /**
   * Allocates a zero-filled region. Resolves with its handle, the name of its node, and a warning if the
   * region depends on the only controller.
   */
  async allocate(
    sizeBytes: number,
    {
      seconds,
      keep = false,
      persist = false,
      replicas = 1,
      label = '',
      node,
      gpu,
      allowUntrusted,
    }: AllocateOptions = {},
  ): Promise<{ readonly handle: string; readonly node: string; readonly warning?: string }> {
    const access = await this.#find({
      size_bytes: sizeBytes,
      ...(node !== undefined && { node }),
      ...(gpu && { gpu }),
      ...(replicas === 2 && { replicas }),
      ...(allowUntrusted && replicas === 1 && { allow_untrusted: true }),
    });
    const lease = keep ? leases.untilFreed : leases.connection;
    // Pass a zero duration on unchecked, because the node rejects it with a descriptive error.
    const requestedSeconds = Math.max(0, Math.ceil(seconds ?? 0));
    const request = encodeAllocation({
      size: sizeBytes,
      label,
      seconds: Math.min(requestedSeconds, secondsMax),
      lease: seconds === undefined ? lease : leases.time,
      isPersistent: persist,
      replicas,
    });
    const handle = handleText((await this.#allocateAt(access, request)).handle);
    return { handle, node: access.node, ...(access.warning && { warning: access.warning }) };
  }

  /**
   * Writes data, which must fit in the region. Strings are UTF-8. Resolves with the number of bytes
   * written.
   */
  async write(
    handle: string,
    data: string | Uint8Array | AsyncIterable<Uint8Array>,
    offset = 0,
  ): Promise<number> {
    let end = offset;
    const inFlight: Promise<unknown>[] = [];
    const whole = typeof data === 'string' ? Buffer.from(data) : data;
    for await (const bytes of whole instanceof Uint8Array ? [whole] : whole) {
      for (let from = 0; from < bytes.length; from += chunkBytes) {
        const chunk = bytes.subarray(from, from + chunkBytes);
        const sent = this.#request(commands.WRITE, handle, encodeWrite(end, chunk));
        // Avoid an unhandled rejection; the promise is awaited below.
        sent.catch(() => {});
        inFlight.push(sent);
        end += chunk.length;
        if (inFlight.length >= chunksMax) await inFlight.shift();
      }
    }
    // An empty write must still report errors such as a missing permission.
    if (end === offset)
      await this.#request(commands.WRITE, handle, encodeWrite(offset, new Uint8Array(0)));
    await Promise.all(inFlight);
    return end - offset;
  }

  /** Reads `length` bytes from `offset`, or up to the end of the region if `length` is omitted. */
  async read(handle: string, offset = 0, length?: number): Promise<Buffer> {
    return Buffer.concat(await Array.fromAsync(this.readChunks(handle, offset, length)));
  }

  /** Like `read`, but yields the data in chunks. Use this for large regions. */
  async *readChunks(handle: string, offset = 0, length?: number): AsyncGenerator<Uint8Array> {
    const end = length === undefined ? (await this.stat(handle)).size : offset + length;
    // An empty read must still check that the region exists and that the offset is valid.
    if (offset >= end) await this.#request(commands.READ, handle, encodeRead(offset, 0));
    const inFlight: Promise<MemoryClientResponse>[] = [];
    let taken = offset;
    for (let from = offset; from < end || inFlight.length > 0;) {
      while (from < end && inFlight.length < chunksMax) {
        const count = Math.min(chunkBytes, end - from);
        const request = this.#request(commands.READ, handle, encodeRead(from, count));
        request.catch(() => {});
        inFlight.push(request);
        from += count;
      }
      const chunk = await inFlight.shift();
      const expectedBytes = Math.min(chunkBytes, end - taken);
      if (chunk?.payload.length !== expectedBytes) throw lengthMismatch();
      taken += expectedBytes;
      yield chunk.payload;
    }
  }

  /**
   * Compare-and-swap on the 64-bit big-endian integer at `offset`. Resolves with the previous
   * value.
   */
  async swap(handle: string, offset: number, expected: bigint, value: bigint): Promise<bigint> {
    return await this.#change(commands.CAS, handle, encodeWords(offset, expected, value));
  }

  /** Atomically adds to the 64-bit big-endian integer at `offset`. Resolves with the sum. */
  async add(handle: string, offset: number, value: bigint): Promise<bigint> {
    return await this.#change(commands.ADD, handle, encodeWords(offset, value));
  }

  async #change(command: number, handle: string, words: Uint8Array): Promise<bigint> {
    return viewOf((await this.#request(command, handle, words)).payload).getBigUint64(0);
  }

  /**
   * Runs operations on one region in order, in one round trip and without interleaving other clients.
   * Resolves with the data of each read, the integer of each add or swap, and null for each write.
   * A failed operation does not stop or undo the others, and the call rejects with the first error.
   */
  async batch(
    handle: string,
    operations: readonly BatchOperation[],
  ): Promise<readonly (Buffer | bigint | null)[]> {
    const region = parsedHandle(handle);
    const frames = Buffer.concat(operations.map((each) => encodeOperation(region, each)));
    if (frames.length > bufferedBytesMax) {
      throw new MusterError('INVALID_ARGUMENT', 'the batch is too large', {
        details: `its requests have ${frames.length} bytes, and the limit is ${bufferedBytesMax}`,
        suggestion: 'split the operations into several batches',
      });
    }
    const { payload } = await this.#request(commands.BATCH, handle, frames);
    const { decodeError } = await import('./memory-client.ts');
    const view = viewOf(payload);
    let end = 0;
    return operations.map((operation) => {
      if (end + headerBytes > payload.length) throw lengthMismatch();
      const { command, size } = readHeader(view, end);
      const start = end + headerBytes;
      end = start + size;
      const result = payload.subarray(start, end);
      if (command === commands.ERROR) throw decodeError(result);
      if (operation.kind === 'write') return null;
      if (result.length !== (operation.kind === 'read' ? operation.length : 8))
        throw lengthMismatch();
      return operation.kind === 'read' ? Buffer.from(result) : view.getBigUint64(start);
    });
  }

  async stat(handle: string): Promise<RegionInfo> {
    const [info] = decodeRegionInfo((await this.#request(commands.STAT, handle)).payload) ?? [];
    if (info) return info;
    throw new MusterError('INTERNAL', 'the node returned no metadata for this region');
  }

  /** Grants read or write access to a key or user (`key:ci`). An empty `may` revokes access. */
  async grant(handle: string, grantee: string, may: 'r' | 'w' | 'rw' | ''): Promise<void> {
    const read = may.includes('r') ? rights.read : 0;
    const allowed = read | (may.includes('w') ? rights.write : 0);
    await this.#request(commands.GRANT, handle, encodeGrant({ rights: allowed, grantee }));
  }

  /** Resizes a region. Added bytes are zero, and the lease is unchanged. */
  async resize(handle: string, sizeBytes: number): Promise<void> {
    const request = { size: sizeBytes, lease: sameLease, seconds: 0, label: '' };
    await this.#request(commands.REALLOC, handle, encodeAllocation(request));
  }

  /** Frees a region and wipes its content. */
  async free(handle: string): Promise<void> {
    await this.#request(commands.FREE, handle);
    this.#locations.delete(handle);
  }

  /** Forwards an already encoded request: either ALLOC or a command on an existing region. */
  async forwardRequest(
    command: number,
    handle: Handle,
    payload: Uint8Array,
  ): Promise<MemoryClientResponse> {
    const allocation = command === commands.ALLOC ? decodeAllocation(payload) : null;
    if (allocation === null) {
      const response = await this.#request(command, handleText(handle), payload);
      if (command === commands.FREE) this.#locations.delete(handleText(handle));
      return response;
    }
    const { size, isOnGpu = false, allowUntrusted, replicas, placement } = allocation;
    const { selector = '', gpuIndex = null } = placement ?? {};
    const access = await this.#find({
      size_bytes: size,
      gpu: isOnGpu,
      ...(selector !== '' && { node: selector }),
      ...(gpuIndex !== null && { gpuIndex }),
      ...(replicas === 2 && { replicas }),
      ...(allowUntrusted && replicas === 1 && { allow_untrusted: true }),
    });
    return await this.#allocateAt(
      access,
      encodeAllocation({ ...allocation, placement: undefined }),
    );
  }

  /**
   * A handle starts with the id of the node that allocated it. Without this check, an untrusted node could
   * return the handle of a region elsewhere, and would then receive the data that is written to it.
   */
  async #allocateAt(access: MemoryAccessView, request: Uint8Array): Promise<MemoryClientResponse> {
    const response = await (await this.#open(access)).request(commands.ALLOC, undefined, request);
    const handle = handleText(response.handle);
    if (!access.node_id.startsWith(handle.slice(0, 4))) {
      throw new MusterError('INTERNAL', `node ${access.node} returned another node's region`, {
        suggestion: 'the node may be compromised; allocate on another node',
      });
    }
    this.#locations.set(handle, serverKey(access));
    return response;
  }

  async #request(
    command: number,
    text: string,
    payload?: Uint8Array,
  ): Promise<MemoryClientResponse> {
    const handle = parsedHandle(text);
    const client = await this.#clientFor(text);
    try {
      return await client.request(command, handle, payload);
    } catch (error) {
      // Do not retry after a timeout, which would double the caller's wait.
      const isDisconnected =
        !client.isOpen && error instanceof MusterError && error.code !== 'TIMEOUT';
      // Remove unknown handles from the location cache, so that requests for them cannot make it
      // grow.
      if (isGone(error)) this.#locations.delete(text);
      if (!isDisconnected || !idempotentCommands.includes(command)) throw error;
    }
    try {
      return await (await this.#clientFor(text)).request(command, handle, payload);
    } catch (error) {
      if (command !== commands.FREE || !isGone(error)) throw error;
      // The region is gone on retry, so the first FREE succeeded although its response was lost.
      return { handle, payload: new Uint8Array(0) };
    }
  }

  async #clientFor(handle: string): Promise<MemoryClient> {
    const pooled = await this.#pooled(this.#locations.get(handle));
    if (pooled) return pooled;
    const access = await this.#find({ handle });
    this.#locations.set(handle, serverKey(access));
    return await this.#open(access);
  }

  /** Returns the pooled connection to a server. A closed connection is evicted. */
  async #pooled(key = ''): Promise<MemoryClient | undefined> {
    const pooled = this.#connections.get(key);
    const client = await pooled;
    if (client?.isOpen !== false) return client;
    if (this.#connections.get(key) === pooled) this.#connections.delete(key);
    // Forget the cached locations on this server, because its regions may have moved to another
    // node.
    for (const [handle, location] of this.#locations)
      if (location === key) this.#locations.delete(handle);
    return undefined;
  }

  async #open(access: MemoryAccessView): Promise<MemoryClient> {
    const key = serverKey(access);
    await this.#pooled(key);
    const pooled = this.#connections.get(key);
    if (pooled) return await pooled;
    const breaker = this.#breakers.get(key) ?? new CircuitBreaker();
    this.#breakers.set(key, breaker);
    const shutMs = breaker.remainingOpenMs(performance.now());
    if (shutMs > 0) {
      throw new MusterError(
        'UNAVAILABLE',
        `the memory server on ${access.node} is not responding`,
        {
          suggestion: `try again in ${Math.ceil(shutMs / 1000)} s`,
        },
      );
    }
    const opening = openConnection(access, this.#responseTimeoutMs).catch((error: unknown) => {
      if (!(error instanceof MusterError) || error.code !== 'UNAVAILABLE') throw error;
      // No command has been sent yet, so a retry is always safe.
      return openConnection(access, this.#responseTimeoutMs);
    });
    this.#connections.set(key, opening);
    try {
      const client = await opening;
      breaker.recordSuccess();
      return client;
    } catch (error) {
      this.#connections.delete(key);
      breaker.recordFailure(performance.now());
      throw error;
    }
  }
}

/** Remote memory as `MusterClient` provides it, with the list of nodes from the API. */
export class ClusterMemory extends RemoteMemory {
  /** Lists the online nodes that lend memory, with their free memory. */
  readonly nodes: () => Promise<readonly MemoryNodeView[]>;

  constructor(
    find: FindAccess,
    responseTimeoutMs: number | undefined,
    nodes: () => Promise<readonly MemoryNodeView[]>,
  ) {
    super(find, responseTimeoutMs);
    this.nodes = nodes;
  }
}

function encodeOperation(handle: Handle, operation: BatchOperation): Uint8Array {
  const frame = (command: number, payload: Uint8Array) => encodeFrame({ command, handle }, payload);
  const { kind, offset } = operation;
  if (kind === 'read') return frame(commands.READ, encodeRead(offset, operation.length));
  if (kind === 'write')
    return frame(commands.WRITE, encodeWrite(offset, Buffer.from(operation.data)));
  if (kind === 'add') return frame(commands.ADD, encodeWords(offset, operation.value));
  return frame(commands.CAS, encodeWords(offset, operation.expected, operation.value));
}

/** Imports the memory client lazily, because it loads TLS and few programs need it. */
async function openConnection(
  access: MemoryAccessView,
  responseTimeoutMs?: number,
): Promise<MemoryClient> {
  const { MemoryClient } = await import('./memory-client.ts');
  return await MemoryClient.open(access, responseTimeoutMs);
}

/** Whether the error reports a region that was freed or lost. */
function isGone(error: unknown): boolean {
  return error instanceof MusterError && ['NOT_FOUND', 'DATA_LOSS'].includes(error.code);
}

function lengthMismatch(): MusterError {
  return new MusterError('UNAVAILABLE', 'the node returned an unexpected number of bytes');
}

/** Identifies a memory server. A node has separate servers for main memory and GPU memory. */
function serverKey({ node_id: nodeId, port }: MemoryAccessView): string {
  return `${nodeId}:${port}`;
}

function parsedHandle(text: string): Handle {
  const handle = parseHandle(text);
  if (handle !== undefined) return handle;
  throw new MusterError('INVALID_ARGUMENT', 'invalid region handle', {
    details: `'${text.slice(0, 64)}' should be 16 hexadecimal digits`,
    suggestion: 'see: muster mem list',
  });
}

/**
 * The circuit breaker opens after this many consecutive failures. It stays open for one second at
 * first, and twice as long each further time.
 */
const failuresMax = 3;
const firstOpenMs = 1000;
const openMsMax = 30_000;

/** Fails fast for an unreachable node, so that it does not delay every call. */
export class CircuitBreaker {
  #failures = 0;
  #openUntilMs = 0;

  /** Returns how long the breaker stays open, or 0 if requests are allowed. */
  remainingOpenMs(nowMs: number): number {
    return Math.max(0, this.#openUntilMs - nowMs);
  }

  recordSuccess(): void {
    this.#failures = 0;
  }

  recordFailure(nowMs: number): void {
    this.#failures += 1;
    const more = this.#failures - failuresMax;
    if (more >= 0)
      this.#openUntilMs = nowMs + backoffMs({ firstMs: firstOpenMs, maxMs: openMsMax }, more);
  }
}
