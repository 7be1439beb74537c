/**
 * Answers requests for attributes, so that the size in the kernel agrees with the pages that it has cached.
 *
 * A path has the size of its open version, and all handles share one cached answer, so that the size of a
 * growing file never goes back. A `SizeQueue` decides when each response is sent.
 */
import { isInside } from '../../../domain/nodes/shares.ts';
import type { OpenFile, OpenFiles } from './sftp-open-files.ts';
import {
  dataBytesOf,
  firstString,
  modifiedAt,
  openFlags,
  packetOf,
  partsOf,
  type RelayPorts,
  type Steps,
  sizeFlag,
  sizeOf,
  stringOf,
  types,
  withSize,
  writeOf,
} from './sftp-packets.ts';
import { cacheMs, SizeQueue } from './sftp-size-queue.ts';

/** Paths without readers are forgotten each time that this many have been added. */
const idlePathsMax = 1024;
/** A file that was modified this recently, by either clock, may be modified again in the same second. */
const recentMs = 60_000;
/** The kernel ignores a response that overlaps another, so an expiry is sent this many times. */
const expiryResponses = 64;

interface MountState {
  /** How much of an acknowledged append the server has not been sent. */
  heldBytesOf(path: string): number;
  /** When sshfs last had no free thread. */
  saturatedAtMs(): number;
  reportWrongRead(): void;
}

interface PathState {
  path: string;
  cached?: {
    readonly file: OpenFile;
    readonly attributes: Buffer;
    readonly atMs: number;
    readonly generation: number;
  };
  readonly queue: SizeQueue;
  /** The latest modification time, and when the pages that were read in its second must be dropped. */
  modified?: { readonly seconds: number; readonly expiresAtMs: number; expiries: number };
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

  /** Follows a request that may change a file. */
  observe(packet: Buffer): void {
    this.#generation++;
    const [type, , body] = partsOf(packet);
    if (![types.write, types.setstat, types.fsetstat, types.open].includes(type)) return;
    const [name, rest] = firstString(body);
    const { queue } = this.#stateOf(this.#files.get(name)?.path ?? name);
    if (type === types.write) {
      const { offset, data } = writeOf(body);
      queue.write(offset + data.length);
    } else if (rest.readUInt32BE(0) & (type === types.open ? openFlags.truncate : sizeFlag))
      queue.truncate();
  }

  close(file: OpenFile): void {
    this.#stateOf(file.path).queue.close(file);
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

  read(packet: Buffer): Buffer[] {
    const [, id, body] = partsOf(packet);
    const [handle, range] = firstString(body);
    const file = this.#files.get(handle);
    if (file === undefined) return [packet];
    const [offset, lengthBytes] = [Number(range.readBigUInt64BE(0)), range.readUInt32BE(8)];
    const finish = this.#stateOf(file.path).queue.read(file, offset, lengthBytes);
    this.#steps.expect(id, (type, response) => {
      const dataBytes = dataBytesOf(type, response);
      const outcome = finish(dataBytes ?? 0);
      if (outcome !== 'complete') this.#generation++;
      // sshfs turns every error of a READ into the end of the file.
      if (dataBytes === undefined || outcome === 'padded') this.#mount.reportWrongRead();
      return true;
    });
    return [packet];
  }

  fstat(packet: Buffer): Buffer[] {
    const [, id, body] = partsOf(packet);
    const file = this.#files.get(firstString(body)[0]);
    if (file === undefined) return [packet];
    const { cached } = this.#stateOf(file.path);
    const requestedAtMs = this.#ports.clock.now();
    const isFresh =
      cached?.generation === this.#generation &&
      this.#files.readersOf(file.path).includes(cached.file) &&
      requestedAtMs - cached.atMs < cacheMs &&
      this.#mount.heldBytesOf(file.path) === 0;
    const respond = (current: Buffer) => {
      const attributes = this.#withExpiry(file.path, current);
      this.#stateOf(file.path).queue.add({ id, attributes, requestedAtMs, file });
    };
    if (!isFresh) return [this.#examine(id, file, respond)];
    respond(cached.attributes);
    return [];
  }

  lstat(packet: Buffer): Buffer[] {
    const [, id, body] = partsOf(packet);
    const [path] = firstString(body);
    const heldBytes = this.#mount.heldBytesOf(path);
    const requestedAtMs = this.#ports.clock.now();
    const send = (attributes: Buffer) =>
      this.#stateOf(path).queue.add({ id, attributes, requestedAtMs });
    let known: { readonly reader: OpenFile; readonly sizeBytes: number } | undefined;
    // Files are opened and closed while a request is under way.
    const respond = (attributes: Buffer) => {
      const [reader] = this.#files.readersOf(path);
      if (reader === undefined) send(withSize(attributes, sizeOf(attributes) + heldBytes));
      else if (reader === known?.reader) send(withSize(attributes, known.sizeBytes));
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
   * Later responses therefore have another time. Programs do not see it, because fstat(2) becomes an LSTAT.
   */
  #withExpiry(path: string, attributes: Buffer): Buffer {
    const { clock } = this.#ports;
    const [state, seconds] = [this.#stateOf(path), attributes.readUInt32BE(modifiedAt)];
    if (state.modified?.seconds !== seconds) {
      const isRecent = Math.abs(clock.wallNow() - seconds * 1000) < recentMs;
      state.modified = {
        seconds,
        expiresAtMs: clock.now() + 1000,
        expiries: isRecent ? expiryResponses : 0,
      };
    }
    if (state.modified.expiries === 0 || clock.now() < state.modified.expiresAtMs)
      return attributes;
    state.modified.expiries--;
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

  #stateOf(path: string): PathState {
    const known = this.#byPath.get(path);
    if (known) return known;
    if (++this.#addedPaths % idlePathsMax === 0)
      for (const other of this.#byPath.keys())
        if (this.#files.readersOf(other).length === 0) this.#byPath.delete(other);
    const state: PathState = {
      path,
      queue: new SizeQueue(this.#ports, {
        readers: () => this.#files.readersOf(state.path).length,
        isOpenRequest: (id) => this.#files.readersOf(state.path).some((it) => it.requestId === id),
        heldBytes: () => this.#mount.heldBytesOf(state.path),
        saturatedAtMs: () => this.#mount.saturatedAtMs(),
      }),
    };
    this.#byPath.set(path, state);
    return state;
  }
}
