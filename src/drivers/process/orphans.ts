import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { lstatSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { lstat, readdir } from 'node:fs/promises';
import type { Clock } from '../../lib/ports/clock.ts';
import { type ExecHost, usualDirectories } from './host.ts';

/** Where everybody may write: temporary files, memory that is shared by name, queues, locks. */
const openDirectories = ['/tmp', '/var/tmp', '/dev/shm', '/dev/mqueue', '/run/lock'];

/**
 * Where no uid is given to two attempts without this, the second would find what the first has left. It runs
 * as that uid, whose rights end at what is its own: whatever a hostile command has put there, be it a link or
 * a folder that somebody exchanges meanwhile, leads no further. First everything of the uid ends, so that
 * nothing is added. What belongs to others in its folders stays, and so do those folders.
 *
 * Of the folders of others only those are looked into that everybody may write in, and no deeper: what /tmp
 * holds is not walked for each attempt. So it also keeps off the folders of attempts, should they be there.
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
 * Deletes what the attempts of a uid have left outside their folders, as far as it can be deleted. To be
 * called when its attempt is over: all its processes are ended. Resolves to false when the machine can start
 * no process now; never rejects.
 */
export async function removeLeftovers({ programs }: ExecHost, uid: number): Promise<boolean> {
  const { setpriv = 'setpriv', sh = 'sh' } = programs;
  const ids = ['--reuid', `${uid}`, '--regid', `${uid}`, '--clear-groups', '--no-new-privs'];
  const command = [sh, '-c', script, `${uid}`, ...openDirectories];
  try {
    const child = spawn(setpriv, [...ids, '--', ...command], {
      cwd: '/',
      env: { PATH: usualDirectories.join(':') },
      stdio: 'ignore',
      // Millions of files take their time, also when the daemon has ended.
      detached: true,
    });
    child.unref();
    await once(child, 'exit');
    return true;
  } catch {
    return false;
  }
}

/** A folder of this many bytes has a thousand names or more, whatever the file system. */
const directoryBytesMax = 64 << 10;
/** What changed so short ago may change again, and show the same time: clocks of files go in steps. */
const settledMs = 50;

interface SeenDirectory {
  readonly changedMs: number;
  /** Whose files are in it; null: nobody has looked at all of them. */
  readonly uids: ReadonlySet<number> | null;
  /** Those in it where everybody may write. */
  readonly open: readonly string[];
}

/**
 * Looks whether a uid has left anything, without a process: most leave nothing. It looks where
 * `removeLeftovers` does, and reads no folder again that has not changed.
 */
export class LeftoverWatch {
  readonly #clock: Clock;
  readonly #directories: readonly string[];
  readonly #seen = new Map<string, SeenDirectory>();

  constructor(clock: Clock, directories = openDirectories) {
    this.#clock = clock;
    this.#directories = directories;
  }

  /** False: nothing of it is there. True: there is, or there is too much to be looked at. */
  mayHaveLeft(uid: number): boolean {
    const kinds = ['shm', 'sem', 'msg'];
    return kinds.some((kind) => hasShared(kind, uid)) || this.#isAt(this.#directories, uid);
  }

  #isAt(directories: readonly string[], uid: number, isInside = false): boolean {
    return directories.some((path) => {
      const { uids, open } = this.#look(path);
      return uids === null || uids.has(uid) || (!isInside && this.#isAt(open, uid, true));
    });
  }

  #look(path: string): SeenDirectory {
    const { mtimeMs: changedMs = 0, size = 0 } = statSync(path, { throwIfNoEntry: false }) ?? {};
    const known = this.#seen.get(path);
    if (known?.changedMs === changedMs) return known;
    const uids = new Set<number>();
    const open: string[] = [];
    const seen = { changedMs, uids: size > directoryBytesMax ? null : uids, open };
    for (const name of seen.uids === null ? [] : namesIn(path)) {
      const entry = lstatSync(`${path}/${name}`, { throwIfNoEntry: false });
      // It is gone, or its name is no text.
      if (!entry) return { ...seen, uids: null };
      uids.add(entry.uid);
      if (entry.isDirectory() && (entry.mode & 0o002) !== 0) open.push(`${path}/${name}`);
    }
    if (this.#seen.size > 100) this.#seen.clear();
    if (this.#clock.wallNow() - changedMs > settledMs) this.#seen.set(path, seen);
    return seen;
  }
}

function namesIn(path: string): readonly string[] {
  try {
    return readdirSync(path);
  } catch {
    return [];
  }
}

/** Shared memory, semaphores and message queues of System V. */
function hasShared(kind: string, uid: number): boolean {
  try {
    const [, ...lines] = readFileSync(`/proc/sysvipc/${kind}`, 'latin1').split('\n');
    return lines.some((line) => line.split(/\s+/).includes(`${uid}`));
  } catch {
    // This kernel has none.
    return false;
  }
}

/** The uids among these that have left something there, e.g. because the daemon did not see them end. */
export async function findLeavers(firstUid: number, count: number): Promise<ReadonlySet<number>> {
  const uids = new Set<number>();
  for (const directory of openDirectories) {
    for (const name of await readdir(directory, { encoding: 'buffer' }).catch(() => [])) {
      const path = Buffer.concat([Buffer.from(`${directory}/`), name]);
      const { uid = -1 } = (await lstat(path).catch(() => undefined)) ?? {};
      if (uid >= firstUid && uid < firstUid + count) uids.add(uid);
    }
  }
  return uids;
}
