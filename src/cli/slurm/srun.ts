/** `srun` outside a job: submits a job that runs srun.sh, and follows it like `muster run`. */

import { basename } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { allocationOf } from '../../apps/slurm/model/allocation.ts';
import { invalid } from '../../apps/slurm/model/values.ts';
import type { Cli } from '../cli.ts';
import { sendStdin, stdinSource, TaskFollower } from '../tasks/follow-task.ts';
import { endNotice, signalExitCode, taskExitCode } from '../tasks/notices.ts';
import { stayAttachedToTask } from '../terminals/actions.ts';
import { type SlurmCommand, usage } from './command.ts';
import { findJobs } from './jobs.ts';
import { fitToCluster, jobVariablesHelp, submit } from './submit.ts';

const pollMs = 250;

/** The ranks of a job get their tasks only when its dependencies have ended. */
async function firstRankOf(cli: Cli, id: number): Promise<string> {
  for (;;) {
    const [job] = await findJobs(cli, { jobs: String(id) });
    if (job?.task_id) return job.task_id;
    if (job?.state !== 'PENDING') throw invalid(`job ${id} was cancelled`);
    await delay(pollMs);
  }
}

export const srun: SlurmCommand = {
  operands: 'COMMAND [ARGUMENT...]',
  epilogue: jobVariablesHelp,
  async run(cli, requested, command) {
    const [program] = command;
    if (program === undefined) throw invalid('No command given to execute.');
    const options = await fitToCluster(cli, requested);
    const isTerminal = 'pty' in options;
    if (isTerminal && !process.stdin.isTTY) throw invalid('--pty requires stdin to be a terminal');
    if ('jobid' in options)
      throw invalid(
        'Muster cannot add a step to a running job',
        'use muster exec with the task that scontrol show job prints',
      );
    const { nodes } = usage(() => allocationOf(options, Date.now()));
    const hasStdin = !isTerminal && !nodes && !('input' in options) && stdinSource() !== 'other';
    if (nodes && !('input' in options) && stdinSource() !== 'other')
      await cli.note('srun: warning: a job on several nodes does not read stdin; use --input');
    const stepOptions = ['input', 'output', 'error', 'label', 'kill-on-bad-exit', 'mpi']
      .filter((name) => name in options)
      .map((name) => (options[name] ? `--${name}=${options[name]}` : `--${name}`));
    const client = await cli.client();
    const follower = new TaskFollower(
      cli,
      client,
      isTerminal ? (id, signal) => stayAttachedToTask(cli, id, signal) : undefined,
    );
    follower.explainsWaiting = !('quiet' in options);
    const job = await submit(cli, 'srun', options, {
      name: basename(program),
      script: '#!/usr/bin/env bash\nexec srun --overlap "$@"\n',
      args: [...stepOptions, ...(isTerminal ? ['--ntasks=1'] : []), '--', ...command],
      variables: { MUSTER_SLURM_COMMAND: program, MUSTER_SLURM_REQUEUE: '0' },
      fields: { ...(isTerminal && { terminal: true }), ...(hasStdin && { stdin: 'stream' }) },
    });
    const id = nodes ? await firstRankOf(cli, job.id) : job.work_id;
    const end = await follower.untilEnd(
      id,
      hasStdin ? sendStdin(client, id, process.stdin) : undefined,
    );
    if (typeof end === 'string') return signalExitCode(end === 'left' ? 'SIGINT' : 'SIGPIPE');
    const notice = endNotice(end);
    if (notice) await cli.note(notice);
    return taskExitCode(end);
  },
};
