/**
 * How the items of one job array have ended on each node, and the *standing* that each node therefore has.
 *
 * A node is judged by its *streak*: its failures since its last success. Items count in the order of their
 * assignment, because an item that was already running when the node broke can still succeed.
 *
 *     untried ─► working ─► doubtful ─► suspect ◄─► recovering
 *                   └─────► unproven ──────┘
 *
 * Invariants: a success that ends the streak makes a node `working`, whatever its standing. The items may be
 * at fault, so a suspect node still gets a few *probes*.
 */
import type { Shortage } from '../../domain/tasks/outcome.ts';
import type { Fault } from './fault.ts';

/**
 * When an item may use a node:
 * - `always`
 * - `as fallback`: only if no better node has room.
 * - `as probe`: only if a probe is due, or if no better node is worth waiting for.
 */
export type Use = 'always' | 'as fallback' | 'as probe';

interface Treatment {
  /** The use by an item without a failure. */
  readonly fresh: Use;
  /** The use by an item that has failed. It may have no retry left. */
  readonly failed: Use;
  /** Whether the array waits for the node during a short absence. */
  readonly isAwaited: boolean;
}

export const standings = {
  /** The node has had no item. */
  untried: { fresh: 'always', failed: 'always', isAwaited: false },
  /** It has had items, and has no streak. */
  working: { fresh: 'always', failed: 'always', isAwaited: true },
  /** Items had failed there, and had succeeded nowhere, before the array was retried or restored. */
  'failed earlier': { fresh: 'as fallback', failed: 'as fallback', isAwaited: false },
  /** Its streak is short, or the array's usual rate of failures explains it. */
  doubtful: { fresh: 'always', failed: 'as fallback', isAwaited: true },
  /** Its streak is short, but it has never had a success. */
  unproven: { fresh: 'always', failed: 'as probe', isAwaited: false },
  /** Its streak is too long to be chance. */
  suspect: { fresh: 'as probe', failed: 'as probe', isAwaited: false },
  /** It was suspect, but its probe has been running for much longer than any of the failures took. */
  recovering: { fresh: 'always', failed: 'as fallback', isAwaited: true },
} as const satisfies Record<string, Treatment>;

export type Standing = keyof typeof standings;

/** A shorter streak is no evidence, because bad items fail quickly and so follow each other in one slot. */
export const suspectStreakMin = 3;
/** A streak is no evidence either if the array's usual rate of failures makes it this likely. */
const chanceMax = 0.01;
/**
 * How many successes of the array each probe waits for after the node's last failure. A node that has worked
 * gets more probes, because a run of bad items is then the likelier cause.
 */
const probeSchedules = { unproven: [1, 16], proven: [1, 2, 4, 16, 128] };
/** The first probe waits at most this long, because the good items may take hours. */
const firstProbeMs = 60_000;
/** While the array runs nowhere, further probes follow after this time, which doubles with each of them. */
const idleProbeMs = 60_000;
/** A probe that has run for this long, and for twice as long as any failure, will probably succeed. */
const recoveryMsMin = 5000;

/** The stored counts for one node. Times are assignments on the controller's wall clock. */
export interface NodeTally {
  /** The items that have completed. */
  readonly done: number;
  /** The attempts that have failed or could not start, including those of items that ran again. */
  readonly failed: number;
  /** Why the first attempt of the streak failed. Absent without a streak. */
  readonly error?: string;
  /** The exit status of that attempt, if it has one. */
  readonly exitCode?: number;
  /** Present if an attempt of the streak could not start. */
  readonly hasFailedToStart?: true;
  /** Checksums of the first few distinct causes of the failures. */
  readonly causes?: readonly number[];
  /** The length of the streak, and the time of its first attempt. */
  readonly streak?: { readonly count: number; readonly since: number };
  /** The latest time of an item that has completed. */
  readonly succeededAt?: number;
  /** The attempts that ran again, because the node had no memory or disk space left. */
  readonly reruns?: number;
  /** The resources that those attempts lacked. */
  readonly rerunCauses?: readonly Shortage[];
  /** What last kept the array from using a free slot there. */
  readonly limit?: NodeLimit;
}

