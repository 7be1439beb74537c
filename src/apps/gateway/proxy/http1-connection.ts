/**
 * The server side of an HTTP/1.1 client connection.
 *
 * A connection is idle, reading a request head, proxying a request, or over (closing or upgraded to
 * another protocol). It handles one request at a time. A pipelined request starts only after the
 * previous response is complete and the write buffer has drained.
 */

import type { Socket } from 'node:net';
import { TLSSocket } from 'node:tls';
import { closeOnError } from '../../../lib/net/close-on-error.ts';
import { splice } from '../../../lib/net/splice.ts';
import { gatewayLimits } from '../limits.ts';
import { BodyReader } from '../model/body-reader.ts';
import { HeadBuffer, headEnd } from '../model/head-buffer.ts';
import {
  fieldOf,
  HeadError,
  linesOf,
  type RequestHead,
  type ResponseHead,
  readRequest,
  tooLarge,
} from '../model/http1.ts';
import type { AccessRecord } from './access-log.ts';
import type { ConnectionContext } from './connection-context.ts';
import { type ProxyError, proxyErrorOf, renderProxyError } from './error-response.ts';
import type { Downstream, InterimResponse, Upstream } from './exchange.ts';

/** A body chunk up to this size is sent in one write with the response head. */
const coalesceBytesMax = 16_384;
/**
 * Before closing a connection, the gateway reads and discards input for this long (a lingering
 * close). Closing with unread input could make the client lose the response.
 */
const lingerMs = 1000;

/** One HTTP/1.1 client connection. */
export class Http1Connection implements Downstream {
  readonly #gateway: ConnectionContext;
  readonly #socket: Socket;
  readonly #address: string;
  /** False for plain HTTP. See `Gateway.admit`. */
  readonly #isSecure: boolean;
  /** When the connection times out unless it makes progress, in monotonic ms. */
  #deadline: number;
  /** The head of the next request, while it is incomplete. */
  readonly #partialHead = new HeadBuffer();
  /** Pipelined input that has not been parsed yet. The socket is paused while there is any. */
  #unread: Buffer | null = null;
  #request: RequestHead | null = null;
  #body: BodyReader | null = null;
  #exchange: Upstream | null = null;
  #accessRecord: AccessRecord | null = null;
  /** The response head, held back so that it is written together with the first body chunk. */
  #head = '';
  #framing: 'passthrough' | 'chunks' | 'open' = 'passthrough';
  #closesAfterResponse = false;
  #isClosed = false;

  constructor(gateway: ConnectionContext, socket: Socket, address: string) {
    this.#gateway = gateway;
    this.#socket = socket;
    this.#address = address;
    this.#isSecure = socket instanceof TLSSocket;
    this.#deadline = gateway.now() + gatewayLimits.gatewayHeadMsMax;
    socket.on(
      'data',
      closeOnError(socket, (bytes) => this.#data(bytes)),
    );
    socket.on('drain', () => {
      this.#exchange?.resume();
      this.#schedulePipelined();
    });
    socket.on('close', () => this.#onClose());
  }

  /** Whether the connection is waiting for a request and has received none of it. */
  get #isIdle(): boolean {
    return this.#request === null && this.#unread === null && this.#partialHead.length === 0;
  }

  /** The previous response is complete, and the write buffer is below its high-water mark. */
  get #canStartRequest(): boolean {
    return this.#request === null && !this.#socket.writableNeedDrain;
  }

