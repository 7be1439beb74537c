/** Runs one of Slurm's commands. It bypasses Muster's command tree, because workflow tools start it often. */

import { type CommandName, optionTables } from '../../apps/slurm/model/manual.ts';
import { declaredOptions, parseOptions, reviewOptions } from '../../apps/slurm/model/options.ts';
import { invalid } from '../../apps/slurm/model/values.ts';
import { errorText, toMusterError } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
import { currentProcessContext } from '../environment.ts';
import { OutputClosed } from '../output.ts';
import {
  isInJob,
  type SlurmCommand,
  slurmVersion,
  UsageError,
  usage,
  warnOfIgnored,
} from './command.ts';
import { SlurmCli } from './slurm-cli.ts';

const commands: Readonly<Record<CommandName, () => Promise<SlurmCommand>>> = {
  sbatch: async () => (await import('./sbatch.ts')).sbatch,
  srun: async () => (await import('./srun.ts')).srun,
  squeue: async () => (await import('./squeue.ts')).squeue,
  sacct: async () => (await import('./sacct.ts')).sacct,
  sacctmgr: async () => (await import('./sacct.ts')).sacctmgr,
  scancel: async () => (await import('./scancel.ts')).scancel,
  sinfo: async () => (await import('./sinfo.ts')).sinfo,
  scontrol: async () => (await import('./scontrol.ts')).scontrol,
};
const isCommand = (name: string): name is CommandName => Object.hasOwn(commands, name);

/** The end of the scheduler's suggestions, which names an option that only `muster run` has. */
const queueAdvice = /[;,] or [^;,]*--queue-if-unsatisfiable.*/;

/** Resolves with the exit code. */
export async function main([name = '', ...args]: readonly string[]): Promise<number> {
  const context = currentProcessContext(null);
  const cli = new SlurmCli(context, { format: 'table', quiet: false, color: false });
  const submits = name === 'sbatch' || name === 'srun';
  try {
    if (name === 'step') return await (await import('./steps.ts')).runStepCommand(cli, args);
    if (!isCommand(name)) throw invalid('Muster does not provide this command');
    const command = await commands[name]();
    const { options, operands } = usage(() => parseOptions(optionTables[name], args, submits));
    // `submit` reviews the options of a job together with its directives.
    if (!submits) await warnOfIgnored(cli, name, reviewOptions(optionTables[name], options));
    if ('help' in options || 'usage' in options) await cli.out.write(helpOf(name, command));
    else if ('version' in options) await cli.out.write(`slurm ${slurmVersion}\n`);
    else if (!command.operands && operands.length > 0)
      throw invalid(`Unrecognized option: ${operands[0]}`);
    else if (!submits && !/^(all|muster)$/.test(options['clusters'] ?? 'all'))
      throw invalid('the only cluster is named muster');
    else if (name === 'srun' && isInJob(cli)) startStep(cli, args);
    else return (await command.run(cli, options, operands)) ?? 0;
    return 0;
  } catch (error) {
    if (error instanceof OutputClosed && !error.failure) return 0;
    const known = toMusterError(error instanceof UsageError ? error.cause : error);
    const lines = [errorText(known), known.suggestion?.replace(queueAdvice, '') ?? []]
      .flat()
      .flatMap((text) => text.split('\n'));
    await cli.err
      .write(lines.map((line) => `${name}: error: ${printable(line)}\n`).join(''))
      .catch(() => {});
    return submits && error instanceof UsageError ? 255 : 1;
  } finally {
    await cli.close();
  }
}

/** Replaces this process with the job's own `srun`, so that `muster srun` submits no second job. */
function startStep({ env }: SlurmCli, args: readonly string[]): never {
  if (process.execve === undefined) throw new Error('the runtime has no execve');
  const program = `${env['MUSTER_SLURM_BIN']}/srun`;
  return process.execve(program, [program, ...args], { ...env });
}

function helpOf(name: CommandName, { operands = '', epilogue }: SlurmCommand): string {
  const titles = { applied: 'Applied', ignored: 'Ignored with a warning', refused: 'Refused' };
  const groups = Map.groupBy(declaredOptions(optionTables[name]), ({ treatment }) => treatment);
  const sections = [...groups].map(([treatment, options]) => {
    const lines = options.map(({ long, short, kind }) => {
      const value = kind === '?' ? '[=VALUE]' : '=VALUE';
      return `  ${short ? `-${short},` : '   '} --${long}${kind ? value : ''}\n`;
    });
    return `${titles[treatment]}:\n${lines.join('')}`;
  });
  const header = `Usage: ${name} [OPTIONS] ${operands}\n\nThis is Muster's ${name}. Slurm's manual describes the options.\n`;
  return [header, ...sections, epilogue ?? []].flat().join('\n');
}
