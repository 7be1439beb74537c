/** How the elements of a job array were shared between the nodes. */
import {
  hasBrokenMidway,
  mayBeChance,
  type NodeTallies,
  type NodeTally,
} from '../../../scheduler/array-results.ts';

/** One node's part of a job array, in the form of the API. */
export interface NodeShare {
  readonly node: string;
  readonly done: number;
  readonly failed_attempts: number;
  /** Present if the last tasks have all failed here, and the failures on other nodes do not explain that. */
  readonly avoided_because?: string;
}

/** The number of nodes that a text lists by name. */
const listedNodesMax = 6;

/** Returns the shares, largest first. */
export function nodeSharesOf(
  tallies: NodeTallies,
  nameOf: (nodeId: string) => string,
): readonly NodeShare[] {
  const working = Object.values(tallies).filter(({ done }) => done > 0);
  return Object.entries(tallies)
    .map(([nodeId, tally]) => ({
      node: nameOf(nodeId),
      done: tally.done,
      failed_attempts: tally.failed,
      ...(tally.error !== undefined &&
        isAtFault(tally, working) && { avoided_because: tally.error }),
    }))
    .sort((a, b) => b.done - a.done);
}

/** The items are at fault instead if they fail on the working nodes in the same way, or often enough. */
function isAtFault(tally: NodeTally, working: readonly NodeTally[]): boolean {
  const { done, failed, causes, streak } = tally;
  const others = working.filter((other) => other !== tally);
  if (others.length === 0 || (done > 0 && !hasBrokenMidway(tally, others))) return false;
  const occursElsewhere = (cause: number) => others.some((other) => other.causes?.includes(cause));
  const elsewhere = others.reduce((a, b) => ({
    done: a.done + b.done,
    failed: a.failed + b.failed,
  }));
  return !causes?.every(occursElsewhere) && !mayBeChance(streak?.count ?? failed, elsewhere);
}

/** Returns a text such as `30 completed on desktop, 8 on laptop`, or null unless several nodes took part. */
export function describeNodeShares(shares: readonly NodeShare[] = []): string | null {
  const working = shares.filter(({ done }) => done > 0);
  if (shares.length < 2 || working.length === 0) return null;
  const counts = working
    .slice(0, listedNodesMax)
    .map(({ node, done }, at) => `${done} ${at === 0 ? 'completed ' : ''}on ${node}`);
  if (working.length > listedNodesMax) counts.push('the rest on other nodes');
  const avoided = shares
    .filter((share) => share.avoided_because !== undefined)
    .slice(0, listedNodesMax)
    .map(({ node, avoided_because: error }) => `${node} was avoided: ${error}`);
  return [counts.join(', '), ...avoided].join('; ');
}
