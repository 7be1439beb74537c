/** Merges and validates a node's settings from flags, environment variables and `muster.toml`. */

import { parse, TomlError } from 'smol-toml';
import { isGossipKey } from '../../../domain/cluster/gossip-key.ts';
import type { JoinAnswer } from '../../../domain/cluster/join-messages.ts';
import { lendable, transferBytesPerSecondMin } from '../../../domain/nodes/lending-rules.ts';
import { speedRange } from '../../../domain/nodes/speed.ts';
import { isDomainName, isPrivateDomain } from '../../../lib/domain-name.ts';
import { parseDuration } from '../../../lib/duration.ts';
import { MusterError } from '../../../lib/errors.ts';
import {
  ipToBytes,
  isServerAddress,
  parseAddressRange,
  withDefaultPort,
} from '../../../lib/ip-address.ts';
import type { OutboundCause } from '../../../lib/reach.ts';
import { formatSize, parseSize } from '../../../lib/size.ts';
import { suggestionFor } from '../../../lib/suggestions.ts';
import { platformLimits } from '../../limits.ts';
import { isPostgresUrl, parsePostgresUrl } from '../../store/model.ts';
import {
  retiredSettings,
  type Setting,
  type SettingKey,
  settings,
  variableOf,
} from './settings.ts';

/** A setting's value and its origin: `--bind`, `MUSTER_BIND`, `muster.toml line 3` or `default`. */
interface ConfigValue {
  readonly text: string | null;
  readonly origin: string;
  /** Set if the value must never be displayed. */
  readonly isSecret?: true;
}

export type Config = Readonly<Record<SettingKey, ConfigValue>>;

export interface ConfigSources {
  /** Flag values, keyed by flag name including the dashes, such as `--bind`. */
  readonly flags: Readonly<Record<string, string | undefined>>;
  readonly env: Readonly<Record<string, string | undefined>>;
  /** The configuration file, or null if there is none. */
  readonly file: { readonly path: string; readonly text: string } | null;
}

/**
 * Merges the sources. Throws INVALID_CONFIG (INVALID_ARGUMENT for a flag) with the invalid value's
 * origin.
 */
export function loadConfig({ flags, env, file }: ConfigSources): Config {
  const fromFile = file ? readFile(file.path, file.text) : new Map<string, ConfigValue>();
  const entries = settings.map((setting): [SettingKey, ConfigValue] => {
    const value = firstOf(setting, flags, env, fromFile);
    const problem = value.text === null ? null : problemOf(setting, value.text, value.origin);
    if (problem !== null) throw invalid(setting, value, problem);
    return [setting.key, isSecret(setting, value) ? { ...value, isSecret: true } : value];
  });
  // `entries` has one entry for every setting key.
  return Object.fromEntries(entries) as Config;
}

/** Returns a warning for each retired setting in the sources. Throws like `loadConfig`. */
export function retiredSettingWarnings({
  env,
  file,
}: Omit<ConfigSources, 'flags'>): readonly string[] {
  const fromFile = file && readFile(file.path, file.text);
  return [...retiredSettings].flatMap(([key, advice]) => {
    const variable = variableOf(key);
    const origin = env[variable] === undefined ? fromFile?.get(key)?.origin : variable;
    return origin === undefined
      ? []
      : `the retired setting ${key} has no effect (${origin}); ${advice}`;
  });
}

/**
 * Returns the value of a setting that has a default or is known to be set. Throws if it is unset.
 */
export function textOf(config: Config, key: SettingKey): string {
  const { text } = config[key];
  if (text === null) throw new Error(`${key} is not set and has no default`);
  return text;
}

export function listOf(config: Config, key: SettingKey): readonly string[] {
  return (config[key].text ?? '').split(',').filter((item) => item !== '');
}

/** Returns the program and its arguments, or an empty list if the setting is unset. */
export function commandOf(config: Config, key: SettingKey): readonly string[] {
  const { text } = config[key];
  return (text !== null && parseCommand(text)) || [];
}

