import { ptr, toArrayBuffer } from 'bun:ffi';
import { closeSync, readFileSync } from 'node:fs';
import { openCLibrary } from '../../lib/system/libc.ts';

// As Linux has them on all processors.
const setUpCall = 425;
const enterCall = 426;
const sendCode = 26;
const receiveCode = 27;
const dontWait = 0x40;
const noSignal = 0x4000;
const untilDone = 1;
const readAndWrite = 3;
const sharedAndThere = 0x8001;
const entriesOffset = 0x10000000;
/** Both queues are in one piece, and all codes above are known: Linux 5.7. */
const neededFeatures = 1 | (1 << 5);

/** Words of 32 bits of `struct io_uring_params`, of what is to be done and of what was. */
const factWords = 30;
const entryWords = 16;
const resultWords = 4;
const wordBytes = 4;
const failed = -1;
/** Which of the first tell how many results there can be, what the system can do, and where it put what. */
const facts = { resultsMax: 1, features: 5 } as const;
const places = { head: 10, tail: 11, order: 16, doneHead: 20, doneTail: 21, results: 25 } as const;

/** Null: each socket wants a call of its own here. @param sizeMax of one run, a power of two */
export function openSocketBatch(sizeMax: number): SocketBatch | null {
  try {
    return new SocketBatch(sizeMax);
  } catch {
    return null;
  }
}

const openSystem = () =>
  openCLibrary({
    syscall: { args: ['int', 'int', 'u64', 'int', 'int', 'ptr', 'int'], returns: 'int' },
    mmap: { args: ['ptr', 'u64', 'int', 'int', 'int', 'u64'], returns: 'ptr' },
  });

/**
 * Reads or writes many sockets in one system call, by io_uring, and never waits for any of them. To enter the
 * system takes longer than all that is done about a small request here, most of all in a virtual machine.
 */
export class SocketBatch {
  /** Of the last run, in the order they were added: how many bytes; below 0: not now, or never again. */
  readonly results: Int32Array;
  readonly #system = openSystem();
  readonly #ring: number;
  readonly #sizeMax: number;
  readonly #resultsMax: number;
  readonly #entries: Int32Array;
  /** What the system and this tell each other, and the words in there. */
  readonly #queues: Int32Array;
  readonly #at: Readonly<Record<keyof typeof places, number>>;
  #count = 0;

  /** Throws where the system has no such means. @param sizeMax of one run, a power of two */
  constructor(sizeMax: number) {
    // Some filters of system calls end whoever tries.
    if (!/^Seccomp:\s*0$/m.test(readFileSync('/proc/self/status', 'latin1')))
      throw new Error('system calls are filtered here');
    const told = new Int32Array(factWords);
    this.#ring = this.#system.syscall(setUpCall, sizeMax, ptr(told), 0, 0, null, 0);
    if (this.#ring < 0) throw new Error('io_uring is not to be had here');
    const wordOf = (place: keyof typeof places) => (told[places[place]] ?? 0) / wordBytes;
    this.#at = {
      head: wordOf('head'),
      tail: wordOf('tail'),
      order: wordOf('order'),
      doneHead: wordOf('doneHead'),
      doneTail: wordOf('doneTail'),
      results: wordOf('results'),
    };
    this.#sizeMax = sizeMax;
    this.#resultsMax = told[facts.resultsMax] ?? 0;
    this.results = new Int32Array(sizeMax);
    try {
      const isNew = ((told[facts.features] ?? 0) & neededFeatures) === neededFeatures;
      if (!isNew) throw new Error('io_uring is too old here');
      const resultsEnd = this.#at.results + this.#resultsMax * resultWords;
      this.#queues = this.#map(0, Math.max(this.#at.order + sizeMax, resultsEnd));
      this.#entries = this.#map(entriesOffset, sizeMax * entryWords);
    } catch (error) {
      this.close();
      throw error;
    }
    for (let index = 0; index < sizeMax; index++) this.#queues[this.#at.order + index] = index;
  }

  close(): void {
    closeSync(this.#ring);
  }

  #map(offset: number, words: number): Int32Array {
    const { mmap } = this.#system;
    const bytes = words * wordBytes;
    const address = mmap(null, bytes, readAndWrite, sharedAndThere, this.#ring, offset);
    if (address === null || address > Number.MAX_SAFE_INTEGER)
      throw new Error('there is no memory for io_uring');
    return new Int32Array(toArrayBuffer(address, 0, bytes));
  }

  /** @param address where there is room for so many bytes until the next run is over */
  receive(fd: number, address: number, length: number): void {
    this.#add(receiveCode, fd, address, length);
  }

  send(fd: number, address: number, length: number): void {
    this.#add(sendCode, fd, address, length);
  }

  #add(code: number, fd: number, address: number, length: number): void {
    const entries = this.#entries;
    const index = this.#count++;
    const next = (this.#queues[this.#at.tail] ?? 0) + index;
    const at = (next & (this.#sizeMax - 1)) * entryWords;
    const high = Math.floor(address / 2 ** 32);
    entries[at] = code;
    entries[at + 1] = fd;
    entries[at + 4] = address - high * 2 ** 32;
    entries[at + 5] = high;
    entries[at + 6] = length;
    entries[at + 7] = dontWait | noSignal;
    entries[at + 8] = index;
  }

  /** Does all that was added. */
  run(): void {
    const queues = this.#queues;
    const at = this.#at;
    const results = this.results;
    const count = this.#count;
    this.#count = 0;
    results.fill(failed, 0, count);
    queues[at.tail] = (queues[at.tail] ?? 0) + count;
    this.#system.syscall(enterCall, this.#ring, count, count, untilDone, null, 0);
    // What it has not taken is not to be done with the next ones.
    queues[at.tail] = queues[at.head] ?? 0;
    const end = queues[at.doneTail] ?? 0;
    for (let each = queues[at.doneHead] ?? 0; each !== end; each = (each + 1) | 0) {
      const from = at.results + (each & (this.#resultsMax - 1)) * resultWords;
      results[queues[from] ?? 0] = queues[from + 2] ?? failed;
    }
    queues[at.doneHead] = end;
  }
}
