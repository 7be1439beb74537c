/**
 * Keeps an append whole, or fails it if another task has appended between its parts.
 *
 * The kernel splits a write(2) at the end of its first page, and sshfs every 64 KiB. Nothing marks the
 * last part, so a part that may have a successor is acknowledged and held. Requests that could observe the
 * delay wait behind it, including the attempt's last request. If a part must be sent alone, the file's size
 * shows whether the next one has followed it directly.
 */
import { sftpWriteBytesMax } from '../../../domain/nodes/shares.ts';
import type { Damage } from './sftp-damage.ts';
import type { OpenFile, OpenFiles } from './sftp-open-files.ts';
import {
  firstString,
  isSuccess,
  openFlags,
  packetOf,
  pageBytes,
  partsOf,
  type RelayPorts,
  type Steps,
  sizeOf,
  statusOf,
  stringOf,
  threadsMax,
  types,
  writeOf,
  writePacket,
} from './sftp-packets.ts';

const holdMsMax = 2000;
/** How long other requests wait behind a held part. */
const waitMsMax = 250;
/** The largest write that libfuse accepts from the kernel. */
const requestBytesMax = 1 << 20;
/** OpenSSH's limit for the data of a WRITE. */
const joinedBytesMax = 255 * 1024;
/** After this many writes of one length, another is probably a whole record, even if it ends a page. */
const recordsMin = 3;
const [lineFeed, carriageReturn] = [0x0a, 0x0d];

interface Part {
  readonly id: number;
  readonly file: OpenFile;
  readonly offset: number;
  /** Where the kernel's request began, which sshfs may have split. */
  readonly requestOffset: number;
  readonly data: Buffer;
}

interface Held extends Part {
  /** Whether the part has the length of the file's records. Other requests then do not wait for it. */
  readonly isRecord: boolean;
  readonly waiting: Buffer[];
}

/** An append of which the server has the first parts. */
interface Unfinished {
  /** The offset of the next part. */
  offset: number;
  /** The size that the file has if nobody else appends. Responses update it. */
  sizeBytes: number;
}

interface Writer {
  /** The length of the latest WRITE, and how many directly before it had the same. */
  lengthBytes: number;
  repeats: number;
  requestOffset: number;
  unfinished?: Unfinished | undefined;
  /** The status after a part was lost or separated. A program must not succeed in writing the rest. */
  failure?: Buffer;
}

interface Relay {
  /** Returns the packets that the server gets for a request. */
  next(packet: Buffer): Buffer[];
  /** Takes a WRITE to a handle with O_APPEND. */
  isAppend(packet: Buffer): boolean;
}

function mayContinue({ offset, requestOffset, data }: Part): boolean {
  const end = offset + data.length;
  if (data.length === sftpWriteBytesMax) return true;
  return (
    end % pageBytes === 0 &&
    (requestOffset % pageBytes > 0 || end - requestOffset >= requestBytesMax)
  );
}

/** Whether the data ends a line, or redraws one as a progress bar does. */
const isLine = (data: Buffer) => data.at(-1) === lineFeed || data[0] === carriageReturn;

export class Appends {
  readonly #writers = new WeakMap<OpenFile, Writer>();
  readonly #ports: RelayPorts;
  readonly #steps: Steps;
  readonly #files: OpenFiles;
  readonly #damage: Damage;
  readonly #relay: Relay;
  #held: Held | undefined;
  #cancelFlush: (() => void) | undefined;

  constructor(ports: RelayPorts, steps: Steps, files: OpenFiles, damage: Damage, relay: Relay) {
    this.#ports = ports;
    this.#steps = steps;
    this.#files = files;
    this.#damage = damage;
    this.#relay = relay;
  }

  heldBytesOf(path: string): number {
    return this.#held?.file.path === path ? this.#held.data.length : 0;
  }

  request(packet: Buffer): Buffer[] {
    const held = this.#held;
    const part = this.#partIn(packet);
    if (held === undefined) {
      if (!this.#damage.admit(packet)) return [];
      return part ? this.#write(part) : this.#relay.next(packet);
    }
    if (part?.file === held.file) return this.#join(held, part, packet);
    if (this.#canOvertake(held, packet)) return this.#relay.next(packet);
    held.waiting.push(packet);
    if (this.#provesWhole(held, packet)) return this.#flush(held, true);
    if (held.waiting.length === 1) this.#flushAfter(held, waitMsMax);
    if (!held.isRecord && held.waiting.length < threadsMax) return [];
    return this.#flush(held, isLine(held.data));
  }

  #partIn(packet: Buffer): Part | undefined {
    const [type, id, body] = partsOf(packet);
    if (type !== types.write) return undefined;
    const { handle, offset, data } = writeOf(body);
    const file = this.#files.get(handle);
    if (file === undefined || !(file.flags & openFlags.append)) return undefined;
    if (!this.#relay.isAppend(packet)) return undefined;
    const writer = this.#writerOf(file);
    const requestOffset = writer.lengthBytes === sftpWriteBytesMax ? writer.requestOffset : offset;
    return { id, file, offset, requestOffset, data };
  }

  #canOvertake({ file }: Held, packet: Buffer): boolean {
    const [type, , body] = partsOf(packet);
    const [name, rest] = firstString(body);
    if (type === types.read) return this.#files.get(name)?.path !== file.path;
    if (type === types.close) return name !== file.handle;
    if (type !== types.open)
      return [types.lstat, types.fstat, types.readlink, types.opendir, types.readdir].includes(
        type,
      );
    const flags = rest.readUInt32BE(0);
    return name === file.path ? !(flags & openFlags.truncate) : flags === openFlags.read;
  }

  /** The kernel sends none of these requests during a write(2) to the file. */
  #provesWhole({ file }: Held, packet: Buffer): boolean {
    const [type, , body] = partsOf(packet);
    const [name, rest] = firstString(body);
    const isSync = type === types.extended && name === 'fsync@openssh.com';
    if (!isSync && type !== types.write && type !== types.close) return false;
    return this.#files.get(isSync ? firstString(rest)[0] : name)?.path === file.path;
  }

  #writerOf(file: OpenFile): Writer {
    const writer = this.#writers.get(file) ?? { lengthBytes: 0, repeats: 0, requestOffset: 0 };
    this.#writers.set(file, writer);
    return writer;
  }

