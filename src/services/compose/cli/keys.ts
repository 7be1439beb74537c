/**
 * The supported keys of a Compose service, how each maps to a task spec, and variable
 * interpolation.
 */
import { BlockList, isIP } from 'node:net';
import type { Environment } from '../../../cli/environment.ts';
import { splitWords } from '../../../lib/command-text.ts';
import { parseDuration } from '../../../lib/duration.ts';
import { MusterError } from '../../../lib/errors.ts';
import { parseSize } from '../../../lib/size.ts';
import type { TaskSpec } from '../../../tasks/model/spec.ts';
import type { YamlValue } from './place.ts';

/** A Compose service, filled in as its keys are parsed. */
export interface ComposeService {
  readonly name: string;
  readonly at: YamlValue;
  entrypoint: readonly string[];
  command: readonly string[];
  replicas: number | 'each' | undefined;
  /** Paths from `env_file`. */
  readonly envFiles: string[];
  /** Environment variables. If a value is undefined, it is taken from the CLI's environment. */
  readonly env: Record<string, string | undefined>;
  /** Dependencies by name, each with its position in the file. */
  readonly dependsOn: Map<string, YamlValue>;
  /** Whether the service has a Compose profile, in which case it is deployed only when named. */
  isOptional: boolean;
  /** Container ports that the file binds to a loopback address, with that address. */
  readonly loopbackPorts: Map<number, string>;
  spec: Omit<TaskSpec, 'command'>;
}

/** Definition of one supported service key. */
interface Key {
  /** Description for the generated documentation. */
  readonly description: string;
  /** Absent if the key is accepted but ignored. */
  readonly read?: (at: YamlValue, service: ComposeService) => void;
}

const ignored = (reason: string): Key => ({ description: `ignored: ${reason}` });

