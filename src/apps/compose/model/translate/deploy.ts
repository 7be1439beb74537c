/** Translates `deploy`, restart policies, resource limits, health checks and `build`. */

import type { BuildOptions } from '../../../../domain/runtimes/build-options.ts';
import { dockerCheckDefaults } from '../../../../domain/tasks/health.ts';
import { taskLimits } from '../../../../domain/tasks/limits.ts';
import type { TaskSpec } from '../../../../domain/tasks/spec.ts';
import { gatewayLimits } from '../../../gateway/limits.ts';
import { pathWithin, resolvePath } from '../loader/paths.ts';
import type { Value } from '../loader/value.ts';
import { assign, type Draft, type KeyReader, textEntries } from './draft.ts';

/** Sets a limit. In Docker, 0 and -1 mean that there is none. */
export function setLimit(
  { spec }: Draft,
  name: 'cpus' | 'memory_bytes' | 'pids',
  value: Value | undefined,
): void {
  if (value === undefined || value.data === '-1') return;
  const number =
    name === 'cpus' ? value.number() : name === 'pids' ? value.integer() : value.bytes();
  if (number) spec.limits = { ...spec.limits, [name]: number };
}

/** Must run after the limits are read. */
export function reserve(
  { spec }: Draft,
  name: 'cpus' | 'memory_bytes',
  value: Value | undefined,
): void {
  if (value === undefined) return;
  const number = name === 'cpus' ? value.number() : value.bytes();
  if (!number) return;
  if (spec.limits?.[name] !== undefined) spec.resources = { ...spec.resources, [name]: number };
  else
    value.note(
      'not reserved, because Muster would also enforce the reservation as a limit; set a limit to reserve it',
    );
}

export function requestGpus(draft: Draft, request: Value): void {
  const fields = request.fields('capabilities', 'driver', 'count', 'device_ids', 'options');
  const capabilities = fields.capabilities?.texts() ?? ['gpu'];
  if (!capabilities.includes('gpu') && fields.driver?.data !== 'nvidia') {
    return request.problem('only GPUs can be reserved; use devices for other hardware');
  }
  fields.options?.problem('driver options are not supported');
  const driver = fields.driver?.text();
  const count =
    fields.count?.data === 'all' || fields.count?.data === '-1' ? undefined : fields.count;
  if (!fields.device_ids) shareGpus(draft, count?.integer(0, 64) ?? 'all', driver);
  for (const id of fields.device_ids?.items() ?? [])
    requestGpuById(draft, id, id.text() ?? '', driver);
}

/** @param id An index, a UUID, `all`, or one of these as a CDI name, such as `nvidia.com/gpu=0`. */
export function requestGpuById(draft: Draft, at: Value, id: string, driver?: string): void {
  const [, vendor = driver, name = id] = /^(\w+)[\w.]*\/gpu=(.*)/.exec(id) ?? [];
  if (name !== 'all')
    at.note(
      'Muster chooses the GPU; to select a kind, set x-muster.node to a selector such as model:4090',
    );
  shareGpus(draft, name === 'all' ? 'all' : 1, vendor);
}

/** As in Docker, other containers can use the same GPUs, and no memory is reserved. */
export function shareGpus(draft: Draft, count: number | 'all', vendor = ''): void {
  if (count === 0) return;
  const { gpus = 0, ...others } = draft.spec.resources ?? {};
  draft.spec.resources = {
    gpu_memory_bytes: 0,
    ...others,
    ...(count === 'all' ? { gpus: Math.max(1, gpus), all_gpus: true } : { gpus: gpus + count }),
  };
  if (['nvidia', 'amd', 'intel'].includes(vendor)) draft.gpuVendor = vendor;
}

function setRestart(
  { spec }: Draft,
  policy: NonNullable<TaskSpec['restart']>,
  attempts?: number,
): void {
  spec.restart = policy;
  delete spec.max_retries;
  if (attempts && policy === 'on-failure')
    spec.max_retries = Math.min(attempts, taskLimits.retriesMax);
}

export const readRestart: KeyReader = (value, draft) => {
  const [policy = '', attempts] = (value.text() ?? '').replace(/^(false|none|)$/, 'no').split(':');
  const choice = value.part(policy).choice('no', 'always', 'on-failure', 'unless-stopped');
  const count = attempts === undefined ? undefined : value.part(attempts).integer();
  if (choice) setRestart(draft, choice === 'unless-stopped' ? 'always' : choice, count);
};

export const readReplicas = (value: Value | undefined, draft: Draft): void =>
  assign(draft, 'replicas', value?.integer(0, gatewayLimits.serviceReplicasMax));

