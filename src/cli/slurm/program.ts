/** Runs one of Slurm's commands. It bypasses Muster's command tree, because workflow tools start it often. */

import { declaredOptions, parseOptions } from '../../apps/slurm/model/options.ts';
import { invalid } from '../../apps/slurm/model/values.ts';
import { errorText, toMusterError } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
import { Cli } from '../cli.ts';
import { currentProcessContext } from '../environment.ts';
import { OutputClosed } from '../output.ts';
import { type SlurmCommand, slurmVersion, UsageError, usage } from './command.ts';

const commands = new Map<string, () => Promise<SlurmCommand>>([
  ['sbatch', async () => (await import('./sbatch.ts')).sbatch],
  ['srun', async () => (await import('./srun.ts')).srun],
  ['squeue', async () => (await import('./squeue.ts')).squeue],
  ['sacct', async () => (await import('./sacct.ts')).sacct],
  ['sacctmgr', async () => (await import('./sacct.ts')).sacctmgr],
  ['scancel', async () => (await import('./scancel.ts')).scancel],
  ['sinfo', async () => (await import('./sinfo.ts')).sinfo],
  ['scontrol', async () => (await import('./scontrol.ts')).scontrol],
]);

/** The end of the scheduler's suggestions, which names an option that only `muster run` has. */
const queueAdvice = /[;,] or [^;,]*--queue-if-unsatisfiable.*/;

/** Resolves with the exit code. */
export async function main([name = '', ...args]: readonly string[]): Promise<number> {
  const context = currentProcessContext(null);
  const cli = new Cli(context, { format: 'table', quiet: false, color: false });
  const submits = name === 'sbatch' || name === 'srun';
  try {
    const command = await commands.get(name)?.();
    if (!command) throw invalid('Muster does not provide this command');
    const { options, operands } = usage(() =>
      parseOptions(`${command.options} help/h usage version/V`, args, submits),
    );
    if ('help' in options || 'usage' in options) await cli.out.write(helpOf(name, command));
    else if ('version' in options) await cli.out.write(`slurm ${slurmVersion}\n`);
    else if (!command.operands && operands.length > 0)
      throw invalid(`Unrecognized option: ${operands[0]}`);
    else if (!/^(all|muster)$/.test(options['clusters'] ?? 'all'))
      throw invalid('the only cluster is named muster');
    else return (await command.run(cli, options, operands, context)) ?? 0;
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

function helpOf(name: string, { options, operands = '', epilogue }: SlurmCommand): string {
  const lines = declaredOptions(options).map(
    ({ long, short, kind }) =>
      `  ${short ? `-${short},` : '   '} --${long}${kind ? '=VALUE' : ''}\n`,
  );
  return `Usage: ${name} [OPTIONS] ${operands}\n\nThis is Muster's ${name}. It supports these options of Slurm, and rejects all others:\n\n${lines.join('')}${epilogue ? `\n${epilogue}` : ''}`;
}
