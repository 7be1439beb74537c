/**
 * Forwards the datagrams of published UDP ports to replicas.
 *
 * Each client address and port is a session with its own socket to one replica. The gateway sends a client
 * nothing but that replica's replies. All sessions with a remote replica share one tunnel, so a new
 * client costs no TLS handshake.
 */

import { createSocket, type Socket as UdpSocket } from 'node:dgram';
import type { Socket } from 'node:net';
import { sendTo } from '../../../execution/network/datagram-sockets.ts';
import { addressGroup } from '../../../lib/fair-share.ts';
import { servesAddress, socketAddressOf } from '../../../lib/net/listen-address.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Flow, FlowHandlers, Loopback } from '../../../lib/ports/network.ts';
import { gatewayLimits } from '../limits.ts';
import type { ServiceReplica } from '../model/routes.ts';
import { type UdpSession, UdpSessions } from '../model/udp-sessions.ts';
import { DatagramTunnel } from './datagram-tunnel.ts';
import type { LoadBalancer } from './load-balancer.ts';
import type { Tunnels } from './tunnels.ts';

const tunnelKind = 'udp';
const bindRetryMs = 1000;
const sweepMs = 10_000;
/** Sockets that are being opened, and bytes that wait for each. Datagrams beyond these limits are dropped. */
const openingMax = 256;
const waitingBytesMax = 64 << 10;

interface Session extends UdpSession, Flow {
  readonly replicaId: string;
}

interface UdpProxyDeps {
  readonly clock: Clock;
  readonly ownNodeId: string;
  readonly replicas: LoadBalancer;
  readonly loopback: Pick<Loopback, 'datagrams'>;
  readonly tunnels: Pick<Tunnels, 'open'>;
}

/** The tunnel to a remote replica, with the handlers of its sessions by number. */
interface Outgoing {
  readonly tunnel: DatagramTunnel;
  readonly flows: Map<number, FlowHandlers>;
}

export class UdpProxy {
  readonly #deps: UdpProxyDeps;
  readonly #clients = new UdpSessions<Session>(gatewayLimits.udpSessionsMax);
  /** The sessions of other gateways' clients. */
  readonly #tunnelled = new UdpSessions<Session>(gatewayLimits.udpSessionsMax);
  /** By replica id. */
  readonly #outgoing = new Map<string, Outgoing>();
  readonly #incoming = new Set<DatagramTunnel>();
  #lastNumber = 0;
  #openingCount = 0;
  #cancelSweep: (() => void) | null = null;
  virtualIp: string | undefined;

  constructor(deps: UdpProxyDeps) {
    this.#deps = deps;
  }

  /** Starts to bind a socket for the route with this key. The caller closes it. */
  listen(address: string, port: number, routeKey: string): UdpSocket {
    const socket = this.#bind(address, port, routeKey);
    const { virtualIp } = this;
    if (virtualIp === undefined || !['0.0.0.0', '::'].includes(address)) return socket;
    // A wildcard socket replies from the node's own address, which a client of the virtual IP would ignore.
    // The second socket can be bound only once the node holds that address.
    let close = () => {};
    const bindSecond = () => {
      const second = this.#bind(virtualIp, port, routeKey);
      const retry = () => {
        close();
        close = this.#deps.clock.after(bindRetryMs, bindSecond);
      };
      second.once('error', retry).once('listening', () => second.off('error', retry));
      close = () => void second.off('error', retry).close();
    };
    return socket.once('listening', bindSecond).once('close', () => close());
  }

