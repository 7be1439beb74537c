import { copyOf } from '../../lib/bytes.ts';
import { usualTexts } from './errors.ts';
import {
  commands,
  encodeRefusal,
  type Header,
  headerBytes,
  memoryErrors,
  viewOf,
  writeHeader,
} from './frames.ts';
import { copyBytes, joined } from './incoming.ts';

/** Answers are gathered up to here; those of a batch, too. */
export const gatheredBytesMax = 1 << 20;
/** Beyond that, room for the answers without data that one batch can have. */
const spareBytes = 1 << 20;
const empty: Uint8Array = new Uint8Array(0);

/** Answers on their way out, gathered for one write. One for all conversations: each leaves it empty. */
export class Answers {
  readonly bytes = new Uint8Array(gatheredBytesMax + spareBytes);
  readonly view = viewOf(this.bytes);
  length = 0;
  /** Where the last one begins. */
  lastStart = 0;

  hasRoomFor(length: number): boolean {
    return this.length + length <= this.bytes.length;
  }

  /** @param head of the request */
  putHeader({ version, handle, requestId }: Header, command: number, size: number): void {
    this.lastStart = this.length;
    const answer = { version, command, flags: 0, handle, size, requestId };
    writeHeader(this.view, this.length, answer);
    this.length += headerBytes;
  }

  /** @param start where in the bytes that is which is meant */
  put(bytes: Uint8Array, start = 0, length = bytes.length): void {
    copyBytes(bytes, start, length, this.bytes, this.length);
    this.length += length;
  }

  /** Takes those out again that begin there. */
  takeFrom(start: number): Uint8Array {
    const taken = copyOf(this.bytes, start, this.length);
    this.length = start;
    return taken;
  }
}

/** What goes out on one connection: keeps what the other end does not take. */
export class Outgoing {
  readonly answers: Answers;
  /** See `MemoryWire`. */
  readonly #wire: { write(bytes: Uint8Array, length: number): number };
  #unsent = empty;
  /** Is all that is answered now one answer? */
  isInBatch = false;

  constructor(answers: Answers, wire: { write(bytes: Uint8Array, length: number): number }) {
    this.answers = answers;
    this.#wire = wire;
  }

  get unsentBytes(): number {
    return this.#unsent.length;
  }

  /** Does the other end take nothing now? */
  get isStuck(): boolean {
    return this.#unsent.length > 0;
  }

  /** The other end takes bytes again. */
  drained(): void {
    const unsent = this.#unsent;
    this.#unsent = empty;
    this.send(unsent);
  }

  /** @param start where in the bytes the payload is */
  answer(
    head: Header,
    bytes: Uint8Array,
    command: number = commands.OK,
    start = 0,
    length = bytes.length,
  ): void {
    const { answers } = this;
    if (!this.canAnswer(head, length)) return;
    this.reserve(headerBytes + length);
    answers.putHeader(head, command, length);
    if (length === 0) return;
    if (headerBytes + length > answers.bytes.length) {
      this.flush();
      this.send(bytes);
      return;
    }
    answers.put(bytes, start, length);
  }

  /** False: a batch has no room for so much, and that was said. */
  canAnswer(head: Header, length: number): boolean {
    if (!this.isInBatch || this.answers.length + length <= gatheredBytesMax) return true;
    this.refuse(head, memoryErrors.OVERFLOW, 'the answers of a batch have at most 1 MiB');
    return false;
  }

  /** Version 1 has no room for reasons. */
  refuse(head: Header, code: number, text = usualTexts[code] ?? ''): void {
    const payload = head.version === 1 ? empty : encodeRefusal({ code, text });
    this.reserve(headerBytes + payload.length);
    this.answers.putHeader(head, commands.ERROR, payload.length);
    this.answers.put(payload);
  }

  /** What is answered meanwhile goes out as the payload of one answer. */
  batch(head: Header, answerAll: () => void): void {
    const { answers } = this;
    // So that nothing of it is sent before its size is known.
    this.reserve(answers.bytes.length);
    const from = answers.length;
    answers.length += headerBytes;
    this.isInBatch = true;
    answerAll();
    this.isInBatch = false;
    const { length } = answers;
    answers.length = from;
    answers.putHeader(head, commands.OK, length - from - headerBytes);
    answers.length = length;
  }

  /** Makes room for so much of answers. */
  reserve(length: number): void {
    if (!this.isInBatch && !this.answers.hasRoomFor(length)) this.flush();
  }

  flush(): void {
    const { bytes, length } = this.answers;
    if (length === 0) return;
    this.answers.length = 0;
    this.send(bytes, length);
  }

  /** Past the answers: they are to be flushed first. */
  send(bytes: Uint8Array, length = bytes.length): void {
    if (length === 0) return;
    if (this.#unsent.length > 0) {
      this.#unsent = joined(this.#unsent, bytes.subarray(0, length));
      return;
    }
    const taken = this.#wire.write(bytes, length);
    if (taken < length) this.#unsent = copyOf(bytes, taken, length);
  }
}
