import type { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { chmod, chown, rm } from 'node:fs/promises';
import {
  createServer,
  type Server as HttpServer,
  type IncomingMessage,
  type ServerResponse,
  STATUS_CODES,
} from 'node:http';
import { createServer as createSocketServer, type Server, type Socket } from 'node:net';
import { networkInterfaces } from 'node:os';
import type { Duplex } from 'node:stream';
import { createServer as createTlsServer, TLSSocket, type Server as TlsServer } from 'node:tls';
import type { TlsCredentials } from '../../cluster/identity/ports.ts';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { addressGroup, FairShare } from '../../lib/fair-share.ts';
import { limits } from '../../lib/limits.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log } from '../../lib/ports/log.ts';
import type { ChannelAcceptor } from '../../lib/ports/network.ts';
import type { ConsoleFiles } from '../../lib/ports/process.ts';
import { tlsServerOptions } from '../../lib/tls-options.ts';
import type { App } from './app-types.ts';
import { isOfGroup } from './authenticate.ts';
import { failure } from './envelope.ts';
import type { Http2Sessions } from './http2-sessions.ts';
import { oneAtATime } from './pipelining.ts';
import type { ClusterAuthorities } from './public-routes.ts';
import { isWebSocket, routeUpgrade } from './upgrade.ts';

const keepAliveMs = 60_000;
const headBytesMax = 16 << 10;
/** How often connections that have become idle are closed meanwhile. */
const closeIdleMs = 20;

/** Answers whatever is asked. */
export type Answering = Pick<App, 'routing'>;

interface ServerDeps {
  /** Makes what answers requests: once, at the start. */
  makeApp(): Promise<Answering>;
  /** Makes it when the first request comes instead: until then a node does without its memory. */
  readonly isLazy: boolean;
  readonly clock: Clock;
  readonly host: string;
  /** 0: any free one. */
  readonly port: number;
  readonly socketPath: string;
  readonly group?: GroupSocket | undefined;
  readonly credentials: TlsCredentials;
  readonly timing: ServerTiming;
  /** Ends long polls and followed streams. */
  readonly stopping: AbortController;
  /** Lets go of what the app holds. */
  close(): Promise<void>;
}

/** One app for everybody over TLS, and for the user of this machine on a Unix socket. */
export class ApiServer {
  readonly #deps: ServerDeps;
  /** Every connection, as TCP and the kernel see it. */
  readonly #sockets = new Set<Socket>();
  /** Those that may carry requests: over TLS, once it is agreed upon. */
  readonly #speaking = new Set<Socket>();
  #app: Promise<Answering> | null = null;
  /** Hands its connections to the two below, as they have agreed. */
  #tls: TlsServer | null = null;
  /** For which another certificate was shown. */
  readonly #names = new Set<string>();
  /** Listens on the Unix socket itself. */
  #http1: HttpServer | null = null;
  /** Listens for members of the group. */
  #group: Server | null = null;
  #http2: Http2Sessions | null = null;
  #stopped: Promise<void> | null = null;

  constructor(deps: ServerDeps) {
    this.#deps = deps;
  }

  /** The port that HTTPS listens on; 0 before it does. */
  get port(): number {
    const address = this.#tls?.address();
    return typeof address === 'object' && address !== null ? address.port : 0;
  }

  /** Rejects with UNAVAILABLE when an address cannot be had. */
  async start(): Promise<void> {
    const { isLazy, host, port, socketPath, credentials, timing, clock } = this.#deps;
    if (!isLazy) await this.#ready();
    const answer = oneAtATime(this.#answer);
    this.#http1 = createServer(http1OptionsOf(timing), answer);
    this.#http1.on('checkExpectation', answer);
    this.#http1.on('clientError', createBadRequestHandler(clock));
    this.#http1.on('upgrade', (request: IncomingMessage, socket: Duplex, head: Buffer) =>
      this.#withApp(socket, (app) => routeUpgrade(app, request, socket, head)),
    );
    this.#http1.on('connection', (socket: Socket) => keep(this.#speaking, socket));
    this.#http1.setTimeout(timing.idleMs);
    this.#tls = createTlsServer({
      ...tcpOptions,
      ...tlsServerOptions(credentials),
      requestCert: true,
      // Browsers have no certificate; whoever shows one is judged by it.
      rejectUnauthorized: false,
      handshakeTimeout: timing.headMs,
      ALPNProtocols: ['h2', 'http/1.1'],
    });
    this.#showNamed(credentials);
    this.#tls.on('secureConnection', (socket) => this.#accept(socket));
    this.#tls.on('tlsClientError', (_error, socket) => void socket.destroy());
    try {
      // An earlier daemon may have left its socket; that it runs no more, the lock of the home says.
      await rm(socketPath, { force: true });
      await this.#listen(this.#http1, { path: socketPath });
      await chmod(socketPath, 0o600);
      if (this.#deps.group) await this.#listenToGroup(this.#deps.group);
      const isWide = host === '0.0.0.0' && hasIPv6();
      if (isWide) this.#tls.on('connection', refuseRouted);
      await this.#listen(this.#tls, { host: isWide ? '::' : host, port });
    } catch (error) {
      await this.stop();
      throw toMusterError(error);
    }
  }

  readonly #answer = (request: IncomingMessage, response: ServerResponse): void =>
    this.#withApp(response, (app) => app.routing(request, response));

  #accept(socket: TLSSocket): void {
    if (this.#stopped !== null) {
      socket.destroy();
    } else if (socket.alpnProtocol === 'h2') {
      keep(this.#speaking, socket);
      this.#speakHttp2(socket).catch(() => void socket.destroy());
    } else {
      this.#http1?.emit('connection', socket);
    }
  }

  async #speakHttp2(socket: TLSSocket): Promise<void> {
    const { Http2Sessions } = await import('./http2-sessions.ts');
    if (this.#stopped !== null) return void socket.destroy();
    const { clock, timing } = this.#deps;
    const options = { clock, headBytesMax, idleMs: timing.idleMs };
    this.#http2 ??= new Http2Sessions(options, this.#answer);
    this.#http2.accept(socket);
  }

  #ready(): Promise<Answering> {
    this.#app ??= this.#deps.makeApp().catch((error: unknown) => {
      // Without a file descriptor left nothing can be loaded: the next request may do better.
      this.#app = null;
      throw error;
    });
    return this.#app;
  }

  /** Who asks hears nothing when there is no app: that is a mistake of the program. */
  #withApp(asker: ServerResponse | Duplex, use: (app: Answering) => void): void {
    void this.#ready()
      .then(use)
      .catch((error: unknown) => void asker.destroy(toMusterError(error)));
  }

  /**
   * The credentials are others now: new connections get them. Open ones stay, but for those of nodes whose
   * certificate counts no more.
   */
  replaceCredentials(
    credentials: TlsCredentials,
    isTrusted: (certificate: X509Certificate) => boolean,
  ): void {
    this.#tls?.setSecureContext(tlsServerOptions(credentials));
    this.#showNamed(credentials);
    for (const socket of this.#speaking) {
      const certificate = socket instanceof TLSSocket ? socket.getPeerX509Certificate() : undefined;
      if (certificate && !isTrusted(certificate)) socket.destroy();
    }
  }

  #showNamed({ named, ...credentials }: TlsCredentials): void {
    for (const name of named?.names ?? []) this.#names.add(name);
    const context = tlsServerOptions({ ...credentials, ...named });
    // A name cannot be taken out again: later it gets what all others get.
    for (const name of this.#names) this.#tls?.addContext(name, context);
  }

  /** Resolves when nothing runs any more. Idempotent; legal before start. */
  stop(): Promise<void> {
    this.#stopped ??= this.#stop();
    return this.#stopped;
  }

  async #stop(): Promise<void> {
    this.#deps.stopping.abort(nodeStops());
    const servers = [this.#tls, this.#http1, this.#group].filter((server) => server !== null);
    // The server does not count as idle what never sent a byte.
    for (const socket of this.#speaking) if (socket.bytesRead === 0) socket.destroy();
    const stopClosing = this.#closeIdle();
    const stopTimer = this.#deps.clock.after(this.#deps.timing.stopMs, () => {
      for (const socket of this.#sockets) socket.destroy();
    });
    await Promise.all(servers.filter(({ listening }) => listening).map(closed));
    stopClosing();
    stopTimer();
    await this.#app?.catch(() => null);
    await this.#deps.close();
  }

  /** Closes connections as they become idle. Returns how to stop that. */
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

  async #listenToGroup({ path, gid, nodeId }: GroupSocket): Promise<void> {
    await rm(path, { force: true });
    this.#group = createSocketServer((socket) => {
      isOfGroup(socket, nodeId);
      this.#http1?.emit('connection', socket);
    });
    await this.#listen(this.#group, { path });
    await chown(path, process.getuid?.() ?? 0, gid);
    await chmod(path, 0o660);
  }

  async #listen(
    server: Server,
    address: { readonly host: string; readonly port: number } | { readonly path: string },
  ): Promise<void> {
    const open = new FairShare<Socket>(limits.httpConnectionsMax);
    server.on('connection', (socket: Socket) => {
      keep(this.#sockets, socket);
      socket.once('close', () => open.giveBack(socket));
      const excess = open.take(addressGroup(socket.remoteAddress ?? ''), socket);
      for (const surplus of excess) surplus.destroy();
    });
    server.listen(address);
    await once(server, 'listening');
  }
}

