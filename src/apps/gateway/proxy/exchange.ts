/**
 * Proxies one request to a replica over HTTP/1.1 and streams the response back.
 *
 * An exchange is connecting, then waiting for the response head, then streaming the body (or
 * upgraded to another protocol), and finally finished. Invariants:
 * - After a connect failure, any request is retried on another replica.
 * - A request that was already sent is retried only if its method is safe and it had no body.
 * - A request without a body is also retried if the replica turns out to serve HTTPS.
 * - A connection returns to the pool only after a complete request and a complete response.
 */

import type { Socket } from 'node:net';
import { GrowingBuffer } from '../../../lib/growing-buffer.ts';
import type { StreamHandlers } from '../../../lib/ports/network.ts';
import { gatewayLimits } from '../limits.ts';
import { BodyReader } from '../model/body-reader.ts';
import {
  HeadError,
  type RequestHead,
  type ResponseHead,
  readResponseHead,
} from '../model/http1.ts';
import { findHeadEnd } from '../model/lenient-response.ts';
import { stickyReplicaId, withHttpsLocation, withStickyCookie } from '../model/response-headers.ts';
import type { ServiceReplica } from '../model/routes.ts';
import type { ReplicaConnection } from './connection-pool.ts';
import type { ProxyError } from './error-response.ts';
import type { LoadBalancer } from './load-balancer.ts';

/** Maximum idle time of a pooled connection for a request that cannot be retried. */
const nonRetryableIdleMsMax = 1000;
const safeMethods = new Set(['GET', 'HEAD', 'OPTIONS']);
/** Maximum number of 1xx responses per request: enough for `100 Continue` and a few early hints. */
const interimResponsesMax = 16;
/** The first byte of a TLS alert record. */
const tlsAlert = 0x15;
/** Occurs in the 400 response with which nginx, Apache, Go and Tomcat reject plain HTTP on a TLS port. */
const tlsHint = /HTTPS|SSL|TLS/;

export type InterimResponse = Pick<ResponseHead, 'status' | 'reason' | 'lines'>;

/** The client side of an exchange, which receives the response. */
export interface Downstream {
  /** Called for a 1xx response, such as 100 Continue or 103 Early Hints. */
  onInterimResponse(head: InterimResponse): void;
  /**
   * Called with the final response head. Returns what `onResponseData` should receive: the unchanged head
   * and body (`whole`), the body with its framing (`framed`), or only the payload (`plain`).
   */
  onResponseHead(head: ResponseHead): 'whole' | 'framed' | 'plain';
  /**
   * Writes response data. Returning false pauses the response until the client side calls
   * `Exchange.resume`.
   */
  onResponseData(bytes: Uint8Array): boolean;
  /** Called if the head has arrived without any of the body, which may take long to follow. */
  flushHead(): void;
  /**
   * Called when the response is complete.
   * @param trailerLines The trailer fields, each preceded by CRLF.
   */
  onResponseEnd(trailerLines: string): void;
  /**
   * Called when the upstream has switched protocols.
   * @param rest Bytes that the upstream sent after the response head.
   */
  onUpgrade(head: ResponseHead, socket: Socket, rest: Buffer): void;
  /** Called when the upstream can accept more of the request body. */
  drained(): void;
  /** Called if there is no upstream response. Sends an error response instead. */
  sendError(error: ProxyError): void;
  /** Called if the response has started but cannot be completed. */
  abortResponse(): void;
}

/** The side of a request that a client connection drives. `Exchange` documents the methods. */
export interface Upstream {
  readonly hasResponse: boolean;
  start(): void;
  write(chunk: Uint8Array): boolean;
  complete(): void;
  resume(): void;
  abort(): void;
}

/** The owner of a request whose whole body is in the gateway's memory. */
export interface BufferedRequest {
  /** The body has been written to the replica, or the exchange has ended. Can be called repeatedly. */
  onBodyReleased(): void;
  editResponse(head: ResponseHead): ResponseHead;
  editError(error: ProxyError): ProxyError;
}

/** One proxied request and its response. */
export class Exchange implements StreamHandlers, Upstream {
  readonly #replicas: LoadBalancer;
  readonly #service: string;
  readonly #address: string;
  readonly #scheme: 'http' | 'https';
  readonly #request: RequestHead;
  /** The serialised request head for the upstream. */
  readonly #upstreamHead: string;
  readonly #downstream: Downstream;
  readonly #buffered: BufferedRequest | undefined;
  readonly #tried: string[] = [];
  /** The replica that the client's cookie names. Null if the service has no sticky sessions. */
  readonly #stickyId: string | null;
  #replica: ServiceReplica | null = null;
  #connection: ReplicaConnection | null = null;
  /** Request body chunks that arrived before the upstream connection was open. */
  #pendingBody: Uint8Array[] = [];
  #isBodySent = false;
  #wasHeld = false;
  #isRequestComplete: boolean;
  /** The part of the response head received so far. */
  readonly #partialHead = new GrowingBuffer();
  #interimCount = 0;
  #response: ResponseHead | null = null;
  #body: BodyReader | null = null;
  #isFramed = false;
  #isFinished = false;
  /** When the request was sent upstream, in monotonic ms. 0 until then. */
  sentAtMs = 0;
  /** Index in the load balancer's array of active exchanges. */
  activeIndex = 0;

