/**
 * Decides which host directories may be shared with tasks, and resolves task paths within them
 * safely.
 */

import { lstat, readFile, realpath, stat } from 'node:fs/promises';
import { dirname, isAbsolute, join } from 'node:path';
import { isWritableOnlyByRoot } from '../../../domain/nodes/share-identity.ts';
import {
  hostPathOf,
  innermostShareOf,
  isInside,
  isSystemPath,
  missingShare,
  overlaps,
  type PathFacts,
  type Shares,
  writableShareOf,
  writersOf,
} from '../../../domain/nodes/shares.ts';
import { syntaxProblem } from '../../../domain/tasks/mount-points.ts';
import { nosuidRemedy, servingFacts } from '../../../execution/mounts/nfs/support.ts';
import {
  adminOf,
  identityIn,
  inodeAt,
  takeFromRoot,
} from '../../../execution/mounts/share-identity.ts';
import { shellWords } from '../../../lib/command-text.ts';
import { MusterError } from '../../../lib/errors.ts';
import { readMounts } from '../../../lib/linux/mount-table.ts';
import { findPrivateDirectory } from '../../../lib/system/private-directory.ts';
import { ProgramError, runProgram, userEnvironment } from '../../../lib/system/programs.ts';
import type { SharedDirectories, SharedPath, SharedPathRequest } from '../inventory/ports.ts';
import { needsBindfs } from './needs-bindfs.ts';

/**
 * Host directories that the owner lets tasks use. Tasks get only shares and, on a managed machine, the
 * paths of projects.
 */
export class HostDirectories implements SharedDirectories {
  readonly #hidden: readonly string[];
  readonly #timeoutMs: number;
  readonly #isLent: () => boolean;

  /**
   * @param hidden Directories that can never be shared, such as those that hold cluster keys or the
   *   files of other tasks.
   */
  constructor(
    hidden: readonly string[],
    { timeoutMs = 10_000, isLent = (): boolean => false } = {},
  ) {
    this.#isLent = isLent;
    this.#hidden = hidden;
    this.#timeoutMs = timeoutMs;
  }

