import { isTooDeep } from '../../../lib/json-depth.ts';
import { limits } from '../../../lib/limits.ts';
import { findViolation } from '../../../lib/validate.ts';
import { describeViolation } from '../../../lib/validation-message.ts';
import { isoTime } from '../../../lib/wall-time.ts';
import {
  type LinkMessage,
  linkMessages,
  type MessageType,
  type OutgoingMessage,
} from './messages.ts';

/** What became of one line. A refused line is counted and answered; the stream goes on. */
export type Decoded =
  | { readonly ok: true; readonly message: LinkMessage }
  | {
      readonly ok: false;
      readonly problem: 'bad_json' | 'unknown_type' | 'bad_message';
      readonly detail: string;
      /** Of the line that was refused, when it could be read. */
      readonly messageId?: string;
    };

function isMessageType(type: unknown): type is MessageType {
  return typeof type === 'string' && Object.hasOwn(linkMessages, type);
}

/** Reads one line (without its newline). Never throws. */
export function decodeLine(line: string): Decoded {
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
  if (!isMessageType(type)) {
    const detail =
      typeof type === 'string'
        ? `there is no message type ${JSON.stringify(type.slice(0, 64))}`
        : 'its message_type is missing or not text';
    return { ok: false, problem: 'unknown_type', detail, ...messageId };
  }
  const fault = findViolation(linkMessages[type], value);
  if (fault) {
    // A path in the message can be as long as the message.
    const detail = `${fault.path.slice(0, 256) || 'the message'} ${describeViolation(fault)}`;
    return { ok: false, problem: 'bad_message', detail, ...messageId };
  }
  // The schema of this message type has just accepted it.
  return { ok: true, message: value as LinkMessage };
}

/** The bytes of one message on the wire, as text. */
export function encodeLine(message: LinkMessage): string {
  return `${JSON.stringify(message)}\n`;
}

/**
 * Cuts a byte stream into lines. Holds at most one incomplete line of `maxBytes`; a longer one makes
 * `push` return null, after which the stream cannot be read any further.
 */
export class LineSplitter {
  /** Holds the incomplete line in its first `restBytes` bytes, and room to grow. */
  #rest = noBytes;
  #restBytes = 0;
  readonly #maxBytes: number;
  // A byte order mark is dropped nowhere: what a line says must not depend on how it was cut.
  readonly #decoder = new TextDecoder('utf-8', { ignoreBOM: true });

  constructor(maxBytes: number = limits.linkLineBytesMax) {
    this.#maxBytes = maxBytes;
  }

  push(chunk: Uint8Array): string[] | null {
    const lastNewline = chunk.lastIndexOf(0x0a);
    if (lastNewline < 0) return this.#keep(chunk) ? [] : null;
    const complete = this.#take(chunk.subarray(0, lastNewline));
    if (lastNewline + 1 < chunk.length && !this.#keep(chunk.subarray(lastNewline + 1))) return null;
    if (complete.length > this.#maxBytes && longestLine(complete) > this.#maxBytes) return null;
    const lines = this.#decoder.decode(complete).split('\n');
    return lines.filter((line) => line !== '' && line !== '\r');
  }

  /** What was kept, and `head` behind it. */
  #take(head: Uint8Array): Uint8Array {
    if (this.#restBytes === 0) return head;
    const joined = new Uint8Array(this.#restBytes + head.length);
    joined.set(this.#rest.subarray(0, this.#restBytes));
    joined.set(head, this.#restBytes);
    this.#rest = noBytes;
    this.#restBytes = 0;
    return joined;
  }

  /** Keeps a copy, since the caller's buffer may be reused. False when the line is too long. */
  #keep(tail: Uint8Array): boolean {
    const totalBytes = this.#restBytes + tail.length;
    if (totalBytes > this.#maxBytes) return false;
    if (totalBytes > this.#rest.length) {
      // Twice the room, so that a line that comes byte by byte is not copied for every byte.
      const roomier = new Uint8Array(Math.min(this.#maxBytes, 2 * totalBytes));
      roomier.set(this.#rest.subarray(0, this.#restBytes));
      this.#rest = roomier;
    }
    this.#rest.set(tail, this.#restBytes);
    this.#restBytes = totalBytes;
    return true;
  }
}

const noBytes = new Uint8Array(0);

/** Bytes of the longest line. */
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

/** Turns drafts into lines: fills in who, to whom, a number and the time. */
export class LinkEnvelope {
  readonly #senderId: string;
  readonly #boot: string;
  #count = 0;
  #stampMs = -1;
  #stamp = '';

  /** @param boot tells message ids of this start of the daemon from those of earlier ones */
  constructor(deps: { readonly senderId: string; readonly boot: string }) {
    this.#senderId = deps.senderId;
    this.#boot = deps.boot;
  }

  /** The line, and the id by which its answer will name it. */
  seal(
    draft: OutgoingMessage,
    targetId: string,
    wallMs: number,
  ): { readonly line: string; readonly messageId: string } {
    const messageId = draft.message_id ?? this.#nextId();
    const { message_type, reply_to, data } = draft;
    const line = encodeLine({
      message_type,
      sender_id: this.#senderId,
      target_id: targetId,
      message_id: messageId,
      ...(reply_to === undefined ? {} : { reply_to }),
      timestamp: this.#timestamp(wallMs),
      data,
      // Type and data come from one draft, so that they belong together.
    } as Parameters<typeof encodeLine>[0]);
    return { line, messageId };
  }

  #nextId(): string {
    this.#count += 1;
    return `${this.#boot}-${this.#count}`;
  }

  /** Formatting a date costs more than the rest of the envelope: once per millisecond will do. */
  #timestamp(wallMs: number): string {
    if (wallMs !== this.#stampMs) {
      this.#stampMs = wallMs;
      this.#stamp = isoTime(wallMs);
    }
    return this.#stamp;
  }
}