  constructor(
    replicas: LoadBalancer,
    target: {
      readonly service: string;
      readonly request: RequestHead;
      readonly text: string;
      /** The client's IP address. */
      readonly address: string;
      /** The client's scheme. The default is HTTPS. */
      readonly scheme?: 'http' | undefined;
      readonly buffered?: BufferedRequest;
    },
    downstream: Downstream,
  ) {
    this.#replicas = replicas;
    this.#service = target.service;
    this.#address = target.address;
    this.#scheme = target.scheme ?? 'https';
    this.#request = target.request;
    this.#upstreamHead = target.text;
    this.#downstream = downstream;
    this.#buffered = target.buffered;
    this.#stickyId = replicas.isSticky(target.service)
      ? (stickyReplicaId(target.request) ?? '')
      : null;
    this.#isRequestComplete = target.request.framing.kind === 'none';
  }

  get replica(): ServiceReplica | null {
    return this.#replica;
  }

  get isFinished(): boolean {
    return this.#isFinished;
  }

  get hasResponse(): boolean {
    return this.#response !== null;
  }

  /** Whether the request can be sent again without side effects. */
  get #isRetryable(): boolean {
    return !this.#isBodySent && safeMethods.has(this.#request.method);
  }

  start(): void {
    this.#replicas.requestMemory.addHead(this, this.#address, this.#request);
    if (!this.#isFinished) this.#dispatch();
  }

  /** See `RequestMemory`. */
  evict(): void {
    this.abort();
    this.#downstream.abortResponse();
  }

  #dispatch(): void {
    const replica = this.#replicas.choose(this.#service, this.#tried, this.#stickyId ?? undefined);
    if (replica === undefined) return void this.#waitForReplica();
    this.#replica = replica;
    this.#replicas.addExchange(this, replica.id);
    const idleMs = this.#isRetryable ? Number.POSITIVE_INFINITY : nonRetryableIdleMsMax;
    const { connections } = this.#replicas;
    // An upgrade takes over its connection, so it does not use the pool.
    const idle = this.#request.upgrade === null ? connections.takeIdle(replica, idleMs) : undefined;
    if (idle === undefined) void this.#open(replica);
    else this.#send(idle);
  }

  /** Holds the request once while a sleeping service starts, and otherwise fails it. Never rejects. */
  async #waitForReplica(): Promise<void> {
    const held = this.#wasHeld
      ? null
      : this.#replicas.hold(this.#service, () => this.#isFinished, this.#tried);
    if (held === null)
      return this.#fail(this.#replicas.noReplicaError(this.#service, this.#tried.length));
    this.#wasHeld = true;
    this.#replicas.requestMemory.addHeldBody(this, this.#address, this.#request);
    await held;
    if (!this.#isFinished) this.#dispatch();
  }

  /** Connects and sends the request, or moves on to the next replica. Never rejects. */
  async #open(replica: ServiceReplica): Promise<void> {
    try {
      const { connections } = this.#replicas;
      const connection = await connections.open(replica, this.#request.upgrade !== null);
      if (this.#isFinished || this.#replica !== replica) connections.release(connection);
      else this.#send(connection);
    } catch {
      if (this.#isFinished || this.#replica !== replica) return;
      this.#replicas.markUnreachable(replica.id);
      this.#tryNextReplica(replica);
    }
  }

  #tryNextReplica(replica: ServiceReplica): void {
    this.#releaseReplica();
    this.#tried.push(replica.id);
    this.#dispatch();
  }

  #releaseReplica(): void {
    if (this.#replica !== null) this.#replicas.removeExchange(this, this.#replica.id);
    this.#replica = null;
  }

  #send(connection: ReplicaConnection): void {
    this.#connection = connection;
    connection.user = this;
    this.sentAtMs = this.#replicas.now();
    connection.write(Buffer.from(this.#upstreamHead, 'latin1'));
    if (this.#pendingBody.length === 0) return;
    if (this.#pendingBody.map((chunk) => connection.write(chunk)).at(-1))
      this.#buffered?.onBodyReleased();
    this.#isBodySent = true;
    this.#pendingBody = [];
    this.#downstream.drained();
  }

  /**
   * Writes request body data, framed as the head specifies. If it returns false, the caller must
   * wait for `Downstream.drained` before writing more.
   */
  write(chunk: Uint8Array): boolean {
    if (this.#connection === null) {
      this.#pendingBody.push(chunk);
      return false;
    }
    this.#isBodySent = true;
    return this.#connection.write(chunk);
  }

  /** Marks the request body as complete. */
  complete(): void {
    this.#isRequestComplete = true;
  }

  /** Resumes reading the response after backpressure from the client. */
  resume(): void {
    this.#connection?.resume();
  }

  /** Cancels the exchange because the client has disconnected. */
  abort(): void {
    if (this.#isFinished) return;
    this.#finish()?.destroy();
  }

  /**
   * Abandons an unresponsive replica. Retries on another one if that is safe, and otherwise sends
   * the error.
   */
  retryOrFail(error: ProxyError): void {
    if (this.#isFinished || this.#response !== null || this.#replica === null) return;
    const connection = this.#connection;
    this.#connection = null;
    if (connection !== null) {
      connection.user = null;
      connection.destroy();
    }
    if (this.#isRetryable) this.#tryNextReplica(this.#replica);
    else this.#fail(error);
  }

  drained(): void {
    this.#buffered?.onBodyReleased();
    this.#downstream.drained();
  }

  closed(isClean: boolean): void {
    const connection = this.#connection;
    const replica = this.#replica;
    this.#connection = null;
    if (this.#isFinished || replica === null) return;
    if (this.#response !== null) {
      const isComplete = isClean && this.#response.framing.kind === 'open';
      this.#finish();
      if (isComplete) this.#downstream.onResponseEnd('');
      else this.#downstream.abortResponse();
    } else if (
      this.#isRetryable &&
      this.#partialHead.length === 0 &&
      connection?.isReused === true
    ) {
      // The server closed the keep-alive connection while the request was in transit. The replica
      // is probably healthy, so it stays eligible.
      this.#releaseReplica();
      this.#dispatch();
    } else if (this.#partialHead.length > 0) this.#fail(upstreamClosed);
    else if (this.#mayNeedTls(replica, connection)) void this.#retryWithTls(replica);
    else this.#noResponse(replica);
  }

  #noResponse(replica: ServiceReplica): void {
    if (this.#isRetryable) this.#tryNextReplica(replica);
    else this.#fail(upstreamClosed);
  }

  /** Whether a failure may mean that the replica serves HTTPS. */
  #mayNeedTls(replica: ServiceReplica, connection: ReplicaConnection | null): boolean {
    const { connections } = this.#replicas;
    return connection?.isHttps === false && !connections.servesPlainHttp(replica);
  }

  /**
   * Checks whether the replica serves HTTPS, in which case it has not processed the request. Never
   * rejects.
   * @param hasResponded Whether the replica sent a response, which has been discarded.
   */
  async #retryWithTls(replica: ServiceReplica, hasResponded = false): Promise<void> {
    const { connections } = this.#replicas;
    if (this.#connection) Object.assign(this.#connection, { user: null }).destroy();
    this.#connection = null;
    this.#partialHead.take();
    const isHttps = await connections.detectTls(replica, this.#request.host);
    if (hasResponded) connections.confirmProtocol(replica);
    if (this.#isFinished || this.#replica !== replica) return;
    if (!isHttps && !hasResponded) return this.#noResponse(replica);
    if (this.#isBodySent) return this.#fail(isHttps ? switchedToTls : upstreamClosed);
    this.#releaseReplica();
    this.#dispatch();
  }

  data(bytes: Buffer): void {
    if (this.#response === null) this.#readHead(bytes);
    else this.#readBody(bytes, 0);
  }

  #readHead(bytes: Buffer): void {
    const replica = this.#replica;
    if (replica === null) return;
    const searchedBytes = this.#partialHead.length;
    const mayNeedTls = this.#mayNeedTls(replica, this.#connection);
    if (mayNeedTls && searchedBytes === 0 && bytes[0] === tlsAlert)
      return void this.#retryWithTls(replica);
    this.#partialHead.append(bytes);
    const end = findHeadEnd(this.#partialHead.bytes, searchedBytes);
    if (end === null || end.textEnd > gatewayLimits.gatewayHeadBytesMax) {
      if (this.#partialHead.length > gatewayLimits.gatewayHeadBytesMax)
        this.#failInvalidResponse('the upstream response headers are too large');
      return;
    }
    const unread = this.#partialHead.take();
    const read = readResponseHead(unread.toString('latin1', 0, end.textEnd), this.#request.method);
    if (read instanceof HeadError) return this.#failInvalidResponse(read.problem);
    if (mayNeedTls && read.status === 400 && tlsHint.test(unread.toString('latin1')))
      return void this.#retryWithTls(replica, true);
    if (mayNeedTls && read.status !== 400) this.#replicas.connections.confirmProtocol(replica);
    const rest = end.bodyStart;
    // Check whether the head ends with a bare LF. The parser detects every other irregularity itself.
    const isRegular = rest - end.textEnd === '\r\n\r\n'.length;
    const head = this.#edited(
      isRegular ? read : { ...read, isUnmodified: false, isRepaired: true },
      replica,
    );
    if (head.status === 101) return this.#upgrade(head, unread.subarray(rest));
    if (head.status < 200) {
      this.#interimCount += 1;
      if (this.#interimCount > interimResponsesMax)
        return this.#failInvalidResponse('the upstream sent too many 1xx responses');
      this.#downstream.onInterimResponse(head);
      if (rest < unread.length) this.#readHead(unread.subarray(rest));
      return;
    }
    this.#response = head;
    this.#body = new BodyReader(head.framing, head.isRepaired);
    const form = this.#downstream.onResponseHead(head);
    this.#isFramed = form !== 'plain';
    this.#readBody(unread, rest, form === 'whole' ? 0 : rest);
    if (!this.#isFinished) this.#downstream.flushHead();
  }

  #edited(head: ResponseHead, replica: ServiceReplica): ResponseHead {
    const isRedirect = head.status >= 300 && head.status < 400;
    const secured =
      isRedirect && this.#scheme === 'https' ? withHttpsLocation(head, this.#request.host) : head;
    const isFinal = head.status >= 200 || head.status === 101;
    const setsCookie = isFinal && this.#stickyId !== null && this.#stickyId !== replica.id;
    const edited = setsCookie ? withStickyCookie(secured, replica.id, this.#scheme) : secured;
    return this.#buffered?.editResponse(edited) ?? edited;
  }

  /**
   * Forwards response body data to the client.
   * @param start Offset of the first byte to forward if the response is passed through unchanged.
   */
  #readBody(bytes: Buffer, from: number, start = from): void {
    const body = this.#body;
    if (body === null || this.#isFinished) return;
    let canWrite = true;
    const end = this.#isFramed
      ? body.read(bytes, from)
      : body.read(bytes, from, (chunk) => {
          canWrite = this.#downstream.onResponseData(chunk) && canWrite;
        });
    if (end < 0) return this.#abortResponse();
    if (this.#isFramed && end > start) {
      const isAll = start === 0 && end === bytes.length;
      canWrite = this.#downstream.onResponseData(isAll ? bytes : bytes.subarray(start, end));
    }
    if (!body.isDone) {
      if (!canWrite) this.#connection?.pause();
      return;
    }
    const isReusable =
      this.#response?.isKeepAlive === true && this.#isRequestComplete && end === bytes.length;
    const connection = this.#finish();
    if (connection !== null) {
      if (isReusable) this.#replicas.connections.release(connection);
      else connection.destroy();
    }
    this.#downstream.onResponseEnd(body.trailerLines);
  }

  #upgrade(head: ResponseHead, rest: Buffer): void {
    const connection = this.#connection;
    const socket = this.#connection?.socket ?? null;
    const isGranted = this.#request.upgrade !== null && head.upgrade !== null;
    if (connection === null || socket === null || !isGranted) {
      return this.#failInvalidResponse(
        'the upstream switched to a protocol that was not requested',
      );
    }
    this.#response = head;
    connection.user = null;
    socket.once('close', () => this.#finish());
    this.#downstream.onUpgrade(head, socket, rest);
  }

  #failInvalidResponse(problem: string): void {
    this.#finish()?.destroy();
    this.#sendError({
      status: 502,
      message: `Invalid response from service ${this.#service}`,
      suggestion: problem,
    });
  }

  #abortResponse(): void {
    this.#finish()?.destroy();
    this.#downstream.abortResponse();
  }

  #fail(error: ProxyError): void {
    this.#finish();
    this.#sendError(error);
  }

  #sendError(error: ProxyError): void {
    this.#downstream.sendError(this.#buffered?.editError(error) ?? error);
  }

  #finish(): ReplicaConnection | null {
    const connection = this.#connection;
    this.#connection = null;
    this.#isFinished = true;
    this.#replicas.requestMemory.release(this);
    this.#buffered?.onBodyReleased();
    if (connection !== null) connection.user = null;
    this.#releaseReplica();
    return connection;
  }
}

const upstreamClosed: ProxyError = {
  status: 502,
  message: 'The service closed the connection without responding',
  suggestion: 'The request may have been processed. Check before you retry.',
};

const switchedToTls: ProxyError = {
  status: 503,
  message: 'The gateway has just detected that this service requires TLS',
  suggestion: 'The request was not processed. Send it again.',
  retryAfter: 0,
};
