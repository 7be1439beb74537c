/**
 * Keeps two versions of a file from being open in one mount.
 *
 * With sshfs, the kernel has one size and one page cache per path, even after another node has replaced the
 * file. The size therefore stays that of the open version, and opening another version waits until the first
 * is closed, or fails. SFTP has no inode numbers, so versions differ by size, time and first bytes.
 */
import {
  firstString,
  isSuccess,
  openFlags,
  packetOf,
  partsOf,
  type RelayPorts,
  type Steps,
  statusOf,
  stringOf,
  types,
  uint32,
} from './sftp-packets.ts';

/** Another process may be about to close the old version, and close(2) reaches sshfs with a delay. */
const closeMsMax = 2000;
const retryMs = 20;
/**
 * A waiting request occupies one of the ten threads of sshfs, and closing the old version needs one too.
 * Further readers therefore get the old version, but only for `closeMsMax`.
 */
const waitingMax = 8;
/** The offset and length of the compared bytes. */
const sampleRange = Buffer.concat([Buffer.alloc(8), uint32(4096)]);
/** Positions in the attributes. OpenSSH always sends all fields. */
const [sizeAt, modifiedAt] = [4, 28];

export interface OpenFile {
  readonly handle: string;
  readonly flags: number;
  path: string;
  /** How many times sshfs has received the handle and not closed it. */
  uses: number;
  /** When another version was first seen. */
  replacedAtMs?: number;
}

interface Version {
  attributes?: readonly [size: number, modified: number];
  sample?: Buffer;
}

const isReadable = ({ flags }: OpenFile) => (flags & openFlags.read) !== 0;

function isSameStart({ sample: one }: Version, { sample: other }: Version): boolean {
  return !(one && other) || one.subarray(0, other.length).equals(other.subarray(0, one.length));
}

/** A file may be changing, so the open one is examined before and after the new one. */
function isSameFile(before: Version, opened: Version, after: Version): boolean {
  const isBetween = opened.attributes?.every((value, index) => {
    const ends = [before, after].map(({ attributes }) => attributes?.[index] ?? Number.NaN);
    return Math.min(...ends) <= value && value <= Math.max(...ends);
  });
  return isBetween === true && (isSameStart(before, opened) || !isSameStart(before, after));
}

export class OpenFiles {
  readonly #byHandle = new Map<string, OpenFile>();
  /** The ids of the OPEN requests that wait for another version to be closed. */
  readonly #waiting = new Set<number>();
  readonly #ports: RelayPorts;
  readonly #steps: Steps;

  constructor(ports: RelayPorts, steps: Steps) {
    this.#ports = ports;
    this.#steps = steps;
  }

  get(handle: string): OpenFile | undefined {
    return this.#byHandle.get(handle);
  }

