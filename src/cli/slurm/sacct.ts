/** `sacct`, which lists the history of jobs, and the queries of `sacctmgr`. */

import type { Options } from '../../apps/slurm/model/options.ts';
import { invalid, parseMoment, splitList } from '../../apps/slurm/model/values.ts';
import { printable } from '../../lib/printable.ts';
import { defaultAccount, loginName, type SlurmCommand } from './command.ts';
import { duration, localTime, size } from './format.ts';
import {
  collapseArrays,
  elapsedMs,
  exitOf,
  findJobs,
  idOf,
  type Job,
  partitionOf,
  qosOf,
} from './jobs.ts';

/** A negative width aligns to the left. An abbreviation selects the first field that it matches. */
type Field<Item> = readonly [
  title: string,
  width: number,
  value: (row: Item) => string | number | undefined,
];

/** A job, or with `step` the one step that holds all of its usage. */
type Row = Job & { readonly step?: 'batch' | '0'; readonly unit?: string | undefined };

const ofJob = (value: Field<Row>[2]) => (row: Row) => (row.step ? '' : value(row));
const stepSuffix = ({ step }: Row) => (step ? `.${step}` : '');
const seconds = (row: Row) => Math.floor(elapsedMs(row) / 1000);

function resourcesOf({ cpus, gpus, nodes, unit, memory_bytes: memory }: Row): string {
  return [
    `cpu=${cpus}`,
    gpus && `gres/gpu=${gpus * nodes}`,
    memory && `mem=${size(memory * nodes, unit)}`,
    `node=${nodes}`,
  ]
    .filter(Boolean)
    .join();
}

function stateOf(row: Row): string {
  if (row.state === 'COMPLETING') return 'CANCELLED';
  if (!row.step || !['FAILED', 'TIMEOUT', 'CANCELLED'].includes(row.state)) return row.state;
  const [code, signal] = exitOf(row);
  if (signal > 0) return 'CANCELLED';
  return code > 0 ? 'FAILED' : 'COMPLETED';
}

function cpuTime({ cpu_ms: ms }: Row): string {
  return ms && ms < 3_600_000 ? new Date(ms).toISOString().slice(14, 23) : duration(ms ?? 0);
}

/** These are empty, as in a Slurm cluster that does not gather them. */
const unmeasured =
  `AveCPU AveCPUFreq AveDiskRead AveDiskWrite AvePages AveRSS AveVMSize ConsumedEnergy MaxDiskRead
  MaxDiskWrite MaxPages MaxRSSNode MaxRSSTask MaxVMSize MaxVMSizeNode MinCPU Reservation SystemCPU UserCPU`.split(
    /\s+/,
  );

const fields: readonly Field<Row>[] = [
  ['Account', 10, (row) => row.details['account']],
  ['AllocCPUS', 10, (row) => row.cpus],
  ['AllocNodes', 10, (row) => (row.started_at === null ? 0 : row.nodes)],
  ['AllocTRES', 10, (row) => (row.started_at ? resourcesOf(row) : '')],
  ['Cluster', 10, () => 'muster'],
  ['Comment', 14, ofJob((row) => row.details['comment'])],
  ['CPUTime', 10, (row) => duration(seconds(row) * row.cpus * 1000)],
  ['CPUTimeRAW', 10, (row) => seconds(row) * row.cpus],
  ['Elapsed', 10, (row) => duration(elapsedMs(row))],
  ['ElapsedRaw', 10, seconds],
  ['End', 19, (row) => localTime(row.ended_at, 'Unknown')],
  [
    'ExitCode',
    8,
    (row) =>
      !row.step && ['CANCELLED', 'TIMEOUT'].includes(row.state) ? '0:0' : exitOf(row).join(':'),
  ],
  ['JobID', -12, (row) => idOf(row) + stepSuffix(row)],
  ['JobIDRaw', -12, (row) => row.id + stepSuffix(row)],
  ['JobName', 10, (row) => (row.step === 'batch' ? 'batch' : row.name)],
  [
    'MaxRSS',
    10,
    (row) =>
      row.step && row.memory_peak_bytes ? size(row.memory_peak_bytes, row.unit ?? 'K') : '',
  ],
  ['NCPUS', 10, (row) => row.cpus],
  ['NNodes', 8, (row) => row.nodes],
  ['NodeList', 15, (row) => row.node ?? 'None assigned'],
  [
    'NTasks',
    8,
    (row) => row.step && (row.step === 'batch' ? 1 : (row.details['tasks'] ?? row.nodes)),
  ],
  ['Partition', 10, ofJob(partitionOf)],
  ['QOS', 10, ofJob(qosOf)],
  ['Reason', 22, ofJob((row) => (row.state === 'PENDING' ? row.reason : 'None'))],
  ['ReqCPUS', 8, (row) => row.cpus],
  ['ReqMem', 10, ofJob((row) => size((row.memory_bytes ?? 0) * row.nodes, row.unit))],
  ['ReqTRES', 10, ofJob(resourcesOf)],
  ['Restarts', 8, ofJob((row) => row.restarts)],
  ['Start', 19, (row) => localTime(row.started_at, row.state === 'PENDING' ? 'Unknown' : 'None')],
  ['State', 10, stateOf],
  ['Submit', 19, (row) => localTime(row.step ? row.started_at : row.created_at, '')],
  ['Timelimit', 10, ofJob((row) => duration(row.timeout_ms))],
  ['TotalCPU', 10, cpuTime],
  ['User', 9, ofJob((row) => row.user)],
  ['WorkDir', 20, ofJob((row) => row.details['directory'])],
  ...unmeasured.map((title): Field<Row> => [title, 10, () => '']),
];

