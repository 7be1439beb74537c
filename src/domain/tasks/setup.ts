/** The rules for a task's setup command: how it runs, and which tasks share its environment. */

import { canonicalJson } from '../../lib/canonical-json.ts';
import { type IsolationLevel, levelNumber } from '../runtimes/isolation.ts';
import type { TaskSpec } from './spec.ts';

/** The files that define the dependencies of a project, at any depth. */
const lockFile =
  /(^|\/)([^/]*(requirements|constraints)[^/]*\.(txt|in)|requirements\/[^/]+\.(txt|in)|[^/]+\.(lock|whl|conda)|(environment|conda-lock|pnpm-lock)[^/]*\.ya?ml|(pyproject|uv|pixi|pylock[^/]*|Cargo|Project|Manifest)\.toml|setup\.(py|cfg)|Pipfile|Gemfile|\.(python-version|condarc|npmrc)|(package|package-lock|npm-shrinkwrap)\.json|go\.(mod|sum))$/;

/** The environment variables that configure installers and compilers. */
const installerVariable =
  /^((PIP|UV|CONDA|MAMBA|PIXI|POETRY|NPM|npm|YARN|CARGO|CMAKE|CUDA|TORCH)_|(PATH|HOME|CC|CXX|C(XX|PP)?FLAGS|LDFLAGS|NODE_ENV)$)/;

/** The download caches of installers. An installed environment does not need them. */
const downloadCache =
  /^(\.cache\/(uv|pip|rattler|yarn|pypoetry\/(cache|artifacts))|\.npm\/_cacache|(\.?(micro)?mamba|\.conda|\.local\/share\/mamba|\.cache\/(conda|mamba))\/pkgs)$/;

function wordsOf(command: string): readonly string[] {
  return command.split(/[\s;&|<>()'"`=${}#]+/).filter((word) => word !== '');
}

/** Returns a test for whether a change to the file at a path requires a new environment. */
export function setupDependencyTest(command: string): (path: string) => boolean {
  const names = wordsOf(command).map((word) => `/${word.replace(/^(\.{1,2}\/|\/work\/)+/, '')}`);
  return (path) => lockFile.test(path) || names.some((name) => `/${path}`.endsWith(name));
}

export function isDownloadCache(path: string): boolean {
  return downloadCache.test(path);
}

/** Whether the setup command has outbound network access although the task's command may have none. */
export function hasSetupNetwork({ setup, network }: TaskSpec): boolean {
  return setup !== undefined && network !== false;
}

/** Returns the spec of the setup command. It writes to stderr, to keep the task's stdout clean. */
export function setupSpecOf(spec: TaskSpec): TaskSpec {
  const { stdin: _, terminal: __, mpi: _mpi, setup, ...common } = spec;
  return {
    ...common,
    command: ['/bin/sh', '-c', `exec >&2; ${setup}`],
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
  /** The digest of the synced files that pass `setupDependencyTest`. */
  readonly dependencyDigest: string;
}

/**
 * Returns the identities under which an environment is stored. `byLockFiles` is the usual one.
 * `byAllFiles` is for an environment that contains a copy of the task's own code.
 */
export function setupIdentities(spec: TaskSpec, facts: SetupFacts) {
  const { setup = '', workdir, secrets, mounts, volumes, files, role_max, inputs = [] } = spec;
  const words = new Set(wordsOf(setup));
  const env = Object.entries(spec.env ?? {}).filter(
    ([name]) => installerVariable.test(name) || words.has(name),
  );
  const isDependency = setupDependencyTest(setup);
  const byLockFiles = canonicalJson({
    ...facts,
    // Stored environments were named with the number.
    isolationLevel: levelNumber(facts.isolationLevel),
    ...{ setup, workdir, secrets, mounts, volumes, files, role_max },
    env: Object.fromEntries(env),
    hasNetwork: hasSetupNetwork(spec),
    inputs: inputs.filter(({ path }) => isDependency(path)),
    regions: Object.entries(spec.memory_inputs ?? {}).filter(([path]) => isDependency(path)),
  });
  const byAllFiles = canonicalJson({ byLockFiles, inputs, archives: spec.sync?.archives });
  return { byLockFiles, byAllFiles };
}