function isSecret({ kind }: Setting, { text }: ConfigValue): boolean {
  if (kind === 'store')
    return text !== null && isPostgresUrl(text) && parsePostgresUrl(text).password !== null;
  return kind === 'gossip-key';
}

/**
 * Whether errors must omit the value. The URLs of servers count, because they may contain a
 * password by mistake.
 */
function mayHoldSecret(setting: Setting, value: ConfigValue): boolean {
  const urlKinds: readonly Setting['kind'][] = ['store', 's3-url', 'endpoint', 'log-target'];
  return urlKinds.includes(setting.kind) || isSecret(setting, value);
}

function firstOf(
  setting: Setting,
  flags: ConfigSources['flags'],
  env: ConfigSources['env'],
  fromFile: ReadonlyMap<string, ConfigValue>,
): ConfigValue {
  const flag = setting.flag === null ? undefined : flags[setting.flag];
  if (flag !== undefined) return { text: flag, origin: setting.flag ?? '' };
  const variable = env[setting.variable];
  // The OpenTelemetry specification treats an empty variable as unset.
  const isUnset =
    variable === undefined || (variable === '' && setting.variable.startsWith('OTEL_'));
  if (!isUnset) return { text: variable, origin: setting.variable };
  return fromFile.get(setting.key) ?? { text: setting.default, origin: 'default' };
}

function readFile(path: string, text: string): Map<string, ConfigValue> {
  const values = new Map<string, ConfigValue>();
  for (const [key, value] of flatten(parseToml(path, text), '')) {
    const origin = `${path} line ${lineOf(text, key)}`;
    if (!retiredSettings.has(key) && !settings.some((setting) => setting.key === key)) {
      const keys = settings.map((setting) => setting.key);
      throw new MusterError('INVALID_CONFIG', `unknown setting ${key}`, {
        details: origin,
        suggestion: suggestionFor(key, keys, 'see docs/reference/config.md for all settings'),
      });
    }
    values.set(key, { text: value, origin });
  }
  return values;
}

function parseToml(path: string, text: string): Record<string, unknown> {
  try {
    return parse(text);
  } catch (error) {
    const location = error instanceof TomlError ? `${path} line ${error.line}` : path;
    const reason = error instanceof Error ? (error.message.split('\n')[0] ?? '') : String(error);
    throw new MusterError('INVALID_CONFIG', 'the configuration file is not valid TOML', {
      details: `${location}: ${reason}`,
      suggestion: 'correct that line',
      cause: error,
    });
  }
}

function* flatten(table: Record<string, unknown>, prefix: string): Generator<[string, string]> {
  for (const [name, value] of Object.entries(table)) {
    const key = `${prefix}${name}`;
    if (Array.isArray(value)) yield [key, listText(key, value)];
    else if (typeof value === 'object' && value !== null && !(value instanceof Date)) {
      // A TOML table is a plain object.
      yield* flatten(value as Record<string, unknown>, `${key}.`);
    } else yield [key, String(value)];
  }
}

/**
 * Converts a TOML array to text: comma-separated, or JSON for a command, whose arguments may have
 * commas.
 */
function listText(key: string, items: readonly unknown[]): string {
  const isCommand = settings.some((setting) => setting.key === key && setting.kind === 'command');
  return isCommand ? JSON.stringify(items) : items.map(String).join(',');
}

/**
 * Returns the 1-based line that sets a dotted key, taking table headers into account, or 0 if not
 * found.
 */
