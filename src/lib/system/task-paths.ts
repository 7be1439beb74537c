/** Chooses paths that tasks can reach under their own uids: the attempts directory and the PATH. */
import { createHash } from 'node:crypto';
import { chmod, mkdir, realpath, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { findPrivateDirectory } from './private-directory.ts';

/** The attempts directory to use when task users cannot reach the data directory. */
export function externalAttemptsDirectory(home: string): string {
  const name = createHash('sha256').update(home).digest('hex').slice(0, 16);
  return join('/var/lib/muster-attempts', name);
}

/**
 * Returns the parent of the attempt directories. Under a root daemon, attempts run as separate
 * uids, which must be able to reach their directories. The data directory is made traversable (its
 * contents stay private), but it cannot be used if it is below a private directory such as /root.
 */
export async function attemptsRoot(home: string): Promise<string> {
  const isRoot = process.getuid?.() === 0;
  if (!isRoot) return join(home, 'attempts');
  await mkdir(home, { recursive: true, mode: 0o711 });
  await chmod(home, (await stat(home)).mode | 0o001);
  if (findPrivateDirectory(home) === undefined) return join(home, 'attempts');
  const external = externalAttemptsDirectory(home);
  await mkdir(external, { recursive: true, mode: 0o711 });
  return external;
}

/**
 * Returns the PATH for tasks. Under a root daemon, tasks run as separate uids, so directories that
 * they cannot access are removed, which also keeps those names private.
 */
export async function taskSearchPath(path: string | undefined): Promise<string> {
  const defaultPath = '/usr/local/bin:/usr/bin:/bin';
  if (path === undefined || process.getuid?.() !== 0) return path ?? defaultPath;
  const directories = [...new Set(path.split(':'))];
  const areReachable = await Promise.all(
    directories.map((directory) =>
      realpath(directory).then(
        (real) => findPrivateDirectory(real) === undefined,
        () => false,
      ),
    ),
  );
  return directories.filter((_, at) => areReachable[at]).join(':') || defaultPath;
}
