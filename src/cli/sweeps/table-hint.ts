/** The line with which a batch names its table, if its items have printed figures. */

import type { JobArrayView } from '../../core/tasks/arrays/api.ts';
import { shellWords } from '../../lib/command-text.ts';
import { commandName } from '../cli.ts';

/** For these figures, the best run has the smallest value. */
const lowerIsBetter = /loss|err|(^|[._])(r?mse|mae|time)$/i;

/** @param figure A task has chosen this name, so only a plain one is repeated. */
export function tableHint({ id, name }: JobArrayView, figure: string): string {
  const order = lowerIsBetter.test(figure) ? figure : `-${figure}`;
  const flags = /^\w[\w./]*$/.test(figure) ? ['--sort', order] : ['--table'];
  return `muster: to compare the runs: ${commandName()} show ${shellWords([name ?? id, ...flags])}`;
}