/** All supported service keys. Any other key is rejected. */
export const serviceKeys: Readonly<Record<string, Key>> = {
  image: {
    description: 'the container image; requires a node that can run images',
    read: (at, { spec }) => void Object.assign(spec, { image: at.text() }),
  },
  command: {
    description: 'the command and its arguments, as a list or a string; it is not run in a shell',
    read: (at, service) => void (service.command = wordsOf(at)),
  },
  entrypoint: {
    description: 'overrides the image’s entrypoint and precedes `command`',
    read: (at, service) => void (service.entrypoint = wordsOf(at)),
  },
  environment: {
    description:
      'a list or a map; a name without a value is taken from the environment of `muster deploy`',
    read: (at, { env }) => {
      if (at.isMap) {
        for (const one of at.fields()) env[one.key] = one.value === null ? undefined : one.text();
      } else {
        for (const one of at.items()) {
          const [, name = '', value] = /^([^=]*)(?:=(.*))?$/s.exec(one.text()) ?? [];
          env[name] = value;
        }
      }
    },
  },
  env_file: {
    description: 'files of `NAME=VALUE` lines',
    read: (at, { envFiles }) => void envFiles.push(...at.items().map((one) => one.text())),
  },
  ports: {
    description:
      'TCP container ports. The host port is ignored, because the service is reached by its hostname. A port that is bound to a loopback address (`127.0.0.1:8080:80`, `host_ip: ::1`) is private, as with `expose`',
    read: readPorts,
  },
  volumes: {
    description:
      'named volumes, each used by one service; bind mounts and read-only volumes are rejected',
    read: readVolumes,
  },
  secrets: {
    description:
      'mounted under `/run/secrets`; a secret with a `file` or `environment` source is updated on every deploy',
    read: readSecrets,
  },
  healthcheck: {
    description: '`test`, `interval`, `timeout`, `start_period`; `retries` is always 3',
    read: readHealth,
  },
  deploy: {
    description:
      '`replicas`, `mode`, and `cpus` and `memory` in `resources.limits`; update and restart settings are ignored',
    read: readDeploy,
  },
  scale: {
    description: 'same as `deploy.replicas`',
    read: (at, service) => void (service.replicas = at.number()),
  },
  cpus: {
    description: 'CPU reservation and limit',
    read: (at, { spec }) => void (spec.resources = { ...spec.resources, cpus: at.number() }),
  },
  mem_limit: { description: 'memory reservation and limit', read: readMemory },
  depends_on: {
    description:
      'dependencies are ready before the service starts, and are reachable by name on their first port',
    read: (at, { dependsOn }) => {
      if (at.isMap) for (const one of at.fields()) dependsOn.set(one.key, one);
      else for (const one of at.items()) dependsOn.set(one.text(), one);
    },
  },
  restart: {
    description: 'any value except `no`, because services are always restarted',
    read: (at) => {
      if (at.text() === 'no' || at.value === false) {
        at.problem(
          '"no" is not supported: services always restart; for a one-off task, use muster run',
        );
      }
    },
  },
  stop_grace_period: {
    description: 'grace period between SIGTERM and SIGKILL',
    read: (at, { spec }) => void (spec.grace_ms = durationOf(at)),
  },
  profiles: {
    description: 'the service is deployed only when named: `muster deploy -f compose.yaml NAME`',
    read: (at, service) => void (service.isOptional = at.items().length > 0),
  },
  expose: {
    description:
      'private ports, which have no gateway route and are reachable only through a link. If a well-known image such as `postgres` lists no port, its default port is added as a private port',
    read: (at, { spec }) => {
      for (const one of at.items()) {
        const number = portOf(one, one.text());
        if (number !== undefined) spec.ports = withPort(spec.ports, number, true);
      }
    },
  },
  working_dir: {
    description: 'working directory of the command',
    read: (at, { spec }) => void (spec.workdir = at.text()),
  },
  container_name: ignored('replicas are named after the service'),
  hostname: ignored('the service sees its node’s hostname'),
  init: ignored('every container already has an init process'),
  labels: ignored('Muster does not use container labels'),
  logging: ignored('use `muster services logs`'),
  networks: ignored('all services share one network'),
  pull_policy: ignored('a node pulls an image only if it is missing'),
  stdin_open: ignored('services have no stdin'),
  tty: ignored('services have no terminal'),
};

function wordsOf(at: YamlValue): readonly string[] {
  if (Array.isArray(at.value)) return at.items().map((one) => one.text());
  const words = at.value === null ? [] : splitWords(at.text());
  if (words === null) at.problem('unterminated quote');
  return words ?? [];
}

const durationOf = (at: YamlValue) => at.try(() => parseDuration(at.text())) ?? 0;

function readMemory(at: YamlValue, { spec }: ComposeService): void {
  const bytes = at.try(() => parseSize(at.text().replace(/b$/i, ''))) ?? 0;
  spec.resources = { ...spec.resources, memory_bytes: bytes };
}

type Ports = NonNullable<TaskSpec['ports']>;

function readPorts(at: YamlValue, { spec, loopbackPorts }: ComposeService): void {
  let ports: Ports = {};
  for (const one of at.items()) {
    const fields = new Map(one.isMap ? one.fields().map((field) => [field.key, field]) : []);
    const text = one.isMap
      ? `${fields.get('target')?.text() ?? ''}/${fields.get('protocol')?.text() ?? 'tcp'}`
      : one.text();
    const number = portOf(one, text);
    if (number === undefined) continue;
    // The short syntax is [[HOST_IP:]HOST_PORT:]CONTAINER_PORT.
    const host = one.isMap ? fields.get('host_ip')?.text() : hostIpOf(text);
    const isPrivate = host !== undefined && host !== '' && isLoopback(one, host);
    if (isPrivate) loopbackPorts.set(number, host);
    ports = withPort(ports, number, isPrivate);
  }
  // Entries of `ports` come before those of `expose`, whatever the order of the two keys.
  if (Object.keys(ports).length > 0) spec.ports = { ...ports, ...spec.ports, ...ports };
}

