/** Reads the server name and the ALPN protocols from a TLS ClientHello. */
import { GrowingBuffer } from '../../../lib/growing-buffer.ts';

/** The relevant fields of the unencrypted first message of a TLS handshake (RFC 8446 §4.1.2). */
export interface ClientHello {
  /** The SNI host name. Null if the client sent none, as when it connects to an IP address. */
  readonly host: string | null;
  /** The ALPN protocols, such as `h2`. Empty if the client sent none. */
  readonly protocols: readonly string[];
}

const handshakeRecord = 22;
const clientHello = 1;
const serverNameExtension = 0;
const protocolsExtension = 16;
/** Size limit for a ClientHello. A browser's is about 2 KiB with post-quantum key shares. */
const helloBytesMax = 16 * 1024;

const recordHeaderBytes = 5;
const messageHeaderBytes = 4;

/** Parses a ClientHello incrementally, so that each TLS record is processed once. */
export class ClientHelloReader {
  readonly #received = new GrowingBuffer();
  /** The handshake message, reassembled from the payloads of the records. */
  readonly #message = new GrowingBuffer();
  /** Offset of the first unprocessed byte in `#received`. */
  #offset = 0;
  /** Payload bytes that are still missing from the current record. */
  #payloadBytesLeft = 0;

  /** All bytes that were passed to `read`. */
  get received(): Buffer {
    return this.#received.bytes;
  }

  /**
   * Returns undefined if more input is needed, and null if the input does not start with a ClientHello of
   * at most 16 KiB. Do not call it again after any result other than undefined.
   */
  read(chunk: Buffer): ClientHello | null | undefined {
    this.#received.append(chunk);
    const bytes = this.received.subarray(0, helloBytesMax);
    while (this.#offset < bytes.length) {
      if (this.#payloadBytesLeft === 0) {
        if (bytes[this.#offset] !== handshakeRecord) return null;
        if (bytes.length < this.#offset + recordHeaderBytes) break;
        this.#payloadBytesLeft = bytes.readUInt16BE(this.#offset + 3);
        this.#offset += recordHeaderBytes;
      }
      const payload = bytes.subarray(this.#offset, this.#offset + this.#payloadBytesLeft);
      this.#offset += payload.length;
      this.#payloadBytesLeft -= payload.length;
      this.#message.append(payload);
      if (this.#message.length < messageHeaderBytes) continue;
      const message = this.#message.bytes;
      if (message[0] !== clientHello) return null;
      const end = messageHeaderBytes + message.readUIntBE(1, 3);
      if (message.length >= end) return readMessage(message.subarray(messageHeaderBytes, end));
    }
    return bytes.length < helloBytesMax ? undefined : null;
  }
}

function readMessage(message: Buffer): ClientHello | null {
  try {
    // Skip the version and random, then the session id, cipher suites and compression methods.
    let at = 34;
    at += 1 + message.readUInt8(at);
    at += 2 + message.readUInt16BE(at);
    at += 1 + message.readUInt8(at);
    let host: string | null = null;
    const protocols: string[] = [];
    for (at += 2; at < message.length;) {
      const type = message.readUInt16BE(at);
      const length = message.readUInt16BE(at + 2);
      const content = message.subarray(at + 4, at + 4 + length);
      // The name follows the list length and the type and length of its only entry.
      if (type === serverNameExtension) host = content.toString('latin1', 5);
      if (type === protocolsExtension) {
        for (let from = 2; from < content.length; from += 1 + content.readUInt8(from)) {
          protocols.push(content.toString('latin1', from + 1, from + 1 + content.readUInt8(from)));
        }
      }
      at += 4 + length;
    }
    return { host, protocols };
  } catch {
    // The message is truncated.
    return null;
  }
}

export function isBrowser({ protocols }: ClientHello): boolean {
  return protocols.some((protocol) => /^(h2|h3|http\/.*)$/.test(protocol));
}
