/** Carries SFTP between sshfs on one node and sftp-server on another. */
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { succeeds } from '../../../lib/errors.ts';
import { spliceThrough } from '../../../lib/net/splice.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { pause } from '../../../lib/system/clock.ts';
import { SftpRelay } from '../model/sftp-relay.ts';
import {
  isRevoked,
  type ShareExport,
  type ShareInstruction,
  type ShareMount,
} from '../model/share-tunnels.ts';
import { shareTunnelKind, type Tunnels } from './tunnels.ts';

/** How long a ticket is valid. The launch may first have to copy an image. */
const ticketMs = 300_000;
const dialMsMax = 10_000;
/** More than all the reads that sshfs can have under way. */
const unreadBytesMax = 32 << 20;
/** Keep-alive probes would close a tunnel in a short outage, so they begin only after this silence. */
const silenceMsMax = 600_000;

interface ShareProxyDeps {
  readonly clock: Clock;
  readonly tunnels: Pick<Tunnels, 'open'>;
  socketPathOf(name: string): string;
  /** Keeps a retired gateway running until the socket has closed. */
  trackConnection(socket: Socket): void;
}

interface Export {
  readonly permit: ShareExport;
  readonly server: Promise<Socket | undefined>;
  readonly cancelExpiry: () => void;
  tunnel?: Socket;
}

export class ShareProxy {
  readonly #deps: ShareProxyDeps;
  readonly #exports = new Map<string, Export>();

  constructor(deps: ShareProxyDeps) {
    this.#deps = deps;
  }

  handle(message: ShareInstruction): void {
    if (message.kind === 'share_mount') return void this.#mount(message);
    if (message.kind === 'share_access') {
      for (const [ticket, { permit }] of this.#exports)
        if (isRevoked(permit, message)) this.#close(ticket);
      return;
    }
    const close = () => this.#close(message.ticket);
    const server = this.#connect(message.socket, () => this.#exports.has(message.ticket));
    const cancelExpiry = this.#deps.clock.after(ticketMs, close);
    this.#exports.set(message.ticket, { permit: message, server, cancelExpiry });
    void server.then((socket) => socket?.once('close', close));
  }

  /** Returns the connection to the SFTP server, if the ticket is unused and was issued for this node. */
  async redeem(ticket: string, nodeId: string, tunnel: Socket): Promise<Socket | undefined> {
    const found = this.#exports.get(ticket);
    if (found?.permit.nodeId !== nodeId || found.tunnel || tunnel.destroyed) return undefined;
    found.cancelExpiry();
    found.tunnel = tunnel.setKeepAlive(true, silenceMsMax).once('close', () => this.#close(ticket));
    return await found.server;
  }

  #close(ticket: string): void {
    const found = this.#exports.get(ticket);
    this.#exports.delete(ticket);
    found?.cancelExpiry();
    found?.tunnel?.destroy();
    void found?.server.then((socket) => socket?.destroy());
  }

  /** On failure, closes the connection of sshfs, which fails the launch. Never rejects. */
  async #mount({ socket, ticket, nodeId, gateway }: ShareMount): Promise<void> {
    const client = await this.#connect(socket, () => true);
    if (client === undefined) return;
    try {
      const target = { id: `${shareTunnelKind} ${ticket}`, node_id: nodeId, gateway };
      const tunnel = await this.#deps.tunnels.open(target, dialMsMax);
      if (client.destroyed) return void tunnel.destroy();
      const relay = new SftpRelay({
        clock: this.#deps.clock,
        toServer: (request) => void (tunnel.writable && tunnel.write(request)),
        toClient: (response) => {
          if (client.writableLength > unreadBytesMax) client.destroy();
          else if (client.writable) client.write(response);
        },
        abort: () => void tunnel.destroy(),
      });
      spliceThrough(
        client,
        tunnel.setKeepAlive(true, silenceMsMax),
        (bytes) => relay.fromClient(bytes),
        (bytes) => {
          try {
            return relay.fromServer(bytes);
          } catch {
            // The other node has sent a malformed packet.
            tunnel.destroy();
            return [];
          }
        },
      );
    } catch {
      client.destroy();
    }
  }

  /** Connects as soon as the privileged process listens. */
  async #connect(name: string, isWanted: () => boolean): Promise<Socket | undefined> {
    const { clock } = this.#deps;
    const startMs = clock.now();
    do {
      const socket = connect(this.#deps.socketPathOf(name)).on('error', () => {});
      if (await succeeds(once(socket, 'connect'))) {
        this.#deps.trackConnection(socket);
        return socket;
      }
      await pause(clock, Math.min(1000, 5 + (clock.now() - startMs) / 10));
    } while (isWanted() && clock.now() - startMs < ticketMs);
    return undefined;
  }
}
