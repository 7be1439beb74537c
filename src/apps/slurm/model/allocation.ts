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

const severalNodes = () =>
  invalid('a job can use only one node', 'for a multi-node job, use: muster run --nodes N');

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
  const { nodes = '1', time = '0', begin, signal, tmp, partition = defaultPartition } = options;
  const [ntasks, perNode, perTask, perGpu] = [
    'ntasks',
    'ntasks-per-node',
    'cpus-per-task',
    'cpus-per-gpu',
  ].map((name) => (options[name] === undefined ? undefined : parseCount(name, options[name])));
  const tasks = ntasks ?? perNode ?? 1;
  if (!/^1(-\d+)?$/.test(nodes) || tasks > (perNode ?? tasks)) throw severalNodes();
  const { gpus, model } = gpusOf(options, tasks);
  if (perGpu && (perTask || gpus === 0))
    throw invalid('--cpus-per-gpu requires GPUs, and excludes --cpus-per-task');
  const cpus = Math.max(tasks * (perTask ?? 1), gpus * (perGpu ?? 0));
  const memory = memoryOf(options, cpus, gpus);
  const seconds = parseTimeLimit(time);
  return {
    resources: {
      cpus,
      ...(gpus > 0 && { gpus }),
      ...(memory.megabytes > 0 && { memory_bytes: memory.megabytes * 2 ** 20 }),
      ...(tmp !== undefined && { disk_bytes: parseMegabytes('tmp', tmp) * 2 ** 20 }),
    },
    requirements: requirementsOf(options, model),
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
      SLURM_JOB_PARTITION: partition,
      SLURM_NTASKS: ntasks ?? perNode,
      SLURM_NPROCS: ntasks ?? perNode,
      SLURM_NTASKS_PER_NODE: perNode,
      SLURM_TASKS_PER_NODE: tasks,
      SLURM_CPUS_PER_TASK: perTask,
      SLURM_CPUS_PER_GPU: perGpu,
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
  if ((node ?? cpu) === 0 && !('exclusive' in options))
    throw invalid('all memory of a node can be requested only with --exclusive');
  if (cpu && 'exclusive' in options)
    throw invalid('--mem-per-cpu cannot be combined with --exclusive', 'use --mem');
  return {
    megabytes: node ?? (cpu ?? 0) * cpus + (gpu ?? 0) * gpus,
    variables: {
      SLURM_MEM_PER_NODE: node || undefined,
      SLURM_MEM_PER_CPU: cpu,
      SLURM_MEM_PER_GPU: gpu,
    },
  };
}

function gpusOf({ gres = 'none', ...options }: Options, tasks: number) {
  if (!/^(none|gpu(:[^,]+)?)$/.test(gres))
    throw invalid(
      'Invalid generic resource (gres) specification',
      'use gpu:COUNT or gpu:MODEL:COUNT',
    );
  if (tasks > 1 && 'gpus-per-task' in options)
    throw invalid(
      'GPUs cannot be bound to the tasks of a job',
      'use --gpus, and select a GPU by SLURM_LOCALID',
    );
  const requests = [
    gres === 'none' ? undefined : gres.slice(4) || '1',
    options['gpus'],
    options['gpus-per-node'],
    options['gpus-per-task'],
  ];
  const [request = '0', other] = new Set(requests.filter((text) => text !== undefined));
  if (other !== undefined)
    throw invalid(`the options request different GPUs: ${request} and ${other}`);
  if (/^\d+$/.test(request)) return { gpus: Number(request), model: undefined };
  const [, model, count = '1'] = /^([\w.-]+)(?::(\d+))?$/.exec(request) ?? [];
  if (model === undefined)
    throw invalid(`Invalid GPU specification: ${request}`, 'use COUNT or MODEL:COUNT');
  return { gpus: Number(count), model };
}

function requirementsOf(
  { nodelist = '', exclude = '', constraint, partition = defaultPartition }: Options,
  model: string | undefined,
) {
  const included = expandHosts(nodelist);
  if (included.length > 1) throw severalNodes();
  const tags = [
    ...(partition === defaultPartition ? [] : [partition]),
    ...(constraint ? constraint.split(/[&,]/) : []),
  ];
  const wrong = tags.find((tag) => !/^[\w.-]+$/.test(tag));
  if (wrong !== undefined)
    throw invalid(`"${wrong}" is not a node tag`, 'name one partition, and join features with &');
  const terms = [
    ...included,
    ...expandHosts(exclude).map((name) => `-${name}`),
    ...(model ? [`model:${model}`] : []),
  ];
  return { ...(terms.length > 0 && { node: terms.join(' ') }), ...(tags.length > 0 && { tags }) };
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
  const [, batch, name, lead = '60'] = /^(B:)?(\w+)(?:@(\d{1,5}))?$/i.exec(text) ?? [];
  if (name === undefined)
    throw invalid('Invalid --signal specification', 'use [B:]SIGNAL[@SECONDS]');
  const delay = Math.max(signalDelaySecondsMin, limitSeconds - Number(lead));
  const timer = `${parseSignal(name)} ${batch ? 'batch' : 'steps'} ${delay}`;
  return limitSeconds > 0 ? timer : undefined;
}

/** Variables that hold Muster's credentials, or that describe the submitting machine or another job. */
const localVariable =
  /^(MUSTER_.*|SLURMD?_.*|TMPDIR|PWD|OLDPWD|SHLVL|_|XDG_RUNTIME_DIR|\w+_VISIBLE_DEVICES|GPU_DEVICE_ORDINAL|ZE_AFFINITY_MASK)$/;

/** Applies `--export` to the caller's environment. */
export function exportedVariables(list: string, env: Options): Record<string, string> {
  const entries = list.match(/(?:"[^"]*"|'[^']*'|[^,])+/g) ?? [];
  const isAll = entries.some((entry) => /^all$/i.test(entry));
  const names = isAll ? Object.keys(env) : ['HOME', 'USER', 'LOGNAME', 'SHELL'];
  const key = env['MUSTER_API_KEY'];
  const inherited = names.filter(
    (name) =>
      /^[A-Za-z_]\w*$/.test(name) &&
      !localVariable.test(name) &&
      !(key && env[name]?.includes(key)),
  );
  const variables = [...inherited, ...entries.filter((entry) => !/^(all|none)$/i.test(entry))].map(
    (entry) => {
      const [name = '', value = env[name]] = entry.replace(/^(["'])(.*)\1$/s, '$2').split(/=(.*)/s);
      return [name, value] as const;
    },
  );
  return definedVariables(Object.fromEntries(variables));
}
