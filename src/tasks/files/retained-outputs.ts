import { statfsSync } from 'node:fs';
import { readdir, stat } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { limits } from '../../lib/limits.ts';
import type { Clock } from '../../lib/ports/clock.ts';

/** The most that ended attempts may have of the disk, as a share of its size. */
const shareMax = 1 / 10;
/** Below this share of free space, and these bounds of it, all of their output may go. */
const lowShare = 1 / 20;
const lowBytesMin = 2 * limits.diskFreeBytesMin;
const lowBytesMax = 128 << 20;

export interface EndedOutputsParts {
  /** The folder that holds a folder for each. */
  readonly place: string;
  readonly countMax: number;
  readonly bytesMax: number;
  /** Of the output in such a folder. */
  sizeBytes(folder: string): number;
  discard(folder: string): Promise<void>;
}

/**
 * The outputs of ended attempts that a node keeps: bounded by number, by bytes and by a share of the disk;
 * the oldest goes first. They never take the room of what is still to run.
 */
export class EndedOutputs {
  readonly #parts: EndedOutputsParts;
  /** Bytes by the name of the folder, `TASK.ATTEMPT`; oldest first. */
  readonly #kept = new Map<string, number>();
  #bytes = 0;

  constructor(parts: EndedOutputsParts) {
    this.#parts = parts;
  }

  /** Takes up what an earlier daemon has kept. */
  async start(): Promise<void> {
    for (const folder of await byAge(this.#parts.place)) this.#remember(folder);
  }

  async add(folder: string): Promise<void> {
    this.#remember(folder);
    while (this.#isFull()) await this.#discardOldest(this.#earlierThan(basename(folder)));
  }

  /** Somebody else discards it. */
  forget(folder: string): void {
    const name = basename(folder);
    this.#bytes -= this.#kept.get(name) ?? 0;
    this.#kept.delete(name);
  }

  /** Is so little of the disk free that these outputs should go? */
  isDiskLow(): boolean {
    return this.roomBytes() < 0;
  }

  /** What may be written before they should. */
  roomBytes(): number {
    return -this.#missingBytes();
  }

  /** Discards as many as it takes to have enough of the disk free. Resolves to whether any had to go. */
  async makeRoom(): Promise<boolean> {
    let missingBytes = this.#missingBytes();
    const isAnyToGo = missingBytes > 0 && this.#kept.size > 0;
    while (missingBytes > 0 && this.#kept.size > 0) missingBytes -= await this.#discardOldest();
    return isAnyToGo;
  }

  #remember(folder: string): void {
    const bytes = this.#parts.sizeBytes(folder);
    this.forget(folder);
    // A copy: a part of a text keeps all of it in memory.
    this.#kept.set(Buffer.from(basename(folder)).toString(), bytes);
    this.#bytes += bytes;
  }

  /** The newest stays, however long it is. */
  #isFull(): boolean {
    if (this.#kept.size > this.#parts.countMax) return true;
    if (this.#kept.size <= 1) return false;
    return this.#bytes > Math.min(this.#parts.bytesMax, shareMax * this.#disk().sizeBytes);
  }

  /** The oldest of the same task: one that ends again and again takes no room from others. */
  #earlierThan(newest: string): string | undefined {
    // Nearly all are the first of their task, and each would look through all that is kept.
    if (newest.endsWith('.1')) return undefined;
    const ofTask = newest.slice(0, newest.lastIndexOf('.') + 1);
    return this.#kept.keys().find((name) => name !== newest && name.startsWith(ofTask));
  }

  /** Resolves to its bytes. @param name default: the oldest of all */
  async #discardOldest(name = this.#kept.keys().next().value): Promise<number> {
    if (name === undefined) return 0;
    const bytes = this.#kept.get(name) ?? 0;
    const folder = join(this.#parts.place, name);
    this.forget(folder);
    await this.#parts.discard(folder);
    return bytes;
  }

  #missingBytes(): number {
    const { sizeBytes, freeBytes } = this.#disk();
    const wanted = Math.min(Math.max(lowShare * sizeBytes, lowBytesMin), lowBytesMax);
    return wanted - freeBytes;
  }

  /** No disk is asked: the kernel knows it. */
  #disk(): { readonly sizeBytes: number; readonly freeBytes: number } {
    const { blocks, bavail, frsize } = statfsSync(this.#parts.place);
    // Some file systems have no size.
    if (blocks === 0) return { sizeBytes: Infinity, freeBytes: Infinity };
    return { sizeBytes: blocks * frsize, freeBytes: bavail * frsize };
  }
}

async function byAge(place: string): Promise<string[]> {
  const aged = [];
  for (const name of await readdir(place)) {
    const path = join(place, name);
    const found = await stat(path).catch(() => undefined);
    if (found) aged.push({ path, ms: found.mtimeMs });
  }
  return aged.sort((a, b) => a.ms - b.ms).map(({ path }) => path);
}

export interface KeptWorkParts {
  /** The folder that holds a folder for each ended attempt. */
  readonly place: string;
  readonly clock: Clock;
  /** Takes the files out of such a folder. */
  discard(folder: string): Promise<void>;
}

/**
 * Work folders of ended attempts whose files were asked for and are nowhere else. They stay for a while, for
 * somebody to look; but never when the disk is nearly full, and only the newest of many.
 */
export class KeptWork {
  readonly #parts: KeptWorkParts;
  /** Oldest first, each with what calls its end off. */
  readonly #kept = new Map<string, () => void>();

  constructor(parts: KeptWorkParts) {
    this.#parts = parts;
  }

  /** Takes up what an earlier daemon has kept. */
  async start(): Promise<void> {
    const { place } = this.#parts;
    for (const name of await readdir(place)) {
      const folder = join(place, name);
      const work = await stat(join(folder, 'work')).catch(() => undefined);
      if (!work) continue;
      // It was renamed, and that is what changed it last.
      const { ctimeMs } = await stat(folder);
      this.#keepSince(folder, ctimeMs);
    }
  }

  /** The clock may be wrong after a start, and set soon: what seems too old is looked at once more. */
  #keepSince(folder: string, sinceMs: number): void {
    const { clock } = this.#parts;
    const leftMs = () => Math.max(0, sinceMs + limits.keptWorkMs - clock.wallNow());
    if (leftMs() > 0) return this.#keep(folder, leftMs());
    const cancel = clock.after(limits.clockSettlesMs, () => this.#keep(folder, leftMs()));
    this.#kept.set(folder, cancel);
  }

  stop(): void {
    for (const cancel of this.#kept.values()) cancel();
    this.#kept.clear();
  }

  async add(folder: string): Promise<void> {
    this.#keep(folder, limits.keptWorkMs);
    const [oldest = folder] = this.#kept.keys();
    if (this.#kept.size > limits.keptWorkMax) await this.#discard(oldest);
  }

  /** Resolves to whether there was any. */
  async discardAll(): Promise<boolean> {
    const folders = [...this.#kept.keys()];
    for (const folder of folders) await this.#discard(folder);
    return folders.length > 0;
  }

  has(folder: string): boolean {
    return this.#kept.has(folder);
  }

  /** Somebody else discards it. */
  forget(folder: string): void {
    this.#kept.get(folder)?.();
    this.#kept.delete(folder);
  }

  #keep(folder: string, forMs: number): void {
    const cancel = this.#parts.clock.after(forMs, () => {
      // What does not go now goes at the next start.
      void this.#discard(folder).catch(() => {});
    });
    this.#kept.set(folder, cancel);
  }

  async #discard(folder: string): Promise<void> {
    this.forget(folder);
    await this.#parts.discard(folder);
  }
}
