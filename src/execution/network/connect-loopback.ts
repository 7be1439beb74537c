/** TCP connections to local ports. */

import { connect, Socket } from 'node:net';
import { networkInterfaces } from 'node:os';
import type { Protocol } from '../../domain/runtimes/network-mode.ts';
import type {
  Flow,
  FlowHandlers,
  Loopback,
  PlainStream,
  StreamHandlers,
} from '../../lib/ports/network.ts';
import { flowOf } from './datagram-sockets.ts';
import { listeningSockets, tcpTables } from './listening-sockets.ts';
import { bindSource, ipv4, socketTo } from './namespace-sockets.ts';
import { type NetworkAccess, notListeningError } from './network-namespaces.ts';

const hostname = '127.0.0.1';

/** Connects to loopback ports in the host's network namespace or in an attempt's. */
export class MachineLoopback implements Loopback {
  readonly #networks: NetworkAccess;
  readonly #isForRemoteClients: boolean;

  /**
   * @param options With `isForRemoteClients`, a program on the host network sees an address of the machine
   *   instead of 127.0.0.1, which many programs exempt from authentication.
   */
  constructor(networks: NetworkAccess, options: { readonly isForRemoteClients?: boolean } = {}) {
    this.#networks = networks;
    this.#isForRemoteClients = options.isForRemoteClients === true && process.platform === 'linux';
  }

  /** Returns a connected socket, or undefined if an ordinary connection to the host's loopback will do. */
  async #connect(port: number, protocol: Protocol, client?: string): Promise<number | undefined> {
    const mapped = await this.#networks.connect(port, protocol, client);
    const source = mapped === undefined && this.#isForRemoteClients ? machineAddress() : undefined;
    if (source === undefined) return mapped;
    const fd = socketTo(ipv4(port, hostname), protocol, (own) => bindSource(own, ipv4(0, source)));
    if (fd === undefined) throw notListeningError(port);
    return fd;
  }

  async stream(port: number, handlers: StreamHandlers): Promise<PlainStream> {
    const data = new LoopbackStream(handlers);
    const fd = await this.#connect(port, 'tcp');
    await (fd === undefined
      ? Bun.connect({ hostname, port, socket: events, data })
      : Bun.connect({ fd, socket: events, data }));
    return data;
  }

  async socket(port: number, client?: string): Promise<Socket> {
    const fd = await this.#connect(port, 'tcp', client);
    return fd === undefined
      ? connect({ host: hostname, port, allowHalfOpen: true, noDelay: true })
      : new Socket({ fd, allowHalfOpen: true }).setNoDelay(true);
  }

  async listeners(port: number) {
    const target = this.#networks.targetOf(port);
    if (target === undefined) return undefined;
    // Muster's own sockets in the namespace, for links and for DNS, have other loopback addresses.
    return (await listeningSockets(tcpTables, target.pid))
      .filter(({ address }) => address === hostname || !address.startsWith('127.'))
      .map((socket) => ({ address: socket.address, port: socket.port }));
  }

  async datagrams(port: number, handlers: FlowHandlers, client?: string): Promise<Flow> {
    const fd = (await this.#connect(port, 'udp', client)) ?? socketTo(ipv4(port, hostname), 'udp');
    if (fd === undefined) throw notListeningError(port);
    return await flowOf(fd, handlers);
  }
}

/**
 * The first IPv4 address outside loopback. Without root, a socket can use only the machine's own addresses.
 */
function machineAddress(): string | undefined {
  try {
    const all = Object.values(networkInterfaces()).flatMap((found = []) => found);
    return all.find(({ family, internal }) => family === 'IPv4' && !internal)?.address;
  } catch {
    // Android can deny the list of interfaces.
    return undefined;
  }
}

/** Handlers shared by all connections. `socket.data` identifies the stream. */
const events: Bun.SocketHandlers<LoopbackStream> = {
  open(socket) {
    socket.data.opened(socket);
  },
  data(socket, bytes) {
    socket.data.handlers.data(bytes);
  },
  drain(socket) {
    socket.data.flush();
  },
  end(socket) {
    socket.end();
  },
  close(socket, error) {
    socket.data.closed(error === undefined || error === null);
  },
  error(socket) {
    socket.terminate();
  },
  connectError() {
    // The promise from `Bun.connect` reports the error.
  },
};

class LoopbackStream implements PlainStream {
  readonly handlers: StreamHandlers;
  #socket: Bun.Socket<LoopbackStream> | null = null;
  /** Data that did not fit in the kernel's send buffer. */
  #waiting: Uint8Array[] = [];

  constructor(handlers: StreamHandlers) {
    this.handlers = handlers;
  }

  get isOpen(): boolean {
    return this.#socket !== null;
  }

  opened(socket: Bun.Socket<LoopbackStream>): void {
    this.#socket = socket;
    socket.setNoDelay(true);
  }

  closed(isClean: boolean): void {
    this.#socket = null;
    this.#waiting = [];
    this.handlers.closed(isClean);
  }

  write(bytes: Uint8Array): boolean {
    if (this.#waiting.length > 0) {
      this.#waiting.push(bytes);
      return false;
    }
    const written = Math.max(0, this.#socket?.write(bytes) ?? bytes.length);
    if (written === bytes.length) return true;
    this.#waiting.push(bytes.subarray(written));
    return false;
  }

  flush(): void {
    if (this.#waiting.length === 0) return;
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const bytes of waiting) this.write(bytes);
    if (this.#waiting.length === 0) this.handlers.drained();
  }

  pause(): void {
    this.#socket?.pause();
  }

  resume(): void {
    this.#socket?.resume();
  }

  destroy(): void {
    this.#socket?.terminate();
  }
}
