/**
 * The fields that policy rules can read. The type checker, the evaluator, the caches and
 * docs/reference/policy-fields.md are all derived from these tables.
 */

import { clusterLimits } from '../../../domain/cluster/limits.ts';
import { type ApiRole, apiRoles } from '../../../domain/roles.ts';
import {
  canonicalImageName,
  parseImageName,
  registryName,
} from '../../../domain/runtimes/image-reference.ts';
import { isolationNames, isSandboxed } from '../../../domain/runtimes/isolation.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { hasSetupNetwork } from '../../../domain/tasks/setup.ts';
import { priorities, type TaskSpec } from '../../../domain/tasks/spec.ts';
import { blobsOf, hostMountsOf, mountedVolumesOf } from '../../../domain/tasks/storage-spec.ts';
import { privilegedReasons } from '../../../execution/runtimes/engine/model/privileges.ts';
import type { Candidate } from '../../scheduler/placement/candidate.ts';
import { demandOf } from '../../scheduler/placement/demand.ts';
import { networkDemandOf } from '../../scheduler/placement/node-policy.ts';
import { policyLimits } from '../limits.ts';

interface Values {
  bool: boolean;
  int: number;
  double: number;
  string: string;
  'list(string)': readonly string[];
  'list(int)': readonly number[];
  'map(string, string)': Readonly<Record<string, string>>;
}
export type FieldType = keyof Values;
/** Undefined means that the field is absent. */
export type FieldValue = Values[FieldType] | undefined;

/** A field that is read from a `Subject`. */
export interface Field<Subject> {
  readonly type: FieldType;
  readonly description: string;
  /** For a list that can be long, its maximum number of entries. Used to estimate the cost of a rule. */
  readonly entriesMax?: number;
  read(subject: Subject): FieldValue;
}

function field<Subject, Type extends FieldType>(
  type: Type,
  description: string,
  read: (subject: Subject) => Values[Type] | undefined,
  entriesMax?: number,
): Field<Subject> {
  return { type, description, read, ...(entriesMax !== undefined && { entriesMax }) };
}

/** The parsed name of a registry image. Undefined for no image, an image file or a build. */
function imageOf({ image, build }: TaskSpec) {
  return image === undefined || build !== undefined ? undefined : parseImageName(image);
}

