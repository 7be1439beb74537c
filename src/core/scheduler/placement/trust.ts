/** Decides which work may run on an untrusted node. */
import type { TaskSpec } from '../../../domain/tasks/spec.ts';

/**
 * Spec fields that always require a trusted node. They would give the node access to more than the
 * task's own code and inputs.
 */
const trustedFields = ['secrets', 'volumes', 'links', 'project_network', 'task_inputs'] as const;

/**
 * Why a task requires a trusted node: the name of the spec field that requires it, or `default` if
 * the spec does not set `allow_untrusted`.
 */
export type TrustNeed = (typeof trustedFields)[number] | 'default';

/** Returns null if the task may run on an untrusted node. */
export function trustNeedOf(spec: TaskSpec): TrustNeed | null {
  const field = trustedFields.find(
    (name) => spec[name] !== undefined && Object.keys(spec[name]).length > 0,
  );
  return field ?? (spec.allow_untrusted === true ? null : 'default');
}

/** Whether the node is trusted enough to run the task and to read its data. */
export function isTrustedFor(node: { readonly isUntrusted?: boolean }, spec: TaskSpec): boolean {
  return node.isUntrusted !== true || trustNeedOf(spec) === null;
}
