import { copyOf } from '../../lib/bytes.ts';
import { limits } from '../../lib/limits.ts';
import {
  copyTexts,
  gone,
  lost,
  notBack,
  notBoth,
  notCopied,
  notFar,
  notKnown,
  notLetIn,
  notLong,
  notOnGpu,
  notStored,
  notWhom,
  problemOf,
  processTexts,
  tooFar,
  usualTexts,
} from './errors.ts';
import {
  allocationBytes,
  commands,
  decodeAllocation,
  decodeGrant,
  decodeText,
  encodeFacts,
  encodeMemoryFacts,
  encodeRefusal,
  frameMagic,
  gpuKeyMin,
  type Handle,
  type Header,
  handleText,
  headerBytes,
  leases,
  memoryErrors,
  noHandle,
  payloadBytesMax,
  type Refusal,
  readHandle,
  readHeader,
  readUint64,
  rights,
  viewOf,
} from './frames.ts';
import { copyBytes, Incoming } from './incoming.ts';
import { type Answers, gatheredBytesMax, Outgoing } from './outgoing.ts';
import type { RegionMemory } from './region-memory.ts';
import type { RegionUser } from './region-owners.ts';
import type { Regions } from './regions.ts';
import { type CopyGrant, replicaMark } from './replica-record.ts';
import { elsewhere, sizeToldIn } from './replication.ts';

/** Up to here reads and writes happen at once; what is larger is passed on as it comes. */
const atOnceBytesMax = 64 << 10;
/** Of a region that is elsewhere so much is read or written at a time: it is kept here meanwhile. */
const passedBytesMax = 1 << 20;
const offsetBytes = 8;
/** Of the handle in a header. */
const handleAt = 8;
const labelBytesMax = 64;
const namesBytesMax = 256;
/** Entries of one answer to LIST. */
const listedMax = 500;
/** One connection may have so much read at a time, before others have their turn. */
const drawnBytesMax = 1 << 20;
const empty: Uint8Array = new Uint8Array(0);

/** The other end of a connection. */
export interface MemoryWire {
  /**
   * Takes so many of these bytes, the first ones. Returns how many were taken; fewer than `length`: `drained`
   * is to be called when there is room.
   */
  write(bytes: Uint8Array, length: number): number;
  /** Puts there what has come and was not told yet: so many bytes; 0: there is nothing now, or it cannot. */
  read?(into: Uint8Array): number;
  /** Nothing is to be read until `resume`. */
  pause(): void;
  resume(): void;
  /** After what was written. */
  end(): void;
}

/** What a conversation cannot know itself. Each calls back once, perhaps at once. */
export interface MemoryGuide {
  /** Whose key is this? A number is a code of `memoryErrors`. */
  identify(key: string, done: (name: string | number) => void): void;
  /** Where is that region, or is there room for so much? As `host:port`, or a code of `memoryErrors`. */
  route(wanted: Route, done: (place: string | number) => void): void;
  /** Has the other end shown a key, so that others can be asked in its name? */
  readonly canAsk: boolean;
  /**
   * SPAWN and what follows it, and what is asked of regions that are not here. Gives the handle and payload
   * of the answer, or a code.
   */
  askOthers(head: Header, payload: Uint8Array, done: (answer: GuideAnswer) => void): void;
}
export type GuideAnswer =
  | number
  | Refusal
  | { readonly handle: Handle; readonly payload: Uint8Array };
export interface Route {
  /** The first 16 bits of the handle; 0: none. */
  readonly node: number;
  readonly size: number;
  /** Sixteen hexadecimal digits; empty: none. */
  readonly handle: string;
  /** Is it in the memory of a GPU? */
  readonly isGpu: boolean;
}

/** One large frame whose data is passed on as it comes or goes. */
interface Passing {
  readonly head: Header;
  /** In the region. */
  offset: number;
  left: number;
}

/** What a request of version 2 is like, and who answers it. */
interface Request {
  /** Bytes of its payload; absent: it says so itself. */
  readonly size?: number;
  /** Also for who has not said who they are. */
  readonly isOpen?: true;
  /** It waits for others, and so stands in no batch. */
  readonly isAlone?: true;
  readonly run: (it: MemorySession, head: Header) => void;
}

/**
 * One connection to the memory of a node: takes bytes as they come, and answers. Keeps little of what is not
 * complete, and reads no more while the other end does not take its answers.
 */
