/** Starts the shell scripts that hold NFS servers and mounts. They outlive the privileged process. */
import { once } from 'node:events';
import { MusterError } from '../../../lib/errors.ts';
import {
  type ProcessIdentity,
  readBootId,
  readProcessStat,
  sendSignal,
} from '../../../lib/system/process-table.ts';
import { helperEnvironment, startProgram } from '../../../lib/system/programs.ts';

/** The limit for each step that depends on the kernel's NFS code or on another node. */
export const stepMsMax = 30_000;

/**
 * Resolves with the process whose pid the script prints when it is ready. The script must write nothing
 * afterwards. Rejects with UNAVAILABLE and the message `failure`.
 */
export async function startScript(
  failure: string,
  [program = '', ...args]: readonly string[],
  variables: Readonly<Record<string, string>>,
  cwd = '/',
): Promise<ProcessIdentity> {
  const bootId = await readBootId();
  const env = { ...helperEnvironment, ...variables };
  const child = startProgram(program, args, { cwd, env, detached: true });
  let errors = '';
  child.stderr.on('data', (chunk) => (errors = `${errors}${String(chunk)}`.slice(0, 500)));
  const pid = await Promise.race([
    once(child.stdout, 'data', { signal: AbortSignal.timeout(stepMsMax) }).then(Number),
    once(child, 'close').then(() => 0),
  ]).catch(() => 0);
  for (const stream of [child.stdin, child.stdout, child.stderr]) stream.destroy();
  child.unref();
  const startTicks = pid > 0 ? readProcessStat(pid)?.startTicks : undefined;
  if (startTicks !== undefined) return { pid, startTicks, bootId };
  if (child.pid !== undefined) sendSignal(-child.pid, 'SIGTERM');
  throw new MusterError('UNAVAILABLE', failure, {
    details: errors.trim() || `it was not ready within ${stepMsMax / 1000} seconds`,
  });
}
