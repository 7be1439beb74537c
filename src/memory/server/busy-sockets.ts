import { ptr } from 'bun:ffi';
import { closeSync, readdirSync, readFileSync } from 'node:fs';
import { copyOf } from '../../lib/bytes.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { openCLibrary } from '../../lib/system/libc.ts';
import { viewOf } from '../model/frames.ts';
import { copyBytes } from '../model/incoming.ts';
import { openSocketBatch, type SocketBatch } from './socket-batch.ts';

/** So much is read of a socket at a time, into memory that all share. */
const pieceBytes = 64 << 10;
/** Of epoll, at a time. */
const eventsMax = 64;
/** So much of the answers on one socket goes out only once all sockets were read: fewer are woken. */
const gatheredBytesMax = 4 << 10;
const empty: Uint8Array = new Uint8Array(0);
/** So long others wait at most. After as long a silence the runtime reads again. */
const turnMs = 1;
/** So many pieces in a second are much; a large one counts for one more by each `heavyBytes`. */
const busyPieces = 1000;
const heavyBytes = 4 << 10;

// As Linux has them on all processors.
const closeOnExec = 0x80000;
const addOne = 1;
const deleteOne = 2;
const isReadable = 1;
const dontWait = 0x40;
const noSignal = 0x4000;
/** Words of `struct epoll_event`: what happened, then 64 bits of ours, on most processors aligned. */
const eventWords = process.arch === 'x64' ? 3 : 4;
const dataWord = eventWords - 2;

const openSystem = () =>
  openCLibrary({
    epoll_create1: { args: ['int'], returns: 'int' },
    epoll_ctl: { args: ['int', 'int', 'int', 'ptr'], returns: 'int' },
    epoll_wait: { args: ['int', 'ptr', 'int', 'int'], returns: 'int' },
    recv: { args: ['int', 'ptr', 'u64', 'int'], returns: 'int' },
    send: { args: ['int', 'ptr', 'u64', 'int'], returns: 'int' },
  });

/** Takes what came: so many of these bytes, the first ones, or all. @param view of the bytes */
type Received = (bytes: Uint8Array, length?: number, view?: DataView) => void;

/** What is needed of a socket of the runtime. */
type Socket = Pick<Bun.Socket<unknown>, 'fd' | 'write' | 'pause' | 'resume' | 'end'>;

/**
 * Sockets that this reads by itself while much happens on them, as network drivers do: it asks
 * for what has come until nothing comes. The runtime makes an event, a buffer and two copies of each piece,
 * which takes longer than all that is done about a small request.
 */
