/** The commands with which each provider starts, lists and stops workers. A join code goes only to stdin. */

import { shellWords } from '../../../lib/command-text.ts';
import { MusterError, toMusterError } from '../../../lib/errors.ts';
import { suggestionFor } from '../../../lib/suggestions.ts';
import { loadConfig } from '../../../platform/config/model/config.ts';
import { settings } from '../../../platform/config/model/settings.ts';
import type { ProviderDefinition, ProviderKind } from './definition.ts';

export interface ProviderCommand {
  readonly argv: readonly string[];
  readonly stdin?: string;
  /** A failure of the command does not fail the operation, and its error output is discarded. */
  readonly isOptional?: boolean;
  /** The output is discarded unless the command fails. */
  readonly isQuiet?: boolean;
}

export interface ProviderContext extends ProviderDefinition {
  readonly pool: string;
  /** Distinguishes the workers of this node from those of other clusters that use the same account. */
  readonly scope: string;
  readonly logDirectory: string;
  /** The command that runs Muster on this node. */
  readonly muster: readonly string[];
}

export interface Provider {
  start(context: ProviderContext, worker: string, joinCode: string): readonly ProviderCommand[];
  list(context: ProviderContext): ProviderCommand;
  /** Extracts candidates for worker ids from the output of `list`. */
  parseList(context: ProviderContext, stdout: string): readonly string[];
  /** Prints the end of the worker's output, and deletes all that `start` created. Idempotent. */
  stop(context: ProviderContext, worker: string): readonly ProviderCommand[];
}

function workerEnvironment({ offer, worker_env: own }: ProviderContext, joinCode: string) {
  const env: Record<string, string> = {
    MUSTER_WORKER_CPUS: String(offer.cpus),
    MUSTER_WORKER_MEMORY: `${Math.ceil(offer.memory_bytes / 1024)}k`,
    MUSTER_WORKER_TAGS: offer.tags.join(','),
    MUSTER_EPHEMERAL_IDLE_TIMEOUT: `${offer.idle_timeout_ms}ms`,
    ...(offer.wall_time_ms !== null && { MUSTER_EPHEMERAL_WALL_TIME: `${offer.wall_time_ms}ms` }),
    ...(offer.sandbox
      ? { MUSTER_WORKER_ISOLATION_MIN: 'sandbox' }
      : { MUSTER_WORKER_HOST_NETWORK: 'everyone', MUSTER_WORKER_ISOLATION_MIN: 'none' }),
    ...own,
    MUSTER_JOIN: joinCode,
  };
  return env;
}

const workerCommand = ({ program }: ProviderContext) => [...program, 'join', '--ephemeral'];

/** A shell script that runs the worker in the foreground. */
function workerScript(context: ProviderContext, joinCode: string): string {
  const exports = Object.entries(workerEnvironment(context, joinCode)).map(
    ([name, value]) => `export ${name}=${shellWords([value])}`,
  );
  return ['#!/bin/sh', ...exports, `exec ${shellWords(workerCommand(context))}`, ''].join('\n');
}

const words = (text: string) => text.split(/\s+/);
const jobName = ({ scope }: ProviderContext, worker: string) => `${worker}.${scope}`;
const ownJobs = ({ scope }: ProviderContext, names: readonly string[]) =>
  names.flatMap((name) => (name.endsWith(`.${scope}`) ? name.slice(0, -scope.length - 1) : []));

const command: Provider = {
  start: (context, worker, joinCode) => [
    { argv: [...context.args, 'start', worker], stdin: workerScript(context, joinCode) },
  ],
  list: ({ args }) => ({ argv: [...args, 'list'] }),
  parseList: (_context, stdout) => words(stdout),
  stop: ({ args }, worker) => [{ argv: [...args, 'stop', worker] }],
};

const slurmLog = ({ logDirectory }: ProviderContext, worker: string) =>
  `${logDirectory}/${worker}.out`;