function hasIPv6(): boolean {
  return Object.values(networkInterfaces()).some((all) =>
    all?.some(({ family }) => family === 'IPv6'),
  );
}

/**
 * Who listens on all addresses of IPv4 is behind the one of their home. So are those of IPv6 that mean
 * something only there; the others can be reached from everywhere, and nobody has asked for that.
 */
function refuseRouted(socket: Socket): void {
  if (/^[23][\da-f]{3}:/i.test(socket.localAddress ?? '')) socket.destroy();
}

/** For every connection, whatever is spoken on it. */
const tcpOptions = { noDelay: true, keepAlive: true, keepAliveInitialDelay: 30_000 } as const;

function http1OptionsOf({ headMs, checkMs }: ServerTiming) {
  return {
    ...tcpOptions,
    keepAliveTimeout: keepAliveMs,
    headersTimeout: headMs,
    // Uploads may take hours; ordinary bodies have a deadline of their own.
    requestTimeout: 0,
    connectionsCheckingInterval: checkMs,
    maxHeaderSize: headBytesMax,
    // Answered by the app, as an error like any other.
    requireHostHeader: false,
    // Others ask for protocols that they can do without: they get an ordinary answer.
    shouldUpgradeCallback: isWebSocket,
  } as const;
}

/** What ends because of it is told so. */
function nodeStops(): MusterError {
  return new MusterError('UNAVAILABLE', 'this node is stopping', {
    suggestion: 'try again in a few seconds',
  });
}

