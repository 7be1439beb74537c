/**
 * Records which synced files and directories an attempt opens in its working directory, with inotify(7).
 * Attempts share an inotify instance, because closing one blocks for milliseconds.
 */
import { isUtf8 } from 'node:buffer';
import { constants } from 'node:fs';
import { clearInterval, setInterval } from 'node:timers';
import { taskLimits } from '../../domain/tasks/limits.ts';
import type { Directory } from '../../lib/linux/directory.ts';
import { inotify, readEvents } from '../../lib/linux/inotify-events.ts';
import { openCLibrary } from '../../lib/system/libc.ts';

/** By default, the kernel queues 16,384 events. */
const drainMs = 20;
const listingsMax = 16;

interface Watch {
  readonly descriptors: number[];
  /** Null if an event may have been missed. */
  opened: Set<string> | null;
}

export class OpenedPaths {
  readonly #calls = openCLibrary({
    inotify_init1: { args: ['int'], returns: 'int' },
    inotify_add_watch: { args: ['int', 'ptr', 'int'], returns: 'int' },
    inotify_rm_watch: { args: ['int', 'int'], returns: 'int' },
  });
  readonly #fd = this.#calls.inotify_init1(constants.O_NONBLOCK | inotify.closeOnExec);
  /** By attempt directory. */
  readonly #watches = new Map<string, Watch>();
  /** By watch descriptor. A prefix is empty or ends with a slash. */
  readonly #directories = new Map<number, { readonly watch: Watch; readonly prefix: string }>();
  /** The prefixes of the recent trees, which never change. */
  readonly #listings = new Map<string, readonly string[] | undefined>();
  #timer: NodeJS.Timeout | undefined;

  /**
   * Watches those directories of `work` that `tree` has. After a failure, `stop` returns undefined.
   * @param treeId Identifies the content of `tree`.
   */
  start(attempt: string, work: Directory, tree: Directory, treeId: string): void {
    this.#start(attempt, work, () => this.#listingOf(tree, treeId));
  }

  /** Like `start`, for the top of `work` and these directories in it. */
  startIn(attempt: string, work: Directory, directories: readonly string[]): void {
    this.#start(attempt, work, () => ['', ...directories.map((path) => `${path}/`)]);
  }

  #start(attempt: string, work: Directory, list: () => readonly string[] | undefined): void {
    const watch: Watch = { descriptors: [], opened: new Set() };
    this.#watches.set(attempt, watch);
    this.#timer ??= setInterval(() => this.#drain(), drainMs).unref();
    try {
      if (!list()?.every((prefix) => this.#add(watch, work, prefix))) watch.opened = null;
    } catch {
      watch.opened = null;
    }
  }

  /** Returns undefined if the attempt was not watched, or may have opened other paths too. */
  stop(attempt: string): readonly string[] | undefined {
    const watch = this.#watches.get(attempt);
    if (watch === undefined) return undefined;
    this.#drain();
    for (const descriptor of watch.descriptors) {
      this.#calls.inotify_rm_watch(this.#fd, descriptor);
      this.#directories.delete(descriptor);
    }
    this.#watches.delete(attempt);
    if (this.#watches.size === 0) {
      clearInterval(this.#timer);
      this.#timer = undefined;
    }
    return watch.opened ? [...watch.opened].sort() : undefined;
  }

  #listingOf(tree: Directory, treeId: string): readonly string[] | undefined {
    if (!this.#listings.has(treeId)) {
      if (this.#listings.size >= listingsMax) this.#listings.clear();
      this.#listings.set(treeId, prefixesOf(tree));
    }
    return this.#listings.get(treeId);
  }

  #add(watch: Watch, work: Directory, prefix: string): boolean {
    using directory = prefix === '' ? undefined : work.openDirectory(prefix.slice(0, -1));
    const path = Buffer.from(`/proc/self/fd/${(directory ?? work).fd}\0`);
    // A file that is renamed is then read under another name.
    const mask = inotify.open | inotify.movedFrom | inotify.onlyDirectory;
    const descriptor = this.#calls.inotify_add_watch(this.#fd, path, mask);
    if (descriptor < 0) return false;
    watch.descriptors.push(descriptor);
    this.#directories.set(descriptor, { watch, prefix });
    return true;
  }

  #drain(): void {
    const isComplete = readEvents(this.#fd, ({ descriptor, mask, name }) => {
      const { watch, prefix } = this.#directories.get(descriptor) ?? {};
      // A directory's own watch reports it too, without a name.
      const isChildDirectory = name.length > 0 && (mask & inotify.isDirectory) !== 0;
      if (!watch?.opened || isChildDirectory || !(mask & (inotify.open | inotify.movedFrom)))
        return;
      const path = `${prefix}${name}`;
      const { size } = watch.opened.add(path);
      const isTooMuch = size > taskLimits.openedPathsMax || path.length > taskLimits.pathLengthMax;
      if (isTooMuch || !isUtf8(name)) watch.opened = null;
    });
    if (!isComplete) for (const watch of this.#watches.values()) watch.opened = null;
  }
}

/** Returns undefined if the tree has too many directories. */
function prefixesOf(tree: Directory): readonly string[] | undefined {
  const prefixes = [''];
  for (const prefix of prefixes) {
    for (const name of tree.listDirectories(prefix.slice(0, -1)))
      prefixes.push(`${prefix}${name}/`);
    if (prefixes.length > taskLimits.watchedDirectoriesMax) return undefined;
  }
  return prefixes;
}
