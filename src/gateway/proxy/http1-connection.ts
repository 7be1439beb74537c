import type { Socket } from 'node:net';
import { TLSSocket } from 'node:tls';
import { limits } from '../../lib/limits.ts';
import { BodyReader } from '../model/body-reader.ts';
import { HeadBuffer, headEnd } from '../model/head-buffer.ts';
import {
  type AnswerHead,
  fieldOf,
  HeadProblem,
  linesOf,
  type RequestHead,
  readRequest,
  tooLarge,
} from '../model/http1.ts';
import { serviceOfHost } from '../model/routes.ts';
import { forReplica } from '../model/upstream-request.ts';
import type { AccessRecord } from './access-log.ts';
import { type Refusal, refusalAnswer, refusalOf } from './error-response.ts';
import { type Asker, Exchange } from './exchange.ts';
import type { Gateway } from './gateway.ts';
import { splice } from './splice.ts';

/** An answer that is not longer leaves in one piece with its head. */
const smallBytes = 16_384;
const lastChunk = Buffer.from('0\r\n\r\n');
/** What is still sent is thrown away for this long: a connection closed at once would lose the answer. */
const lingerMs = 1000;

/** A connection on which HTTP/1.1 is spoken: one request after the other. */
export class Http1Connection implements Asker {
  readonly #gateway: Gateway;
  readonly #socket: Socket;
  readonly #address: string;
  /** Without TLS visitors are only told where to come. */
  readonly #isSecure: boolean;
  /** Monotonic ms: closed then, unless something happens. */
  #deadline: number;
  /** The head of the next request, while it is incomplete. */
  readonly #partialHead = new HeadBuffer();
  /** Pipelined input that has not been parsed yet. The socket is paused while there is any. */
  #unread: Buffer | null = null;
  #request: RequestHead | null = null;
  #body: BodyReader | null = null;
  #exchange: Exchange | null = null;
  #visit: AccessRecord | null = null;
  /** Of the answer, until its first piece leaves with it. */
  #head = '';
  #framing: 'as it is' | 'chunks' | 'open' = 'as it is';
  #isLast = false;
  #isOver = false;

  constructor(gateway: Gateway, socket: Socket, address: string) {
    this.#gateway = gateway;
    this.#socket = socket;
    this.#address = address;
    this.#isSecure = socket instanceof TLSSocket;
    this.#deadline = gateway.now() + limits.gatewayHeadMsMax;
    socket.on('data', (bytes: Buffer) => this.#data(bytes));
    socket.on('drain', () => {
      this.#exchange?.resume();
      this.#schedulePipelined();
    });
    socket.on('close', () => this.#gone());
  }

  /** Waits for the next request, and there is none. */
  get #isIdle(): boolean {
    return this.#request === null && this.#unread === null && this.#partialHead.length === 0;
  }

  /** The previous response is complete, and the write buffer is below its high-water mark. */
  get #canStartRequest(): boolean {
    return this.#request === null && !this.#socket.writableNeedDrain;
  }

