/** The interface of Slurm's commands, and the names that they share. */
import { userInfo } from 'node:os';
import type { Options } from '../../apps/slurm/model/options.ts';
import type { Cli } from '../cli.ts';
import type { CliContext } from '../environment.ts';

export interface SlurmCommand {
  /** See `declaredOptions`. */
  readonly options: string;
  /** The operands in the usage line. Absent if the command has none. */
  readonly operands?: string;
  /** Text that follows the options in `--help`. */
  readonly epilogue?: string;
  run(
    cli: Cli,
    options: Options,
    operands: readonly string[],
    context: CliContext,
  ): Promise<number | void>;
}

/** The release whose behaviour the commands follow. Workflow tools parse it. */
export const slurmVersion = '22.05.8';
export const defaultAccount = 'muster';

/** An error in the options, for which `sbatch` and `srun` have their own exit code. */
export class UsageError extends Error {}

export function usage<T>(parse: () => T): T {
  try {
    return parse();
  } catch (cause) {
    throw new UsageError('invalid options', { cause });
  }
}

export const loginName = ({ env }: Cli): string =>
  env['USER'] || env['LOGNAME'] || userInfo().username;
