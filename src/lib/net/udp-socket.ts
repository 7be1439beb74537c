import { createSocket, type Socket } from 'node:dgram';
import { isIP } from 'node:net';
import { toMusterError } from '../errors.ts';
import type { Datagrams, Endpoint } from '../ports/network.ts';

/** Room for bursts of a large cluster; the system may give less. */
const receiveBufferBytes = 2 << 20;

/** A UDP socket on one address and port. */
export class UdpSocket implements Datagrams {
  readonly #bind: Endpoint;
  #socket: Socket | undefined;
  #unsent = 0;

  constructor(bind: Endpoint) {
    this.#bind = bind;
  }

  get unsent(): number {
    return this.#unsent;
  }

  async start(received: (from: Endpoint, bytes: Uint8Array) => void): Promise<void> {
    const family = this.#bind.host.includes(':') ? 6 : 4;
    const socket = createSocket({
      type: family === 6 ? 'udp6' : 'udp4',
      // An IP address needs no look-up.
      lookup: (host, _options, done) => done(null, host, family),
    });
    try {
      await new Promise<void>((resolve, reject) => {
        socket.once('error', reject);
        socket.bind({ address: this.#bind.host, port: this.#bind.port, exclusive: true }, resolve);
      });
    } catch (error) {
      socket.close();
      throw toMusterError(error);
    }
    socket.removeAllListeners('error');
    socket.on('error', () => {
      this.#unsent += 1;
    });
    socket.on('message', (bytes, { address, port }) => received({ host: address, port }, bytes));
    try {
      socket.setRecvBufferSize(receiveBufferBytes);
    } catch {
      // The default is enough for small clusters.
    }
    this.#socket = socket;
  }

  send(to: Endpoint, bytes: Uint8Array): void {
    // A datagram can come from port 0, and a member can say that this is its own, or a name its address.
    if (to.port < 1 || to.port > 65_535 || isIP(to.host) === 0) {
      this.#unsent += 1;
      return;
    }
    this.#socket?.send(bytes, to.port, to.host, (error) => {
      if (error) this.#unsent += 1;
    });
  }

  async stop(): Promise<void> {
    const socket = this.#socket;
    this.#socket = undefined;
    if (socket !== undefined) await new Promise<void>((resolve) => socket.close(() => resolve()));
  }
}
