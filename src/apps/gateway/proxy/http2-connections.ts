/**
 * The server side of HTTP/2 client connections. Requests are translated to HTTP/1.1 for the
 * upstream, except for gRPC calls.
 */

import {
  constants,
  createServer,
  type Http2Server,
  type IncomingHttpHeaders,
  type ServerHttp2Session,
  type ServerHttp2Stream,
} from 'node:http2';
import type { TLSSocket } from 'node:tls';
import { closeOnError } from '../../../lib/net/close-on-error.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { Http2Requests, streamWindowBytes } from '../../../platform/http/http2-requests.ts';
import { platformLimits } from '../../../platform/limits.ts';
import { gatewayLimits } from '../limits.ts';
import { BodyReader } from '../model/body-reader.ts';
import { fieldOf, HeadError, type ResponseHead, readRequest, tooLarge } from '../model/http1.ts';
import { headersOf, lastChunkWith } from '../model/upstream-request.ts';
import type { AccessRecord } from './access-log.ts';
import type { AdmittedRequest, ConnectionContext } from './connection-context.ts';
import { type ProxyError, proxyErrorOf, renderProxyError } from './error-response.ts';
import type { Downstream, InterimResponse, Upstream } from './exchange.ts';
import { Grpc, type RawHeaders } from './grpc.ts';

/**
 * Serves connections that negotiated HTTP/2. Import this module lazily, because loading
 * `node:http2` increases the gateway's memory usage.
 */
export class Http2Connections {
  readonly #gateway: ConnectionContext;
  readonly #server: Http2Server;
  readonly #sessions = new Set<ServerHttp2Session>();
  readonly #requests: Http2Requests;

  constructor(gateway: ConnectionContext, clock: Clock) {
    this.#gateway = gateway;
    this.#requests = new Http2Requests(clock);
    this.#server = createServer({
      settings: {
        maxConcurrentStreams: platformLimits.http2StreamsMax,
        // Above this size the connection is closed. Smaller oversized heads get status 431.
        maxHeaderListSize: 4 * gatewayLimits.gatewayHeadBytesMax,
        initialWindowSize: streamWindowBytes,
      },
    });
    this.#server.setTimeout(gatewayLimits.gatewayIdleMsMax, (session?: ServerHttp2Session) => {
      session?.close();
    });
  }

  accept(socket: TLSSocket, address: string): void {
    if (socket.destroyed) return;
    this.#server.once('session', (session) => {
      this.#sessions.add(session);
      const grpc = new Grpc(this.#gateway);
      session.once('close', () => {
        this.#sessions.delete(session);
        grpc.close();
      });
      session.on('error', () => {});
      this.#requests.watch(session, address);
      session.on('stream', (stream, headers, _, rawHeaders) =>
        this.#begin(stream, headers, { address, grpc, rawHeaders }),
      );
    });
    this.#server.emit('connection', socket);
  }

  /** Closes each connection gracefully, after its in-flight requests. */
  retire(): void {
    for (const session of this.#sessions) session.close();
  }

  #begin(
    stream: ServerHttp2Stream,
    headers: IncomingHttpHeaders,
    {
      address,
      grpc,
      rawHeaders,
    }: { readonly address: string; readonly grpc: Grpc; readonly rawHeaders: RawHeaders },
  ): void {
    if (stream.destroyed) return;
    stream.on('error', () => {});
    const text = requestText(headers, stream.endAfterHeaders);
    const accept = headers.accept ?? '';
    const request = text.length > gatewayLimits.gatewayHeadBytesMax ? tooLarge : readRequest(text);
    if (request instanceof HeadError)
      return respondWithError(stream, proxyErrorOf(request), 'GET', accept);
    const result: ReturnType<ConnectionContext['admit']> = this.#gateway.admit(
      { request, peerAddress: address, isTls: true },
      { abortResponse: () => abort(stream, result.accessRecord) },
    );
    stream.once('close', () => this.#gateway.finishAccessRecord(result.accessRecord));
    if ('response' in result) {
      result.accessRecord.status = result.response.status;
      respondWithError(stream, result.response, request.method, accept);
    } else if (/^application\/grpc(?:$|[+;])/.test(headers['content-type'] ?? '')) {
      void grpc.proxy(stream, { ...result, rawHeaders });
    } else new Http2Exchange(this.#gateway, stream, result).start();
  }
}

/** One HTTP/2 stream, proxied upstream as an HTTP/1.1 request. */
class Http2Exchange implements Downstream {
  readonly #stream: ServerHttp2Stream;
  readonly #target: AdmittedRequest;
  readonly #exchange: Upstream;
  #responseTrailers = '';
  /** The bytes of the response body that are still to come, or Infinity if its length is unknown. */
  #remainingBytes = Number.POSITIVE_INFINITY;

