/** Converts the arguments of `docker run` to a Compose file, whose translator gives them their meaning. */

import { resolve } from 'node:path';
import type { Diagnostic } from '../../apps/compose/model/loader/value.ts';
import { shellWords } from '../../lib/command-text.ts';
import { MusterError } from '../../lib/errors.ts';
import { findProgram } from '../../lib/system/programs.ts';

/** The flags whose value is that of a Compose key, and whether the key is a list or a boolean. */
const keys = {
  text: {
    cgroupns: 'cgroup',
    'cpu-period': 'cpu_period',
    'cpu-quota': 'cpu_quota',
    'cpu-shares': 'cpu_shares',
    cpus: 'cpus',
    'cpuset-cpus': 'cpuset',
    domainname: 'domainname',
    hostname: 'hostname',
    ipc: 'ipc',
    'mac-address': 'mac_address',
    memory: 'mem_limit',
    'memory-reservation': 'mem_reservation',
    'memory-swap': 'memswap_limit',
    name: 'container_name',
    pid: 'pid',
    'pids-limit': 'pids_limit',
    platform: 'platform',
    pull: 'pull_policy',
    restart: 'restart',
    runtime: 'runtime',
    'shm-size': 'shm_size',
    'stop-signal': 'stop_signal',
    user: 'user',
    userns: 'userns_mode',
    workdir: 'working_dir',
  },
  list: {
    'add-host': 'extra_hosts',
    'cap-add': 'cap_add',
    'cap-drop': 'cap_drop',
    device: 'devices',
    dns: 'dns',
    'dns-option': 'dns_opt',
    'dns-search': 'dns_search',
    expose: 'expose',
    'group-add': 'group_add',
    label: 'labels',
    publish: 'ports',
    'security-opt': 'security_opt',
    sysctl: 'sysctls',
    tmpfs: 'tmpfs',
  },
  boolean: { init: 'init', privileged: 'privileged', 'read-only': 'read_only', tty: 'tty' },
};

const healthKeys = ['interval', 'retries', 'start-interval', 'start-period', 'timeout'];

/** `--yes`, `--allow` and `--on` are those of `muster deploy`. */
const switches = new Set([
  ...Object.keys(keys.boolean),
  ...['detach', 'interactive', 'no-healthcheck', 'rm', 'yes'],
]);
const flagsWithValue = new Set([
  ...Object.keys({ ...keys.text, ...keys.list }),
  ...['cmd', ...healthKeys].map((key) => `health-${key}`),
  ...['entrypoint', 'env', 'env-file', 'gpus', 'log-driver', 'log-opt', 'mount', 'network'],
  ...['network-alias', 'stop-timeout', 'ulimit', 'volume', 'allow', 'on'],
]);
const otherSpellings = new Map(
  Object.entries({
    '-c': 'cpu-shares',
    '-d': 'detach',
    '-e': 'env',
    '-h': 'hostname',
    '-i': 'interactive',
    '-l': 'label',
    '-m': 'memory',
    '-p': 'publish',
    '-P': 'publish-all',
    '-t': 'tty',
    '-u': 'user',
    '-v': 'volume',
    '-w': 'workdir',
    '--net': 'network',
  }),
);
const adviceByFlag = new Map([
  ['link', 'give both containers the same --network NAME'],
  ['publish-all', 'name each port with -p'],
  ['volumes-from', 'name each volume with -v; `muster volumes` lists them'],
]);

export interface RunLine {
  /** The values of each flag, by its long name. A switch that is off is absent. */
  readonly flags: ReadonlyMap<string, readonly string[]>;
  readonly image: string;
  readonly command: readonly string[];
}

const invalid = (message: string, suggestion = 'see: muster docker --help') =>
  new MusterError('INVALID_ARGUMENT', `docker run: ${message}`, { suggestion });

