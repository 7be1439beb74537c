/** The scheduler's interface to the cluster's policies, which src/core/policy implements. */

import type { ApiRole } from '../../../domain/roles.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { Candidate } from './candidate.ts';

export const policyRuleKinds = ['admit', 'place', 'prefer'] as const;
export const policyRuleModes = ['enforce', 'warn'] as const;

/** The result of one policy rule for a task and a node. */
export interface PolicyVerdict {
  readonly policy: string;
  readonly rule: string;
  readonly kind: (typeof policyRuleKinds)[number];
  readonly mode: (typeof policyRuleModes)[number];
  /** False if the rule is violated or cannot be evaluated. */
  readonly pass: boolean;
  /** The value of a `prefer` rule. */
  readonly score?: number;
  /** The rule's message, followed by the evaluation error if there was one. */
  readonly detail: string;
}

/** The policies as they apply to one class of tasks. */
export interface TaskPolicy {
  /** Equal for tasks that get the same results on every node. Contains no NUL. */
  readonly key: string;
  /** Describes the enforced `admit` rules that the task violates, or null if it is admitted. */
  readonly rejection: string | null;
  /** Describes each violated `admit` rule whose mode is `warn`. */
  readonly warnings: readonly string[];
  /** Whether an enforced `prefer` rule exists. */
  readonly hasPreference: boolean;
  /**
   * The policies for the same task with `task.host_network` set, which apply on a node that cannot
   * isolate it. Null if the field is set already, or if no rule reads it.
   */
  readonly onHostNetwork: TaskPolicy | null;
  /** Describes an enforced `place` rule that excludes the node now, or returns null. */
  refusal(node: Candidate): string | null;
  /** Like `refusal`, but only for a rule that fails whatever the node reports or is measured at next. */
  permanentRefusal(node: Candidate): string | null;
  /** The sum of the enforced `prefer` rules. Higher is better. -Infinity if one cannot be evaluated. */
  preference(node: Candidate): number;
  verdicts(node: Candidate): readonly PolicyVerdict[];
  /** Records the violations of `warn` rules when a task is assigned to a node. */
  onAssigned(taskId: string, node: Candidate): void;
}

/** All policies of the cluster. An instance never changes. */
export interface ClusterPolicy {
  /** Whether a new measurement of a node can change a result. */
  readonly readsMeasurements: boolean;
  /** Whether the number of tasks on a node can change a result. */
  readonly readsLoad: boolean;
  /** @param owner The `owner` field of the task record. */
  forTask(spec: TaskSpec, owner: string, role: ApiRole): TaskPolicy;
}

/** The error for work that an enforced `admit` rule rejects. */
export class PolicyRejection extends MusterError {
  constructor(rejection: string) {
    super('PERMISSION_DENIED', 'rejected by policy', {
      details: rejection,
      suggestion:
        'change the request, or contact an admin; to see the rules, run: muster policy show',
    });
  }
}
