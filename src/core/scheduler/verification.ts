/** Decides what happens to a task with `verify` after one of its nodes has reported a result. */

import type { ActiveTask } from './active-task.ts';
import type { NodeSet } from './node-set.ts';
import type { WrongResult } from './outbox.ts';
import { nodesFor } from './placement/place.ts';
import { isTrustedFor } from './placement/trust.ts';
import { describeDifferences, tally, type Vote } from './votes.ts';

export interface Verdict {
  /** Absent if enough nodes agree. The result then counts like that of any other task. */
  readonly state?: 'queued' | 'failed' | 'cancelled';
  /** Null keeps the reason that the node reported. */
  readonly reason: string | null;
  /** Whether enough nodes have reported the same outputs as the last one. */
  readonly isVerified?: boolean;
}

/** Adds a vote to the task, and lowers the reliability of the nodes that it outvotes. */
export function countVote(
  nodeSet: NodeSet,
  task: ActiveTask,
  vote: Vote,
): { readonly verdict: Verdict; readonly wrongResults: readonly WrongResult[] } {
  const { spec, owner, cancelReason } = task.record;
  const needed = spec.verify ?? 1;
  // An admin may have removed or distrusted a node because of wrong results. A removed machine could also
  // join under a new identity and vote again.
  const stillCounts = ({ nodeId }: Vote) => {
    const node = nodeSet.get(nodeId);
    return node !== undefined && !node.removed && isTrustedFor(node, spec);
  };
  const votes = [...task.votes.filter(stillCounts), vote];
  const counted = tally(votes, needed);
  const names = (some: readonly Vote[]) =>
    some.map(({ nodeId }) => nodeSet.get(nodeId)?.name ?? nodeId).join(', ');
  const different = describeDifferences(votes);
  if (counted.verdict === 'agreed') {
    const { majority, outvoted } = counted;
    task.setVotes([]);
    // Blame no node if the agreed vote has no result, because a node may simply be too slow for the
    // timeout.
    if (vote.outcome === null) return { verdict: { reason: null }, wrongResults: [] };
    const wrongResults = outvoted
      .filter(({ outcome }) => outcome !== null)
      .map((wrong) => {
        const node = nodeSet.get(wrong.nodeId);
        node?.observations.recordWrongResult();
        if (node) nodeSet.measured(node);
        const description = `${names([wrong])} returned a different result than ${names(majority)} for task ${task.id} of ${owner}: ${different}`;
        return { nodeId: wrong.nodeId, taskId: task.id, description };
      });
    const dissent = outvoted.length > 0 ? `; outvoted: ${names(outvoted)} (${different})` : '';
    const isExplained = vote.outcome.exit_code !== 0 && vote.outcome.reason !== undefined;
    const failure = vote.outcome.exit_code ? `exit code ${vote.outcome.exit_code}, ` : '';
    const reason = isExplained ? null : `${failure}verified by ${names(majority)}${dissent}`;
    return { verdict: { reason, isVerified: true }, wrongResults };
  }
  task.setVotes(votes);
  const decide = (): Verdict => {
    if (cancelReason !== null) return { state: 'cancelled', reason: cancelReason };
    const disagreement = `not verified: the results of ${names(votes)} differ (${different})`;
    if (counted.verdict === 'disagreed') return { state: 'failed', reason: disagreement };
    const enrolled = [...nodeSet.values()].filter(({ removed }) => !removed);
    // The capabilities of a node are unknown until it registers, as after a controller restart.
    const mayContinue =
      nodesFor(enrolled, task.demand).length > 0 || enrolled.some((node) => !node.hasRegistered);
    if (mayContinue || different === '' || spec.queue_if_unsatisfiable)
      return { state: 'queued', reason: `another node must verify the result of ${names(votes)}` };
    return { state: 'failed', reason: `${disagreement}, and no other node can break the tie` };
  };
  return { verdict: decide(), wrongResults: [] };
}