  /** Notes the length of a part, and returns whether it is that of the file's records. */
  #countRecord({ file, requestOffset, data }: Part): boolean {
    const writer = this.#writerOf(file);
    writer.repeats = writer.lengthBytes === data.length ? writer.repeats + 1 : 0;
    writer.lengthBytes = data.length;
    writer.requestOffset = requestOffset;
    return writer.repeats >= recordsMin && data.length < sftpWriteBytesMax;
  }

  #write(part: Part): Buffer[] {
    const writer = this.#writerOf(part.file);
    if (writer.failure) {
      this.#ports.toClient(packetOf(types.status, part.id, writer.failure));
      return [];
    }
    const isRecord = this.#countRecord(part);
    if (isRecord || writer.unfinished?.offset !== part.offset) writer.unfinished = undefined;
    if (writer.unfinished) return this.#continue(writer, writer.unfinished, part);
    if (!mayContinue(part)) return this.#send(part);
    return this.#hold(part, isRecord, []);
  }

  #hold(part: Part, isRecord: boolean, waiting: Buffer[]): Buffer[] {
    this.#held = { ...part, isRecord, waiting };
    this.#flushAfter(this.#held, waiting.length > 0 ? waitMsMax : holdMsMax);
    this.#ports.toClient(statusOf(part.id, 'ok'));
    return [];
  }

  #flushAfter(held: Held, delayMs: number): void {
    this.#cancelFlush?.();
    this.#cancelFlush = this.#ports.clock.after(delayMs, () => {
      try {
        for (const request of this.#flush(held, isLine(held.data))) this.#ports.toServer(request);
      } catch {
        // A waiting request is malformed.
        this.#ports.abort();
      }
    });
  }

  #join(held: Held, part: Part, packet: Buffer): Buffer[] {
    const isSuccessor = part.offset === held.offset + held.data.length;
    if (!isSuccessor || held.data.length + part.data.length > joinedBytesMax) {
      held.waiting.unshift(packet);
      return this.#flush(held, !isSuccessor);
    }
    this.#countRecord(part);
    const joined = { ...part, offset: held.offset, data: Buffer.concat([held.data, part.data]) };
    if (mayContinue(part)) return this.#hold(joined, false, held.waiting);
    this.#steps.expect(part.id, (type, body) => {
      if (!isSuccess(type, body)) this.#writerOf(part.file).failure = Buffer.from(body);
      return true;
    });
    return [...this.#send(joined), ...this.#release(held)];
  }

  /** Sends a held part alone. */
  #flush(held: Held, isWhole: boolean): Buffer[] {
    const writer = this.#writerOf(held.file);
    const requests = [];
    if (!isWhole) {
      const unfinished = { offset: held.offset + held.data.length, sizeBytes: held.data.length };
      writer.unfinished = unfinished;
      requests.push(this.#measure(held, (sizeBytes) => (unfinished.sizeBytes += sizeBytes)));
    }
    const hasSuccessor =
      !isWhole && held.waiting.some((it) => this.#partIn(it)?.file === held.file);
    this.#steps.expect(held.id, (type, body) => {
      if (isSuccess(type, body)) return false;
      if (!hasSuccessor) this.#damage.report('lostAppend');
      writer.failure = Buffer.from(body);
      return false;
    });
    return [...requests, ...this.#send(held), ...this.#release(held)];
  }

  /** Sends a further part, which fails if the file has grown by more than the parts. */
  #continue(writer: Writer, unfinished: Unfinished, part: Part): Buffer[] {
    unfinished.offset += part.data.length;
    if (!mayContinue(part)) writer.unfinished = undefined;
    this.#steps.expect(part.id, (type, body) => {
      if (!isSuccess(type, body)) writer.failure ??= Buffer.from(body);
      return false;
    });
    const check = this.#measure(part, (sizeBytes) => {
      unfinished.sizeBytes += part.data.length;
      if (sizeBytes > unfinished.sizeBytes) {
        writer.failure ??= partsOf(statusOf(part.id, 'EIO'))[2];
        this.#damage.report('dividedAppend');
      }
      const { failure } = writer;
      this.#ports.toClient(
        failure ? packetOf(types.status, part.id, failure) : statusOf(part.id, 'ok'),
      );
    });
    return [...this.#send(part), check];
  }

  #measure({ id, file }: Part, done: (sizeBytes: number) => void): Buffer {
    this.#steps.expect(id, (type, body) => {
      if (type !== types.attrs) throw new RangeError('an append cannot be checked');
      done(sizeOf(body));
      return false;
    });
    return packetOf(types.fstat, id, stringOf(file.handle));
  }

  #send({ id, file, offset, data }: Part): Buffer[] {
    return this.#relay.next(writePacket(id, file.handle, offset, data));
  }

  #release({ waiting }: Held): Buffer[] {
    this.#cancelFlush?.();
    this.#held = undefined;
    return waiting.flatMap((packet) => this.request(packet));
  }
}