  async shareable(path: string, isWritable = false, owner?: string): Promise<string> {
    if (!isAbsolute(path)) throw notShared(path, 'the path must be absolute, such as /mnt/models');
    const { real, type } = await resolvePath(path, this.#timeoutMs);
    if (type !== 'directory')
      throw notShared(path, 'no such directory on this machine', {
        suggestion: `check the path, or first run there: ${shellWords(['mkdir', '-p', path])}`,
      });
    await this.#assertOrdinary(real, isWritable);
    // On a node that runs as root, tasks read a read-only share with the permissions of "others".
    if (process.getuid?.() === 0 && !isWritable) await assertWorldReadable(real);
    if (isWritable && owner !== undefined) {
      if (this.#isLent()) throw notShared(real, 'only the owner of a lent machine can run chown');
      await takeFromRoot(real, owner);
    }
    return real;
  }

  async inspect(path: string): Promise<PathFacts> {
    const found = await resolvePath(path, this.#timeoutMs);
    const real = join(found.real, found.missing);
    const accounts = await readFile('/etc/passwd', 'utf8').catch(() => '');
    const isOrdinary = found.type !== 'other' && !isSystemPath(real, true);
    const remedy = found.type === 'directory' ? nosuidRemedy(real) : undefined;
    return {
      real,
      exists: found.type !== 'missing',
      is_node_data: (await this.#hiddenAt(real)) !== undefined,
      is_home: accounts.split('\n').some((line) => isInside(line.split(':')[5] ?? '', real)),
      needs_bindfs: isOrdinary && (await needsBindfs(found.real)),
      ...(found.type === 'directory' && {
        serving: servingFacts(real),
        ...(remedy !== undefined && { nosuid_remedy: remedy }),
        ...(isOrdinary && process.getuid?.() === 0 && { inode: inodeAt(real) }),
        needs_owner: process.getuid?.() === 0 && isWritableOnlyByRoot(await stat(real)),
      }),
    };
  }

  async find(mount: SharedPathRequest, shares: Shares, isForEngine: boolean): Promise<SharedPath> {
    const assertShared = (source: string) => {
      const command = missingShare(shares, { ...mount, source });
      if (command === undefined) return;
      const purpose = mount.writable ? 'for writing' : 'with tasks';
      throw notShared(mount.source, `the machine owner has not shared this directory ${purpose}`, {
        suggestion: `on that machine: ${command}`,
      });
    };
    if (mount.project !== undefined) return await this.#findForProject(mount);
    assertShared(mount.source);
    const requested = hostPathOf(shares, mount.source) ?? '';
    const problem = syntaxProblem(requested);
    if (problem !== undefined) throw notShared(requested, `the path ${problem}`);
    const { real, missing, type } = await resolvePath(requested, this.#timeoutMs);
    const path = join(real, missing);
    // Check again on each use: the data directory may since have moved into a shared directory.
    await this.#assertNotHidden(path);
    if (type === 'missing' && !(mount.create && writableShareOf(shares, real) !== undefined))
      throw missingPath(requested);
    if (type === 'other') throw notShared(requested, 'it is not a directory or a regular file');
    assertShared(real);
    // Each share has its own grants, so a symbolic link must not lead into another one.
    if (!isInside(real, innermostShareOf(shares, requested) ?? requested))
      throw notShared(requested, 'it is a symbolic link that leaves its shared directory');
    // The scheduler separates writers by the paths that they request.
    if (mount.writable && path !== requested && writersOf(shares, path) === 'single')
      throw notShared(requested, `a symbolic link leads to ${path}, which allows one writer`, {
        suggestion: 'mount that path instead',
      });
    const share = writableShareOf(shares, real);
    const found =
      share === undefined
        ? { path }
        : { path, share, identity: await identityIn(shares, real, mount.user, this.#isLent()) };
    // On a node that runs as root, a path in a writable share needs no further checks. The driver opens
    // it without following links, and mounts that descriptor.
    const isRoot = process.getuid?.() === 0;
    if (share !== undefined && isRoot && real !== share) return found;
    if (isForEngine && share === undefined && hasMountsBelow(real)) {
      throw notShared(
        requested,
        'a container could write to the file systems mounted below this directory',
      );
    }
    // Check the parent directories, because a container engine opens the path as root and would bypass
    // their permissions.
    const closed = isForEngine && share === undefined && findPrivateDirectory(dirname(real));
    if (closed) throw notShared(requested, `${closed} is not accessible to other users`);
    // Skip this check for a sandbox with its own uid, which can read only what any user could read. On
    // a node without root, a sandbox has the daemon's uid.
    if (isForEngine || !isRoot) await assertNotReplaceable(real);
    return found;
  }

  /** An admin has approved exactly this path, so no symbolic link may lead elsewhere. */
  async #findForProject({ source, writable, create }: SharedPathRequest): Promise<SharedPath> {
    const refusal = (details: string) =>
      notShared(source, details, { suggestion: 'correct the path or the mount, and deploy again' });
    if (this.#isLent()) throw notShared(source, 'a lent machine offers only its owner’s shares');
    const problem = syntaxProblem(source);
    if (problem !== undefined) throw refusal(`the path ${problem}`);
    const { real, missing, type } = await resolvePath(source, this.#timeoutMs);
    const path = join(real, missing);
    if (path !== source)
      throw refusal(
        `a symbolic link leads from it to ${path}; to approve that path, mount it instead`,
      );
    if (type === 'other') throw refusal('it is not a directory or a regular file');
    if (type === 'missing' && (!create || isSystemPath(path, true))) throw missingPath(source);
    await this.#assertOrdinary(path, writable);
    await assertNoEngineSocket(path);
    if (process.getuid?.() !== 0) await assertNotReplaceable(real);
    const share = type === 'file' ? dirname(real) : real;
    return { path, share, identity: adminOf(share) };
  }

  async #assertOrdinary(real: string, isWritable: boolean): Promise<void> {
    if (isSystemPath(real, false)) throw notShared(real, 'system directories cannot be shared');
    await this.#assertNotHidden(real);
    if (isSystemPath(real, isWritable))
      throw notShared(real, 'system directories cannot be shared for writing');
  }

  async #assertNotHidden(real: string): Promise<void> {
    const hidden = await this.#hiddenAt(real);
    if (hidden !== undefined) throw notShared(real, `Muster stores secrets in ${hidden}`);
  }

  async #hiddenAt(real: string): Promise<string | undefined> {
    const all = await Promise.all(this.#hidden.map((path) => realpath(path).catch(() => path)));
    return all.find((hidden) => overlaps(real, hidden));
  }
}

/** A read-only mount does not prevent connections. The default sockets are in system directories. */
async function assertNoEngineSocket(directory: string): Promise<void> {
  const { DOCKER_HOST = '', CONTAINER_HOST = '' } = userEnvironment();
  for (const url of [DOCKER_HOST, CONTAINER_HOST, 'unix:///var/run/docker.sock']) {
    if (!url.startsWith('unix://')) continue;
    const path = url.slice('unix://'.length);
    const socket = await realpath(path).catch(() => path);
    if (isInside(socket, directory))
      throw notShared(directory, `it contains ${socket}, the socket of a container engine`, {
        suggestion: 'mount a directory that does not contain the socket, and deploy again',
      });
  }
}

/** Prints the type of `$0`, the part of it that is missing, and the real path of the rest. */
const resolveScript = `path=$0 missing= type=other
[ -d "$path" ] && type=directory
[ -f "$path" ] && type=file
while [ ! -e "$path/" ] && [ ! -e "$path" ]; do
  type=missing missing=/\${path##*/}$missing path=\${path%/*}
done
printf '%s\\0%s\\0' "$type" "$missing"
readlink -f "\${path:-/}"`;

/**
 * Resolves a path in a subprocess. An unresponsive network file system blocks
 * callers indefinitely, which would exhaust the small thread pool that handles all of the daemon's
 * file I/O.
 */
async function resolvePath(path: string, timeoutMs: number) {
  try {
    const output = await runProgram('sh', ['-c', resolveScript, path], { cwd: '/', timeoutMs });
    const [type, missing = '', real = ''] = output.replace(/\n$/, '').split('\0');
    return { type, missing, real };
  } catch (error) {
    if (!(error instanceof ProgramError && error.failure === 'timed_out'))
      throw notShared(path, 'no such directory on this machine');
    throw new MusterError('UNAVAILABLE', `directory ${path} is not responding`, {
      details: 'the directory may be on an unreachable network file system',
      suggestion: 'contact the machine owner, or stop sharing it: muster shares remove',
    });
  }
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
    if (isReplaceable || found.isSymbolicLink()) {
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
function hasMountsBelow(directory: string): boolean {
  return readMounts().some(({ mountPoint }) => mountPoint.startsWith(`${directory}/`));
}

/** The advice is in `details`, because the status of a task does not show a suggestion. */
function missingPath(path: string): MusterError {
  return new MusterError('INVALID_ARGUMENT', `${path} is missing on its node`, {
    reason: { code: 'path_missing' },
    details: `mount its disk or restore its files; to start with an empty directory, run there: mkdir -p ${shellWords([path])}`,
  });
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
