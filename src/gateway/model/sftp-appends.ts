/**
 * Joins the two parts of an append, so that another task cannot append between them.
 *
 * The kernel splits a write(2) at the end of its first page, and sends the second part when the first has
 * succeeded. A possible first part is therefore acknowledged and held until the file's next write, its close
 * or a timeout. Requests that could observe the delay wait behind it, including the attempt's last request.
 */
import type { OpenFile, OpenFiles } from './sftp-open-files.ts';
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

/** Every page size is a multiple of this one. */
const pageBytes = 4096;
const holdMsMax = 250;
/** Each waiting request occupies one of the ten threads of sshfs, and the second part needs one too. */
const waitingMax = 10;
/** After this many writes of one length, another is a whole record. Such records often end a page. */
const recordsMin = 8;
/** In a WRITE, the handle is followed by an offset, a length and the data. */
const [offsetBytes, dataAt] = [8, 12];

interface Held {
  readonly file: OpenFile;
  readonly packet: Buffer;
  readonly waiting: Buffer[];
  readonly cancel: () => void;
}

/** Returns the packets that the server gets for a request. */
type Next = (packet: Buffer) => Buffer[];

export class Appends {
  readonly #ports: RelayPorts;
  readonly #steps: Steps;
  readonly #files: OpenFiles;
  readonly #next: Next;
  readonly #records = new WeakMap<OpenFile, { readonly length: number; readonly count: number }>();
  /** These files lack an acknowledged part, so a program must not succeed in writing the rest. */
  readonly #failures = new WeakMap<OpenFile, number>();
  #held: Held | undefined;

  constructor(ports: RelayPorts, steps: Steps, files: OpenFiles, next: Next) {
    this.#ports = ports;
    this.#steps = steps;
    this.#files = files;
    this.#next = next;
  }

  request(packet: Buffer): Buffer[] {
    const [type, id, body] = partsOf(packet);
    const held = this.#held;
    if (held === undefined) return type === types.write ? this.#write(packet) : this.#next(packet);
    const [name, rest] = firstString(body);
    if (type === types.write && name === held.file.handle)
      return this.#join(held, id, rest.subarray(dataAt));
    const path = this.#pathReadBy(type, name, rest);
    if (path !== undefined && path !== held.file.path) return this.#next(packet);
    held.waiting.push(packet);
    const isClosed = type === types.close && name === held.file.handle;
    return isClosed || held.waiting.length >= waitingMax ? this.#flush(held) : [];
  }

  #pathReadBy(type: number, name: string, rest: Buffer): string | undefined {
    if ([types.read, types.fstat, types.close].includes(type)) return this.#files.get(name)?.path;
    const isReader = type === types.open && rest.readUInt32BE(0) === openFlags.read;
    return isReader || type === types.lstat ? name : undefined;
  }

  #write(packet: Buffer): Buffer[] {
    const [, id, body] = partsOf(packet);
    const [handle, rest] = firstString(body);
    const file = this.#files.get(handle);
    if (file === undefined || !(file.flags & openFlags.append)) return this.#next(packet);
    const failure = this.#failures.get(file);
    if (failure !== undefined) {
      if (this.#ports.hasRoom()) this.#ports.toClient(packetOf(types.status, id, uint32(failure)));
      else this.#ports.abort();
      return [];
    }
    const [start, length] = [Number(rest.readBigUInt64BE(0)) % pageBytes, rest.length - dataAt];
    const previous = this.#records.get(file);
    const count = previous?.length === length ? previous.count : 0;
    this.#records.set(file, { length, count: count + 1 });
    const endsPage = start > 0 && (start + length) % pageBytes === 0;
    if (!endsPage || count >= recordsMin || !this.#ports.hasRoom()) return this.#next(packet);
    const cancel = this.#ports.clock.after(holdMsMax, () => {
      try {
        for (const request of this.#flush(held)) this.#ports.toServer(request);
      } catch {
        // A waiting request is malformed.
        this.#ports.abort();
      }
    });
    const held: Held = { file, packet, waiting: [], cancel };
    this.#held = held;
    this.#ports.toClient(statusOf(id, 'ok'));
    return [];
  }

  #join(held: Held, id: number, second: Buffer): Buffer[] {
    const [handle, rest] = firstString(partsOf(held.packet)[2]);
    const [offset, first] = [rest.subarray(0, offsetBytes), rest.subarray(dataAt)];
    this.#steps.expect(id, (type, body) => {
      if (!isSuccess(type, body)) this.#failures.set(held.file, body.readUInt32BE(0));
      return true;
    });
    const length = uint32(first.length + second.length);
    return this.#release(
      held,
      packetOf(types.write, id, stringOf(handle), offset, length, first, second),
    );
  }

  #flush(held: Held): Buffer[] {
    this.#steps.expect(partsOf(held.packet)[1], (type, body) => {
      // No request is left that could report the error.
      if (!isSuccess(type, body)) throw new RangeError('an acknowledged SFTP write failed');
      return false;
    });
    return this.#release(held, held.packet);
  }

  #release({ waiting, cancel }: Held, write: Buffer): Buffer[] {
    cancel();
    this.#held = undefined;
    return [...this.#next(write), ...waiting.flatMap((packet) => this.request(packet))];
  }
}
