/**
 * Compares nodes by the run times of one *cohort*: the items of one job array, or the single tasks of one
 * kind. Runs of different cohorts are never compared, because their inputs may differ in size.
 *
 * The sizes of the tasks are unknown, so a difference counts only if it exceeds what the spread of the run
 * times explains (Welch's t-test, on their logarithms). One large task raises the spread as much as the mean,
 * and therefore never makes its node look slow.
 */
import { setNewest } from '../../../lib/set-newest.ts';

/** Shorter runs mostly measure the start of a process, so they count as this long. */
const runMsMin = 250;
/** Two nodes are compared only if a task takes this long on the slower one. */
export const comparableMsMin = 1000;
/** The mean follows about this many runs. */
const windowRuns = 32;
/** Added to the squared deviations, so that a few equal runs do not count as proof. */
const assumedVariance = 0.1;
/** A difference counts if it is this many standard errors, and at least the factor. */
const standardErrorsMin = 3;
const differenceFactorMin = 1.25;
const nodesMax = 64;

/** One successful run. Times are on the controller's wall clock. */
export interface Run {
  readonly nodeId: string;
  readonly isTrusted: boolean;
  readonly assignedAt: number;
  readonly endedAt: number;
  /** The time of the command alone. */
  readonly executionMs: number;
  /** The time from the assignment to the result, which includes transfers. */
  readonly totalMs: number;
  /** Whether a node fetches or builds something once, for all tasks of the cohort. */
  readonly hasSharedPreparation: boolean;
  /** Whether another task of the cohort has been running on the node for at least as long. */
  readonly isOutlasted: boolean;
}

interface NodeRuns {
  count: number;
  /** The moving mean and variance of the natural logarithms of the run times in milliseconds. */
  mean: number;
  variance: number;
  isTrusted: boolean;
  /** Whether the node's only run has a witness. See `Run.isOutlasted`. */
  readonly isOutlasted: boolean;
  readonly firstEndedAt: number;
}

/** How one node compares with the cohort's reference node. */
export interface Comparison {
  readonly nodeId: string;
  /** Its speed divided by that of the reference. */
  readonly ratio: number;
  /** Whether the runs rule out that this is the true ratio. */
  contradicts(this: void, ratio: number): boolean;
}

export class RunCohort {
  readonly #nodes = new Map<string, NodeRuns>();

  add(run: Run): void {
    const { nodeId, isTrusted, isOutlasted, endedAt: firstEndedAt } = run;
    const runs = this.#nodes.get(nodeId) ?? {
      count: 0,
      mean: 0,
      variance: 0,
      isTrusted,
      isOutlasted,
      firstEndedAt,
    };
    // The first tasks on a node wait for an image or an environment, and the later ones will not.
    const wasCold = run.hasSharedPreparation && run.assignedAt < runs.firstEndedAt;
    const logMs = Math.log(Math.max(runMsMin, wasCold ? run.executionMs : run.totalMs));
    const weight = 1 / Math.min(++runs.count, windowRuns);
    const deviation = logMs - runs.mean;
    runs.mean += weight * deviation;
    runs.variance = (1 - weight) * (runs.variance + weight * deviation ** 2);
    runs.isTrusted = isTrusted;
    setNewest(this.#nodes, nodeId, runs, nodesMax);
  }

  /**
   * Compares the nodes with the trusted node that has the most runs. Returns null unless two nodes have
   * enough runs.
   */
  compare(): { readonly referenceId: string; readonly others: readonly Comparison[] } | null {
    const known = [...this.#nodes].filter(([, runs]) => runs.count > 1 || runs.isOutlasted);
    const [most] = known
      .filter(([, runs]) => runs.isTrusted)
      .sort(([, a], [, b]) => b.count - a.count);
    if (most === undefined) return null;
    const [referenceId, reference] = most;
    const others = known
      .filter(([id]) => id !== referenceId)
      .filter(([, { mean }]) => Math.exp(Math.max(mean, reference.mean)) >= comparableMsMin)
      .map(([nodeId, runs]) => comparisonOf(nodeId, runs, reference));
    return others.length === 0 ? null : { referenceId, others };
  }
}

function comparisonOf(nodeId: string, runs: NodeRuns, reference: NodeRuns): Comparison {
  const sizeOf = ({ count }: NodeRuns) => Math.min(Math.max(2, count), windowRuns);
  // A node with few runs may have had similar tasks by chance, so the larger spread applies to both.
  const spread = Math.max(runs.variance, reference.variance);
  const squaredErrorOf = (size: number) => (spread + assumedVariance / size) / (size - 1);
  const error = Math.sqrt(squaredErrorOf(sizeOf(runs)) + squaredErrorOf(sizeOf(reference)));
  const margin = Math.max(standardErrorsMin * error, Math.log(differenceFactorMin));
  const logRatio = reference.mean - runs.mean;
  return {
    nodeId,
    ratio: Math.exp(logRatio),
    contradicts: (ratio) => Math.abs(logRatio - Math.log(ratio)) > margin,
  };
}