  constructor(gateway: ConnectionContext, stream: ServerHttp2Stream, target: AdmittedRequest) {
    this.#stream = stream;
    this.#target = target;
    this.#exchange = gateway.upstreamFor(target, this);
    stream.on('drain', () => this.#exchange.resume());
    stream.once('close', () => this.#exchange.abort());
  }

  start(): void {
    if (this.#target.request.framing.kind !== 'none') this.#sendBody();
    this.#exchange.start();
  }

  #sendBody(): void {
    const { framing } = this.#target.request;
    const isChunked = framing.kind === 'chunked';
    const body = new BodyReader(framing);
    const forward = closeOnError(this.#stream, (chunk) => {
      if (chunk.length === 0) return;
      // Abort if the body exceeds Content-Length, because the upstream would parse the excess as
      // another request.
      if (!isChunked && body.read(chunk, 0) !== chunk.length) return this.abortResponse();
      const size = `${chunk.length.toString(16)}\r\n`;
      const framed = isChunked ? Buffer.concat([Buffer.from(size), chunk, lineEnd]) : chunk;
      if (!this.#exchange.write(framed)) this.#stream.pause();
    });
    let trailerLines = '';
    this.#stream.on('data', forward);
    this.#stream.once('trailers', (trailers: IncomingHttpHeaders) => {
      trailerLines = fieldLinesOf(trailers);
    });
    this.#stream.once('end', () => {
      // An aborted stream also emits 'end'.
      if (this.#stream.aborted) return;
      if (isChunked) {
        // The strict parser validates the trailers, as it does those of an HTTP/1.1 client.
        const lastChunk = Buffer.from(lastChunkWith(trailerLines), 'latin1');
        if (body.read(lastChunk, 0) !== lastChunk.length) return this.abortResponse();
        this.#exchange.write(lastChunk);
      } else if (!body.isDone) return this.abortResponse();
      this.#exchange.complete();
    });
  }

  drained(): void {
    this.#stream.resume();
  }

  onInterimResponse({ status, lines }: InterimResponse): void {
    if (!this.#stream.destroyed && !this.#stream.headersSent) {
      this.#stream.additionalHeaders({ ':status': status, ...headersOf(lines) });
    }
  }

  onResponseHead({ status, lines, framing }: ResponseHead): 'plain' {
    const stream = this.#stream;
    this.#target.accessRecord.status = status;
    if (stream.destroyed) return 'plain';
    if (framing.kind === 'length') this.#remainingBytes = framing.bytes;
    const waitForTrailers = framing.kind === 'chunked';
    if (waitForTrailers)
      stream.once('wantTrailers', () => stream.sendTrailers(headersOf(this.#responseTrailers)));
    stream.respond({ ':status': status, ...headersOf(lines) }, { waitForTrailers });
    return 'plain';
  }

  flushHead(): void {
    // `respond` has already sent the headers.
  }

  onResponseData(bytes: Uint8Array): boolean {
    this.#target.accessRecord.bytes += bytes.length;
    this.#remainingBytes -= bytes.length;
    if (this.#stream.destroyed) return true;
    if (this.#remainingBytes > 0) return this.#stream.write(bytes);
    // Ending the stream with its last data saves a frame, and with it a system call.
    this.#stream.end(bytes);
    return true;
  }

  onResponseEnd(trailerLines: string): void {
    // HTTP/2 forbids hop-by-hop fields, also in trailers.
    this.#responseTrailers = trailerLines.replace(
      /\r\n(?:keep-alive|te|http2-settings):[^\r]*/gi,
      '',
    );
    if (!this.#stream.writableEnded) this.#stream.end();
  }

  onUpgrade(): void {
    this.abortResponse();
  }

  sendError(error: ProxyError): void {
    this.#target.accessRecord.status = error.status;
    const { method, lines } = this.#target.request;
    respondWithError(this.#stream, error, method, fieldOf(lines, 'accept'));
  }

  abortResponse(): void {
    abort(this.#stream, this.#target.accessRecord);
  }
}

function abort(stream: ServerHttp2Stream, record: AccessRecord): void {
  record.isAborted = true;
  stream.close(constants.NGHTTP2_INTERNAL_ERROR);
}

const lineEnd = Buffer.from('\r\n');

/** Serialises the request as HTTP/1.1, so that one parser validates all requests. */
function requestText(headers: IncomingHttpHeaders, isEnd: boolean): string {
  const { ':method': method, ':path': path, ':authority': authority = headers.host } = headers;
  const text = `${method} ${path} HTTP/1.1\r\nhost: ${authority ?? ''}${fieldLinesOf(headers)}`;
  const isChunked = !isEnd && headers['content-length'] === undefined;
  return isChunked ? `${text}\r\ntransfer-encoding: chunked` : text;
}

function fieldLinesOf(headers: IncomingHttpHeaders): string {
  let lines = '';
  for (const [name, value] of Object.entries(headers)) {
    if (name.startsWith(':') || name === 'host' || value === undefined) continue;
    if (!Array.isArray(value)) lines += `\r\n${name}: ${value}`;
    else for (const each of value) lines += `\r\n${name}: ${each}`;
  }
  return lines;
}

/** Sends an error response, unless the response has already started. */
function respondWithError(
  stream: ServerHttp2Stream,
  error: ProxyError,
  method: string,
  accept: string,
): void {
  if (stream.destroyed || stream.headersSent) return;
  const { status, fields, body } = renderProxyError(error, accept);
  stream.respond({ ':status': status, ...fields });
  stream.end(method === 'HEAD' ? undefined : body);
}
