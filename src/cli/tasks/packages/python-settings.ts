/**
 * Finds the caller's version of Python and its package indexes. Nodes must use the same indexes, or they
 * could install an unrelated package that has the name of a private one.
 */

import { readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { parse } from 'smol-toml';
import { MusterError } from '../../../lib/errors.ts';
import { optional, type Static, Type } from '../../../lib/schema.ts';
import { runProgram, userEnvironment } from '../../../lib/system/programs.ts';
import { matches } from '../../../lib/validate.ts';
import type { Environment } from '../../environment.ts';
import { localPath } from './dependency-files.ts';

function readIfPresent(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return '';
  }
}

/** Returns the minor version of a project's Python, or else of the caller's. */
export async function pythonVersion(project: string): Promise<string | undefined> {
  const pinned =
    /^version(?:_info)? *= *(3\.\d{1,2})\b/m.exec(
      readIfPresent(join(project, '.venv/pyvenv.cfg')),
    ) ?? /^(?:\w+[-@])?(3\.\d{1,2})\b/m.exec(readIfPresent(join(project, '.python-version')));
  if (pinned) return pinned[1];
  const output = await runProgram('python3', ['--version'], { env: userEnvironment() }).catch(
    () => '',
  );
  return /^Python (3\.\d{1,2})\b/.exec(output)?.[1];
}

const Urls = Type.Array(Type.String());
const indexOptions = optional({
  'index-url': Type.String(),
  'extra-index-url': Urls,
  'find-links': Urls,
  'no-index': Type.Boolean(),
});
const UvSettings = Type.Object({
  ...indexOptions,
  ...optional({
    pip: Type.Object(indexOptions),
    index: Type.Array(
      Type.Object({
        url: Type.String(),
        ...optional({ default: Type.Boolean(), explicit: Type.Boolean() }),
      }),
    ),
  }),
});

/** One variable family or configuration file. */
interface Source {
  readonly main: readonly string[];
  readonly extra: readonly string[];
  readonly links: readonly string[];
  readonly isOffline: boolean;
}

export interface IndexSettings {
  /** For the installation. */
  readonly variables: Readonly<Record<string, string>>;
  /** The local indexes and directories of archives that the installer searches. */
  readonly wheelhouses: readonly string[];
  /** Whether it searches no index. */
  readonly isOffline: boolean;
}

const indexVariable = /^(UV|PIP)_(\w+_)?INDEX(_URL)?$/;
const wordsOf = (text = '') => text.split(/[\s,]+/).filter((word) => word !== '');

/**
 * Returns undefined if the task names an index itself.
 * @param given The names of the task's variables and secrets.
 * @throws INVALID_CONFIG if an index needs a login
 */
export function indexSettings(
  env: Environment,
  project: string,
  given: readonly string[],
): IndexSettings | undefined {
  if (given.some((name) => indexVariable.test(name))) return undefined;
  const config = env['XDG_CONFIG_HOME'] || `${env['HOME']}/.config`;
  const pipFiles = [
    ...[env['PIP_CONFIG_FILE'], env['VIRTUAL_ENV'] && `${env['VIRTUAL_ENV']}/pip.conf`],
    ...[`${config}/pip/pip.conf`, `${env['HOME']}/.pip/pip.conf`, '/etc/pip.conf'],
    env['APPDATA'] && `${env['APPDATA']}/pip/pip.ini`,
  ];
  const uvFiles = [
    env['UV_CONFIG_FILE'],
    ...projectFilesOf(project),
    `${config}/uv/uv.toml`,
    '/etc/uv/uv.toml',
  ];
  const sources = [
    fromVariables(env),
    ...uvFiles.flatMap((path) => (path ? fromUvFile(path) : [])),
    ...pipFiles.flatMap((path) => (path ? fromPipFile(path) : [])),
  ];
  const all = (field: 'main' | 'extra' | 'links') => [
    ...new Set(sources.flatMap((it) => it[field])),
  ];
  const main = all('main').slice(0, 1);
  const extra = all('extra');
  const links = all('links');
  const isOffline = sources.some((source) => source.isOffline) || !main.every(isRemote);
  const forward = (variable: string, places: readonly string[], separator: string) => {
    const urls = places.filter(isRemote);
    for (const url of urls) assertNoLogin(url, variable);
    return urls.length > 0 && { [variable]: urls.join(separator) };
  };
  return {
    variables: {
      ...forward('UV_DEFAULT_INDEX', main, ' '),
      ...forward('UV_INDEX', extra, ' '),
      ...forward('UV_FIND_LINKS', links, ','),
      ...(isOffline && { PIP_NO_INDEX: '1' }),
    },
    wheelhouses: [...main, ...extra, ...links].flatMap(
      (it) => localPath(withoutName(it), project) ?? [],
    ),
    isOffline,
  };
}

