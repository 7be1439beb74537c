/** The admission step that enforces the `admit` rules of the cluster's policies. */
import { type CheckStep, ownerOf } from '../tasks/admission/admission.ts';
import type { Queue } from '../tasks/controller/queue.ts';

/** The dispatcher evaluates the rules, because it applies them again before each assignment. */
export function checkAdmitRules(queue: Pick<Queue, 'placement'>): CheckStep {
  return (spec, request) => queue.placement.checkAdmitRules(spec, ownerOf(request));
}
