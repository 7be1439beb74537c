/** Translates the options that `sbatch` and `srun` have in common into the fields of a task spec. */

import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { defaultTiming } from '../../../domain/tasks/timing.ts';
import { isoTime } from '../../../lib/wall-time.ts';
import { defaultPartition } from './job-state.ts';
import type { Options } from './options.ts';
import {
  expandHosts,
  invalid,
  parseCount,
  parseMegabytes,
  parseMoment,
  parseTimeLimit,
  splitList,
} from './values.ts';

/** Slurm's default `KillWait`. */
const graceMs = 30_000;
/** Slurm checks time limits at this interval, so a job has some time to install its signal handler. */
const signalDelaySecondsMin = 30;

const memoryOptions = ['mem', 'mem-per-cpu', 'mem-per-gpu'];

export function definedVariables(
  all: Readonly<Record<string, string | number | undefined>>,
): Record<string, string> {
  return Object.fromEntries(
    Object.entries(all).flatMap(([name, value]) =>
      value === undefined ? [] : [[name, String(value)]],
    ),
  );
}

/** Formats a value that `count` nodes have, as in `4(x2)`. */
const repeated = (value: number, count: number): string =>
  count > 1 ? `${value}(x${count})` : String(value);

/** Returns the variables that depend on a job's CPUs, which the controller selects for `--exclusive`. */
export function cpuVariablesOf({ resources, nodes = 1, env = {} }: Omit<TaskSpec, 'command'>) {
  const cpus = resources?.cpus ?? 1;
  const slots = Math.floor(cpus / Number(env['SLURM_CPUS_PER_TASK'] ?? 1));
  return {
    SLURM_CPUS_ON_NODE: cpus,
    SLURM_JOB_CPUS_PER_NODE: repeated(cpus, nodes),
    // Without a number of tasks, Slurm reports how many would fit, and mpirun starts that many.
    SLURM_TASKS_PER_NODE: env['SLURM_NTASKS'] ? undefined : repeated(slots, nodes),
  };
}

/** `--exclusive=user` only keeps other users off the node. */
export const isExclusive = ({ exclusive }: Options): boolean =>
  !/^(user|mcs|topo)$/.test(exclusive ?? 'user');

const countOf = (options: Options, name: string) =>
  options[name] === undefined ? undefined : parseCount(name, options[name]);

/** A range of nodes gets the fewest that have room for the tasks. */
function nodeCountOf(options: Options): number {
  const tasks = countOf(options, 'ntasks');
  const perNode = countOf(options, 'ntasks-per-node');
  const range = options['nodes']?.split('-').map((text) => parseCount('nodes', text));
  const least = range?.[0] ?? expandHosts(options['nodelist'] ?? '').length;
  const needed = tasks && perNode ? Math.ceil(tasks / perNode) : 1;
  if (needed > (range?.at(-1) ?? needed))
    throw invalid(`${tasks} tasks need ${needed} nodes with --ntasks-per-node=${perNode}`);
  return Math.min(Math.max(least, needed), tasks ?? Infinity);
}

/** Spreads the tasks evenly. Every node reserves the CPUs and GPUs for the largest share. */
function layoutOf(options: Options) {
  const nodes = nodeCountOf(options);
  const [ntasks, perNode, sharers, perTask, perGpu, least = 1] = [
    'ntasks',
    'ntasks-per-node',
    'ntasks-per-gpu',
    'cpus-per-task',
    'cpus-per-gpu',
    'mincpus',
  ].map((name) => countOf(options, name));
  const given = ntasks ?? (perNode && perNode * nodes);
  const { gpus, model } = gpusOf(options, nodes, Math.ceil((given ?? nodes) / nodes));
  const requested = given ?? (sharers && sharers * gpus * nodes);
  const tasks = requested ?? nodes;
  const even = Math.floor(tasks / nodes);
  const more = tasks % nodes;
  const most = 'overcommit' in options ? 1 : Math.ceil(tasks / nodes);
  const cpus = Math.max(most * (perTask ?? 1), gpus * (perGpu ?? 0), least);
  const variables = {
    SLURM_JOB_NUM_NODES: nodes,
    SLURM_NNODES: nodes,
    SLURM_NTASKS: requested,
    SLURM_NPROCS: requested,
    SLURM_NTASKS_PER_NODE: perNode,
    SLURM_NTASKS_PER_GPU: sharers,
    SLURM_TASKS_PER_NODE:
      (more > 0 ? `${repeated(even + 1, more)},` : '') + repeated(even, nodes - more),
    SLURM_CPUS_PER_TASK: perTask,
    SLURM_CPUS_PER_GPU: perGpu,
    SLURM_OVERCOMMIT: 'overcommit' in options ? 1 : undefined,
  };
  return { nodes, cpus, gpus, model, variables };
}

