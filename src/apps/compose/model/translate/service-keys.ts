/** The keys of a Compose service: what each one means in Muster, and how it is translated. */

import { taskLimits } from '../../../../domain/tasks/limits.ts';
import { registryTargetOf } from '../../../../domain/tasks/registry-secret.ts';
import type { Value } from '../loader/value.ts';
import {
  readBuild,
  readDeploy,
  readHealthcheck,
  readPlatform,
  readReplicas,
  readRestart,
  requestGpuById,
  requestGpus,
  reserve,
  setLimit,
} from './deploy.ts';
import { assign, type ContainerOptions, type KeyReader, textEntries } from './draft.ts';
import { gatewayKeys, readGatewayKeys } from './gateway.ts';
import { readLogging } from './logging.ts';
import { readExpose, readPorts } from './network.ts';
import {
  hasImage,
  readConfigs,
  readSecrets,
  readTmpfs,
  readVolumes,
  readVolumesFrom,
} from './storage.ts';

interface ServiceKey {
  /** `mapped` keys have an equivalent, and the plan prints how it differs. */
  readonly support: 'yes' | 'privileged' | 'mapped' | 'no';
  /** For the reference page. */
  readonly description: string;
  /** Absent if the loader or `translate.ts` reads the key. */
  readonly read?: KeyReader;
}

const honoured = (description: string, read?: KeyReader): ServiceKey => ({
  support: 'yes',
  description,
  ...(read && { read }),
});
const privileged = (description: string, read: KeyReader): ServiceKey => ({
  support: 'privileged',
  description,
  read,
});
const mapped = (
  description: string,
  read: KeyReader = (value) => value.note(description),
): ServiceKey => ({ support: 'mapped', description, read });
const rejected = (description: string): ServiceKey => ({
  support: 'no',
  description,
  read: (value) => value.problem(`not supported: ${description}`),
});

/** Reads a key into the field of `spec.container`. */
const into =
  <Key extends keyof ContainerOptions>(
    key: Key,
    read: (value: Value) => ContainerOptions[Key] | undefined,
  ): KeyReader =>
  (value, { container }) => {
    const result = read(value);
    const isEmpty =
      result === false || result === '' || (Array.isArray(result) && result.length === 0);
    if (!isEmpty) assign(container, key, result);
  };
const text = (value: Value) => value.text();
const texts = (value: Value) => value.texts();
const boolean = (value: Value) => value.boolean();

const readUlimits = into('ulimits', (value) => {
  const limits = [...value.entries()].map(([name, limit]) => {
    const { soft = limit, hard = limit } = limit.isMapping ? limit.fields('soft', 'hard') : {};
    return [name, { soft: soft.integer(-1) ?? 0, hard: hard.integer(-1) ?? 0 }] as const;
  });
  return Object.fromEntries(limits);
});

const readExtraHosts = into('extra_hosts', (value) => {
  const hosts = new Map<string, string[]>();
  for (const [host = '', address = ''] of value.texts().map((pair) => pair.split('='))) {
    hosts.set(host, [...(hosts.get(host) ?? []), address]);
  }
  return Object.fromEntries(hosts);
});

const readSecurityOptions: KeyReader = (value, { container }) => {
  for (const item of value.items()) {
    const [, name = '', setting] = /^([^:=]*)(?:[:=](.*))?$/s.exec(item.text() ?? '') ?? [];
    if (name === 'no-new-privileges') {
      assign(container, 'no_new_privileges', setting === undefined || item.part(setting).boolean());
    } else container.security_opt = [...(container.security_opt ?? []), `${name}=${setting ?? ''}`];
  }
};

const readDevices: KeyReader = (value, draft) => {
  for (const item of value.items()) {
    const { source, target, permissions } = item.fields('source', 'target', 'permissions');
    const host = source?.text() ?? item.problem('source is required') ?? '';
    if (/^[\w.]+\/gpu=/.test(host)) requestGpuById(draft, item, host);
    else {
      const device = {
        host,
        container: target?.text() ?? host,
        permissions: permissions?.text() ?? 'rwm',
      };
      draft.container.devices = [...(draft.container.devices ?? []), device];
    }
  }
};

/** Muster's own settings of a service. `port` is read by `orderPorts`. */
const readExtension: KeyReader = (value, draft) => {
  const fields = value.fields(
    'name',
    'node',
    'port',
    'gpu_memory',
    'registry_secret',
    'per_replica_volumes',
    'on_unhealthy',
    ...gatewayKeys,
  );
  assign(draft, 'name', fields.name?.text());
  assign(draft, 'hasPerReplicaVolumes', fields.per_replica_volumes?.boolean());
  readGatewayKeys(fields, draft);
  const onUnhealthy = fields.on_unhealthy?.choice('restart', 'unready');
  if (onUnhealthy) draft.spec.health = { ...draft.spec.health, on_unhealthy: onUnhealthy };
  const selector = fields.node?.text();
  if (selector !== undefined) draft.constraints.push(selector);
  const login = fields.registry_secret?.text();
  if (login !== undefined) {
    const target = registryTargetOf(draft.spec.image);
    if (target) draft.spec.secrets = { ...draft.spec.secrets, [login]: target };
    else fields.registry_secret?.problem('the service has no image from a registry');
  }
  const gpuBytes = fields.gpu_memory?.bytes();
  if (gpuBytes !== undefined)
    draft.spec.resources = { ...draft.spec.resources, gpu_memory_bytes: gpuBytes };
  else if (draft.spec.resources?.gpus && draft.options.idle_ms)
    value.note(
      'without gpu_memory, Muster frees no memory on a shared GPU when this service wakes',
    );
};