export class MemorySession {
  static readonly #requests = byCommand({
    [commands.PING]: {
      size: 0,
      isOpen: true,
      run: (it, head) => it.#out.answer(head, empty, commands.PONG),
    },
    [commands.AUTH]: { isOpen: true, isAlone: true, run: (it, head) => it.#identify(head) },
    [commands.ALLOC]: { run: (it, head) => it.#allocate(head) },
    [commands.FREE]: { size: 0, run: (it, head) => it.#free(head) },
    [commands.REALLOC]: { run: (it, head) => it.#allocate(head) },
    [commands.GRANT]: { run: (it, head) => it.#grant(head) },
    [commands.LIST]: { size: 4, isAlone: true, run: (it, head) => it.#list(head) },
    [commands.WRITE]: { run: (it, head) => it.#write(head) },
    [commands.READ]: { size: 12, run: (it, head) => it.#read(head) },
    [commands.CAS]: { size: 24, run: (it, head) => it.#change(head) },
    [commands.ADD]: { size: 16, run: (it, head) => it.#change(head) },
    [commands.STAT]: { size: 0, run: (it, head) => it.#tell(head) },
    [commands.BATCH]: { isAlone: true, run: (it, head) => it.#batch(head) },
    [commands.COPY]: { isOpen: true, isAlone: true, run: (it, head) => it.#follow(head) },
    [commands.ROUTE_REQUEST]: { isAlone: true, run: (it, head) => it.#route(head) },
    // Processes and GPUs are no matter of this node alone.
    [commands.SPAWN]: MemorySession.#forCluster(),
    [commands.PROC_STATUS]: MemorySession.#forCluster(0),
    [commands.PROC_KILL]: MemorySession.#forCluster(0),
    [commands.PROC_STDOUT]: MemorySession.#forCluster(12),
    [commands.PROC_STDERR]: MemorySession.#forCluster(12),
    [commands.PROC_WAIT]: MemorySession.#forCluster(4),
    [commands.GPU_COUNT]: MemorySession.#forCluster(0),
    [commands.GPU_INFO]: MemorySession.#forCluster(4),
  });

  /** @param size of its payload; absent: SPAWN has what it needs */
  static #forCluster(size?: number): Request {
    const run: Request['run'] = (it, head) => it.#askOthers(head, processTexts);
    return { isAlone: true, run, ...(size !== undefined && { size }) };
  }

  readonly #regions: Regions;
  readonly #memory: RegionMemory;
  readonly #guide: MemoryGuide;
  readonly #wire: MemoryWire;
  readonly user: RegionUser;
  readonly #isOpenToAll: boolean;
  #now = 0;
  readonly #in = new Incoming();
  readonly #out: Outgoing;
  /** Whose payload is awaited. */
  #head: Header | null = null;
  /** It waits for something that takes long. */
  #postponed: { readonly head: Header; readonly payload: Uint8Array } | null = null;
  /** Is it about a region that is not here? */
  #isAway = false;
  /** What others are asked, and may answer. */
  #passedBytes = 0;
  /** Bytes that Ether's client may send behind its request. */
  #stray = 0;
  #incoming: Passing | null = null;
  /** Bytes that were read so since others had their turn. */
  #drawn = 0;
  #outgoing: Passing | null = null;
  /** Something has to be asked of others before the next request. */
  #isAsking = false;
  /** Who comes for one region may read that, and has what it allocates. Null: all that its owner has. */
  #only: Map<string, number> | null = null;
  /** Regions that were asked for, and are on two machines. */
  #replicated: Handle[] = [];
  /** The last of them was made just now. */
  #isNew = false;
  /** Which machine this is, where it comes for a region that this one is to have, too. */
  #primary: string | null = null;
  #copyGrant: CopyGrant = { since: 0, owner: '' };
  /** That region. */
  #followed: Handle | null = null;
  #isPaused = false;
  #isEnded = false;

  /** @param name who the other end is, if known; @param isOpenToAll who says nothing may have memory, too */
  constructor(
    deps: { regions: Regions; guide: MemoryGuide; answers: Answers; wire: MemoryWire },
    name: string | null,
    isOpenToAll: boolean,
  ) {
    this.#regions = deps.regions;
    this.#memory = deps.regions.memory;
    this.#guide = deps.guide;
    this.#wire = deps.wire;
    this.#out = new Outgoing(deps.answers, deps.wire);
    this.#isOpenToAll = isOpenToAll;
    this.user = this.#regions.owners.newUser(name);
  }

  /** Is it in the middle of a frame, or of an answer that the other end does not take? */
  get isBusy(): boolean {
    const isReading = this.#in.isPartial || this.#head !== null || this.#incoming !== null;
    return isReading || this.#isStuck;
  }

  /** What it keeps of what came or is to go. */
  get keptBytes(): number {
    return this.#in.keptBytes + this.#out.unsentBytes + this.#passedBytes;
  }

  /**
   * @param chunk is not looked at after this returns; @param now seconds, as `Regions` has them
   * @param length so much of the chunk came; @param view of the chunk: to make one takes as long as a request
   */
  received(chunk: Uint8Array, now: number, length = chunk.length, view = viewOf(chunk)): void {
    if (this.#isEnded) return;
    this.#in.add(chunk, length, view);
    this.#drawn = 0;
    this.#goOn(now);
    this.#in.keep();
  }

  /** The other end takes bytes again. */
  drained(now: number): void {
    // Who asks has more to send when it knows.
    if (!this.#isStuck || this.#isEnded || (this.#isAsking && !this.#out.isStuck)) return;
    this.#out.drained();
    if (this.#outgoing !== null && !this.#isAsking) this.#passOut(this.#outgoing);
    this.#goOn(now);
  }

  closed(): void {
    this.#isEnded = true;
    if (this.#primary !== null && this.#followed !== null)
      this.#regions.replicas?.closed(this.#primary, this.#followed);
    this.#regions.closed(this.user);
  }

  get #isStuck(): boolean {
    return this.#out.isStuck || this.#outgoing !== null;
  }

  get #isFree(): boolean {
    return !this.#isStuck && !this.#isAsking && !this.#isEnded;
  }

  /**
   * What was changed survives a reboot, or the end of a machine, but only once it is stored, or another one
   * has it: the answers from there on wait until then.
   */
  #awaitSafe(from: number, isStored: boolean): void {
    const answers = this.#out.answers.takeFrom(from);
    const handles = this.#replicated.splice(0);
    const isNew = this.#isNew && handles.length === 1;
    this.#isNew = false;
    const { persistent, replicas } = this.#regions;
    let text = notStored;
    this.#ask<number>(
      (done) => {
        const copied = (code: number) => {
          if (code < 0 || handles.length === 0 || replicas === null) {
            done(code);
            return;
          }
          text = notCopied;
          replicas.whenAllSafe(handles, done);
        };
        if (isStored) copied(0);
        else persistent.changes.whenStored(copied);
      },
      (code) => {
        // Of a new one only its handle is told, and that is true wherever it is by now.
        if (code === elsewhere && !isNew) this.#end();
        else if (code < 0 && code !== elsewhere) {
          const problem = copyTexts[code] ?? text;
          for (const head of headersOf(answers)) this.#out.refuse(head, code, problem);
        } else {
          this.#out.reserve(answers.length);
          this.#out.answers.put(answers);
        }
      },
    );
  }

  #goOn(now: number): void {
    this.#now = now;
    const { changes } = this.#regions.persistent;
    let { count } = changes;
    /** Where the answers begin that have to wait; below 0: none has to. */
    let from = -1;
    while (this.#isFree && this.#step()) {
      const isStored = changes.count === count;
      if (isStored && this.#replicated.length === 0) continue;
      if (from < 0) from = this.#out.answers.lastStart;
      if (this.#head !== null || this.#isNextAlike(from)) continue;
      this.#awaitSafe(from, isStored);
      ({ count } = changes);
      from = -1;
    }
    this.#out.flush();
    if (this.#isEnded) return;
    const isPaused = this.#isStuck || this.#isAsking;
    if (isPaused === this.#isPaused) return;
    this.#isPaused = isPaused;
    if (isPaused) this.#wire.pause();
    else this.#wire.resume();
  }

  /**
   * Is the next request there, about the same region, and done at once? Then it need not wait until the last
   * one is safe: the answers of both wait for the same.
   */
  #isNextAlike(from: number): boolean {
    const incoming = this.#in;
    const { answers } = this.#out;
    if (!incoming.peek(headerBytes)) return false;
    const { version, command, flags, handle, size } = readHeader(incoming.view, incoming.start);
    const last = readHandle(answers.view, answers.lastStart + handleAt);
    const isSame = handle.node === last.node && handle.key === last.key;
    const isPlain = version === 2 && flags === 0 && size <= atOnceBytesMax;
    if (!isSame || !isPlain || !incoming.peek(headerBytes + size)) return false;
    if (command !== commands.READ && !isChange(command)) return false;
    const length =
      size === 12 ? incoming.view.getUint32(incoming.start + headerBytes + offsetBytes) : 0;
    // None of them may be sent to make room for another.
    const hasRoom = answers.hasRoomFor(headerBytes + atOnceBytesMax);
    return hasRoom && answers.length - from + length <= atOnceBytesMax;
  }

  /** False: more has to come first. */
  #step(): boolean {
    const { left } = this.#in;
    if (this.#stray > 0 && left > 0) {
      // Stray bytes begin with a size of the C library's, whose last four bits never are those of the magic.
      if (this.#in.first !== frameMagic >>> 24) this.#in.skipped = this.#stray;
      this.#stray = 0;
    }
    if (this.#in.skipped > 0) return this.#in.skip();
    if (this.#incoming !== null) return this.#passIn(this.#incoming, left);
    if (this.#postponed !== null) {
      const { head, payload } = this.#postponed;
      this.#postponed = null;
      this.#in.put(payload);
      this.#runInTime(head, true);
      return true;
    }
    if (this.#head === null) return this.#in.take(headerBytes) && this.#begin();
    const head = this.#head;
    const isComing = !this.#isAway && this.#regions.isComing(head.handle);
    if (isComing && head.command !== commands.STAT) {
      this.#ask<void>(this.#untilBack(head.handle), () => {});
      return true;
    }
    const isLarge = head.size > atOnceBytesMax && !this.#isAway;
    const firstBytes = head.version === 1 ? 0 : offsetBytes;
    if (!this.#in.take(isLarge ? firstBytes : head.size)) return false;
    this.#head = null;
    if (isLarge) this.#beginWrite(head);
    else this.#runInTime(head);
    return true;
  }

  /** Lets others have their turn first when something has to be done for it that takes long. */
  #runInTime(head: Header, hasWaited = false): void {
    const isList = head.command === commands.LIST && this.#regions.areMany && !hasWaited;
    const untilTurn = isList ? (done: () => void) => this.#memory.whenTurn(done) : null;
    const wait = this.#isAway ? null : (untilTurn ?? this.#untilRoom(head));
    if (wait === null) return this.#run(head);
    this.#postponed = { head, payload: copyOf(this.#payload(head)) };
    this.#ask<void>(wait, () => {});
  }

  /** A header is there. */
  #begin(): boolean {
    const { view, start: at } = this.#in;
    const head = readHeader(view, at);
    const isFrame = view.getUint32(at) === frameMagic;
    const problem = isFrame ? headerProblem(head) : 'this is no frame of remote memory';
    if (problem !== null) {
      // Nothing follows it, so that it does not hurt a client of version 1.
      const version = head.version === 1 ? 1 : 2;
      const about = isFrame ? head : { ...head, handle: noHandle, requestId: 0 };
      const payload = encodeRefusal({ code: memoryErrors.INVALID, text: problem });
      this.#out.answer({ ...about, version }, payload, commands.ERROR);
      this.#end();
      return false;
    }
    const { version, command, size } = head;
    if (version === 1 && (command === commands.ALLOC || command === commands.READ)) {
      this.#stray = size;
      this.#runFirst(head);
    } else {
      this.#isAway = isAboutRegion(head) && this.#guide.canAsk && this.#regions.isAway(head.handle);
      if (this.#isAway && size > offsetBytes + passedBytesMax) {
        this.#out.refuse(head, memoryErrors.INVALID, tooFar);
        this.#in.skipped = size;
        return true;
      }
      this.#head = head;
    }
    return true;
  }

  #untilBack(handle: Handle): (done: () => void) => void {
    return (done) => this.#regions.whenBack(handle, done);
  }

  /** For a request that gives a region its size. */
  #untilRoom(head: Header): ((done: () => void) => void) | null {
    const { version, command, handle } = head;
    const isSized = command === commands.ALLOC || command === commands.REALLOC;
    if (version === 1 || !(isSized || command === commands.COPY)) return null;
    const payload = this.#payload(head);
    const regions = this.#regions;
    if (isSized) {
      const wanted = decodeAllocation(payload);
      const isNew = command === commands.ALLOC;
      const slot = isNew ? -1 : regions.find(handle, this.user, rights.own);
      return wanted === null || (!isNew && slot < 0) ? null : regions.later(slot, wanted.size);
    }
    const told = this.#primary === null ? null : sizeToldIn(payload);
    return told && regions.later(told.isNew ? -1 : regions.slotOf(handle), told.size);
  }

  #end(): void {
    this.#out.flush();
    this.#isEnded = true;
    this.#wire.end();
  }

  /** All that has its payload. */
  #run(head: Header): void {
    if (head.version === 1) {
      this.#runFirst(head);
      return;
    }
    if (this.#isAway) {
      const isRead = head.command === commands.READ && head.size === 12;
      const length = isRead ? this.#in.view.getUint32(this.#in.start + offsetBytes) : 0;
      if (length > passedBytesMax) this.#out.refuse(head, memoryErrors.INVALID, tooFar);
      else this.#askOthers(head, usualTexts, length);
      return;
    }
    this.#do(head);
  }

  /** A request of version 2. */
  #do(head: Header): void {
    const request = MemorySession.#requests[head.command];
    if (request?.isOpen !== true && !this.#isKnown(head)) return;
    if (request === undefined)
      return this.#out.refuse(head, memoryErrors.INVALID, 'this command is not known here');
    const { size } = request;
    if (size === undefined || head.size === size) request.run(this, head);
    else this.#out.refuse(head, memoryErrors.INVALID, sizeText(size));
  }

  /** A request of version 1. */
  #runFirst(head: Header): void {
    const { command, size } = head;
    const regions = this.#regions;
    if (command === commands.PING) this.#out.answer(head, empty, commands.PONG);
    else if (!this.#isKnown(head)) return;
    else if (command === commands.ALLOC) this.#allocateFirst(head);
    else if (command === commands.FREE) this.#free(head);
    else if (command === commands.READ) {
      const slot = this.#find(head, rights.read);
      if (slot >= 0)
        this.#give(head, slot, 0, Math.min(size, regions.sizeOf(slot), payloadBytesMax));
    } else if (command === commands.WRITE) {
      const slot = this.#find(head, rights.write);
      if (slot >= 0 && this.#fits(head, slot, 0, size))
        this.#store(head, slot, 0, this.#in.start, size);
    } else this.#out.refuse(head, memoryErrors.INVALID);
  }

  #free(head: Header): void {
    const slot = this.#find(head, rights.own);
    if (slot < 0) return;
    this.#regions.free(slot);
    this.#out.answer(head, empty);
  }

  #allocateFirst(head: Header): void {
    const regions = this.#regions;
    const wait = regions.later(-1, head.size);
    if (wait !== null) return this.#ask<void>(wait, () => this.#allocateFirst(head));
    const wanted = { size: head.size, lease: leases.connection, seconds: 0 };
    const slot = regions.allocate(this.user, wanted, '', this.#now);
    if (slot < 0) this.#out.refuse(head, slot);
    else this.#out.answer({ ...head, handle: regions.handleOf(slot) }, empty);
  }

  #follow(head: Header): void {
    const { replicas } = this.#regions;
    const from = this.#primary;
    if (replicas === null || from === null || this.#only?.has(handleText(head.handle)) !== true) {
      this.#out.refuse(head, memoryErrors.DENIED);
      return;
    }
    this.#followed = head.handle;
    const code = replicas.received(from, head.handle, this.#payload(head), this.#copyGrant);
    if (code < 0) this.#out.refuse(head, code);
    else this.#out.answer(head, empty);
  }

  #isKnown(head: Header): boolean {
    if (this.#primary !== null) {
      this.#out.refuse(head, memoryErrors.DENIED);
      return false;
    }
    if (this.#isOpenToAll || this.user.owner.name !== null) return true;
    this.#out.refuse(head, memoryErrors.DENIED, 'say who you are first: AUTH with an API key');
    return false;
  }

  /** The slot of the region; below 0 it was refused. */
  #find(head: Header, wanted: number): number {
    const allowed = this.#only?.get(handleText(head.handle)) ?? 0;
    if (this.#only !== null && (allowed === 0 || (allowed & wanted) !== wanted)) {
      this.#out.refuse(head, memoryErrors.DENIED);
      return memoryErrors.DENIED;
    }
    const slot = this.#regions.find(head.handle, this.user, wanted);
    if (slot === memoryErrors.NOTFOUND && this.#regions.wasFreed(head.handle))
      this.#out.refuse(head, slot, 'this region was freed, or its lease has ended');
    else if (slot === memoryErrors.BUSY) this.#out.refuse(head, slot, notBack);
    else if (slot === memoryErrors.CORRUPT && this.#regions.slotOf(head.handle) < 0) {
      // To free what is lost is no mistake, and whoever asks twice takes this for done.
      const isFree = head.command === commands.FREE;
      this.#out.refuse(head, isFree ? memoryErrors.NOTFOUND : slot, gone);
    } else if (slot < 0) this.#out.refuse(head, slot);
    const isElsewhere = slot < 0 && this.#regions.replicas?.isElsewhere(head.handle) === true;
    if (isElsewhere || this.#regions.isReplicated(slot)) this.#replicated.push(head.handle);
    return slot;
  }

  #fits(head: Header, slot: number, offset: number, length: number): boolean {
    const size = this.#regions.sizeOf(slot);
    if (offset + length <= size) return true;
    this.#out.refuse(head, memoryErrors.OVERFLOW, `the region ends at ${size} bytes`);
    return false;
  }

  #read(head: Header): void {
    const slot = this.#find(head, rights.read);
    if (slot < 0) return;
    const offset = readUint64(this.#in.view, this.#in.start);
    const length = this.#in.view.getUint32(this.#in.start + 8);
    if (length > payloadBytesMax)
      this.#out.refuse(head, memoryErrors.INVALID, 'one answer has at most 16 MiB');
    else if (this.#fits(head, slot, offset, length)) this.#give(head, slot, offset, length);
  }

  #give(head: Header, slot: number, offset: number, length: number): void {
    const regions = this.#regions;
    const far = this.#memory.farOf(slot);
    const isSmall = length <= atOnceBytesMax || this.#out.isInBatch;
    if (far !== null) {
      if (isSmall && !this.#out.canAnswer(head, length)) return;
      // Whether it is lost has to be known before an answer begins.
      const first = new Uint8Array(isSmall ? length : 1);
      if (!far.read(offset, first)) return this.#out.refuse(head, memoryErrors.CORRUPT, lost);
      if (isSmall) return this.#out.answer(head, first);
    } else if (isSmall) {
      const start = this.#memory.startOf(slot) + offset;
      this.#out.answer(head, this.#memory.bytesOf(slot), commands.OK, start, length);
      return;
    }
    // A header that travels alone wakes the other end for nothing.
    const isHere = far === null && !regions.isReplicated(slot);
    const first = isHere ? atOnceBytesMax : 0;
    this.#out.reserve(headerBytes + first);
    this.#out.answers.putHeader(head, commands.OK, length);
    if (isHere)
      this.#out.answers.put(this.#memory.bytesOf(slot), this.#memory.startOf(slot) + offset, first);
    this.#out.flush();
    this.#replicated.length = 0;
    const passing = { head, offset: offset + first, left: length - first };
    this.#outgoing = passing;
    if (!this.#out.isStuck) this.#passOut(passing);
  }

  /** A large answer goes out as the other end takes it. The region is looked up anew each time. */
  #passOut(passing: Passing): void {
    while (passing.left > 0 && !this.#out.isStuck) {
      const { handle } = passing.head;
      const slot = this.#regions.find(handle, this.user, rights.read);
      if (slot === memoryErrors.BUSY)
        return this.#ask<void>(this.#untilBack(handle), () => this.#passOut(passing));
      const end = passing.offset + passing.left;
      if (slot < 0 || end > this.#regions.sizeOf(slot)) {
        // Freed meanwhile, and the answer has begun: nothing else says that it is not whole.
        this.#end();
        return;
      }
      const count = Math.min(passing.left, gatheredBytesMax);
      const piece = this.#pieceOf(slot, passing.offset, count);
      if (piece === null) return this.#end();
      if (this.#regions.isReplicated(slot)) return this.#passOutSafely(passing, copyOf(piece));
      const taken = this.#wire.write(piece, piece.length);
      passing.offset += taken;
      passing.left -= taken;
      if (taken < count) return;
    }
    if (passing.left === 0) this.#outgoing = null;
  }

  /** Nobody sees what could still be lost. */
  #passOutSafely(passing: Passing, bytes: Uint8Array): void {
    this.#ask<number>(
      (done) => this.#regions.replicas?.whenSafe(passing.head.handle, done),
      (code) => {
        passing.offset += bytes.length;
        passing.left -= bytes.length;
        if (code < 0) this.#end();
        else {
          this.#out.send(bytes);
          this.#passOut(passing);
        }
      },
    );
  }

  /** Null: it is lost. */
  #pieceOf(slot: number, offset: number, length: number): Uint8Array | null {
    const far = this.#memory.farOf(slot);
    if (far === null) {
      const start = this.#memory.startOf(slot) + offset;
      return this.#memory.bytesOf(slot).subarray(start, start + length);
    }
    const piece = new Uint8Array(length);
    return far.read(offset, piece) ? piece : null;
  }

  #write(head: Header): void {
    const slot = this.#find(head, rights.write);
    if (slot < 0) return;
    if (head.size < 8) {
      this.#out.refuse(head, memoryErrors.INVALID, 'the payload begins with an offset of 8 bytes');
      return;
    }
    const offset = readUint64(this.#in.view, this.#in.start);
    const length = head.size - 8;
    if (this.#fits(head, slot, offset, length))
      this.#store(head, slot, offset, this.#in.start + 8, length);
  }

  #store(head: Header, slot: number, offset: number, from: number, length: number): void {
    const isStored = this.#put(slot, offset, this.#in.bytes, from, length);
    if (!isStored) return this.#out.refuse(head, memoryErrors.CORRUPT, lost);
    this.#regions.changed(slot, offset, length);
    this.#out.answer(head, empty);
  }

  /** False: the region is lost. */
  #put(slot: number, offset: number, bytes: Uint8Array, from: number, length: number): boolean {
    const far = this.#memory.farOf(slot);
    if (far !== null) return far.write(offset, bytes.subarray(from, from + length));
    const to = this.#memory.startOf(slot) + offset;
    copyBytes(bytes, from, length, this.#memory.bytesOf(slot), to);
    return true;
  }

  /** A large write is put into the region as it comes. */
  #beginWrite(head: Header): void {
    const isFirst = head.version === 1;
    const offset = isFirst ? 0 : readUint64(this.#in.view, this.#in.start);
    const length = isFirst ? head.size : head.size - 8;
    const slot = this.#isKnown(head) ? this.#find(head, rights.write) : -1;
    if (slot >= 0 && this.#fits(head, slot, offset, length))
      this.#incoming = { head, offset, left: length };
    else this.#in.skipped = length;
    // Whoever is refused has an answer that may wait.
    if (this.#incoming !== null) this.#replicated.length = 0;
  }

  #passIn(passing: Passing, available: number): boolean {
    const slot = this.#regions.find(passing.head.handle, this.user, rights.write);
    if (slot === memoryErrors.BUSY) {
      this.#ask<void>(this.#untilBack(passing.head.handle), () => {});
      return true;
    }
    if (slot < 0 || passing.offset + passing.left > this.#regions.sizeOf(slot)) {
      this.#incoming = null;
      this.#in.skipped = passing.left;
      this.#out.refuse(passing.head, memoryErrors.NOTFOUND, 'the region was freed meanwhile');
      return true;
    }
    const count = available === 0 ? this.#draw(slot, passing) : Math.min(available, passing.left);
    if (count === 0) return false;
    // Empty when it is there already.
    const bytes = this.#in.rest(count);
    if (bytes.length > 0 && !this.#put(slot, passing.offset, bytes, 0, bytes.length)) {
      this.#incoming = null;
      this.#in.skipped = passing.left;
      this.#out.refuse(passing.head, memoryErrors.CORRUPT, lost);
      return true;
    }
    this.#in.pass(bytes.length);
    passing.offset += count;
    passing.left -= count;
    const { size, version, handle } = passing.head;
    const isReplicated = this.#regions.isReplicated(slot);
    // The other machine gets it as it comes.
    if (isReplicated) this.#regions.changed(slot, passing.offset - count, count);
    if (passing.left > 0) {
      if (isReplicated) this.#awaitPiece(passing);
      return true;
    }
    this.#incoming = null;
    const length = version === 1 ? size : size - 8;
    if (isReplicated) this.#replicated.push(handle);
    else this.#regions.changed(slot, passing.offset - length, length);
    this.#out.answer(passing.head, empty);
    return true;
  }

  #awaitPiece(passing: Passing): void {
    this.#ask<number>(
      (done) => this.#regions.replicas?.whenSafe(passing.head.handle, done),
      (code) => {
        if (code === elsewhere) this.#end();
        else if (code < 0) {
          this.#incoming = null;
          this.#in.skipped = passing.left;
          this.#out.refuse(passing.head, code, notKnown);
        }
      },
    );
  }

  /** Has what came meanwhile put straight into the region. Returns how much that was. */
  #draw(slot: number, { offset, left }: Passing): number {
    if (this.#drawn >= drawnBytesMax || this.#memory.farOf(slot) !== null) return 0;
    const start = this.#memory.startOf(slot) + offset;
    const count = this.#wire.read?.(this.#memory.bytesOf(slot).subarray(start, start + left)) ?? 0;
    this.#drawn += count;
    return count;
  }

  /** CAS and ADD. */
  #change(head: Header): void {
    const isCas = head.command === commands.CAS;
    const slot = this.#find(head, rights.read | rights.write);
    const { view, start: at } = this.#in;
    const offset = slot < 0 ? 0 : readUint64(view, at);
    if (slot < 0 || !this.#fits(head, slot, offset, 8)) return;
    const far = this.#memory.farOf(slot);
    const copy = far === null ? empty : new Uint8Array(8);
    if (far?.read(offset, copy) === false)
      return this.#out.refuse(head, memoryErrors.CORRUPT, lost);
    const region = viewOf(far === null ? this.#memory.bytesOf(slot) : copy);
    const start = far === null ? this.#memory.startOf(slot) + offset : 0;
    const before = region.getBigUint64(start);
    const first = view.getBigUint64(at + 8);
    const sum = BigInt.asUintN(64, before + first);
    if (!isCas) region.setBigUint64(start, sum);
    else if (before === first) region.setBigUint64(start, view.getBigUint64(at + 16));
    if (far?.write(offset, copy) === false)
      return this.#out.refuse(head, memoryErrors.CORRUPT, lost);
    this.#regions.changed(slot, offset, 8);
    this.#out.reserve(headerBytes + 8);
    this.#out.answers.putHeader(head, commands.OK, 8);
    this.#out.answers.view.setBigUint64(this.#out.answers.length, isCas ? before : sum);
    this.#out.answers.length += 8;
  }

  #payload({ size }: Header): Uint8Array {
    return this.#in.bytes.subarray(this.#in.start, this.#in.start + size);
  }

  #allocate(head: Header): void {
    const isNew = head.command === commands.ALLOC;
    const wanted = decodeAllocation(this.#payload(head));
    const labelBytes = head.size - allocationBytes;
    const { isPersistent = false, replicas = 1, isOnGpu = false } = wanted ?? {};
    const hasMore = labelBytes > 0 || isPersistent || replicas > 1 || isOnGpu;
    if (wanted === null || (hasMore && !isNew)) {
      this.#out.refuse(head, memoryErrors.INVALID, 'this is not what says how a region is to be');
      return;
    }
    if (labelBytes > labelBytesMax) {
      this.#out.refuse(head, memoryErrors.INVALID, `a label has at most ${labelBytesMax} bytes`);
      return;
    }
    const isReplicated = replicas > 1;
    if (isReplicated && isPersistent) return this.#out.refuse(head, memoryErrors.INVALID, notBoth);
    const regions = this.#regions;
    if (isOnGpu && !this.#memory.areFar) {
      const canAsk =
        this.#guide.canAsk && !this.#out.isInBatch && wanted.lease !== leases.connection;
      if (canAsk) this.#askOthers(head, usualTexts);
      else this.#out.refuse(head, memoryErrors.INVALID, notOnGpu);
      return;
    }
    // What it has allocated is remembered for as long as it is here.
    if (isNew && (this.#only?.size ?? 0) > limits.memoryFilesPerTaskMax)
      return this.#out.refuse(head, memoryErrors.QUOTA);
    const found = isNew ? 0 : this.#find(head, rights.own);
    if (found < 0) return;
    const size = regions.sizeOf(found);
    if (!isNew && this.#out.isInBatch && this.#memory.isLong(found, size, wanted.size))
      return this.#out.refuse(head, memoryErrors.INVALID, notLong);
    if (this.#memory.areFar && (isPersistent || isReplicated))
      return this.#out.refuse(head, memoryErrors.INVALID, notFar);
    const slot = isNew
      ? regions.allocate(this.user, wanted, wanted.label, this.#now)
      : regions.reallocate(found, this.user, wanted, this.#now);
    if (slot < 0) this.#out.refuse(head, slot, problemOf(slot, wanted, this.user.owner.name));
    else {
      const handle = regions.handleOf(slot);
      if (isReplicated) {
        this.#replicated.push(handle);
        this.#isNew = true;
      }
      this.#only?.set(handleText(handle), rights.read | rights.write | rights.own);
      this.#out.answer({ ...head, handle }, empty);
    }
  }

  #grant(head: Header): void {
    const grant = decodeGrant(this.#payload(head));
    const most = rights.read | rights.write;
    const isName = grant !== null && /^(?:local$|[a-z]+:.)/.test(grant.whom);
    if (!isName || grant.rights > most || head.size > namesBytesMax) {
      this.#out.refuse(head, memoryErrors.INVALID, notWhom);
      return;
    }
    const slot = this.#find(head, rights.own);
    const done = slot < 0 ? 0 : this.#regions.grant(slot, grant.whom, grant.rights);
    if (done < 0) this.#out.refuse(head, done);
    else if (slot >= 0) this.#out.answer(head, empty);
  }

  #tell(head: Header): void {
    const regions = this.#regions;
    if (head.handle.key !== 0) {
      const slot = this.#find(head, 0);
      if (slot < 0) return;
      const facts = regions.factsOf(slot, this.user, this.#now);
      // Whose handle it is not is told nothing, as if they had asked to read.
      if (facts.rights === 0) this.#out.refuse(head, memoryErrors.DENIED);
      else this.#out.answer(head, encodeFacts(facts));
      return;
    }
    const { lentBytes, usedBytes, count, ownBytesMax } = regions;
    const ownBytes = this.user.owner.account.bytes;
    this.#out.answer(
      head,
      encodeMemoryFacts({ lentBytes, usedBytes, regions: count, ownBytes, ownBytesMax }),
    );
  }

  #list(head: Header): void {
    if (this.#only !== null) return this.#out.refuse(head, memoryErrors.DENIED);
    const cursor = this.#in.view.getUint32(this.#in.start);
    const { slots, next } = this.#regions.list(cursor, this.user, listedMax);
    const facts = slots.map((slot) =>
      encodeFacts(this.#regions.factsOf(slot, this.user, this.#now)),
    );
    const payload = new Uint8Array(facts.reduce((sum, { length }) => sum + length, 4));
    viewOf(payload).setUint32(0, next);
    let at = 4;
    for (const each of facts) {
      payload.set(each, at);
      at += each.length;
    }
    this.#out.answer(head, payload);
  }

  #identify(head: Header): void {
    if (this.user.keys.length > 0 || head.size > namesBytesMax) {
      this.#out.refuse(head, memoryErrors.INVALID, 'AUTH comes first, with an API key');
      return;
    }
    const key = decodeText(this.#payload(head));
    this.#ask<string | number>(
      (done) => this.#guide.identify(key, done),
      (answer) => {
        // See `Memory.accessFor` of the controller.
        const answered = typeof answer === 'string' ? answer.split('\n') : [];
        const [name = '', only, since = 0, owner = ''] = answered;
        this.#copyGrant = { since: Number(since), owner };
        this.#only = only === undefined ? null : new Map([[only, rights.read]]);
        this.#primary = name.startsWith(replicaMark) ? name.slice(replicaMark.length) : null;
        if (typeof answer === 'string') this.#regions.owners.rename(this.user, name);
        if (answer === memoryErrors.DENIED) this.#out.refuse(head, answer, notLetIn);
        else this.#tellOf(head, typeof answer === 'string' ? name : answer);
      },
    );
  }

  #route(head: Header): void {
    const { node, key } = head.handle;
    const due = key === 0 ? 8 : 0;
    if (head.size !== due) return this.#out.refuse(head, memoryErrors.INVALID, sizeText(due));
    const size = key === 0 ? readUint64(this.#in.view, this.#in.start) : 0;
    const handle = key === 0 ? '' : handleText(head.handle);
    this.#ask<string | number>(
      (done) => this.#guide.route({ node, size, handle, isGpu: key >= gpuKeyMin }, done),
      (place) => this.#tellOf(head, place),
    );
  }

  #askOthers(head: Header, texts: typeof usualTexts, answerBytes = 0): void {
    const payload = copyOf(this.#payload(head));
    this.#passedBytes = payload.length + answerBytes;
    this.#ask<GuideAnswer>(
      (done) => this.#guide.askOthers(head, payload, done),
      (answer) => {
        this.#passedBytes = 0;
        if (typeof answer === 'number') this.#out.refuse(head, answer, texts[answer]);
        else if ('code' in answer) this.#out.refuse(head, answer.code, answer.text);
        else this.#out.answer({ ...head, handle: answer.handle }, answer.payload);
      },
    );
  }

  #tellOf(head: Header, answer: string | number): void {
    if (typeof answer === 'number') this.#out.refuse(head, answer);
    else this.#out.answer(head, new TextEncoder().encode(answer));
  }

  /** Asks what only others know; the next request waits for it. */
  #ask<Answer>(
    ask: (done: (answer: Answer) => void) => void,
    take: (answer: Answer) => void,
  ): void {
    let isNow = true;
    this.#isAsking = true;
    ask((answer) => {
      if (this.#isEnded || !this.#isAsking) return;
      this.#isAsking = false;
      take(answer);
      if (!isNow) this.#goOn(this.#now);
    });
    isNow = false;
  }

  #isForBatch({ version, command, flags }: Header): boolean {
    return version === 2 && flags === 0 && !MemorySession.#requests[command]?.isAlone;
  }

  /** All of its frames are done before anybody else's, and answered in one frame. */
  #batch(head: Header): void {
    const source = this.#in.bytes;
    const view = this.#in.view;
    const start = this.#in.start;
    const end = start + head.size;
    const heads: { head: Header; at: number }[] = [];
    for (let at = start; at < end; ) {
      const one = end - at < headerBytes ? null : readHeader(view, at);
      const isWhole = one !== null && at + headerBytes + one.size <= end;
      if (!isWhole || view.getUint32(at) !== frameMagic || !this.#isForBatch(one)) {
        this.#out.refuse(
          head,
          memoryErrors.INVALID,
          'a batch is whole frames, none of which waits',
        );
        return;
      }
      heads.push({ head: one, at: at + headerBytes });
      at += headerBytes + one.size;
    }
    this.#out.batch(head, () => {
      for (const { head: one, at } of heads) {
        [this.#in.bytes, this.#in.view, this.#in.start] = [source, view, at];
        this.#do(one);
      }
    });
  }
}

function headersOf(frames: Uint8Array): readonly Header[] {
  const heads: Header[] = [];
  const view = viewOf(frames);
  for (let at = 0; at < frames.length; at += headerBytes + (heads.at(-1)?.size ?? 0))
    heads.push(readHeader(view, at));
  return heads;
}

/** Of bytes in a region. */
function isChange(command: number): boolean {
  return command === commands.WRITE || command === commands.CAS || command === commands.ADD;
}

/** That there is already. */
function isAboutRegion({ version, command, handle }: Header): boolean {
  const isAbout = command >= commands.FREE && command <= commands.STAT && command !== commands.LIST;
  return version === 2 && isAbout && handle.key !== 0;
}

/** As a list, in which a request is found sooner than by a name. */
function byCommand(requests: Readonly<Partial<Record<number, Request>>>) {
  return Array.from({ length: 256 }, (_, command) => requests[command]);
}

const sizeText = (size: number) => `the payload must have ${size} bytes`;

/** Null: it makes sense. */
function headerProblem({ version, command, flags, size, requestId }: Header): string | null {
  if (version !== 1 && version !== 2) return `version ${version} is not known here`;
  if (flags !== 0) return 'flags must be 0';
  const isWish = version === 1 && (command === commands.ALLOC || command === commands.READ);
  if (version === 1 && requestId !== 0) return 'the last field must be 0 in version 1';
  const sizeMax = command === commands.WRITE ? payloadBytesMax : atOnceBytesMax;
  return isWish || size <= sizeMax ? null : `a payload has at most ${sizeMax} bytes here`;
}
