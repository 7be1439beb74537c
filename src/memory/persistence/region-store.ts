import { statfsSync, statSync } from 'node:fs';
import { chmod, mkdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { MusterError, succeeds, toMusterError } from '../../lib/errors.ts';
import { limits } from '../../lib/limits.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { RandomSource } from '../../lib/ports/random.ts';
import { ownSecret } from '../../lib/system/private-files.ts';
import { ThreadClient } from '../../platform/store/sqlite/thread-client.ts';
import { leases, memoryErrors } from '../model/frames.ts';
import type { StoredChange, Storing } from '../model/persistent-regions.ts';
import type { Regions } from '../model/regions.ts';
import type { PersistedChange, PersistedRegion, RegionsEngine, RegionsFile } from './engine.ts';

/** Stored at once: they are copied, and for so long nobody else is served. */
const piecesMax = 128;
const retryMs = 1000;
const settlesSeconds = limits.clockSettlesMs / 1000;
/** Of the disk, regions leave this share free. */
const keptFreeShare = 0.05;

export interface RegionStoreDeps {
  /** MUSTER_HOME. */
  readonly home: string;
  readonly nodeId: string;
  readonly regions: Regions;
  readonly clock: Clock;
  readonly random: RandomSource;
  report(problem: MusterError): void;
}

type Thread = ThreadClient<RegionsEngine>;

/**
 * Keeps regions that survive a reboot on the disk, sealed: what was changed is stored together as soon as the
 * disk has taken what was before. Costs a thread, once there is such a region.
 */
export class RegionStore {
  readonly #deps: RegionStoreDeps;
  readonly #directory: string;
  readonly #path: string;
  #thread: Promise<Thread> | null = null;
  /** What was there when the thread began. */
  #found: PersistedRegion[] = [];
  #work: Promise<void> | null = null;
  #isSwept = true;
  #isClosing = false;
  #isWell = true;
  #stopTimer: () => void = () => undefined;

  constructor(deps: RegionStoreDeps) {
    this.#deps = deps;
    this.#directory = join(deps.home, 'memory');
    this.#path = join(this.#directory, 'regions.sqlite');
    deps.regions.persistent.changes.onDue = () => this.#begin();
  }

  /** Has the disk room for so much more, when all regions that survive a reboot are full? */
  hasRoomFor(bytes: number): boolean {
    try {
      const { blocks, bavail, frsize } = statfsSync(this.#deps.home);
      const stored = statSync(this.#path, { throwIfNoEntry: false })?.size ?? 0;
      const promised = this.#deps.regions.persistent.bytes + bytes - stored;
      return bavail * frsize - Math.max(bytes, promised) > blocks * frsize * keptFreeShare;
    } catch {
      return false;
    }
  }

  /**
   * Takes up the regions that were stored: see `load`. Rejects with CONFLICT while another process has them;
   * when they cannot be read, that is reported, and said to whoever asks for one.
   */
  async open(): Promise<void> {
    const { regions, clock, report } = this.#deps;
    const restored = new Map<PersistedRegion, number>();
    this.#stopTimer = clock.after(limits.clockSettlesMs, () => this.#correctLeases(restored));
    const isThere = await succeeds(stat(this.#path));
    if (!isThere) return;
    try {
      await this.#open();
    } catch (error) {
      const problem = toMusterError(error);
      if (problem.code === 'CONFLICT') throw problem;
      regions.unknown = memoryErrors.CORRUPT;
      report(problem);
      return;
    }
    const now = this.#now();
    for (const each of this.#found) {
      // By a clock that is ahead it would be over, and what is in the region lost.
      const seconds = Math.max(this.#secondsLeft(each), 2 * settlesSeconds);
      regions.restore({ ...each, seconds }, now);
      if (each.lease === leases.time) restored.set(each, now + seconds);
    }
    this.#isSwept = false;
    this.#begin();
  }

  /** After a start the clock may be wrong, and is right by now if it ever is. */
  #correctLeases(restored: ReadonlyMap<PersistedRegion, number>): void {
    const { regions } = this.#deps;
    const now = this.#now();
    for (const [region, end] of restored)
      regions.correctEnd(region.key, end, now + this.#secondsLeft(region));
    regions.persistent.storeLeasesAgain();
  }

  #secondsLeft({ endWallMs }: PersistedRegion): number {
    return Math.ceil(Math.max(0, endWallMs - this.#deps.clock.wallNow()) / 1000);
  }

  readonly #lasting = (change: StoredChange): PersistedChange => {
    if (change.kind === 'piece') return change;
    const { seconds, ...region } = change.region;
    const endWallMs = this.#deps.clock.wallNow() + seconds * 1000;
    return { ...change, region: { ...region, endWallMs } };
  };

  /** As regions count. */
  #now(): number {
    return Math.floor(this.#deps.clock.now() / 1000);
  }

  /** Reads what is in them, one after the other. Never rejects. */
  async load(): Promise<void> {
    for (const { key } of this.#found) await this.#load(key);
    this.#found = [];
  }

  async #load(key: number): Promise<void> {
    const { regions, report } = this.#deps;
    try {
      const thread = await this.#open();
      for (let from = 0; ; ) {
        const pieces = await thread.call('pieces', key, from);
        const [last = null] = pieces.at(-1) ?? [];
        if (last === null) break;
        if (!pieces.every(([piece, bytes]) => regions.fill(key, piece, bytes))) return;
        from = last + 1;
      }
      regions.wake(key);
    } catch (error) {
      regions.fill(key, 0, null);
      report(toMusterError(error));
    }
  }

  /** Stores what is to be stored, and lets go of the disk. Never rejects. */
  async close(): Promise<void> {
    this.#isClosing = true;
    this.#stopTimer();
    await this.#work;
    const thread = this.#thread?.catch(() => null);
    this.#thread = null;
    await (await thread)?.end();
  }

  #open(): Promise<Thread> {
    this.#thread ??= this.#start().catch((error: unknown) => {
      this.#thread = null;
      throw error;
    });
    return this.#thread;
  }

  async #start(): Promise<Thread> {
    const { random, nodeId, report } = this.#deps;
    await mkdir(this.#directory, { recursive: true });
    // The mask of this process is for files: whoever may not enter the folder finds none.
    await chmod(this.#directory, 0o700);
    const key = Buffer.from(await ownSecret(join(this.#directory, 'key'), random), 'hex');
    const file: RegionsFile = { path: this.#path, key, nodeId };
    const thread: Thread = new ThreadClient('memory/persistence/thread', file, () => {
      this.#thread = null;
    });
    try {
      await thread.open();
      this.#found = [];
      for (let from: number | null = 0; from !== null; ) {
        const { regions, damaged, next }: ReturnType<RegionsEngine['regions']> = await thread.call(
          'regions',
          from,
        );
        this.#found.push(...regions);
        if (damaged > 0) report(unreadable(damaged, this.#directory));
        from = next;
      }
      return thread;
    } catch (error) {
      await thread.end();
      throw error;
    }
  }

  #begin(): void {
    this.#work ??= this.#storeAll();
  }

  /** Never rejects. */
  async #storeAll(): Promise<void> {
    const { regions, clock } = this.#deps;
    // What else this turn changes is stored with it.
    await new Promise((resolve) => setImmediate(resolve));
    for (;;) {
      const storing = regions.persistent.nextToStore(piecesMax, this.#now());
      if (storing === null && this.#isSwept) break;
      const code = storing === null ? await this.#sweep() : await this.#store(storing);
      storing?.settled(code);
      if (code === 0) continue;
      if (this.#isClosing) break;
      await new Promise<void>((resolve) => void clock.after(retryMs, resolve));
    }
    this.#work = null;
  }

  /** 0, or a code of `memoryErrors`. Never rejects. */
  async #store({ changes, freed }: Storing): Promise<number> {
    return await this.#try(async (thread) => {
      if (freed.length === 0) await thread.call('store', changes.map(this.#lasting));
      else {
        await thread.call('free', freed);
        this.#isSwept = false;
      }
    });
  }

  async #sweep(): Promise<number> {
    return await this.#try(async (thread) => {
      this.#isSwept = !(await thread.call('sweep'));
    });
  }

  async #try(work: (thread: Thread) => Promise<void>): Promise<number> {
    try {
      await work(await this.#open());
      this.#isWell = true;
      return 0;
    } catch (error) {
      if (this.#isWell) this.#deps.report(toMusterError(error));
      this.#isWell = false;
      return memoryErrors.NOMEM;
    }
  }
}

function unreadable(count: number, directory: string): MusterError {
  return new MusterError('INTERNAL', `${count} regions on the disk cannot be read`, {
    details: `they are damaged, or ${directory}/key is not the key that they were stored with`,
    suggestion: 'bring that file back, and start Muster again after `muster down --kill-tasks`',
  });
}
