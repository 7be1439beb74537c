import { Duplex } from 'node:stream';
import { type SecureContext, TLSSocket } from 'node:tls';

/**
 * So much is encrypted, or decrypted, at a time. The runtime keeps room for as much on each connection from
 * then on; who has not said who they are can only have it decrypt.
 */
const outBytesMax = 48 << 10;
const inBytesMax = 16 << 10;
/** Pieces from this size on are freed at once: what waits for the collector makes others wait for that. */
const largeBytes = 4 << 10;
const empty: Uint8Array = new Uint8Array(0);

/** Takes what is encrypted. */
export interface CipherWire {
  /**
   * Takes so many of these bytes, the first ones. Fewer than `length`: `drained` is to be called; below 0: it
   * is closed.
   */
  write(bytes: Uint8Array, length: number): number;
  end(): void;
}

/**
 * The server's side of TLS on a socket that somebody else reads and writes. All of it is the runtime's, which
 * would otherwise enter the system twice for each small request, for one socket after the other.
 */
export class TlsLayer {
  readonly #stream: CipherStream;
  readonly #socket: Bun.TlsSocket<TlsLayer>;
  readonly #wire: CipherWire;
  readonly received: (bytes: Uint8Array) => void;
  /** Encrypted, and not taken. */
  #unsent = empty;
  /** The wire is closed: to encrypt for it would take long, and be for nothing. */
  #isCut = false;

  /** @param received is given what was decrypted, which is there until it returns */
  constructor(context: SecureContext, wire: CipherWire, received: (bytes: Uint8Array) => void) {
    this.#wire = wire;
    this.received = received;
    this.#stream = new CipherStream(this, wire);
    const options = { isServer: true, requestCert: true, rejectUnauthorized: false };
    this.#socket = innerSocket(new TLSSocket(this.#stream, { ...options, secureContext: context }));
    this.#socket.data = this;
    this.#socket.reload({ socket: handlers });
  }

  /** The other end, once something was received. */
  get peer(): Pick<Bun.Socket<unknown>, 'authorized' | 'getPeerCertificate'> {
    return this.#socket;
  }

  get unsentBytes(): number {
    return this.#unsent.length;
  }

  /** The first `length` of these encrypted bytes have come. */
  came(bytes: Uint8Array, length: number): void {
    for (let at = 0; at < length; at += inBytesMax)
      this.#stream.emit('data', bytes.subarray(at, Math.min(at + inBytesMax, length)));
  }

  /** As that of the wire; below 0: it is closed. */
  write(bytes: Uint8Array, length: number): number {
    let taken = 0;
    while (taken < length && this.#unsent.length === 0) {
      if (this.#isCut) return -1;
      const count = this.#socket.write(bytes, taken, Math.min(outBytesMax, length - taken));
      if (count <= 0) return -1;
      taken += count;
    }
    return taken;
  }

  send(bytes: Uint8Array): void {
    const { length } = bytes;
    const taken = this.#unsent.length > 0 ? 0 : this.#wire.write(bytes, length);
    // To wait for room there would be to pause it, and then nobody hears of its end.
    if (taken < 0) this.#isCut = true;
    else if (taken < length) this.#unsent = Buffer.concat([this.#unsent, bytes.subarray(taken)]);
  }

  /** There is room again. False: not for more than what waits already. */
  drained(): boolean {
    const unsent = this.#unsent;
    this.#unsent = empty;
    if (unsent.length > 0) this.send(unsent);
    return this.#unsent.length === 0;
  }

  /** After what was written. */
  end(): void {
    this.#socket.end();
  }

  /** The socket below is gone. */
  closed(): void {
    this.#socket.terminate();
  }
}

const handlers = {
  data({ data }: Bun.Socket<TlsLayer>, bytes: Buffer): void {
    data.received(bytes);
    free(bytes);
  },
  /** Of who has received it; what is wrong with TLS itself ends it anyway. */
  error(socket: Bun.Socket<TlsLayer>): void {
    socket.end();
  },
};

/** What the runtime takes for the socket below: no more than it uses of one. */
class CipherStream extends Duplex {
  readonly #layer: TlsLayer;
  readonly #wire: CipherWire;

  constructor(layer: TlsLayer, wire: CipherWire) {
    super();
    this.#layer = layer;
    this.#wire = wire;
  }

  override _read(): void {}

  /** Past all that a stream does about a piece, which takes longer than to encrypt it. */
  override write(bytes: Uint8Array): boolean {
    this.#layer.send(bytes);
    free(bytes);
    return true;
  }

  override end(): this {
    this.#wire.end();
    return this;
  }
}

function free({ buffer, length }: Uint8Array): void {
  if (length >= largeBytes && length === buffer.byteLength && buffer instanceof ArrayBuffer)
    buffer.transfer(0);
}

/** As above: what the runtime itself writes to, without its streams. Node's interface does not tell. */
function innerSocket({
  _handle: inner,
}: TLSSocket & {
  readonly _handle?: Bun.TlsSocket<TlsLayer> | null;
}): Bun.TlsSocket<TlsLayer> {
  if (!inner) throw new Error('this runtime has no TLS for streams');
  return inner;
}
