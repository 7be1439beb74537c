/** Generator of the settings reference. */
import {
  type Setting,
  type SettingKind,
  settings,
} from '../../src/platform/config/model/settings.ts';
import { generatedFrom } from './generated-from.ts';

const kinds: Readonly<Record<Extract<SettingKind, string>, string>> = {
  address: 'IP address',
  ipv4: 'IPv4 address',
  ranges: 'list of IP addresses or CIDR ranges',
  'node-count': 'number',
  port: 'port, or 0 for any free port',
  hosts: 'list of HOST or HOST:PORT',
  name: 'name',
  domain: 'domain',
  'public-domain': 'domain name',
  origin: 'https URL',
  members: 'list of e-mail addresses, `@GROUP` or `*`',
  text: 'text',
  'gossip-key': 'base64; secret',
  size: 'size, e.g. `8g`',
  rate: 'bytes per second, e.g. `500k`',
  'size-or-none': 'size, e.g. `8g`, or 0',
  duration: 'duration, e.g. `90s`',
  cpus: 'number, e.g. `1.5`',
  speed: 'number, e.g. `0.5`',
  list: 'list; comma-separated in the environment variable',
  accounts: 'list of names and `@groups`; comma-separated in the environment variable',
  store: 'text; only the environment variable may contain a password',
  's3-url': 'URL',
  endpoint: 'URL without credentials',
  'log-target': '`off`, `otlp` or a URL',
  emails: 'list of email addresses; comma-separated in the environment variable',
  command: 'list of program and arguments; JSON in the environment variable',
};

/** Generates docs/reference/config.md: every setting with its key, flag, variable and default. */
export function configPage(): string {
  const all: readonly Setting[] = settings;
  return [
    generatedFrom('src/platform/config/model/settings.ts'),
    '',
    '# Settings',
    '',
    'Muster reads each setting from the first of these that sets it: a flag of `muster up`, an environment variable, `muster.toml` in the',
    'data directory (`MUSTER_HOME`), the default. `muster config show` prints the effective values and their sources.',
    '',
    '| Key in `muster.toml` | Flag | Environment variable | Value | Default | Description |',
    '|---|---|---|---|---|---|',
    ...all.map(row),
    '',
    'Keys with a dot belong in TOML tables. This example sets every default:',
    '',
    '```toml',
    ...example(all),
    '```',
    '',
  ].join('\n');
}

function row({ key, flag, variable, kind, default: fallback, description }: Setting): string {
  const value = typeof kind === 'string' ? kinds[kind] : kind.oneOf.map(code).join(', ');
  const cells = [code(key), code(flag), code(variable), value, code(fallback), description];
  return `| ${cells.join(' | ')} |`;
}

function code(text: string | null): string {
  return text === null || text === '' ? '' : `\`${text}\``;
}

/** Renders the defaults as a TOML file. Top-level keys come first, as TOML requires. */
function example(all: readonly Setting[]): readonly string[] {
  const tables = Map.groupBy(all, ({ key }) => key.split('.').slice(0, -1).join('.'));
  return [...tables]
    .toSorted(([one], [other]) => Number(one !== '') - Number(other !== ''))
    .flatMap(([table, members]) => [
      ...(table === '' ? [] : ['', `[${table}]`]),
      ...members.flatMap(({ key, kind, default: fallback }) =>
        fallback === null ? [] : [`${key.split('.').at(-1)} = ${toml(kind, fallback)}`],
      ),
    ]);
}

function toml(kind: SettingKind, value: string): string {
  if (kind === 'port' || kind === 'command') return value;
  if (kind === 'accounts') return JSON.stringify(value.split(',').filter(Boolean));
  if (kind === 'list' || kind === 'emails') return JSON.stringify(value.split(',').filter(Boolean));
  return JSON.stringify(value);
}