/** How a node's memory or disk space limits a job array. See shortages.ts. */
export interface NodeLimit {
  readonly resource: Shortage;
  /** The number of items that run there at the same time. */
  readonly slots: number;
  /** The memory that an item is expected to need, if that is known. */
  readonly needBytes?: number;
}

/** The most items of an array that may run on a node, after a shortage there. */
export interface Ceiling {
  readonly resource: Shortage;
  /** The number at the last shortage. With 0, the array uses the node only if no larger one serves it. */
  readonly slots: number;
  /** The array's number of successes at that time. */
  readonly successesThen: number;
  readonly successesPerRise: number;
  /** When an item that did not reach its end last lowered it, on the wall clock. */
  readonly killedAt: number | undefined;
}

/** Tallies by node id. */
export type NodeTallies = Readonly<Record<string, NodeTally>>;

/** The failures on a node since its last success. Times are on the controller's wall clock. */
export interface Streak {
  count: number;
  /** When the first of these items was assigned. */
  readonly since: number;
  /** When the last of them ended. */
  lastAt: number;
  /** The longest time from the assignment of an item to its failure. */
  longestMs: number;
  probes: number;
  /** See `probeSchedules`. */
  readonly schedule: readonly number[];
  /** The array's number of successes at the last failure. */
  successesThen: number;
  /** Why the last item could not start, if that was its fault. */
  startError: string | null;
}

interface NodeResults {
  /** How the node's items have ended, apart from its streak. */
  past: 'nothing' | 'success' | 'earlier failures';
  streak: Streak | null;
}

/** The items that a node is running. */
type Slots = ReadonlySet<{ readonly assignedAt: number }>;

export class ArrayResults {
  /** The nodes that have had an item, by id. */
  readonly #nodes = new Map<string, NodeResults>();
  #successes = 0;
  /** The failures between two successes of a node, for which the items are to blame. */
  #ordinaryFailures = 0;
  /** The longest successful run, scaled to the fastest node. Null if this controller has seen none. */
  longestMs: number | null = null;
  /** Since when only absent nodes could have run its items, on the wall clock. See avoidance.ts. */
  absentSince: number | null = null;

