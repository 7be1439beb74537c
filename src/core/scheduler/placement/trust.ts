/** Decides which work may run on an untrusted node. */
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { parseNodeSelector } from './selector.ts';

/**
 * Spec fields that always require a trusted node. They would give the node access to more than the
 * task's own code and inputs.
 */
const trustedFields = ['secrets', 'volumes', 'links', 'project_network', 'task_inputs'] as const;

/**
 * Why a task requires a trusted node: the name of the spec field that requires it, or `default` if
 * the spec neither sets `allow_untrusted` nor names an untrusted node.
 */
export type TrustNeed = (typeof trustedFields)[number] | 'default';

/** Returns null if the task may run on an untrusted node. */
export function trustNeedOf(spec: TaskSpec): TrustNeed | null {
  const field = trustedFields.find(
    (name) => spec[name] !== undefined && Object.keys(spec[name]).length > 0,
  );
  return field ?? (optsIn(spec) ? null : 'default');
}

/** A derived spec, such as a retry on another node, may no longer name the node. */
function optsIn({
  allow_untrusted: isAllowed,
  untrusted_node: name,
  requirements,
}: TaskSpec): boolean {
  if (isAllowed !== undefined || name === undefined) return isAllowed === true;
  return parseNodeSelector(requirements?.node ?? '').names({ id: name, name });
}

/** Whether the node is trusted enough to run the task and to read its data. */
export function isTrustedFor(node: { readonly isUntrusted?: boolean }, spec: TaskSpec): boolean {
  return node.isUntrusted !== true || trustNeedOf(spec) === null;
}
