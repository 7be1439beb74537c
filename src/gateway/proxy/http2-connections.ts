import {
  constants,
  createServer,
  type Http2Server,
  type IncomingHttpHeaders,
  type ServerHttp2Session,
  type ServerHttp2Stream,
} from 'node:http2';
import type { TLSSocket } from 'node:tls';
import { limits } from '../../lib/limits.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { Http2Requests, streamWindowBytes } from '../../platform/http/http2-requests.ts';
import { BodyReader } from '../model/body-reader.ts';
import {
  type AnswerHead,
  fieldOf,
  HeadProblem,
  type RequestHead,
  readRequest,
  tooLarge,
} from '../model/http1.ts';
import { serviceOfHost } from '../model/routes.ts';
import { forReplica, headersOf } from '../model/upstream-request.ts';
import type { AccessRecord } from './access-log.ts';
import { type Refusal, refusalAnswer, refusalOf } from './error-response.ts';
import { type Asker, Exchange } from './exchange.ts';
import type { Gateway } from './gateway.ts';
import { Grpc } from './grpc.ts';

/** HTTP/2 on connections that have agreed on it. Load it with the first of them: it takes memory. */
export class Http2Connections {
  readonly #gateway: Gateway;
  readonly #server: Http2Server;
  readonly #sessions = new Set<ServerHttp2Session>();
  readonly #requests: Http2Requests;

  constructor(gateway: Gateway, clock: Clock) {
    this.#gateway = gateway;
    this.#requests = new Http2Requests(clock);
    this.#server = createServer({
      settings: {
        maxConcurrentStreams: limits.http2StreamsMax,
        // Past it the connection is cut; before, who sends too much is told so.
        maxHeaderListSize: 4 * limits.gatewayHeadBytesMax,
        initialWindowSize: streamWindowBytes,
      },
    });
    this.#server.setTimeout(limits.gatewayIdleMsMax, (session?: ServerHttp2Session) => {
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
      session.on('stream', (stream, headers) => this.#begin(stream, headers, { address, grpc }));
    });
    this.#server.emit('connection', socket);
  }

  /** Each connection ends with the requests that are under way on it. */
  retire(): void {
    for (const session of this.#sessions) session.close();
  }

  #begin(
    stream: ServerHttp2Stream,
    headers: IncomingHttpHeaders,
    { address, grpc }: { readonly address: string; readonly grpc: Grpc },
  ): void {
    if (stream.destroyed) return;
    stream.on('error', () => {});
    const text = requestText(headers, stream.endAfterHeaders);
    const accept = headers.accept ?? '';
    const request = text.length > limits.gatewayHeadBytesMax ? tooLarge : readRequest(text);
    if (request instanceof HeadProblem) return refuse(stream, refusalOf(request), 'GET', accept);
    const visit = this.#gateway.visited(serviceOfHost(request.host), request, address);
    stream.once('close', () => this.#gateway.left(visit));
    if (visit.service === null) {
      visit.status = 404;
      refuse(stream, this.#gateway.whyNotFound(request.host), request.method, accept);
    } else if (/^application\/grpc(?:$|[+;])/.test(headers['content-type'] ?? '')) {
      void grpc.pass(stream, { service: visit.service, request, visit, address });
    } else {
      const about = { service: visit.service, request, visit, address };
      new Http2Connection(this.#gateway, stream, about).start();
    }
  }
}

export interface Http2Request {
  readonly service: string;
  readonly request: RequestHead;
  readonly visit: AccessRecord;
  readonly address: string;
}

/** One request, in the words of HTTP/1.1 towards its replica. */
class Http2Connection implements Asker {
  readonly #stream: ServerHttp2Stream;
  readonly #about: Http2Request;
  readonly #exchange: Exchange;

  constructor(gateway: Gateway, stream: ServerHttp2Stream, about: Http2Request) {
    this.#stream = stream;
    this.#about = about;
    const { service, request, address } = about;
    const text = forReplica(request, { address });
    this.#exchange = new Exchange(gateway.replicas, { service, request, text }, this);
    stream.on('drain', () => this.#exchange.resume());
    stream.once('close', () => this.#exchange.abort());
  }

  start(): void {
    if (this.#about.request.framing.kind !== 'none') this.#sendBody();
    this.#exchange.start();
  }

  #sendBody(): void {
    const { framing } = this.#about.request;
    const isChunked = framing.kind === 'chunked';
    const body = new BodyReader(framing);
    this.#stream.on('data', (piece: Buffer) => {
      if (piece.length === 0) return;
      // Bytes beyond the length would be the next request to the replica.
      if (!isChunked && body.read(piece, 0) !== piece.length) return this.cut();
      const size = `${piece.length.toString(16)}\r\n`;
      const framed = isChunked ? Buffer.concat([Buffer.from(size), piece, lineEnd]) : piece;
      if (!this.#exchange.write(framed)) this.#stream.pause();
    });
    this.#stream.once('end', () => {
      // That is said also of a body that was broken off.
      if (this.#stream.aborted) return;
      if (isChunked) this.#exchange.write(lastChunk);
      else if (!body.isDone) return this.cut();
      this.#exchange.complete();
    });
  }

  drained(): void {
    this.#stream.resume();
  }

  informed({ status, lines }: AnswerHead): void {
    if (status !== 100 && !this.#stream.headersSent) {
      this.#stream.additionalHeaders({ ':status': status, ...headersOf(lines) });
    }
  }

  answered({ status, lines }: AnswerHead): 'plain' {
    this.#about.visit.status = status;
    if (!this.#stream.destroyed) this.#stream.respond({ ':status': status, ...headersOf(lines) });
    return 'plain';
  }

  piece(bytes: Uint8Array): boolean {
    this.#about.visit.bytes += bytes.length;
    return this.#stream.destroyed || this.#stream.write(bytes);
  }

  ended(): void {
    this.#stream.end();
  }

  upgraded(): void {
    this.cut();
  }

  refused(refusal: Refusal): void {
    this.#about.visit.status = refusal.status;
    const { method, lines } = this.#about.request;
    refuse(this.#stream, refusal, method, fieldOf(lines, 'accept'));
  }

  cut(): void {
    this.#about.visit.isCut = true;
    this.#stream.close(constants.NGHTTP2_INTERNAL_ERROR);
  }
}

const lineEnd = Buffer.from('\r\n');
const lastChunk = Buffer.from('0\r\n\r\n');

/** The request as a client of HTTP/1.1 would write it, so that there is one place that judges requests. */
function requestText(headers: IncomingHttpHeaders, isEnd: boolean): string {
  const { ':method': method, ':path': path, ':authority': authority = headers.host } = headers;
  let text = `${method} ${path} HTTP/1.1\r\nhost: ${authority ?? ''}`;
  for (const [name, value] of Object.entries(headers)) {
    if (name.startsWith(':') || name === 'host' || value === undefined) continue;
    for (const each of [value].flat()) text += `\r\n${name}: ${each}`;
  }
  const isChunked = !isEnd && headers['content-length'] === undefined;
  return isChunked ? `${text}\r\ntransfer-encoding: chunked` : text;
}

/** Tells why there is no answer. */
function refuse(stream: ServerHttp2Stream, refusal: Refusal, method: string, accept: string): void {
  if (stream.destroyed || stream.headersSent) return;
  const { status, fields, body } = refusalAnswer(refusal, accept);
  stream.respond({ ':status': status, ...fields });
  stream.end(method === 'HEAD' ? undefined : body);
}