  /** Returns whether this CLOSE is the last one for its handle. */
  close(body: Buffer): boolean {
    const file = this.#byHandle.get(firstString(body)[0]);
    return file === undefined || (--file.uses === 0 && this.#byHandle.delete(file.handle));
  }

  /** Follows the requests that open and rename files. */
  observe(packet: Buffer): void {
    const [type, id, body] = partsOf(packet);
    if (![types.open, types.rename, types.extended].includes(type)) return;
    const [name, rest] = firstString(body);
    if (type === types.open) this.#open(id, name, rest.readUInt32BE(0));
    else if (type === types.rename) this.#rename(id, body);
    else if (name === 'posix-rename@openssh.com') this.#rename(id, rest);
  }

  /** Returns the requests for an LSTAT. The size of another version would cut reads and mappings short. */
  stat(packet: Buffer): Buffer[] {
    const [, id, body] = partsOf(packet);
    const file = this.#at(firstString(body)[0]).find(isReadable);
    if (file === undefined) return [packet];
    let size: bigint | undefined;
    this.#steps.expect(id, (type, attributes) => {
      if (type === types.attrs) size = attributes.readBigUInt64BE(sizeAt);
      return false;
    });
    this.#steps.expect(id, (type, attributes) => {
      if (type === types.attrs && size !== undefined && this.#at(file.path).some(isReadable))
        attributes.writeBigUInt64BE(size, sizeAt);
      return true;
    });
    return [packetOf(types.fstat, id, stringOf(file.handle)), packet];
  }

  #at(path: string): OpenFile[] {
    return [...this.#byHandle.values()].filter((file) => file.path === path);
  }

  #open(id: number, path: string, flags: number): void {
    this.#steps.expect(id, (type, body) => {
      if (type !== types.handle) return true;
      this.#admit(
        id,
        { handle: firstString(body)[0], path, flags, uses: 1 },
        closeMsMax / retryMs,
        [],
      );
      return false;
    });
  }

  /** Before the task itself replaces or removes an open file, libfuse renames it to a hidden name. */
  #rename(id: number, paths: Buffer): void {
    const [from, rest] = firstString(paths);
    const [to] = firstString(rest);
    this.#steps.expect(id, (type, body) => {
      if (!isSuccess(type, body)) return true;
      for (const file of this.#byHandle.values())
        if (`${file.path}/`.startsWith(`${from}/`)) file.path = to + file.path.slice(from.length);
      return true;
    });
  }

  /** Responds to an OPEN. @param equal The open files that are known to be the same version. */
  #admit(id: number, file: OpenFile, retries: number, equal: readonly OpenFile[]): void {
    // Writers alone cannot mix versions. A reader has been compared with all others, and stands for them.
    const others = this.#at(file.path).filter((it) => isReadable(file) || isReadable(it));
    const reader = others.find(isReadable);
    const other = (reader ? [reader] : others).find((it) => !equal.includes(it));
    if (other === undefined) {
      this.#byHandle.set(file.handle, file);
      this.#respond(id, file, file);
      return;
    }
    const [before, opened] = [this.#examine(id, other), this.#examine(id, file)];
    this.#examine(id, other, (after) => {
      if (other.uses === 0 || isSameFile(before, opened, after))
        this.#admit(id, file, retries, [...equal, other]);
      else if (retries === 0) this.#respond(id, file, undefined);
      else this.#wait(id, file, other, () => this.#admit(id, file, retries - 1, equal));
    });
  }

  #wait(id: number, file: OpenFile, old: OpenFile, retry: () => void): void {
    const { clock } = this.#ports;
    old.replacedAtMs ??= clock.now();
    const canShare =
      [file, old].every(({ flags }) => flags === openFlags.read) &&
      clock.now() - old.replacedAtMs < closeMsMax;
    if (this.#waiting.add(id).size > waitingMax && canShare) {
      old.uses++;
      this.#respond(id, file, old);
    } else clock.after(retryMs, retry);
  }

  #respond(id: number, opened: OpenFile, result: OpenFile | undefined): void {
    this.#waiting.delete(id);
    if (result !== opened) {
      this.#steps.expect(id, () => false);
      this.#ports.toServer(packetOf(types.close, id, stringOf(opened.handle)));
    }
    this.#ports.toClient(
      result ? packetOf(types.handle, id, stringOf(result.handle)) : statusOf(id, 'EIO'),
    );
  }

  /** Returns an object that the responses fill. */
  #examine(id: number, file: OpenFile, done?: (version: Version) => void): Version {
    const version: Version = {};
    const handle = stringOf(file.handle);
    if (isReadable(file)) {
      this.#steps.expect(id, (type, body) => {
        if (type === types.data) version.sample = body.subarray(4);
        return false;
      });
      this.#ports.toServer(packetOf(types.read, id, handle, sampleRange));
    }
    this.#steps.expect(id, (type, body) => {
      if (type === types.attrs)
        version.attributes = [Number(body.readBigUInt64BE(sizeAt)), body.readUInt32BE(modifiedAt)];
      done?.(version);
      return false;
    });
    this.#ports.toServer(packetOf(types.fstat, id, handle));
    return version;
  }
}
