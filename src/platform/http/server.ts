/** The API server's listeners: HTTPS (HTTP/1.1 and HTTP/2) and the local Unix socket. */

import type { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { chmod, rm } from 'node:fs/promises';
import {
  createServer,
  type Server as HttpServer,
  type IncomingMessage,
  type ServerResponse,
  STATUS_CODES,
} from 'node:http';
import { createServer as createSocketServer, type Server, type Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { TLSSocket, type Server as TlsServer } from 'node:tls';
import type { TlsCredentials } from '../../domain/cluster/credentials.ts';
import { isNamedPipe } from '../../lib/data-directory.ts';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { tcpOptions } from '../../lib/keepalive.ts';
import { listenOn } from '../../lib/net/listen-address.ts';
import { ConnectionLimit, createTlsServer, tlsServerOptions } from '../../lib/net/listeners.ts';
import { lookUp } from '../../lib/pick.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log } from '../../lib/ports/log.ts';
import type { ChannelAcceptor } from '../../lib/ports/network.ts';
import type { ConsoleFiles } from '../../lib/ports/process.ts';
import { platformLimits } from '../limits.ts';
import type { App } from './app-types.ts';
import { failure } from './envelope.ts';
import type { Http2Sessions } from './http2-sessions.ts';
import { oneAtATime } from './pipelining.ts';
import type { ClusterAuthorities } from './public-routes.ts';
import type { ServerTiming } from './server-timing.ts';
import { isWebSocket, routeUpgrade } from './upgrade.ts';

const keepAliveMs = 60_000;
const headBytesMax = 16 << 10;
/** During shutdown, idle connections are closed at this interval. */
const closeIdleMs = 20;

/** The part of the app that handles requests. */
export type RequestRouter = Pick<App, 'routing'>;

/** An app and its lifetime. */
export interface ServedApp {
  /** Creates the app. Called once, unless it fails. */
  makeApp(): Promise<RequestRouter>;
  /** Aborted to end long polls and streams, when the server stops or no longer serves the app. */
  readonly stopping: AbortController;
  /** Releases the app's resources. */
  close(): Promise<void>;
}

/** Protocols other than HTTP on the HTTPS port. */
export interface OtherProtocols {
  /** Their ALPN names. */
  readonly names: readonly string[];
  /** Authenticates and serves a connection. Returns false if the server must close it. */
  accept(socket: TLSSocket): boolean;
}

interface ServerDeps extends ServedApp {
  /** Defers `makeApp` until the first request, which saves memory on nodes that receive none. */
  readonly isLazy: boolean;
  readonly clock: Clock;
  readonly host: string;
  /** 0 selects a free port. */
  readonly port: number;
  readonly socketPath: string;
  readonly credentials: TlsCredentials;
  readonly timing: ServerTiming;
  readonly otherProtocols?: OtherProtocols;
}

/** Serves one app to the network over TLS and to the node's owner on a Unix socket. */
export class ApiServer {
  readonly #deps: ServerDeps;
  /** All accepted TCP and Unix sockets. */
  readonly #sockets = new Set<Socket>();
  /** The sockets that can carry requests. For TLS, this is after the handshake. */
  readonly #established = new Set<Socket>();
  #app: Promise<RequestRouter> | null = null;
  /** The app that `serveInstead` has put in place of `#app`. */
  #replacement: { readonly served: ServedApp; readonly router: RequestRouter } | null = null;
  #held: Promise<void> | null = null;
  /** Passes each connection to `#http1` or `#http2`, depending on ALPN. */
  #tls: TlsServer | null = null;
  /** The SNI names for which a separate certificate has been installed. */
  readonly #sniNames = new Set<string>();
  /**
   * The HTTP/1.1 server. It receives connections from `#tls`, and listens on the Unix socket
   * itself.
   */
  #http1: HttpServer | null = null;
  /** Listens on the named pipe that replaces the Unix socket on Windows. */
  #pipe: Server | null = null;
  #http2: Http2Sessions | null = null;
  #stopped: Promise<void> | null = null;
  /** May be replaced before `start`, when an opening controller renews its own certificate. */
  #credentials: TlsCredentials;

  constructor(deps: ServerDeps) {
    this.#deps = deps;
    this.#credentials = deps.credentials;
  }

  /** The HTTPS port, or 0 if the server is not listening. */
  get port(): number {
    const address = this.#tls?.address();
    return typeof address === 'object' && address !== null ? address.port : 0;
  }

  /** Starts listening. Rejects with UNAVAILABLE if an address cannot be bound. */
  async start(): Promise<void> {
    const { isLazy, host, port, socketPath, timing, clock } = this.#deps;
    if (!isLazy) await this.#ready();
    const credentials = this.#credentials;
    const listener = oneAtATime(this.#handleRequest);
    this.#http1 = createServer(http1OptionsOf(timing), listener);
    this.#http1.on('checkExpectation', listener);
    this.#http1.on('clientError', createBadRequestHandler(clock));
    this.#http1.on('upgrade', (request: IncomingMessage, socket: Duplex, head: Buffer) =>
      this.#withApp(socket, (app) => routeUpgrade(app, request, socket, head)),
    );
    this.#http1.on('connection', (socket: Socket) => track(this.#established, socket));
    this.#http1.setTimeout(timing.idleMs);
    this.#tls = createTlsServer({
      clock,
      credentials,
      // Browsers have no client certificate. If a client presents one, `Peers` verifies it.
      requiresCertificate: false,
      handshakeMs: timing.headMs,
      ALPNProtocols: ['h2', 'http/1.1', ...(this.#deps.otherProtocols?.names ?? [])],
      accept: (socket) => this.#accept(socket),
    });
    this.#installSniCertificates(credentials);
    try {
      await this.#listenLocally(this.#http1, socketPath);
      await this.#listen(this.#tls, { host, port });
    } catch (error) {
      await this.stop();
      throw toMusterError(error);
    }
  }

  readonly #handleRequest = (request: IncomingMessage, response: ServerResponse): void =>
    this.#withApp(response, (app) => app.routing(request, response));

  #accept(socket: TLSSocket): boolean {
    if (this.#stopped !== null) return false;
    const { otherProtocols } = this.#deps;
    if (otherProtocols && this.#usesOtherProtocol(socket)) {
      track(this.#established, socket);
      return otherProtocols.accept(socket);
    }
    if (socket.alpnProtocol === 'h2') {
      track(this.#established, socket);
      this.#serveHttp2(socket).catch(() => void socket.destroy());
    } else {
      this.#http1?.emit('connection', socket);
    }
    return true;
  }

  #usesOtherProtocol(socket: Socket): boolean {
    const protocol = socket instanceof TLSSocket && socket.alpnProtocol;
    return this.#deps.otherProtocols?.names.includes(protocol || '') ?? false;
  }

  async #serveHttp2(socket: TLSSocket): Promise<void> {
    const { Http2Sessions } = await import('./http2-sessions.ts');
    if (this.#stopped !== null) return void socket.destroy();
    const { clock, timing } = this.#deps;
    const options = { clock, headBytesMax, idleMs: timing.idleMs };
    this.#http2 ??= new Http2Sessions(options, this.#handleRequest);
    this.#http2.accept(socket);
  }

  /**
   * Serves new requests with another app, or with the original one again if `served` is null. Open
   * connections stay open, but the streams of a replaced replacement end.
   */
  async serveInstead(served: ServedApp | null): Promise<void> {
    const next = served && { served, router: await served.makeApp() };
    const previous = this.#replacement?.served;
    this.#replacement = next;
    previous?.stopping.abort(replacedError());
    await previous?.close();
  }

  /** Makes new requests wait until `change` has ended, because it replaces the app that will serve them. */
  async holdRequestsDuring(change: () => Promise<void>): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#held = promise;
    try {
      await change();
    } finally {
      this.#held = null;
      resolve();
    }
  }

  #ready(): Promise<RequestRouter> {
    if (this.#held) return this.#held.then(() => this.#ready());
    if (this.#replacement) return Promise.resolve(this.#replacement.router);
    this.#app ??= this.#deps.makeApp().catch((error: unknown) => {
      // Loading modules fails when file descriptors run out, so retry on the next request.
      this.#app = null;
      throw error;
    });
    return this.#app;
  }

  /**
   * Calls `use` once the app is ready. If the app cannot be created, which is an internal error,
   * the client is disconnected without a response.
   */
  #withApp(client: ServerResponse | Duplex, use: (app: RequestRouter) => void): void {
    void this.#ready()
      .then(use)
      .catch((error: unknown) => void client.destroy(toMusterError(error)));
  }

  /**
   * Uses new TLS credentials for new connections. Existing connections stay open, unless their
   * client certificate is no longer trusted.
   */
  replaceCredentials(
    credentials: TlsCredentials,
    isTrusted: (certificate: X509Certificate) => boolean,
  ): void {
    this.#credentials = credentials;
    this.#tls?.setSecureContext(tlsServerOptions(credentials));
    this.#installSniCertificates(credentials);
    for (const socket of this.#established) {
      const certificate = socket instanceof TLSSocket ? socket.getPeerX509Certificate() : undefined;
      if (certificate && !isTrusted(certificate)) socket.destroy();
    }
  }

  #installSniCertificates({ named, ...credentials }: TlsCredentials): void {
    for (const name of named?.names ?? []) this.#sniNames.add(name);
    // An SNI context cannot be removed, so names that are no longer listed are updated too.
    for (const name of this.#sniNames)
      this.#tls?.addContext(name, tlsServerOptions({ ...credentials, ...named }));
  }

  /** Resolves when the server has fully stopped. Idempotent, and safe to call before `start`. */
  stop(): Promise<void> {
    this.#stopped ??= this.#stop();
    return this.#stopped;
  }

  async #stop(): Promise<void> {
    for (const app of [this.#deps, this.#replacement?.served]) app?.stopping.abort(shutdownError());
    const servers = [this.#tls, this.#http1, this.#pipe].filter((server) => server !== null);
    // Close connections that have never sent a byte, because `closeIdleConnections` skips them.
    for (const socket of this.#established) if (socket.bytesRead === 0) socket.destroy();
    // Connections with other protocols, such as control links, never become idle.
    for (const socket of this.#established) if (this.#usesOtherProtocol(socket)) socket.destroy();
    const stopClosing = this.#closeIdle();
    const stopTimer = this.#deps.clock.after(this.#deps.timing.stopMs, () => {
      for (const socket of this.#sockets) socket.destroy();
    });
    await Promise.all(servers.filter(({ listening }) => listening).map(closed));
    stopClosing();
    stopTimer();
    await this.#app?.catch(() => null);
    await this.serveInstead(null);
    await this.#deps.close();
  }

  /** Closes connections as they become idle. Returns a function that stops doing so. */
  #closeIdle(): () => void {
    let stopTimer = () => {};
    const close = () => {
      this.#http1?.closeIdleConnections();
      stopTimer = this.#deps.clock.after(closeIdleMs, close);
    };
    close();
    this.#http2?.close();
    return () => stopTimer();
  }

  async #listenLocally(http1: HttpServer, path: string): Promise<void> {
    if (isNamedPipe(path)) {
      // The runtime's HTTP server cannot listen on a named pipe. Windows lets only the pipe's owner and
      // administrators write to it.
      this.#pipe = createSocketServer((socket) => http1.emit('connection', socket));
      return await this.#listen(this.#pipe, { path });
    }
    // Remove a stale socket. The lock on the data directory guarantees that no daemon is using it.
    await rm(path, { force: true });
    await this.#listen(http1, { path });
    await chmod(path, 0o600);
  }

  async #listen(
    server: Server,
    address: { readonly host: string; readonly port: number } | { readonly path: string },
  ): Promise<void> {
    const open = new ConnectionLimit(platformLimits.httpConnectionsMax);
    server.on('connection', (socket: Socket) => {
      track(this.#sockets, socket);
      open.add(socket);
    });
    if ('host' in address) listenOn(server, address);
    else server.listen(address);
    await once(server, 'listening');
  }
}

function http1OptionsOf({ headMs, checkMs }: ServerTiming) {
  return {
    ...tcpOptions,
    keepAliveTimeout: keepAliveMs,
    headersTimeout: headMs,
    // Uploads may take hours. `BodyDeadline` limits ordinary bodies.
    requestTimeout: 0,
    connectionsCheckingInterval: checkMs,
    maxHeaderSize: headBytesMax,
    // The app checks the Host header itself, so that the error has the usual JSON envelope.
    requireHostHeader: false,
    // Upgrade only to WebSocket. A request to upgrade to another protocol may be ignored, so it is
    // served as an ordinary request.
    shouldUpgradeCallback: isWebSocket,
  } as const;
}

/** The abort reason for requests that are interrupted by shutdown. */
function shutdownError(): MusterError {
  return new MusterError('UNAVAILABLE', 'this node is stopping', {
    suggestion: 'try again in a few seconds',
  });
}

function replacedError(): MusterError {
  return new MusterError('UNAVAILABLE', 'this controller is no longer the leader', {
    suggestion: 'try again in a few seconds',
  });
}

function track(sockets: Set<Socket>, socket: Socket): void {
  sockets.add(socket);
  socket.once('close', () => sockets.delete(socket));
}

async function closed(server: Server): Promise<void> {
  const { promise, resolve } = Promise.withResolvers<void>();
  server.close(() => resolve());
  await promise;
}

type ErrorResponse = readonly [status: number, error: MusterError];

const tooSlow: ErrorResponse = [
  408,
  new MusterError('TIMEOUT', 'the request did not arrive in time', {
    suggestion: 'check the network and send the request again',
  }),
];
const tooLong: ErrorResponse = [
  431,
  new MusterError('PAYLOAD_TOO_LARGE', 'the headers of the request are too large'),
];
const malformed: ErrorResponse = [
  400,
  new MusterError('INVALID_ARGUMENT', 'malformed HTTP request'),
];

const errorResponses: Readonly<Record<string, ErrorResponse>> = {
  ERR_HTTP_REQUEST_TIMEOUT: tooSlow,
  HPE_HEADER_OVERFLOW: tooLong,
  HPE_CHUNK_EXTENSIONS_OVERFLOW: tooLong,
};

/** How long to discard input after an error response. Closing at once could lose the response. */
const lingerMs = 1000;

/**
 * Returns a handler for HTTP parse errors and timeouts. It responds and then closes the connection,
 * because the start of the next request can no longer be found.
 */
function createBadRequestHandler(clock: Clock) {
  return (error: Error & { readonly code?: string }, socket: Duplex): void => {
    // The error response has already been sent.
    if (socket.writableEnded) return;
    if (error.code === 'ECONNRESET' || !socket.writable) {
      socket.destroy();
      return;
    }
    const [status, meaning] = lookUp(errorResponses, error.code) ?? malformed;
    const body = JSON.stringify(failure(clock, 'none', meaning));
    socket.end(
      [
        `HTTP/1.1 ${status} ${STATUS_CODES[status]}`,
        'connection: close',
        'content-type: application/json; charset=utf-8',
        `content-length: ${Buffer.byteLength(body)}`,
        'x-content-type-options: nosniff',
        '',
        body,
      ].join('\r\n'),
    );
    const stopTimer = clock.after(lingerMs, () => socket.destroy());
    socket.once('close', stopTimer);
  };
}

/** The addresses, credentials and dependencies of an API server. */
export interface ApiServerOptions {
  /** Whether successful reads are logged too, at debug level. Default: false. */
  readonly logsReads?: boolean;
  readonly clock: Clock;
  readonly log: Log;
  readonly host: string;
  /** 0 selects a free port. */
  readonly port: number;
  /** `<MUSTER_HOME>/muster.sock`. */
  readonly socketPath: string;
  /** Returns this node's current certificate and key. */
  credentials(): TlsCredentials;
  /** Returns the cluster CAs that this node knows. */
  authorities(): ClusterAuthorities;
  readonly console: ConsoleFiles;
  readonly channels: ChannelAcceptor;
  /** Returns the `host:port` of each controller's API server. Default: none. */
  readonly controllerAddresses?: (() => readonly string[]) | undefined;
  /** Defaults to `serverTiming`. */
  readonly timing?: ServerTiming;
}