  /** Called now and then: what takes too long ends. */
  check(now: number): void {
    if (now < this.#deadline || this.#isOver || this.#exchange !== null) return;
    if (this.#isIdle) this.#socket.end();
    // The client has sent more requests but has stopped reading the responses.
    else if (this.#unread !== null) this.cut();
    else this.#refuseBytes(new HeadProblem(408, 'the request did not arrive in time'));
  }

  /** No further request is taken. */
  retire(): void {
    this.#isLast = true;
    if (this.#isIdle) this.#socket.end();
  }

  #data(bytes: Buffer): void {
    if (this.#isOver) return;
    if (this.#body !== null) this.#readBody(bytes);
    else if (this.#canStartRequest && this.#unread === null) this.#readHead(bytes);
    else this.#keep(bytes);
  }

  /** The next request is not looked at before this one is answered. */
  #keep(bytes: Buffer): void {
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
      if (unread === null || this.#isOver || !this.#canStartRequest) return;
      this.#unread = null;
      this.#readHead(unread);
      this.#resumeReading();
    });
  }

  #readHead(bytes: Buffer): void {
    const isNew = this.#partialHead.length === 0;
    const end = this.#partialHead.append(bytes);
    if (end < 0 || end > limits.gatewayHeadBytesMax) {
      if (isNew) this.#deadline = this.#gateway.now() + limits.gatewayHeadMsMax;
      if (this.#partialHead.length <= limits.gatewayHeadBytesMax) return;
      return this.#refuseBytes(tooLarge);
    }
    const unread = this.#partialHead.take();
    const request = readRequest(unread.toString('latin1', 0, end));
    if (request instanceof HeadProblem) return this.#refuseBytes(request, unread);
    this.#begin(request);
    if (end + headEnd.length === unread.length) return;
    const rest = unread.subarray(end + headEnd.length);
    if (this.#body !== null) this.#readBody(rest);
    else this.#keep(rest);
  }

  #begin(request: RequestHead): void {
    this.#request = request;
    if (!request.isKept) this.#isLast = true;
    if (request.framing.kind !== 'none') this.#body = new BodyReader(request.framing);
    const service = serviceOfHost(request.host);
    const visit = this.#gateway.visited(service, request, this.#address);
    this.#visit = visit;
    if (visit.service === null) return this.refused(this.#gateway.whyNotFound(request.host));
    if (!this.#isSecure) return this.refused(this.#gateway.secureAddress(request));
    const text = forReplica(request, { address: this.#address });
    const about = { service: visit.service, request, text };
    this.#exchange = new Exchange(this.#gateway.replicas, about, this);
    this.#exchange.start();
  }

  #readBody(bytes: Buffer): void {
    const body = this.#body;
    const exchange = this.#exchange;
    if (body === null || bytes.length === 0) return;
    const end = body.read(bytes, 0);
    if (end < 0) {
      exchange?.abort();
      return this.#refuseBytes(new HeadProblem(400, 'the body of the request is not valid'));
    }
    const isRoom = exchange === null || end === 0 || exchange.write(bytes.subarray(0, end));
    if (body.isDone) {
      this.#body = null;
      exchange?.complete();
      this.#keep(bytes.subarray(end));
    } else if (!isRoom) this.#socket.pause();
  }

  drained(): void {
    this.#resumeReading();
  }

  #resumeReading(): void {
    if (this.#unread === null) this.#socket.resume();
  }

  informed({ status, reason, lines }: AnswerHead): void {
    if (this.#request?.knowsChunks === false) return;
    this.#socket.write(headText(status, reason, lines), 'latin1');
  }

  answered(head: AnswerHead): 'whole' | 'framed' | 'plain' {
    const { status, reason, lines, framing } = head;
    const knowsChunks = this.#request?.knowsChunks === true;
    const isChunked = framing.kind === 'chunked' || framing.kind === 'open';
    if (isChunked && !knowsChunks) this.#isLast = true;
    // What is left of the request cannot be told from the next one, unless it is read.
    if (this.#body !== null) this.#isLast = true;
    if (this.#visit !== null) this.#visit.status = status;
    if (head.isWhole && knowsChunks && !this.#isLast && framing.kind !== 'open') return 'whole';
    const more = isChunked && knowsChunks ? '\r\ntransfer-encoding: chunked' : '';
    const end = this.#isLast
      ? '\r\nconnection: close'
      : knowsChunks
        ? ''
        : '\r\nconnection: keep-alive';
    this.#head = headText(status, reason, lines + more + end);
    if (framing.kind === 'open') this.#framing = knowsChunks ? 'chunks' : 'open';
    else this.#framing = isChunked && !knowsChunks ? 'open' : 'as it is';
    return this.#framing === 'as it is' ? 'framed' : 'plain';
  }

  piece(bytes: Uint8Array): boolean {
    if (this.#visit !== null) this.#visit.bytes += bytes.length;
    const isChunk = this.#framing === 'chunks';
    const before = `${this.#head}${isChunk ? `${bytes.length.toString(16)}\r\n` : ''}`;
    this.#head = '';
    if (before === '') return this.#socket.write(bytes);
    if (bytes.length > smallBytes) {
      this.#socket.write(before, 'latin1');
      const isRoom = this.#socket.write(bytes);
      return isChunk ? this.#socket.write('\r\n') : isRoom;
    }
    const together = Buffer.allocUnsafe(before.length + bytes.length + (isChunk ? 2 : 0));
    together.write(before, 'latin1');
    together.set(bytes, before.length);
    if (isChunk) together.write('\r\n', before.length + bytes.length, 'latin1');
    return this.#socket.write(together);
  }

  ended(): void {
    if (this.#head !== '') this.#socket.write(this.#head, 'latin1');
    this.#head = '';
    if (this.#framing === 'chunks') this.#socket.write(lastChunk);
    this.#next();
  }

  /** Ready for the request that follows. */
  #next(): void {
    this.#finishVisit();
    this.#exchange = null;
    this.#request = null;
    this.#framing = 'as it is';
    if (this.#isLast) return this.#close();
    this.#deadline = this.#gateway.now() + limits.gatewayIdleMsMax;
    if (this.#unread !== null) this.#schedulePipelined();
    else if (this.#socket.isPaused()) this.#socket.resume();
  }

  #finishVisit(): void {
    if (this.#visit !== null) this.#gateway.left(this.#visit);
    this.#visit = null;
  }

  /** Says all that was written, and reads on for a moment. */
  #close(): void {
    this.#isOver = true;
    this.#socket.resume();
    this.#socket.end();
    this.#socket.setTimeout(lingerMs, () => this.#socket.destroy());
  }

  upgraded(head: AnswerHead, replica: Socket, rest: Buffer): void {
    const { status, reason, lines } = head;
    if (this.#visit !== null) this.#visit.status = status;
    const upgrade = '\r\nconnection: upgrade\r\nupgrade: websocket';
    this.#socket.write(headText(status, reason, lines + upgrade), 'latin1');
    this.#isOver = true;
    if (rest.length > 0) this.#socket.write(rest);
    if (this.#unread !== null) replica.write(this.#unread);
    splice(this.#socket, replica);
  }

  refused(refusal: Refusal): void {
    const accept = this.#request === null ? '' : fieldOf(this.#request.lines, 'accept');
    const { status, reason, fields, body } = refusalAnswer(refusal, accept);
    if (this.#visit !== null) this.#visit.status = status;
    // What is still to come of the request is not worth reading.
    if (this.#body !== null) this.#isLast = true;
    const end = this.#isLast ? '\r\nconnection: close' : '';
    this.#socket.write(headText(status, reason, linesOf(Object.entries(fields)) + end));
    if (this.#request?.method !== 'HEAD') this.#socket.write(body);
    this.#body = null;
    // After this turn: the request may be refused while it is still being read.
    queueMicrotask(() => this.#next());
  }

  cut(): void {
    if (this.#visit !== null) this.#visit.isCut = true;
    this.#socket.destroy();
  }

  /**
   * After bytes that mean nothing, none can be trusted.
   * @param heard what has come of the head: browsers say there that they show pages
   */
  #refuseBytes(problem: HeadProblem, heard = this.#partialHead.bytes): void {
    if (this.#isOver) return;
    const accept = heard.includes('text/html') ? 'text/html' : '';
    const { status, reason, fields, body } = refusalAnswer(refusalOf(problem), accept);
    const lines = `${linesOf(Object.entries(fields))}\r\nconnection: close`;
    // An answer that has begun cannot be taken back.
    if (this.#exchange?.isAnswered === true) return void this.#socket.destroy();
    this.#socket.write(headText(status, reason, lines) + body);
    this.#close();
  }

  #gone(): void {
    this.#isOver = true;
    this.#exchange?.abort();
    this.#finishVisit();
    this.#gateway.gone(this);
  }
}

/** @param lines fields, each behind the end of the line before it */
function headText(status: number, reason: string, lines: string): string {
  return `HTTP/1.1 ${status} ${reason}${lines}\r\n\r\n`;
}
