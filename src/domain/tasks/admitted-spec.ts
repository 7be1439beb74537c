/** The type of a spec that has passed admission. The queue accepts no other spec. */
import type { TaskRecord } from './records.ts';
import type { TaskSpec } from './spec.ts';

/** A spread drops a protected member, so `{ ...admitted, secrets }` is an ordinary `TaskSpec` again. */
declare class Admitted {
  protected readonly isAdmitted: true;
}

/** Only `Admission.admit` returns this type for a spec that a client has sent. */
export type AdmittedSpec = TaskSpec & Admitted;

/**
 * Marks a spec that the controller has computed from an admitted one, such as the spec of a replica or of
 * an element of a job array. It must need no permission beyond those that were checked for the source.
 */
export function derivedSpec(_source: AdmittedSpec | TaskRecord, spec: TaskSpec): AdmittedSpec {
  // The brand exists only in the type.
  return spec as AdmittedSpec;
}
