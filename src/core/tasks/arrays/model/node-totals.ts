/** How the elements of a job array were distributed over the nodes. */
import { type Shortage, shortages } from '../../../../domain/tasks/outcome.ts';
import { shortageNames } from '../../../../domain/tasks/shortage.ts';
import { formatSize } from '../../../../lib/size.ts';
import {
  hasBrokenMidway,
  mayBeChance,
  type NodeTallies,
  type NodeTally,
  suspectStreakMin,
} from '../../../scheduler/array-results.ts';

/** One node's part of a job array, in the form of the API. */
export interface NodeTotals {
  readonly node: string;
  readonly done: number;
  readonly failed_attempts: number;
  /** Present if the last tasks have all failed here, and the failures on other nodes do not explain that. */
  readonly avoided_because?: string;
  readonly exit_code?: number;
  readonly reruns?: number;
  readonly rerun_causes?: readonly Shortage[];
  readonly limit?: {
    readonly resource: Shortage;
    readonly max_running: number;
    readonly need_bytes?: number;
  };
}

/** The number of nodes that a text lists by name. */
const listedNodesMax = 6;

/** Returns the totals, largest first. */
export function nodeTotalsOf(
  tallies: NodeTallies,
  nameOf: (nodeId: string) => string,
): readonly NodeTotals[] {
  const working = Object.values(tallies).filter(({ done }) => done > 0);
  return Object.entries(tallies)
    .map(([nodeId, tally]) => ({
      node: nameOf(nodeId),
      done: tally.done,
      failed_attempts: tally.failed,
      ...(tally.error !== undefined &&
        isAtFault(tally, working) && {
          avoided_because: tally.error,
          ...(tally.exitCode !== undefined && { exit_code: tally.exitCode }),
        }),
      ...(tally.reruns !== undefined && { reruns: tally.reruns }),
      ...(tally.rerunCauses && { rerun_causes: tally.rerunCauses }),
      ...(tally.limit && {
        limit: {
          resource: tally.limit.resource,
          max_running: tally.limit.slots,
          ...(tally.limit.needBytes !== undefined && { need_bytes: tally.limit.needBytes }),
        },
      }),
    }))
    .sort((a, b) => b.done - a.done);
}

/**
 * The items are at fault instead if they fail on the working nodes in the same way, or often enough. One or
 * two failed commands are no evidence, and the scheduler does not avoid a node for them.
 */
function isAtFault(tally: NodeTally, working: readonly NodeTally[]): boolean {
  const { done, failed, causes, streak, hasFailedToStart } = tally;
  const count = streak?.count ?? failed;
  if (count < suspectStreakMin && !hasFailedToStart) return false;
  const others = working.filter((other) => other !== tally);
  if (others.length === 0 || (done > 0 && !hasBrokenMidway(tally, others))) return false;
  const occursElsewhere = (cause: number) => others.some((other) => other.causes?.includes(cause));
  const elsewhere = others.reduce((a, b) => ({
    done: a.done + b.done,
    failed: a.failed + b.failed,
  }));
  return !causes?.every(occursElsewhere) && !mayBeChance(count, elsewhere);
}

/** Returns a text such as `30 completed on desktop, 8 on laptop`, or null if there is nothing to report. */
export function describeNodeTotals(totals: readonly NodeTotals[] = []): string | null {
  const working = totals.filter(({ done }) => done > 0);
  const clauses = describeShortages(totals);
  if (totals.length < 2 || working.length === 0) return clauses.join('; ') || null;
  const counts = working
    .slice(0, listedNodesMax)
    .map(({ node, done }, at) => `${done} ${at === 0 ? 'completed ' : ''}on ${node}`);
  if (working.length > listedNodesMax) counts.push('the rest on other nodes');
  const avoided = totals
    .filter((entry) => entry.avoided_because !== undefined)
    .slice(0, listedNodesMax)
    .map(({ node, avoided_because: error }) => `${node} was avoided: ${error}`);
  return [counts.join(', '), ...avoided, ...clauses].join('; ');
}

/** Returns one clause for each node whose memory or disk limited the array, and one for the reruns. */
export function describeShortages(totals: readonly NodeTotals[]): readonly string[] {
  const limits = totals.flatMap(({ node, done, limit }) => {
    if (limit === undefined) return [];
    const { resource, max_running: count, need_bytes: bytes } = limit;
    const effect = count > 0 ? `ran ${count} at a time` : `was ${done > 0 ? 'later ' : ''}left out`;
    const cause =
      bytes === undefined
        ? `it ran out of ${shortageNames[resource]}`
        : `an item needs up to ${formatSize(bytes)} of ${shortageNames[resource]}`;
    return `${node} ${effect}, because ${cause}`;
  });
  const reruns = totals.reduce((sum, entry) => sum + (entry.reruns ?? 0), 0);
  const repeated = `${reruns === 1 ? '1 attempt was' : `${reruns} attempts were`} repeated`;
  const causes = new Set(totals.flatMap((entry) => entry.rerun_causes ?? []));
  const lacked = shortages.filter((it) =>
    causes.size === 0 ? it !== 'gpu_memory' : causes.has(it),
  );
  const why = ` for lack of ${lacked.map((resource) => shortageNames[resource]).join(' or ')}`;
  return [...limits.slice(0, listedNodesMax), ...(reruns > 0 ? [repeated + why] : [])];
}
