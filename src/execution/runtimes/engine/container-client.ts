/** Runs the detached `docker` or `podman` client process that copies a container's output. */

import type { ChildProcess } from 'node:child_process';
import { closeSync, constants } from 'node:fs';
import { Directory } from '../../../lib/linux/directory.ts';
import { type ProcessIdentity, readProcessStat } from '../../../lib/system/process-table.ts';
import { logBytes, openLog } from '../../exec-driver/output/oldest-output.ts';
import type { Engine } from './engine.ts';

const statusFile = 'client-status';
const statusBytesMax = 16;
/**
 * Shell script that runs the engine client and writes its exit status to `statusFile`. That status
 * is either the container's or the client's own error code.
 */
const script = `directory=$1; shift; "$@"; echo $? >"$directory/${statusFile}"`;

/**
 * Starts an engine client that copies a container's output into the attempt directory. The client
 * outlives this process.
 *
 * @param args Client arguments, without the container name.
 */
export function startClient(
  engine: Engine,
  { directory, name, bootId }: { directory: string; name: string; bootId: string },
  args: readonly string[],
  hasStdin: boolean,
): { readonly identity: ProcessIdentity; readonly child: ChildProcess } {
  using attempt = Directory.open(directory);
  const outputs = [openLog(attempt, 'stdout'), openLog(attempt, 'stderr')];
  const stdio = [hasStdin ? 'pipe' : 'ignore', ...outputs] as const;
  const child = engine.detachShell(script, [directory, engine.program, ...args, name], stdio);
  for (const output of outputs) closeSync(output);
  const { pid = 0, stdin } = child;
  stdin?.on('error', () => undefined);
  return { identity: { pid, startTicks: readProcessStat(pid)?.startTicks ?? 0, bootId }, child };
}

/** Completes the last line of both logs, and appends a `gapLine` to stderr. */
export async function markGap(directory: string, line: string): Promise<void> {
  using attempt = Directory.open(directory);
  for (const stream of ['stdout', 'stderr'] as const) {
    await using log = await attempt.openFile(stream, constants.O_RDWR | constants.O_APPEND);
    const last = Buffer.from('\n');
    await log.read(last, 0, 1, Math.max(0, logBytes(attempt, stream) - 1));
    if (String(last) !== '\n') await log.appendFile('\n');
    if (stream === 'stderr') await log.appendFile(line);
  }
}

/**
 * Reads the client's exit status, which normally equals the container's. If the engine was
 * unavailable or shut down, the client missed the container's exit, and the status is different or
 * undefined.
 */
export async function readClientStatus(directory: string): Promise<number | undefined> {
  using attempt = Directory.find(directory);
  const text = String((await attempt?.read(statusFile, statusBytesMax))?.bytes ?? '');
  return text === '' ? undefined : Number(text);
}
