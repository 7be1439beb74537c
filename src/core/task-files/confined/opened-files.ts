/** Records which of some files and their directories are opened, with inotify(7). */

import { closeSync, constants, readSync } from 'node:fs';
import { clearInterval, setInterval } from 'node:timers';
import { directoriesAbove } from '../model/setup-dependencies.ts';
import { linux } from './system-calls.ts';

/** From linux/inotify.h. */
const inotify = { open: 0x20, overflow: 0x4000, onlyDirectory: 0x100_0000 } as const;
/** The size of `struct inotify_event` without its name. */
const eventBytes = 16;
/** By default, the kernel queues 16,384 events. */
const drainMs = 10;

/** A watch belongs to the directory itself, so it continues after a rename and through any mount. */
export class OpenedFiles {
  readonly #candidates: ReadonlySet<string>;
  readonly #prefixes = new Map<number, string>();
  readonly #buffer = Buffer.alloc(64 << 10);
  readonly #timer = setInterval(() => this.#drain(), drainMs);
  #fd = linux?.inotify_init1(constants.O_NONBLOCK) ?? -1;
  /** Null if an event may have been missed. */
  #opened: Set<string> | null = new Set();

  /** @param paths The files of interest, relative to `root`, with one character per byte. */
  constructor(root: string, paths: readonly string[]) {
    const prefixes = new Set(paths.flatMap(directoriesAbove));
    // An event for a watched directory itself has no name, so its path is the prefix.
    this.#candidates = new Set([...paths, ...prefixes]);
    for (const prefix of prefixes) {
      const directory = Buffer.concat([Buffer.from(root), Buffer.from(`${prefix}\0`, 'latin1')]);
      const mask = inotify.open | inotify.onlyDirectory;
      const watch = linux?.inotify_add_watch(this.#fd, directory, mask) ?? -1;
      if (watch < 0) this.#opened = null;
      this.#prefixes.set(watch, prefix);
    }
  }

  /** Ends the watch. Returns the paths that may have been opened, which is all of them in case of doubt. */
  stop(): ReadonlySet<string> {
    this.#drain();
    clearInterval(this.#timer);
    if (this.#fd >= 0) closeSync(this.#fd);
    this.#fd = -1;
    return this.#opened ?? this.#candidates;
  }

  #drain(): void {
    const events = this.#buffer;
    for (let length = this.#read(); length > 0; length = this.#read())
      for (let at = 0; at < length; ) {
        const end = at + eventBytes + events.readUInt32LE(at + 12);
        const [name] = events.toString('latin1', at + eventBytes, end).split('\0', 1);
        const path = `${this.#prefixes.get(events.readInt32LE(at))}${name}`;
        if (events.readUInt32LE(at + 4) & inotify.overflow) this.#opened = null;
        if (this.#candidates.has(path)) this.#opened?.add(path);
        at = end;
      }
  }

  #read(): number {
    if (this.#fd < 0 || this.#opened === null) return 0;
    try {
      return readSync(this.#fd, this.#buffer);
    } catch (error) {
      if (!(error instanceof Error && 'code' in error && error.code === 'EAGAIN'))
        this.#opened = null;
      return 0;
    }
  }
}
