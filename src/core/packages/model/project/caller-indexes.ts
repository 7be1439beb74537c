/**
 * Turns the settings of the caller's pip and uv into variables of the task. Nodes must use the same indexes,
 * or they could install an unrelated package that has the name of a private one. See ../index-order.ts.
 */

import { MusterError } from '../../../../lib/errors.ts';
import { parsePyproject, parseUvSettings, type UvSettings } from '../documents.ts';
import { withoutName, wordsOf } from '../index-order.ts';
import { isEnabled, pipOptions } from '../pip-config.ts';
import { normalised, type OwnIndexes } from '../requirements.ts';
import type { CallerMachine } from './caller.ts';

/** The settings of one tool or file. */
interface Source {
  readonly main: readonly string[];
  readonly extra: readonly string[];
  readonly links: readonly string[];
  readonly isOffline: boolean;
  readonly strategy?: string | undefined;
}

export interface CallerIndexes {
  readonly variables: Readonly<Record<string, string>>;
  /** The local indexes and directories of archives that the installer searches. */
  readonly wheelhouses: readonly string[];
  /** Whether it searches no index. */
  readonly isOffline: boolean;
}

interface Project {
  /** uv's settings are in these directories, or above them. */
  readonly directories: readonly string[];
  readonly own: OwnIndexes;
  /** The normalised names of the packages that are requested outside a pyproject.toml. */
  readonly names: ReadonlySet<string>;
  /** The names of the task's variables and secrets. */
  readonly given: readonly string[];
}

const indexVariable = /^(UV|PIP)_(\w+_)?INDEX(_URL)?$/;
const isRemote = (index: string) => /^https?:/.test(withoutName(index));
const hasLogin = (index: string) => /^https?:\/\/[^/]*@/.test(withoutName(index));

/** @throws INVALID_CONFIG if an index needs a login, INVALID_ARGUMENT for a file that uv would reject */
export function callerIndexes(machine: CallerMachine, project: Project): CallerIndexes {
  const { own, given } = project;
  // Such a task replaces the general settings, and supplies the logins.
  const namesIndex = given.some((name) => indexVariable.test(name));
  const ofProject = merged(projectSources(machine, project));
  const [uvVariables, uvFiles, pip] = namesIndex
    ? [merged([]), merged([]), merged([])]
    : [uvVariablesOf(machine), merged(uvUserSources(machine)), pipSource(machine)];
  const uv = merged([uvVariables, uvFiles]);
  const all = merged([ofProject, uv, pip]);

  const hasOwnMain = own.main !== undefined || ofProject.main.length > 0;
  const pipVariable = namesIndex ? [] : wordsOf(machine.caller.env['PIP_INDEX_URL']);
  const general = [...uvVariables.main, ...pipVariable, ...uvFiles.main, ...pip.main];
  const hasGivenMain = given.some((name) => /^(UV_DEFAULT_INDEX|(UV|PIP)_INDEX_URL)$/.test(name));
  const main = hasGivenMain ? [] : (hasOwnMain ? ofProject.main : general).slice(0, 1);
  const hasOwnIndex = hasOwnMain || own.extra.length > 0;
  const places: Readonly<Record<string, readonly string[]>> = {
    UV_DEFAULT_INDEX: main,
    UV_INDEX: [...ofProject.extra, ...(hasOwnIndex ? [] : uv.extra)],
    // These follow the indexes of the requirements files, and must also follow the project's default.
    UV_EXTRA_INDEX_URL: hasOwnIndex && uv.extra.length > 0 ? [...ofProject.main, ...uv.extra] : [],
    // As in pip, a project's main index also replaces these.
    PIP_EXTRA_INDEX_URL: hasOwnMain ? [] : pip.extra,
    UV_FIND_LINKS: all.links,
  };
  const isOffline = all.isOffline || own.isOffline || !main.every(isRemote);
  const forwarded = Object.entries(places).flatMap(([variable, urls]) => {
    const isLinks = variable === 'UV_FIND_LINKS';
    const remote = [...new Set(isOffline && !isLinks ? [] : urls)].filter(isRemote);
    if (!namesIndex) for (const url of remote) assertNoLogin(url, variable);
    const value = remote.filter((url) => !hasLogin(url)).join(isLinks ? ',' : ' ');
    return value === '' || given.includes(variable) ? [] : [[variable, value] as const];
  });
  return {
    variables: {
      ...Object.fromEntries(forwarded),
      ...(isOffline && { PIP_NO_INDEX: '1' }),
      ...(all.strategy && { UV_INDEX_STRATEGY: all.strategy }),
    },
    wheelhouses: [...new Set(Object.values(places).flat())].flatMap(
      (it) => machine.find(withoutName(it), machine.caller.directory) ?? [],
    ),
    isOffline,
  };
}

function assertNoLogin(index: string, variable: string): void {
  if (!hasLogin(index)) return;
  const host = URL.parse(withoutName(index))?.hostname ?? '';
  throw new MusterError(
    'INVALID_CONFIG',
    `the URL of the package index ${host} contains a login, which is not sent to nodes`,
    {
      suggestion: `store the URL with \`muster secrets set index\`, and add --secret index=${variable}, or in Python secrets={"index": "${variable}"}`,
    },
  );
}

/** @param sources In descending precedence. */
function merged(sources: readonly Source[]): Source {
  return {
    main: sources.flatMap(({ main }) => main),
    extra: sources.flatMap(({ extra }) => extra),
    links: sources.flatMap(({ links }) => links),
    isOffline: sources.some(({ isOffline }) => isOffline),
    strategy: sources.map(({ strategy }) => strategy).find(Boolean),
  };
}

