/**
 * Decides which host directories may be shared with tasks, and resolves task paths within them
 * safely.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { lstat, readFile, realpath, stat } from 'node:fs/promises';
import { dirname, isAbsolute } from 'node:path';
import { text } from 'node:stream/consumers';
import { MusterError } from '../../lib/errors.ts';
import { findPrivateDirectory } from '../../lib/system/private-directory.ts';
import type { SharedDirectories } from '../inventory/ports.ts';

/** Directories that hold kernel interfaces or the sockets of system services. */
const systemDirectories = ['/proc', '/sys', '/dev', '/run', '/var/run'];

/**
 * Host directories that the owner lets tasks read. Tasks never get a directory that was not shared.
 */
export class HostDirectories implements SharedDirectories {
  readonly #hidden: readonly string[];
  readonly #timeoutMs: number;

  /**
   * @param hidden Directories that can never be shared, such as those that hold cluster keys or the
   *   files of other tasks.
   * @param timeoutMs Timeout for resolving a path.
   */
  constructor(hidden: readonly string[], timeoutMs = 10_000) {
    this.#hidden = hidden;
    this.#timeoutMs = timeoutMs;
  }

  async shareable(path: string): Promise<string> {
    if (!isAbsolute(path)) throw notShared(path, 'the path must be absolute, such as /mnt/models');
    const real = await realDirectory(path, this.#timeoutMs);
    if (
      real === '/' ||
      systemDirectories.some((directory) => isIn(real, directory) || isIn(directory, real))
    ) {
      throw notShared(real, 'system directories cannot be shared');
    }
    await this.#assertNotHidden(real);
    // When the daemon runs as root, each task runs as its own user, so all users need read access.
    if (process.getuid?.() === 0) await assertWorldReadable(real);
    return real;
  }

  async find(path: string, shared: readonly string[], isWhole: boolean): Promise<string> {
    const real = await realDirectory(path, this.#timeoutMs);
    // Check again on each use: the data directory may since have moved into a shared directory.
    await this.#assertNotHidden(real);
    // A symlink in a shared directory must also point into a shared directory.
    if (
      !shared.some((directory) => isIn(path, directory)) ||
      !shared.some((directory) => isIn(real, directory))
    ) {
      throw notShared(path, 'the machine owner has not shared this directory with tasks');
    }
    if (isWhole && (await hasMountsBelow(real))) {
      throw notShared(
        path,
        'a container could write to the file systems mounted below this directory',
      );
    }
    // A sandbox with its own uid gets only what any user could read. Without root, it has the daemon's uid.
    if (isWhole || process.getuid?.() !== 0) await assertNotReplaceable(real);
    return real;
  }

  async #assertNotHidden(real: string): Promise<void> {
    for (const directory of this.#hidden) {
      const hidden = await realpath(directory).catch(() => directory);
      if (isIn(real, hidden) || isIn(hidden, real)) {
        throw notShared(real, `Muster stores secrets in ${hidden}`);
      }
    }
  }
}

function isIn(path: string, directory: string): boolean {
  return path === directory || path.startsWith(directory === '/' ? directory : `${directory}/`);
}

/**
 * Resolves a directory's real path in a subprocess. An unresponsive network file system blocks
 * callers indefinitely, which would exhaust the small thread pool that handles all of the daemon's
 * file I/O.
 */
async function realDirectory(path: string, timeoutMs: number): Promise<string> {
  const child = spawn('sh', ['-c', 'cd -P "$0" && pwd -P', path], {
    cwd: '/',
    stdio: ['ignore', 'pipe', 'ignore'],
  });
  const signal = AbortSignal.timeout(timeoutMs);
  const output = text(child.stdout);
  output.catch(() => {});
  try {
    await once(child, 'close', { signal });
    if (child.exitCode === 0) return (await output).replace(/\n$/, '');
  } catch {
    // Do not wait for the exit: a process in uninterruptible I/O may not react to SIGKILL.
    child.kill('SIGKILL');
    child.stdout.destroy();
    child.unref();
  }
  if (signal.aborted) {
    throw new MusterError('UNAVAILABLE', `directory ${path} is not responding`, {
      details: 'the directory may be on an unreachable network file system',
      suggestion: 'contact the machine owner, or stop sharing it: muster shares remove',
    });
  }
  throw notShared(path, 'no such directory on this machine');
}

/**
 * Rejects a directory that is not world-readable, because tasks belong to none of the host's
 * groups.
 */
async function assertWorldReadable(directory: string): Promise<void> {
  const isOpen = ((await stat(directory)).mode & 0o005) === 0o005;
  const closed = isOpen ? findPrivateDirectory(dirname(directory)) : directory;
  if (closed === undefined) return;
  throw new MusterError('INVALID_ARGUMENT', `tasks could not read ${directory}`, {
    details: `${closed} is not accessible to other users, and each task runs as a separate user`,
    suggestion: `share another directory, or run: chmod o+${closed === directory ? 'rx' : 'x'} ${closed}`,
  });
}

/**
 * Rejects a path in which any user could replace a component. The container engine or bwrap
 * resolves the path again, so a swapped directory or symlink could expose protected directories
 * (a TOCTOU race).
 */
async function assertNotReplaceable(directory: string): Promise<void> {
  let above = await lstat('/');
  let path = '';
  for (const name of directory.split('/').slice(1)) {
    path = `${path}/${name}`;
    const found = await lstat(path);
    const isStickyProtected =
      (above.mode & 0o1000) !== 0 && [0, process.getuid?.()].includes(found.uid);
    const isReplaceable = (above.mode & 0o002) !== 0 && !isStickyProtected;
    if (isReplaceable || !found.isDirectory()) {
      throw notShared(directory, `any user on this machine could replace ${path}`, {
        suggestion: `mount ${dirname(path)} instead`,
      });
    }
    above = found;
  }
}

/**
 * Whether another file system is mounted below the directory. A container engine's read-only flag
 * applies only to the top mount, so such mounts would stay writable.
 */
async function hasMountsBelow(directory: string): Promise<boolean> {
  const lines = (await readFile('/proc/self/mountinfo', 'utf8')).split('\n');
  const mountPoints = lines.map((line) => line.split(' ')[4] ?? '');
  const plain = (mountPoint: string) =>
    mountPoint.replace(/\\([0-7]{3})/g, (_, code: string) =>
      String.fromCharCode(parseInt(code, 8)),
    );
  return mountPoints.some((mountPoint) => plain(mountPoint).startsWith(`${directory}/`));
}

function notShared(
  path: string,
  details: string,
  { suggestion = 'list the shared directories: muster shares' } = {},
): MusterError {
  return new MusterError('INVALID_ARGUMENT', `directory ${path} is not available to tasks`, {
    details,
    suggestion,
  });
}
