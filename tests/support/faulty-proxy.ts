/** A TCP proxy that loses or delays data, to test clients of a storage engine. */
import { once } from 'node:events';
import { connect, createServer, type NetConnectOpts, type Socket } from 'node:net';

/** What happens to a connection when its client sends the marker. */
export type Fault =
  /** The server receives the request. The connection closes instead of delivering the response. */
  | 'close-after-request'
  /** The server receives the request. Its response is discarded, and the connection stays open. */
  | 'drop-response'
  /** The request is held until `deliverHeld`, and the client's side closes. */
  | 'hold-request';

export class FaultyProxy {
  readonly #server = createServer((client) => this.#relay(client));
  readonly #target: NetConnectOpts;
  readonly #sockets = new Set<Socket>();
  #planned: { marker: string; fault: Fault; happened(): void } | null = null;
  #deliverHeld = async () => {};
  /** While this is set, all data is discarded in both directions. */
  isPartitioned = false;

  private constructor(target: NetConnectOpts) {
    this.#target = target;
  }

  /** Listens on a free port of 127.0.0.1. */
  static async start(target: NetConnectOpts): Promise<FaultyProxy> {
    const proxy = new FaultyProxy(target);
    await once(proxy.#server.listen(0, '127.0.0.1'), 'listening');
    return proxy;
  }

  get port(): number {
    const address = this.#server.address();
    return typeof address === 'object' && address !== null ? address.port : 0;
  }

  /**
   * Applies a fault to the next request that contains the marker.
   * @param happened Called when the server responds to that request, or when the request is held.
   */
  plan(marker: string, fault: Fault, happened = () => {}): void {
    this.#planned = { marker, fault, happened };
  }

  /** Sends the held request to the server, and waits for the response. */
  deliverHeld(): Promise<void> {
    return this.#deliverHeld();
  }

  close(): void {
    this.#server.close();
    for (const socket of this.#sockets) socket.destroy();
  }

  #relay(client: Socket): void {
    const server = connect(this.#target);
    let isHeld = false;
    let respond = (data: Buffer) => void (this.isPartitioned || client.write(data));
    for (const socket of [client, server]) {
      this.#sockets.add(socket.setNoDelay());
      socket.on('error', () => {});
    }
    client.on('close', () => isHeld || server.destroy());
    server.on('close', () => client.end());
    server.on('data', (data: Buffer) => respond(data));
    client.on('data', (data: Buffer) => {
      if (this.isPartitioned) return;
      const planned = this.#planned;
      if (planned === null || !data.includes(planned.marker)) return void server.write(data);
      this.#planned = null;
      if (planned.fault === 'hold-request') {
        isHeld = true;
        this.#deliverHeld = async () => {
          server.write(data);
          await once(server, 'data');
        };
        client.destroy();
        return planned.happened();
      }
      respond = () => {
        respond = () => {};
        planned.happened();
        if (planned.fault === 'close-after-request') client.destroy();
      };
      server.write(data);
    });
  }
}