export const taskFields: Readonly<Record<string, Field<TaskSpec>>> = {
  name: field('string', 'Name of the task or service, or `""`.', ({ name = '' }) => name),
  kind: field('string', '`"task"` or `"service"`.', ({ lifetime = 'task' }) => lifetime),
  command: field(
    'list(string)',
    'Program and arguments, preceded by `--entrypoint` if it is set.',
    ({ entrypoint = [], command }) =>
      entrypoint.length + command.length > policyLimits.commandEntriesMax
        ? undefined
        : [...entrypoint, ...command],
    policyLimits.commandEntriesMax,
  ),
  packages: field(
    'list(string)',
    'The names of the packages, and the paths of their dependency files.',
    ({ packages }) => [...(packages?.names ?? []), ...(packages?.files ?? [])],
  ),
  setup: field('string', 'Setup command, or `""`.', ({ setup = '' }) => setup),
  image: field(
    'string',
    'Full image name, such as `docker.io/library/python:3`. An image file starts with `./`. `""` without an image.',
    (spec) => {
      const image = imageOf(spec);
      if (image) return canonicalImageName(image);
      // Report a built image as a local file, so that its name cannot match a rule for registry images.
      return spec.build === undefined || spec.image?.startsWith('./') ? (spec.image ?? '') : './';
    },
  ),
  image_registry: field(
    'string',
    'Registry of the image, such as `docker.io`. `""` for an image file, a build or no image.',
    (spec) => {
      const image = imageOf(spec);
      return image ? registryName(image) : '';
    },
  ),
  image_repository: field(
    'string',
    'Image name without tag or digest, such as `docker.io/library/python`. `""` for an image file, a build or no image.',
    (spec) => {
      const image = imageOf(spec);
      return image ? `${registryName(image)}/${image.repository}` : '';
    },
  ),
  cpus: field(
    'double',
    'Reserved CPUs. The default is 1 for a task and 0 for a service.',
    (spec) => demandOf(spec).resources.milliCpus / 1000,
  ),
  memory_bytes: field(
    'int',
    'Reserved memory. The default is 64 MiB.',
    (spec) => demandOf(spec).resources.memoryBytes,
  ),
  cpu_limit: field(
    'double',
    'CPU limit, or 0 for none.',
    ({ limits, resources }) => limits?.cpus ?? resources?.cpus ?? 0,
  ),
  memory_limit_bytes: field(
    'int',
    'Memory limit, or 0 for none.',
    ({ limits, resources }) => limits?.memory_bytes ?? resources?.memory_bytes ?? 0,
  ),
  disk_bytes: field(
    'int',
    'Requested disk space, or 0.',
    ({ resources }) => resources?.disk_bytes ?? 0,
  ),
  gpus: field(
    'int',
    `Number of GPUs. A request for all GPUs of a node counts as ${clusterLimits.devicesPerNodeMax}.`,
    (spec) =>
      spec.resources?.all_gpus
        ? clusterLimits.devicesPerNodeMax
        : (demandOf(spec).gpus?.count ?? 0),
  ),
  gpu_memory_bytes: field(
    'int',
    'Memory reserved on each shared GPU, or 0.',
    ({ resources }) => resources?.gpu_memory_bytes ?? 0,
  ),
  nodes: field(
    'int',
    'Number of nodes of a multi-node job, or 1. The resource fields apply to each node.',
    ({ nodes = 1 }) => nodes,
  ),
  preemptible: field(
    'bool',
    'Whether services and urgent tasks may stop the task.',
    (spec) => spec.preemptible === true,
  ),
  timeout_ms: field(
    'int',
    'Time limit of one attempt, or 0 for none.',
    (spec) => spec.timeout_ms ?? 0,
  ),
  max_retries: field('int', 'Maximum number of retries.', (spec) => spec.max_retries ?? 0),
  priority: field(
    'string',
    '`"low"`, `"normal"`, `"high"` or `"urgent"`.',
    ({ priority = 'normal' }) => priority,
  ),
  isolation: field(
    'string',
    'Requested isolation level, such as `"sandbox"`, or `""` if the node chooses it.',
    ({ isolation = '' }) => isolation,
  ),
  network: field(
    'bool',
    'Whether the task can get outbound network access: by request, or implicitly through ports, links, a project, a build, packages or a setup command.',
    (spec) => {
      const network = networkDemandOf(spec);
      const isOutbound = network?.isOutboundInSandbox || network?.isOutboundInContainer;
      const isForPreparation = spec.build !== undefined || hasSetupNetwork(spec);
      return isOutbound === true || spec.host_network === true || isForPreparation;
    },
  ),
  host_network: field(
    'bool',
    'Whether the task uses the network namespace of its node: by request, or because it has no sandbox. For a node that cannot isolate the task, the rules are evaluated again with `true`.',
    ({ host_network: isHost, isolation = 'sandbox' }) => isHost === true || !isSandboxed(isolation),
  ),
  privileged: field(
    'bool',
    'Whether the task uses privileged container settings.',
    (spec) => privilegedReasons(spec).length > 0,
  ),
  allow_untrusted: field(
    'bool',
    'Whether the task allows untrusted nodes.',
    (spec) => spec.allow_untrusted === true,
  ),
  terminal: field('bool', 'Whether the task runs on a terminal.', (spec) => spec.terminal === true),
  has_inputs: field(
    'bool',
    'Whether the task receives uploaded files, outputs of other tasks, standard input or remote memory regions.',
    (spec) =>
      blobsOf(spec).length > 0 ||
      spec.task_inputs !== undefined ||
      spec.stdin === 'stream' ||
      Object.keys(spec.memory_inputs ?? {}).length > 0,
  ),
  env: field(
    'list(string)',
    'Names of the environment variables. Rules cannot read their values.',
    ({ env = {} }) => Object.keys(env),
    taskLimits.environmentVariablesMax,
  ),
  secrets: field('list(string)', 'Names of the secrets.', ({ secrets = {} }) =>
    Object.keys(secrets),
  ),
  volumes: field('list(string)', 'Names of the volumes.', (spec) => mountedVolumesOf(spec)),
  mounts: field('list(string)', 'Sources of the mounted shared directories.', (spec) =>
    hostMountsOf(spec).map(({ source }) => source),
  ),
  published_ports: field(
    'list(int)',
    'Ports that the gateways publish.',
    ({ ports = {} }) => Object.values(ports).flatMap(({ publish }) => publish ?? []),
    taskLimits.portsPerTaskMax,
  ),
  tags: field(
    'list(string)',
    'Node tags that the task requires.',
    ({ requirements }) => requirements?.tags ?? [],
  ),
};

/** The owner of a task. */
export interface User {
  readonly name: string;
  readonly owner: string;
  readonly role: ApiRole;
}

export const userFields: Readonly<Record<string, Field<User>>> = {
  name: field(
    'string',
    'Name of the user. `""` if the owner belongs to no user.',
    ({ name }) => name,
  ),
  owner: field(
    'string',
    'Owner of the task, such as `user:ann` or `key:ci`.',
    ({ owner }) => owner,
  ),
  role: field('string', '`"submitter"` or `"admin"`.', ({ role }) => role),
};

/**
 * Where the value of a node field comes from:
 * - `admin`: the cluster's records, which the node cannot forge.
 * - `profile`: the node's registration.
 * - `metrics`: the node's heartbeats.
 * - `ping`, `outcomes` and `scheduler`: the controller's own observations.
 *
 * Only `admin` and `profile` fields count as permanent.
 */
export type NodeFieldSource = 'admin' | 'profile' | 'metrics' | 'ping' | 'outcomes' | 'scheduler';

