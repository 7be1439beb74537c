/** Chooses the node that solves an installation for a platform. */

import type { Candidate } from '../../scheduler/placement/candidate.ts';
import { packageLimits } from '../limits.ts';

type Node = Pick<
  Candidate,
  'id' | 'capacity' | 'closedReason' | 'draining' | 'isLent' | 'isUntrusted'
>;

/** A lock decides which code other nodes run, so only the cluster's own machines may provide one. */
export function mayChooseVersions({ isLent, isUntrusted }: Node): boolean {
  return !isLent && !isUntrusted;
}

/**
 * Returns the requesting node if it has enough memory, and otherwise the largest one. Returns undefined if no
 * node may solve for others. A channel without a sharded index takes almost 1 GB to solve against.
 */
export function chooseSolver<Chosen extends Node>(
  candidates: readonly Chosen[],
  requesterId: string,
): Chosen | undefined {
  const rank = ({ capacity }: Node) =>
    Math.min(capacity.memoryBytes, packageLimits.largeNodeMemoryBytesMin);
  const isRequester = ({ id }: Node) => Number(id === requesterId);
  return candidates
    .filter((node) => mayChooseVersions(node) && node.closedReason === null && !node.draining)
    .toSorted((a, b) => rank(b) - rank(a) || isRequester(b) - isRequester(a))[0];
}
