/**
 * The server side of TLS for a socket that the memory server has already accepted.
 *
 * Plain and TLS clients share one loopback port, so the server reads the first bytes of a connection before
 * it chooses the protocol. A `TLSSocket` then runs on a `Duplex` that carries the ciphertext.
 */
import { Duplex } from 'node:stream';
import { type PeerCertificate, type SecureContext, TLSSocket } from 'node:tls';
import { copyOf } from '../../lib/bytes.ts';

/** Plaintext is encrypted in chunks of this size, which bounds the ciphertext buffered for a slow client. */
const writeBytesMax = 48 << 10;
const readBytesMax = 16 << 10;
const empty: Uint8Array = new Uint8Array(0);

/** The socket that carries the ciphertext. */
export interface CipherTransport {
  /**
   * Writes the first `length` bytes. Returns the number of bytes accepted, or a negative number if
   * the socket is closed. After a short write, the server must call `TlsConnection.flush` when the
   * socket is writable.
   */
  write(bytes: Uint8Array, length: number): number;
  end(): void;
}

export interface TlsEvents {
  /** Receives plaintext. An exception closes this connection only. */
  received(bytes: Uint8Array): void;
  /** Called when the `TLSSocket` has processed the plaintext that it had queued. */
  drained(): void;
}

export class TlsConnection {
  readonly #transport: CipherTransport;
  readonly #events: TlsEvents;
  readonly #ciphertext: Duplex;
  readonly #socket: TLSSocket;
  /** Ciphertext that the transport has not accepted yet. */
  #unsent = empty;
  #needsDrain = false;
  #isClosed = false;

  constructor(secureContext: SecureContext, transport: CipherTransport, events: TlsEvents) {
    this.#transport = transport;
    this.#events = events;
    this.#ciphertext = new Duplex({
      // Nothing to do here: the server applies backpressure by pausing the underlying socket.
      read: () => {},
      write: (bytes: Uint8Array, _encoding, done) => {
        this.#send(bytes);
        done();
      },
      final: (done) => {
        transport.end();
        done();
      },
    }).on('error', () => transport.end());
    // A client may authenticate with an API key instead of a certificate.
    const options = { isServer: true, requestCert: true, rejectUnauthorized: false };
    this.#socket = new TLSSocket(this.#ciphertext, { ...options, secureContext })
      .on('error', () => transport.end())
      .on('close', () => transport.end())
      .on('data', (bytes: Buffer) => {
        try {
          if (!this.#isClosed) events.received(bytes);
        } catch {
          transport.end();
        }
      });
  }

  /** The client's certificate, or null unless it sent one that the CA has signed. */
  get verifiedCertificate(): PeerCertificate | null {
    return this.#socket.authorized ? this.#socket.getPeerCertificate() : null;
  }

  get unsentBytes(): number {
    return this.#isClosed ? 0 : this.#unsent.length + this.#socket.writableLength;
  }

  get #hasCapacity(): boolean {
    return (
      !this.#isClosed && this.#unsent.length === 0 && this.#socket.writableLength < writeBytesMax
    );
  }

  /** Decrypts bytes that arrived on the socket. */
  receive(bytes: Uint8Array): void {
    for (let at = 0; at < bytes.length && !this.#isClosed; at += readBytesMax)
      this.#ciphertext.push(copyOf(bytes, at, Math.min(at + readBytesMax, bytes.length)));
  }

  /** Encrypts and sends plaintext, with the same result as `CipherTransport.write`. */
  write(bytes: Uint8Array, length: number): number {
    let written = 0;
    while (written < length && this.#hasCapacity) {
      if (!this.#socket.writable) return -1;
      const end = Math.min(written + writeBytesMax, length);
      // Copy the chunk, because the stream may queue it and the caller reuses its buffer.
      this.#socket.write(copyOf(bytes, written, end), () => this.#afterWrite());
      written = end;
    }
    this.#needsDrain ||= this.#socket.writableLength > 0;
    return this.#isClosed ? -1 : written;
  }

  /** Sends buffered ciphertext. Returns true if none remains. */
  flush(): boolean {
    const unsent = this.#unsent;
    this.#unsent = empty;
    if (unsent.length > 0) this.#send(unsent);
    return this.#unsent.length === 0;
  }

  /** Closes the connection after the plaintext written so far. */
  end(): void {
    this.#socket.end();
  }

  /** Releases the TLS state after the underlying socket has closed. */
  destroy(): void {
    this.#isClosed = true;
    this.#socket.destroy();
    this.#ciphertext.destroy();
  }

  #send(bytes: Uint8Array): void {
    if (this.#isClosed) return;
    const written = this.#unsent.length > 0 ? 0 : this.#transport.write(bytes, bytes.length);
    // If the socket is closed, drop the bytes instead of buffering them. Buffering would pause the
    // socket, and a paused socket does not emit its close event.
    if (written < 0) this.#isClosed = true;
    else if (written < bytes.length)
      this.#unsent = Buffer.concat([this.#unsent, bytes.subarray(written)]);
  }

  #afterWrite(): void {
    if (!this.#needsDrain || this.#socket.writableLength > 0) return;
    this.#needsDrain = false;
    // Yield to the event loop, so that a large response does not starve other connections.
    setImmediate(() => this.#events.drained());
  }
}
