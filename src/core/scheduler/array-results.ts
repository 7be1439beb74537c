/**
 * How the items of one job array have ended on each node, and which nodes the array therefore avoids.
 *
 * A node is *suspect* if items have failed there, none has succeeded, and the failures on the other nodes do
 * not explain that. The items may be at fault, so a suspect node still gets a few *probes*. One success
 * clears it.
 */
import type { Fault } from './fault.ts';

/**
 * What each probe waits for after the node's last failure: some successes elsewhere, or some time. Two follow
 * at once, because bad items at the start of an array all go to the fastest node. The others wait for good
 * items.
 */
const probeSchedule = [
  { successes: 0, orMs: 0 },
  { successes: 0, orMs: 0 },
  { successes: 1, orMs: 60_000 },
  { successes: 16, orMs: Number.POSITIVE_INFINITY },
];
/** While the array runs nowhere, further probes follow after this time, which doubles with each of them. */
const idleProbeMs = 60_000;
/** Failures are no evidence against a node if the rate on the working nodes makes them this likely. */
const chanceMax = 0.01;

/** The stored counts for one node. */
export interface NodeTally {
  /** The items that have completed. */
  readonly done: number;
  /** The attempts that have failed or could not start, including those of items that ran again. */
  readonly failed: number;
  /** Why the first of them failed. Absent once an item has completed. */
  readonly error?: string;
  /** Checksums of the first few distinct causes of the failures. */
  readonly causes?: readonly number[];
}

/** Tallies by node id. */
export type NodeTallies = Readonly<Record<string, NodeTally>>;

/** The failures on a node without a success. Times are on the controller's wall clock. */
export interface NodeFailures {
  count: number;
  probes: number;
  lastAt: number;
  /** The longest time from the assignment of an item to its failure. */
  longestMs: number;
  /** The array's number of successes at the last failure. */
  successesThen: number;
  /** Why the last item could not start, if that was its fault. */
  startError: string | null;
}

export class ArrayResults {
  readonly #working = new Set<string>();
  readonly #failing = new Map<string, NodeFailures>();
  /** The nodes on which items had only failed before the array was retried or restored. */
  readonly #failedEarlier = new Set<string>();
  /** The nodes that have had an item. */
  readonly #used = new Set<string>();
  #successes = 0;
  /** The failures on nodes that had already had a success. */
  #ordinaryFailures = 0;
  /** The longest successful run, scaled to the fastest node. Null if this controller has seen none. */
  longestMs: number | null = null;
  /** Since when only absent nodes could have run its items, on the wall clock. See avoidance.ts. */
  absentSince: number | null = null;

  /** @param earlier The results from before a retry of the array, or a restart of the controller. */
  constructor(earlier: NodeTallies = {}) {
    for (const [nodeId, { done }] of Object.entries(earlier))
      (done > 0 ? this.#working : this.#failedEarlier).add(nodeId);
    // Without any success, the fault was probably in the program, and the user has corrected it.
    if (this.#working.size === 0) return;
    for (const nodeId of this.#failedEarlier) {
      const probes = probeSchedule.length - 1;
      this.#failing.set(nodeId, {
        ...noFailures(Number.POSITIVE_INFINITY),
        count: earlier[nodeId]?.failed ?? 1,
        probes,
      });
    }
  }

  hasSucceededOn(nodeId: string): boolean {
    return this.#working.has(nodeId);
  }

  /** Whether the node has had items, and nothing speaks against it. */
  reliesOn(nodeId: string): boolean {
    return (this.#working.has(nodeId) || this.#used.has(nodeId)) && !this.suspicionOf(nodeId);
  }

  hasFailedEarlierOn(nodeId: string): boolean {
    return this.#failedEarlier.has(nodeId);
  }

  /** Records that an item has got a slot on the node. */
  assigned(nodeId: string, wallMs: number): void {
    this.#used.add(nodeId);
    const failures = this.#failing.get(nodeId);
    // Without a better node, a suspect one gets items that are not due. They must not use up the later
    // probes.
    if (
      failures &&
      (!this.suspicionOf(nodeId) ||
        this.#isNextProbeDue(failures, wallMs) ||
        isIdleProbeDue(failures, wallMs))
    )
      failures.probes += 1;
  }

  succeeded(nodeId: string, scaledMs: number): void {
    this.#working.add(nodeId);
    this.#failing.delete(nodeId);
    this.#successes += 1;
    this.longestMs = Math.max(this.longestMs ?? 0, scaledMs);
  }

  failed(
    nodeId: string,
    { fault, reason }: { readonly fault: Fault; readonly reason: string },
    { assignedAt, endedAt }: { readonly assignedAt: number; readonly endedAt: number },
  ): void {
    if (fault === 'node') return;
    if (this.#working.has(nodeId)) {
      this.#ordinaryFailures += 1;
      return;
    }
    const failures = this.#failing.get(nodeId) ?? noFailures(endedAt);
    this.#failing.set(nodeId, failures);
    failures.count += 1;
    failures.lastAt = endedAt;
    failures.longestMs = Math.max(failures.longestMs, endedAt - assignedAt);
    failures.successesThen = this.#successes;
    failures.startError = fault === 'start' ? reason : null;
  }

  /** The nodes on which another item could not start for the same reason, so that this one need not try. */
  nodesWithStartError(reason: string): readonly string[] {
    return [...this.#failing].flatMap(([id, { startError }]) => (startError === reason ? id : []));
  }

  /** Returns the failures of a suspect node, or null for any other node. */
  suspicionOf(nodeId: string): Readonly<NodeFailures> | null {
    const failures = this.#failing.get(nodeId);
    if (failures === undefined) return null;
    const elsewhere = { done: this.#successes, failed: this.#ordinaryFailures };
    return mayBeChance(failures.count, elsewhere) ? null : failures;
  }

  /** @param isBusy Whether the node is running items, whose results the later probes wait for. */
  isProbeDue(failures: Readonly<NodeFailures>, wallMs: number, isBusy: boolean): boolean {
    const isImmediate = probeSchedule[failures.probes]?.successes === 0;
    return this.#isNextProbeDue(failures, wallMs) && (isImmediate || !isBusy);
  }

  #isNextProbeDue(
    { probes, successesThen, lastAt }: Readonly<NodeFailures>,
    wallMs: number,
  ): boolean {
    const next = probeSchedule[probes];
    if (next === undefined) return false;
    return this.#successes - successesThen >= next.successes || wallMs - lastAt >= next.orMs;
  }
}

/** Whether the results on the working nodes explain this many failures in a row on another node. */
export function mayBeChance(count: number, { done, failed }: NodeTally): boolean {
  return (failed / Math.max(1, failed + done)) ** count >= chanceMax;
}

/** Whether the node gets one more item, if the array runs nowhere and no other node has room for it. */
export function isIdleProbeDue(
  { probes, lastAt }: Readonly<NodeFailures>,
  wallMs: number,
): boolean {
  return wallMs - lastAt >= idleProbeMs * 2 ** Math.max(0, probes - probeSchedule.length + 2);
}

function noFailures(lastAt: number): NodeFailures {
  return {
    count: 0,
    probes: 0,
    lastAt,
    longestMs: 0,
    successesThen: 0,
    startError: null,
  };
}
