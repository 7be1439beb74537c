/** Runs the detached `docker` or `podman` client process that copies a container's output. */
import type { ChildProcess } from 'node:child_process';
import { closeSync, openSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { type ProcessIdentity, readProcessStat } from '../../lib/system/process-table.ts';
import type { Engine } from './engine.ts';

const statusFile = 'client-status';
/**
 * Records the client's exit status, which is either the container's status or the client's own
 * error code.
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
): { readonly identity: ProcessIdentity; readonly stdin: ChildProcess['stdin'] } {
  const outputs = ['stdout', 'stderr'].map((stream) =>
    openSync(join(directory, stream), 'a', 0o600),
  );
  const stdio = [hasStdin ? 'pipe' : 'ignore', ...outputs] as const;
  const { pid = 0, stdin } = engine.detachShell(
    script,
    [directory, engine.program, ...args, name],
    stdio,
  );
  for (const output of outputs) closeSync(output);
  stdin?.on('error', () => undefined);
  return { identity: { pid, startTicks: readProcessStat(pid)?.startTicks ?? 0, bootId }, stdin };
}

/**
 * Reads the client's exit status, which normally equals the container's. If the engine was
 * unavailable or shut down, the client missed the container's exit, and the status is different or
 * undefined.
 */
export async function readClientStatus(directory: string): Promise<number | undefined> {
  const text = await readFile(join(directory, statusFile), 'utf8').catch(() => '');
  return text === '' ? undefined : Number(text);
}
