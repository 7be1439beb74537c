import { MusterError } from '../lib/errors.ts';
import type { MemoryAccessView } from '../memory/api.ts';
import {
  commands,
  decodeAllocation,
  decodeFacts,
  encodeAllocation,
  encodeGrant,
  encodeRead,
  encodeWords,
  encodeWrite,
  type Handle,
  handleText,
  leases,
  parseHandle,
  type RegionFacts,
  rights,
  sameLease,
  viewOf,
} from '../memory/model/frames.ts';
import type { MemoryAnswer, MemoryClient } from './memory-client.ts';

/** Sent or asked for at once, and how many of them are under way. */
const pieceBytes = 1 << 20;
const piecesMax = 8;
/** A lease has no room for more than these 136 years. */
const secondsMax = 2 ** 32 - 1;
/** Done twice, they are as done once. */
const repeatable: readonly number[] = [
  ...[commands.READ, commands.STAT, commands.WRITE, commands.GRANT],
  ...[commands.REALLOC, commands.FREE],
];

export interface AllocateOptions {
  /** It is freed after so long. */
  readonly seconds?: number;
  /** It stays until it is freed. Without either, it ends with this client. */
  readonly keep?: boolean;
  /** It survives a reboot of its machine; for regions with `seconds` or `keep`. */
  readonly persist?: boolean;
  /** 2: another machine has it, too, and answers when this one ends; for regions with `seconds` or `keep`. */
  readonly replicas?: number;
  readonly label?: string;
  /** On this machine; default: where most is free. */
  readonly node?: string;
  /** In the memory of an NVIDIA card. */
  readonly gpu?: boolean;
}

/**
 * Memory of any machine, by its handle: 16 hexadecimal digits. Data goes straight to the machine. All
 * reject with MusterError.
 */
export class RemoteMemory {
  readonly #find: (wanted: object) => Promise<MemoryAccessView>;
  /** By `placeOf`. */
  readonly #connections = new Map<string, Promise<MemoryClient>>();
  /** Which node has it, by its handle. */
  readonly #homes = new Map<string, string>();
  readonly #breakers = new Map<string, CircuitBreaker>();
  readonly #answerMs: number | undefined;

  /**
   * @param find the way to a region or to room for one, as `POST /memory/access` gives it
   * @param answerMs how long a machine may be silent; default: a minute
   */
  constructor(find: (wanted: object) => Promise<MemoryAccessView>, answerMs?: number) {
    this.#find = find;
    this.#answerMs = answerMs;
  }