  /** Enforces the timeouts. Called by the gateway's periodic sweep. */
  check(now: number): void {
    if (now < this.#deadline || this.#isClosed || this.#exchange !== null) return;
    if (this.#isIdle) this.#socket.end();
    // The client has sent more requests but has stopped reading the responses.
    else if (this.#unread !== null) this.abortResponse();
    else this.#rejectAndClose(new HeadError(408, 'timed out waiting for the request'));
  }

  /** Closes the connection after the current request, or immediately if it is idle. */
  retire(): void {
    this.#closesAfterResponse = true;
    if (this.#isIdle) this.#socket.end();
  }

  #data(bytes: Buffer): void {
    if (this.#isClosed) return;
    if (this.#body !== null) this.#readBody(bytes);
    else if (this.#canStartRequest && this.#unread === null) this.#readHead(bytes);
    else this.#bufferPipelined(bytes);
  }

  /** Buffers pipelined input and pauses the socket until the current response is complete. */
  #bufferPipelined(bytes: Buffer): void {
    if (bytes.length === 0) return;
    this.#unread = this.#unread === null ? bytes : Buffer.concat([this.#unread, bytes]);
    this.#socket.pause();
  }

  /** Starts the next pipelined request in a later event loop turn, so that other clients are served. */
  #schedulePipelined(): void {
    if (this.#unread === null) return;
    setImmediate(() => {
      const unread = this.#unread;
      // The end of the current response, or the next 'drain' event, schedules another attempt.
      if (unread === null || this.#isClosed || !this.#canStartRequest) return;
      this.#unread = null;
      closeOnError(this.#socket, (bytes) => this.#readHead(bytes))(unread);
      this.#resumeReading();
    });
  }

  #readHead(bytes: Buffer): void {
    const isNew = this.#partialHead.length === 0;
    const end = this.#partialHead.append(bytes);
    if (end < 0 || end > gatewayLimits.gatewayHeadBytesMax) {
      if (isNew) this.#deadline = this.#gateway.now() + gatewayLimits.gatewayHeadMsMax;
      if (this.#partialHead.length <= gatewayLimits.gatewayHeadBytesMax) return;
      return this.#rejectAndClose(tooLarge);
    }
    const unread = this.#partialHead.take();
    const request = readRequest(unread.toString('latin1', 0, end));
    if (request instanceof HeadError) return this.#rejectAndClose(request, unread);
    this.#begin(request);
    if (end + headEnd.length === unread.length) return;
    const rest = unread.subarray(end + headEnd.length);
    if (this.#body !== null) this.#readBody(rest);
    else this.#bufferPipelined(rest);
  }

  #begin(request: RequestHead): void {
    this.#request = request;
    if (!request.isKeepAlive) this.#closesAfterResponse = true;
    if (request.framing.kind !== 'none') this.#body = new BodyReader(request.framing);
    const plainPort = this.#isSecure ? undefined : this.#socket.localPort;
    const result = this.#gateway.admit(
      { request, peerAddress: this.#address, isTls: this.#isSecure, plainPort },
      this,
    );
    this.#accessRecord = result.accessRecord;
    if ('response' in result) return this.sendError(result.response);
    this.#exchange = this.#gateway.upstreamFor(result, this);
    this.#exchange.start();
  }

  #readBody(bytes: Buffer): void {
    const body = this.#body;
    const exchange = this.#exchange;
    if (body === null || bytes.length === 0) return;
    const end = body.read(bytes, 0);
    if (end < 0) {
      exchange?.abort();
      return this.#rejectAndClose(new HeadError(400, 'malformed request body'));
    }
    const canWrite = exchange === null || end === 0 || exchange.write(bytes.subarray(0, end));
    if (body.isDone) {
      this.#body = null;
      exchange?.complete();
      this.#bufferPipelined(bytes.subarray(end));
    } else if (!canWrite) this.#socket.pause();
  }

  drained(): void {
    this.#resumeReading();
  }

  #resumeReading(): void {
    if (this.#unread === null) this.#socket.resume();
  }

  onInterimResponse({ status, reason, lines }: InterimResponse): void {
    if (this.#request?.supportsChunked === false) return;
    this.#socket.write(headText(status, reason, lines), 'latin1');
  }

  onResponseHead(head: ResponseHead): 'whole' | 'framed' | 'plain' {
    const { status, reason, lines, framing } = head;
    const supportsChunked = this.#request?.supportsChunked === true;
    const isChunked = framing.kind === 'chunked' || framing.kind === 'open';
    if (isChunked && !supportsChunked) this.#closesAfterResponse = true;
    // Close after the response if the request body has not been fully read, because the start of
    // the next request is then unknown.
    if (this.#body !== null) this.#closesAfterResponse = true;
    if (this.#accessRecord !== null) this.#accessRecord.status = status;
    if (
      head.isUnmodified &&
      supportsChunked &&
      !this.#closesAfterResponse &&
      framing.kind !== 'open'
    )
      return 'whole';
    const more = isChunked && supportsChunked ? '\r\ntransfer-encoding: chunked' : '';
    const end = this.#closesAfterResponse
      ? '\r\nconnection: close'
      : supportsChunked
        ? ''
        : '\r\nconnection: keep-alive';
    this.#head = headText(status, reason, lines + more + end);
    const needsNewFraming = framing.kind === 'open' || (isChunked && head.isRepaired);
    if (needsNewFraming) this.#framing = supportsChunked ? 'chunks' : 'open';
    else this.#framing = isChunked && !supportsChunked ? 'open' : 'passthrough';
    return this.#framing === 'passthrough' ? 'framed' : 'plain';
  }

  onResponseData(bytes: Uint8Array): boolean {
    if (this.#accessRecord !== null) this.#accessRecord.bytes += bytes.length;
    const isChunk = this.#framing === 'chunks';
    const before = `${this.#head}${isChunk ? `${bytes.length.toString(16)}\r\n` : ''}`;
    this.#head = '';
    if (before === '') return this.#socket.write(bytes);
    if (bytes.length > coalesceBytesMax) {
      this.#socket.write(before, 'latin1');
      const canWrite = this.#socket.write(bytes);
      return isChunk ? this.#socket.write('\r\n') : canWrite;
    }
    const combined = Buffer.allocUnsafe(before.length + bytes.length + (isChunk ? 2 : 0));
    combined.write(before, 'latin1');
    combined.set(bytes, before.length);
    if (isChunk) combined.write('\r\n', before.length + bytes.length, 'latin1');
    return this.#socket.write(combined);
  }

  flushHead(): void {
    if (this.#head !== '') this.#socket.write(this.#head, 'latin1');
    this.#head = '';
  }

  onResponseEnd(trailerLines: string): void {
    this.flushHead();
    if (this.#framing === 'chunks') this.#socket.write(`0${trailerLines}\r\n\r\n`, 'latin1');
    this.#finishRequest();
  }

  /** Finishes the current request, and then closes the connection or waits for the next request. */
  #finishRequest(): void {
    this.#logRequest();
    this.#exchange = null;
    this.#request = null;
    this.#framing = 'passthrough';
    if (this.#closesAfterResponse) return this.#close();
    this.#deadline = this.#gateway.now() + gatewayLimits.gatewayIdleMsMax;
    if (this.#unread !== null) this.#schedulePipelined();
    else if (this.#socket.isPaused()) this.#socket.resume();
  }

  #logRequest(): void {
    if (this.#accessRecord !== null) this.#gateway.finishAccessRecord(this.#accessRecord);
    this.#accessRecord = null;
  }

  /** Flushes the response and performs a lingering close. */
  #close(): void {
    this.#isClosed = true;
    this.#socket.resume();
    this.#socket.end();
    this.#socket.setTimeout(lingerMs, () => this.#socket.destroy());
  }

  onUpgrade(head: ResponseHead, replica: Socket, rest: Buffer): void {
    const { status, reason, lines } = head;
    if (this.#accessRecord !== null) this.#accessRecord.status = status;
    const upgrade = `\r\nconnection: upgrade\r\nupgrade: ${head.upgrade}`;
    this.#socket.write(headText(status, reason, lines + upgrade), 'latin1');
    this.#isClosed = true;
    if (rest.length > 0) this.#socket.write(rest);
    if (this.#unread !== null) replica.write(this.#unread);
    splice(this.#socket, replica);
  }

  sendError(error: ProxyError): void {
    const accept = this.#request === null ? '' : fieldOf(this.#request.lines, 'accept');
    const { status, reason, fields, body } = renderProxyError(error, accept);
    if (this.#accessRecord !== null) this.#accessRecord.status = status;
    // Close the connection instead of reading the rest of the request body.
    if (this.#body !== null) this.#closesAfterResponse = true;
    const end = this.#closesAfterResponse ? '\r\nconnection: close' : '';
    this.#socket.write(headText(status, reason, linesOf(Object.entries(fields)) + end));
    if (this.#request?.method !== 'HEAD') this.#socket.write(body);
    this.#body = null;
    // Finish the request in a microtask, because the parser may still be processing it.
    queueMicrotask(() => this.#finishRequest());
  }

  abortResponse(): void {
    if (this.#accessRecord !== null) this.#accessRecord.isAborted = true;
    this.#socket.destroy();
  }

  /**
   * Sends an error and closes the connection, because no input can be trusted after a protocol
   * error.
   * @param received The part of the head received so far. It is searched for a browser's Accept
   *   header.
   */
  #rejectAndClose(problem: HeadError, received = this.#partialHead.bytes): void {
    if (this.#isClosed) return;
    const accept = received.includes('text/html') ? 'text/html' : '';
    const { status, reason, fields, body } = renderProxyError(proxyErrorOf(problem), accept);
    const lines = `${linesOf(Object.entries(fields))}\r\nconnection: close`;
    // An error cannot be sent once the response has started.
    if (this.#exchange?.hasResponse === true) return void this.#socket.destroy();
    this.#socket.write(headText(status, reason, lines) + body);
    this.#close();
  }

  #onClose(): void {
    this.#isClosed = true;
    this.#exchange?.abort();
    this.#logRequest();
    this.#gateway.removeClient(this);
  }
}

/**
 * Serialises a response head.
 * @param lines Header lines, each preceded by CRLF.
 */
function headText(status: number, reason: string, lines: string): string {
  return `HTTP/1.1 ${status} ${reason}${lines}\r\n\r\n`;
}
