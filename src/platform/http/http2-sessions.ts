/**
 * HTTP/2 support for the API server. Adapts HTTP/2 requests and responses to the HTTP/1.1
 * interfaces.
 */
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
import type { Clock } from '../../lib/ports/clock.ts';
import { platformLimits } from '../limits.ts';
import { Http2Requests, streamWindowBytes } from './http2-requests.ts';

interface Http2Options {
  readonly clock: Clock;
  readonly headBytesMax: number;
  /** Idle timeout for connections and requests. `disableIdleTimeout` disables it for one request. */
  readonly idleMs: number;
}

/**
 * Serves connections that negotiated HTTP/2. A browser can then run all its live views on one
 * connection, whereas HTTP/1.1 limits it to six. Import this module lazily, because it costs 6 MB
 * of memory.
 */
export class Http2Sessions {
  readonly #server: Http2Server;
  readonly #open = new Set<ServerHttp2Session>();
  readonly #requests: Http2Requests;

  constructor({ clock, headBytesMax, idleMs }: Http2Options, listener: RequestListener) {
    this.#requests = new Http2Requests(clock);
    const dispatch = (request: Http2Request, response: unknown) => {
      // Drop a request without a socket: the client has already cancelled it, so its connection can
      // no longer be identified.
      if (!(request.socket instanceof TLSSocket)) return;
      request.setTimeout(idleMs, () => request.stream.close(constants.NGHTTP2_CANCEL));
      // The HTTP/2 compatibility API provides every HTTP/1.1 member that the app uses.
      listener(request as unknown as IncomingMessage, response as ServerResponse);
    };
    this.#server = createServer({
      Http2ServerRequest: Http2Request,
      Http2ServerResponse: Http2Response,
      settings: {
        maxConcurrentStreams: platformLimits.http2StreamsMax,
        maxHeaderListSize: headBytesMax,
        initialWindowSize: streamWindowBytes,
      },
    });
    this.#server.on('request', dispatch).on('checkExpectation', dispatch);
    // Close idle connections gracefully, so that requests in progress can finish. The client opens
    // a new connection for its next request.
    this.#server.setTimeout(idleMs, (session?: ServerHttp2Session) => session?.close());
  }

  /** Takes over a connection. No data may have been read from it yet. */
  accept(socket: TLSSocket): void {
    this.#server.once('session', (session) => {
      connections.set(session, socket);
      this.#open.add(session);
      session.once('close', () => this.#open.delete(session));
      this.#requests.watch(session, socket.remoteAddress ?? '');
    });
    this.#server.emit('connection', socket);
  }

  /** Closes each connection gracefully, after its requests have finished. */
  close(): void {
    for (const session of this.#open) session.close();
  }
}

/** The TLS socket of each HTTP/2 session. */
export const connections = new WeakMap<object, TLSSocket>();

/**
 * An HTTP/2 request that looks like an HTTP/1.1 request, so that handlers need not distinguish
 * them.
 */
class Http2Request extends Http2ServerRequest {
  /**
   * The underlying TLS socket. Node.js exposes a proxy that stops looking like TLS once the client
   * cancels the request, so the request would be mistaken for one on the trusted local socket.
   * Undefined if the client cancelled before the request was read.
   */
  override readonly socket: TLSSocket;

  constructor(
    stream: ServerHttp2Stream,
    headers: IncomingHttpHeaders,
    options: ReadableOptions,
    rawHeaders: readonly string[],
  ) {
    const authority = headers[':authority'];
    // Translate the headers as an intermediary would for HTTP/1.1 (RFC 9113, 8.3.1).
    if (typeof authority === 'string') headers.host = authority;
    if (!stream.endAfterHeaders && headers['content-length'] === undefined) {
      headers['transfer-encoding'] = 'chunked';
    }
    super(stream, headers, options, withHost(rawHeaders, headers.host));
    // Ignore errors on the stream, because handlers receive them from the request object.
    stream.on('error', () => undefined);
    // May be undefined, as described on `socket`. `Http2Sessions` drops such requests.
    this.socket = connections.get(stream.session ?? stream) as TLSSocket;
    // Fail an aborted request with an error. Node.js would otherwise make a truncated body look
    // complete.
    this.once('aborted', () =>
      this.destroy(new MusterError('UNAVAILABLE', 'the client aborted the request')),
    );
  }

  /** Aborts an incomplete request as in HTTP/1.1, but resets only this stream. */
  override _destroy(...[error, callback]: Parameters<Readable['_destroy']>): void {
    if (!this.complete) this.stream.close(constants.NGHTTP2_CANCEL);
    callback(this.listenerCount('error') === 0 ? null : error);
  }
}

class Http2Response extends Http2ServerResponse<Http2Request> {
  static {
    // Node.js declares `destroyed`, but implements it only for HTTP/1.1.
    Object.defineProperty(this.prototype, 'destroyed', {
      get(this: Http2Response) {
        return this.stream.destroyed;
      },
    });
  }

  /** Resets the stream with an error. The default would make a truncated response look complete. */
  override destroy(): this {
    this.stream.close(constants.NGHTTP2_INTERNAL_ERROR);
    return this;
  }
}

function withHost(rawHeaders: readonly string[], host: string | undefined): string[] {
  const converted = host === undefined ? [] : ['host', host];
  for (let at = 0; at < rawHeaders.length; at += 2) {
    const [name = '', value = ''] = rawHeaders.slice(at, at + 2);
    if (!name.startsWith(':') && name !== 'host') converted.push(name, value);
  }
  return converted;
}
