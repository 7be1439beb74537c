import type { ChildProcess } from 'node:child_process';
import { closeSync, openSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { type ProcessIdentity, readProcessStat } from '../../lib/system/process-table.ts';
import type { Engine } from './engine.ts';

const statusFile = 'client-status';
/** An engine's program ends with the status of its container, or with one of its own. */
const script = `folder=$1; shift; "$@"; echo $? >"$folder/${statusFile}"`;

/**
 * Starts the program of an engine that copies the output of a container into the folder of its attempt. It
 * goes on without this process.
 *
 * @param args what it is told, without the container's name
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
 * How it has heard that the container ended: an exit status. When its engine was away or ended, it has heard
 * nothing of that, and has another status, or none.
 */
export async function statusHeard(directory: string): Promise<number | undefined> {
  const text = await readFile(join(directory, statusFile), 'utf8').catch(() => '');
  return text === '' ? undefined : Number(text);
}
