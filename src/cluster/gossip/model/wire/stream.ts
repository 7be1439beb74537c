import { concatBytes, copyOf, equalBytes, readUint32, uint32Bytes } from '../../../../lib/bytes.ts';
import { compressMessage, decompressBody } from './compression.ts';
import { seal, sealedBytes, unseal } from './key-ring.ts';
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
import type { WireSettings } from './packet.ts';
import type { WireType } from './struct.ts';

/** The bytes to write for one message on a stream: label, encryption, compression. */
export function makeStreamBytes(message: Uint8Array, settings: WireSettings): Uint8Array {
  const { label, keyRing, compress, sealVersion: version, makeNonce } = settings;
  let body = compress ? compressMessage(message) : message;
  if (keyRing !== null) {
    const header = concatBytes(
      Uint8Array.of(messageTypes.encrypted),
      uint32Bytes(sealedBytes(version, body.length)),
    );
    const authData = concatBytes(header, label);
    body = concatBytes(header, seal(keyRing, body, { version, nonce: makeNonce(), authData }));
  }
  return concatBytes(labelHeader(label), body);
}

/** All that one side knows, in an exchange of states. */
export interface PushPull {
  readonly join: boolean;
  readonly nodes: readonly NodeState[];
  /** State of the layer above; empty when it has none. */
  readonly userState: Uint8Array;
}

/** An exchange of states as one message. */
export function encodePushPull({ join, nodes, userState }: PushPull): Uint8Array {
  const writer = new MsgpackWriter();
  writer.writeByte(messageTypes.pushPull);
  pushPullHeader.write(writer, { nodes: nodes.length, userStateLen: userState.length, join });
  for (const node of nodes) nodeState.write(writer, node);
  writer.append(userState);
  return writer.finish();
}

/** The header that says which cluster a packet or stream is for; nothing for the empty label. */
export function labelHeader(label: Uint8Array): Uint8Array {
  if (label.length === 0) return label;
  return concatBytes(Uint8Array.of(messageTypes.labelled, label.length), label);
}

/**
 * Splits the label from the start of a packet or stream. `missing`: more bytes must come before one
 * can say; `problem`: it is malformed.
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

/** What a stream can carry: one message each way. */
export type StreamMessage =
  | { readonly type: 'pushPull'; readonly state: PushPull }
  | { readonly type: 'ping'; readonly ping: Ping }
  | { readonly type: 'ack'; readonly ack: Ack }
  | { readonly type: 'user'; readonly message: Uint8Array }
  | { readonly type: 'error'; readonly error: string }
  | { readonly type: 'problem'; readonly problem: string };

const encryptedHeaderBytes = 5;

/**
 * Reads the one message of a stream from chunks of any size. Nothing is read twice but the struct at
 * which the bytes ended, and memory is bounded by `wireLimits.streamBytesMax`.
 */
export class StreamDecoder {
  readonly #settings: WireSettings;
  /** What has come; more room than bytes, so that appending is cheap. */
  #buffer = new Uint8Array(4096);
  #length = 0;
  /** What has come since, and is of no use alone. */
  #chunks: Uint8Array[] = [];
  #chunksLength = 0;
  /** No use to look again before there are as many bytes. */
  #neededBytes = 1;
  #isLabelRead = false;
  /** The header of an unwrapped push/pull of which the nodes are being read. */
  #header: PushPullHeader | undefined;
  #nodes: NodeState[] = [];
  /** Where the next struct begins in the plain bytes. */
  #position = 0;
  #isDone = false;

  constructor(settings: WireSettings) {
    this.#settings = settings;
  }

  /** The message once it is complete, or what is wrong with it; after that, nothing. */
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
      if (!equalBytes(split.label, this.#settings.label)) return problem('the label is another');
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
    const plain = unseal(keyRing, bytes.subarray(encryptedHeaderBytes, end), authData);
    if (plain === undefined) return problem('no installed keys could decrypt the message');
    return this.#readWhole(plain);
  }

  /** Reads a message of which all bytes are there. */
  #readWhole(bytes: Uint8Array): StreamMessage {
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
    return problem(`a message of type ${type ?? 'none'} does not belong on a stream`);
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
      this.#position = read.endsAt;
    }
    while (this.#nodes.length < this.#header.nodes) {
      const read = this.#readStruct(nodeState, bytes, this.#position);
      if (read === undefined || 'type' in read) return read;
      // The buffer moves when it grows, so nodes keep bytes of their own.
      const { value } = read;
      this.#nodes.push({
        ...value,
        addr: copyOf(value.addr),
        meta: copyOf(value.meta),
        vsn: copyOf(value.vsn),
      });
      this.#position = read.endsAt;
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
    const { value, endsAt } = read;
    if (value.userMsgLen > wireLimits.streamBytesMax) return problem('the message is too large');
    const end = endsAt + value.userMsgLen;
    if (bytes.length < end) return this.#await(end);
    return { type: 'user', message: copyOf(bytes, endsAt, end) };
  }

  #readStruct<T>(
    type: WireType<T>,
    bytes: Uint8Array,
    start: number,
  ): { readonly value: T; readonly endsAt: number } | StreamMessage | undefined {
    const reader = new MsgpackReader(bytes, start);
    const value = type.read(reader);
    if (reader.problem === undefined) return { value, endsAt: reader.position };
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
