/**
 * Keeps the nodes sorted by how well they suit each kind of task. These rankings are updated as
 * nodes change, so placing a task does not require a scan of all nodes.
 */

import { Heap } from '../../../lib/heap.ts';
import { isPortableSystem } from '../../../lib/operating-system.ts';
import type { Candidate } from './candidate.ts';
import { type Demand, demandKey } from './demand.ts';
import { compareRanks, firstFailedRule, type Rank, setRank } from './place.ts';
import { hasCpus, rules } from './rules.ts';
import type { SlownessTable } from './speeds.ts';

/**
 * Maximum number of entries in all rankings together, which is about 20 MB. At the limit, all
 * rankings are discarded, and each is rebuilt when it is next needed.
 */
const rankedMax = 250_000;
/**
 * Tasks that differ only in their node selector share one ranking, which ignores the selector. If a
 * selector matches none of this many best nodes in the shared ranking, a separate ranking is built
 * for it.
 */
const sharedProbesMax = 3;

/**
 * The placement rules that depend on a node's current state, such as its free memory. A ranked node
 * can start to fail them without calling `Rankings.changed`, so they are checked again before it is
 * chosen.
 */
const transientRules = rules.filter(({ isPermanent: lasting }) => !lasting);

/** A node that reports its changes through `Rankings.changed`. */
export interface RankedNode extends Candidate {
  /**
   * Records that the node failed a placement rule for a task. If a later measurement shows enough
   * free resources for that task, the node calls `Rankings.changed`.
   */
  refused(rule: string, demand: Demand): void;
}

interface Change<Node> {
  readonly node: Node;
  /** The order in which the node was added. Ties go to the earliest. */
  readonly joinOrder: number;
  readonly number: number;
  /** Whether this is the node's latest change. */
  isLast: boolean;
  /** Number of `Rankings.worsened` calls for the node since this change. */
  worsened: number;
}

interface Ranked<Node> extends Rank {
  /** The node's latest change at the time when it was ranked. */
  readonly change: Change<Node>;
  /**
   * The value of `change.worsened` when `cost` was computed. If the two differ, the node has taken
   * more tasks since then, and its cost must be recomputed.
   */
  worsened: number;
  /** Tie-breaker for equal costs: fewer attempts first, then the node that was added first. */
  tie: number;
}

interface Ranking<Node> {
  readonly demand: Demand;
  readonly table: SlownessTable | null;
  /** Sequence number of the last node change that this ranking reflects. */
  changeNumber: number;
  /** Best node first. An entry is stale if its node has changed since it was added. */
  readonly nodes: Heap<Ranked<Node>>;
}

interface Kind<Node> {
  readonly table: SlownessTable | null;
  /** The ranking for the same demand without its node selector. */
  shared: Ranking<Node> | null;
  own: Ranking<Node> | null;
}

function newRanking<Node>(demand: Demand, table: SlownessTable | null): Ranking<Node> {
  const nodes = new Heap<Ranked<Node>>(isBefore, ({ change }) => change.isLast);
  return { demand, table, changeNumber: 0, nodes };
}

/**
 * Chooses the same node as the function `place`, without scanning all nodes on every call. For each
 * distinct set of task requirements (`Demand`), it keeps a heap of the nodes that satisfy them.
 * Only nodes that have changed since the previous call are evaluated again.
 */
export class Rankings<Node extends RankedNode> {
  readonly #lastOf = new Map<Node, Change<Node>>();
  /** Log of changes, oldest first. It contains at least the latest change of each node. */
  #changes: Change<Node>[] = [];
  /** The Windows and macOS nodes. A selector can admit them, so a shared ranking may lack them. */
  readonly #portable = new Set<Node>();
  #count = 0;
  #nextJoinOrder = 0;
  readonly #rankings = new Map<string, Ranking<Node>>();
  #rankedCount = 0;
  /** Caches each demand object's rankings, to skip the lookup by key. */
  #kinds = new WeakMap<Demand, Kind<Node>>();
  /**
   * Whether any ranking is for tasks with `placement: pack`, for which a fuller node ranks higher.
   */
  #isAnyPacked = false;

