import { once } from 'node:events';
import { type ConnectionOptions, connect, type TLSSocket } from 'node:tls';
import { until } from '../../support/until.ts';
import type { Machine } from './machine.ts';

/** Passes bytes between a Unix socket, which all machines share, and an address of its machine's LAN. */
const relay = `
  const { connect, createServer } = require('node:net');
  const [path, host, port] = process.argv.slice(1);
  createServer({ allowHalfOpen: true }, (near) => {
    const far = connect({ host, port: Number(port), allowHalfOpen: true });
    near.pipe(far).pipe(near);
    near.on('error', () => far.destroy()).on('close', () => far.destroy());
    far.on('error', () => near.destroy()).on('close', () => near.destroy());
  }).listen(path, () => console.log('ready'));`;

/** A way from this process to a port that only the machines of a LAN can reach. */
export class Tunnel {
  readonly path: string;

  private constructor(path: string) {
    this.path = path;
  }

  /** It ends with the machine. */
  static async open(from: Machine, host: string, port: number): Promise<Tunnel> {
    const path = `${from.directory}/${host}-${port}.sock`;
    const args = ['-e', relay, path, host, String(port)];
    const running = from.start(process.execPath, args, { isLasting: true });
    await until('the tunnel is open', () => running.stdout === 'ready\n');
    return new Tunnel(path);
  }

  /** A TLS connection through it; the caller decides whom to trust and what to show. */
  async connect(options: ConnectionOptions = {}): Promise<TLSSocket> {
    const socket = connect({ path: this.path, rejectUnauthorized: false, ...options });
    await once(socket, 'secureConnect');
    // A peer that hangs up is what is looked for; reads see it.
    socket.on('error', () => {});
    return socket;
  }
}
