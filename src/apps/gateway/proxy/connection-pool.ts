/** Upstream connections to replicas, and the keep-alive pool that reuses them. */

import type { Socket } from 'node:net';
import { TLSSocket } from 'node:tls';
import { MusterError } from '../../../lib/errors.ts';
import { closeOnError } from '../../../lib/net/close-on-error.ts';
import { startUnverifiedTls } from '../../../lib/net/unverified-tls.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Loopback, PlainStream, StreamHandlers } from '../../../lib/ports/network.ts';
import type { ServiceReplica } from '../model/routes.ts';

/** Connect timeout. It is short so that the request can be retried on another replica. */
const connectTimeoutMs = 2000;
/**
 * Idle timeout for pooled connections. It is below the five seconds after which most servers close
 * an idle connection.
 */
const idleMsMax = 4000;
/**
 * Idle timeout for tunnels through another gateway. It is longer, because reopening one takes a TLS
 * handshake.
 */
const idleTunnelMsMax = 60_000;
/** Maximum number of idle connections per replica. */
const idleConnectionsMax = 128;

/** A connection to one replica. It carries one request at a time. */
export class ReplicaConnection implements StreamHandlers {
  readonly replicaId: string;
  /** Whether the replica itself terminates TLS. */
  readonly isHttps: boolean;
  /** The underlying `node:net` socket, which can be spliced. Null for a native Bun socket. */
  readonly socket: Socket | null;
  /** The handlers of the exchange that is using the connection, or null while it is idle. */
  user: StreamHandlers | null = null;
  /** In monotonic ms. */
  idleSince = 0;
  isReused = false;
  #stream: PlainStream | null = null;

  /** @param socket A connected socket, or null if `open` will be called. */
  constructor(replicaId: string, socket: Socket | null, isHttps = false) {
    this.isHttps = isHttps;
    this.replicaId = replicaId;
    this.socket = socket;
    if (socket !== null) this.#stream = streamOver(socket, this);
  }

  async open(port: number, loopback: Loopback): Promise<void> {
    this.#stream = await loopback.stream(port, this);
  }

  get isOpen(): boolean {
    return this.#stream?.isOpen === true;
  }

  write(bytes: Uint8Array): boolean {
    return this.#stream?.write(bytes) ?? true;
  }

  pause(): void {
    this.#stream?.pause();
  }

  resume(): void {
    this.#stream?.resume();
  }

  destroy(): void {
    this.#stream?.destroy();
  }

  data(bytes: Buffer): void {
    // After unsolicited data, the connection cannot be trusted with another request.
    if (this.user === null) this.destroy();
    else this.user.data(bytes);
  }

  drained(): void {
    this.user?.drained();
  }

  closed(isClean: boolean): void {
    const { user } = this;
    this.user = null;
    user?.closed(isClean);
  }
}

function streamOver(socket: Socket, handlers: StreamHandlers): PlainStream {
  socket.on(
    'data',
    closeOnError(socket, (bytes) => handlers.data(bytes)),
  );
  socket.on('drain', () => handlers.drained());
  socket.on('error', () => {});
  socket.on('end', () => socket.end());
  socket.on('close', (hadError: boolean) => handlers.closed(!hadError));
  socket.resume();
  return {
    write: (bytes) => socket.write(bytes),
    pause: () => void socket.pause(),
    resume: () => void socket.resume(),
    destroy: () => void socket.destroy(),
    get isOpen() {
      return !socket.destroyed && socket.writable;
    },
  };
}

export interface ReplicaConnectionsDeps {
  readonly clock: Clock;
  readonly ownNodeId: string;
  readonly loopback: Loopback;
  /** Opens a tunnel to a remote replica through its node's gateway. Rejects if that fails. */
  openTunnel(replica: ServiceReplica, timeoutMs: number): Promise<Socket>;
  /** Called when nothing listens on the port of a local replica. */
  refused(replica: ServiceReplica): void;
}

/** A pool of keep-alive connections to replicas. */
export class ReplicaConnections {
  readonly #deps: ReplicaConnectionsDeps;
  /** Idle connections by replica id. The most recently used one is reused first. */
  readonly #idle = new Map<string, ReplicaConnection[]>();
  /** By replica id: the SNI name for a replica that serves HTTPS, or null if it serves plain HTTP. */
  readonly #tlsNames = new Map<string, string | null>();

  constructor(deps: ReplicaConnectionsDeps) {
    this.#deps = deps;
  }

  /**
   * Takes an open idle connection from the pool, if there is one.
   * @param idleMs Maximum idle time. The server may be about to close an older connection.
   */
  takeIdle(replica: ServiceReplica, idleMs: number): ReplicaConnection | undefined {
    const idle = this.#idle.get(replica.id);
    const now = this.#deps.clock.now();
    for (let pooled = idle?.pop(); pooled !== undefined; pooled = idle?.pop()) {
      if (!pooled.isOpen) continue;
      if (now - pooled.idleSince <= idleMs) {
        pooled.isReused = true;
        return pooled;
      }
      pooled.destroy();
    }
    return undefined;
  }

  /** False until the replica has sent a valid response without TLS. */
  servesPlainHttp({ id }: ServiceReplica): boolean {
    return this.#tlsNames.get(id) === null;
  }