function lineOf(text: string, key: string): number {
  let table = '';
  for (const [index, line] of text.split('\n').entries()) {
    const header = /^\s*\[([^\]]+)\]/.exec(line);
    if (header?.[1] !== undefined) table = `${header[1].replace(/[\s"']/g, '')}.`;
    const name = /^\s*([A-Za-z0-9_."'-]+)\s*=/.exec(line)?.[1]?.replace(/["']/g, '');
    if (name !== undefined && (table + name === key || key.startsWith(`${table}${name}.`))) {
      return index + 1;
    }
  }
  return 0;
}

/** Returns the problem with a value, or null. */
type Validator = (text: string, isFromEnvironment: boolean) => string | null;

const validators: Readonly<Record<Extract<Setting['kind'], string>, Validator>> = {
  address: (text) =>
    ipToBytes(text.replace(/%.+$/, '')) === undefined
      ? 'it must be an IP address of this machine, such as 192.168.1.5'
      : null,
  ipv4: (text) =>
    ipToBytes(text) && !text.includes(':')
      ? null
      : 'it must be an IPv4 address, such as 192.168.1.250',
  hosts: (text) => hostsProblem(text),
  ranges: (text) =>
    text === '' || text.split(',').every(parseAddressRange)
      ? null
      : 'it must list IP addresses or CIDR ranges, such as 127.0.0.1 or 172.16.0.0/12',
  port: (text) =>
    /^\d{1,5}$/.test(text) && Number(text) <= 65_535 ? null : 'it must be a port, 0 to 65535',
  'node-count': (text) =>
    /^[1-9]\d*$/.test(text) && Number(text) <= platformLimits.linksMax / 2
      ? null
      : `it must be a number from 1 to ${platformLimits.linksMax / 2}`,
  name: (text) =>
    /^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$/i.test(text)
      ? null
      : 'it must be at most 63 letters, digits and dashes',
  domain: (text) =>
    isPrivateDomain(text)
      ? null
      : 'it must be a domain under lan, home.arpa, internal or local, such as corp.internal',
  'public-domain': (text) =>
    isDomainName(text) && text.length <= 189 && !isPrivateDomain(text)
      ? null
      : 'it must be a public domain in lower case, such as home.example.org; for a private one, set `domain`',
  origin: (text) =>
    /^https:\/\/[\w.:[\]-]{1,260}\/?$/.test(text) && URL.canParse(text)
      ? null
      : 'it must be an https:// URL without a path, such as https://nas.local:7443',
  cpus: (text) =>
    Number(text) >= lendable.cpusMin && Number(text) <= lendable.cpusMax
      ? null
      : `it must be a number, ${lendable.cpusMin} to ${lendable.cpusMax}`,
  speed: (text) =>
    Number(text) >= speedRange.minimum && Number(text) <= speedRange.maximum
      ? null
      : `it must be a number, ${speedRange.minimum} to ${speedRange.maximum}`,
  'size-or-none': (text) => (text.trim() === '0' ? null : sizeProblem(text)),
  size: (text) => sizeProblem(text),
  rate: (text) => sizeProblem(text, transferBytesPerSecondMin, '500k'),
  duration: (text) => durationProblem(text),
  'gossip-key': (text) =>
    isGossipKey(text)
      ? null
      : 'it must be 16, 24 or 32 bytes in base64; generate one with: serf keygen',
  list: (text) =>
    text === '' || /^[A-Za-z0-9._:,-]{1,2048}$/.test(text)
      ? null
      : 'its items must be letters, digits, dots, colons, dashes and underscores',
  store: storeProblem,
  's3-url': (text) =>
    /^s3:\/\/[a-z0-9][a-z0-9.-]{1,62}(\/[\w-][\w.-]{0,99}){0,8}\/?$/.test(text)
      ? null
      : 'it must be s3://BUCKET or s3://BUCKET/PREFIX',
  endpoint: (text) =>
    isUrl(text, ['http:', 'https:']) && !/[@?#]/.test(text)
      ? null
      : 'it must be an http:// or https:// URL without credentials or a query',
  'log-target': (text) =>
    text === 'off' ||
    text === 'otlp' ||
    (/^(udp|tcp|tls):\/\/[\w.:[\]-]+$/.test(text) && URL.canParse(text) && !/:0+$/.test(text))
      ? null
      : 'it must be off, otlp, or a syslog server such as tcp://HOST:514, with udp, tcp or tls',
  emails: (text) =>
    text === '' || text.split(',').every((address) => emailPattern.test(address))
      ? null
      : 'it must be a list of e-mail addresses, such as me@example.org',
  command: (text) =>
    parseCommand(text) === null
      ? 'it must be a list that starts with the absolute path of a program, followed by its arguments'
      : null,
  members: (text) =>
    text === '' ||
    text.split(',').every((entry) => /^(\*|@.{1,200})$/.test(entry) || emailPattern.test(entry))
      ? null
      : 'it must list e-mail addresses, groups (as @GROUP), or * for every user',
  accounts: (text) =>
    text === '' || /^@?[a-z_][a-z0-9._-]{0,31}(,@?[a-z_][a-z0-9._-]{0,31}){0,63}$/.test(text)
      ? null
      : 'it must list at most 64 names of accounts or groups (as @GROUP)',
  text: (text) =>
    text.length > 0 && text.length <= 1024 && !text.includes('\0')
      ? null
      : 'it must be a string of 1 to 1024 characters',
};

/** Returns a validation error for the value, or null if it is valid. */
function problemOf({ kind, variable }: Setting, text: string, origin: string): string | null {
  if (typeof kind === 'object') {
    return kind.oneOf.includes(text) ? null : `it must be one of ${kind.oneOf.join(', ')}`;
  }
  return validators[kind](text, origin === variable);
}

const emailPattern = /^[^\s@,<>"\p{C}]{1,64}@[A-Za-z0-9.-]{1,190}$/u;
const argumentsMax = 64;

const advertisedMax = 4;

function hostsProblem(text: string): string | null {
  const items = text === '' ? [] : text.split(',');
  const isValid = (item: string) => isServerAddress(withDefaultPort(item, 1));
  return items.length <= advertisedMax && items.every(isValid)
    ? null
    : `it must list at most ${advertisedMax} of HOST or HOST:PORT, such as home.example.org:443`;
}

/** @param mayHavePassword True for the environment, which other users cannot read. */
function storeProblem(text: string, mayHavePassword: boolean): string | null {
  if (!isPostgresUrl(text)) {
    return /^sqlite(:[^\0]{1,1024})?$/.test(text)
      ? null
      : 'it must be sqlite, sqlite:PATH or a postgres:// URL';
  }
  try {
    return parsePostgresUrl(text).password === null || mayHavePassword
      ? null
      : 'it must not contain a password; use store_password_file instead';
  } catch (error) {
    return error instanceof Error ? error.message : String(error);
  }
}

function isUrl(text: string, protocols: readonly string[]): boolean {
  const url = URL.canParse(text) ? new URL(text) : null;
  return url !== null && protocols.includes(url.protocol) && url.hostname !== '';
}

/**
 * Parses a JSON array of an absolute program path and its arguments. Returns null if it is invalid.
 */
function parseCommand(text: string): readonly string[] | null {
  try {
    const parsed: unknown = JSON.parse(text);
    if (!Array.isArray(parsed) || parsed.length === 0) return null;
    const isPlain = (item: unknown) => typeof item === 'string' && !item.includes('\0');
    if (parsed.length > argumentsMax || !parsed.every(isPlain)) return null;
    // Every item was checked to be a string.
    const command = parsed as readonly string[];
    return command[0]?.startsWith('/') ? command : null;
  } catch {
    return null;
  }
}

function sizeProblem(
  text: string,
  bytesMin: number = lendable.memoryBytesMin,
  example = '8g',
): string | null {
  try {
    return parseSize(text) >= bytesMin
      ? null
      : `it must be at least ${formatSize(bytesMin)}, such as ${example}`;
  } catch (error) {
    return error instanceof Error ? error.message : String(error);
  }
}

function durationProblem(text: string): string | null {
  try {
    parseDuration(text);
    return null;
  } catch (error) {
    return error instanceof Error ? error.message : String(error);
  }
}

function invalid(setting: Setting, value: ConfigValue, problem: string): MusterError {
  const code = value.origin === setting.flag ? 'INVALID_ARGUMENT' : 'INVALID_CONFIG';
  return new MusterError(code, `${setting.key} is not valid: ${problem}`, {
    details: mayHoldSecret(setting, value)
      ? value.origin
      : `${value.origin}: ${JSON.stringify(value.text).slice(0, 120)}`,
    suggestion: setting.description,
  });
}

/** Returns `worker.transfer_rate_max` in bytes per second, or undefined if there is no cap. */
export function transferRateOf(config: Config): number | undefined {
  const { text } = config['worker.transfer_rate_max'];
  return text === null ? undefined : parseSize(text);
}

export function writeCacheBytesOf(config: Config): number | null {
  const { text } = config['controllers.write_cache_max'];
  if (text === null) return null;
  return text.trim() === '0' ? 0 : parseSize(text);
}

/** Throws INVALID_CONFIG if the setting is outside the range that etcd's timeouts allow. */
export function leaderLeaseMs(config: Config): number {
  const leaseMs = parseDuration(textOf(config, 'controllers.lease'));
  if (leaseMs >= 2000 && leaseMs <= 60_000) return leaseMs;
  throw new MusterError('INVALID_CONFIG', 'controllers.lease is not valid: it must be 2s to 1m', {
    suggestion: 'change or remove the setting',
  });
}

/**
 * Whether LAN beacons are enabled. Port 0 disables them, because every node would pick a different
 * port and receive nothing.
 */
export function beaconsAreOn(config: Config): boolean {
  return textOf(config, 'beacon.enabled') === 'on' && textOf(config, 'ports.beacon') !== '0';
}

/**
 * Returns the gossip encryption keys in base64, primary key first, or none if encryption is off.
 * This node's settings override the cluster's keys.
 */
export function gossipKeys(
  config: Config,
  { gossip_key: key, other_gossip_keys: others = [] }: JoinAnswer,
): readonly string[] {
  if (textOf(config, 'gossip.encryption') === 'off') return [];
  const pinned = config['gossip.key'].text;
  if (pinned !== null) return [pinned];
  return key === '' ? [] : [key, ...others];
}

/** Why this node is outbound-only, or null if it is not. The setting applies before the cluster knows it. */
export function outboundCauseOf(config: Config, { outbound }: JoinAnswer): OutboundCause | null {
  return outbound ?? (config.reach.text === 'outbound' ? 'setting' : null);
}

export function isEphemeral(config: Config): boolean {
  return config['ephemeral.enabled'].text === 'on';
}

/** The `reach` setting, or undefined if it is `auto`. An ephemeral worker is always outbound-only. */
export function configuredReach(config: Config): 'direct' | 'outbound' | undefined {
  const text = isEphemeral(config) ? 'outbound' : config.reach.text;
  return text === 'direct' || text === 'outbound' ? text : undefined;
}

/** Whether this node's settings fix the gossip key, so that the cluster cannot rotate it. */
export function isKeyPinned(config: Config): boolean {
  return textOf(config, 'gossip.encryption') === 'off' || config['gossip.key'].text !== null;
}

/** Whether the daemon uses port 443 for redirects to the console while no gateway is running. */
export function redirectsToConsole(config: Config): boolean {
  return config['console.redirect'].text === 'on' && config['ports.gateway'].text === null;
}

export function missingHypercoreKey(): MusterError {
  return new MusterError('INVALID_CONFIG', 'ports.hypercore requires an API key', {
    suggestion:
      'set hypercore_key_file to a private file with the output of: muster keys create --name hypercore --role submitter -q',
  });
}
