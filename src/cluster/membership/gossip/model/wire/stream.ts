/** Framing and incremental decoding of memberlist's TCP streams. */
import {
  concatBytes,
  copyOf,
  equalBytes,
  readUint32,
  uint32Bytes,
} from '../../../../../lib/bytes.ts';
import { compressMessage, decompressBody } from './compression.ts';
import { decryptPayload, encryptedLength, encryptPayload } from './key-ring.ts';
import { wireLimits } from './limits.ts';
import {
  type Ack,
  ack,
  compressed,
  errorMessage,
  messageTypes,
  type NodeState,
  nodeState,
  type Ping,
  type PushPullHeader,
  ping,
  pushPullHeader,
  userMessageHeader,
} from './messages.ts';
import { MsgpackReader, MsgpackWriter } from './msgpack.ts';
import type { WireSettings } from './settings.ts';
import type { WireType } from './struct.ts';

/** Frames one message for a stream: compresses it, encrypts it and adds the label. */
export function makeStreamBytes(message: Uint8Array, settings: WireSettings): Uint8Array {
  const { label, keyRing, compress, encryptionVersion: version, makeNonce } = settings;
  let body = compress ? compressMessage(message) : message;
  if (keyRing !== null) {
    const header = concatBytes(
      Uint8Array.of(messageTypes.encrypted),
      uint32Bytes(encryptedLength(version, body.length)),
    );
    const authData = concatBytes(header, label);
    body = concatBytes(
      header,
      encryptPayload(keyRing, body, { version, nonce: makeNonce(), authData }),
    );
  }
  return concatBytes(labelHeader(label), body);
}

/**
 * The full state that each of two nodes sends to the other in a periodic sync over TCP (push/pull).
 */
export interface PushPull {
  readonly join: boolean;
  readonly nodes: readonly NodeState[];
  /** The state of the layer above (Serf), or empty if it has none. */
  readonly userState: Uint8Array;
}

/** Encodes the message for a full state sync (push/pull). */
export function encodePushPull({ join, nodes, userState }: PushPull): Uint8Array {
  const writer = new MsgpackWriter();
  writer.writeByte(messageTypes.pushPull);
  pushPullHeader.write(writer, { nodes: nodes.length, userStateLen: userState.length, join });
  for (const node of nodes) nodeState.write(writer, node);
  writer.append(userState);
  return writer.finish();
}

/**
 * Encodes the cluster label, which starts every packet and stream and keeps clusters on one network
 * apart. Returns no bytes if the label is empty.
 */
export function labelHeader(label: Uint8Array): Uint8Array {
  if (label.length === 0) return label;
  return concatBytes(Uint8Array.of(messageTypes.labelled, label.length), label);
}

/**
 * Splits the label from the start of a packet or stream. Returns `missing` if more bytes are
 * needed, and `problem` if the header is malformed.
 */
export function splitLabel(
  bytes: Uint8Array,
): { readonly label: Uint8Array; readonly rest: Uint8Array } | 'missing' | 'problem' {
  if (bytes.length === 0) return 'missing';
  if (bytes[0] !== messageTypes.labelled) return { label: bytes.subarray(0, 0), rest: bytes };
  const size = bytes[1];
  if (size === undefined) return 'missing';
  if (size === 0) return 'problem';
  if (bytes.length < 2 + size) return 'missing';
  return { label: bytes.subarray(2, 2 + size), rest: bytes.subarray(2 + size) };
}

/** A decoded stream message. A stream carries one message in each direction. */
export type StreamMessage =
  | { readonly type: 'pushPull'; readonly state: PushPull }
  | { readonly type: 'ping'; readonly ping: Ping }
  | { readonly type: 'ack'; readonly ack: Ack }
  | { readonly type: 'user'; readonly message: Uint8Array }
  | { readonly type: 'error'; readonly error: string }
  | { readonly type: 'problem'; readonly problem: string };

const encryptedHeaderBytes = 5;

