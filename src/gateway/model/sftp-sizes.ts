/**
 * Answers requests for attributes, so that the size in the kernel agrees with the pages that it has cached.
 *
 * A path has the size of its open version, and all handles share one cached answer, so that the size of a
 * growing file never goes back. The kernel sets a new size before it drops the last page, which is padded
 * with zeros, and a concurrent read(2) would return them. Every read(2) first asks for the size, so while
 * the size changes, the processes get their answers in turn.
 */
import { isInside } from '../../domain/nodes/shares.ts';
import type { OpenFile, OpenFiles } from './sftp-open-files.ts';
import {
  firstString,
  modifiedAt,
  packetOf,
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
/** A file that was modified this recently, by either clock, may be modified again in the same second. */
const recentMs = 60_000;
const never = Number.NEGATIVE_INFINITY;

interface MountState {
  /** How much of an acknowledged append the server has not been sent. */
  heldBytesOf(path: string): number;
  /** When sshfs last had no free thread. */
  saturatedAtMs(): number;
}

interface PathState {
  path: string;
  /** The latest size that the kernel was given. */
  sizeBytes?: number;
  cached?: {
    readonly file: OpenFile;
    readonly attributes: Buffer;
    readonly atMs: number;
    readonly generation: number;
  };
  readonly queue: { readonly id: number; readonly attributes: Buffer }[];
  /** How many further responses are sent one at a time. */
  turns: number;
  /** The latest modification time, and when the pages that were read in its second must be dropped. */
  modified?: { readonly seconds: number; expiresAtMs?: number | undefined };
  cancelTurn?: () => void;
  lastPageReads: number;
  respondedAtMs: number;
  /** The latest turn in which another node's change of the size may have taken effect. */
  changedAtMs: number;
}

export class Sizes {
  readonly #byPath = new Map<string, PathState>();
  readonly #ports: RelayPorts;
  readonly #steps: Steps;
  readonly #files: OpenFiles;
  readonly #mount: MountState;
  /** Counts the requests that may have changed a file. */
  #generation = 0;
  #addedPaths = 0;

  constructor(ports: RelayPorts, steps: Steps, files: OpenFiles, mount: MountState) {
    this.#ports = ports;
    this.#steps = steps;
    this.#files = files;
    this.#mount = mount;
  }

  /** Follows a request that may change a file, before `OpenFiles` does. */
  observe(packet: Buffer): void {
    this.#generation++;
    const [type, , body] = partsOf(packet);
    if (![types.write, types.setstat, types.fsetstat, types.close].includes(type)) return;
    const [name] = firstString(body);
    const file = this.#files.get(name);
    const state = this.#stateOf(file?.path ?? name);
    if (type === types.close) {
      if (this.#files.readersOf(state.path).some((it) => it !== file)) return;
      // The next reader may open another version.
      state.turns = 0;
      for (const { id, attributes } of state.queue.splice(0)) this.#send(state, id, attributes);
    } else if (type === types.write && state.sizeBytes !== undefined) {
      const { offset, data } = writeOf(body);
      state.sizeBytes = Math.max(state.sizeBytes, offset + data.length);
    }
    state.changedAtMs = never;
  }

  /** The kernel's size and pages move with a file that the task itself renames. */
  rename(from: string, to: string): void {
    const moved = [...this.#byPath.values()].filter(({ path }) => isInside(path, from));
    this.#byPath.delete(to);
    for (const state of moved) {
      this.#byPath.delete(state.path);
      state.path = to + state.path.slice(from.length);
      this.#byPath.set(state.path, state);
    }
  }

  /** A process that reads the last page keeps it locked, and then needs a turn to copy it. */
  read(packet: Buffer): Buffer[] {
    const [, id, body] = partsOf(packet);
    const [handle, range] = firstString(body);
    const state = this.#stateOf(this.#files.get(handle)?.path ?? '');
    if (Number(range.readBigUInt64BE(0)) + range.readUInt32BE(8) <= (state.sizeBytes ?? 0))
      return [packet];
    state.lastPageReads++;
    this.#steps.expect(id, () => {
      state.lastPageReads--;
      state.respondedAtMs = this.#ports.clock.now();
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
      this.#mount.heldBytesOf(file.path) === 0;
    const respond = (attributes: Buffer) =>
      this.#respond(id, file.path, this.#withExpiry(file.path, attributes));
    if (!isFresh) return [this.#examine(id, file, respond)];
    respond(cached.attributes);
    return [];
  }

  lstat(packet: Buffer): Buffer[] {
    const [, id, body] = partsOf(packet);
    const [path] = firstString(body);
    const heldBytes = this.#mount.heldBytesOf(path);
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

  /**
   * The kernel drops a file's pages when its time changes, which misses a second write within one second.
   * One later response therefore has another time. Programs do not see it, because fstat(2) becomes an LSTAT.
   */
  #withExpiry(path: string, attributes: Buffer): Buffer {
    const { clock } = this.#ports;
    const [state, seconds] = [this.#stateOf(path), attributes.readUInt32BE(modifiedAt)];
    if (state.modified?.seconds !== seconds) {
      const isRecent = Math.abs(clock.wallNow() - seconds * 1000) < recentMs;
      state.modified = { seconds, expiresAtMs: isRecent ? clock.now() + 1000 : undefined };
    }
    if (clock.now() < (state.modified.expiresAtMs ?? Number.POSITIVE_INFINITY)) return attributes;
    state.modified.expiresAtMs = undefined;
    const changed = Buffer.from(attributes);
    changed.writeUInt32BE(Math.abs(seconds - 1), modifiedAt);
    return changed;
  }

  /** Returns an FSTAT whose result is cached. */
  #examine(
    id: number,
    file: OpenFile,
    done: (attributes: Buffer) => void,
    passesErrors = true,
  ): Buffer {
    const [generation, atMs] = [this.#generation, this.#ports.clock.now()];
    const heldBytes = this.#mount.heldBytesOf(file.path);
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
    if (state.queue.push({ id, attributes }) > queuedMax) this.#ports.abort();
    else this.#drain(state);
  }

  #drain(state: PathState): void {
    const { clock } = this.#ports;
    state.cancelTurn?.();
    for (let [next] = state.queue; next; [next] = state.queue) {
      const sizeBytes = this.#sizeToSend(state, sizeOf(next.attributes));
      const isChange = sizeBytes !== (state.sizeBytes ?? sizeBytes);
      const readers = isChange ? this.#files.readersOf(state.path).length : 0;
      // The kernel ignores a response if it has applied another since the request, so every process may need
      // a turn before the size takes effect.
      if (readers > 0) state.turns = 2 * (readers + state.queue.length);
      if (state.turns > 0) {
        const waitMs =
          state.lastPageReads > 0 ? turnMs : state.respondedAtMs + turnMs - clock.now();
        if (waitMs > 0) {
          state.cancelTurn = clock.after(waitMs, () => this.#drain(state));
          return;
        }
        state.turns--;
        if (readers > 0 || clock.now() - state.changedAtMs < cacheMs)
          state.changedAtMs = clock.now();
      }
      state.queue.shift();
      this.#send(state, next.id, withSize(next.attributes, sizeBytes));
    }
  }

  /**
   * Postpones growth while a READ may be waiting for a thread of sshfs. The previous change then waits for
   * that page, and will clear everything in it beyond its own size.
   */
  #sizeToSend({ path, sizeBytes, changedAtMs }: PathState, actualBytes: number): number {
    const nowMs = this.#ports.clock.now();
    const isPostponed =
      nowMs - changedAtMs < cacheMs &&
      nowMs - this.#mount.saturatedAtMs() < 2 * turnMs &&
      this.#mount.heldBytesOf(path) === 0;
    return isPostponed ? Math.min(sizeBytes ?? actualBytes, actualBytes) : actualBytes;
  }

  #send(state: PathState, id: number, attributes: Buffer): void {
    state.sizeBytes = sizeOf(attributes);
    state.respondedAtMs = this.#ports.clock.now();
    this.#ports.toClient(packetOf(types.attrs, id, attributes));
  }

  #stateOf(path: string): PathState {
    const known = this.#byPath.get(path);
    if (known) return known;
    if (++this.#addedPaths % idlePathsMax === 0)
      for (const [other, { queue }] of this.#byPath)
        if (queue.length + this.#files.readersOf(other).length === 0) this.#byPath.delete(other);
    const state = {
      path,
      queue: [],
      turns: 0,
      lastPageReads: 0,
      respondedAtMs: never,
      changedAtMs: never,
    };
    this.#byPath.set(path, state);
    return state;
  }
}