const slurm: Provider = {
  start(context, worker, joinCode) {
    const { offer, args } = context;
    const hasGpuRequest = args.some((arg) => /^(--gres|--gpus|-G)/.test(arg));
    const argv = [
      ...['sbatch', '--parsable', '--no-requeue', '--nodes=1', '--ntasks=1', '--chdir=/tmp'],
      `--job-name=${jobName(context, worker)}`,
      `--output=${slurmLog(context, worker)}`,
      `--cpus-per-task=${offer.cpus}`,
      `--mem=${Math.ceil(offer.memory_bytes / 2 ** 20)}M`,
      ...(offer.wall_time_ms === null ? [] : [`--time=${Math.ceil(offer.wall_time_ms / 60_000)}`]),
      ...(offer.gpus === 0 || hasGpuRequest ? [] : [`--gres=gpu:${offer.gpus}`]),
      // By default, sbatch would copy the provider's credentials into the job.
      ...(Object.keys(context.env).length > 0 ? ['--export=NONE'] : []),
      ...args,
    ];
    return [{ argv, stdin: workerScript(context, joinCode) }];
  },
  list: () => ({ argv: ['squeue', '--me', '--all', '--noheader', '--format=%j'] }),
  parseList: (context, stdout) => ownJobs(context, words(stdout)),
  stop: (context, worker) => [
    { argv: ['tail', '-n', '40', slurmLog(context, worker)], isOptional: true },
    { argv: ['scancel', `--name=${jobName(context, worker)}`] },
    { argv: ['rm', '-f', slurmLog(context, worker)] },
  ],
};

const poolLabel = 'app.kubernetes.io/instance';
const workerLabel = 'muster-worker';

/**
 * The label selector for pods. It includes the scope, so that a controller cannot read or delete the
 * pods of another cluster.
 */
const selectorOf = (context: ProviderContext, worker: string) =>
  `--selector=${poolLabel}=${jobName(context, context.pool)},${workerLabel}=${worker}`;

function manifests(context: ProviderContext, worker: string, joinCode: string) {
  const { offer, image, pool, pod_spec: podSpec } = context;
  const labels = { 'app.kubernetes.io/name': 'muster-worker', [poolLabel]: jobName(context, pool) };
  const metadata = { name: worker, labels: { ...labels, [workerLabel]: worker } };
  const limits = {
    cpu: String(offer.cpus),
    memory: String(offer.memory_bytes),
    ...(offer.gpus > 0 && { 'nvidia.com/gpu': String(offer.gpus) }),
  };
  const container = {
    name: 'worker',
    image,
    command: workerCommand(context),
    envFrom: [{ secretRef: { name: worker } }],
    resources: { limits },
    securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: ['ALL'] } },
    volumeMounts: [{ name: 'tmp', mountPath: '/tmp' }],
  };
  const spec = {
    automountServiceAccountToken: false,
    // Kubernetes would inject `MUSTER_*` variables for a Service named `muster-…`, which the worker
    // would read as settings.
    enableServiceLinks: false,
    securityContext: {
      runAsNonRoot: true,
      runAsUser: 1000,
      runAsGroup: 1000,
      seccompProfile: { type: 'RuntimeDefault' },
    },
    ...podSpec,
    // The join code works only once, so a restarted container could not join.
    restartPolicy: 'Never',
    containers: [container],
    volumes: [{ name: 'tmp', emptyDir: {} }],
  };
  const stringData = workerEnvironment(context, joinCode);
  const items = [
    { apiVersion: 'v1', kind: 'Secret', metadata, stringData },
    { apiVersion: 'v1', kind: 'Pod', metadata, spec },
  ];
  return JSON.stringify({ apiVersion: 'v1', kind: 'List', items });
}

const kubectl = ({ args }: ProviderContext, ...rest: readonly string[]) => [
  'kubectl',
  ...args,
  ...rest,
];

