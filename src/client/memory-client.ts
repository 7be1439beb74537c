import { once } from 'node:events';
import { connect, type TLSSocket } from 'node:tls';
import { readPeerCertificate } from '../cluster/pki/model/certificates.ts';
import { type ErrorCode, MusterError, toMusterError } from '../lib/errors.ts';
import type { MemoryAccessView } from '../memory/api.ts';
import {
  commands,
  decodeRefusal,
  encodeFrame,
  type Handle,
  headerBytes,
  memoryErrors,
  noHandle,
  payloadBytesMax,
  readHeader,
  viewOf,
} from '../memory/model/frames.ts';
import { networkFailure } from './errors.ts';

const connectMs = 10_000;
const answerMsDefault = 60_000;
/** Who sends less of an answer counts as silent: a little now and then would hold up its task for ever. */
const bytesPerMsMin = 16;

export interface MemoryAnswer {
  readonly handle: Handle;
  readonly payload: Uint8Array;
}

interface Waiting extends Omit<PromiseWithResolvers<MemoryAnswer>, 'promise'> {
  readonly sinceMs: number;
}

/** A connection to the memory of a node. Requests can be made while others are under way. */
export class MemoryClient {
  readonly #socket: TLSSocket;
  readonly #waiting = new Map<number, Waiting>();
  readonly #answerMs: number;
  readonly #answerBytesMax: number;
  #requestId = 0;
  /** When an answer was complete, or enough more of one was there. */
  #heardMs = 0;
  /** So much of the frame that comes was there then. */
  #heardBytes = 0;
  /** Does somebody wait for the frame that comes? */
  #isAwaited = false;
  /** Runs while somebody waits. */
  #timer: NodeJS.Timeout | undefined;
  #pieces: Buffer[] = [];
  #length = 0;
  /** With the rest of the frame. */
  #needed = headerBytes;

