/** Lets tests put specs into the queue and into stored records without admission. */
import type { AdmittedSpec } from './tasks/admitted-spec.ts';
import type { TaskSpec } from './tasks/spec.ts';

export function admitted(spec: TaskSpec): AdmittedSpec {
  // The brand exists only in the type.
  return spec as AdmittedSpec;
}