/**
 * Decodes a stream's message from chunks of any size. When a chunk arrives, parsing resumes at the
 * incomplete struct instead of the start. Memory use is bounded by `wireLimits.streamBytesMax`.
 */
export class StreamDecoder {
  readonly #settings: WireSettings;
  /** The received bytes, with spare capacity so that appending is cheap. */
  #buffer = new Uint8Array(4096);
  #length = 0;
  /**
   * Received chunks that are not in `#buffer` yet. They are copied there once `#neededBytes` have
   * arrived.
   */
  #chunks: Uint8Array[] = [];
  #chunksLength = 0;
  /** Decoding is not retried until this many bytes have arrived. */
  #neededBytes = 1;
  #isLabelRead = false;
  /**
   * The header of a state sync (push/pull) message, kept while its list of nodes is still being
   * decoded.
   */
  #header: PushPullHeader | undefined;
  #nodes: NodeState[] = [];
  /** Offset of the next struct in the plaintext. */
  #position = 0;
  #isDone = false;

  constructor(settings: WireSettings) {
    this.#settings = settings;
  }

  /**
   * Adds received bytes. Returns the message once it is complete, or an error if it is invalid. All
   * earlier and later calls return undefined.
   */
  push(chunk: Uint8Array): StreamMessage | undefined {
    if (this.#isDone) return undefined;
    this.#chunks.push(chunk);
    this.#chunksLength += chunk.length;
    if (this.#length + this.#chunksLength < this.#neededBytes) return undefined;
    this.#append();
    const message = this.#read();
    this.#isDone = message !== undefined;
    if (message === undefined && this.#length > 2 * wireLimits.streamBytesMax) {
      this.#isDone = true;
      return problem('the message is too large');
    }
    return message;
  }

  #append(): void {
    const length = this.#length + this.#chunksLength;
    if (length > this.#buffer.length) {
      const grown = new Uint8Array(Math.max(length, 2 * this.#buffer.length));
      grown.set(this.#buffer.subarray(0, this.#length));
      this.#buffer = grown;
    }
    for (const chunk of this.#chunks) {
      this.#buffer.set(chunk, this.#length);
      this.#length += chunk.length;
    }
    this.#chunks = [];
    this.#chunksLength = 0;
  }

  #read(): StreamMessage | undefined {
    if (!this.#isLabelRead) {
      const split = splitLabel(this.#buffer.subarray(0, this.#length));
      if (split === 'missing') return undefined;
      if (split === 'problem') return problem('the label is malformed');
      if (!equalBytes(split.label, this.#settings.label))
        return problem('the cluster label does not match');
      this.#buffer = copyOf(split.rest);
      this.#length = this.#buffer.length;
      this.#isLabelRead = true;
    }
    const bytes = this.#buffer.subarray(0, this.#length);
    if (bytes.length === 0) return undefined;
    if (bytes[0] === messageTypes.encrypted) return this.#readEncrypted(bytes);
    if (this.#settings.keyRing !== null) {
      return problem('encryption is configured but remote state is not encrypted');
    }
    return this.#readPlain(bytes);
  }

  #readEncrypted(bytes: Uint8Array): StreamMessage | undefined {
    const { keyRing, label } = this.#settings;
    if (keyRing === null) {
      return problem('remote state is encrypted and encryption is not configured');
    }
    if (bytes.length < encryptedHeaderBytes) return this.#await(encryptedHeaderBytes);
    const sealedLength = readUint32(bytes, 1);
    if (sealedLength > wireLimits.streamBytesMax) return problem('the message is too large');
    const end = encryptedHeaderBytes + sealedLength;
    if (bytes.length < end) return this.#await(end);
    const authData = concatBytes(bytes.subarray(0, encryptedHeaderBytes), label);
    const plain = decryptPayload(keyRing, bytes.subarray(encryptedHeaderBytes, end), authData);
    if (plain === undefined) return problem('no installed keys could decrypt the message');
    return this.#decodeComplete(plain);
  }

  /** Decodes a message that has been received in full. */
  #decodeComplete(bytes: Uint8Array): StreamMessage {
    return this.#readPlain(bytes) ?? problem('the message is truncated');
  }

  #readPlain(bytes: Uint8Array): StreamMessage | undefined {
    if (bytes[0] !== messageTypes.compressed) return this.#readMessage(bytes);
    const wrapped = this.#readStruct(compressed, bytes, 1);
    if (wrapped === undefined) return undefined;
    if ('type' in wrapped) return wrapped;
    const plain = decompressBody(bytes.subarray(1), wireLimits.streamBytesMax);
    if (plain === undefined) return problem('the compressed message is malformed or too large');
    if (plain[0] === messageTypes.compressed) return problem('the message is compressed twice');
    return this.#readMessage(plain) ?? problem('the message is truncated');
  }

  #readMessage(bytes: Uint8Array): StreamMessage | undefined {
    const type = bytes[0];
    if (type === messageTypes.pushPull) return this.#readPushPull(bytes);
    if (type === messageTypes.user) return this.#readUser(bytes);
    if (type === messageTypes.ping) {
      const read = this.#readStruct(ping, bytes, 1);
      return read === undefined || 'type' in read ? read : { type: 'ping', ping: read.value };
    }
    if (type === messageTypes.ack) {
      const read = this.#readStruct(ack, bytes, 1);
      return read === undefined || 'type' in read ? read : { type: 'ack', ack: read.value };
    }
    if (type === messageTypes.error) {
      const read = this.#readStruct(errorMessage, bytes, 1);
      if (read === undefined || 'type' in read) return read;
      return { type: 'error', error: read.value.error };
    }
    return problem(`unexpected message type ${type ?? 'none'} on a stream`);
  }

  #readPushPull(bytes: Uint8Array): StreamMessage | undefined {
    if (this.#header === undefined) {
      const read = this.#readStruct(pushPullHeader, bytes, 1);
      if (read === undefined || 'type' in read) return read;
      if (read.value.nodes > wireLimits.countMax) return problem('too many nodes');
      if (read.value.userStateLen > wireLimits.streamBytesMax) {
        return problem('the user state is too large');
      }
      this.#header = read.value;
      this.#position = read.endOffset;
    }
    while (this.#nodes.length < this.#header.nodes) {
      const read = this.#readStruct(nodeState, bytes, this.#position);
      if (read === undefined || 'type' in read) return read;
      // Copy the bytes, because the buffer is reallocated when it grows.
      const { value } = read;
      this.#nodes.push({
        ...value,
        addr: copyOf(value.addr),
        meta: copyOf(value.meta),
        vsn: copyOf(value.vsn),
      });
      this.#position = read.endOffset;
    }
    const end = this.#position + this.#header.userStateLen;
    if (bytes.length < end) return this.#await(end);
    const userState = copyOf(bytes, this.#position, end);
    const { join } = this.#header;
    return { type: 'pushPull', state: { join, nodes: this.#nodes, userState } };
  }

  #readUser(bytes: Uint8Array): StreamMessage | undefined {
    const read = this.#readStruct(userMessageHeader, bytes, 1);
    if (read === undefined || 'type' in read) return read;
    const { value, endOffset } = read;
    if (value.userMsgLen > wireLimits.streamBytesMax) return problem('the message is too large');
    const end = endOffset + value.userMsgLen;
    if (bytes.length < end) return this.#await(end);
    return { type: 'user', message: copyOf(bytes, endOffset, end) };
  }

  #readStruct<T>(
    type: WireType<T>,
    bytes: Uint8Array,
    start: number,
  ): { readonly value: T; readonly endOffset: number } | StreamMessage | undefined {
    const reader = new MsgpackReader(bytes, start);
    const value = type.read(reader);
    if (reader.problem === undefined) return { value, endOffset: reader.position };
    if (reader.problem !== 'truncated') return problem(reader.problem);
    return this.#await(reader.neededBytes);
  }

  #await(byteCount: number): undefined {
    this.#neededBytes = byteCount;
    return undefined;
  }
}

function problem(text: string): StreamMessage {
  return { type: 'problem', problem: text };
}
