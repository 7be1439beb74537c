/** A client for the binary remote memory protocol, over one TLS connection to a node. */
import { once } from 'node:events';
import { connect, type PeerCertificate, type TLSSocket } from 'node:tls';
import type { MemoryAccessView } from '../apps/memory/api.ts';
import {
  commands,
  decodeErrorPayload,
  encodeFrame,
  type Handle,
  headerBytes,
  memoryErrors,
  noHandle,
  payloadBytesMax,
  readHeader,
  viewOf,
} from '../apps/memory/model/frames.ts';
import { readPeerCertificate } from '../domain/cluster/certificates.ts';
import { type ErrorCode, MusterError, toMusterError } from '../lib/errors.ts';
import { networkFailure } from './errors.ts';
import { PeerWatch } from './peer-watch.ts';

const connectMs = 10_000;
const answerMsDefault = 60_000;
/**
 * Minimum transfer rate. A slower response counts as stalled, so that a trickle cannot block a task
 * forever.
 */
const bytesPerMsMin = 16;
/** A larger frame fills a TLS record by itself, so it is not copied into a batch. */
const batchedBytesMax = 16 << 10;

export interface MemoryClientResponse {
  readonly handle: Handle;
  readonly payload: Uint8Array;
}

interface PendingRequest extends Omit<PromiseWithResolvers<MemoryClientResponse>, 'promise'> {
  readonly sinceMs: number;
}

/** A connection to a node's memory server. Requests can be pipelined. */
export class MemoryClient {
  readonly #socket: TLSSocket;
  readonly #peer: PeerWatch;
  readonly #pending = new Map<number, PendingRequest>();
  readonly #responseTimeoutMs: number;
  readonly #responseBytesMax: number;
  #requestId = 0;
  /** Requests from this turn of the event loop. They share one write, and thereby TLS records. */
  readonly #unsent: Uint8Array[] = [];
  /**
   * When the server last made progress, by completing a response or by sending part of one at the
   * minimum rate.
   */
  #progressMs = 0;
  /** Bytes of the current frame that had arrived at `#progressMs`. */
  #progressBytes = 0;
  /** Whether the current frame belongs to a pending request. */
  #isFrameExpected = false;
  /** Timeout check, scheduled while requests are pending. */
  #timer: NodeJS.Timeout | undefined;
  #chunks: Buffer[] = [];
  #length = 0;
  /** Buffered bytes needed to complete the current header or frame. */
  #neededBytes = headerBytes;