export class BusySockets {
  readonly #system: ReturnType<typeof openSystem>;
  readonly #clock: Clock;
  readonly #poll: number;
  readonly #events = new Int32Array(eventsMax * eventWords);
  readonly #event = new Int32Array(eventWords);
  readonly #lines = new Map<number, SocketLine>();
  /** Who was answered in this round, and the answers: each has a place of its own there. */
  readonly #answered: SocketLine[] = [];
  readonly #answers = new Uint8Array(eventsMax * gatheredBytesMax);
  /** Who has something to be read in this round, and what that is. */
  readonly #ready: SocketLine[] = [];
  readonly #came = new Uint8Array(eventsMax * pieceBytes);
  readonly #pieceOf = Array.from({ length: eventsMax }, (_, index) => {
    const bytes = this.#came.subarray(index * pieceBytes, (index + 1) * pieceBytes);
    return { bytes, view: viewOf(bytes) };
  });
  /** Null: the system wants to be called for each. */
  readonly #batch: SocketBatch | null;
  /** Who has more to do, after others. */
  #postponed: (() => void)[] = [];
  #isGathering = false;
  /** The runtime waits for its own events there. */
  #runtimePoll = -1;
  #isTurning = false;
  #pieces = 0;
  #countedFromMs = 0;

  /** Throws where the system has no such means. */
  constructor(clock: Clock, batch = openSocketBatch(eventsMax)) {
    this.#system = openSystem();
    this.#clock = clock;
    this.#batch = batch;
    this.#poll = this.#system.epoll_create1(closeOnExec);
  }

  /** Once all of them are closed. */
  close(): void {
    closeSync(this.#poll);
    this.#batch?.close();
  }

  /** @param received the bytes are there until it returns */
  lineOf(socket: Socket, received: Received): SocketLine {
    return new SocketLine(this, socket, received);
  }

  /** Something came by the runtime. True: from now on this reads the socket. */
  takes(line: SocketLine, length: number): boolean {
    this.#pieces += 1 + Math.floor(length / heavyBytes);
    if (this.#pieces < busyPieces) return false;
    const now = this.#clock.now();
    if (this.#lines.size === 0 && now - this.#countedFromMs > 1000) {
      this.#countedFromMs = now;
      this.#pieces = 0;
      return false;
    }
    if (this.#runtimePoll < 0) this.#heedRuntime(line.fd);
    if (!this.#watch(line.fd)) return false;
    this.#lines.set(line.fd, line);
    this.#goOn();
    return true;
  }

  leave(line: SocketLine): void {
    this.flush(line);
    this.#lines.delete(line.fd);
    this.#system.epoll_ctl(this.#poll, deleteOne, line.fd, this.#event);
  }

  /** Keeps the first `length` of these bytes for later. False: they go out now, behind what was kept. */
  gather(line: SocketLine, bytes: Uint8Array, length: number): boolean {
    if (!this.#isGathering || line.gatheredBytes + length > gatheredBytesMax) {
      this.flush(line);
      return false;
    }
    if (this.#answered.length === eventsMax) this.#flushAll();
    if (line.gatheredBytes === 0) line.place = this.#answered.push(line) - 1;
    const at = line.place * gatheredBytesMax + line.gatheredBytes;
    copyBytes(bytes, 0, length, this.#answers, at);
    line.gatheredBytes += length;
    return true;
  }

  /** What was gathered for it goes out now. @param from so much of that is out already */
  flush(line: SocketLine, from = 0): void {
    if (line.gatheredBytes === 0) return;
    const at = line.place * gatheredBytesMax;
    const bytes = this.#answers.subarray(at + from, at + line.gatheredBytes);
    line.gatheredBytes = 0;
    line.sendKept(bytes);
  }

  #flushAll(): void {
    for (const line of this.#answered) this.flush(line);
    this.#answered.length = 0;
  }

  /** Returns how many bytes there were; 0: the other end says no more; below 0: there is nothing now. */
  read(fd: number, into: Uint8Array): number {
    return this.#system.recv(fd, into, into.length, dontWait);
  }

  /** The first `length` of these bytes. */
  write(fd: number, bytes: Uint8Array, length: number): number {
    return this.#system.send(fd, bytes, length, dontWait | noSignal);
  }

  #watch(fd: number): boolean {
    this.#event[0] = isReadable;
    this.#event[dataWord] = fd;
    return this.#system.epoll_ctl(this.#poll, addOne, fd, this.#event) === 0;
  }

  /** Whatever else happens in this process ends a turn. @param fd that the runtime waits for */
  #heedRuntime(fd: number): void {
    const waitsFor = new RegExp(`^tfd: +${fd} `, 'm');
    const found = readdirSync('/proc/self/fdinfo').find((name) => {
      try {
        return waitsFor.test(readFileSync(`/proc/self/fdinfo/${name}`, 'latin1'));
      } catch {
        // What the folder was read by is closed again.
        return false;
      }
    });
    this.#runtimePoll = Number(found ?? 0);
    if (found !== undefined) this.#watch(this.#runtimePoll);
  }

  /** Calls back once others have had their turn. */
  afterOthers(callback: () => void): void {
    this.#postponed.push(callback);
    this.#goOn();
  }

  #goOn(): void {
    if (this.#isTurning) return;
    this.#isTurning = true;
    setImmediate(() => this.#turn());
  }

  #turn(): void {
    this.#isTurning = false;
    const endMs = this.#clock.now() + turnMs;
    for (let isAlone = true; isAlone && this.#lines.size > 0; ) {
      const timeoutMs = this.#postponed.length > 0 ? 0 : turnMs;
      const found = this.#system.epoll_wait(this.#poll, this.#events, eventsMax, timeoutMs);
      if (found <= 0 && timeoutMs > 0) {
        for (const line of [...this.#lines.values()]) line.giveBack();
        return;
      }
      for (let at = dataWord; at < found * eventWords; at += eventWords) {
        const fd = this.#events[at] ?? -1;
        const line = this.#lines.get(fd);
        if (fd === this.#runtimePoll) isAlone = false;
        else if (line) this.#ready.push(line);
      }
      this.#isGathering = true;
      this.#receiveAll();
      this.#isGathering = false;
      this.#sendAll();
      this.#runPostponed();
      isAlone &&= this.#clock.now() < endMs;
    }
    if (this.#lines.size === 0) this.#runPostponed();
    if (this.#lines.size > 0 || this.#postponed.length > 0) this.#goOn();
  }

  #runPostponed(): void {
    const due = this.#postponed;
    if (due.length === 0) return;
    this.#postponed = [];
    for (const callback of due) callback();
  }

  #receiveAll(): void {
    const ready = this.#ready;
    const batch = ready.length > 1 ? this.#batch : null;
    if (batch !== null) {
      let address: number = ptr(this.#came);
      for (const { fd } of ready) {
        batch.receive(fd, address, pieceBytes);
        address += pieceBytes;
      }
      batch.run();
    }
    let index = 0;
    for (const line of ready) {
      const piece = this.#pieceOf[batch === null ? 0 : index];
      // One may have closed another.
      if (piece && !line.isClosed) {
        const count = batch?.results[index] ?? this.read(line.fd, piece.bytes);
        if (count > 0) line.received(piece.bytes, count, piece.view);
        // The runtime finds out why, and tells.
        else line.giveBack();
      }
      index += 1;
    }
    ready.length = 0;
  }

  #sendAll(): void {
    if (this.#batch !== null && this.#answered.length > 1) this.#sendTogether(this.#batch);
    this.#flushAll();
  }

  #sendTogether(batch: SocketBatch): void {
    // Who has sent more than fits there was given a second place.
    const lines = this.#answered.filter(
      (line, place) => line.isTaken && line.gatheredBytes > 0 && line.place === place,
    );
    if (lines.length === 0) return;
    const address = ptr(this.#answers);
    for (const { fd, place, gatheredBytes } of lines)
      batch.send(fd, address + place * gatheredBytesMax, gatheredBytes);
    batch.run();
    let index = 0;
    for (const line of lines) {
      const taken = Math.max(0, batch.results[index++] ?? 0);
      if (taken === line.gatheredBytes) line.gatheredBytes = 0;
      else this.flush(line, taken);
    }
  }
}

/** One of them. Whoever has it tells it what the runtime says of the socket. */
export class SocketLine {
  readonly fd: number;
  readonly received: Received;
  readonly #sockets: BusySockets;
  readonly #socket: Socket;
  /** Of answers that are to go out together with those of others, and where they are. */
  gatheredBytes = 0;
  place = 0;
  /** What of them the system has not taken. */
  #unsent = empty;
  isTaken = false;
  isClosed = false;
  #isPaused = false;

  constructor(sockets: BusySockets, socket: Socket, received: Received) {
    this.fd = socket.fd;
    this.received = received;
    this.#sockets = sockets;
    this.#socket = socket;
  }

  /** The runtime has read this. */
  came(bytes: Uint8Array): void {
    this.received(bytes);
    if (this.#isPaused || this.isTaken || this.#socket.fd < 0) return;
    this.isTaken = this.#sockets.takes(this, bytes.length);
    if (this.isTaken) this.#socket.pause();
  }

  closed(): void {
    // By now the number may be that of another socket.
    this.gatheredBytes = 0;
    this.isClosed = true;
    this.#leave();
  }

  giveBack(): void {
    this.#leave();
    this.#socket.resume();
  }

  #leave(): void {
    if (this.isTaken) this.#sockets.leave(this);
    this.isTaken = false;
  }

  /** Puts there what has come; 0: nothing now. An end or a failure is told by the runtime. */
  read(into: Uint8Array): number {
    return Math.max(0, this.#sockets.read(this.fd, into));
  }

  /**
   * The first `length` of these bytes. Returns how many were taken; below 0: it is closed. The runtime says
   * when there is room for the rest.
   */
  write(bytes: Uint8Array, length: number): number {
    const canWait = this.isTaken && this.#unsent.length === 0;
    if (canWait && this.#sockets.gather(this, bytes, length)) return length;
    return this.#unsent.length > 0 ? 0 : this.#send(bytes, length);
  }

  /** What was gathered; it is somebody else's afterwards. */
  sendKept(bytes: Uint8Array): void {
    const taken = this.#send(bytes, bytes.length);
    if (taken >= 0 && taken < bytes.length) this.#unsent = copyOf(bytes, taken);
  }

  /** There is room again. False: not for more than what waits already. */
  drained(): boolean {
    const unsent = this.#unsent;
    this.#unsent = empty;
    if (unsent.length > 0) this.sendKept(unsent);
    return this.#unsent.length === 0;
  }

  #send(bytes: Uint8Array, length: number): number {
    const taken = this.isTaken ? Math.max(0, this.#sockets.write(this.fd, bytes, length)) : 0;
    if (taken === length) return taken;
    const more = this.#socket.write(bytes, taken, length - taken);
    return more < 0 ? more : taken + more;
  }

  /** After what was written. */
  end(): void {
    this.#sockets.flush(this);
    this.#socket.end();
  }

  pause(): void {
    this.#isPaused = true;
    this.#leave();
    this.#socket.pause();
  }

  resume(): void {
    this.#isPaused = false;
    this.#socket.resume();
  }
}