export interface NodeField extends Field<Candidate> {
  readonly source: NodeFieldSource;
}

function from(source: NodeFieldSource, fields: Readonly<Record<string, Field<Candidate>>>) {
  return Object.fromEntries(
    Object.entries(fields).map(([name, one]): [string, NodeField] => [name, { ...one, source }]),
  );
}

/** A field's value may change only together with `Candidate.revision` or `Candidate.attemptCount`. */
export const nodeFields: Readonly<Record<string, NodeField>> = {
  ...from('admin', {
    name: field('string', 'Name of the node.', ({ name }) => name),
    id: field('string', 'ID of the node.', ({ id }) => id),
    trusted: field(
      'bool',
      'False for a borrowed machine (`muster nodes untrust`).',
      ({ isUntrusted }) => isUntrusted !== true,
    ),
    labels: field('map(string, string)', 'Labels (`muster nodes label`).', ({ labels = [] }) =>
      Object.fromEntries(
        [...labels].flatMap((label) => {
          const [key = '', value] = label.split('=');
          // The set also contains the node's former names.
          return value === undefined ? [] : [[key, value]];
        }),
      ),
    ),
    price: field(
      'double',
      'Price (`muster nodes price`). Absent if none is set.',
      ({ price }) => price,
    ),
  }),
  ...from('profile', {
    platform: field('string', 'Such as `"linux"` or `"android"`.', ({ platform }) => platform),
    architecture: field('string', 'Such as `"x64"` or `"arm64"`.', (node) => node.architecture),
    os: field('string', 'Such as `"linux debian Debian GNU/Linux 13"`.', ({ os = '' }) => os),
    tags: field('list(string)', 'Tags from the node’s configuration.', ({ tags }) => [...tags]),
    isolation: field('list(string)', 'Supported isolation levels, such as `"sandbox"`.', (node) =>
      isolationNames.filter((level) => node.isolationLevels.has(level)),
    ),
    cpus: field('double', 'CPUs lent to the cluster.', ({ capacity }) => capacity.milliCpus / 1000),
    memory_bytes: field('int', 'Memory lent to the cluster.', (node) => node.capacity.memoryBytes),
    gpus: field('int', 'Number of usable GPUs.', ({ gpus }) => gpus.count),
    gpu_models: field('list(string)', 'Model of each usable GPU.', ({ gpus }) =>
      gpus.all.map(({ model }) => model),
    ),
  }),
  ...from('metrics', {
    cpu_usage: field(
      'double',
      'CPU usage in percent. Absent until it is reported.',
      ({ metrics }) => metrics?.cpu_usage,
    ),
    memory_usage: field(
      'double',
      'Memory usage in percent. Absent until it is reported.',
      ({ metrics }) => metrics?.memory_usage,
    ),
    temperature: field(
      'double',
      'Highest CPU temperature in °C. Absent without a sensor.',
      ({ metrics }) => metrics?.temperature,
    ),
    battery: field(
      'double',
      'Battery charge in percent. Absent without a battery.',
      ({ metrics }) => metrics?.battery,
    ),
    mains: field(
      'bool',
      'Whether the machine runs on mains power. Absent if unknown.',
      ({ metrics }) => metrics?.mains,
    ),
  }),
  ...from('ping', {
    latency_ms: field(
      'double',
      'Median round-trip time of the last ten pings on the control link. Absent until one is acknowledged.',
      ({ observations }) => observations?.link?.latencyMs,
    ),
    jitter_ms: field(
      'double',
      'Standard deviation of those round-trip times. Absent if `latency_ms` is.',
      ({ observations }) => observations?.link?.jitterMs,
    ),
    loss_percent: field(
      'double',
      'Percentage of those pings without a response in 10 seconds. Absent before the first ping.',
      ({ observations }) => observations?.link?.lossPercent,
    ),
  }),
  ...from('outcomes', {
    reliability: field(
      'double',
      'From 0 to 1: `1 - lost / (ended + 9)` over the attempts on the node, which have a half-life of one hour. An outvoted result counts as five lost attempts.',
      ({ observations }) => observations?.reliability,
    ),
    state_verified: field(
      'bool',
      'Whether the node responded to the last request for its state with a valid signature.',
      ({ observations }) => observations?.signedState != null,
    ),
  }),
  ...from('scheduler', {
    tasks_running: field('int', 'Attempts assigned to the node.', (node) => node.attemptCount),
  }),
};

/** All possible values of the fields that are enumerations. For a list, the values of its entries. */
export const enumerations: ReadonlyMap<string, readonly string[]> = new Map<
  string,
  readonly string[]
>([
  ['task.kind', ['task', 'service']],
  ['task.priority', Object.keys(priorities)],
  ['task.isolation', ['', ...isolationNames]],
  ['user.role', apiRoles],
  ['node.isolation', [...isolationNames]],
]);

export const variables = { task: taskFields, user: userFields, node: nodeFields };
export type Variable = keyof typeof variables;
