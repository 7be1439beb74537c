/** Lets the test process connect to ports on the virtual LAN. */
import { once } from 'node:events';
import { type ConnectionOptions, connect, type TLSSocket } from 'node:tls';
import { until } from '../../support/until.ts';
import type { Machine } from './machine.ts';

/**
 * Script that relays bytes between a Unix socket, which the host can reach, and an address on the
 * LAN.
 */
const relay = `
  const { connect, createServer } = require('node:net');
  const [path, host, port] = process.argv.slice(1);
  createServer({ allowHalfOpen: true }, (near) => {
    const far = connect({ host, port: Number(port), allowHalfOpen: true });
    near.pipe(far).pipe(near);
    near.on('error', () => far.destroy()).on('close', () => far.destroy());
    far.on('error', () => near.destroy()).on('close', () => near.destroy());
  }).listen(path, () => console.log('ready'));`;

/** A tunnel from this process to a port that is reachable only from the LAN. */
export class Tunnel {
  readonly path: string;

  private constructor(path: string) {
    this.path = path;
  }

  /** Opens a tunnel through the machine `from`. It closes when that machine is powered off. */
  static async open(from: Machine, host: string, port: number): Promise<Tunnel> {
    const path = `${from.directory}/${host}-${port}.sock`;
    const args = ['-e', relay, path, host, String(port)];
    const running = from.start(process.execPath, args, { isLongRunning: true });
    await until('the tunnel is open', () => running.stdout === 'ready\n');
    return new Tunnel(path);
  }

  /**
   * Opens a TLS connection through the tunnel. `options` sets the trusted CA and the client
   * certificate.
   */
  async connect(options: ConnectionOptions = {}): Promise<TLSSocket> {
    const socket = connect({ path: this.path, rejectUnauthorized: false, ...options });
    await once(socket, 'secureConnect');
    // Tests expect the peer to reset connections, and detect that when reading.
    socket.on('error', () => {});
    return socket;
  }
}
