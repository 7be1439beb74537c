/** The flags of `muster show` that select the table of a job array. */

import { MusterError } from '../../lib/errors.ts';
import type { MusterCommand } from '../command.ts';

export interface TableOptions {
  readonly table?: boolean;
  readonly sort?: string;
  readonly filter?: readonly string[];
}

export function withTableFlags(command: MusterCommand): MusterCommand {
  return command
    .option('--table', 'list the items of a job array, with their values, figures and usage')
    .option('--sort <column>', 'sort that table by a column; -COLUMN puts the largest first')
    .repeated('--filter <condition>', "list only the matching rows, such as 'auc>0.8'");
}

export const wantsTable = ({ table, sort, filter = [] }: TableOptions): boolean =>
  table === true || sort !== undefined || filter.length > 0;

export function hasNoTable(name: string): MusterError {
  return new MusterError('INVALID_ARGUMENT', '--table, --sort and --filter require a job array', {
    details: `${name} is not one`,
    suggestion: 'list the job arrays with: muster arrays list',
  });
}
