/**
 * The part of a remote upgrade that needs the permissions of the machine's owner. On a node that was
 * started as root, it runs in the privileged process.
 */

import { once } from 'node:events';
import { accessSync, constants } from 'node:fs';
import { dirname } from 'node:path';
import { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { pipeline } from 'node:stream/promises';
import { MusterError } from '../../lib/errors.ts';
import { executableCopiesDirectory } from '../../lib/executable.ts';
import { portableSystem } from '../../lib/operating-system.ts';
import { isSingleExecutable, subprocessArguments } from '../../lib/subprocess.ts';
import { startProgram, userEnvironment } from '../../lib/system/programs.ts';
import { type Config, isEphemeral } from '../../platform/config/model/config.ts';

/** Read at startup, while the path still refers to the running file. */
export const installedPath = process.execPath;

/** Returns why this node cannot be upgraded remotely, or null. */
export function remoteUpgradeObstacle(config: Config): string | null {
  if (portableSystem !== null)
    return 'it runs Windows or macOS, where the executable must be replaced by hand';
  if (isEphemeral(config)) return 'it is an ephemeral worker';
  if (
    !isSingleExecutable(import.meta.url) ||
    installedPath.startsWith(`${executableCopiesDirectory}/`)
  )
    return 'it runs from a clone, an npm package or a private directory; run there: muster upgrade';
  try {
    accessSync(dirname(installedPath), constants.W_OK);
    return null;
  } catch {
    return `the user that started it cannot write to ${dirname(installedPath)}; run there: sudo muster upgrade`;
  }
}

/**
 * Runs a step of `src/daemon/upgrade/main.ts` with the executable that is installed now. Rejects
 * with the step's error output.
 */
export async function runUpgradeStep(
  args: readonly ['install' | 'restart', ...string[]],
  input: Readable = Readable.from([]),
): Promise<void> {
  const command = [...subprocessArguments('__upgrade', import.meta.url), ...args];
  // The step is detached, because `restart` ends the process that started it.
  const child = startProgram(installedPath, command, {
    env: userEnvironment(),
    stdio: ['pipe', 'ignore', 'pipe'],
    detached: true,
  });
  // If the input fails, the step receives a truncated file and rejects it.
  pipeline(input, child.stdin).catch(() => {});
  const [output] = await Promise.all([text(child.stderr), once(child, 'exit')]);
  if (child.exitCode === 0) return;
  throw new MusterError(
    'INVALID_ARGUMENT',
    output.trim().replaceAll(/\s+/g, ' ').slice(0, 2000) || 'the upgrade was interrupted',
  );
}