const kubernetes: Provider = {
  start: (context, worker, joinCode) => [
    { argv: kubectl(context, 'create', '-f', '-'), stdin: manifests(context, worker, joinCode) },
  ],
  list: (context) => ({
    argv: kubectl(
      context,
      ...['get', 'pods', `--selector=${poolLabel}=${jobName(context, context.pool)}`],
      '--field-selector=status.phase!=Succeeded,status.phase!=Failed',
      '--output=jsonpath={.items[*].metadata.name}',
    ),
  }),
  parseList: (_context, stdout) => words(stdout),
  stop: (context, worker) => [
    {
      // These messages explain why a pod was never scheduled, or why its image could not be pulled.
      argv: kubectl(
        context,
        ...['get', 'pods', selectorOf(context, worker)],
        '--output=jsonpath={.items[*].status.conditions[*].message} {.items[*].status.containerStatuses[*].state.*.message}',
      ),
      isOptional: true,
    },
    { argv: kubectl(context, 'logs', '--tail=40', selectorOf(context, worker)), isOptional: true },
    {
      argv: kubectl(context, 'delete', 'pod,secret', selectorOf(context, worker), '--wait=false'),
    },
  ],
};

const secretName = (worker: string) => `WORKER_${worker.toUpperCase().replaceAll('-', '_')}`;
const unfinished = 'pending,queued,assigned,running';

/** Runs a subcommand for each of the key's own tasks that has this name and passes the filter. */
function forTasks({ muster }: ProviderContext, name: string, filter: string, subcommand: string) {
  const script = `ids=$("$@" tasks list --mine --quiet --name "$0" ${filter}) || exit; for id in $ids; do "$@" ${subcommand} "$id"; done`;
  return ['sh', '-c', script, name, ...muster];
}

/**
 * A lender without cgroups limits memory with RLIMIT_DATA, which counts the 1 GiB that Bun reserves for
 * compiled code. Below 3 GiB that reservation fails, and Bun then has no FFI.
 */
const smallJitEnvironment = { BUN_JSC_jitMemoryReservationSize: String(64 << 20) };

const muster: Provider = {
  start(context, worker, joinCode) {
    const { offer, args } = context;
    const secret = secretName(worker);
    const argv = [
      ...[...context.muster, 'run', '--detach', '--no-stdin', `--name=${jobName(context, worker)}`],
      `--cpus=${offer.cpus}`,
      `--memory=${Math.ceil(offer.memory_bytes / 1024)}k`,
      ...(offer.gpus > 0 ? [`--gpus=${offer.gpus}`] : []),
      ...(offer.wall_time_ms === null ? [] : [`--timeout=${offer.wall_time_ms}ms`]),
      ...(args.includes('--host-network') ? [] : ['--network']),
      ...['--grace=30s', `--secret=${secret}=WORKER_SCRIPT`, ...args],
      ...['--', 'sh', '-c', 'eval "$WORKER_SCRIPT"'],
    ];
    const variables = { ...smallJitEnvironment, ...context.worker_env };
    const stdin = workerScript({ ...context, worker_env: variables }, joinCode);
    return [
      { argv: [...context.muster, 'secrets', 'create', secret], stdin, isQuiet: true },
      { argv },
    ];
  },
  list: (context) => ({
    argv: [...context.muster, 'tasks', 'list', '--mine', `--state=${unfinished}`, '--format=tsv'],
  }),
  parseList: (context, stdout) => ownJobs(context, words(stdout)),
  stop(context, worker) {
    const name = jobName(context, worker);
    return [
      { argv: forTasks(context, name, '', 'logs 2>&1 --lines 40'), isOptional: true },
      { argv: forTasks(context, name, `--state ${unfinished}`, 'tasks cancel --quiet >/dev/null') },
      // This fails while the task runs. The controller repeats the operation after the task has ended.
      {
        argv: [...context.muster, 'secrets', 'remove', '--quiet', secretName(worker)],
        isOptional: true,
        isQuiet: true,
      },
    ];
  },
};

