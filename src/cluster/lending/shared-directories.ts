import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { lstat, readFile, realpath, stat } from 'node:fs/promises';
import { dirname, isAbsolute } from 'node:path';
import { text } from 'node:stream/consumers';
import { MusterError } from '../../lib/errors.ts';
import type { SharedDirectories } from '../inventory/ports.ts';

/** What lies there is the system's, or a way to talk to its services. */
const systemDirectories = ['/proc', '/sys', '/dev', '/run', '/var/run'];

/** Folders of this machine that its owner lets tasks read. No task ever sees one that was not named. */
export class HostDirectories implements SharedDirectories {
  readonly #hidden: readonly string[];
  readonly #answerMs: number;

  /**
   * @param hidden what no task may see, whatever anybody says: the keys of the cluster, and other tasks
   * @param answerMs how long a disk may take to say what is there
   */
  constructor(hidden: readonly string[], answerMs = 10_000) {
    this.#hidden = hidden;
    this.#answerMs = answerMs;
  }

  async shareable(path: string): Promise<string> {
    if (!isAbsolute(path)) throw notShared(path, 'it takes a path from the root: /mnt/models');
    const real = await realDirectory(path, this.#answerMs);
    if (
      real === '/' ||
      systemDirectories.some((directory) => isIn(real, directory) || isIn(directory, real))
    ) {
      throw notShared(real, 'the system keeps its own things there');
    }
    await this.#refuseHidden(real);
    // As root, the daemon gives each task an account of its own.
    if (process.getuid?.() === 0) await refuseClosed(real);
    return real;
  }

  async find(path: string, shared: readonly string[], isWhole: boolean): Promise<string> {
    const real = await realDirectory(path, this.#answerMs);
    // Muster may have moved into a folder that was shared before.
    await this.#refuseHidden(real);
    // A link in a shared folder leads only to what is shared, too.
    if (
      !shared.some((directory) => isIn(path, directory)) ||
      !shared.some((directory) => isIn(real, directory))
    ) {
      throw notShared(path, 'its owner does not share it with tasks');
    }
    if (isWhole && (await hasMountsBelow(real))) {
      throw notShared(path, 'a container could write to the file systems that are mounted in it');
    }
    if (isWhole) await refuseMovable(real);
    return real;
  }

  async #refuseHidden(real: string): Promise<void> {
    for (const directory of this.#hidden) {
      const hidden = await realpath(directory).catch(() => directory);
      if (isIn(real, hidden) || isIn(hidden, real)) {
        throw notShared(real, `Muster keeps what is secret in ${hidden}`);
      }
    }
  }
}

function isIn(path: string, directory: string): boolean {
  return path === directory || path.startsWith(directory === '/' ? directory : `${directory}/`);
}

/**
 * Looked for by a process of its own: a network disk that has fallen silent lets whoever looks wait without
 * end, and all files of the daemon go through a few threads.
 */
async function realDirectory(path: string, answerMs: number): Promise<string> {
  const child = spawn('sh', ['-c', 'cd -P "$0" && pwd -P', path], {
    cwd: '/',
    stdio: ['ignore', 'pipe', 'ignore'],
  });
  const signal = AbortSignal.timeout(answerMs);
  const said = text(child.stdout);
  said.catch(() => {});
  try {
    await once(child, 'close', { signal });
    if (child.exitCode === 0) return (await said).replace(/\n$/, '');
  } catch {
    // Nobody waits for its end: it may not even hear that it is to end.
    child.kill('SIGKILL');
    child.stdout.destroy();
    child.unref();
  }
  if (signal.aborted) {
    throw new MusterError('UNAVAILABLE', `the folder ${path} does not answer`, {
      details: 'is it on a disk of the network, and that away?',
      suggestion: 'have its owner look, or stop sharing it: muster shares remove',
    });
  }
  throw notShared(path, 'there is no such folder on this machine');
}

/** Tasks are nobody's friends: they get in where everybody may. */
async function refuseClosed(directory: string): Promise<void> {
  const isOpen = ((await stat(directory)).mode & 0o005) === 0o005;
  const closed = isOpen ? await closedAbove(dirname(directory)) : directory;
  if (closed === undefined) return;
  throw new MusterError('INVALID_ARGUMENT', `tasks could not read ${directory}`, {
    details: `only its owner may enter ${closed}, and each task has an account of its own`,
    suggestion: `share a folder elsewhere, or let everybody in: chmod o+${closed === directory ? 'rx' : 'x'} ${closed}`,
  });
}

async function closedAbove(directory: string): Promise<string | undefined> {
  if (((await stat(directory)).mode & 0o001) === 0) return directory;
  return directory === '/' ? undefined : await closedAbove(dirname(directory));
}

/**
 * An engine looks for the folder once more, by its path and with the rights of root: whoever could put
 * another one, or a link, in the place of one on the way would be shown what lies behind closed folders.
 */
async function refuseMovable(directory: string): Promise<void> {
  let above = await lstat('/');
  let path = '';
  for (const name of directory.split('/').slice(1)) {
    path = `${path}/${name}`;
    const found = await lstat(path);
    const isKept = (above.mode & 0o1000) !== 0 && [0, process.getuid?.()].includes(found.uid);
    const isAnybodys = (above.mode & 0o002) !== 0 && !isKept;
    if (isAnybodys || !found.isDirectory()) {
      throw notShared(directory, `anybody on this machine could put something else at ${path}`, {
        suggestion: `take ${dirname(path)} as a whole, or run it with --isolation sandbox`,
      });
    }
    above = found;
  }
}

/** Engines make only the file system itself read-only, not what is mounted in it. */
async function hasMountsBelow(directory: string): Promise<boolean> {
  const lines = (await readFile('/proc/self/mountinfo', 'utf8')).split('\n');
  const places = lines.map((line) => line.split(' ')[4] ?? '');
  const plain = (place: string) =>
    place.replace(/\\([0-7]{3})/g, (_, code: string) => String.fromCharCode(parseInt(code, 8)));
  return places.some((place) => plain(place).startsWith(`${directory}/`));
}

function notShared(
  path: string,
  details: string,
  { suggestion = 'see what is shared: muster shares' } = {},
): MusterError {
  return new MusterError('INVALID_ARGUMENT', `tasks cannot have the folder ${path}`, {
    details,
    suggestion,
  });
}
