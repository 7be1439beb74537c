import type {
  IncomingHttpHeaders,
  IncomingMessage,
  RequestListener,
  ServerResponse,
} from 'node:http';
import {
  constants,
  createServer,
  type Http2Server,
  Http2ServerRequest,
  Http2ServerResponse,
  type ServerHttp2Session,
  type ServerHttp2Stream,
} from 'node:http2';
import type { Readable, ReadableOptions } from 'node:stream';
import { TLSSocket } from 'node:tls';
import { MusterError } from '../../lib/errors.ts';
import { limits } from '../../lib/limits.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { Http2Requests, streamWindowBytes } from './http2-requests.ts';

interface Http2Options {
  readonly clock: Clock;
  readonly headBytesMax: number;
  /** A connection or a request on which nothing moves ends after this, ms; `keepOpen` lets a request off. */
  readonly idleMs: number;
}

/**
 * HTTP/2 on connections that have agreed on it: a browser needs one of them for all its live views,
 * where HTTP/1.1 ends at six. Load it with the first of them: it costs a node 6 MB.
 */
export class Http2Sessions {
  readonly #server: Http2Server;
  readonly #open = new Set<ServerHttp2Session>();
  readonly #requests: Http2Requests;

  constructor({ clock, headBytesMax, idleMs }: Http2Options, answer: RequestListener) {
    this.#requests = new Http2Requests(clock);
    const passOn = (request: Http2Request, response: unknown) => {
      // Its client has given it up, and who that was can no longer be told.
      if (!(request.socket instanceof TLSSocket)) return;
      request.setTimeout(idleMs, () => request.stream.close(constants.NGHTTP2_CANCEL));
      // They have all that is used of those of HTTP/1.1: Node made them for that.
      answer(request as unknown as IncomingMessage, response as ServerResponse);
    };
    this.#server = createServer({
      Http2ServerRequest: Http2Request,
      Http2ServerResponse: Http2Response,
      settings: {
        maxConcurrentStreams: limits.http2StreamsMax,
        maxHeaderListSize: headBytesMax,
        initialWindowSize: streamWindowBytes,
      },
    });
    this.#server.on('request', passOn).on('checkExpectation', passOn);
    // What is still under way on it may end; its next request makes a new connection.
    this.#server.setTimeout(idleMs, (session?: ServerHttp2Session) => session?.close());
  }

  /** Takes a connection on which nothing has been read yet. */
  accept(socket: TLSSocket): void {
    this.#server.once('session', (session) => {
      connections.set(session, socket);
      this.#open.add(session);
      session.once('close', () => this.#open.delete(session));
      this.#requests.watch(session, socket.remoteAddress ?? '');
    });
    this.#server.emit('connection', socket);
  }

  /** Lets the requests under way end, and each connection with its last one. */
  close(): void {
    for (const session of this.#open) session.close();
  }
}

/** By session. */
export const connections = new WeakMap<object, TLSSocket>();

/** A request of HTTP/2 in the words of HTTP/1.1, so that whoever answers needs to know only those. */
class Http2Request extends Http2ServerRequest {
  /**
   * The very connection. What Node would show instead looks like no TLS, as calls of this machine's user
   * do, once the client has given the request up. Undefined: it had done so before the request was read.
   */
  override readonly socket: TLSSocket;

  constructor(
    stream: ServerHttp2Stream,
    headers: IncomingHttpHeaders,
    options: ReadableOptions,
    rawHeaders: readonly string[],
  ) {
    const authority = headers[':authority'];
    // What a gateway would make of it (RFC 9113, 8.3.1).
    if (typeof authority === 'string') headers.host = authority;
    if (!stream.endAfterHeaders && headers['content-length'] === undefined) {
      headers['transfer-encoding'] = 'chunked';
    }
    super(stream, headers, options, withHost(rawHeaders, headers.host));
    // Who answers hears it from the request.
    stream.on('error', () => undefined);
    // See above.
    this.socket = connections.get(stream.session ?? stream) as TLSSocket;
    // Node would let half a body look like a whole one.
    this.once('aborted', () =>
      this.destroy(new MusterError('UNAVAILABLE', 'the client broke off')),
    );
  }

  /** As with HTTP/1.1 it ends what is still under way; here that is this request alone. */
  override _destroy(...[error, callback]: Parameters<Readable['_destroy']>): void {
    if (!this.complete) this.stream.close(constants.NGHTTP2_CANCEL);
    callback(this.listenerCount('error') === 0 ? null : error);
  }
}

class Http2Response extends Http2ServerResponse<Http2Request> {
  static {
    // Node declares it, but has it only for HTTP/1.1.
    Object.defineProperty(this.prototype, 'destroyed', {
      get(this: Http2Response) {
        return this.stream.destroyed;
      },
    });
  }

  /** Node would end it in a way that lets half an answer look like a whole one. */
  override destroy(): this {
    this.stream.close(constants.NGHTTP2_INTERNAL_ERROR);
    return this;
  }
}

function withHost(rawHeaders: readonly string[], host: string | undefined): string[] {
  const kept = host === undefined ? [] : ['host', host];
  for (let at = 0; at < rawHeaders.length; at += 2) {
    const [name = '', value = ''] = rawHeaders.slice(at, at + 2);
    if (!name.startsWith(':') && name !== 'host') kept.push(name, value);
  }
  return kept;
}
