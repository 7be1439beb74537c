/** `scontrol hold`, `release` and `requeue`, and `show` with the fields that Muster has. */

import { resolve } from 'node:path';
import type { WorkerView } from '../../apps/slurm/api.ts';
import { slurmLimits } from '../../apps/slurm/limits.ts';
import {
  expandHosts,
  formatHosts,
  invalid,
  parseJobId,
  splitList,
} from '../../apps/slurm/model/values.ts';
import { toMusterError } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
import type { Cli } from '../cli.ts';
import { type SlurmCommand, slurmVersion } from './command.ts';
import { duration, localTime, size } from './format.ts';
import {
  collapseArrays,
  elapsedMs,
  endOf,
  exitOf,
  findJobs,
  type Job,
  partitionOf,
  recently,
} from './jobs.ts';
import { gresOf, nodeStateOf } from './sinfo.ts';

const configuration = {
  AccountingStorageType: 'accounting_storage/slurmdbd',
  ClusterName: 'muster',
  DependencyParameters: 'kill_invalid_depend',
  JobRequeue: 1,
  KillWait: '30 sec',
  MaxArraySize: slurmLimits.slurmArrayElementsMax,
  MaxJobCount: slurmLimits.slurmJobsMax,
  MinJobAge: '300 sec',
  MpiDefault: 'none',
  SLURM_VERSION: slurmVersion,
};

const operands =
  'show job [ID] | show node [NAME] | show partition [NAME] | show hostnames [LIST] | show hostlist LIST | show config | hold ID | release ID | requeue ID';

export const scontrol: SlurmCommand = {
  operands,
  async run(cli, options, words) {
    const [verb = '', ...rest] = words;
    if (['hold', 'uhold', 'release', 'requeue'].includes(verb)) {
      const ids = rest.join().replace(/^job(id)?=/i, '');
      if (ids === '') throw invalid(`too few arguments for keyword:${verb}`);
      return await (verb === 'requeue' ? requeue(cli, ids) : hold(cli, verb, ids));
    }
    const [, entity, id] =
      /^show (job|node|partition|hostname|hostlist|config)(?:id|s)?(?:[ =](\S+))?$/i.exec(
        words.join(' '),
      ) ?? [];
    const [separator, end] = 'oneliner' in options ? [' ', ''] : ['\n   ', '\n'];
    const record = (lines: readonly string[]) =>
      lines.map((line) => printable(line)).join(separator) + end;
    const print = (lines: readonly string[]) =>
      cli.out.write(lines.map((line) => `${line}\n`).join(''));
    switch (entity?.toLowerCase() ?? '') {
      case 'job': {
        const jobs = collapseArrays(await findJobs(cli, { jobs: id }, id ? {} : recently()));
        if (jobs.length > 0) return await print(jobs.map(jobLines).map(record));
        if (id === undefined) return await print(['No jobs in the system']);
        await cli.note('slurm_load_jobs error: Invalid job id specified');
        return 1;
      }
      case 'node': {
        const nodes = (await cli.request('GET /slurm/nodes')).filter(
          ({ name }) => !id || expandHosts(id).includes(name),
        );
        if (id && nodes.length === 0) throw invalid(`Node ${id} not found`);
        return await print(nodes.map(nodeLines).map(record));
      }
      case 'hostname':
        return await print(expandHosts(id ?? cli.env['SLURM_JOB_NODELIST'] ?? ''));
      case 'hostlist':
        return await print([formatHosts(expandHosts(id ?? ''))]);
      case 'partition': {
        const nodes = await cli.request('GET /slurm/nodes');
        const names = [...new Set(nodes.flatMap((node) => node.partitions))];
        if (id && !names.includes(id)) throw invalid(`Partition ${id} not found`);
        return await print((id ? [id] : names).map((name) => record(partitionLines(name, nodes))));
      }
      case 'config':
        return await print(
          Object.entries(configuration).map(([name, value]) => `${name.padEnd(23)} = ${value}`),
        );
      default:
        throw invalid(
          `Muster supports only: ${operands}`,
          'to change a job or a node, see muster tasks --help and muster nodes --help',
        );
    }
  },
};

async function hold(cli: Cli, verb: string, ids: string): Promise<number> {
  let status = 0;
  for (const text of splitList(ids)) {
    try {
      const { id, ranges } = parseJobId(text);
      // squeue prints the pending elements of a job array in this form.
      const count = async (jobs: string) =>
        (await findJobs(cli, { jobs, states: 'PENDING' }, { active: true })).length;
      if (ranges && (await count(text)) < (await count(String(id))))
        throw invalid('Only a whole job array can be held or released');
      await cli.request('POST /slurm/jobs/:id/hold', { id: String(id), held: verb !== 'release' });
    } catch (error) {
      await cli.note(printable(`${toMusterError(error).message} for job ${text}`));
      status = 1;
    }
  }
  return status;
}