/** As in Docker, the first argument is the image, and ends the flags. Throws INVALID_ARGUMENT. */
export function parseRunLine(args: readonly string[]): RunLine {
  const flags = new Map<string, readonly string[]>();
  const rest = [...args];
  while (rest[0]?.startsWith('-')) {
    const word = rest.shift() ?? '';
    if (word === '--') break;
    const [, spelling = word, tail = ''] = /^(--[^=]+|-.)(.*)$/s.exec(word) ?? [];
    const name = otherSpellings.get(spelling) ?? spelling.slice(2);
    if (flagsWithValue.has(name)) {
      const value = tail === '' ? rest.shift() : tail.replace(/^=/, '');
      if (value === undefined) throw invalid(`${spelling} needs a value`);
      flags.set(name, [...(flags.get(name) ?? []), value]);
    } else if (switches.has(name)) {
      if (isOn(spelling, /^=(.*)/s.exec(tail)?.[1])) flags.set(name, []);
      else flags.delete(name);
      // Several short flags, as in `-dp 80:80`.
      if (/^[^=]/.test(tail)) rest.unshift(`-${tail}`);
    } else throw invalid(`${spelling} is not supported`, adviceByFlag.get(name));
  }
  const [image, ...command] = rest;
  if (!image) throw invalid('an image is required');
  return { flags, image, command };
}

/**
 * Names the form for Docker's line, unless Docker would reject these arguments of `run`.
 * @param path The caller's PATH. The name of a program there is not taken for an image.
 */
export function hintFor(args: readonly string[], path = ''): string | undefined {
  try {
    const { image } = parseRunLine(args);
    if (!/^[a-z\d][\w./:@-]*$/.test(image) || findProgram(image, path)) return undefined;
    return `if ${image} is an image, run: ${shellWords(['muster', 'docker', 'run', ...args])}`;
  } catch {
    return undefined;
  }
}

function isOn(name: string, value = 'true'): boolean {
  if (!/^(true|1|false|0)$/i.test(value)) throw invalid(`${name} must be true or false`);
  return /^(true|1)$/i.test(value);
}

/** Parses `KEY=VALUE,…`. A key alone means `true`. */
function fieldsOf(text: string): Readonly<Record<string, string | undefined>> {
  const pairs = text.split(',').map((field) => field.split(/=(.*)/s));
  return Object.fromEntries(pairs.map(([key = '', value = 'true']) => [key, value]));
}

interface Mount {
  /** The absolute path, or the name of the volume. */
  readonly source: string | undefined;
  /** The item of a service's `volumes`. */
  readonly item: unknown;
}

function shortMount(text: string): Mount {
  const item = text.replace(/^\.[^:]*/, (path) => resolve(path));
  return { source: /^[^:]+(?=:\/)/.exec(item)?.[0], item };
}

function longMount(text: string): Mount {
  const {
    type = 'volume',
    src,
    source: given = src,
    destination,
    dst = destination,
    target = dst,
    ro,
    readonly = ro ?? 'false',
    'bind-propagation': propagation,
    'volume-subpath': subpath,
    'tmpfs-size': size,
    ...others
  } = fieldsOf(text);
  const [unknown] = Object.keys(others);
  if (unknown !== undefined) throw invalid(`the option ${unknown} of --mount is not supported`);
  const source = given && type === 'bind' ? resolve(given) : given;
  const item = {
    type,
    source,
    target,
    read_only: isOn('readonly', readonly),
    ...(propagation && { bind: { propagation, create_host_path: false } }),
    ...(subpath && { volume: { subpath } }),
    ...(size && { tmpfs: { size } }),
  };
  return { source, item };
}

function mountsOf({ flags }: RunLine): readonly Mount[] {
  return [
    ...(flags.get('volume') ?? []).map(shortMount),
    ...(flags.get('mount') ?? []).map(longMount),
  ];
}

/** The paths of this machine that the line mounts. */
export function hostPathsOf(line: RunLine): readonly string[] {
  return mountsOf(line).flatMap(({ source }) => (source?.startsWith('/') ? resolve(source) : []));
}

function gpuRequestOf(text: string): object {
  const [, count, devices] = /^"?(?:(?:count=)?(all|\d+)|device=([\w,:-]+))"?$/.exec(text) ?? [];
  if (count) return { count };
  if (devices) return { device_ids: devices.split(',') };
  throw invalid(`--gpus ${text} is not supported`, 'use all, a count or device=ID');
}

function ulimitOf(text: string): readonly [string, object] {
  const [name = '', soft, hard = soft] = text.split(/[=:]/);
  return [name, { soft, hard }];
}