function table<Item>(
  known: readonly Field<Item>[],
  format: string,
  rows: readonly Item[],
  options: Options,
): string {
  const columns = splitList(format).map((part): Field<Item> => {
    const [name = '', width] = part.trim().split(/%(-?\d{1,4})$/);
    const field = known.find(([title]) => title.toLowerCase().startsWith(name.toLowerCase()));
    if (!field)
      throw invalid(
        `Invalid field requested: "${name}"`,
        `Muster supports: ${known.map(([title]) => title).join(' ')}`,
      );
    return [field[0], Number(width) || field[1], field[2]];
  });
  const { delimiter = '|' } = options;
  const isParsable = 'parsable' in options || 'parsable2' in options;
  const line = (valueOf: (field: Field<Item>) => string, ellipsis = '') => {
    if (isParsable)
      return `${columns.map(valueOf).join(delimiter)}${'parsable2' in options ? '' : delimiter}\n`;
    const cells = columns.map((field) => {
      const value = valueOf(field);
      const width = Math.abs(field[1]);
      const text =
        value.length > width ? value.slice(0, width - ellipsis.length) + ellipsis : value;
      return field[1] < 0 ? text.padEnd(width) : text.padStart(width);
    });
    return `${cells.join(' ')} \n`;
  };
  const header =
    line(([title]) => title) + (isParsable ? '' : line(([, width]) => '-'.repeat(Math.abs(width))));
  const body = rows.map((row) => line(([, , value]) => printable(String(value(row) ?? '')), '+'));
  return ('noheader' in options ? '' : header) + body.join('');
}

const longFormat =
  'JobID,JobIDRaw,JobName,Partition,MaxRSS,NTasks,AllocCPUS,Elapsed,State,ExitCode,ReqMem,AllocTRES';
const defaultFormat = 'JobID,JobName,Partition,Account,AllocCPUS,State,ExitCode';

export const sacct: SlurmCommand = {
  async run(cli, options) {
    if ('helpformat' in options)
      return await cli.out.write(fields.map(([title]) => `${title}\n`).join(''));
    const { jobs: ids, state, accounts, endtime } = options;
    const timeOf = (text: string) => new Date(parseMoment(text, Date.now())).toISOString();
    const start =
      options['starttime'] ?? (ids === undefined ? (state ? 'now' : 'today') : undefined);
    const end = endtime && timeOf(endtime);
    const user = options['user'] ?? ('allusers' in options || ids ? undefined : loginName(cli));
    const found = await findJobs(
      cli,
      { ...options, user, states: state, account: accounts },
      start ? { ended_since: timeOf(start) } : {},
    );
    const unit = options['units']?.toUpperCase();
    if (!/^[KMGTP]$/.test(unit ?? 'K')) throw invalid(`Invalid --units specification: ${unit}`);
    const jobs = found.filter((job) => !end || job.created_at <= end);
    const rows = ('array' in options ? jobs : collapseArrays(jobs)).flatMap((job): Row[] => {
      const step = job.details['command'] && !job.details['output'] ? '0' : 'batch';
      return 'allocations' in options || job.started_at === null ? [job] : [job, { ...job, step }];
    });
    const requested = [
      'brief' in options ? 'JobID,State,ExitCode' : [],
      'long' in options ? longFormat : [],
      options['format'] ?? [],
    ]
      .flat()
      .join();
    await cli.out.write(
      table(
        fields,
        requested || (cli.env['SACCT_FORMAT'] ?? defaultFormat),
        rows.map((row) => ({ ...row, unit })),
        options,
      ),
    );
  },
};

/** An account is only a label, so a user has the default account and those of their recent jobs. */
export const sacctmgr: SlurmCommand = {
  operands: 'list user|associations [NAME] [format=FIELDS]',
  async run(cli, options, operands) {
    const [isQuery, user = loginName(cli), format = 'User,Account'] =
      /^(?:list|show) (?:users?|assoc\w*)(?: where)?(?: (?:users?=|names?=)?([^\s=]+))?(?: format=(\S+))?$/i.exec(
        operands.join(' '),
      ) ?? [];
    if (!isQuery)
      throw invalid(
        'Muster supports only: sacctmgr list user [NAME] [format=FIELDS]',
        'manage accounts with: muster users',
      );
    const jobs = await findJobs(cli, { user });
    const accounts = new Set([
      defaultAccount,
      ...jobs.flatMap(({ details }) => details['account'] ?? []),
    ]);
    const known: readonly Field<string>[] = [
      ['Account', 10, (account) => account],
      ['Cluster', 10, () => 'muster'],
      ['User', 10, () => user],
    ];
    await cli.out.write(table(known, format, [...accounts], options));
  },
};