const architectures: Readonly<Record<string, string>> = {
  amd64: 'x64',
  x86_64: 'x64',
  aarch64: 'arm64',
};
const architectureOf = (name: string) =>
  Object.hasOwn(architectures, name) ? (architectures[name] ?? name) : name;

export const readPlatform: KeyReader = (value, { spec }) => {
  const [platform = '', architecture] = (value.text() ?? '').split('/');
  if (platform === '') return;
  spec.requirements = {
    platform,
    ...(architecture && { architecture: architectureOf(architecture) }),
  };
};

/** Converts a Swarm constraint to a term of a node selector. */
function readConstraint(item: Value, draft: Draft): void {
  const [, field = '', operator, wanted = ''] =
    /^([\w./-]+)\s*([=!])=\s*([\w./-]+)$/.exec(item.text()?.trim() ?? '') ?? [];
  const label = /^(?:node|engine)\.labels\.(.+)/.exec(field)?.[1];
  const term =
    new Map([
      ['node.hostname', wanted],
      ['node.id', wanted],
      ['node.platform.os', `os:${wanted}`],
      ['node.platform.arch', `platform:${architectureOf(wanted)}`],
    ]).get(field) ??
    (label && `${label}:${wanted}`);
  if (field === 'node.role')
    item.note('Muster has no manager role, so any worker can run the service');
  else if (term) draft.constraints.push(`${operator === '!' ? '-' : ''}${term}`);
  else
    item.problem(
      'expected node.hostname, node.id, node.labels.NAME or node.platform.os or arch, with == or !=',
    );
}

export const readDeploy: KeyReader = (value, draft) => {
  const fields = value.fields(
    ...(['mode', 'replicas', 'resources', 'restart_policy', 'placement', 'labels'] as const),
    ...(['update_config', 'rollback_config', 'endpoint_mode'] as const),
  );
  readReplicas(fields.replicas, draft);
  const mode = fields.mode?.choice('replicated', 'global', 'replicated-job', 'global-job');
  if (mode?.startsWith('global')) draft.replicas = 'each';
  if (mode?.endsWith('job')) setRestart(draft, 'on-failure');
  readResources(fields.resources, draft);
  if (fields.restart_policy) {
    const policy = fields.restart_policy.fields('condition', 'max_attempts', 'delay', 'window');
    const condition = policy.condition?.choice(
      'none',
      'no',
      'on-failure',
      'any',
      'always',
      'unless-stopped',
    );
    const choice =
      condition === 'on-failure' ? condition : condition?.startsWith('no') ? 'no' : 'always';
    setRestart(draft, choice, policy.max_attempts?.integer());
    if (choice === 'always')
      policy.max_attempts?.note('this applies only to the condition on-failure');
    (policy.delay ?? policy.window)?.note(
      'the delay between restarts starts at 1s and doubles up to 5m',
    );
  }
  const { constraints, ...preferences } =
    fields.placement?.fields('constraints', 'preferences', 'max_replicas_per_node') ?? {};
  for (const item of constraints?.items() ?? []) readConstraint(item, draft);
  for (const other of Object.values(preferences))
    other.note('not enforced: replicas prefer different nodes');
  const { order, ...pacing } =
    fields.update_config?.fields(
      'order',
      'parallelism',
      'delay',
      'failure_action',
      'monitor',
      'max_failure_ratio',
    ) ?? {};
  draft.isStartFirst = order?.choice('start-first', 'stop-first') === 'start-first';
  (Object.values(pacing)[0] ?? fields.rollback_config)?.note(
    'an update replaces one replica at a time, and is rolled back if a new replica fails',
  );
  fields.labels?.note('labels are not stored');
  fields.endpoint_mode?.note('the name of the service resolves to the addresses of its replicas');
};

function readResources(value: Value | undefined, draft: Draft): void {
  const { limits, reservations } = value?.fields('limits', 'reservations') ?? {};
  const limit = limits?.fields('cpus', 'memory', 'pids');
  setLimit(draft, 'cpus', limit?.cpus);
  setLimit(draft, 'memory_bytes', limit?.memory);
  setLimit(draft, 'pids', limit?.pids);
  const reserved = reservations?.fields('cpus', 'memory', 'devices', 'generic_resources');
  reserve(draft, 'cpus', reserved?.cpus);
  reserve(draft, 'memory_bytes', reserved?.memory);
  reserved?.generic_resources?.problem('not supported: reserve GPUs with devices');
  for (const request of reserved?.devices?.items() ?? []) requestGpus(draft, request);
}