export const providers: Readonly<Record<ProviderKind, Provider>> = {
  command,
  slurm,
  kubernetes,
  muster,
};

/** The flags after `--` that would contradict the pool's own. */
const reservedFlags: Readonly<Partial<Record<ProviderKind, RegExp>>> = {
  slurm:
    /^(-[acJnNtW]|--(array|cpus-per-task|job-name|mem|mem-per-cpu|nodes|ntasks|requeue|time|wait|wrap|clusters)(=|$))/,
  muster: /^--(array|cpus|each|every|gpus|grace|memory|name|nodes|timeout)(=|$)/,
};

/** Throws INVALID_ARGUMENT if the definition lacks something that its provider needs, or contradicts it. */
export function checkDefinition(definition: ProviderDefinition): void {
  const { offer, args, env, image, pod_spec: podSpec } = definition;
  const { provider } = offer;
  const reject = (message: string, suggestion: string): never => {
    throw new MusterError('INVALID_ARGUMENT', message, { suggestion });
  };
  const reserved = args.find((arg) => reservedFlags[provider]?.test(arg));
  if (reserved !== undefined) {
    reject(
      `the ${provider} provider does not accept ${reserved} after --`,
      'set the size of a worker before --, with --cpus, --memory, --gpus and --wall-time',
    );
  }
  if (provider === 'command' && args.length === 0)
    reject('the command provider needs a program', 'name it after --, as in: -- ./provider.sh');
  if (provider === 'muster' && !(env['MUSTER_SERVER'] && env['MUSTER_API_KEY'])) {
    reject(
      'the muster provider needs the address of the other cluster, and an API key for it',
      'pass --env-from FILE, with MUSTER_SERVER and MUSTER_API_KEY in that file',
    );
  }
  if (provider === 'kubernetes' && !image)
    reject(
      'the kubernetes provider needs an image',
      'build one with `docker build -f deploy/Dockerfile -t REGISTRY/muster .`, push it, and add --image REGISTRY/muster',
    );
  if (provider !== 'kubernetes' && (image ?? podSpec) !== undefined)
    reject('--image and --pod-spec apply only to the kubernetes provider', 'omit these flags');
  const field = ['containers', 'volumes', 'restartPolicy'].find((name) => name in (podSpec ?? {}));
  if (field !== undefined) reject(`--pod-spec cannot set ${field}`, 'remove that field');
  if (definition.program[0] === '')
    reject('--program is empty', 'pass the path of Muster on the workers, or omit the flag');
  if (offer.gpus === 0 && offer.gpu_memory_bytes !== null)
    reject('--gpu-memory needs --gpus', 'add the number of GPUs of a worker, as in: --gpus 1');
  if ('MUSTER_JOIN' in definition.worker_env)
    reject('--worker-env cannot set MUSTER_JOIN', 'omit it; each worker gets its own join code');
  const variable = Object.keys(definition.worker_env).find((it) => !/^[A-Za-z_]\w*$/.test(it));
  if (variable !== undefined)
    reject(`--worker-env: invalid name ${variable}`, 'use letters, digits and underscores');
  checkWorkerSettings(definition.worker_env);
}

/** A worker would ignore an unknown setting, and would fail to start with an invalid value. */
function checkWorkerSettings(env: Readonly<Record<string, string>>): void {
  const known = settings.map(({ variable }) => variable);
  const unknown = Object.keys(env).find((name) => /^muster_/i.test(name) && !known.includes(name));
  if (unknown !== undefined) {
    throw new MusterError('INVALID_ARGUMENT', `--worker-env: unknown setting ${unknown}`, {
      suggestion: suggestionFor(unknown, known, 'see docs/reference/config.md for all settings'),
    });
  }
  try {
    loadConfig({ flags: {}, env, file: null });
  } catch (error) {
    const { message, details, suggestion } = toMusterError(error);
    throw new MusterError('INVALID_ARGUMENT', `--worker-env: ${message}`, { details, suggestion });
  }
}