/** The capacity of a node. */
interface Worker {
  readonly cpus: number;
  readonly gpu_count: number;
  readonly memory_bytes: number;
  readonly partitions: readonly string[];
}

/** Whether the job requests a total that Slurm may divide between any number of nodes. */
export function isDivisible(options: Options): boolean {
  const { nodes = '-', ntasks, gpus = '' } = options;
  const isFixed = !nodes.includes('-') || ['array', 'nodelist', 'pty'].some((it) => it in options);
  return !isFixed && Number(ntasks ?? gpus.split(':').at(-1)) > 1;
}

/** Sets `--nodes` to the fewest workers that can hold a divisible job, if any number of them can. */
export function withEnoughNodes(options: Options, workers: readonly Worker[]): Options {
  const wanted = (options['partition'] || defaultPartition).split(',');
  const members = workers.filter(({ partitions }) => partitions.some((it) => wanted.includes(it)));
  const most = Math.min(members.length, Number(options['nodes']?.split('-').at(-1) ?? Infinity));
  for (let count = nodeCountOf(options); count <= most; count++) {
    const divided = { ...options, nodes: String(count) };
    const { cpus, gpus } = layoutOf(divided);
    const bytes = memoryOf(options, cpus, gpus).megabytes * 2 ** 20;
    const large = members.filter(
      (node) => node.cpus >= cpus && node.gpu_count >= gpus && node.memory_bytes >= bytes,
    );
    if (large.length >= count) return divided;
  }
  return options;
}

/** @param nodeTimeout Seconds that a job survives without a controller; by default, Slurm's SlurmdTimeout. */
export function allocationOf(
  options: Options,
  nowMs: number,
  nodeTimeout = '300',
): Omit<TaskSpec, 'command'> {
  const extensionMs = Number(nodeTimeout) * 1000 - defaultTiming.leaseMs;
  if (!/^\d{1,6}$/.test(nodeTimeout) || extensionMs < 0)
    throw invalid(
      `Invalid MUSTER_SLURM_NODE_TIMEOUT: ${nodeTimeout}`,
      `use a number of seconds from ${defaultTiming.leaseMs / 1000} to 999999`,
    );
  const { time = '0', begin, signal, tmp, partition } = options;
  const { nodes, cpus, gpus, model, variables } = layoutOf(options);
  const memory = memoryOf(options, cpus, gpus);
  const seconds = parseTimeLimit(time);
  return {
    resources: {
      cpus,
      ...(gpus > 0 && { gpus }),
      ...(memory.megabytes > 0 && { memory_bytes: memory.megabytes * 2 ** 20 }),
      ...(tmp !== undefined && { disk_bytes: parseMegabytes('tmp', tmp) * 2 ** 20 }),
    },
    ...(nodes > 1 && { nodes }),
    requirements: requirementsOf(options, nodes, model),
    ...(seconds > 0 && { timeout_ms: seconds * 1000 }),
    ...(begin !== undefined && {
      start_at: isoTime(parseMoment(begin, nowMs, true)),
    }),
    grace_ms: graceMs,
    // Two attempts must not write to the same files.
    on_disconnect: 'exclusive',
    ...(extensionMs > 0 && { replace_after_ms: extensionMs }),
    env: definedVariables({
      ...memory.variables,
      ...variables,
      SLURM_JOB_PARTITION: partition || defaultPartition,
      SLURM_NTASKS_PER_CORE: options['ntasks-per-core'],
      SLURM_NTASKS_PER_SOCKET: options['ntasks-per-socket'],
      SLURM_THREADS_PER_CORE: options['threads-per-core'],
      SLURM_GPU_BIND: options['gpu-bind'],
      SLURM_GPUS: options['gpus'],
      SLURM_GPUS_PER_NODE: options['gpus-per-node'],
      SLURM_GPUS_PER_TASK: options['gpus-per-task'],
      SLURM_GPUS_ON_NODE: gpus || undefined,
      MUSTER_SLURM_TIMER: signal && timerOf(signal, seconds),
    }),
  };
}

