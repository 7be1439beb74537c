/** The interface of Slurm's commands, and the names that they share. */
import { userInfo } from 'node:os';
import type { Options } from '../../apps/slurm/model/options.ts';
import type { Cli } from '../cli.ts';

export interface SlurmCommand {
  /** The operands in the usage line. Absent if the command has none. */
  readonly operands?: string;
  /** Text that follows the options in `--help`. */
  readonly epilogue?: string;
  run(cli: Cli, options: Options, operands: readonly string[]): Promise<number | void>;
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

export const isInJob = ({ env }: Cli): boolean => env['MUSTER_SLURM_BIN'] !== undefined;

export async function warnOfIgnored(cli: Cli, program: string, options: readonly string[]) {
  if (options.length > 0)
    await cli.note(`${program}: warning: Muster ignores ${options.join(' ')}`);
}

export const loginName = ({ env }: Cli): string =>
  env['USER'] || env['LOGNAME'] || userInfo().username;
