/**
 * Notices the first data that a running replica writes. The controller must learn of it at once, because
 * it would otherwise replace the replica on another node if this one failed. inotify reports most writes, and
 * periodic searches find the others.
 */

import type { FSWatcher } from 'node:fs';
import { isDataPath } from '../../domain/tasks/replica-files.ts';
import type { Directory } from '../../lib/linux/directory.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { type Repeater, repeat } from '../../lib/repeat.ts';
import { bytesOf } from './linked-trees.ts';

/** The directories of one replica that inotify watches. */
const watchesMax = 128;
const intervalMsMin = 5000;
/** The pause after a search, as a multiple of its duration: until a periodic one, and until any other. */
const periodicFactor = 50;
const promptFactor = 5;

/** Watches the directory at `path` in a place. */
export type WatchDirectory = (place: Directory, path: string) => void;

export class ReplicaWatch {
  /** By inode. */
  readonly #watchers = new Map<number, FSWatcher>();
  readonly #searches: Repeater;
  #cancelPause: (() => void) | undefined;
  #isPaused = false;
  #hasChanged = false;
  #isClosed = false;

  /** @param search Looks for data, and passes the directories that it visits to its argument. */
  constructor(clock: Clock, search: (watch: WatchDirectory) => Promise<void>) {
    const step = async () => {
      const startMs = clock.now();
      this.#cancelPause?.();
      this.#isPaused = true;
      this.#hasChanged = false;
      await search((place, path) => this.#watch(place, path));
      const tookMs = clock.now() - startMs;
      if (!this.#isClosed)
        this.#cancelPause = clock.after(promptFactor * tookMs, () => this.#resume());
      return Math.max(intervalMsMin, periodicFactor * tookMs);
    };
    this.#searches = repeat(clock, step, () => intervalMsMin);
  }

  #resume(): void {
    this.#isPaused = false;
    if (this.#hasChanged) this.#searches.wake();
  }

  #watch(place: Directory, path: string): void {
    const { ino } = place.stat(bytesOf(path)) ?? {};
    if (ino === undefined || this.#watchers.has(ino)) return;
    if (this.#isClosed || this.#watchers.size >= watchesMax) return;
    try {
      using directory = place.openDirectory(bytesOf(path));
      const watcher = directory.watch((name) => {
        if (name !== null && !isDataPath(name)) return;
        this.#hasChanged = true;
        if (!this.#isPaused) this.#searches.wake();
      });
      this.#watchers.set(
        ino,
        watcher.on('error', () => {}),
      );
    } catch {
      // The machine may have run out of watches.
    }
  }

  close(): void {
    this.#isClosed = true;
    this.#cancelPause?.();
    void this.#searches.stop();
    for (const watcher of this.#watchers.values()) watcher.close();
    this.#watchers.clear();
  }
}
