/**
 * Keeps two versions of a file from being open in one mount.
 *
 * With sshfs, the kernel has one page cache per path, even after another node has replaced the file. Opening
 * another version therefore waits until the first is closed, or fails. SFTP has no inode numbers, but the
 * server's sandbox has its /proc/self/fd, in which the link of a replaced file has another target.
 */
import { exportPath, isInside } from '../../../domain/nodes/shares.ts';
import type { Descriptors } from './sftp-descriptors.ts';
import {
  firstString,
  isSuccess,
  openFlags,
  packetOf,
  partsOf,
  type RelayPorts,
  type Steps,
  sizeFlag,
  statusOf,
  stringOf,
  threadsMax,
  types,
} from './sftp-packets.ts';

/** The wait for the old version to be closed. Each retry is a request, so an outage does not count. */
const closeMsMax = 5000;
const retryMs = 20;
const removedMax = 256;
const hiddenName = /\/\.fuse_hidden[0-9a-f]{16}$/;
const deletedSuffix = ' (deleted)';

export interface OpenFile {
  readonly handle: string;
  readonly flags: number;
  /** The id of its OPEN. */
  readonly requestId: number;
  path: string;
}

interface FileEvents {
  renamed(from: string, to: string): void;
  closed(file: OpenFile): void;
}

/** An OPEN that has succeeded on the server. */
interface Opening {
  readonly file: OpenFile;
  /** The open files that are known to be the same version. */
  readonly equal: Set<OpenFile>;
  blocker?: OpenFile;
  waitedMs: number;
}

const isReadable = ({ flags }: OpenFile) => (flags & openFlags.read) !== 0;

/** Whether only one file can have this link target. Files that have left the share all have the same. */
const isUnique = (target: string, { path }: OpenFile) =>
  target === path ||
  // The mount of a single file keeps its version.
  target === exportPath + deletedSuffix ||
  (target.startsWith(exportPath) && !target.endsWith(deletedSuffix));

export class OpenFiles {
  readonly #byHandle = new Map<string, OpenFile>();
  /** The original paths of the files that libfuse has hidden, and of the latest ones that are gone. */
  readonly #hidden = new Map<string, string>();
  readonly #removed = new Map<string, string>();
  readonly #waiting = new Set<Opening>();
  readonly #ports: RelayPorts;
  readonly #steps: Steps;
  readonly #descriptors: Descriptors;
  readonly #events: FileEvents;

  constructor(ports: RelayPorts, steps: Steps, descriptors: Descriptors, events: FileEvents) {
    this.#events = events;
    this.#ports = ports;
    this.#steps = steps;
    this.#descriptors = descriptors;
  }

  get(handle: string): OpenFile | undefined {
    return this.#byHandle.get(handle);
  }

  isOpen(file: OpenFile): boolean {
    return this.get(file.handle) === file;
  }

