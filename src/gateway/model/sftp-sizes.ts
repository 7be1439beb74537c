/**
 * Answers requests for attributes, so that the size in the kernel agrees with the pages that it has cached.
 *
 * A path has the size of its open version, and all handles share one cached answer, so that the size of a
 * growing file never goes back. The kernel sets a new size before it drops the last page, which is padded
 * with zeros, and a concurrent read(2) would return them. Every read(2) first asks for the size, so while
 * the size changes, the processes get their answers in turn.
 */
import type { OpenFile, OpenFiles } from './sftp-open-files.ts';
import {
  firstString,
  packetOf,
  pageBytes,
  partsOf,
  type RelayPorts,
  type Steps,
  sizeOf,
  stringOf,
  types,
  withSize,
  writeOf,
} from './sftp-packets.ts';

/** Without a cache, each read(2) would cost a round trip. */
const cacheMs = 1000;
/** The time that a process has to act on a response. It needs microseconds once it runs. */
const turnMs = 10;
/** Paths that nobody reads are forgotten each time that this many have been added. */
const idlePathsMax = 1024;
/** Only a hostile client has this many unanswered requests. */
const queuedMax = 1024;

interface PathState {
  /** What the kernel has, or will have after the queued responses. */
  sizeBytes?: number;
  cached?: {
    readonly file: OpenFile;
    readonly attributes: Buffer;
    readonly atMs: number;
    readonly generation: number;
  };
  readonly queue: Buffer[];
  /** How many further responses are sent one at a time. */
  turns: number;
  respondedAtMs: number;
}

export class Sizes {
  readonly #byPath = new Map<string, PathState>();
  readonly #ports: RelayPorts;
  readonly #steps: Steps;
  readonly #files: OpenFiles;
  readonly #heldBytesOf: (path: string) => number;
  /** Counts the requests that may have changed a file. */
  #generation = 0;
  #addedPaths = 0;

  /** @param heldBytesOf Returns how much of an acknowledged append the server has not been sent. */
  constructor(
    ports: RelayPorts,
    steps: Steps,
    files: OpenFiles,
    heldBytesOf: (path: string) => number,
  ) {
    this.#ports = ports;
    this.#steps = steps;
    this.#files = files;
    this.#heldBytesOf = heldBytesOf;
  }

  /** Follows a request that may change a file. */
  observe(packet: Buffer): void {
    this.#generation++;
    const [type, , body] = partsOf(packet);
    if (type !== types.write) return;
    const { handle, offset, data } = writeOf(body);
    const state = this.#byPath.get(this.#files.get(handle)?.path ?? '');
    if (state?.sizeBytes !== undefined)
      state.sizeBytes = Math.max(state.sizeBytes, offset + data.length);
  }

  /** A process that gets the last page needs a turn to copy it. */
  read(packet: Buffer): Buffer[] {
    const [, id, body] = partsOf(packet);
    const file = this.#files.get(firstString(body)[0]);
    this.#steps.expect(id, (type, data) => {
      if (file && (type !== types.data || data.readUInt32BE(0) % pageBytes > 0))
        this.#stateOf(file.path).respondedAtMs = this.#ports.clock.now();
      return true;
    });
    return [packet];
  }

  fstat(packet: Buffer): Buffer[] {
    const [, id, body] = partsOf(packet);
    const file = this.#files.get(firstString(body)[0]);
    if (file === undefined) return [packet];
    const { cached } = this.#stateOf(file.path);
    const isFresh =
      cached?.generation === this.#generation &&
      this.#files.readersOf(file.path).includes(cached.file) &&
      this.#ports.clock.now() - cached.atMs < cacheMs &&
      this.#heldBytesOf(file.path) === 0;
    const respond = (attributes: Buffer) => this.#respond(id, file.path, attributes);
    if (!isFresh) return [this.#examine(id, file, respond)];
    respond(cached.attributes);
    return [];
  }

  lstat(packet: Buffer): Buffer[] {
    const [, id, body] = partsOf(packet);
    const [path] = firstString(body);
    const heldBytes = this.#heldBytesOf(path);
    let known: { readonly reader: OpenFile; readonly sizeBytes: number } | undefined;
    // Files are opened and closed while a request is under way.
    const respond = (attributes: Buffer) => {
      const [reader] = this.#files.readersOf(path);
      if (reader === undefined)
        this.#respond(id, path, withSize(attributes, sizeOf(attributes) + heldBytes));
      else if (reader === known?.reader)
        this.#respond(id, path, withSize(attributes, known.sizeBytes));
      else this.#ports.toServer(measure(reader, () => respond(attributes)));
    };
    const measure = (reader: OpenFile, done?: () => void) => {
      const record = (attributes: Buffer) => {
        known = { reader, sizeBytes: sizeOf(attributes) };
        done?.();
      };
      return this.#examine(id, reader, record, done !== undefined);
    };
    const [first] = this.#files.readersOf(path);
    const requests = first ? [measure(first), packet] : [packet];
    this.#steps.expect(id, (type, attributes) => {
      if (type === types.attrs) respond(attributes);
      return type !== types.attrs;
    });
    return requests;
  }

  /** Returns an FSTAT whose result is cached. */
  #examine(
    id: number,
    file: OpenFile,
    done: (attributes: Buffer) => void,
    passesErrors = true,
  ): Buffer {
    const [generation, atMs] = [this.#generation, this.#ports.clock.now()];
    const heldBytes = this.#heldBytesOf(file.path);
    this.#steps.expect(id, (type, body) => {
      if (type !== types.attrs) return passesErrors;
      const attributes = withSize(body, sizeOf(body) + heldBytes);
      this.#stateOf(file.path).cached = { file, attributes, atMs, generation };
      done(attributes);
      return false;
    });
    return packetOf(types.fstat, id, stringOf(file.handle));
  }

  #respond(id: number, path: string, attributes: Buffer): void {
    const state = this.#stateOf(path);
    const sizeBytes = sizeOf(attributes);
    if (sizeBytes !== (state.sizeBytes ?? sizeBytes)) {
      // The kernel ignores a response if it has applied another since the request, so every process may need
      // a turn before the size takes effect.
      const readers = this.#files.readersOf(path).length;
      if (readers > 0) state.turns = readers + 2 * (state.queue.length + 1);
    }
    state.sizeBytes = sizeBytes;
    const response = packetOf(types.attrs, id, attributes);
    if (state.turns === 0) this.#send(state, response);
    else if (state.queue.push(response) === 1) this.#takeTurn(state);
    else if (state.queue.length > queuedMax) this.#ports.abort();
  }

  #takeTurn(state: PathState): void {
    const { clock } = this.#ports;
    const waitMs = () => state.respondedAtMs + turnMs - clock.now();
    if (waitMs() <= 0) {
      const count = --state.turns > 0 ? 1 : state.queue.length;
      for (const response of state.queue.splice(0, count)) this.#send(state, response);
    }
    if (state.queue.length > 0) clock.after(Math.max(1, waitMs()), () => this.#takeTurn(state));
  }

  #send(state: PathState, response: Buffer): void {
    state.respondedAtMs = this.#ports.clock.now();
    this.#ports.toClient(response);
  }

  #stateOf(path: string): PathState {
    const known = this.#byPath.get(path);
    if (known) return known;
    if (++this.#addedPaths % idlePathsMax === 0)
      for (const [other, { queue }] of this.#byPath)
        if (queue.length + this.#files.readersOf(other).length === 0) this.#byPath.delete(other);
    const state = { queue: [], turns: 0, respondedAtMs: Number.NEGATIVE_INFINITY };
    this.#byPath.set(path, state);
    return state;
  }
}
