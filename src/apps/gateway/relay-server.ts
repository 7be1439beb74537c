/** The leader's side of the relay protocol in `model/relay.ts`. */
import type { TLSSocket } from 'node:tls';
import type { NodeRecord } from '../../domain/nodes/node-record.ts';
import { FairShare } from '../../lib/fair-share.ts';
import { readHead } from '../../lib/net/read-head.ts';
import { splice } from '../../lib/net/splice.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { gatewayLimits } from './limits.ts';
import { relayConnectedLine, relayLineBytesMax, relayTimeoutMs } from './model/relay.ts';
import type { Relay, RelayDeps } from './ports.ts';

/** Relays a tunnel between two gateways. Both gateways connect to this server, which never dials. */
export class RelayServer implements Relay {
  readonly #clock: Clock;
  readonly #deps: RelayDeps;
  /** The open connections, with the id of their node. */
  readonly #sockets = new Map<TLSSocket, string>();
  readonly #shares = new FairShare<TLSSocket>(gatewayLimits.relayConnectionsMax);
  /** The initiators that are waiting for the other node, by relay id. */
  readonly #waiting = new Map<string, { nodeId: string; connect(other: TLSSocket): void }>();

  constructor(clock: Clock, deps: RelayDeps) {
    this.#clock = clock;
    this.#deps = deps;
  }

  accept(socket: TLSSocket): boolean {
    const node = socket.authorized
      ? this.#deps.authenticateNode(socket.getPeerCertificate())
      : undefined;
    if (node === undefined) return false;
    this.#sockets.set(socket, node.id);
    socket.once('close', () => {
      this.#sockets.delete(socket);
      this.#shares.release(socket);
    });
    for (const excess of this.#shares.take(node.id, socket)) excess.destroy();
    void this.#serve(socket, node).catch(() => socket.destroy());
    return true;
  }

  close(nodeId?: string): void {
    for (const [socket, id] of this.#sockets) if ((nodeId ?? id) === id) socket.destroy();
  }

  async #serve(socket: TLSSocket, node: NodeRecord): Promise<void> {
    const greeting = await readHead(socket, '\n', relayLineBytesMax, relayTimeoutMs);
    const [verb, argument = ''] = greeting?.text.trimEnd().split(' ') ?? [];
    const waiting = verb === 'accept' ? this.#waiting.get(argument) : undefined;
    const mayInitiate = !node.isUntrusted && !node.isEphemeral;
    if (waiting?.nodeId === node.id) waiting.connect(socket);
    else if (verb === 'to' && mayInitiate) this.#request(socket, argument);
    else socket.destroy();
  }

  #request(socket: TLSSocket, nodeId: string): void {
    const id = this.#deps.newId();
    if (socket.destroyed || !this.#deps.request(nodeId, id)) return void socket.destroy();
    const cancel = this.#clock.after(relayTimeoutMs, () => socket.destroy());
    const forget = () => {
      cancel();
      this.#waiting.delete(id);
    };
    socket.once('close', forget);
    this.#waiting.set(id, {
      nodeId,
      connect(other) {
        forget();
        for (const each of [other, socket]) each.write(relayConnectedLine);
        splice(socket, other);
      },
    });
  }
}
