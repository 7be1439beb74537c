import type { Socket } from 'node:net';
import { TLSSocket } from 'node:tls';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Loopback, PlainStream, StreamHandlers } from '../../lib/ports/network.ts';
import type { ServiceReplica } from '../model/routes.ts';

/** Reaching a replica must be done by then: another one may be nearer. */
const connectMs = 2000;
/** How long a connection without a request is kept: most servers close theirs after five seconds. */
const idleMsMax = 4000;
/** The same of one through another gateway, which costs a handshake. */
const idleTunnelMsMax = 60_000;
/** For each replica. */
const idleConnectionsMax = 128;

/** To one replica, for one request after the other. */
export class ReplicaConnection implements StreamHandlers {
  readonly replicaId: string;
  /** Over a socket of Node, which can be handed on; null: it is one of the runtime. */
  readonly socket: Socket | null;
  /** Who has it now. */
  user: StreamHandlers | null = null;
  /** Monotonic ms. */
  idleSince = 0;
  isUsedAgain = false;
  #stream: PlainStream | null = null;

  /** @param socket open already */
  constructor(replicaId: string, socket: Socket | null) {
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
    // A server that speaks without being asked cannot be trusted with the next request.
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
  socket.on('data', (bytes: Buffer) => handlers.data(bytes));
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
  /** Opens a way to a replica on another node, through the gateway there. Rejects when there is none. */
  openTunnel(replica: ServiceReplica, timeoutMs: number): Promise<Socket>;
}

/** Connections to replicas, kept for the next request. */
export class ReplicaConnections {
  readonly #deps: ReplicaConnectionsDeps;
  /** By replica; the one used last comes first. */
  readonly #idle = new Map<string, ReplicaConnection[]>();

  constructor(deps: ReplicaConnectionsDeps) {
    this.#deps = deps;
  }

  /** One that is open already. @param idleMs how long it may have waited: its server may be closing it */
  takeIdle(replica: ServiceReplica, idleMs: number): ReplicaConnection | undefined {
    const idle = this.#idle.get(replica.id);
    const now = this.#deps.clock.now();
    for (let kept = idle?.pop(); kept !== undefined; kept = idle?.pop()) {
      if (!kept.isOpen) continue;
      if (now - kept.idleSince <= idleMs) {
        kept.isUsedAgain = true;
        return kept;
      }
      kept.destroy();
    }
    return undefined;
  }

  /** Rejects when the replica cannot be reached. */
  async open(replica: ServiceReplica): Promise<ReplicaConnection> {
    if (replica.node_id !== this.#deps.ownNodeId) {
      return new ReplicaConnection(replica.id, await this.openSocket(replica));
    }
    const connection = new ReplicaConnection(replica.id, null);
    const { clock, loopback } = this.#deps;
    const { promise: isLate, reject } = Promise.withResolvers<never>();
    // A server that is overrun takes no connections, and refuses none.
    const cancel = clock.after(connectMs, () => reject(new Error('no answer in time')));
    try {
      const connecting = connection.open(replica.port, loopback);
      connecting.catch(() => {});
      await Promise.race([connecting, isLate]);
    } finally {
      cancel();
    }
    return connection;
  }

  /** The same as a socket of Node, for what is no exchange of requests. */
  async openSocket(replica: ServiceReplica): Promise<Socket> {
    const { ownNodeId, loopback, openTunnel } = this.#deps;
    if (replica.node_id !== ownNodeId) return await openTunnel(replica, connectMs);
    const socket = loopback.socket(replica.port);
    return socket.connecting ? await opened(socket, 'connect', connectMs) : socket;
  }

  giveBack(connection: ReplicaConnection): void {
    connection.user = null;
    connection.idleSince = this.#deps.clock.now();
    const idle = this.#idle.get(connection.replicaId);
    if (idle === undefined) this.#idle.set(connection.replicaId, [connection]);
    else if (idle.length < idleConnectionsMax) idle.push(connection);
    else connection.destroy();
  }

  /** Closes what nobody used for long, and all to replicas that are no more. Returns how many are left. */
  sweep(isRouted: (replicaId: string) => boolean): number {
    const now = this.#deps.clock.now();
    let count = 0;
    for (const [replicaId, idle] of this.#idle) {
      const idleMs = idle[0]?.socket instanceof TLSSocket ? idleTunnelMsMax : idleMsMax;
      const isFresh = (it: ReplicaConnection) =>
        it.isOpen && now - it.idleSince <= idleMs && isRouted(replicaId);
      const kept = idle.filter(isFresh);
      for (const old of idle) if (!kept.includes(old)) old.destroy();
      if (kept.length === 0) this.#idle.delete(replicaId);
      else this.#idle.set(replicaId, kept);
      count += kept.length;
    }
    return count;
  }
}

/** Resolves once the socket has told that it is open. */
export async function opened<Kind extends Socket>(
  socket: Kind,
  event: 'connect' | 'secureConnect',
  timeoutMs: number,
): Promise<Kind> {
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  const late = () => socket.destroy(new Error('no answer in time'));
  const failed = (error?: unknown) => reject(error instanceof Error ? error : new Error('closed'));
  socket.setTimeout(timeoutMs, late);
  socket.once(event, resolve).once('error', failed).once('close', failed);
  try {
    await promise;
  } finally {
    socket.setTimeout(0);
    socket.off('timeout', late).off(event, resolve).off('close', failed);
    // An error that comes between this and the next listener must not end the process.
    socket.on('error', () => {}).off('error', failed);
  }
  return socket;
}
