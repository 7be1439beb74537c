/** The admission step for a spec that reads the outputs of other tasks. */
import { invalidField } from '../../../lib/errors.ts';
import type { CheckStep } from '../admission/admission.ts';

export const checkTaskInputs: CheckStep = (spec, { hasResolvedDependencies, where = '' }) => {
  const [input] = spec.task_inputs ?? [];
  if (input === undefined || (hasResolvedDependencies && spec.lifetime !== 'service')) return;
  throw invalidField(`${where}task_inputs`, {
    details: `${input.task} is not a local file, and a service or schedule cannot read the outputs of a task, which expire`,
    suggestion: `download them with muster fetch ${input.task}, and pass the files with --input`,
  });
};