function memoryOf(options: Options, cpus: number, gpus: number) {
  if (memoryOptions.filter((name) => name in options).length > 1)
    throw invalid('--mem, --mem-per-cpu, and --mem-per-gpu are mutually exclusive.');
  const [node, cpu, gpu] = memoryOptions.map((name) =>
    options[name] === undefined ? undefined : parseMegabytes(name, options[name]),
  );
  if (gpu !== undefined && gpus === 0) throw invalid('--mem-per-gpu requires GPUs');
  // The CPUs of an exclusive job are not known yet. Like one with --mem=0, it gets no memory limit.
  if (cpu && isExclusive(options)) return { megabytes: 0, variables: { SLURM_MEM_PER_CPU: cpu } };
  return {
    megabytes: node ?? (cpu ?? 0) * cpus + (gpu ?? 0) * gpus,
    variables: {
      SLURM_MEM_PER_NODE: node || undefined,
      SLURM_MEM_PER_CPU: cpu,
      SLURM_MEM_PER_GPU: gpu,
    },
  };
}

const resourcesIn = ({ gres = '' }: Options) =>
  splitList(gres).map((one) => one.replace(/^gres[:/]/, ''));

/** Returns the requests that Muster ignores because of their value, such as a site's scratch space. */
export function ignoredValues(options: Options): readonly string[] {
  const others = resourcesIn(options).filter((one) => !/^(none|gpu)(:|$)/.test(one));
  const { exclusive } = options;
  return [
    ...others.map((one) => `--gres=${one}`),
    ...(exclusive && !isExclusive(options) ? [`--exclusive=${exclusive}`] : []),
  ];
}

/** Returns the GPUs of one node, on which `tasks` tasks run. */
function gpusOf(options: Options, nodes: number, tasks: number) {
  const resources = resourcesIn(options);
  const [gres, other] = resources.filter((one) => /^gpu(:|$)/.test(one));
  if (other !== undefined || resources.some((one) => /^(mps|shard|gpus)(:|$)/.test(one)))
    throw invalid(
      'Invalid generic resource (gres) specification',
      'use gpu:COUNT or gpu:MODEL:COUNT',
    );
  const parse = (text: string | undefined, perNode = (count: number) => count) => {
    if (text === undefined) return [];
    const [isValid, model, count = '1'] = /^(?:(?!\d+$)([\w.-]+)(?::|$))?(\d+)?$/.exec(text) ?? [];
    if (!isValid) throw invalid(`Invalid GPU specification: ${text}`, 'use COUNT or MODEL:COUNT');
    return [{ model, count: Math.ceil(perNode(Number(count))) }];
  };
  const requests = [
    ...parse(gres && (gres.slice(4) || '1')),
    ...parse(options['gpus-per-node']),
    ...parse(options['gpus'], (count) => count / nodes),
    ...parse(options['gpus-per-task'], (count) => count * tasks),
  ];
  const implied = Math.ceil(tasks / (countOf(options, 'ntasks-per-gpu') ?? Infinity));
  return {
    gpus: Math.max(implied, ...requests.map(({ count }) => count)),
    model: requests.find(({ model }) => model)?.model,
  };
}

/** As in Slurm 23, a job takes any of the listed nodes if it needs fewer. */
function requirementsOf({ nodelist = '' }: Options, nodes: number, model: string | undefined) {
  const included = expandHosts(nodelist);
  if (included.length > 0 && included.length < nodes)
    throw invalid(`--nodelist must name all ${nodes} nodes of the job`);
  const terms = [
    ...(included.length > 0 ? [included.join()] : []),
    ...(model ? [`model:${model}`] : []),
  ];
  return terms.length > 0 ? { node: terms.join(' ') } : {};
}

/** Returns a signal's number, or its name without `SIG`. */
export function parseSignal(text: string): string {
  const name = text.toUpperCase().replace(/^SIG/, '');
  if (
    /^([1-9]|[1-5]\d|HUP|INT|QUIT|ABRT|KILL|ALRM|TERM|USR[12]|URG|CONT|STOP|TSTP|TTIN|TTOU|XCPU)$/.test(
      name,
    )
  )
    return name;
  throw invalid(`Unknown job signal: ${text}`);
}

/** Returns the arguments of signal.sh for `--signal`. Without a time limit, no signal is due. */
function timerOf(text: string, limitSeconds: number): string | undefined {
  const [, batch, name, lead = '60'] = /^(?:R:|(R?BR?:))?(\w+)(?:@(\d{1,5}))?$/i.exec(text) ?? [];
  if (name === undefined)
    throw invalid('Invalid --signal specification', 'use [B:]SIGNAL[@SECONDS]');
  const delay = Math.max(signalDelaySecondsMin, limitSeconds - Number(lead));
  const timer = `${parseSignal(name)} ${batch ? 'batch' : 'steps'} ${delay}`;
  return limitSeconds > 0 ? timer : undefined;
}
