/** Replaces the installed executable, for `muster upgrade` and `muster setup`. */
import { chmod, copyFile, link, open, readdir, rename, rm } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { type ErrorData, errorText, fromErrorData, MusterError } from '../../lib/errors.ts';
import { previousExecutablePath } from '../../lib/executable.ts';
import { describeFailure, ProgramError, runProgram } from '../../lib/system/programs.ts';
import type { Cli } from '../cli.ts';
import { whileNoting } from '../progress.ts';

interface ReplaceOptions {
  /** Whether to keep the replaced file, for a downgrade. Default: true. */
  readonly keepsPrevious?: boolean;
  readonly signal?: AbortSignal;
}

/**
 * Lets a trusted executable check the local node, and then moves it into place atomically. If
 * the check fails, this rejects and nothing has changed.
 *
 * @param staged The only file in a directory next to `executable`, which the caller deletes afterwards.
 */
export async function replaceExecutable(
  cli: Cli,
  staged: string,
  executable: string,
  { keepsPrevious = true, signal }: ReplaceOptions,
): Promise<void> {
  // The check opens the store as the daemon's user, which must be able to run the file.
  await chmod(dirname(staged), 0o711);
  await whileNoting(cli, 'checking this node', checkNode(cli, staged, signal));
  {
    await using file = await open(staged, 'r');
    await file.sync();
  }
  signal?.throwIfAborted();
  if (keepsPrevious) await keepPrevious(executable, `${staged}.replaced`);
  await rename(staged, executable);
}

/** Runs src/daemon/upgrade/preflight.ts of the new executable. */
async function checkNode(cli: Cli, staged: string, signal?: AbortSignal): Promise<void> {
  const env = { ...cli.env, MUSTER_HOME: cli.home };
  try {
    await runProgram(staged, ['__preflight'], { env, timeoutMs: null, signal });
  } catch (error) {
    signal?.throwIfAborted();
    const problem = error instanceof ProgramError ? reportedError(error.output.stdout) : undefined;
    if (problem === undefined) {
      throw new MusterError('INVALID_ARGUMENT', 'the new executable does not run on this machine', {
        details: describeFailure(error),
        suggestion: 'check the requirements of the new release; nothing was replaced',
        cause: error,
      });
    }
    throw new MusterError(
      problem.code,
      'the new version would not start, so nothing was replaced',
      {
        details: errorText(problem),
        suggestion: problem.suggestion,
      },
    );
  }
}

function reportedError(output: string): MusterError | undefined {
  try {
    // A trusted executable wrote the value.
    return fromErrorData(JSON.parse(output) as ErrorData);
  } catch {
    return undefined;
  }
}

async function keepPrevious(executable: string, temporary: string): Promise<void> {
  // Android and FAT have no hard links.
  await link(executable, temporary).catch(() => copyFile(executable, temporary));
  await rename(temporary, previousExecutablePath(executable));
}

/** Removes the temporary directories of interrupted upgrades. Each can be as large as the executable. */
export async function removeUpgradeTemporaries(executable: string): Promise<void> {
  for (const name of await readdir(dirname(executable))) {
    const [, before, pid] = /^(.*)\.new-(\d{1,7})$/.exec(name) ?? [];
    if (before !== basename(executable) || isRunning(Number(pid))) continue;
    await rm(join(dirname(executable), name), { recursive: true, force: true });
  }
}

function isRunning(pid: number): boolean {
  try {
    return process.kill(pid, 0);
  } catch (error) {
    // EPERM means that the process exists but belongs to another user.
    return error instanceof Error && 'code' in error && error.code === 'EPERM';
  }
}
