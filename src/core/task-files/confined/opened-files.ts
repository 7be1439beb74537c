/** Records which of some files and their directories are opened, with inotify(7). */

import { closeSync, constants } from 'node:fs';
import { clearInterval, setInterval } from 'node:timers';
import { inotify, readEvents } from '../../../lib/linux/inotify-events.ts';
import { directoriesAbove } from '../model/setup-dependencies.ts';
import { linux } from './system-calls.ts';

/** By default, the kernel queues 16,384 events. */
const drainMs = 10;

/** A watch belongs to the directory itself, so it continues after a rename and through any mount. */
export class OpenedFiles {
  readonly #candidates: ReadonlySet<string>;
  readonly #prefixes = new Map<number, string>();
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
    if (this.#fd < 0 || this.#opened === null) return;
    const isComplete = readEvents(this.#fd, ({ descriptor, name }) => {
      const path = `${this.#prefixes.get(descriptor)}${name.toString('latin1')}`;
      if (this.#candidates.has(path)) this.#opened?.add(path);
    });
    if (!isComplete) this.#opened = null;
  }
}