  /**
   * Records that a node has changed in a way that affects the placement rules or its cost. The node
   * calls this for a new measurement only if the difference matters.
   */
  changed(node: Node): void {
    const joinOrder = this.#forget(node) ?? this.#nextJoinOrder++;
    this.#count += 1;
    const change = { node, joinOrder, number: this.#count, isLast: true, worsened: 0 };
    this.#lastOf.set(node, change);
    if (isPortableSystem(node.platform)) this.#portable.add(node);
    this.#changes.push(change);
    if (this.#changes.length < 2 * this.#lastOf.size + 1000) return;
    this.#changes = this.#changes.filter(({ isLast }) => isLast);
  }

  /**
   * Records that a node has fewer free resources. Its rank can then only fall, so its cost is
   * recomputed only when it reaches the top of a ranking. The exception is `placement: pack`, which
   * prefers fuller nodes: if such a ranking exists, this counts as an ordinary change.
   */
  worsened(node: Node): void {
    const last = this.#lastOf.get(node);
    if (last === undefined || this.#isAnyPacked) return this.changed(node);
    last.worsened += 1;
  }

  delete(node: Node): void {
    this.#forget(node);
    this.#lastOf.delete(node);
    this.#portable.delete(node);
  }

  /**
   * Marks the node's latest change as stale. Returns its join order, or undefined for a new node.
   */
  #forget(node: Node): number | undefined {
    const last = this.#lastOf.get(node);
    if (last) last.isLast = false;
    return last?.joinOrder;
  }

  /**
   * Returns the best node for a task, or null if no node admits it.
   * @param demand Passing the same object for equal demands avoids a lookup by key.
   * @param mayUse An extra filter, which should reject only a few nodes.
   */
  best(
    demand: Demand,
    mayUse: (node: Node) => boolean,
    table: SlownessTable | null = null,
  ): Node | null {
    const { node, where, volumes } = demand;
    // Where a volume is stored and whether it is in use affect all nodes at once, which would
    // invalidate a cached ranking. For a task with volumes, build a new ranking each time.
    if (volumes.length > 0) return this.#first(newRanking(demand, table), mayUse) ?? null;
    const cached = this.#kinds.get(demand);
    const kind = cached?.table === table ? cached : { table, shared: null, own: null };
    this.#kinds.set(demand, kind);
    // For a task that needs a GPU, the selector also decides whether an integrated one qualifies.
    if (node !== null && where?.gpu === null && demand.gpus === null) {
      // Many tasks differ only in their node selector. To avoid building a ranking for each
      // selector, first look for a matching node at the top of a shared ranking that ignores
      // selectors.
      kind.shared ??= this.#rankingOf({ ...demand, node: null, where: null }, table);
      const isSelected = (each: Node) => where.missing(each) === undefined && mayUse(each);
      const found = this.#first(kind.shared, isSelected, sharedProbesMax);
      if (found) return found;
      if (found === null && !this.#portable.values().some(isSelected)) return null;
    }
    kind.own ??= this.#rankingOf(demand, table);
    return this.#first(kind.own, mayUse) ?? null;
  }

  /** Discards all rankings. Each is rebuilt when it is next needed. */
  clear(): void {
    this.#rankings.clear();
    this.#kinds = new WeakMap();
    this.#rankedCount = 0;
    this.#isAnyPacked = false;
  }

  #rankingOf(demand: Demand, table: SlownessTable | null): Ranking<Node> {
    const key = `${table?.id} ${demandKey(demand)}`;
    const cached = this.#rankings.get(key);
    if (cached) return cached;
    if (this.#rankedCount + this.#rankings.size >= rankedMax) this.clear();
    const ranking = newRanking<Node>(demand, table);
    this.#rankings.set(key, ranking);
    this.#isAnyPacked ||= ranking.demand.isPacked;
    return ranking;
  }

  #update(ranking: Ranking<Node>): void {
    for (let at = this.#changes.length - 1; at >= 0; at--) {
      const change = this.#changes[at];
      if (change === undefined || change.number <= ranking.changeNumber) break;
      if (!change.isLast || !admits(change.node, ranking.demand)) continue;
      const ranked = { change, worsened: 0, risk: 0, preference: 0, cost: 0, tie: 0 };
      rescore(ranked, ranking);
      ranking.nodes.push(ranked);
    }
    ranking.changeNumber = this.#count;
  }

  /**
   * Returns the best node in the ranking that `mayUse` accepts, or null if there is none. Gives up
   * and returns undefined once `mayUse` has rejected `passedMax` nodes.
   */
  #first(
    ranking: Ranking<Node>,
    mayUse: (node: Node) => boolean,
    passedMax = Number.POSITIVE_INFINITY,
  ): Node | null | undefined {
    const { nodes, demand } = ranking;
    const sizeBefore = nodes.size;
    this.#update(ranking);
    const passedOver: Ranked<Node>[] = [];
    let best = nodes.peek();
    for (; best !== undefined && passedOver.length < passedMax; best = nodes.peek()) {
      const { change, worsened } = best;
      if (!change.isLast || !hasCpus(change.node, demand)) nodes.pop();
      else if (worsened !== change.worsened) {
        nodes.pop();
        rescore(best, ranking);
        nodes.push(best);
        // The node may have reported fewer free resources since it was ranked, so check again that
        // the task fits.
      } else if (!admits(change.node, demand, transientRules)) nodes.pop();
      else if (mayUse(change.node)) break;
      else {
        nodes.pop();
        passedOver.push(best);
      }
    }
    for (const each of passedOver) nodes.push(each);
    if (demand.volumes.length === 0) this.#rankedCount += nodes.size - sizeBefore;
    if (best === undefined) return null;
    return passedOver.length < passedMax ? best.change.node : undefined;
  }
}

/** Whether the task may run on the node. If not, calls `node.refused` with the rule that failed. */
export function admits(node: RankedNode, demand: Demand, among = rules): boolean {
  // Fast path for the common case of a node without enough free CPUs. `refused` exists so that a
  // later measurement can trigger a retry. Free CPUs do not depend on measurements, so it is not
  // called here.
  if (!hasCpus(node, demand)) return false;
  const rule = firstFailedRule(node, demand, among);
  if (rule !== null) node.refused(rule, demand);
  return rule === null;
}

/** Recomputes an entry's cost and tie-breaker from the node's current state. */
function rescore(
  ranked: Ranked<RankedNode>,
  { demand, table }: Pick<Ranking<unknown>, 'demand' | 'table'>,
): void {
  const { node, joinOrder, worsened } = ranked.change;
  ranked.worsened = worsened;
  setRank(ranked, node, demand, table);
  ranked.tie = node.attemptCount * 2 ** 32 + joinOrder;
}

function isBefore(a: Ranked<unknown>, b: Ranked<unknown>): boolean {
  return (compareRanks(a, b) || a.tie - b.tie) < 0;
}
