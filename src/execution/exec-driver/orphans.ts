/**
 * Finds and deletes the files and IPC objects that attempts leave outside their own directories.
 */

import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { Directory } from '../../lib/linux/directory.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { startProgram } from '../../lib/system/programs.ts';
import type { ExecHost } from './host/host-types.ts';

/**
 * World-writable directories, for temporary files, POSIX shared memory, message queues and locks.
 */
const worldWritableDirectories = ['/tmp', '/var/tmp', '/dev/shm', '/dev/mqueue', '/run/lock'];

/**
 * The cleanup script. It runs before a uid is reused, so that the next attempt cannot see what the
 * previous one left. It runs under that uid, so a malicious command cannot use symbolic links or
 * swapped directories to make it delete other users' files. It first kills all processes of the
 * uid, so that nothing new appears. A directory of the uid that contains other users' files is not
 * deleted.
 *
 * The script descends into other users' directories only if they are world-writable, and only by
 * one level. This avoids walking all of /tmp for each attempt, and skips any attempt directories
 * there.
 */
const script = `
uid=$0
kill -s KILL -- -1
remove_shared() {
  while read -r key id others; do
    case " $others " in *" $uid "*) ipcrm "$2" "$id" ;; esac
  done <"/proc/sysvipc/$1"
}
remove_shared shm -m
remove_shared sem -s
remove_shared msg -q
exec find -H "$@" -xdev -mindepth 1 -maxdepth 2 -uid "$uid" -prune '(' \\
  -type d -exec sh -c 'chmod -R u+rwX "$@"; exec find "$@" -xdev -uid "$0" -delete' "$uid" {} + \\
  -o -exec rm -f {} + ')' -o '!' -perm -002 -prune
`;

/**
 * Deletes, as far as possible, what a uid's attempts left outside their directories. Call it only
 * after the attempt has ended, because it kills all of the uid's processes. Resolves with false if
 * the cleanup process cannot be spawned. Never rejects.
 */
export async function removeLeftovers({ programs }: ExecHost, uid: number): Promise<boolean> {
  const { setpriv = 'setpriv', sh = 'sh' } = programs;
  const ids = ['--reuid', `${uid}`, '--regid', `${uid}`, '--clear-groups', '--no-new-privs'];
  const command = [sh, '-c', script, `${uid}`, ...worldWritableDirectories];
  try {
    const child = startProgram(setpriv, [...ids, '--', ...command], {
      cwd: '/',
      stdio: 'ignore',
      // Deleting millions of files is slow, and must continue if the daemon exits.
      detached: true,
    });
    child.unref();
    await once(child, 'exit');
    return true;
  } catch {
    return false;
  }
}

/**
 * Larger directories are not scanned. On any file system, they have at least a thousand entries.
 */
const directoryBytesMax = 64 << 10;
/**
 * A directory that was modified this recently is not cached. File timestamps are coarse, so it
 * could change again without getting a new mtime.
 */
const mtimeGranularityMs = 50;

interface SeenDirectory {
  readonly changedMs: number;
  /** The owners of the directory's entries. Null if not all entries were examined. */
  readonly uids: ReadonlySet<number> | null;
  /** The names of the world-writable subdirectories. */
  readonly open: readonly string[];
}

/**
 * Checks whether a uid has left files or IPC objects behind. Most attempts leave nothing, so this
 * check saves spawning the cleanup script. It examines the same locations as `removeLeftovers`, and
 * caches unchanged directories.
 */
export class LeftoverWatch {
  readonly #clock: Clock;
  readonly #directories: readonly string[];
  readonly #seen = new Map<string, SeenDirectory>();

  constructor(clock: Clock, directories = worldWritableDirectories) {
    this.#clock = clock;
    this.#directories = directories;
  }

  /**
   * False if the uid has left nothing. True if it has, or if there are too many entries to check.
   */
  mayHaveLeftovers(uid: number): boolean {
    const kinds = ['shm', 'sem', 'msg'];
    return (
      kinds.some((kind) => hasShared(kind, uid)) ||
      this.#directories.some((path) => this.#ownsEntryIn(path, uid))
    );
  }

  #ownsEntryIn(path: string, uid: number): boolean {
    using directory = Directory.find(path);
    if (!directory) return false;
    const owns = ({ uids }: SeenDirectory) => uids === null || uids.has(uid);
    const top = this.#scan(directory, '', path);
    return (
      owns(top) || top.open.some((name) => owns(this.#scan(directory, name, `${path}/${name}`)))
    );
  }

  /**
   * Lists the owners of a directory's entries, from the cache if the directory is unchanged. `path`
   * is the cache key.
   */
  #scan(parent: Directory, directory: string, path: string): SeenDirectory {
    const { mtimeMs: changedMs = 0, size = 0 } = parent.stat(directory) ?? {};
    const known = this.#seen.get(path);
    if (known?.changedMs === changedMs) return known;
    const uids = new Set<number>();
    const open: string[] = [];
    const seen = { changedMs, uids: size > directoryBytesMax ? null : uids, open };
    for (const name of seen.uids === null ? [] : namesIn(parent, directory).map(String)) {
      const entry = parent.stat(join(directory, name));
      // The entry has been removed, or its name is not valid UTF-8.
      if (!entry) return { ...seen, uids: null };
      uids.add(entry.uid);
      if (entry.isDirectory() && (entry.mode & 0o002) !== 0) open.push(name);
    }
    if (this.#seen.size > 100) this.#seen.clear();
    if (this.#clock.wallNow() - changedMs > mtimeGranularityMs) this.#seen.set(path, seen);
    return seen;
  }
}

function namesIn(parent: Directory, path: string): readonly Buffer[] {
  try {
    return parent.listBytes(path);
  } catch {
    return [];
  }
}

/**
 * Whether the uid owns a System V IPC object of this kind: shared memory, semaphores or message
 * queues.
 */
function hasShared(kind: string, uid: number): boolean {
  try {
    const [, ...lines] = readFileSync(`/proc/sysvipc/${kind}`, 'latin1').split('\n');
    return lines.some((line) => line.split(/\s+/).includes(`${uid}`));
  } catch {
    // The kernel has no System V IPC support.
    return false;
  }
}

/**
 * Returns the uids of attempts that have left files, for example because their attempts ended
 * while the daemon was down.
 */
export function findLeftoverOwners(isOfAttempts: (uid: number) => boolean): ReadonlySet<number> {
  const uids = new Set<number>();
  for (const path of worldWritableDirectories) {
    using directory = Directory.find(path);
    for (const name of directory ? namesIn(directory, '') : []) {
      const uid = directory?.stat(name)?.uid ?? -1;
      if (isOfAttempts(uid)) uids.add(uid);
    }
  }
  return uids;
}
