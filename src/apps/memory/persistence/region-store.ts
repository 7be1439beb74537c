/** Loads persistent regions at startup and writes their changes through the storage thread. */
import { statfsSync, statSync } from 'node:fs';
import { chmod, mkdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { MusterError, succeeds, toMusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { RandomSource } from '../../../lib/ports/random.ts';
import { readOrCreateSecret } from '../../../lib/system/private-files.ts';
import { ThreadClient } from '../../../platform/store/sqlite/thread-client.ts';
import { leases, memoryErrors } from '../model/frames.ts';
import type { StoreBatch, StoredChange } from '../model/persistent-regions.ts';
import type { Regions } from '../model/regions.ts';
import type { PersistedChange, PersistedRegion, RegionsEngine, RegionsFile } from './engine.ts';

/**
 * Maximum number of chunks per transaction. It is limited because copying the chunks blocks all
 * clients.
 */
const chunksMax = 128;
const retryMs = 1000;
const settlesSeconds = taskLimits.clockGracePeriodMs / 1000;
/** The fraction of the disk that persistent regions must leave free. */
const reservedFraction = 0.05;

export interface RegionStoreDeps {
  /** The data directory (MUSTER_HOME). */
  readonly home: string;
  readonly nodeId: string;
  readonly regions: Regions;
  readonly clock: Clock;
  readonly random: RandomSource;
  report(problem: MusterError): void;
}

type Thread = ThreadClient<RegionsEngine>;

/**
 * Keeps persistent regions on disk, encrypted. Uses group commit: changes that accumulate during
 * one write go into the next. The storage thread starts only when there is a persistent region.
 */
export class RegionStore {
  readonly #deps: RegionStoreDeps;
  readonly #directory: string;
  readonly #path: string;
  #thread: Promise<Thread> | null = null;
  /** The regions that were on disk when the thread started. */
  #found: PersistedRegion[] = [];
  #work: Promise<void> | null = null;
  #isSwept = true;
  #isClosing = false;
  #isHealthy = true;
  #stopTimer: () => void = () => undefined;

  constructor(deps: RegionStoreDeps) {
    this.#deps = deps;
    this.#directory = join(deps.home, 'memory');
    this.#path = join(this.#directory, 'regions.sqlite');
    deps.regions.persistent.changes.onDue = () => this.#begin();
  }

  /**
   * Returns whether the disk has space for `bytes` more, assuming that all persistent regions are
   * fully written.
   */
  hasRoomFor(bytes: number): boolean {
    try {
      const { blocks, bavail, frsize } = statfsSync(this.#deps.home);
      const stored = statSync(this.#path, { throwIfNoEntry: false })?.size ?? 0;
      const unwritten = this.#deps.regions.persistent.bytes + bytes - stored;
      return bavail * frsize - Math.max(bytes, unwritten) > blocks * frsize * reservedFraction;
    } catch {
      return false;
    }
  }

  /**
   * Restores the metadata of stored regions. `load` then reads their data. Rejects with CONFLICT if
   * another process has the database open. Other errors are reported, and requests for unknown
   * regions then get CORRUPT.
   */
  async open(): Promise<void> {
    const { regions, clock, report } = this.#deps;
    const restored = new Map<PersistedRegion, number>();
    this.#stopTimer = clock.after(taskLimits.clockGracePeriodMs, () =>
      this.#correctLeases(restored),
    );
    const exists = await succeeds(stat(this.#path));
    if (!exists) return;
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
      // Extend short leases until `#correctLeases` runs. The wall clock may be ahead just after
      // boot, which would expire the lease too early and free the region.
      const seconds = Math.max(this.#secondsLeft(each), 2 * settlesSeconds);
      regions.restore({ ...each, seconds }, now);
      if (each.lease === leases.time) restored.set(each, now + seconds);
    }
    this.#isSwept = false;
    this.#begin();
  }

  /** Recomputes the restored leases once the wall clock has had time to synchronise. */
  #correctLeases(restored: ReadonlyMap<PersistedRegion, number>): void {
    const { regions } = this.#deps;
    const now = this.#now();
    for (const [region, end] of restored)
      regions.correctExpiry(region.key, end, now + this.#secondsLeft(region));
    regions.persistent.rewriteLeases();
  }

  #secondsLeft({ endWallMs }: PersistedRegion): number {
    return Math.ceil(Math.max(0, endWallMs - this.#deps.clock.wallNow()) / 1000);
  }

  readonly #toPersisted = (change: StoredChange): PersistedChange => {
    if (change.kind === 'piece') return change;
    const { seconds, ...region } = change.region;
    const endWallMs = this.#deps.clock.wallNow() + seconds * 1000;
    return { ...change, region: { ...region, endWallMs } };
  };

  /** Returns the time in seconds, on the clock that `Regions` uses. */
  #now(): number {
    return Math.floor(this.#deps.clock.now() / 1000);
  }

  /** Reads the data of the restored regions, one region at a time. Never rejects. */
  async load(): Promise<void> {
    for (const { key } of this.#found) await this.#load(key);
    this.#found = [];
  }

  async #load(key: number): Promise<void> {
    const { regions, report } = this.#deps;
    try {
      const thread = await this.#open();
      for (let from = 0; ;) {
        const pieces = await thread.call('pieces', key, from);
        const [last = null] = pieces.at(-1) ?? [];
        if (last === null) break;
        if (!pieces.every(([piece, bytes]) => regions.fill(key, piece, bytes))) return;
        from = last + 1;
      }
      regions.activate(key);
    } catch (error) {
      regions.fill(key, 0, null);
      report(toMusterError(error));
    }
  }

  /** Writes pending changes and closes the database. Never rejects. */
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
    // Set the mode explicitly, because this process's umask is meant for files, not directories.
    await chmod(this.#directory, 0o700);
    const key = Buffer.from(await readOrCreateSecret(join(this.#directory, 'key'), random), 'hex');
    const file: RegionsFile = { path: this.#path, key, nodeId };
    const thread: Thread = new ThreadClient('apps/memory/persistence/thread', file, () => {
      this.#thread = null;
    });
    try {
      await thread.open();
      this.#found = [];
      for (let from: number | null = 0; from !== null;) {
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

  /**
   * Writes changes and reclaims space until nothing is pending, retrying after errors. Never
   * rejects.
   */
  async #storeAll(): Promise<void> {
    const { regions, clock } = this.#deps;
    // Wait, so that other changes from this event loop turn join the same transaction.
    await new Promise((resolve) => setImmediate(resolve));
    for (;;) {
      const batch = regions.persistent.nextToStore(chunksMax, this.#now());
      if (batch === null && this.#isSwept) break;
      const code = batch === null ? await this.#sweep() : await this.#store(batch);
      batch?.settled(code);
      if (code === 0) continue;
      if (this.#isClosing) break;
      await new Promise<void>((resolve) => void clock.after(retryMs, resolve));
    }
    this.#work = null;
  }

  /** Writes one batch. Resolves with 0 or a code from `memoryErrors`. Never rejects. */
  async #store({ changes, freed }: StoreBatch): Promise<number> {
    return await this.#try(async (thread) => {
      if (freed.length === 0) await thread.call('store', changes.map(this.#toPersisted));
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
      this.#isHealthy = true;
      return 0;
    } catch (error) {
      if (this.#isHealthy) this.#deps.report(toMusterError(error));
      this.#isHealthy = false;
      return memoryErrors.NOMEM;
    }
  }
}

function unreadable(count: number, directory: string): MusterError {
  return new MusterError('INTERNAL', `${count} regions on the disk cannot be read`, {
    details: `the regions are corrupt, or ${directory}/key is not the key that encrypted them`,
    suggestion:
      'restore the key file, run `muster system down --kill-tasks` and start Muster again',
  });
}