function keep(sockets: Set<Socket>, socket: Socket): void {
  sockets.add(socket);
  socket.once('close', () => sockets.delete(socket));
}

async function closed(server: Server): Promise<void> {
  const { promise, resolve } = Promise.withResolvers<void>();
  server.close(() => resolve());
  await promise;
}

type Answer = readonly [status: number, error: MusterError];

const tooSlow: Answer = [
  408,
  new MusterError('TIMEOUT', 'the request did not arrive in time', {
    suggestion: 'check the network and send it again',
  }),
];
const tooLong: Answer = [
  431,
  new MusterError('PAYLOAD_TOO_LARGE', 'the headers of the request are too large'),
];
const malformed: Answer = [
  400,
  new MusterError('INVALID_ARGUMENT', 'this is no valid HTTP request'),
];

const answers: Readonly<Record<string, Answer>> = {
  ERR_HTTP_REQUEST_TIMEOUT: tooSlow,
  HPE_HEADER_OVERFLOW: tooLong,
  HPE_CHUNK_EXTENSIONS_OVERFLOW: tooLong,
};

/** How long what is still sent is thrown away: a connection closed at once would lose the answer. */
const lingerMs = 1000;

/** Answers what never became a request, and closes: after bytes that mean nothing, none can be trusted. */
function createBadRequestHandler(clock: Clock) {
  return (error: Error & { readonly code?: string }, socket: Duplex): void => {
    // More of the same, after the answer.
    if (socket.writableEnded) return;
    if (error.code === 'ECONNRESET' || !socket.writable) {
      socket.destroy();
      return;
    }
    const [status, meaning] = answers[error.code ?? ''] ?? malformed;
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

/** Where members of a group of the system may submit work without being root. */
export interface GroupSocket {
  readonly path: string;
  readonly gid: number;
  /** Of this node. */
  readonly nodeId: string;
}

/** Where the door is and what it shows of itself. */
export interface ApiServerOptions {
  readonly clock: Clock;
  readonly log: Log;
  readonly host: string;
  /** 0: any free one. */
  readonly port: number;
  /** `<MUSTER_HOME>/muster.sock`. */
  readonly socketPath: string;
  readonly group?: GroupSocket | undefined;
  /** The certificate of this node, as it is now. */
  credentials(): TlsCredentials;
  /** The CAs of the cluster, as this node knows them. */
  authorities(): ClusterAuthorities;
  readonly console: ConsoleFiles;
  readonly channels: ChannelAcceptor;
  /** Default `doorTiming`. */
  readonly timing?: ServerTiming;
}

/** How patient a door is. All in ms. */
export interface ServerTiming {
  /** For the head of a request, and for a TLS handshake. */
  readonly headMs: number;
  /** For the body of an ordinary request; uploads and streams may take hours. */
  readonly bodyMs: number;
  /** A connection on which nothing moves is closed after this; streams are let off. */
  readonly idleMs: number;
  /** How often the first two are looked at. */
  readonly checkMs: number;
  /** How long requests under way may take to end when the door stops. */
  readonly stopMs: number;
}

export const serverTiming: ServerTiming = {
  headMs: 10_000,
  bodyMs: 30_000,
  idleMs: 120_000,
  checkMs: 5000,
  stopMs: 2000,
};
