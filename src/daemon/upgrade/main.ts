/**
 * The subprocess that performs the steps of a remote upgrade with the permissions of the machine's
 * owner. It reports an error on stderr.
 *
 * - `install MODE` reads an executable from stdin, and passes it to `muster upgrade`, which verifies it. MODE
 *   is `managed` or `lent`.
 * - `restart PID FLAGS...` runs in the new executable, as root. It prepares the data directory and
 *   replaces the privileged process for the stopped daemon with this pid, which then restarts itself.
 */

import { once } from 'node:events';
import { createWriteStream } from 'node:fs';
import { mkdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { lentUpgradeObstacle } from '../../cluster/install/pinned-key.ts';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { limitToExecutableSize } from '../../lib/executable.ts';
import { startProgram, userEnvironment } from '../../lib/system/programs.ts';
import { prepareRestart } from '../drop-privileges.ts';

/** Resolves with the exit code. */
export async function main([step, argument = '', ...flags]: readonly string[]): Promise<number> {
  try {
    if (step === 'install') return await install(argument);
    await prepareRestart(Number(argument), flags);
    return 0;
  } catch (error) {
    const { message, details } = toMusterError(error);
    process.stderr.write(`${[message, details].filter(Boolean).join(': ')}\n`);
    return 1;
  }
}

async function install(mode: string): Promise<number> {
  const executable = process.execPath;
  const refusal = mode === 'managed' ? null : await lentUpgradeObstacle(executable);
  if (refusal !== null) throw new MusterError('PERMISSION_DENIED', refusal);
  // `muster upgrade` deletes directories with this name if their process has been killed.
  const directory = `${executable}.new-${process.pid}`;
  await mkdir(directory, { mode: 0o700 });
  try {
    const file = join(directory, 'download');
    await pipeline(process.stdin, limitToExecutableSize, createWriteStream(file, { mode: 0o600 }));
    const child = startProgram(executable, ['upgrade', '--no-restart', file], {
      env: userEnvironment(),
      stdio: 'inherit',
    });
    await once(child, 'exit');
    return child.exitCode ?? 1;
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
}
