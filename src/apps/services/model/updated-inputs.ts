/**
 * Decides which inputs a partial update keeps. A service has two groups: its own, and the files of its
 * packages. Each group spans `inputs` and `input_directories`, and an update replaces a group as a whole.
 */
import { isPackageInput } from '../../../domain/tasks/packages.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';

const fields = ['inputs', 'input_directories', 'packages'] as const;

/**
 * Returns the spec with `change.inputs` and `change.input_directories` applied.
 * @param spec The spec after the rest of the update, including the fields that it unsets.
 * @param previous The spec before the update.
 */
export function withUpdatedInputs(
  spec: TaskSpec,
  previous: TaskSpec,
  change: Partial<TaskSpec>,
): TaskSpec {
  if (fields.every((name) => change[name] === undefined && spec[name] === previous[name]))
    return spec;
  const given = [...(change.inputs ?? []), ...(change.input_directories ?? [])];
  // An empty list removes the service's own inputs.
  const replacesOwn =
    (change.inputs ?? change.input_directories) !== undefined &&
    (given.length === 0 || !given.every(isPackageInput));
  // A change of `packages` can name files that the service already has.
  const needsFiles = change.packages ? change.packages.files?.length : spec.packages;
  const own = replacesOwn ? change : spec;
  const files = needsFiles && !given.some(isPackageInput) ? previous : change;
  const inputs = joined(own.inputs, files.inputs);
  const directories = joined(own.input_directories, files.input_directories);
  const { inputs: _inputs, input_directories: _directories, ...others } = spec;
  return {
    ...others,
    ...(inputs.length > 0 && { inputs }),
    ...(directories.length > 0 && { input_directories: directories }),
  };
}

function joined<Entry extends { readonly path: string }>(
  own: readonly Entry[] = [],
  files: readonly Entry[] = [],
): Entry[] {
  return [...own.filter((entry) => !isPackageInput(entry)), ...files.filter(isPackageInput)];
}
