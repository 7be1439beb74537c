/** `scancel`: cancels jobs, or sends them a signal. */

import { parseSignal } from '../../apps/slurm/model/allocation.ts';
import { invalid, splitList } from '../../apps/slurm/model/values.ts';
import { errorText, toMusterError } from '../../lib/errors.ts';
import type { Cli } from '../cli.ts';
import { loginName, type SlurmCommand } from './command.ts';
import { findJobs, type Job } from './jobs.ts';

const filters = ['user', 'me', 'name', 'qos', 'state', 'partition', 'account', 'nodelist'];

export const scancel: SlurmCommand = {
  operands: '[ID[_INDEX]...]',
  async run(cli, options, operands) {
    const ids = operands.flatMap(splitList);
    if (ids.length === 0 && (operands.length > 0 || !filters.some((name) => name in options)))
      throw invalid('No job identification provided');
    // An unset variable in a script must not widen the selection.
    const empty = filters.find((name) => name !== 'me' && options[name] === '');
    if (empty) throw invalid(`the value of --${empty} is empty`);
    const signal = parseSignal(options['signal'] ?? 'KILL');
    // Without an id or a user, even an admin cancels only their own jobs.
    const { state, user = ids.length > 0 ? undefined : loginName(cli) } = options;
    const jobs = await findJobs(
      cli,
      { ...options, user, states: state, jobs: ids.join() || undefined },
      { active: true },
    );
    if (signal !== 'KILL' && signal !== '9')
      return await signalJobs(
        cli,
        jobs,
        signal,
        (['full', 'batch'] as const).find((one) => one in options) ?? 'steps',
      );
    let exitCode = 0;
    // Newest first, so that no dependent job starts in between.
    for (const [id, rows] of Map.groupBy(jobs.toReversed(), (job) =>
      String(job.array?.id ?? job.id),
    )) {
      const isWhole = !state && !('nodelist' in options) && (ids.length === 0 || ids.includes(id));
      const indexes = isWhole ? undefined : rows.flatMap(({ array }) => array?.index ?? []);
      try {
        await cli.request('POST /slurm/jobs/:id/cancel', { id, indexes });
      } catch (error) {
        exitCode = await reportFailure(cli, id, error);
      }
    }
    return exitCode;
  },
};

async function reportFailure(cli: Cli, id: number | string, error: unknown): Promise<number> {
  await cli.note(
    `scancel: error: Kill job error on job id ${id}: ${errorText(toMusterError(error))}`,
  );
  return 1;
}

async function signalJobs(
  cli: Cli,
  jobs: readonly Job[],
  signal: string,
  target: 'full' | 'batch' | 'steps',
): Promise<number> {
  let exitCode = 0;
  for (const { id } of jobs.filter(({ state }) => state !== 'PENDING')) {
    try {
      await cli.request('POST /slurm/jobs/:id/signal', { id: String(id), signal, target });
    } catch (error) {
      exitCode = await reportFailure(cli, id, error);
    }
  }
  const pending = jobs.find(({ state }) => state === 'PENDING');
  if (pending)
    throw invalid(
      `job ${pending.id} is pending, and cannot receive a signal`,
      'add --state=RUNNING',
    );
  return exitCode;
}