export const readHealthcheck: KeyReader = (value, { spec }) => {
  const fields = value.fields(
    'test',
    'interval',
    'timeout',
    'retries',
    'start_period',
    'start_interval',
    'disable',
  );
  const [first, ...rest] = fields.test?.items() ?? [];
  const kind = first?.choice('CMD', 'CMD-SHELL', 'NONE');
  if (fields.disable?.boolean() || kind === 'NONE') {
    spec.health = { disable: true, on_unhealthy: 'unready' };
    return;
  }
  if (first === undefined && spec.health?.from_image === undefined)
    return value.problem('the service has no image, so its health check needs a test');
  const words = rest.map((word) => word.text() ?? '');
  if (first && words.length === 0) return first.problem('the test has no command');
  const command = kind === 'CMD' ? words : ['/bin/sh', '-c', words.join(' ')];
  const health: NonNullable<TaskSpec['health']> = {
    ...(first ? { command, ...dockerCheckDefaults } : spec.health),
    on_unhealthy: 'unready',
  };
  const duration = (at: Value | undefined, msMax: number) => {
    const ms = at?.durationMs();
    // As in Docker, 0 selects the default.
    if (!ms) return undefined;
    const clamped = Math.min(Math.max(ms, 100), msMax);
    if (clamped !== ms)
      at?.note(`${clamped / 1000}s is used, which is the nearest supported value`);
    return clamped;
  };
  assign(health, 'interval_ms', duration(fields.interval, 3_600_000));
  assign(health, 'timeout_ms', duration(fields.timeout, 600_000));
  assign(health, 'start_period_ms', duration(fields.start_period, taskLimits.timeoutMsMax));
  assign(health, 'start_interval_ms', duration(fields.start_interval, 3_600_000));
  const retries = fields.retries?.integer(0, 100_000);
  if (retries) health.retries = retries;
  spec.health = health;
};

/** The input that holds a build context. */
export const contextInput = 'build-context.tar';
/** The name in the context of a Dockerfile that is inline or outside the context directory. */
export const addedDockerfile = '.muster.Dockerfile';

export const readBuild: KeyReader = (value, draft, { project, source }) => {
  const unsupported = [
    'additional_contexts',
    'secrets',
    'ssh',
    'privileged',
    'entitlements',
    'extra_hosts',
    'ulimits',
    'shm_size',
    'isolation',
  ] as const;
  const unused = ['cache_from', 'cache_to', 'tags', 'platforms', 'provenance', 'sbom'] as const;
  const fields = value.fields(
    ...(['context', 'dockerfile', 'dockerfile_inline', 'args', 'target', 'labels'] as const),
    ...(['network', 'no_cache', 'pull'] as const),
    ...unsupported,
    ...unused,
  );
  const directory = fields.context?.text() ?? source.directory;
  const text = fields.dockerfile_inline?.text();
  const path = resolvePath(directory, fields.dockerfile?.text() ?? 'Dockerfile');
  const obstacle = !directory.startsWith('/')
    ? 'a remote build context is not supported: clone the repository'
    : source.describe(directory)?.type !== 'directory'
      ? `the build context ${directory} does not exist`
      : text === undefined && source.describe(path)?.type !== 'file'
        ? `${path} does not exist`
        : undefined;
  const { image } = draft.spec;
  const policy = draft.at.get('pull_policy')?.data ?? null;
  if (
    image !== undefined &&
    policy !== 'build' &&
    (obstacle !== undefined || (policy !== null && policy !== 'never'))
  ) {
    return value.note(
      `${image} is pulled instead of built, because ${obstacle ?? 'of pull_policy'}`,
    );
  }
  if (obstacle !== undefined) value.problem(obstacle);
  if (image !== undefined)
    value.note(
      `the built image is not tagged ${image}; to pull that image instead, set pull_policy: missing`,
    );
  for (const key of unsupported)
    fields[key]?.problem('not supported: build the image yourself, and push it to a registry');
  for (const key of unused)
    fields[key]?.note('not applied: the image is built for the node that runs it, and stays there');
  const build: BuildOptions = {
    dockerfile: (text === undefined ? pathWithin(directory, path) : undefined) ?? addedDockerfile,
  };
  const args = [...(fields.args?.entries() ?? [])].flatMap(([name, arg]) => {
    const given = arg.data === null ? project.variable(name) : arg.text();
    return given === undefined ? [] : [[name, given] as const];
  });
  if (args.length > 0) build.args = Object.fromEntries(args);
  assign(build, 'labels', fields.labels && textEntries(fields.labels));
  assign(build, 'target', fields.target?.text());
  assign(build, 'no_cache', fields.no_cache?.boolean());
  assign(build, 'pull', fields.pull?.boolean());
  const network = fields.network?.choice('host', 'none', 'default');
  if (network !== 'default') assign(build, 'network', network);
  Object.assign(draft.spec, { build, image: `./${contextInput}`, isolation: 'container' });
  draft.build = { directory, dockerfile: text === undefined ? { path } : { text } };
};
