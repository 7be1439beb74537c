/** `scancel`: cancels jobs, or sends them a signal. */

import { parseSignal } from '../../apps/slurm/model/allocation.ts';
import { invalid, splitList } from '../../apps/slurm/model/values.ts';
import { errorText, toMusterError } from '../../lib/errors.ts';
import type { CliContext } from '../environment.ts';
import { loginName, type SlurmCommand } from './command.ts';
import { findJobs, type Job } from './jobs.ts';

const filters = ['user', 'me', 'name', 'jobname', 'state', 'partition', 'account', 'nodelist'];

export const scancel: SlurmCommand = {
  options: `user/u= me name/n= jobname= state/t= partition/p= account/A= nodelist/w= clusters/M= signal/s= batch/b
    full/f quiet/Q`,
  operands: '[ID[_INDEX]...]',
  async run(cli, options, operands, context) {
    const ids = operands.flatMap(splitList);
    if (ids.length === 0 && (operands.length > 0 || !filters.some((name) => name in options)))
      throw invalid('No job identification provided');
    // An unset variable in a script must not widen the selection.
    const empty = filters.find((name) => name !== 'me' && options[name] === '');
    if (empty) throw invalid(`the value of --${empty} is empty`);
    const signal = parseSignal(options['signal'] ?? 'KILL');
    // Without an id or a user, even an operator cancels only their own jobs.
    const {
      state,
      jobname,
      name = jobname,
      user = ids.length > 0 ? undefined : loginName(cli),
    } = options;
    const jobs = await findJobs(
      cli,
      { ...options, name, user, states: state, jobs: ids.join() || undefined },
      { active: true },
    );
    if (signal !== 'KILL' && signal !== '9')
      return await signalJobs(
        context,
        jobs,
        signal,
        ['full', 'batch'].find((one) => one in options) ?? 'steps',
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
        await cli.note(
          `scancel: error: Kill job error on job id ${id}: ${errorText(toMusterError(error))}`,
        );
        exitCode = 1;
      }
    }
    return exitCode;
  },
};

async function signalJobs(
  context: CliContext,
  jobs: readonly Job[],
  signal: string,
  target: string,
): Promise<number> {
  const { runCommandLine } = await import('../command-line.ts');
  const command = ['/bin/sh', '/tmp/.slurm/signal.sh', signal, target, '0'];
  let exitCode = 0;
  for (const { state, task_id: id } of jobs) {
    if (state === 'PENDING' || id === null) continue;
    if ((await runCommandLine(['exec', '--no-stdin', id, '--', ...command], context)) !== 0)
      exitCode = 1;
  }
  const pending = jobs.find(({ state }) => state === 'PENDING');
  if (pending)
    throw invalid(
      `job ${pending.id} is pending, and cannot receive a signal`,
      'add --state=RUNNING',
    );
  return exitCode;
}
