/** A minimal HTTP/2 client for tests that need to write raw frames. */
import { once } from 'node:events';
import { connect, type TLSSocket } from 'node:tls';

const preface = 'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n';
const endStream = 1;
const endHeaders = 4;

/** Frame types (RFC 9113, 6). */
export const frameTypes = { data: 0, headers: 1, reset: 3, settings: 4, ping: 6 };

/** Writes frames as a malicious client would. The Node.js client refuses to misbehave. */
export class RawHttp2 {
  readonly socket: TLSSocket;
  /** The types of the received frames. */
  readonly seen: number[] = [];
  #rest = Buffer.alloc(0);

  constructor(socket: TLSSocket) {
    this.socket = socket;
    socket.on('data', (bytes: Buffer) => this.#onData(bytes));
    socket.write(preface);
    this.frame(frameTypes.settings, 0, 0);
  }

  static async open({ port }: { readonly port: number }): Promise<RawHttp2> {
    const options = { host: '127.0.0.1', rejectUnauthorized: false, ALPNProtocols: ['h2'] };
    const socket = connect({ port, ...options });
    socket.on('error', () => undefined);
    await once(socket, 'secureConnect');
    return new RawHttp2(socket);
  }

  frame(
    type: number,
    flags: number,
    streamId: number,
    payload: Uint8Array = new Uint8Array(),
  ): void {
    const head = Buffer.alloc(9);
    head.writeUIntBE(payload.length, 0, 3);
    head.writeUInt8(type, 3);
    head.writeUInt8(flags, 4);
    head.writeUInt32BE(streamId, 5);
    this.socket.write(Buffer.concat([head, payload]));
  }

  /** Sends a HEADERS frame. If `hasBody` is set, the stream stays open for the body. */
  request(streamId: number, headers: Readonly<Record<string, string>>, hasBody = false): void {
    const all = { ':method': 'GET', ':scheme': 'https', ':authority': 'x', ...headers };
    const flags = endHeaders | (hasBody ? 0 : endStream);
    this.frame(frameTypes.headers, flags, streamId, encodeHpackHeaders(all));
  }

  reset(streamId: number): void {
    this.frame(frameTypes.reset, 0, streamId, Buffer.from([0, 0, 0, 8]));
  }

  async closed(): Promise<void> {
    if (!this.socket.closed) await new Promise((resolve) => this.socket.once('close', resolve));
  }

  #onData(bytes: Buffer): void {
    this.#rest = Buffer.concat([this.#rest, bytes]);
    while (this.#rest.length >= 9) {
      const end = 9 + this.#rest.readUIntBE(0, 3);
      if (this.#rest.length < end) return;
      this.seen.push(this.#rest.readUInt8(3));
      this.#rest = this.#rest.subarray(end);
    }
  }
}

/**
 * Encodes HPACK literal fields without indexing (RFC 7541, 6.2.2). Each name and value must be at
 * most 126 bytes long.
 */
export function encodeHpackHeaders(headers: Readonly<Record<string, string>>): Buffer {
  const text = (value: string) => Buffer.concat([Buffer.from([value.length]), Buffer.from(value)]);
  const fields = Object.entries(headers).flatMap(([name, value]) => [text(name), text(value)]);
  return Buffer.concat(
    fields.flatMap((one, at) => (at % 2 === 0 ? [Buffer.from([0]), one] : [one])),
  );
}
