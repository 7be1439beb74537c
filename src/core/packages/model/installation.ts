/** Derives from a task what its installation sees, and what the installers are to do. */

import { withoutTimes } from '../../../domain/tasks/file-tree.ts';
import {
  isPackageInput,
  type Packages,
  packageFileKind,
  packageInputsDirectory,
  splitPackageNames,
} from '../../../domain/tasks/packages.ts';
import { TaskSpec } from '../../../domain/tasks/spec.ts';
import { type Static, Type } from '../../../lib/schema.ts';
import { parseEnvironment } from './documents.ts';

/**
 * The part of a task on which its environment depends. Tasks of one account share an environment if this is
 * equal. Paths are relative to the environment's mount point.
 */
export const Installation = Type.Object({
  packages: TaskSpec.properties.packages,
  inputs: TaskSpec.properties.inputs,
  input_directories: TaskSpec.properties.input_directories,
  env: Type.Record(Type.String(), Type.String()),
  revision: TaskSpec.properties.packages_revision,
});
export type Installation = Static<typeof Installation>;

/** The variables that installers read. No other variable reaches an installation, or causes a new one. */
export const installerVariable = /^(UV|PIP|GIT|CONDA_OVERRIDE|SSL_CERT)_|_proxy$/i;

/** The version of CUDA that the solver assumes for a task with GPUs. */
const defaultCuda = '12';

export function installationOf(spec: TaskSpec): Installation {
  const { packages = {}, inputs = [], input_directories = [], env = {} } = withoutTimes(spec);
  const moved = <Entry extends { readonly path: string }>(entries: readonly Entry[]) =>
    entries
      .filter(isPackageInput)
      .map((entry) => ({ ...entry, path: entry.path.replace(packageInputsDirectory, 'files') }));
  const { gpus, gpu_memory_bytes, gpu_memory_auto, gpu_compute_capability, all_gpus } =
    spec.resources ?? {};
  const hasGpus = Boolean(
    gpus ?? gpu_memory_bytes ?? gpu_memory_auto ?? gpu_compute_capability ?? all_gpus,
  );
  return {
    packages: { ...packages, names: [...new Set(packages.names)].sort() },
    inputs: moved(inputs),
    input_directories: moved(input_directories),
    env: {
      // The solver cannot see the task's GPUs, and would choose the builds for CPUs.
      ...(hasGpus && { CONDA_OVERRIDE_CUDA: defaultCuda }),
      ...Object.fromEntries(Object.entries(env).filter(([name]) => installerVariable.test(name))),
    },
    ...(spec.packages_revision !== undefined && { revision: spec.packages_revision }),
  };
}

/** Returns the version of CUDA that the solver assumes. A package list can name a later one. */
export function cudaVersionOf({ env }: Installation, condaSpecs: readonly string[]) {
  const assumed = env['CONDA_OVERRIDE_CUDA'];
  const named = condaSpecs.map((it) => /^cuda(?:-version|-toolkit)? *[=>~ ]=?(\d+)/.exec(it)?.[1]);
  return assumed === defaultCuda
    ? String(Math.max(Number(assumed), ...named.map((it) => Number(it ?? 0))))
    : assumed;
}

/** Returns advice for a conflict, if the specs name builds, as those of `conda env export` do. */
export function exportAdvice({ condaSpecs }: InstallPlan): string {
  const builds = condaSpecs.filter((spec) => /^[^=<>]+==?[^=<>,]+=\w+$/.test(spec));
  return builds.length === 0
    ? ''
    : '; the file names the builds of one machine, so write a portable one: conda env export --from-history > environment.yml';
}

/** Returns advice if the solver has found a package in none of the channels. */
export function channelAdvice(conflict: string): string {
  return /missing channel|nothing provides requested/.test(conflict)
    ? '; for a package of another channel, such as Bioconda, list that under "channels" in an environment.yml, and for one of PyPI, write pip:NAME'
    : '';
}

export const defaultChannel = 'conda-forge';

/** The work of both installers. */
export interface InstallPlan {
  /** Names or URLs, in order of priority. */
  readonly channels: readonly string[];
  readonly condaSpecs: readonly string[];
  /** A spec that applies only if another package needs Python. */
  readonly pythonPin: string | undefined;
  /** Lines of a requirements file. */
  readonly requirements: readonly string[];
  /** Paths below `packageFilesPath`. */
  readonly requirementFiles: readonly string[];
  readonly lockFile: string | undefined;
  /** Whether uv and Python are all that it needs from conda. */
  readonly isPythonOnly: boolean;
  /** The `variables` of an environment.yml. */
  readonly variables: Readonly<Record<string, string>>;
}

/**
 * @param environmentText The content of `environmentFileOf`.
 * @throws INVALID_ARGUMENT if that is not a conda environment
 */
export function planInstallation(
  { names, files = [], python }: Packages,
  environmentText: string | undefined,
): InstallPlan {
  const { conda, pip } = splitPackageNames(names);
  const environment =
    environmentText === undefined
      ? {}
      : parseEnvironment(environmentText, 'the conda environment file');
  const dependencies = environment.dependencies ?? [];
  const listed = [...dependencies.filter((entry) => typeof entry === 'string'), ...conda];
  const requirements = [
    ...dependencies.flatMap((entry) => (typeof entry === 'string' ? [] : (entry.pip ?? []))),
    ...pip,
  ];
  const requirementFiles = files.filter((path) => packageFileKind(path) === 'requirements');
  const lockFile = files.find((path) => packageFileKind(path) === 'lock');
  const usesUv = requirements.length + requirementFiles.length > 0 || lockFile !== undefined;

  const namesVersion = listed.some((spec) => /^(.*::)?python *[=<>!~\d]/.test(spec));
  const pythonSpec = python === undefined || namesVersion ? undefined : `python=${python}`;
  const needsPython = usesUv || listed.some((spec) => /^(.*::)?python$/.test(spec));
  const added = [...(needsPython ? [pythonSpec ?? 'python'] : []), ...(usesUv ? ['uv'] : [])];
  const channels = (environment.channels ?? []).filter((name) => name !== 'nodefaults');
  // As in conda, the default channel follows the file's. Muster's own additions need it in any case.
  const needsDefault =
    !environment.channels?.includes('nodefaults') ||
    channels.length === 0 ||
    conda.length > 0 ||
    usesUv;
  return {
    channels: [...new Set([...channels, ...(needsDefault ? [defaultChannel] : [])])],
    condaSpecs: [...listed, ...added],
    pythonPin: needsPython ? undefined : pythonSpec,
    requirements,
    requirementFiles,
    lockFile,
    isPythonOnly: usesUv && listed.length === 0,
    variables: Object.fromEntries(
      Object.entries(environment.variables ?? {}).map(([name, value]) => [name, String(value)]),
    ),
  };
}