/**
 * Extracts the host IP address from the short port syntax. The host port may be missing, as in
 * `127.0.0.1:80`.
 */
function hostIpOf(text: string): string {
  return text.replace(/(?:^|:)[^:]*$/, '').replace(/(?:^|:)[\d-]*$/, '');
}

/**
 * Whether `host` is a loopback address. An invalid address is reported as a problem, so that a typo
 * cannot make a port public.
 */
function isLoopback(at: YamlValue, host: string): boolean {
  const address = host.replace(/^\[(.*)\]$/, '$1');
  const family = isIP(address);
  if (family === 0) {
    at.problem(`${host} is not an IP address; write the port like 127.0.0.1:8080:80`);
    return true;
  }
  const loopback = new BlockList();
  loopback.addSubnet('127.0.0.0', 8, 'ipv4');
  loopback.addAddress('::1', 'ipv6');
  return loopback.check(address, family === 4 ? 'ipv4' : 'ipv6');
}

/** Adds a port. A port that is listed several times is public if any of its entries is. */
export function withPort(ports: Ports | undefined, number: number, isPrivate: boolean): Ports {
  const name = `port_${number}`;
  if (isPrivate && ports?.[name] !== undefined) return ports;
  return { ...ports, [name]: { number, ...(isPrivate && { private: true }) } };
}

/** Returns the container port, or reports a problem and returns undefined. */
function portOf(at: YamlValue, text: string): number | undefined {
  const number = Number(/^(?:.*:)?(\d{1,5})(?:\/tcp)?$/.exec(text)?.[1]);
  if (number >= 1 && number <= 65_535) return number;
  at.problem('expected a single TCP port, e.g. 8080:80');
  return undefined;
}

/**
 * Default ports of common Docker Hub images. Compose files often omit a port that only other
 * services connect to.
 */
const knownPorts: Readonly<Record<string, number>> = {
  elasticsearch: 9200,
  influxdb: 8086,
  mariadb: 3306,
  memcached: 11_211,
  mongo: 27_017,
  mysql: 3306,
  nats: 4222,
  postgres: 5432,
  rabbitmq: 5672,
  redis: 6379,
  valkey: 6379,
};

export function knownPortOf(image = ''): number | undefined {
  const [, name = ''] = /([^/:@]+)(?:[:@][^/]*)?$/.exec(image) ?? [];
  return Object.hasOwn(knownPorts, name) ? knownPorts[name] : undefined;
}

function readVolumes(at: YamlValue, { spec }: ComposeService): void {
  spec.volumes = {};
  for (const one of at.items()) {
    const fields = new Map(one.isMap ? one.fields().map((field) => [field.key, field]) : []);
    const text = one.isMap
      ? `${fields.get('source')?.text() ?? ''}:${fields.get('target')?.text() ?? ''}`
      : one.text();
    const [, name = '', path = ''] = /^([A-Za-z0-9][\w.-]*):(\/[^:]*)(?::rw)?$/.exec(text) ?? [];
    if (name === '' || fields.get('read_only')?.value === true) {
      one.problem('only writable named volumes (data:/data) are supported, not bind mounts');
    } else spec.volumes[name] = path;
  }
  if (Object.keys(spec.volumes).length === 0) delete spec.volumes;
}

function readSecrets(at: YamlValue, { spec }: ComposeService): void {
  spec.secrets = {};
  for (const one of at.items()) {
    const fields = new Map(one.isMap ? one.fields().map((field) => [field.key, field]) : []);
    const name = (one.isMap ? fields.get('source') : one)?.text() ?? '';
    const target = fields.get('target')?.text() ?? name;
    spec.secrets[name] = target.startsWith('/') ? target : `/run/secrets/${target}`;
  }
  if (Object.keys(spec.secrets).length === 0) delete spec.secrets;
}