async function requeue(cli: Cli, ids: string): Promise<void> {
  const jobs = await findJobs(cli, { jobs: ids, states: 'RUNNING' }, { active: true });
  // The first element has the number of its job array, and must not restart the others with itself.
  const isSelf = ids === cli.env['SLURM_JOB_ID'];
  const selected = jobs.filter(({ id }) => !isSelf || String(id) === ids);
  if (selected.length === 0)
    throw invalid(`job ${ids} is not running`, 'submit a job that has ended again with sbatch');
  for (const { id } of selected)
    await cli.request('POST /slurm/jobs/:id/requeue', { id: String(id) });
}

function partitionLines(name: string, all: readonly WorkerView[]): readonly string[] {
  const nodes = all.filter(({ partitions }) => partitions.includes(name));
  return [
    `PartitionName=${name}`,
    'MaxTime=UNLIMITED',
    `Nodes=${formatHosts(nodes.map((node) => node.name))}`,
    `State=UP TotalCPUs=${nodes.reduce((sum, { cpus }) => sum + cpus, 0)} TotalNodes=${nodes.length}`,
  ];
}

function jobLines(job: Job): readonly string[] {
  const { array, details, reason } = job;
  const { directory = '(null)', output, error = output, input = '/dev/null', dependency } = details;
  const throttle = array?.max_running ? ` ArrayTaskThrottle=${array.max_running}` : '';
  const element = array
    ? ` ArrayJobId=${array.id} ArrayTaskId=${job.indexes ?? array.index}${throttle}`
    : '';
  const values: Readonly<Record<string, number | string | undefined>> = {
    A: array?.id ?? job.id,
    a: job.indexes ? undefined : array?.index,
    j: job.id,
    u: job.user,
    x: job.name,
    N: job.node?.split(',')[0],
    '%': '%',
  };
  const pathOf = (pattern = '') =>
    resolve(
      directory,
      pattern.replace(
        /%(\d?)(.)/g,
        (whole, width: string, letter: string) =>
          values[letter]?.toString().padStart(Number(width), '0') ?? whole,
      ),
    );
  return [
    `JobId=${job.id}${element} JobName=${job.name}`,
    `UserId=${job.user}(${details['uid'] ?? '?'}) Account=${details['account'] ?? '(null)'}`,
    `JobState=${job.state} Reason=${reason} Dependency=${(reason === 'Dependency' && dependency) || '(null)'}`,
    `Requeue=${details['requeue'] ?? '(null)'} Restarts=${job.restarts} ExitCode=${exitOf(job).join(':')}`,
    `RunTime=${duration(elapsedMs(job))} TimeLimit=${duration(job.timeout_ms)}`,
    `SubmitTime=${localTime(job.created_at, '')}`,
    `StartTime=${localTime(job.started_at, 'Unknown')} EndTime=${localTime(endOf(job), 'Unknown')}`,
    `Partition=${partitionOf(job)}`,
    `NodeList=${job.node ?? ''}`,
    ...(job.node ? [`BatchHost=${values['N']}`] : []),
    `NumNodes=${job.nodes} NumCPUs=${job.cpus} NumTasks=${details['tasks'] ?? job.nodes} CPUs/Task=${details['cpus_per_task'] ?? 1}`,
    `MinMemoryNode=${size(job.memory_bytes ?? 0)}`,
    ...(job.gpus > 0 ? [`TresPerNode=gres:gpu:${job.gpus}`] : []),
    `Command=${details['command'] ?? '(null)'}`,
    `WorkDir=${directory}`,
    ...(details['comment'] ? [`Comment=${details['comment']}`] : []),
    ...(output
      ? [`StdErr=${pathOf(error)}`, `StdIn=${pathOf(input)}`, `StdOut=${pathOf(output)}`]
      : []),
    `MusterTask=${job.task_id ?? '(null)'}`,
  ];
}

function nodeLines(node: WorkerView): readonly string[] {
  const [memory, reserved] = [node.memory_bytes, node.memory_reserved_bytes].map((bytes) =>
    Math.floor(bytes / 2 ** 20),
  );
  return [
    `NodeName=${node.name}`,
    `CPUAlloc=${node.cpus_reserved} CPUTot=${node.cpus}`,
    `AvailableFeatures=${node.tags.join() || '(null)'}`,
    `Gres=${gresOf(node)}`,
    `RealMemory=${memory} AllocMem=${reserved}`,
    `State=${nodeStateOf(node).toUpperCase()}`,
    `Partitions=${node.partitions.join()}`,
  ];
}