  private constructor(
    socket: TLSSocket,
    place: string,
    { answerMs, answerBytesMax }: { readonly answerMs: number; readonly answerBytesMax: number },
  ) {
    this.#socket = socket;
    this.#answerMs = answerMs;
    this.#answerBytesMax = answerBytesMax;
    socket.on('data', (bytes: Buffer) => this.#received(bytes));
    socket.on('error', (error) => this.#failed(toMusterError(networkFailure(error, place))));
    socket.on('close', () => this.#failed(hungUp()));
  }

  /**
   * Rejects with UNAVAILABLE, TIMEOUT, UNAUTHENTICATED (another machine answers there).
   * @param answerMs when next to nothing has come for so long, requests reject with TIMEOUT, and the
   *   connection ends
   * @param answerBytesMax who begins a longer answer is hung up on: it would be kept until it is whole
   */
  static async open(
    access: MemoryAccessView,
    answerMs = answerMsDefault,
    answerBytesMax = payloadBytesMax,
  ): Promise<MemoryClient> {
    const { host, port, node_id: nodeId, ca_pem: ca, ticket } = access;
    const place = `${access.node} (${host}:${port})`;
    const socket = connect({
      host,
      port,
      ca,
      rejectUnauthorized: true,
      // Nodes are known by their ids: their addresses change.
      checkServerIdentity: (_, certificate) => {
        const peer = readPeerCertificate(certificate);
        return peer.ok && peer.value.nodeId === nodeId ? undefined : new Error('another node');
      },
    });
    try {
      await once(socket, 'secureConnect', {
        signal: AbortSignal.timeout(Math.min(connectMs, answerMs)),
      });
    } catch (error) {
      socket.destroy();
      throw networkFailure(error, place);
    }
    socket.setNoDelay(true);
    const client = new MemoryClient(socket, place, { answerMs, answerBytesMax });
    // Who says a little now and then would never be given up.
    const late = setTimeout(() => socket.destroy(), answerMs);
    await client
      .request(commands.AUTH, noHandle, Buffer.from(ticket))
      .finally(() => clearTimeout(late));
    return client;
  }

  /** Rejects with what the node says. */
  async request(
    command: number,
    handle: Handle = noHandle,
    payload?: Uint8Array,
  ): Promise<MemoryAnswer> {
    // Nobody would tell this request of it.
    if (!this.isOpen) throw hungUp();
    this.#requestId = (this.#requestId + 1) >>> 0;
    const requestId = this.#requestId;
    const { promise, resolve, reject } = Promise.withResolvers<MemoryAnswer>();
    this.#waiting.set(requestId, { resolve, reject, sinceMs: performance.now() });
    if (this.#timer === undefined) this.#lookIn(this.#answerMs);
    this.#socket.write(encodeFrame({ command, handle, requestId }, payload));
    return await promise;
  }

  get isOpen(): boolean {
    return !this.#socket.destroyed && this.#socket.writable;
  }

  close(): void {
    this.#socket.destroy();
  }

  #lookIn(ms: number): void {
    this.#timer = setTimeout(() => this.#look(), ms).unref();
  }

  #look(): void {
    this.#timer = undefined;
    const [oldest] = this.#waiting.values();
    if (oldest === undefined) return;
    const silentMs = performance.now() - Math.max(this.#heardMs, oldest.sinceMs);
    if (silentMs < this.#answerMs) {
      this.#lookIn(this.#answerMs - silentMs);
      return;
    }
    this.#failed(new MusterError('TIMEOUT', 'the memory server does not answer'));
    this.#socket.destroy();
  }

  #failed(error: MusterError): void {
    for (const { reject } of this.#waiting.values()) reject(error);
    this.#waiting.clear();
  }

  #received(bytes: Buffer): void {
    this.#pieces.push(bytes);
    this.#length += bytes.length;
    if (this.#isAwaited && this.#length - this.#heardBytes >= bytesPerMsMin * this.#answerMs)
      this.#heard();
    while (this.#length >= this.#needed) {
      const all =
        this.#pieces.length === 1 ? (this.#pieces[0] ?? bytes) : Buffer.concat(this.#pieces);
      const { size, command, requestId, handle } = readHeader(viewOf(all), 0);
      if (size > this.#answerBytesMax) return this.#tooLong();
      const end = headerBytes + size;
      this.#pieces = [all];
      this.#needed = end;
      this.#isAwaited = this.#waiting.has(requestId);
      if (all.length < end) return;
      this.#answered(requestId, command, { handle, payload: all.subarray(headerBytes, end) });
      this.#pieces = [all.subarray(end)];
      this.#length = all.length - end;
      this.#heardBytes = 0;
      this.#isAwaited = false;
      this.#needed = headerBytes;
    }
  }

  #heard(): void {
    this.#heardMs = performance.now();
    this.#heardBytes = this.#length;
  }

  #tooLong(): void {
    this.#pieces = [];
    this.#failed(new MusterError('UNAVAILABLE', 'the memory server makes no sense'));
    this.#socket.destroy();
  }

  #answered(requestId: number, command: number, answer: MemoryAnswer): void {
    const waiting = this.#waiting.get(requestId);
    if (waiting) this.#heard();
    this.#waiting.delete(requestId);
    if (command === commands.ERROR) waiting?.reject(refusalOf(answer.payload));
    else waiting?.resolve(answer);
  }
}

function hungUp(): MusterError {
  return new MusterError('UNAVAILABLE', 'the node has closed the connection');
}

/** What a code is to programs and people here, and what to do about it. */
const refusals: Readonly<Partial<Record<number, readonly [ErrorCode, suggestion: string]>>> = {
  [memoryErrors.NOMEM]: [
    'RESOURCE_EXHAUSTED',
    'free some (muster mem list), or have its owner lend more: memory.lend in muster.toml',
  ],
  [memoryErrors.INVALID]: ['INVALID_ARGUMENT', 'see: muster mem --help'],
  [memoryErrors.CORRUPT]: ['NOT_FOUND', 'allocate a new one: muster mem alloc'],
  [memoryErrors.OVERFLOW]: ['INVALID_ARGUMENT', 'see how large it is: muster mem stat HANDLE'],
  [memoryErrors.TIMEOUT]: ['TIMEOUT', 'see which nodes are there: muster nodes list'],
  [memoryErrors.NOTFOUND]: ['NOT_FOUND', 'see what there is: muster mem list'],
  [memoryErrors.DENIED]: [
    'PERMISSION_DENIED',
    'its owner can let you in: muster mem grant HANDLE WHOM',
  ],
  [memoryErrors.QUOTA]: ['RESOURCE_EXHAUSTED', 'free what you do not need: muster mem list'],
  [memoryErrors.BUSY]: ['UNAVAILABLE', 'try again in a moment'],
};

const newer = ['INTERNAL', 'is its version newer than this? see: muster nodes list'] as const;

/** What the memory of a node refuses. */
export class MemoryRefusal extends MusterError {
  /** Of `memoryErrors`. */
  readonly number: number;

  constructor(number: number, text: string) {
    const [code, suggestion] = refusals[number] ?? newer;
    super(code, text, { suggestion });
    this.number = number;
  }
}

function refusalOf(payload: Uint8Array): MusterError {
  const { code, text } = decodeRefusal(payload) ?? { code: 0, text: 'the node does not say why' };
  return new MemoryRefusal(code, text);
}
