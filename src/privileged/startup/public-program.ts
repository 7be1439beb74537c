/**
 * Makes Muster's code available to the service users. If only root can read the clone or the executable,
 * the node runs from a world-readable executable instead, and the original keeps its permissions.
 */

import { createHash } from 'node:crypto';
import { readdirSync, type Stats, statSync } from 'node:fs';
import {
  chmod,
  copyFile,
  link,
  mkdir,
  open,
  readdir,
  realpath,
  rm,
  stat,
  utimes,
} from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { errorText, MusterError } from '../../lib/errors.ts';
import { executableCopiesDirectory, type Platform } from '../../lib/executable.ts';
import { isSingleExecutable, programArguments, subprocessArguments } from '../../lib/subprocess.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import { findPrivateDirectory } from '../../lib/system/private-directory.ts';
import {
  describeFailure,
  ProgramError,
  runProgram,
  userEnvironment,
} from '../../lib/system/programs.ts';

/**
 * Copies that were selected within this time are not deleted, because a node may be about to run
 * them.
 */
const startingMsMax = 10 * 60_000;

type SourceFile = readonly [path: string, stats: Stats];

/** Returns the command that runs Muster as any user. Rejects with UNAVAILABLE. */
export async function publicProgram(): Promise<readonly [string, ...string[]]> {
  const runtime = await realpath(process.execPath);
  const { files, roots } = programFiles(runtime);
  const isPublic =
    files.every(([, { mode }]) => (mode & 0o004) !== 0) &&
    roots.every((root) => findPrivateDirectory(root) === undefined);
  if (isPublic) return [runtime, ...programArguments(import.meta.url)];
  const path = join(executableCopiesDirectory, fingerprintOf(files), 'muster');
  if (!statSync(path, { throwIfNoEntry: false })) await createCopy(path);
  // Marks the copy as recently used. This fails on a read-only disk, where nothing is deleted either.
  const now = new Date(createSystemClock().wallNow());
  await utimes(dirname(path), now, now).catch(() => {});
  return [path];
}

/** Returns a value that changes whenever the result of `writeOwnExecutable` may change. */
export async function programFingerprint(): Promise<string> {
  return fingerprintOf(programFiles(await realpath(process.execPath)).files);
}

function programFiles(runtime: string) {
  const files: SourceFile[] = [[runtime, statSync(runtime)]];
  const roots = [dirname(runtime)];
  if (!isSingleExecutable(import.meta.url)) {
    const root = fileURLToPath(new URL('../../..', import.meta.url));
    roots.push(root);
    files.push(...sourceFilesOf(root));
  }
  return { files, roots };
}

/** Lists the files of a clone or an npm package. npm's hidden lock file stands for all dependencies. */
function sourceFilesOf(root: string): readonly SourceFile[] {
  const trees = ['src', 'dist/console', 'dist/docs', 'dist/etcd'].flatMap((tree) =>
    statSync(join(root, tree), { throwIfNoEntry: false })
      ? [
          tree,
          ...readdirSync(join(root, tree), { recursive: true }).map(
            (name) => `${tree}/${String(name)}`,
          ),
        ]
      : [],
  );
  const names = ['package.json', 'node_modules', 'node_modules/.package-lock.json', ...trees];
  return names.toSorted().flatMap((name) => {
    const stats = statSync(join(root, name), { throwIfNoEntry: false });
    return stats ? [[join(root, name), stats] as const] : [];
  });
}

function fingerprintOf(files: readonly SourceFile[]): string {
  const hash = createHash('sha256');
  for (const [path, stats] of files)
    if (stats.isFile()) hash.update(`${path} ${stats.size} ${stats.mtimeMs}\n`);
  return hash.digest('hex').slice(0, 16);
}

async function createCopy(path: string): Promise<void> {
  const temporary = `${path}.${process.pid}`;
  process.stderr.write(
    `muster: only root can read this installation, so the node runs from a copy; creating ${path}\n`,
  );
  try {
    await removeUnusedCopies(startingMsMax);
    await mkdir(dirname(path), { recursive: true });
    for (const directory of [executableCopiesDirectory, dirname(path)])
      await chmod(directory, 0o755);
    await writeOwnExecutable(temporary);
    await chmod(temporary, 0o755);
    // Another node may have created the same copy in the meantime, and may already be running it.
    await link(temporary, path).catch(() => stat(path));
  } catch (error) {
    throw new MusterError(
      'UNAVAILABLE',
      `cannot create a copy of Muster in ${executableCopiesDirectory}`,
      {
        details: `only root can read this installation; ${errorText(error)}`,
        suggestion:
          'free 400 MB of disk space, or move Muster to a directory that all users can read',
        cause: error,
      },
    );
  } finally {
    await rm(temporary, { force: true });
  }
}

/** Copies the running executable, or builds one from the running sources. */
export async function writeOwnExecutable(path: string): Promise<void> {
  if (isSingleExecutable(import.meta.url)) return await copyFile('/proc/self/exe', path);
  const args = [...subprocessArguments('__program', import.meta.url), ownPlatform(), path];
  await runProgram(process.execPath, args, { env: userEnvironment(), timeoutMs: null }).catch(
    (error: unknown) => {
      const output = error instanceof ProgramError ? error.output.stdout : '';
      throw new MusterError('UNAVAILABLE', 'cannot build the Muster executable', {
        details: output || describeFailure(error),
        suggestion: `check that the sources are complete, and that ${dirname(path)} has 400 MB of free space`,
        cause: error,
      });
    },
  );
}

/** npm installs the runtime in a directory that is named after its platform. */
function ownPlatform(): Platform {
  if (process.platform === 'android') return 'android-arm64';
  const platform = process.arch === 'arm64' ? 'linux-arm64' : 'linux-x64';
  return process.execPath.includes('-musl/') ? `${platform}-musl` : platform;
}

/**
 * Deletes the copies that no process is running.
 * @param unusedMsMin Keeps copies that were selected more recently, because a node may be about to run them.
 */
export async function removeUnusedCopies(unusedMsMin = 0): Promise<void> {
  for (const name of await readdir(executableCopiesDirectory).catch(() => [])) {
    const found = await stat(join(executableCopiesDirectory, name)).catch(() => undefined);
    if (found === undefined || createSystemClock().wallNow() - found.mtimeMs < unusedMsMin)
      continue;
    // Delete a copy only if it can be opened for writing. That fails with ETXTBSY while the copy
    // runs, and with ENOENT while it is being built.
    const file = await open(join(executableCopiesDirectory, name, 'muster'), 'r+').catch(
      () => undefined,
    );
    await file?.close();
    if (file) await rm(join(executableCopiesDirectory, name), { recursive: true, force: true });
  }
}
