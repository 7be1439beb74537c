/** `squeue`: lists the jobs that wait or run. */

import { stateCodes } from '../../apps/slurm/model/manual.ts';
import type { Options } from '../../apps/slurm/model/options.ts';
import { invalid, splitList } from '../../apps/slurm/model/values.ts';
import { compareNames } from '../../lib/compare-names.ts';
import type { SlurmCommand } from './command.ts';
import {
  dateLine,
  type Field,
  localTime,
  parseFormat,
  render,
  shortDuration,
  size,
} from './format.ts';
import {
  collapseArrays,
  elapsedMs,
  endOf,
  findJobs,
  idOf,
  type Job,
  partitionOf,
  qosOf,
  recently,
} from './jobs.ts';

const detail = (name: string) => (job: Job) => job.details[name] ?? '(null)';
const leftMs = (job: Job) => job.timeout_ms && Math.max(0, job.timeout_ms - elapsedMs(job));

const fields: readonly Field<Job>[] = [
  ['i', 'jobarrayid', 'JOBID', idOf],
  ['A', 'jobid', 'JOBID', (job) => job.id],
  ['F', 'arrayjobid', 'ARRAY_JOB_ID', (job) => job.array?.id ?? job.id],
  ['K', 'arraytaskid', 'ARRAY_TASK_ID', (job) => job.indexes ?? job.array?.index ?? 'N/A'],
  ['P', 'partition', 'PARTITION', partitionOf],
  ['j', 'name', 'NAME', (job) => job.name],
  ['u', 'username', 'USER', (job) => job.user],
  ['t', 'statecompact', 'ST', (job) => stateCodes[job.state]],
  ['T', 'state', 'STATE', (job) => job.state],
  ['r', 'reason', 'REASON', (job) => job.reason],
  [
    'R',
    'reasonlist',
    'NODELIST(REASON)',
    (job) => (job.reason === 'None' ? (job.node ?? '') : `(${job.reason})`),
  ],
  ['N', 'nodelist', 'NODELIST', (job) => job.node ?? ''],
  ['B', 'batchhost', 'EXEC_HOST', (job) => job.node?.split(',')[0] ?? 'n/a'],
  ['D', 'numnodes', 'NODES', (job) => job.nodes],
  ['C', 'numcpus', 'CPUS', (job) => job.cpus],
  ['c', 'mincpus', 'MIN_CPUS', (job) => job.details['cpus_per_task'] ?? 1],
  ['m', 'minmemory', 'MIN_MEMORY', (job) => size(job.memory_bytes ?? 0)],
  ['b', 'tres-per-node', 'TRES_PER_NODE', (job) => (job.gpus > 0 ? `gres:gpu:${job.gpus}` : 'N/A')],
  ['M', 'timeused', 'TIME', (job) => shortDuration(elapsedMs(job))],
  ['l', 'timelimit', 'TIME_LIMIT', (job) => shortDuration(job.timeout_ms)],
  ['L', 'timeleft', 'TIME_LEFT', (job) => shortDuration(leftMs(job))],
  ['V', 'submittime', 'SUBMIT_TIME', (job) => localTime(job.created_at, '')],
  ['S', 'starttime', 'START_TIME', (job) => localTime(job.started_at, 'N/A')],
  ['e', 'endtime', 'END_TIME', (job) => localTime(endOf(job), job.started_at ? 'NONE' : 'N/A')],
  [
    'E',
    'dependency',
    'DEPENDENCY',
    (job) => (job.reason === 'Dependency' ? detail('dependency')(job) : '(null)'),
  ],
  ['Z', 'workdir', 'WORK_DIR', detail('directory')],
  ['o', 'command', 'COMMAND', detail('command')],
  ['a', 'account', 'ACCOUNT', detail('account')],
  ['k', 'comment', 'COMMENT', detail('comment')],
  ['q', 'qos', 'QOS', qosOf],
  ['Y', 'schednodes', 'SCHEDNODES', () => '(null)'],
  ['v', 'reservation', 'RESERVATION', () => '(null)'],
  ['Q', 'prioritylong', 'PRIORITY', () => 1],
  ['y', 'nice', 'NICE', () => 0],
];

const defaultFormat = '%.18i %.9P %.8j %.8u %.2t %.10M %.6D %R';
const startFormat = '%.18i %.9P %.8j %.8u %.2t %.19S %.6D %20Y %R';
const longFormat = '%.18i %.9P %.8j %.8u %.8T %.10M %.9l %.6D %R';

/** The fields whose text does not sort like their value. */
const quantities: Readonly<Record<string, (job: Job) => number | null>> = {
  M: elapsedMs,
  l: (job) => job.timeout_ms,
  L: leftMs,
  m: (job) => job.memory_bytes ?? 0,
};

function comparatorOf(list: string): (a: Job, b: Job) => number {
  const keys = splitList(list).map((key) => {
    const letter = key.replace(/^[+-]/, '');
    const value = quantities[letter] ?? fields.find(([one]) => one === letter)?.[3];
    if (!value) throw invalid(`Invalid sort specification: ${key}`);
    return (a: Job, b: Job) =>
      compareNames(String(value(a)), String(value(b))) * (key.startsWith('-') ? -1 : 1);
  });
  return (a, b) => keys.reduce((order, compare) => order || compare(a, b), 0);
}

export const squeue: SlurmCommand = {
  async run(cli, given) {
    const options: Options =
      'start' in given ? { states: 'PD', format: startFormat, ...given } : given;
    const { jobs: ids, states, sort = cli.env['SQUEUE_SORT'] ?? 'P,t' } = options;
    const format =
      options['format'] ??
      ('long' in options ? longFormat : (cli.env['SQUEUE_FORMAT'] ?? defaultFormat));
    const columns = parseFormat(fields, format, options['Format']);
    const jobs = await findJobs(cli, options, states === undefined ? { active: true } : recently());
    if (
      jobs.length === 0 &&
      ids &&
      splitList(ids).length === 1 &&
      (await findJobs(cli, { jobs: ids }, recently())).length === 0
    ) {
      await cli.note('slurm_load_jobs error: Invalid job id specified');
      return 1;
    }
    const rows = ('array' in options ? jobs : collapseArrays(jobs)).toSorted(comparatorOf(sort));
    const hasHeader = !('noheader' in options);
    await cli.out.write(
      (hasHeader && 'long' in options ? dateLine() : '') + render(columns, rows, hasHeader),
    );
    return 0;
  },
};