const notScheduled = 'not applied: use cpus to limit the CPU time of the service';
const noSwap = 'not applied: a service with a memory limit does not use swap';
const windows = rejected('this key is for Windows containers');
const noLabels = mapped(
  'labels are not stored, so programs that read them through the Docker socket do not find the service',
);
const noHooks = rejected('use the entrypoint, or a one-off service with depends_on');

/** Keys are read in this order. */
export const serviceKeys: Readonly<Record<string, ServiceKey>> = {
  image: honoured(
    'without `image` and `build`, `command` runs on the node’s own programs in a sandbox',
    (value, { spec }) => {
      if (/^\.{0,2}\//.test(value.text() ?? ''))
        value.problem('expected the name of an image in a registry');
      else assign(spec, 'image', value.text());
    },
  ),
  build: privileged('built by Docker or Podman on the node that runs the service', readBuild),
  command: honoured('', (value, { spec }) => void spec.command.push(...value.texts())),
  entrypoint: honoured('', (value, draft) => {
    const words = value.texts().filter((word, index) => index > 0 || word !== '');
    if (hasImage(draft)) draft.spec.entrypoint = words;
    else draft.spec.command.unshift(...words);
  }),
  environment: honoured('', (value, { spec }) => assign(spec, 'env', textEntries(value))),
  env_file: honoured('with `required` and `format`'),
  working_dir: honoured('', (value, { spec }) => assign(spec, 'workdir', value.text())),
  user: honoured('', into('user', text)),
  group_add: honoured('', into('group_add', texts)),
  init: honoured('', into('init', boolean)),
  tty: honoured('', into('tty', boolean)),
  read_only: honoured('', into('read_only', boolean)),
  stop_signal: honoured('', into('stop_signal', text)),
  stop_grace_period: honoured('at most one hour', (value, { spec }) => {
    const ms = value.durationMs();
    if (ms !== undefined && ms > taskLimits.graceMsMax)
      value.note('the grace period is limited to 1h');
    assign(spec, 'grace_ms', ms && Math.min(ms, taskLimits.graceMsMax));
  }),
  restart: honoured(
    'the default is `no`; a service is always replaced if its node fails',
    readRestart,
  ),
  healthcheck: honoured(
    'defaults to the check of the image; an unhealthy service gets no requests from the gateway, and is restarted only with `x-muster.on_unhealthy`',
    readHealthcheck,
  ),
  depends_on: honoured('all conditions, `required` and `restart`'),
  extends: honoured(''),
  profiles: honoured('select them with `--profile` or `COMPOSE_PROFILES`'),
  ports: honoured(
    'TCP and UDP, published on every gateway; one TCP port also gets an HTTPS URL',
    readPorts,
  ),
  expose: honoured('', readExpose),
  networks: honoured('with `aliases` and `ipv4_address`'),
  network_mode: honoured(
    '`bridge`, `none`, `service:NAME`, `container:NAME` within the project, and `host`, which is privileged',
  ),
  links: honoured(''),
  container_name: honoured('an additional host name of the service'),
  hostname: honoured('', (value, draft) => {
    if (hasImage(draft)) assign(draft.container, 'hostname', value.text() || undefined);
  }),
  dns: honoured('', into('dns', texts)),
  dns_search: honoured('', into('dns_search', texts)),
  dns_opt: honoured('', into('dns_options', texts)),
  extra_hosts: honoured('', readExtraHosts),
  volumes: honoured(
    'named, anonymous, bind and tmpfs; the Docker socket and system paths are privileged',
    readVolumes,
  ),
  volumes_from: honoured('services of the project only', readVolumesFrom),
  tmpfs: honoured('', readTmpfs),
  shm_size: honoured(
    '',
    into('shm_bytes', (value) => value.bytes() || undefined),
  ),
  secrets: honoured(
    'from `file`, `environment` or `external`; mounted in `/run/secrets`',
    readSecrets,
  ),
  configs: honoured('from `file`, `environment` or `content`', readConfigs),
  cpus: honoured('', (value, draft) => setLimit(draft, 'cpus', value)),
  mem_limit: honoured('', (value, draft) => setLimit(draft, 'memory_bytes', value)),
  pids_limit: honoured('', (value, draft) => setLimit(draft, 'pids', value)),
  cpu_quota: honoured('', (value, draft) => {
    const periodUs = draft.at.get('cpu_period')?.integer(1000) ?? 100_000;
    setLimit(draft, 'cpus', value.part(String(Math.max(0, value.integer(-1) ?? 0) / periodUs)));
  }),
  cpu_period: honoured(''),
  scale: honoured('', readReplicas),
  deploy: honoured(
    '`mode`, `replicas`, `resources` with GPUs, `restart_policy`, placement `constraints` and the update `order`',
    readDeploy,
  ),
  mem_reservation: honoured('only together with a memory limit', (value, draft) =>
    reserve(draft, 'memory_bytes', value),
  ),
  gpus: honoured('the GPUs are shared with other containers', (value, draft) => {
    for (const request of value.data === 'all' ? [value.withFields({})] : value.items())
      requestGpus(draft, request);
  }),
  platform: honoured('selects a node of that platform', readPlatform),
  ulimits: honoured('', readUlimits),
  sysctls: honoured('those of the container’s own namespaces', into('sysctls', textEntries)),
  cap_drop: honoured('', into('cap_drop', texts)),
  'x-muster': honoured('see [the guide](../guides/compose.md#muster-settings)', readExtension),
  privileged: privileged('', into('privileged', boolean)),
  cap_add: privileged('unless every capability is a default one', into('cap_add', texts)),
  devices: privileged('', readDevices),
  security_opt: privileged('except `no-new-privileges`', readSecurityOptions),
  pid: privileged(
    '`host` only',
    into('host_pid', (value) => value.data !== '' && value.choice('host') === 'host'),
  ),
  ipc: privileged(
    '`host`, or `private`, which is the default',
    into('host_ipc', (value) => value.choice('host', 'private', 'shareable') === 'host'),
  ),
  runtime: mapped(
    '`nvidia` shares the NVIDIA GPUs, and `runc` is the default; other runtimes are rejected',
    (value, draft) => {
      if (value.choice('runc', 'nvidia') !== 'nvidia') return;
      if (draft.spec.resources?.gpus) draft.gpuVendor = 'nvidia';
      else {
        const ids = (draft.spec.env?.['NVIDIA_VISIBLE_DEVICES'] ?? 'all').split(',');
        for (const id of ids.filter((one) => !['', 'none', 'void'].includes(one)))
          requestGpuById(draft, value, id, 'nvidia');
      }
    },
  ),
  pull_policy: honoured(
    'with `always`, or a period such as `daily`, every deployment looks up the tag, as with `--pull`; with `never`, an admin’s service needs the image on its node',
    (value, draft) => {
      const policy = value.text() ?? '';
      if (policy === 'never') draft.pullPolicy = policy;
      if (/^(always|daily|weekly|refresh|every_.*)$/.test(policy)) draft.pullPolicy = 'always';
    },
  ),
  pull_refresh_after: mapped('with pull_policy: refresh, each deployment looks up the tag'),
  logging: mapped(
    '`max-size` times `max-file` limits the [stored output](../guides/services.md#logs), and the driver `none` keeps none; output is forwarded to no driver',
    readLogging,
  ),
  labels: mapped(
    'Traefik’s host and port labels become a [gateway route](../guides/compose.md#traefik-labels); no label is visible through the Docker socket',
    noLabels.read,
  ),
  label_file: noLabels,
  annotations: mapped('annotations are not stored'),
  stdin_open: mapped('standard input is empty; for an interactive shell, use muster exec'),
  attach: mapped('muster deploy prints no output of services; read it with muster projects logs'),
  develop: mapped('files are not watched; deploy again after a change'),
  domainname: mapped('not applied: write the full name in hostname'),
  mac_address: mapped('not applied: the interface of a service is not visible on the LAN'),
  cpu_shares: mapped(notScheduled),
  cpuset: mapped(notScheduled),
  blkio_config: mapped('not applied: Muster does not limit disk throughput'),
  memswap_limit: mapped(noSwap),
  mem_swappiness: mapped(noSwap),
  oom_score_adj: mapped('not applied: Muster sets the OOM score of workloads itself'),
  oom_kill_disable: mapped('not applied: a service that exceeds its memory limit is killed'),
  cgroup: mapped(
    '`private` is the default; `host` is rejected',
    (value) => void value.choice('private'),
  ),
  cgroup_parent: rejected('Muster manages the cgroups of workloads'),
  cpu_rt_period: rejected('workloads cannot use real-time scheduling'),
  cpu_rt_runtime: rejected('workloads cannot use real-time scheduling'),
  device_cgroup_rules: mapped(
    'not applied: the service can open only the devices that it lists in devices',
  ),
  external_links: rejected('move the other service into this project, or use its published port'),
  userns_mode: rejected('the node chooses the user namespace'),
  uts: rejected('set hostname instead'),
  storage_opt: rejected('the size of the root file system cannot be set'),
  post_start: noHooks,
  pre_stop: noHooks,
  provider: rejected('Compose plugins do not run in a cluster'),
  models: rejected('run a model server as a service'),
  use_api_socket: rejected('mount /var/run/docker.sock in volumes'),
  cpu_count: windows,
  cpu_percent: windows,
  credential_spec: windows,
  isolation: windows,
};
