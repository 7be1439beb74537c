/** `srun` outside a job: submits a job that runs srun.sh, and follows it like `muster run`. */
import { basename } from 'node:path';
import { invalid } from '../../apps/slurm/model/values.ts';
import { sendStdin, stdinSource, TaskFollower } from '../tasks/follow-task.ts';
import { endNotice, signalExitCode, taskExitCode } from '../tasks/notices.ts';
import { stayAttachedToTask } from '../terminals/actions.ts';
import type { SlurmCommand } from './command.ts';
import { jobOptions, jobVariablesHelp, submit } from './submit.ts';

export const srun: SlurmCommand = {
  options: `${jobOptions} pty label/l unbuffered/u kill-on-bad-exit/K`,
  operands: 'COMMAND [ARGUMENT...]',
  epilogue: jobVariablesHelp,
  async run(cli, options, command) {
    const [program] = command;
    if (program === undefined) throw invalid('No command given to execute.');
    const isTerminal = 'pty' in options;
    if (isTerminal && !process.stdin.isTTY) throw invalid('--pty requires stdin to be a terminal');
    if (isTerminal && Number(options['ntasks'] ?? options['ntasks-per-node']) > 1)
      throw invalid('--pty supports one task', 'request CPUs with --cpus-per-task');
    const hasStdin = !isTerminal && !('input' in options) && stdinSource() !== 'other';
    const stepOptions = ['input', 'output', 'error', 'label', 'kill-on-bad-exit']
      .filter((name) => name in options)
      .map((name) => (options[name] ? `--${name}=${options[name]}` : `--${name}`));
    const client = await cli.client();
    const follower = new TaskFollower(
      cli,
      client,
      isTerminal ? (id, signal) => stayAttachedToTask(cli, id, signal) : undefined,
    );
    const { work_id: id } = await submit(cli, 'srun', options, {
      name: basename(program),
      script: '#!/bin/sh\nexec srun --overlap "$@"\n',
      args: [...stepOptions, '--', ...command],
      variables: { MUSTER_SLURM_COMMAND: program, MUSTER_SLURM_REQUEUE: '0' },
      fields: { ...(isTerminal && { terminal: true }), ...(hasStdin && { stdin: 'stream' }) },
    });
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
