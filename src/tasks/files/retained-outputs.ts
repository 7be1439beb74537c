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

export interface EndedOutputsDeps {
  /** The folder that holds a folder for each. */
  readonly place: string;
  readonly countMax: number;
  readonly bytesMax: number;
  /** Of the output in such a folder. */
  sizeBytes(directory: string): number;
  discard(directory: string): Promise<void>;
}

/**
 * The outputs of ended attempts that a node keeps: bounded by number, by bytes and by a share of the disk;
 * the oldest goes first. They never take the room of what is still to run.
 */
export class EndedOutputs {
  readonly #deps: EndedOutputsDeps;
  /** Bytes by the name of the folder, `TASK.ATTEMPT`; oldest first. */
  readonly #kept = new Map<string, number>();
  #bytes = 0;

  constructor(deps: EndedOutputsDeps) {
    this.#deps = deps;
  }

  /** Takes up what an earlier daemon has kept. */
  async start(): Promise<void> {
    for (const directory of await byAge(this.#deps.place)) this.#remember(directory);
  }

  async add(directory: string): Promise<void> {
    this.#remember(directory);
    while (this.#isFull()) await this.#discardOldest(this.#earlierThan(basename(directory)));
  }

  /** Somebody else discards it. */
  forget(directory: string): void {
    const name = basename(directory);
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

  #remember(directory: string): void {
    const bytes = this.#deps.sizeBytes(directory);
    this.forget(directory);
    // A copy: a part of a text keeps all of it in memory.
    this.#kept.set(Buffer.from(basename(directory)).toString(), bytes);
    this.#bytes += bytes;
  }

  /** The newest stays, however long it is. */
  #isFull(): boolean {
    if (this.#kept.size > this.#deps.countMax) return true;
    if (this.#kept.size <= 1) return false;
    return this.#bytes > Math.min(this.#deps.bytesMax, shareMax * this.#disk().sizeBytes);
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
    const directory = join(this.#deps.place, name);
    this.forget(directory);
    await this.#deps.discard(directory);
    return bytes;
  }

  #missingBytes(): number {
    const { sizeBytes, freeBytes } = this.#disk();
    const wanted = Math.min(Math.max(lowShare * sizeBytes, lowBytesMin), lowBytesMax);
    return wanted - freeBytes;
  }

  /** No disk is asked: the kernel knows it. */
  #disk(): { readonly sizeBytes: number; readonly freeBytes: number } {
    const { blocks, bavail, frsize } = statfsSync(this.#deps.place);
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

export interface RetainedWorkDeps {
  /** The folder that holds a folder for each ended attempt. */
  readonly place: string;
  readonly clock: Clock;
  /** Takes the files out of such a folder. */
  discard(directory: string): Promise<void>;
}

/**
 * Work folders of ended attempts whose files were asked for and are nowhere else. They stay for a while, for
 * somebody to look; but never when the disk is nearly full, and only the newest of many.
 */
export class KeptWork {
  readonly #deps: RetainedWorkDeps;
  /** Oldest first, each with what calls its end off. */
  readonly #kept = new Map<string, () => void>();

  constructor(deps: RetainedWorkDeps) {
    this.#deps = deps;
  }

  /** Takes up what an earlier daemon has kept. */
  async start(): Promise<void> {
    const { place } = this.#deps;
    for (const name of await readdir(place)) {
      const directory = join(place, name);
      const work = await stat(join(directory, 'work')).catch(() => undefined);
      if (!work) continue;
      // It was renamed, and that is what changed it last.
      const { ctimeMs } = await stat(directory);
      this.#keepSince(directory, ctimeMs);
    }
  }

  /** The clock may be wrong after a start, and set soon: what seems too old is looked at once more. */
  #keepSince(directory: string, sinceMs: number): void {
    const { clock } = this.#deps;
    const leftMs = () => Math.max(0, sinceMs + limits.keptWorkMs - clock.wallNow());
    if (leftMs() > 0) return this.#keep(directory, leftMs());
    const cancel = clock.after(limits.clockSettlesMs, () => this.#keep(directory, leftMs()));
    this.#kept.set(directory, cancel);
  }

  stop(): void {
    for (const cancel of this.#kept.values()) cancel();
    this.#kept.clear();
  }

  async add(directory: string): Promise<void> {
    this.#keep(directory, limits.keptWorkMs);
    const [oldest = directory] = this.#kept.keys();
    if (this.#kept.size > limits.keptWorkMax) await this.#discard(oldest);
  }

  /** Resolves to whether there was any. */
  async discardAll(): Promise<boolean> {
    const directories = [...this.#kept.keys()];
    for (const directory of directories) await this.#discard(directory);
    return directories.length > 0;
  }

  has(directory: string): boolean {
    return this.#kept.has(directory);
  }

  /** Somebody else discards it. */
  forget(directory: string): void {
    this.#kept.get(directory)?.();
    this.#kept.delete(directory);
  }

  #keep(directory: string, forMs: number): void {
    const cancel = this.#deps.clock.after(forMs, () => {
      // What does not go now goes at the next start.
      void this.#discard(directory).catch(() => {});
    });
    this.#kept.set(directory, cancel);
  }

  async #discard(directory: string): Promise<void> {
    this.forget(directory);
    await this.#deps.discard(directory);
  }
}
