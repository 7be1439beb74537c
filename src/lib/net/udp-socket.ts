/** The UDP implementation of `Datagrams`. */

import { createSocket, type Socket } from 'node:dgram';
import { isIP } from 'node:net';
import { toMusterError } from '../errors.ts';
import type { Datagrams, Endpoint } from '../ports/network.ts';
import { servesAddress, socketAddressOf, unmapped } from './listen-address.ts';

/**
 * The requested receive buffer size, enough for bursts in a large cluster. The kernel may grant
 * less.
 */
const receiveBufferBytes = 2 << 20;

/** A UDP socket on one address and port. */
export class UdpSocket implements Datagrams {
  readonly #bind: Endpoint;
  readonly #address: string;
  #socket: Socket | undefined;
  #unsent = 0;

  constructor(bind: Endpoint) {
    this.#bind = bind;
    this.#address = socketAddressOf(bind.host);
  }

  get unsent(): number {
    return this.#unsent;
  }

  async start(received: (from: Endpoint, bytes: Uint8Array) => void): Promise<void> {
    const family = this.#address.includes(':') ? 6 : 4;
    const socket = createSocket({
      type: family === 6 ? 'udp6' : 'udp4',
      // Hosts are always IP addresses, so skip the DNS lookup.
      lookup: (host, _options, done) => done(null, host, family),
    });
    try {
      await new Promise<void>((resolve, reject) => {
        socket.once('error', reject);
        socket.bind({ address: this.#address, port: this.#bind.port, exclusive: true }, resolve);
      });
    } catch (error) {
      socket.close();
      throw toMusterError(error);
    }
    socket.removeAllListeners('error');
    socket.on('error', () => {
      this.#unsent += 1;
    });
    socket.on('message', (bytes, { address, port }) => {
      if (servesAddress(this.#bind.host, address))
        received({ host: unmapped(address), port }, bytes);
    });
    try {
      socket.setRecvBufferSize(receiveBufferBytes);
    } catch {
      // Keep the default buffer size, which is enough for small clusters.
    }
    this.#socket = socket;
  }

  send(to: Endpoint, bytes: Uint8Array): void {
    // Validate the destination, because it comes from a peer: a datagram can have source port 0,
    // and a member can advertise port 0 or a host name.
    if (to.port < 1 || to.port > 65_535 || isIP(to.host) === 0) {
      this.#unsent += 1;
      return;
    }
    const host = this.#address === '::' && isIP(to.host) === 4 ? `::ffff:${to.host}` : to.host;
    this.#socket?.send(bytes, to.port, host, (error) => {
      if (error) this.#unsent += 1;
    });
  }

  async stop(): Promise<void> {
    const socket = this.#socket;
    this.#socket = undefined;
    if (socket !== undefined) await new Promise<void>((resolve) => socket.close(() => resolve()));
  }
}