function configHomeOf({ caller: { env, is_windows: isWindows } }: CallerMachine) {
  const home = env['HOME'] && `${env['HOME']}/.config`;
  return isWindows ? env['APPDATA'] : env['XDG_CONFIG_HOME'] || home;
}

function systemConfigsOf({ caller: { env, is_windows: isWindows } }: CallerMachine) {
  if (isWindows) return [env['PROGRAMDATA'] ?? 'C:/ProgramData'];
  return (env['XDG_CONFIG_DIRS'] || '/etc/xdg').split(':');
}

function readSettings(machine: CallerMachine, path: string | undefined): string | undefined {
  const { paths, caller } = machine;
  return path ? machine.text(paths.resolve(caller.directory, path), 'settings') : undefined;
}

/** The files and their order are those of pip's `Configuration.iter_config_files`. */
function pipSource(machine: CallerMachine): Source {
  const { env, prefix, is_windows: isWindows } = machine.caller;
  const name = isWindows ? 'pip.ini' : 'pip.conf';
  const readIn = (directories: readonly (string | undefined)[]) =>
    directories.map((directory) => readSettings(machine, directory && `${directory}/${name}`));
  const home = env['HOME'] ?? env['USERPROFILE'];
  const config = configHomeOf(machine);
  const isDisabled = /^(\/dev\/null|nul)$/.test(env['PIP_CONFIG_FILE'] ?? '');
  const named = isDisabled ? '' : readSettings(machine, env['PIP_CONFIG_FILE']);
  const system = [...systemConfigsOf(machine).map((it) => `${it}/pip`), '/etc'];
  const user = [
    home && `${home}/${isWindows ? 'pip' : '.pip'}`,
    config && `${config}/pip`,
    home && `${home}/Library/Application Support/pip`,
  ];
  const texts = isDisabled
    ? []
    : [...readIn([...system, ...(named === undefined ? user : []), prefix]), named];
  const option = pipOptions(
    texts.filter((text) => text !== undefined),
    env,
  );
  return {
    main: wordsOf(option('index-url')),
    extra: wordsOf(option('extra-index-url')),
    links: wordsOf(option('find-links')).map((link) => link.replace(/^~(?=\/)/, home ?? '~')),
    isOffline: isEnabled(option('no-index')),
  };
}

function uvVariablesOf({ caller: { env } }: CallerMachine): Source {
  const read = (...names: readonly string[]) => names.flatMap((name) => wordsOf(env[name]));
  return {
    main: read('UV_DEFAULT_INDEX', 'UV_INDEX_URL'),
    extra: read('UV_INDEX', 'UV_EXTRA_INDEX_URL'),
    links: (env['UV_FIND_LINKS'] ?? '').split(',').filter(Boolean),
    isOffline: false,
    strategy: env['UV_INDEX_STRATEGY'],
  };
}

function uvUserSources(machine: CallerMachine): readonly Source[] {
  const directories = [configHomeOf(machine), ...systemConfigsOf(machine), '/etc'];
  const usual = directories.flatMap((directory) => (directory ? `${directory}/uv/uv.toml` : []));
  const named = machine.caller.env['UV_CONFIG_FILE'];
  return (named ? [named] : usual).flatMap((path) => uvFileSources(machine, path, new Set()));
}

function projectSources(machine: CallerMachine, { directories, names }: Project) {
  const all = new Set(directories.flatMap((directory) => machine.ancestorsOf(directory)));
  return [...all].flatMap((directory) =>
    ['uv.toml', 'pyproject.toml'].flatMap((name) =>
      uvFileSources(machine, machine.paths.join(directory, name), names),
    ),
  );
}

function uvFileSources(
  machine: CallerMachine,
  path: string,
  names: ReadonlySet<string>,
): readonly Source[] {
  const text = readSettings(machine, path);
  if (text === undefined) return [];
  const settings: UvSettings = path.endsWith('pyproject.toml')
    ? (parsePyproject(text, path).tool?.uv ?? {})
    : parseUvSettings(text, path);
  // An explicit index serves only the packages that are assigned to it.
  const assigned = Object.entries(settings.sources ?? {})
    .filter(([name]) => names.has(normalised(name)))
    .flatMap(([, sources]) => [sources].flat().map(({ index }) => index));
  const indexes = (settings.index ?? []).filter(
    ({ explicit, name = '' }) => !explicit || assigned.includes(name),
  );
  const directory = machine.paths.dirname(machine.paths.resolve(machine.caller.directory, path));
  const located = (urls: readonly string[] = []) =>
    urls.map((url) => machine.pathOf(url, directory) ?? url);
  const urlsOf = (isDefault: boolean) =>
    indexes
      .filter((index) => (index.default ?? false) === isDefault)
      // The name selects the variables with the login, such as UV_INDEX_NAME_PASSWORD.
      .flatMap(({ url, name }) => (name && isRemote(url) ? `${name}=${url}` : located([url])));
  const options = [settings.pip ?? {}, settings].map((it) => ({
    main: located(it['index-url'] === undefined ? [] : [it['index-url']]),
    extra: located(it['extra-index-url']),
    links: located(it['find-links']),
    isOffline: it['no-index'] ?? false,
    strategy: it['index-strategy'],
  }));
  return [{ main: urlsOf(true), extra: urlsOf(false), links: [], isOffline: false }, ...options];
}
