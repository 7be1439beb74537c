/** Admission: the ordered steps that every spec passes before it is stored or queued. */

import type { AdmittedSpec } from '../../../domain/tasks/admitted-spec.ts';
import { taskSpecOf } from '../../../domain/tasks/share-batch.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { MusterError, reworded } from '../../../lib/errors.ts';
import type { Owned } from '../../../lib/principals.ts';
import { ownedBy } from '../../../lib/principals.ts';
import type { AuthenticatedCaller } from '../../../platform/http/api/caller.ts';

/** The fields of a spec that refer to resources by name. */
export type ReferenceField = 'secrets' | 'volumes' | 'links';

export interface AdmissionRequest {
  readonly caller: AuthenticatedCaller;
  /** The existing task, job array, schedule or service that the spec is for. Absent for new work. */
  readonly work?: Owned | undefined;
  /** The result of `BlobAccess.sizesOf`. A file that is not listed counts as not uploaded. */
  readonly fileSizes?: ReadonlyMap<string, number>;
  /** The position of the spec in the request, for errors, such as `tasks/3/`. */
  readonly where?: string;
  /** The project whose deployment contains the spec. */
  readonly project?: string | undefined;
  /** `resolveDependencies` has checked the caller's access to the tasks in `task_inputs`. */
  readonly hasResolvedDependencies?: boolean;
  /** The spec is an element of a job array. */
  readonly isElement?: boolean;
  /** Whether `work` already refers to the resource. */
  alreadyUses?(field: ReferenceField, name: string): boolean;
  /** Whether the commit that stores the spec also creates the resource. */
  creates?(field: ReferenceField, name: string): boolean;
}

/** Returns the name of the principal that owns the work, or will own it. */
export function ownerOf({ caller, work }: AdmissionRequest): string {
  return work?.owner ?? caller.principal.actor;
}

/** Returns the existing work, or a stand-in for the work that the caller is creating. */
export function workOf({ caller, work }: AdmissionRequest): Owned {
  return work ?? { ...ownedBy(caller.principal), createdAt: Number.POSITIVE_INFINITY };
}

/** Returns the spec with values filled in or restricted. It must be idempotent. */
export type DefaultStep = (spec: TaskSpec, request: AdmissionRequest) => TaskSpec;

/** Throws a `MusterError` to reject the spec. */
export type CheckStep = (spec: TaskSpec, request: AdmissionRequest) => void;

export interface AdmissionSteps {
  readonly defaults: readonly DefaultStep[];
  readonly validation: readonly CheckStep[];
  readonly access: readonly CheckStep[];
  readonly policy: readonly CheckStep[];
  readonly quota: readonly CheckStep[];
  /** Not part of `admit`. Runs before stored work starts again, because access may have changed. */
  readonly restart: readonly CheckStep[];
}

type CheckStage = Exclude<keyof AdmissionSteps, 'defaults'>;

/** The stages that depend on the nodes and accounts, and that matter only if new tasks will start. */
export const placementStages = ['policy', 'quota'] as const;

/** No caller can skip the `access` stage. */
export type OptionalStage = 'defaults' | 'validation' | 'policy' | 'quota';

const checkOrder = ['validation', 'access', ...placementStages] as const;

/** Runs admission steps. All steps are synchronous, so a result holds until the caller awaits something. */
export class Admission {
  readonly #steps: AdmissionSteps;

  constructor(steps: AdmissionSteps) {
    this.#steps = steps;
  }

  /**
   * Returns the spec to store, or throws the error of the first step that rejects it.
   * @param skipped Stages that do not apply, or that the caller runs itself with `check`.
   */
  admit(
    requested: TaskSpec,
    request: AdmissionRequest,
    skipped: readonly OptionalStage[] = [],
  ): AdmittedSpec {
    const spec = skipped.includes('defaults') ? requested : this.withDefaults(requested, request);
    const stages = checkOrder.filter((stage) => stage === 'access' || !skipped.includes(stage));
    this.check(stages, spec, request);
    // The brand exists only in the type.
    return spec as AdmittedSpec;
  }

  /** Returns the spec that `admit` would check, for plans and previews. */
  withDefaults(spec: TaskSpec, request: AdmissionRequest): TaskSpec {
    return this.#steps.defaults.reduce((current, step) => step(current, request), spec);
  }

  /** Runs only the given stages. For a batch in a share, they check its items and its coordinator. */
  check(stages: readonly CheckStage[], spec: TaskSpec, request: AdmissionRequest): void {
    for (const stage of stages) {
      // A validation step may rely on the earlier ones, but the access steps are independent.
      if (stage === 'access') checkAll(this.#steps.access, spec, request);
      else for (const step of this.#steps[stage]) step(spec, request);
    }
    if (spec.share_batch) this.check(stages, taskSpecOf(spec), request);
  }
}

/** Throws the first rejection, with the others in its details. */
function checkAll(steps: readonly CheckStep[], spec: TaskSpec, request: AdmissionRequest): void {
  const errors: MusterError[] = [];
  for (const step of steps) {
    try {
      step(spec, request);
    } catch (error) {
      if (!(error instanceof MusterError)) throw error;
      if (!errors.some(({ message }) => message === error.message)) errors.push(error);
    }
  }
  const [first, ...others] = errors;
  if (first === undefined) return;
  if (others.length === 0) throw first;
  const lines = others.map(({ message, suggestion }) =>
    suggestion ? `also: ${message}; ${suggestion}` : `also: ${message}`,
  );
  throw reworded(first, { details: [first.details ?? [], lines].flat().join('\n') });
}
