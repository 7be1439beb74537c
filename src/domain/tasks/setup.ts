/** The rules for a task's setup command: how it runs, and which tasks share its environment. */

import { canonicalJson } from '../../lib/canonical-json.ts';
import { shellWords } from '../../lib/command-text.ts';
import { printable } from '../../lib/printable.ts';
import { isInside } from '../nodes/shares.ts';
import type { IsolationLevel } from '../runtimes/isolation.ts';
import { withoutTimes } from './file-tree.ts';
import { buildsEnvironment } from './packages.ts';
import type { TaskSpec } from './spec.ts';
import { hostMountsOf, volumesOf } from './storage-spec.ts';

/** The inputs that installers read by default, at any depth. */
const lockFile =
  /(^|\/)([^/]*(requirements|constraints)[^/]*\.(txt|in)|requirements\/[^/]+\.(txt|in)|[^/]+\.(lock|whl|conda)|(environment|conda-lock|pnpm-lock)[^/]*\.ya?ml|(pyproject|uv|pixi|pylock[^/]*|Cargo|Project|Manifest)\.toml|setup\.(py|cfg)|Pipfile|Gemfile|\.(python-version|condarc|npmrc)|(package|package-lock|npm-shrinkwrap)\.json|go\.(mod|sum))$/;

/** The download caches of installers. An installed environment does not need them. */
const downloadCache =
  /^(\.cache\/(uv|pip|rattler|yarn|pypoetry\/(cache|artifacts))|\.npm\/_cacache|(\.?(micro)?mamba|\.conda|\.local\/share\/mamba|\.cache\/(conda|mamba))\/pkgs)$/;

function wordsOf(command: string): readonly string[] {
  return command.split(/[\s;&|<>()'"`=${}#]+/).filter((word) => word !== '');
}

/**
 * Returns the spec with only the inputs, variables and mounts that the setup command sees. All of them affect
 * the environment's identity, so those that usually differ between the items of a sweep are removed.
 * @param replacing The inputs that replace synced files.
 */
export function setupViewOf(spec: TaskSpec, replacing: readonly string[]): TaskSpec {
  const words = new Set(wordsOf(spec.setup ?? ''));
  const names = [...words].map((word) => word.replace(/^(\.{1,2}\/|\/work\/)+|\/+$/g, ''));
  const replaced = new Set(replacing);
  // Without `sync`, a command such as `pip install .` can only mean the inputs.
  const namesAll = spec.sync === undefined && words.has('.');
  const isVisible = (path: string) =>
    namesAll ||
    replaced.has(path) ||
    lockFile.test(path) ||
    names.some((name) => `/${path}/`.includes(`/${name}/`));
  const { inputs = [], memory_inputs: regions = {}, env = {} } = spec;
  const directories = spec.input_directories?.filter(
    ({ path }) =>
      path === '.' || isVisible(path) || names.some((name) => name.startsWith(`${path}/`)),
  );
  const variables = Object.entries(env).filter(
    ([name]) => !name.startsWith('MUSTER_') || words.has(name),
  );
  const texts = [spec.setup, spec.workdir, ...variables.map(([, value]) => value)];
  const paths = wordsOf(texts.join(' ').replace(/[:,]|(?<=\s)-\w(?=\/)/g, ' '));
  const isNamed = ({ target }: { readonly target: string }) =>
    paths.some((path) => isInside(absolute(path), absolute(target)));
  const mounts = hostMountsOf(spec).filter(isNamed);
  const volumes = volumesOf(spec).filter(isNamed);
  const {
    mounts: _mounts,
    volumes: _volumes,
    input_directories: _directories,
    ...unmounted
  } = spec;
  return {
    ...unmounted,
    ...(mounts.length > 0 && { mounts }),
    ...(volumes.length > 0 && { volumes }),
    ...(directories?.length && { input_directories: directories }),
    inputs: inputs.filter(({ path }) => isVisible(path)),
    memory_inputs: Object.fromEntries(Object.entries(regions).filter(([path]) => isVisible(path))),
    env: Object.fromEntries(variables),
  };
}

function absolute(path: string): string {
  const names = (path.startsWith('/') ? path : `/work/${path}`).split('/');
  return `/${names.filter((name) => name !== '' && name !== '.').join('/')}`;
}

/** The mount points of the spec's shared directories and volumes, whose content can change at any time. */
export function mountTargetsOf(spec: TaskSpec): readonly string[] {
  return [...hostMountsOf(spec), ...volumesOf(spec)].map(({ target }) => target);
}

export function isDependencyFile(path: string): boolean {
  return lockFile.test(path);
}

export function isDownloadCache(path: string): boolean {
  return downloadCache.test(path);
}

/** Whether the environment is built with outbound network access, although the command may have none. */
export function hasSetupNetwork(spec: TaskSpec): boolean {
  return buildsEnvironment(spec) && spec.network !== false;
}

/**
 * Returns the spec of the setup command. It writes to stderr, to keep the task's stdout clean.
 * @param changedPath The synced file because of which an earlier environment cannot be used.
 */
export function setupSpecOf(spec: TaskSpec, changedPath?: string): TaskSpec {
  const { stdin: _, terminal: __, mpi: _mpi, setup, ...common } = spec;
  const cause =
    mountTargetsOf(spec).length > 0
      ? 'this setup is not cached, because its command, --env or --workdir names a mount or volume'
      : changedPath && `rebuilding the environment, because ${printable(changedPath)} has changed`;
  const notice = cause ? `${shellWords(['printf', 'muster: %s\\n', cause])}; ` : '';
  return {
    ...common,
    command: ['/bin/sh', '-c', `exec >&2; ${notice}${setup}`],
    ...(spec.image !== undefined && { entrypoint: [] }),
    network: hasSetupNetwork(spec),
    workdir: spec.workdir ?? '.',
  };
}

/** The variables that make a task's command use the environment as it was built. */
export function setupVariables({ setup }: TaskSpec): Readonly<Record<string, string>> {
  // `uv run` reinstalls an editable project whose files are new, which needs the network.
  return setup !== undefined && /\buv\s+sync\b/.test(setup) ? { UV_NO_SYNC: '1' } : {};
}

/** The facts about an attempt, apart from its spec, on which an environment depends. */
export interface SetupFacts {
  readonly account: string;
  /** A key with a lower role must not build an environment for the other tasks of its account. */
  readonly role: string | undefined;
  readonly isolationLevel: IsolationLevel;
  readonly imageId: string | undefined;
  /** The environment of the task's packages, which the setup command can use. */
  readonly packageTree?: string | undefined;
  /** The identity contains these values, so only its hash may be stored. */
  readonly secretValues: Readonly<Record<string, string>> | undefined;
  /** A unique value for an environment that must not be reused. */
  readonly nonce: string | undefined;
}

/**
 * Returns the identity of an environment, apart from its dependencies on synced files.
 * @param view The result of `setupViewOf`.
 */
export function setupIdentity(view: TaskSpec, facts: SetupFacts): string {
  const {
    setup,
    workdir,
    secrets,
    mounts,
    volumes,
    files,
    role_max,
    env,
    inputs,
    input_directories,
  } = withoutTimes(view);
  return canonicalJson({
    ...facts,
    // The version of `dependencies.json`.
    format: 3,
    setup,
    workdir,
    secrets,
    mounts,
    volumes,
    files,
    role_max,
    env,
    inputs,
    input_directories,
    regions: view.memory_inputs,
    user: view.container?.user,
    hasNetwork: hasSetupNetwork(view),
  });
}
