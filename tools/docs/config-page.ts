import {
  type Setting,
  type SettingKind,
  settings,
} from '../../src/platform/config/model/settings.ts';
import { generatedFrom } from './generated-from.ts';

const kinds: Readonly<Record<Extract<SettingKind, string>, string>> = {
  address: 'IP address',
  port: 'port, 0 for any free one',
  name: 'name',
  domain: 'domain',
  text: 'text',
  'gossip-key': 'base64; secret',
  size: 'size, e.g. `8g`',
  'size-or-none': 'size, e.g. `8g`, or 0',
  duration: 'duration, e.g. `90s`',
  cpus: 'number, e.g. `1.5`',
  list: 'list; with commas in the variable',
  accounts: 'list of names and `@groups`; with commas in the variable',
  'secret-url': 'address; secret',
  'mail-server': 'address without a password',
  emails: 'list of e-mail addresses; with commas in the variable',
  command: 'list: program and arguments; JSON in the variable',
};

/** docs/reference/config.md: every setting with its key, flag, variable and default. */
export function configPage(): string {
  const all: readonly Setting[] = settings;
  return [
    generatedFrom('src/platform/config/model/settings.ts'),
    '',
    '# Settings',
    '',
    'A setting comes from the flag of `muster up`, else the variable, else `muster.toml` in MUSTER_HOME, else its',
    'default. `muster config show` prints what is in force and where it comes from.',
    '',
    '| key in `muster.toml` | flag | variable | value | default | meaning |',
    '|---|---|---|---|---|---|',
    ...all.map(row),
    '',
    'A dotted key stands in a table of the file:',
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

/** The settings that have a default, as a file: first the keys without a table, as TOML wants it. */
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
  if (kind === 'port') return value;
  if (kind === 'accounts') return JSON.stringify(value.split(',').filter(Boolean));
  if (kind === 'list' || kind === 'emails') return JSON.stringify(value.split(',').filter(Boolean));
  return JSON.stringify(value);
}
