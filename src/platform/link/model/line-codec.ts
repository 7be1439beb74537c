/** The control link's wire format: one JSON message per line. */

import { taskLimits } from '../../../domain/tasks/limits.ts';
import { isTooDeep } from '../../../lib/json-depth.ts';
import { findViolation } from '../../../lib/validate.ts';
import { describeViolation } from '../../../lib/validation-message.ts';
import { isoTime } from '../../../lib/wall-time.ts';
import type { LinkMessage, MessageType, OutgoingMessage } from './messages.ts';
import type { LinkProtocol } from './protocol.ts';

/**
 * The result of decoding one line. An invalid line is counted and reported, but does not end the
 * stream.
 */
export type Decoded =
  | { readonly ok: true; readonly message: LinkMessage }
  | {
      readonly ok: false;
      readonly problem: 'bad_json' | 'unknown_type' | 'bad_message';
      readonly detail: string;
      /** The id of the rejected message, if it could be read. */
      readonly messageId?: string;
    };

function isMessageType({ schemas }: LinkProtocol, type: unknown): type is MessageType {
  return typeof type === 'string' && Object.hasOwn(schemas, type);
}

/** Decodes one line, given without its newline. Never throws. */
export function decodeLine(protocol: LinkProtocol, line: string): Decoded {
  if (isTooDeep(line)) {
    return { ok: false, problem: 'bad_json', detail: 'the line is nested too deeply' };
  }
  let value: unknown;
  try {
    value = JSON.parse(line);
  } catch {
    return { ok: false, problem: 'bad_json', detail: 'the line is not JSON' };
  }
  if (typeof value !== 'object' || value === null) {
    return { ok: false, problem: 'bad_json', detail: 'the line is not a JSON object' };
  }
  const messageId =
    'message_id' in value && typeof value.message_id === 'string'
      ? { messageId: value.message_id.slice(0, 128) }
      : {};
  const type = 'message_type' in value ? value.message_type : undefined;
  if (!isMessageType(protocol, type)) {
    const detail =
      typeof type === 'string'
        ? `unknown message type ${JSON.stringify(type.slice(0, 64))}`
        : 'message_type is missing or not a string';
    return { ok: false, problem: 'unknown_type', detail, ...messageId };
  }
  const violation = findViolation(protocol.schemas[type], value);
  if (violation) {
    // Truncate the path, which can be as long as the message itself.
    const detail = `${violation.path.slice(0, 256) || 'the message'} ${describeViolation(violation)}`;
    return { ok: false, problem: 'bad_message', detail, ...messageId };
  }
  // The value has just passed the schema of its message type.
  return { ok: true, message: value as LinkMessage };
}

/** Encodes a message as one line, including the newline. */
export function encodeLine(message: LinkMessage): string {
  return `${JSON.stringify(message)}\n`;
}

/**
 * Splits a byte stream into lines, buffering at most one incomplete line of `maxBytes`. A longer
 * line makes `push` return null, after which the stream is unusable.
 */
export class LineSplitter {
  /** The first `restBytes` bytes hold the incomplete line. The remainder is spare capacity. */
  #rest = noBytes;
  #restBytes = 0;
  readonly #maxBytes: number;
  // Never strip a byte order mark, so that a line's content does not depend on chunk boundaries.
  readonly #decoder = new TextDecoder('utf-8', { ignoreBOM: true });

  constructor(maxBytes: number = taskLimits.linkLineBytesMax) {
    this.#maxBytes = maxBytes;
  }

  push(chunk: Uint8Array): string[] | null {
    const lastNewline = chunk.lastIndexOf(0x0a);
    if (lastNewline < 0) return this.#append(chunk) ? [] : null;
    const complete = this.#take(chunk.subarray(0, lastNewline));
    if (lastNewline + 1 < chunk.length && !this.#append(chunk.subarray(lastNewline + 1)))
      return null;
    if (complete.length > this.#maxBytes && longestLine(complete) > this.#maxBytes) return null;
    const lines = this.#decoder.decode(complete).split('\n');
    return lines.filter((line) => line !== '' && line !== '\r');
  }

  /** Returns the buffered bytes followed by `head`, and clears the buffer. */
  #take(head: Uint8Array): Uint8Array {
    if (this.#restBytes === 0) return head;
    const joined = new Uint8Array(this.#restBytes + head.length);
    joined.set(this.#rest.subarray(0, this.#restBytes));
    joined.set(head, this.#restBytes);
    this.#rest = noBytes;
    this.#restBytes = 0;
    return joined;
  }

  /**
   * Buffers a copy, since the caller may reuse its buffer. Returns false if the line is too long.
   */
  #append(tail: Uint8Array): boolean {
    const totalBytes = this.#restBytes + tail.length;
    if (totalBytes > this.#maxBytes) return false;
    if (totalBytes > this.#rest.length) {
      // Double the capacity, so that a line that arrives byte by byte is not copied for every byte.
      const grown = new Uint8Array(Math.min(this.#maxBytes, 2 * totalBytes));
      grown.set(this.#rest.subarray(0, this.#restBytes));
      this.#rest = grown;
    }
    this.#rest.set(tail, this.#restBytes);
    this.#restBytes = totalBytes;
    return true;
  }
}

const noBytes = new Uint8Array(0);

/** Returns the length of the longest line in bytes. */
function longestLine(bytes: Uint8Array): number {
  let longest = 0;
  let start = 0;
  while (start <= bytes.length) {
    const newline = bytes.indexOf(0x0a, start);
    const end = newline < 0 ? bytes.length : newline;
    longest = Math.max(longest, end - start);
    start = end + 1;
  }
  return longest;
}

/** Encodes outgoing messages, adding the sender, target, message id and timestamp. */
export class LinkEnvelope {
  readonly #senderId: string;
  readonly #boot: string;
  #count = 0;
  #stampMs = -1;
  #stamp = '';

  /** @param boot Distinguishes the message ids of this run of the daemon from earlier ones. */
  constructor(deps: { readonly senderId: string; readonly boot: string }) {
    this.#senderId = deps.senderId;
    this.#boot = deps.boot;
  }

  /** Returns the encoded line and the message id that a response will refer to. */
  wrap(
    outgoing: OutgoingMessage,
    targetId: string,
    wallMs: number,
  ): { readonly line: string; readonly messageId: string } {
    const messageId = outgoing.message_id ?? this.#nextId();
    const { message_type, reply_to, data } = outgoing;
    const line = encodeLine({
      message_type,
      sender_id: this.#senderId,
      target_id: targetId,
      message_id: messageId,
      ...(reply_to === undefined ? {} : { reply_to }),
      timestamp: this.#timestamp(wallMs),
      data,
      // The type and data come from the same message, so they match.
    } as Parameters<typeof encodeLine>[0]);
    return { line, messageId };
  }

  #nextId(): string {
    this.#count += 1;
    return `${this.#boot}-${this.#count}`;
  }

  /**
   * Caches the timestamp per millisecond: formatting a date costs more than the rest of the
   * envelope.
   */
  #timestamp(wallMs: number): string {
    if (wallMs !== this.#stampMs) {
      this.#stampMs = wallMs;
      this.#stamp = isoTime(wallMs);
    }
    return this.#stamp;
  }
}
