/** Runs the pre-backup command in an attempt. */
import { randomUUID } from 'node:crypto';
import { driverLimits } from '../../domain/runtimes/limits.ts';
import { MusterError } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { unlessAborted } from '../../lib/unless-aborted.ts';
import type { WorkerDriver } from '../ports.ts';
import killScript from './kill-command.sh' with { type: 'text' };
import type { VolumeJob } from './model/jobs.ts';

const killMsMax = 30_000;
/** A cancellation can arrive while the command is still starting. */
const killsMax = 10;
const killRetryMs = 1000;

/** The command is killed from inside the attempt, because it would outlive the client of an engine. */
export async function runPreCommand(
  { driver, clock }: { readonly driver: Pick<WorkerDriver, 'check'>; readonly clock: Clock },
  { task_id: taskId, attempt, command }: Extract<VolumeJob, { action: 'exec' }>,
  signal: AbortSignal,
): Promise<void> {
  const key = { taskId, attempt };
  const id = randomUUID();
  const named = ['sh', '-c', 'sh -c "$1"; exit', `pre-backup-${id}`, command];
  // A check never rejects.
  const ended = driver.check(key, named, driverLimits.preBackupCommandMsMax);
  const details = await unlessAborted(ended, signal).catch(() => 'it was cancelled');
  if (details === null) return;
  for (let count = 0; count < killsMax; count++) {
    await driver.check(key, ['sh', '-c', killScript, 'sh', id], killMsMax);
    const later = new Promise<void>((resolve) => clock.after(killRetryMs, resolve));
    if ((await Promise.race([ended, later])) !== undefined) break;
  }
  throw new MusterError('CONFLICT', 'the pre-backup command failed', { details });
}