  /** @param earlier The results from before a retry of the array, or a restart of the controller. */
  constructor(earlier: NodeTallies = {}) {
    const tallies = Object.values(earlier);
    // Without any success, the fault was probably in the program, and the user has corrected it.
    const hasSuccess = tallies.some(({ done }) => done > 0);
    for (const [nodeId, tally] of Object.entries(earlier)) {
      const isSuspect = tally.done > 0 ? hasBrokenMidway(tally, tallies) : hasSuccess;
      const streak = {
        ...newStreak(0, probeSchedules.unproven),
        count: Math.max(suspectStreakMin, tally.streak?.count ?? tally.failed),
        probes: probeSchedules.unproven.length - 1,
        lastAt: Number.POSITIVE_INFINITY,
      };
      this.#nodes.set(nodeId, {
        past: tally.done > 0 ? 'success' : 'earlier failures',
        streak: isSuspect ? streak : null,
      });
    }
  }

  get successes(): number {
    return this.#successes;
  }

  standingOf(nodeId: string, slots: Slots | undefined, wallMs: number): Standing {
    const node = this.#nodes.get(nodeId);
    if (node === undefined) return 'untried';
    const { past, streak } = node;
    if (streak === null) return past === 'earlier failures' ? 'failed earlier' : 'working';
    const usual = { done: this.#successes, failed: this.#ordinaryFailures };
    if (mayBeChance(streak.count, usual)) return 'doubtful';
    if (streak.count < suspectStreakMin) return past === 'success' ? 'doubtful' : 'unproven';
    const probeMs = wallMs - probedSince(streak, slots);
    return probeMs >= Math.max(recoveryMsMin, 2 * streak.longestMs) ? 'recovering' : 'suspect';
  }

  streakOf(nodeId: string): Readonly<Streak> | null {
    return this.#nodes.get(nodeId)?.streak ?? null;
  }

  /** Records that an item has got a slot on the node. */
  assigned(nodeId: string, wallMs: number): void {
    const { streak } = this.#resultsOf(nodeId);
    if (streak === null || this.standingOf(nodeId, undefined, wallMs) !== 'suspect') return;
    // Without a better node, a suspect one gets items that are not due. They must not use up its probes.
    if (this.isProbeDue(streak, wallMs) || isIdleProbeDue(streak, wallMs)) streak.probes += 1;
  }

  /** @param scaledMs The item's time, scaled to the fastest node. */
  succeeded(nodeId: string, assignedAt: number, scaledMs: number): void {
    const node = this.#resultsOf(nodeId);
    if (node.streak && assignedAt >= node.streak.since) {
      if (node.past === 'success') this.#ordinaryFailures += node.streak.count;
      node.streak = null;
    }
    node.past = 'success';
    this.#successes += 1;
    this.longestMs = Math.max(this.longestMs ?? 0, scaledMs);
    this.absentSince = null;
  }

  failed(
    nodeId: string,
    { fault, reason }: { readonly fault: Fault; readonly reason: string },
    { assignedAt, endedAt }: { readonly assignedAt: number; readonly endedAt: number },
  ): void {
    if (fault === 'node' || fault === 'shortage') return;
    const node = this.#resultsOf(nodeId);
    const schedule = probeSchedules[node.past === 'success' ? 'proven' : 'unproven'];
    const streak = (node.streak ??= newStreak(assignedAt, schedule));
    streak.count += 1;
    streak.lastAt = endedAt;
    streak.longestMs = Math.max(streak.longestMs, endedAt - assignedAt);
    streak.successesThen = this.#successes;
    streak.startError = fault === 'start' ? reason : null;
  }

  /** The nodes on which another item could not start for the same reason, so that this one need not try. */
  nodesWithStartError(reason: string): readonly string[] {
    return [...this.#nodes].flatMap(([id, { streak }]) =>
      streak?.startError === reason ? id : [],
    );
  }

  isProbeDue(streak: Readonly<Streak>, wallMs: number): boolean {
    const { schedule, probes, successesThen, lastAt } = streak;
    if (probes === 0 && wallMs - lastAt >= firstProbeMs) return true;
    return this.#successes - successesThen >= (schedule[probes] ?? Number.POSITIVE_INFINITY);
  }

  #resultsOf(nodeId: string): NodeResults {
    const node = this.#nodes.get(nodeId) ?? { past: 'nothing', streak: null };
    this.#nodes.set(nodeId, node);
    return node;
  }
}

/** Whether the usual results explain this many failures in a row on one node. */
export function mayBeChance(count: number, { done, failed }: NodeTally): boolean {
  return (failed / Math.max(1, failed + done)) ** count >= chanceMax;
}

/** Whether a node that had worked has a long streak, during which later items have succeeded elsewhere. */
export function hasBrokenMidway({ streak }: NodeTally, all: readonly NodeTally[]): boolean {
  if (streak === undefined || streak.count < suspectStreakMin) return false;
  return all.some(({ succeededAt = 0 }) => succeededAt > streak.since);
}

/** Whether the node gets one more item, if the array runs nowhere and no other node has room for it. */
export function isIdleProbeDue({ probes, lastAt }: Readonly<Streak>, wallMs: number): boolean {
  return wallMs - lastAt >= idleProbeMs * 2 ** probes;
}

/** Returns the first assignment since the last failure that is still running, or Infinity. */
function probedSince({ lastAt }: Readonly<Streak>, slots: Slots = new Set()): number {
  return Math.min(...slots.values().flatMap(({ assignedAt: at }) => (at >= lastAt ? [at] : [])));
}

function newStreak(since: number, schedule: readonly number[]): Streak {
  return {
    count: 0,
    since,
    lastAt: since,
    longestMs: 0,
    probes: 0,
    schedule,
    successesThen: 0,
    startError: null,
  };
}