const healthFields = {
  interval: 'interval_ms',
  timeout: 'timeout_ms',
  start_period: 'start_ms',
} as const;

function readHealth(at: YamlValue, { spec }: ComposeService): void {
  const health: NonNullable<TaskSpec['health']> = {};
  for (const one of at.fields()) {
    if (one.key === 'disable' || one.key === 'retries' || one.key === 'start_interval') continue;
    if (one.key === 'test') {
      const words = Array.isArray(one.value)
        ? one.items().map((word) => word.text())
        : [one.text()];
      const path =
        /\b(?:curl|wget)\b.*\bhttp:\/\/(?:localhost|127\.0\.0\.1)(?::\d+)?(\/[^\s'"|;]*)?/s.exec(
          words.join(' '),
        );
      const [kind = '', ...rest] = words;
      // Convert curl and wget checks to an HTTP check by the node, which needs no tool in the
      // image.
      if (path) health.http = path[1] ?? '/';
      else if (!Array.isArray(one.value)) health.command = ['sh', '-c', kind];
      else if (kind === 'CMD-SHELL') health.command = ['sh', '-c', rest.join(' ')];
      else if (kind === 'CMD' && rest.length > 0) health.command = rest;
      else if (kind !== 'NONE') one.problem('must start with CMD, CMD-SHELL or NONE');
    } else if (Object.hasOwn(healthFields, one.key)) {
      // `Object.hasOwn` has just checked the key.
      health[healthFields[one.key as keyof typeof healthFields]] = durationOf(one);
    } else one.problem('unsupported key');
  }
  if (Object.keys(health).length > 0) spec.health = health;
}

function readDeploy(at: YamlValue, service: ComposeService): void {
  for (const one of at.fields()) {
    if (one.key === 'replicas') service.replicas ??= one.number();
    else if (one.key === 'mode') readMode(one, service);
    else if (one.key === 'resources') readResources(one, service);
    else if (!['labels', 'restart_policy', 'update_config', 'rollback_config'].includes(one.key)) {
      one.problem('unsupported key');
    }
  }
}

function readMode(at: YamlValue, service: ComposeService): void {
  const mode = at.text();
  if (mode === 'global') service.replicas = 'each';
  else if (mode !== 'replicated') at.problem('expected replicated or global');
}

function readResources(at: YamlValue, service: ComposeService): void {
  for (const kind of at.fields()) {
    // Ignore reservations: Muster always reserves the limit.
    if (kind.key === 'reservations' && kind.fields().every(({ key }) => key !== 'devices'))
      continue;
    for (const one of kind.fields()) {
      const key = { cpus: 'cpus', memory: 'mem_limit' }[one.key];
      const read = key !== undefined && kind.key === 'limits' ? serviceKeys[key]?.read : undefined;
      if (read) read(one, service);
      else one.problem('unsupported key');
    }
  }
}

const reference =
  /\$(?:(\$)|([A-Za-z_]\w*)|\{([A-Za-z_]\w*)(?:(:?[-?+])((?:[^{}]|\{[^{}]*\})*))?\})/g;

/** Expands `$NAME`, `${NAME:-default}`, `${NAME:?message}` and `$$` as Docker Compose does. */
export function interpolate(text: string, env: Environment): string {
  return text.replace(reference, (_, dollar?: string, plain?: string, ...others: string[]) => {
    if (dollar !== undefined) return '$';
    const [braced = '', operator, other = ''] = others;
    const value = env[plain ?? braced];
    const isSet = operator?.startsWith(':') ? Boolean(value) : value !== undefined;
    if (operator?.endsWith('+')) return isSet ? interpolate(other, env) : '';
    if (isSet) return value ?? '';
    if (operator?.endsWith('-')) return interpolate(other, env);
    if (operator === undefined) return '';
    throw new MusterError('INVALID_ARGUMENT', `required variable ${braced} is not set: ${other}`);
  });
}