function healthcheckOf({ flags }: RunLine): object | undefined {
  if (flags.has('no-healthcheck')) return { disable: true };
  const entries = ['cmd', ...healthKeys].flatMap((key) =>
    (flags.get(`health-${key}`) ?? []).map(
      (value) => [key === 'cmd' ? 'test' : key.replace('-', '_'), value] as const,
    ),
  );
  return entries.length > 0 ? Object.fromEntries(entries) : undefined;
}

/** As in Docker, volumes and networks have global names, and outlive the container. */
const external = (names: readonly string[]) =>
  Object.fromEntries(names.map((name) => [name, { external: true }]));

/**
 * Returns the text of a Compose file with one service. Throws INVALID_ARGUMENT.
 * @param more Further keys of the service, which take precedence.
 */
export function composeFileOf(line: RunLine, name: string, more: object): string {
  const { flags, image, command } = line;
  const last = (flag: string) => flags.get(flag)?.at(-1);
  const valuesOf = (table: Record<string, string>, valueOf: (flag: string) => unknown) =>
    Object.fromEntries(
      Object.entries(table).flatMap(([flag, key]) =>
        flags.has(flag) ? [[key, valueOf(flag)] as const] : [],
      ),
    );
  const mounts = mountsOf(line);
  const networks = flags.get('network') ?? [];
  const mode = networks.find((one) => /^(bridge|host|none|container:.*)$/.test(one));
  const joined = networks.filter((one) => one !== mode);
  const aliases = flags.get('network-alias');
  const service = {
    image,
    ...valuesOf(keys.text, last),
    ...valuesOf(keys.list, (flag) => flags.get(flag)),
    ...valuesOf(keys.boolean, () => true),
    ...(command.length > 0 && { command }),
    entrypoint: flags.get('entrypoint')?.slice(-1).filter(Boolean),
    volumes: mounts.map(({ item }) => item),
    network_mode: mode,
    ...(joined.length > 0 && {
      networks: Object.fromEntries(joined.map((one) => [one, { aliases }])),
    }),
    gpus: flags.get('gpus')?.map(gpuRequestOf),
    healthcheck: healthcheckOf(line),
    ...(flags.has('ulimit') && {
      ulimits: Object.fromEntries(flags.get('ulimit')?.map(ulimitOf) ?? []),
    }),
    ...(flags.has('stop-timeout') && { stop_grace_period: `${last('stop-timeout')}s` }),
    ...(flags.has('log-driver') && { logging: { driver: last('log-driver') } }),
    ...more,
  };
  const volumes = mounts.flatMap(({ source }) => (source && !source.startsWith('/') ? source : []));
  const file = {
    name,
    services: { [name]: service },
    volumes: external(volumes),
    networks: external(joined),
  };
  // The shell has already expanded the line, so Compose must not interpolate it again.
  return JSON.stringify(
    file,
    (_key, value: unknown) => (typeof value === 'string' ? value.replaceAll('$', '$$$$') : value),
    2,
  );
}

/** The flag from which `composeFileOf` derives each key. */
const flagsByKey = new Map([
  ...Object.entries({ ...keys.text, ...keys.list, ...keys.boolean }).map(
    ([flag, key]) => [key, flag] as const,
  ),
  ...Object.entries({
    entrypoint: 'entrypoint',
    environment: 'env',
    gpus: 'gpus',
    healthcheck: 'health-*',
    logging: 'log-driver',
    network_mode: 'network',
    networks: 'network',
    stop_grace_period: 'stop-timeout',
    ulimits: 'ulimit',
    volumes: 'volume or --mount',
  }),
]);

/** Describes a problem or a note of the generated file by its flag, because the user never sees that file. */
export function describeByFlag({ key, message }: Diagnostic): string {
  const flag = flagsByKey.get(/^(?:services\.[^.]+\.)?(\w+)/.exec(key)?.[1]);
  return flag === undefined ? message : `--${flag}: ${message}`;
}

export function invalidLine(problems: readonly Diagnostic[]): MusterError {
  return invalid(
    problems.map(describeByFlag).join('; '),
    'nothing was started; correct the command and run it again',
  );
}
