/**
 * Carries NFS between the relay of a mount and the server of its export. The privileged process knows the
 * exports, so a new gateway needs no state. See src/apps/shares/README.md.
 */
import { createServer, Socket } from 'node:net';
import { exportIdPattern, exportStatus, localNode } from '../../../execution/mounts/model.ts';
import type { ShareSockets } from '../../../execution/network/network-namespaces.ts';
import { readHead } from '../../../lib/net/read-head.ts';
import { splice } from '../../../lib/net/splice.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { shareTunnelKind, type Tunnels } from './tunnels.ts';

const dialMsMax = 10_000;
const targetBytesMax = 512;
const relistenMs = 1000;

interface ShareProxyDeps {
  readonly clock: Clock;
  readonly tunnels: Pick<Tunnels, 'open'>;
  /** Undefined on a node without root. */
  readonly sockets: ShareSockets | undefined;
  /** Keeps a retired gateway running until the socket has closed. */
  trackConnection(socket: Socket): void;
}

export class ShareProxy {
  readonly #deps: ShareProxyDeps;
  readonly #listener = createServer((relay) => void this.#carry(relay)).on('error', () => {});
  /** The connection of each export's client, by export id. */
  readonly #clients = new Map<string, Socket>();
  #isClosed = false;

  constructor(deps: ShareProxyDeps) {
    this.#deps = deps;
  }

  /** Accepts this node's relays, in place of any earlier gateway. Never rejects. */
  async listen(): Promise<void> {
    const { sockets, clock } = this.#deps;
    if (!sockets || this.#isClosed) return;
    try {
      this.#listener.listen({ fd: await sockets.listenForRelays() });
    } catch {
      clock.after(relistenMs, () => void this.listen());
    }
  }

  /** Stops listening. Open connections continue. */
  close(): void {
    this.#isClosed = true;
    if (this.#listener.listening) this.#listener.close();
  }

  /** Disconnects the clients of all other exports, which learn of the revocation when they reconnect. */
  keepExports(ids: readonly string[]): void {
    for (const [id, client] of this.#clients) if (!ids.includes(id)) client.destroy();
  }

  /** Connects an authenticated node to the server of its export. Never rejects. */
  async serve(id: string, nodeId: string, client: Socket): Promise<void> {
    const fd = new RegExp(exportIdPattern).test(id)
      ? await this.#deps.sockets?.connectToExport(id, nodeId).catch(() => undefined)
      : undefined;
    if (fd === undefined) return void client.destroy();
    if (fd === 'revoked') return void client.resume().end(exportStatus.revoked);
    const server = new Socket({ fd, readable: true, writable: true }).on('error', () => {});
    if (client.destroyed) return void server.destroy();
    // The previous connection may have ended in an outage, without a packet that closed it.
    this.#clients.get(id)?.destroy();
    this.#clients.set(id, client);
    client.once('close', () => {
      server.destroy();
      if (this.#clients.get(id) === client) this.#clients.delete(id);
    });
    client.write(exportStatus.open);
    splice(client.setNoDelay(true), server.setNoDelay(true));
  }

  /** A relay begins with the line `EXPORT NODE GATEWAY`. Never rejects. */
  async #carry(relay: Socket): Promise<void> {
    this.#deps.trackConnection(relay.on('error', () => {}));
    const line = await readHead(relay, '\n', targetBytesMax, dialMsMax);
    const [id = '', nodeId = '', gateway] = line?.text.trimEnd().split(' ') ?? [];
    if (gateway === undefined) return void relay.destroy();
    if (nodeId === localNode) return await this.serve(id, localNode, relay);
    try {
      const target = { id: `${shareTunnelKind} ${id}`, node_id: nodeId, gateway };
      const tunnel = await this.#deps.tunnels.open(target, dialMsMax);
      if (relay.destroyed) return void tunnel.destroy();
      relay.once('close', () => tunnel.destroy());
      splice(relay, tunnel);
    } catch {
      relay.destroy();
    }
  }
}
