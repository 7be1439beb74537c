/** Definition and handler of `muster usage`. */

import type { InputOf } from '../../client/api.ts';
import { groupings, type UsageReportView } from '../../core/tasks/usage/api.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import { formatSize } from '../../lib/size.ts';
import type { Cli } from '../cli.ts';
import { leaf, type MusterCommand, type Run } from '../command.ts';
import { viewOf } from '../render/column.ts';

/** Defines `usage`. */
export function define(program: MusterCommand, run: Run): void {
  leaf(program, 'usage', 'report CPU-hours, GPU-hours and energy', [
    ['muster usage', 'by account, for the last 30 days'],
    ['muster usage --by node --account user:ann', 'where one user’s work ran'],
    ['muster usage --by day --days 7 --format csv', 'for a spreadsheet'],
  ])
    .choice('--by <grouping>', 'how to group the rows (default: account)', groupings)
    .number('--days <n>', 'number of days, including today (default: 30)', {
      min: 1,
      max: taskLimits.usageDaysMax,
    })
    .option('--account <name>', 'only this account')
    .option('--on, --node <name>', 'only this node')
    .remoteAction(run(() => Promise.resolve(showUsage)));
}

const amount = (title: string) =>
  ({ title, as: (value: number) => value.toFixed(value < 10 ? 3 : 1), align: 'right' }) as const;

async function showUsage(
  cli: Cli,
  _: readonly string[],
  options: InputOf<'GET /usage'>,
): Promise<void> {
  const { by, days, account, node } = options;
  const report = await cli.request('GET /usage', { by, days, account, node });
  if (cli.format === 'json' && !cli.quiet) return await cli.writeJson(report);
  const view = viewOf<UsageReportView['rows'][number]>('name', {
    name: { title: report.by, none: '(no task)' },
    cpu_hours: amount('CPU-hours reserved'),
    cpu_used_hours: amount('CPU-hours used'),
    gpu_hours: amount('GPU-hours'),
    energy_kwh: amount('kWh'),
    gpu_used_hours: amount('GPU-hours used'),
    gpu_memory_peak_bytes: { title: 'GPU memory peak', as: formatSize, align: 'right' },
  });
  const hasGpus = cli.format !== 'table' || report.rows.some((row) => row.gpu_hours > 0);
  const columns = view.columns.filter(({ key }) => hasGpus || !/^gpu_(used|memory)/.test(key));
  const filters = [
    account && ` by the account "${account}"`,
    node && ` on the node "${node}"`,
  ].join('');
  const hint = filters && '; to list the names, run muster usage or muster usage --by node';
  await cli.showList(
    { ...view, columns },
    report.rows,
    `no usage${filters} since ${report.since}${hint}`,
  );
}