  /** Records that the replica serves plain HTTP, unless it is known to serve HTTPS. */
  confirmProtocol({ id }: ServiceReplica): void {
    if (!this.#tlsNames.has(id)) this.#tlsNames.set(id, null);
  }

  /**
   * Tries a TLS handshake with a replica that did not understand plain HTTP. If it succeeds, later
   * connections use TLS. Never rejects.
   * @param host The host that the client requested, possibly with a port.
   */
  async detectTls(replica: ServiceReplica, host: string): Promise<boolean> {
    const name = host.replace(/\.?(?::\d+)?$/, '');
    const socket = await this.#openTls(replica, name).catch(() => null);
    socket?.destroy();
    if (socket !== null) this.#tlsNames.set(replica.id, name);
    return socket !== null;
  }

  async #openTls(replica: ServiceReplica, name: string): Promise<Socket> {
    const secured = startUnverifiedTls(await this.openSocket(replica), name);
    return await opened(secured, 'secureConnect', connectTimeoutMs);
  }

  /**
   * Opens a new connection for HTTP/1.1 requests. Rejects if the replica is unreachable.
   * @param needsSocket Whether the result must have a `socket`.
   */
  async open(replica: ServiceReplica, needsSocket = false): Promise<ReplicaConnection> {
    const tlsName = this.#tlsNames.get(replica.id);
    if (tlsName)
      return new ReplicaConnection(replica.id, await this.#openTls(replica, tlsName), true);
    if (needsSocket || replica.node_id !== this.#deps.ownNodeId) {
      return new ReplicaConnection(replica.id, await this.openSocket(replica));
    }
    const connection = new ReplicaConnection(replica.id, null);
    const { clock, loopback } = this.#deps;
    const { promise: timedOut, reject } = Promise.withResolvers<never>();
    // Apply a timeout, because a server with a full accept queue neither accepts nor refuses
    // connections.
    const cancel = clock.after(connectTimeoutMs, () => reject(new Error('connection timed out')));
    try {
      const connecting = connection.open(replica.port, loopback);
      connecting.catch(() => {});
      await Promise.race([connecting, timedOut]);
    } catch (error) {
      if (isRefusal(error)) this.#deps.refused(replica);
      throw error;
    } finally {
      cancel();
    }
    return connection;
  }

  /** Opens a `node:net` socket to the replica's port, without TLS to the replica itself. */
  async openSocket(replica: ServiceReplica, client?: string): Promise<Socket> {
    const { ownNodeId, openTunnel, refused } = this.#deps;
    if (replica.node_id !== ownNodeId) return await openTunnel(replica, connectTimeoutMs);
    try {
      return await this.#openLocal(replica, client);
    } catch (error) {
      if (isRefusal(error)) refused(replica);
      throw error;
    }
  }

  /** Whether a local replica accepts a connection. A failure does not count as a refused client. */
  async accepts(replica: ServiceReplica): Promise<boolean> {
    const socket = await this.#openLocal(replica).catch(() => null);
    socket?.destroy();
    return socket !== null;
  }

  async #openLocal({ port }: ServiceReplica, client?: string): Promise<Socket> {
    const socket = await this.#deps.loopback.socket(port, client);
    return socket.connecting ? await opened(socket, 'connect', connectTimeoutMs) : socket;
  }

  release(connection: ReplicaConnection): void {
    connection.user = null;
    connection.idleSince = this.#deps.clock.now();
    const idle = this.#idle.get(connection.replicaId);
    if (idle === undefined) this.#idle.set(connection.replicaId, [connection]);
    else if (idle.length < idleConnectionsMax) idle.push(connection);
    else connection.destroy();
  }

  /**
   * Closes idle connections that have expired or whose replica is gone. Returns how many remain.
   */
  sweep(isRouted: (replicaId: string) => boolean): number {
    const now = this.#deps.clock.now();
    let count = 0;
    for (const replicaId of this.#tlsNames.keys())
      if (!isRouted(replicaId)) this.#tlsNames.delete(replicaId);
    for (const [replicaId, idle] of this.#idle) {
      const isTunnel = idle[0]?.socket instanceof TLSSocket && !idle[0].isHttps;
      const idleMs = isTunnel ? idleTunnelMsMax : idleMsMax;
      const isFresh = (it: ReplicaConnection) =>
        it.isOpen && now - it.idleSince <= idleMs && isRouted(replicaId);
      const pooled = idle.filter(isFresh);
      for (const old of idle) if (!pooled.includes(old)) old.destroy();
      if (pooled.length === 0) this.#idle.delete(replicaId);
      else this.#idle.set(replicaId, pooled);
      count += pooled.length;
    }
    return count;
  }
}

function isRefusal(error: unknown): boolean {
  if (error instanceof MusterError) return error.reason?.code === 'not_listening';
  return error instanceof Error && 'code' in error && error.code === 'ECONNREFUSED';
}

/** Resolves when the socket emits `event`. Rejects on error, close or timeout. */
export async function opened<Kind extends Socket>(
  socket: Kind,
  event: 'connect' | 'secureConnect',
  timeoutMs: number,
): Promise<Kind> {
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  const onTimeout = () => socket.destroy(new Error('connection timed out'));
  const failed = (error?: unknown) => reject(error instanceof Error ? error : new Error('closed'));
  socket.setTimeout(timeoutMs, onTimeout);
  socket.once(event, resolve).once('error', failed).once('close', failed);
  try {
    await promise;
  } finally {
    socket.setTimeout(0);
    socket.off('timeout', onTimeout).off(event, resolve).off('close', failed);
    // An error before the caller adds its own listener must not crash the process.
    socket.on('error', () => {}).off('error', failed);
  }
  return socket;
}