  at(path: string): OpenFile[] {
    return [...this.#byHandle.values()].filter((file) => file.path === path);
  }

  readersOf(path: string): OpenFile[] {
    return this.at(path).filter(isReadable);
  }

  /** Follows the requests that open, close and rename files. Returns the requests to send before it. */
  observe(packet: Buffer): Buffer[] {
    const [type, id, body] = partsOf(packet);
    if (![types.open, types.close, types.rename, types.extended].includes(type)) return [];
    const [name, rest] = firstString(body);
    if (type === types.close) {
      const file = this.get(name);
      if (file === undefined) return [];
      this.#byHandle.delete(name);
      this.#events.closed(file);
      return this.#removeIfHidden(id, file.path);
    }
    if (type === types.open) this.#open(id, name, rest.readUInt32BE(0));
    else if (type === types.rename) this.#rename(id, body);
    else if (name === 'posix-rename@openssh.com') this.#rename(id, rest);
    return [];
  }

  /** A process that looked up a file just before the task replaced it must get the new one, not ENOENT. */
  redirect(packet: Buffer): Buffer {
    const [type, id, body] = partsOf(packet);
    if (type !== types.open && type !== types.lstat) return packet;
    const [path, rest] = firstString(body);
    const original = this.#removed.get(path);
    return original === undefined ? packet : packetOf(type, id, stringOf(original), rest);
  }

  /**
   * Takes a SETSTAT, and returns the requests to send instead, if its path is open.
   *
   * fchmod(2) and futimens(2) arrive with a path, exactly like chmod(2). If the open file has been replaced,
   * the program could mean either version, so the request fails.
   */
  checkChange(packet: Buffer, send: (request: Buffer) => void): Buffer[] | undefined {
    const [, id, body] = partsOf(packet);
    const [path, attributes] = firstString(body);
    const files = this.at(path);
    // ftruncate(2) has a handle, and the mount of a single file keeps its version.
    if (files.length === 0 || attributes.readUInt32BE(0) & sizeFlag || path === exportPath)
      return undefined;
    const targets = new Map<OpenFile, string>();
    const finish = () => {
      const open = files.filter((it) => this.isOpen(it));
      if (open.some((it) => targets.get(it) !== path)) this.#ports.toClient(statusOf(id, 'EIO'));
      else if (open[0] === undefined) send(packet);
      else send(packetOf(types.fsetstat, id, stringOf(open[0].handle), attributes));
    };
    return files.map((file) =>
      this.#readTarget(id, file, (target) => {
        if (targets.set(file, target).size === files.length) finish();
      }),
    );
  }

  /** libfuse removes a hidden file late or never if its close, which is asynchronous, overlaps the rename. */
  #removeIfHidden(id: number, path: string): Buffer[] {
    const original = this.#hidden.get(path);
    if (original === undefined || this.at(path).length > 0) return [];
    this.#hidden.delete(path);
    const [oldest = path] = this.#removed.set(path, original).keys();
    if (this.#removed.size > removedMax) this.#removed.delete(oldest);
    this.#steps.expect(id, () => false);
    return [packetOf(types.remove, id, stringOf(path))];
  }

  #open(id: number, path: string, flags: number): void {
    this.#steps.expect(id, (type, body) => {
      if (type !== types.handle) return true;
      const file = { handle: firstString(body)[0], path, flags, requestId: id };
      this.#admit({ file, equal: new Set(), waitedMs: 0 });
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
        if (isInside(file.path, from)) file.path = to + file.path.slice(from.length);
      this.#events.renamed(from, to);
      if (hiddenName.test(to)) this.#hidden.set(to, from);
      for (const request of this.#removeIfHidden(id, to)) this.#ports.toServer(request);
      return true;
    });
  }

  #admit(opening: Opening): void {
    const { file, equal } = opening;
    const id = file.requestId;
    // Writers alone cannot mix versions. A reader has been compared with all others, and stands for them.
    const others = this.at(file.path).filter((it) => isReadable(file) || isReadable(it));
    const reader = others.find(isReadable);
    const other = (reader ? [reader] : others).find((it) => !equal.has(it));
    if (other === undefined) {
      this.#waiting.delete(opening);
      this.#byHandle.set(file.handle, file);
      this.#ports.toClient(packetOf(types.handle, id, stringOf(file.handle)));
      return;
    }
    let opened: string | undefined;
    this.#ports.toServer(this.#readTarget(id, file, (target) => (opened = target)));
    const comparison = this.#readTarget(id, other, (target) => {
      if (target === opened && isUnique(target, file)) equal.add(other);
      if (equal.has(other) || !this.isOpen(other)) this.#admit(opening);
      else this.#wait(opening, other);
    });
    this.#ports.toServer(comparison);
  }

  #wait(opening: Opening, blocker: OpenFile): void {
    opening.waitedMs = opening.blocker === blocker ? opening.waitedMs + retryMs : 0;
    opening.blocker = blocker;
    // The old version cannot be closed without a free thread.
    if (this.#waiting.add(opening).size < threadsMax && opening.waitedMs < closeMsMax) {
      this.#ports.clock.after(retryMs, () => this.#admit(opening));
      return;
    }
    const { requestId: id, handle } = opening.file;
    this.#waiting.delete(opening);
    this.#steps.expect(id, () => false);
    this.#ports.toServer(packetOf(types.close, id, stringOf(handle)));
    this.#ports.toClient(statusOf(id, 'EIO'));
  }

  /** Returns a READLINK. The target is empty if the server returns an error. */
  #readTarget(id: number, { handle }: OpenFile, done: (target: string) => void): Buffer {
    this.#steps.expect(id, (type, body) => {
      done(type === types.name ? firstString(body.subarray(4))[0] : '');
      return false;
    });
    const link = this.#descriptors.linkOf(handle);
    return packetOf(types.readlink, id, stringOf(link));
  }
}
