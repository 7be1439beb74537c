/** Determines what a policy would have done with a task that has already been submitted. */

import type { Candidate } from '../../scheduler/placement/candidate.ts';
import type { Demand } from '../../scheduler/placement/demand.ts';
import { nodesFor } from '../../scheduler/placement/place.ts';
import type { TaskPolicy } from '../../scheduler/placement/task-policy.ts';
import { ruleText } from './definition.ts';

export const effects = ['rejected', 'held', 'moved', 'warned'] as const;

export interface Effect {
  readonly effect: (typeof effects)[number];
  /** For `moved`, the name of a node that the policy would have chosen. */
  readonly movedTo: string | null;
  readonly reason: string;
}

/**
 * Returns null if the policy makes no difference. Nodes count as online and empty, because their state at
 * the time of the task is not stored.
 * @param demand The task's demand without any policy.
 * @param ranOn The node of the task's last attempt, if it had one and the node is still a member.
 */
export function effectOf(
  policy: TaskPolicy,
  demand: Demand,
  nodes: readonly Candidate[],
  ranOn: Candidate | undefined,
): Effect | null {
  if (policy.rejection !== null)
    return { effect: 'rejected', movedTo: null, reason: policy.rejection };
  const able = nodesFor(nodes, demand);
  if (ranOn && !able.includes(ranOn)) able.push(ranOn);
  const allowed = able.filter((node) => policy.refusal(node) === null);
  const [best] = allowed.toSorted((a, b) => policy.preference(b) - policy.preference(a) || 0);
  const refused = ranOn ?? able[0];
  const refusal = refused ? policy.refusal(refused) : null;
  if (refusal !== null && best === undefined) {
    const isFinal = able.every((node) => policy.permanentRefusal(node) !== null);
    const reason = `no node is allowed: ${refusal}`;
    return { effect: isFinal ? 'rejected' : 'held', movedTo: null, reason };
  }
  if (ranOn && best) {
    const before = policy.preference(ranOn);
    const after = policy.preference(best);
    const shown = Number.isFinite(before) ? before : 'none';
    const reason = refusal ?? (after > before ? `the score is ${after} instead of ${shown}` : null);
    if (reason !== null) return { effect: 'moved', movedTo: best.name, reason };
  }
  const placeWarnings = (ranOn ? policy.verdicts(ranOn) : [])
    .filter(({ kind, mode, pass }) => kind !== 'admit' && mode === 'warn' && !pass)
    .map(({ detail, rule, policy: name }) => ruleText(detail, rule, name));
  const reason = [...policy.warnings, ...placeWarnings].join('; ');
  return reason === '' ? null : { effect: 'warned', movedTo: null, reason };
}