/** uv lets a name precede the URL of an index: `NAME=URL`. */
const withoutName = (index: string) => index.replace(/^[\w.-]+=/, '');
const isRemote = (index: string) => /^https?:/.test(withoutName(index));

function assertNoLogin(index: string, variable: string): void {
  const url = URL.parse(withoutName(index));
  if (url === null || (url.username === '' && url.password === '')) return;
  throw new MusterError(
    'INVALID_CONFIG',
    `the URL of the package index ${url.hostname} contains a login, which is not sent to nodes`,
    {
      suggestion: `store the URL with \`muster secrets set index\`, and add --secret index=${variable}`,
    },
  );
}

function fromVariables(env: Environment): Source {
  const read = (...names: readonly string[]) => names.flatMap((name) => wordsOf(env[name]));
  return {
    main: read('UV_DEFAULT_INDEX', 'UV_INDEX_URL', 'PIP_INDEX_URL'),
    extra: read('UV_INDEX', 'UV_EXTRA_INDEX_URL', 'PIP_EXTRA_INDEX_URL'),
    links: read('UV_FIND_LINKS', 'PIP_FIND_LINKS'),
    isOffline: /^(1|true|yes|on)$/i.test(env['PIP_NO_INDEX'] ?? ''),
  };
}

/** uv also looks for its settings in the parents of a project. */
function projectFilesOf(directory: string): readonly string[] {
  const own = ['uv.toml', 'pyproject.toml'].map((name) => join(directory, name));
  return dirname(directory) === directory ? own : [...own, ...projectFilesOf(dirname(directory))];
}

function fromUvFile(path: string): readonly Source[] {
  const settings = readUvSettings(path);
  // An explicit index serves only the packages that pyproject.toml assigns to it.
  const indexes = settings.index?.filter(({ explicit }) => !explicit) ?? [];
  const urlsOf = (isDefault: boolean) =>
    indexes.filter((index) => (index.default ?? false) === isDefault).map(({ url }) => url);
  const listed = { main: urlsOf(true), extra: urlsOf(false), links: [], isOffline: false };
  const options = [settings.pip ?? {}, settings].map((it) => ({
    main: wordsOf(it['index-url']),
    extra: it['extra-index-url'] ?? [],
    links: (it['find-links'] ?? []).map((link) => localPath(link, dirname(path)) ?? link),
    isOffline: it['no-index'] ?? false,
  }));
  return [listed, ...options];
}

const Pyproject = Type.Object({ tool: Type.Object({ uv: UvSettings }) });

function readUvSettings(path: string): Static<typeof UvSettings> {
  try {
    const content: unknown = parse(readIfPresent(path));
    if (!path.endsWith('pyproject.toml')) return matches(UvSettings, content) ? content : {};
    return matches(Pyproject, content) ? content.tool.uv : {};
  } catch {
    // uv would reject the file too.
    return {};
  }
}

function fromPipFile(path: string): Source {
  const text = readIfPresent(path);
  // A value continues on indented lines.
  const read = (name: string) =>
    [...text.matchAll(new RegExp(`^${name} *[=:](.*(?:\\r?\\n[ \\t]+\\S.*)*)`, 'gm'))].flatMap(
      ([, value]) => wordsOf(value),
    );
  return {
    main: read('index[-_]url').toReversed(),
    extra: read('extra[-_]index[-_]url'),
    links: read('find[-_]links'),
    isOffline: read('no[-_]index').some((value) => /^(1|true|yes|on)$/i.test(value)),
  };
}