  close(): void {
    for (const each of this.#connections.values()) each.then((it) => it.close()).catch(() => {});
    this.#connections.clear();
  }

  /** Takes so many bytes of zeros. Resolves with the handle, and the name of the machine. */
  async allocate(
    sizeBytes: number,
    {
      seconds,
      keep = false,
      persist = false,
      replicas = 1,
      label = '',
      node,
      gpu,
    }: AllocateOptions = {},
  ): Promise<{ readonly handle: string; readonly node: string }> {
    const access = await this.#find({
      size_bytes: sizeBytes,
      ...(node !== undefined && { node }),
      ...(gpu && { gpu }),
    });
    const lease = keep ? leases.untilFreed : leases.connection;
    // No time at all is refused by the node, with its reason.
    const wantedSeconds = Math.max(0, Math.ceil(seconds ?? 0));
    const asked = encodeAllocation({
      size: sizeBytes,
      label,
      seconds: Math.min(wantedSeconds, secondsMax),
      lease: seconds === undefined ? lease : leases.time,
      isPersistent: persist,
      replicas,
    });
    const client = await this.#open(access);
    const handle = handleText((await client.request(commands.ALLOC, undefined, asked)).handle);
    this.#homes.set(handle, placeOf(access));
    return { handle, node: access.node };
  }

  /** Text as UTF-8; nothing past the end of the region. Resolves with how many bytes there were. */
  async write(
    handle: string,
    data: string | Uint8Array | AsyncIterable<Uint8Array>,
    offset = 0,
  ): Promise<number> {
    let end = offset;
    const underWay: Promise<unknown>[] = [];
    const whole = typeof data === 'string' ? Buffer.from(data) : data;
    for await (const bytes of whole instanceof Uint8Array ? [whole] : whole) {
      for (let from = 0; from < bytes.length; from += pieceBytes) {
        const piece = bytes.subarray(from, from + pieceBytes);
        const sent = this.#ask(commands.WRITE, handle, encodeWrite(end, piece));
        // Whoever awaits it later hears of it.
        sent.catch(() => {});
        underWay.push(sent);
        end += piece.length;
        if (underWay.length >= piecesMax) await underWay.shift();
      }
    }
    // Also who writes nothing hears whether they could.
    if (end === offset)
      await this.#ask(commands.WRITE, handle, encodeWrite(offset, new Uint8Array(0)));
    await Promise.all(underWay);
    return end - offset;
  }

  /** What is there, from `offset` on: so many bytes, or all up to the end. */
  async read(handle: string, offset = 0, length?: number): Promise<Buffer> {
    return Buffer.concat(await Array.fromAsync(this.readPieces(handle, offset, length)));
  }

  /** The same for what is large: in pieces, one after the other. */
  async *readPieces(handle: string, offset = 0, length?: number): AsyncGenerator<Uint8Array> {
    const end = length === undefined ? (await this.stat(handle)).size : offset + length;
    // The node says where the region ends, and whether it is there.
    if (offset >= end) await this.#ask(commands.READ, handle, encodeRead(offset, 0));
    const underWay: Promise<MemoryAnswer>[] = [];
    let taken = offset;
    for (let from = offset; from < end || underWay.length > 0; ) {
      while (from < end && underWay.length < piecesMax) {
        const count = Math.min(pieceBytes, end - from);
        const asked = this.#ask(commands.READ, handle, encodeRead(from, count));
        asked.catch(() => {});
        underWay.push(asked);
        from += count;
      }
      const piece = await underWay.shift();
      const due = Math.min(pieceBytes, end - taken);
      if (piece?.payload.length !== due) throw otherBytes();
      taken += due;
      yield piece.payload;
    }
  }

  /** Replaces the big-endian number there if it is `expected`. Resolves with what was there. */
  async swap(handle: string, offset: number, expected: bigint, value: bigint): Promise<bigint> {
    return await this.#change(commands.CAS, handle, encodeWords(offset, expected, value));
  }

  /** Adds to the 8 bytes there, a big-endian number. Resolves with the sum. */
  async add(handle: string, offset: number, value: bigint): Promise<bigint> {
    return await this.#change(commands.ADD, handle, encodeWords(offset, value));
  }

  async #change(command: number, handle: string, words: Uint8Array): Promise<bigint> {
    return viewOf((await this.#ask(command, handle, words)).payload).getBigUint64(0);
  }

  async stat(handle: string): Promise<RegionFacts> {
    const [facts] = decodeFacts((await this.#ask(commands.STAT, handle)).payload) ?? [];
    if (facts) return facts;
    throw new MusterError('INTERNAL', 'the node says nothing about this region');
  }

  /** Lets somebody else (`key:ci`, `user:anna`) read, write, do both, or nothing any more. */
  async grant(handle: string, grantee: string, may: 'r' | 'w' | 'rw' | ''): Promise<void> {
    const read = may.includes('r') ? rights.read : 0;
    const allowed = read | (may.includes('w') ? rights.write : 0);
    await this.#ask(commands.GRANT, handle, encodeGrant({ rights: allowed, whom: grantee }));
  }

  /** What is added is zero; the lease stays as it is. */
  async resize(handle: string, sizeBytes: number): Promise<void> {
    const asked = { size: sizeBytes, lease: sameLease, seconds: 0, label: '' };
    await this.#ask(commands.REALLOC, handle, encodeAllocation(asked));
  }

  /** Ends it, and wipes it. */
  async free(handle: string): Promise<void> {
    await this.#ask(commands.FREE, handle);
    this.#homes.delete(handle);
  }

  /** The same for who has a request as bytes: for ALLOC, or about a region. */
  async pass(command: number, handle: Handle, payload: Uint8Array): Promise<MemoryAnswer> {
    if (command !== commands.ALLOC) return await this.#ask(command, handleText(handle), payload);
    const { size = 0, isOnGpu = false } = decodeAllocation(payload) ?? {};
    const access = await this.#find({ size_bytes: size, gpu: isOnGpu });
    const answer = await (await this.#open(access)).request(command, undefined, payload);
    this.#homes.set(handleText(answer.handle), placeOf(access));
    return answer;
  }

  async #ask(command: number, text: string, payload?: Uint8Array): Promise<MemoryAnswer> {
    const handle = parsedHandle(text);
    const client = await this.#at(text);
    try {
      return await client.request(command, handle, payload);
    } catch (error) {
      // Who has waited in vain is not to wait again.
      const isCut = !client.isOpen && error instanceof MusterError && error.code !== 'TIMEOUT';
      // Who asks for what is not there, again and again, leaves nothing here.
      if (error instanceof MusterError && error.code === 'NOT_FOUND') this.#homes.delete(text);
      if (!isCut || !repeatable.includes(command)) throw error;
    }
    try {
      return await (await this.#at(text)).request(command, handle, payload);
    } catch (error) {
      const isGone = error instanceof MusterError && error.code === 'NOT_FOUND';
      if (command !== commands.FREE || !isGone) throw error;
      // The first one was heard.
      return { handle, payload: new Uint8Array(0) };
    }
  }

  async #at(handle: string): Promise<MemoryClient> {
    const known = await this.#known(this.#homes.get(handle));
    if (known) return known;
    const access = await this.#find({ handle });
    this.#homes.set(handle, placeOf(access));
    return await this.#open(access);
  }

  /** The connection with that node; one that was cut is forgotten. */
  async #known(place = ''): Promise<MemoryClient | undefined> {
    const known = this.#connections.get(place);
    const client = await known;
    if (client?.isOpen !== false) return client;
    if (this.#connections.get(place) === known) this.#connections.delete(place);
    // What was there may be on another machine by now.
    for (const [handle, home] of this.#homes) if (home === place) this.#homes.delete(handle);
    return undefined;
  }

  async #open(access: MemoryAccessView): Promise<MemoryClient> {
    const place = placeOf(access);
    await this.#known(place);
    const known = this.#connections.get(place);
    if (known) return await known;
    const breaker = this.#breakers.get(place) ?? new CircuitBreaker();
    this.#breakers.set(place, breaker);
    const shutMs = breaker.shutMs(performance.now());
    if (shutMs > 0) {
      throw new MusterError('UNAVAILABLE', `the memory of ${access.node} does not answer`, {
        suggestion: `it is tried again in ${Math.ceil(shutMs / 1000)} s`,
      });
    }
    const opening = openConnection(access, this.#answerMs).catch((error: unknown) => {
      if (!(error instanceof MusterError) || error.code !== 'UNAVAILABLE') throw error;
      // It was cut before anything was asked: to try again does no harm, whatever is asked next.
      return openConnection(access, this.#answerMs);
    });
    this.#connections.set(place, opening);
    try {
      const client = await opening;
      breaker.worked();
      return client;
    } catch (error) {
      this.#connections.delete(place);
      breaker.failed(performance.now());
      throw error;
    }
  }
}

/** TLS is loaded with the first of them: few programs have one. */
async function openConnection(access: MemoryAccessView, answerMs?: number): Promise<MemoryClient> {
  const { MemoryClient } = await import('./memory-client.ts');
  return await MemoryClient.open(access, answerMs);
}

function otherBytes(): MusterError {
  return new MusterError('UNAVAILABLE', 'the node sent other bytes than it was asked for');
}

/** A node has one for its own memory, and one for that of a GPU. */
function placeOf({ node_id: nodeId, port }: MemoryAccessView): string {
  return `${nodeId}:${port}`;
}

function parsedHandle(text: string): Handle {
  const handle = parseHandle(text);
  if (handle !== undefined) return handle;
  throw new MusterError('INVALID_ARGUMENT', 'this is no handle of memory', {
    details: `'${text.slice(0, 64)}' should be 16 hexadecimal digits`,
    suggestion: 'see: muster mem list',
  });
}

/** After so many failures in a row a machine is left alone: for a second, then twice as long each time. */
const failuresMax = 3;
const firstShutMs = 1000;
const shutMsMax = 30_000;

/** Whether a machine is worth asking, so that one that is gone does not hold up every call. */
export class CircuitBreaker {
  #failures = 0;
  #shutUntilMs = 0;

  /** So long nobody is to ask it; 0: ask. */
  shutMs(nowMs: number): number {
    return Math.max(0, this.#shutUntilMs - nowMs);
  }

  worked(): void {
    this.#failures = 0;
  }

  failed(nowMs: number): void {
    this.#failures += 1;
    const more = this.#failures - failuresMax;
    if (more >= 0) this.#shutUntilMs = nowMs + Math.min(shutMsMax, firstShutMs * 2 ** more);
  }
}