  #bind(host: string, port: number, routeKey: string): UdpSocket {
    const address = socketAddressOf(host);
    const socket = createSocket({ type: address.includes(':') ? 'udp6' : 'udp4', reusePort: true });
    const prefix = this.#nextNumber();
    const choose = () => this.#deps.replicas.choose(routeKey, []);
    return socket
      .on('error', () => undefined)
      .on('message', (bytes, client) => {
        if (!servesAddress(host, client.address)) return;
        const key = `${prefix} ${client.address} ${client.port}`;
        const source = addressGroup(client.address);
        this.#forward(
          this.#clients,
          { key, source, client: client.address },
          bytes,
          choose,
          (reply) => sendTo(socket, client, reply),
        );
      })
      .bind({ address, port });
  }

  /** See `DatagramTargets`. The target is the id of a local replica. */
  acceptTunnel(kind: string, replicaId: string): ((socket: Socket) => void) | undefined {
    const find = () => this.#deps.replicas.localReplica(replicaId);
    if (kind !== tunnelKind || find() === undefined) return undefined;
    return (socket) => {
      const prefix = this.#nextNumber();
      const tunnel: DatagramTunnel = new DatagramTunnel(this.#deps.clock, {
        received: (number, bytes) =>
          this.#forward(
            this.#tunnelled,
            { key: `${prefix} ${number}`, source: String(prefix) },
            bytes,
            find,
            (reply) => tunnel.send(number, reply),
          ),
        closed: () => this.#incoming.delete(tunnel),
      });
      this.#incoming.add(tunnel.accept(socket));
    };
  }

  /** Ends the sessions that are idle or whose replica is no longer routed. */
  sweep(): void {
    const { clock, replicas } = this.#deps;
    const oldestMs = clock.now() - gatewayLimits.udpIdleMsMax;
    for (const sessions of [this.#clients, this.#tunnelled])
      sessions.removeWhere(
        ({ lastMs, replicaId }) => lastMs < oldestMs || !replicas.isRouted(replicaId),
      );
  }

  close(): void {
    this.#cancelSweep?.();
    for (const sessions of [this.#clients, this.#tunnelled]) sessions.removeWhere(() => true);
    for (const { tunnel } of this.#outgoing.values()) tunnel.close();
    for (const tunnel of this.#incoming) tunnel.close();
  }

  #forward(
    sessions: UdpSessions<Session>,
    {
      key,
      source,
      client,
    }: { readonly key: string; readonly source: string; readonly client?: string },
    bytes: Buffer,
    choose: () => ServiceReplica | undefined,
    reply: (bytes: Buffer) => void,
  ): void {
    const { clock, replicas, ownNodeId } = this.#deps;
    const known = sessions.touch(key, clock.now());
    if (known) return known.send(bytes);
    const replica = this.#openingCount < openingMax ? choose() : undefined;
    if (replica === undefined) return;
    const handlers: FlowHandlers = {
      received(received) {
        session.hasReply = true;
        reply(received);
      },
      failed() {
        replicas.markUnreachable(replica.id);
        sessions.remove(key, session);
      },
    };
    const flow =
      replica.node_id === ownNodeId
        ? this.#openLocal(replica, handlers, client)
        : this.#openRemote(replica, handlers);
    replicas.acquire(replica.id);
    const session: Session = {
      source,
      replicaId: replica.id,
      lastMs: clock.now(),
      hasReply: false,
      send: (sent) => flow.send(sent),
      close() {
        replicas.release(replica.id);
        flow.close();
      },
    };
    sessions.add(key, session);
    this.#sweepLater();
    session.send(bytes);
  }

  #openLocal({ port }: ServiceReplica, handlers: FlowHandlers, client?: string): Flow {
    let flow: Flow | undefined;
    let isClosed = false;
    const waiting: Uint8Array[] = [];
    let waitingBytes = 0;
    this.#openingCount += 1;
    void this.#deps.loopback
      .datagrams(port, handlers, client)
      .then(
        (opened) => {
          flow = opened;
          for (const bytes of waiting.splice(0)) opened.send(bytes);
          if (isClosed) opened.close();
        },
        () => handlers.failed(),
      )
      .finally(() => (this.#openingCount -= 1));
    return {
      send(bytes) {
        if (flow) return flow.send(bytes);
        // Add a fixed overhead, so that empty datagrams also count towards the limit.
        waitingBytes += bytes.length + 64;
        if (waiting.length === 0 || waitingBytes <= waitingBytesMax) waiting.push(bytes);
      },
      close() {
        isClosed = true;
        flow?.close();
      },
    };
  }

  #openRemote(replica: ServiceReplica, handlers: FlowHandlers): Flow {
    const { tunnel, flows } = this.#outgoing.get(replica.id) ?? this.#connect(replica);
    const number = this.#nextNumber();
    flows.set(number, handlers);
    return { send: (bytes) => tunnel.send(number, bytes), close: () => flows.delete(number) };
  }

  #connect(replica: ServiceReplica): Outgoing {
    const flows = new Map<number, FlowHandlers>();
    const tunnel = new DatagramTunnel(this.#deps.clock, {
      received: (number, bytes) => flows.get(number)?.received(bytes),
      closed: () => {
        this.#outgoing.delete(replica.id);
        for (const flow of flows.values()) flow.failed();
      },
    }).connect(this.#deps.tunnels, { ...replica, id: `${tunnelKind} ${replica.id}` });
    const outgoing = { tunnel, flows };
    this.#outgoing.set(replica.id, outgoing);
    return outgoing;
  }

  #nextNumber(): number {
    this.#lastNumber = (this.#lastNumber % 0xffff_ffff) + 1;
    return this.#lastNumber;
  }

  #sweepLater(): void {
    this.#cancelSweep ??= this.#deps.clock.after(sweepMs, () => {
      this.#cancelSweep = null;
      this.sweep();
      if (this.#clients.size + this.#tunnelled.size > 0) this.#sweepLater();
    });
  }
}
