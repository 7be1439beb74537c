/** The `Cli` of Slurm's commands. Inside a job, it uses the job's token instead of any login. */
import { readFileSync } from 'node:fs';
import { jobDirectory } from '../../apps/slurm/model/job.ts';
import { connectAsAttempt } from '../../client/attempt-client.ts';
import type { MusterClient } from '../../client/muster-client.ts';
import { MusterError } from '../../lib/errors.ts';
import { Cli } from '../cli.ts';
import { isInJob } from './command.ts';

export class SlurmCli extends Cli {
  #ofJob: MusterClient | undefined;

  override async client(): Promise<MusterClient> {
    if (!isInJob(this)) return await super.client();
    this.#ofJob ??= connectAsJob();
    return this.#ofJob;
  }

  override async close(): Promise<void> {
    await this.#ofJob?.close();
    await super.close();
  }
}

function connectAsJob(): MusterClient {
  const text = readFileSync(`${jobDirectory}/api.json`, 'utf8');
  if (text === '')
    throw new MusterError('UNAUTHENTICATED', 'a job on a lent machine has no credentials', {
      suggestion: 'keep the job off this machine with --exclude',
    });
  return connectAsAttempt(text);
}