  private constructor(
    socket: TLSSocket,
    target: string,
    {
      responseTimeoutMs,
      responseBytesMax,
    }: { readonly responseTimeoutMs: number; readonly responseBytesMax: number },
  ) {
    this.#socket = socket;
    // An idle connection sends no probes, so that its regions survive a short outage of the network.
    this.#peer = new PeerWatch(socket, { hasKeepalive: false });
    this.#responseTimeoutMs = responseTimeoutMs;
    this.#responseBytesMax = responseBytesMax;
    socket.on('data', (bytes: Buffer) => this.#received(bytes));
    socket.on('error', (error) => this.#failed(toMusterError(networkFailure(error, target))));
    socket.on('close', () => this.#failed(connectionClosed()));
  }

  /**
   * Connects and authenticates.
   * @param responseTimeoutMs If responses make no progress for this long, pending requests reject with
   *   TIMEOUT and the connection is closed.
   * @param responseBytesMax Responses are buffered whole, so a larger one closes the connection.
   * @throws UNAVAILABLE, TIMEOUT or UNAUTHENTICATED (a different node is at that address).
   */
  static async open(
    access: MemoryAccessView,
    responseTimeoutMs = answerMsDefault,
    responseBytesMax = payloadBytesMax,
  ): Promise<MemoryClient> {
    const { host, port, node_id: nodeId, ca_pem: ca, ticket, certificate_sha256: pin } = access;
    const target = `${access.node} (${host}:${port})`;
    const isNode = (certificate: PeerCertificate) => {
      const peer = readPeerCertificate(certificate, ['memory']);
      return peer.ok && peer.value.nodeId === nodeId;
    };
    const socket = connect({
      host,
      port,
      ca,
      rejectUnauthorized: pin === undefined,
      // Identify the node by ID rather than host name, because addresses change.
      checkServerIdentity: (_, certificate) =>
        isNode(certificate) ? undefined : new Error('node ID mismatch'),
    });
    try {
      await once(socket, 'secureConnect', {
        signal: AbortSignal.timeout(Math.min(connectMs, responseTimeoutMs)),
      });
    } catch (error) {
      socket.destroy();
      throw networkFailure(error, target);
    }
    // The CA still vouches for a node that has renewed its certificate since the pin was taken.
    const isCertified = socket.authorized && isNode(socket.getPeerCertificate());
    if (pin !== undefined && !isCertified && certificateSha256(socket) !== pin) {
      socket.destroy();
      throw new MusterError(
        'UNAUTHENTICATED',
        `the server at ${target} presented an unexpected certificate`,
        {
          suggestion: 'try again; the node may have just renewed its certificate',
        },
      );
    }
    socket.setNoDelay(true);
    const client = new MemoryClient(socket, target, { responseTimeoutMs, responseBytesMax });
    // Use a hard deadline so that a peer cannot prolong authentication by sending data slowly.
    const deadline = setTimeout(() => socket.destroy(), responseTimeoutMs);
    await client
      .request(commands.AUTH, noHandle, Buffer.from(ticket))
      .finally(() => clearTimeout(deadline));
    return client;
  }

  /** Sends a request. Rejects with `MemoryServerError` if the node returns an error. */
  async request(
    command: number,
    handle: Handle = noHandle,
    payload?: Uint8Array,
  ): Promise<MemoryClientResponse> {
    // The close event may already have fired, in which case this request would never settle.
    if (!this.isOpen) throw connectionClosed();
    this.#requestId = (this.#requestId + 1) >>> 0;
    const requestId = this.#requestId;
    const { promise, resolve, reject } = Promise.withResolvers<MemoryClientResponse>();
    this.#pending.set(requestId, { resolve, reject, sinceMs: performance.now() });
    if (this.#timer === undefined) this.#scheduleTimeoutCheck(this.#responseTimeoutMs);
    this.#peer.start();
    const frame = encodeFrame({ command, handle, requestId }, payload);
    if (frame.length > batchedBytesMax) {
      this.#flush();
      this.#socket.write(frame);
    } else if (this.#unsent.push(frame) === 1) setImmediate(() => this.#flush());
    return await promise;
  }

  #flush(): void {
    const frames = this.#unsent.splice(0);
    if (frames.length > 0 && this.isOpen) this.#socket.write(Buffer.concat(frames));
  }

  get isOpen(): boolean {
    return !this.#socket.destroyed && this.#socket.writable;
  }

  close(): void {
    this.#flush();
    this.#socket.destroy();
  }

  #scheduleTimeoutCheck(ms: number): void {
    this.#timer = setTimeout(() => this.#checkTimeout(), ms).unref();
  }

  #checkTimeout(): void {
    this.#timer = undefined;
    const [oldest] = this.#pending.values();
    if (oldest === undefined) return;
    const silentMs = performance.now() - Math.max(this.#progressMs, oldest.sinceMs);
    if (silentMs < this.#responseTimeoutMs) {
      this.#scheduleTimeoutCheck(this.#responseTimeoutMs - silentMs);
      return;
    }
    this.#failed(new MusterError('TIMEOUT', 'the memory server did not respond in time'));
    this.#socket.destroy();
  }

  #failed(error: MusterError): void {
    for (const { reject } of this.#pending.values()) reject(error);
    this.#pending.clear();
    this.#peer.stop();
  }

  #received(bytes: Buffer): void {
    this.#chunks.push(bytes);
    this.#length += bytes.length;
    if (
      this.#isFrameExpected &&
      this.#length - this.#progressBytes >= bytesPerMsMin * this.#responseTimeoutMs
    )
      this.#recordProgress();
    while (this.#length >= this.#neededBytes) {
      const all =
        this.#chunks.length === 1 ? (this.#chunks[0] ?? bytes) : Buffer.concat(this.#chunks);
      const { size, command, requestId, handle } = readHeader(viewOf(all), 0);
      if (size > this.#responseBytesMax) return this.#failOversizedResponse();
      const end = headerBytes + size;
      this.#chunks = [all];
      this.#neededBytes = end;
      this.#isFrameExpected = this.#pending.has(requestId);
      if (all.length < end) return;
      this.#onResponse(requestId, command, { handle, payload: all.subarray(headerBytes, end) });
      this.#chunks = [all.subarray(end)];
      this.#length = all.length - end;
      this.#progressBytes = 0;
      this.#isFrameExpected = false;
      this.#neededBytes = headerBytes;
    }
  }

  #recordProgress(): void {
    this.#progressMs = performance.now();
    this.#progressBytes = this.#length;
  }

  #failOversizedResponse(): void {
    this.#chunks = [];
    this.#failed(new MusterError('UNAVAILABLE', 'invalid response from the memory server'));
    this.#socket.destroy();
  }

  #onResponse(requestId: number, command: number, response: MemoryClientResponse): void {
    const pending = this.#pending.get(requestId);
    if (pending) this.#recordProgress();
    this.#pending.delete(requestId);
    if (this.#pending.size === 0) this.#peer.stop();
    if (command === commands.ERROR) pending?.reject(decodeError(response.payload));
    else pending?.resolve(response);
  }
}

function certificateSha256(socket: TLSSocket): string | undefined {
  return socket.getPeerX509Certificate()?.fingerprint256.replaceAll(':', '').toLowerCase();
}

function connectionClosed(): MusterError {
  return new MusterError('UNAVAILABLE', 'the node has closed the connection');
}

/** Maps each memory protocol error to a Muster error code and a suggestion. */
const errorMappings: Readonly<Partial<Record<number, readonly [ErrorCode, suggestion: string]>>> = {
  [memoryErrors.NOMEM]: [
    'RESOURCE_EXHAUSTED',
    "free some regions (muster mem list), or raise memory.lend in the node's muster.toml",
  ],
  [memoryErrors.INVALID]: ['INVALID_ARGUMENT', 'see: muster mem --help'],
  [memoryErrors.CORRUPT]: ['DATA_LOSS', 'allocate a new region: muster mem alloc'],
  [memoryErrors.OVERFLOW]: ['INVALID_ARGUMENT', "check the region's size: muster mem stat HANDLE"],
  [memoryErrors.TIMEOUT]: ['TIMEOUT', 'check which nodes are up: muster nodes list'],
  [memoryErrors.NOTFOUND]: ['NOT_FOUND', 'list the regions: muster mem list'],
  [memoryErrors.DENIED]: [
    'PERMISSION_DENIED',
    "the region's owner can grant access: muster mem grant HANDLE WHOM",
  ],
  [memoryErrors.QUOTA]: [
    'RESOURCE_EXHAUSTED',
    'free regions that you no longer need: muster mem list',
  ],
  [memoryErrors.BUSY]: ['UNAVAILABLE', 'try again in a moment'],
};

const unknownError = [
  'INTERNAL',
  'the node may run a newer version; see: muster nodes list',
] as const;

/** An error response from a node's memory server. */
export class MemoryServerError extends MusterError {
  /** The protocol error code; see `memoryErrors`. */
  readonly number: number;

  constructor(number: number, text: string) {
    const [code, suggestion] = errorMappings[number] ?? unknownError;
    super(code, text, { suggestion });
    this.number = number;
  }
}

/** Converts the payload of an ERROR response. */
export function decodeError(payload: Uint8Array): MusterError {
  const { code, text } = decodeErrorPayload(payload) ?? {
    code: 0,
    text: 'the node gave no reason',
  };
  return new MemoryServerError(code, text);
}
