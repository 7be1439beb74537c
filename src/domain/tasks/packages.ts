/** The field `packages` of a task spec: its names, its files, and where a task finds the environment. */

import type { TaskSpec } from './spec.ts';

export type Packages = NonNullable<TaskSpec['packages']>;

/** The inputs in this directory go to the installation, and not to the task's working directory. */
export const packageInputsDirectory = '.muster-packages';
/** An environment contains its own absolute path, so it has the same mount point in every sandbox. */
export const packagesMountPoint = '/opt/muster-packages';
/** Where the installation and the task see the inputs of `packageInputsDirectory`. */
export const packageFilesPath = `${packagesMountPoint}/files`;

/** The fields of a spec on which the versions of its packages depend. */
export const packageSelectionFields = [
  'packages',
  'inputs',
  'input_directories',
  'env',
  'secrets',
  'resources',
] as const;

/** Returns the format of a dependency file, or undefined if its name is not that of a supported one. */
export function packageFileKind(path: string): 'conda' | 'lock' | 'requirements' | undefined {
  if (/(^|\/)uv\.lock$/.test(path)) return 'lock';
  if (/\.ya?ml$/.test(path)) return 'conda';
  return /\.(txt|in)$|(^|\/)pyproject\.toml$/.test(path) ? 'requirements' : undefined;
}

/** A conda package with an optional version. It has no channel, URL or option. */
const condaSpec = /^\w[\w.+-]*( *[=<>!~][\w.*=<>!~,|+ ]+)?$/;
/** A requirement as in PEP 508, which starts with the package's name. */
const pipRequirement = /^[A-Za-z0-9][^\n\r\\]*$/;

/** Sorts names by their source, and removes the prefixes. */
export function splitPackageNames(names: readonly string[] = []) {
  const isPip = (name: string) => name.startsWith('pip:');
  return {
    conda: names.filter((name) => !isPip(name)).map((name) => name.replace(/^conda:/, '')),
    pip: names.filter(isPip).map((name) => name.slice('pip:'.length)),
  };
}

/** Splits a list as people type it. A comma before a comparison or in brackets belongs to its package. */
export function parsePackageList(text: string): readonly string[] {
  return text
    .split(/,(?!\s*[<>=!~])(?![^[]*\])/)
    .map((word) => word.trim())
    .filter((word) => word !== '');
}

export function isPackageInput({ path }: { readonly path: string }): boolean {
  return `${path}/`.startsWith(`${packageInputsDirectory}/`);
}

/** Returns the spec with only the inputs that belong in the working directory. */
export function withoutPackageInputs(spec: TaskSpec): TaskSpec {
  if (spec.packages === undefined) return spec;
  const { inputs = [], input_directories: all = [], ...others } = spec;
  const directories = all.filter((directory) => !isPackageInput(directory));
  return {
    ...others,
    inputs: inputs.filter((input) => !isPackageInput(input)),
    ...(directories.length > 0 && { input_directories: directories }),
  };
}

/** Whether a node builds an environment for the task, which then needs a sandbox and the network. */
export function buildsEnvironment({ setup, packages }: TaskSpec): boolean {
  return (setup ?? packages) !== undefined;
}

/** Returns the first problem of the field that its schema cannot express. */
export function packagesProblem({ packages, image, inputs = [] }: TaskSpec): string | undefined {
  if (packages === undefined) return undefined;
  const { names = [], files = [] } = packages;
  if (image !== undefined)
    return 'an image brings its own programs; remove the image, or install into it with a setup command';
  if (names.length + files.length === 0) return 'name at least one package or file';
  const { conda, pip } = splitPackageNames(names);
  const invalid =
    conda.find((name) => !condaSpec.test(name)) ?? pip.find((name) => !pipRequirement.test(name));
  if (invalid?.includes('::'))
    return `${JSON.stringify(invalid)} names a channel; list it under "channels" in an environment.yml`;
  if (invalid !== undefined)
    return `${JSON.stringify(invalid)} is not a package; write NAME, NAME=VERSION or pip:NAME, with commas between them`;
  const unknown = files.find((path) => packageFileKind(path) === undefined);
  if (unknown !== undefined)
    return `${unknown} is not a requirements.txt, pyproject.toml, uv.lock or environment.yml`;
  const absent = files.find(
    (file) => !inputs.some(({ path }) => path === `${packageInputsDirectory}/${file}`),
  );
  if (absent !== undefined) return `the task has no input ${packageInputsDirectory}/${absent}`;
  const count = (kind: string) => files.filter((path) => packageFileKind(path) === kind).length;
  return count('lock') > 1 || count('conda') > 1
    ? 'name at most one uv.lock and one environment.yml'
    : undefined;
}
