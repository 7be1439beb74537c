import { Heap } from '../../../lib/heap.ts';
import type { Candidate } from './candidate.ts';
import { anywhereKey, type Demand } from './demand.ts';
import { costOf, refusedBy } from './place.ts';
import { hasCpus, rules } from './rules.ts';

/** Nodes in all rankings together: some 20 MB. Past it all are made anew, each when it is asked for. */
const rankedMax = 250_000;
/** Tasks that name places have a ranking of their own only if none of the first nodes for all is there. */
const sharedLooksMax = 3;

/** What can speak against a node that has not changed: it became fuller, or was measured. */
const passingRules = rules.filter(({ lasting }) => !lasting);

/** A node that tells when it has changed: see `Rankings.changed`. */
export interface RankedNode extends Candidate {
  /** A task did not get in by this rule. When a measurement lets it in, the node has changed. */
  refused(rule: string, demand: Demand): void;
}

interface Change<Node> {
  readonly node: Node;
  /** Counts the nodes as they come: ties go to the first. */
  readonly deps: number;
  readonly number: number;
  /** Has the node not changed again? */
  isLast: boolean;
  /** How often it became worse since, for every task. */
  worsened: number;
}

interface Ranked<Node> {
  /** The last when it was looked at. */
  readonly change: Change<Node>;
  /** How often it had become worse then. If it has since, it stands too far in front. */
  worsened: number;
  cost: number;
  /** Of those that cost the same, who has fewer attempts is first, then who came first. */
  tie: number;
}

interface Ranking<Node> {
  readonly demand: Demand;
  /** Number of the last change that it knows of. */
  changeNumber: number;
  /** The best first. Those that have changed since are no more to be believed. */
  readonly nodes: Heap<Ranked<Node>>;
}

interface Kind<Node> {
  /** What it asks for, were it not for the places that it names. */
  shared: Ranking<Node> | null;
  own: Ranking<Node> | null;
}

function newRanking<Node>(demand: Demand): Ranking<Node> {
  const nodes = new Heap<Ranked<Node>>(isBefore, ({ change }) => change.isLast);
  return { demand, changeNumber: 0, nodes };
}

/**
 * Finds the nodes that `place` finds, for who asks often: of each kind of task it keeps the nodes that
 * admit it in their order, and looks again only at those that have changed.
 */
export class Rankings<Node extends RankedNode> {
  readonly #lastOf = new Map<Node, Change<Node>>();
  /** Oldest first; of each node at least the last. */
  #changes: Change<Node>[] = [];
  #count = 0;
  #deps = 0;
  readonly #rankings = new Map<string, Ranking<Node>>();
  #rankedCount = 0;
  /** Where to look for those who ask again. */
  #kinds = new WeakMap<Demand, Kind<Node>>();
  /** For those the fullest node is the best. */
  #isAnyPacked = false;

  /** Something is new that rules or costs look at: all but measurements, of which the node decides. */
  changed(node: Node): void {
    const deps = this.#forget(node) ?? this.#deps++;
    this.#count += 1;
    const change = { node, deps, number: this.#count, isLast: true, worsened: 0 };
    this.#lastOf.set(node, change);
    this.#changes.push(change);
    if (this.#changes.length < 2 * this.#lastOf.size + 1000) return;
    this.#changes = this.#changes.filter(({ isLast }) => isLast);
  }

  /** It has less left than before. Only who comes to it looks again, since no ranking moves it forward. */
  worsened(node: Node): void {
    const last = this.#lastOf.get(node);
    if (last === undefined || this.#isAnyPacked) return this.changed(node);
    last.worsened += 1;
  }

  delete(node: Node): void {
    this.#forget(node);
    this.#lastOf.delete(node);
  }

  /** @returns its seat */
  #forget(node: Node): number | undefined {
    const last = this.#lastOf.get(node);
    if (last) last.isLast = false;
    return last?.deps;
  }

  /**
   * The best node for a task; null: none admits it.
   * @param key equal for tasks that ask for the same: see `demandKey`
   * @param demand to give the same object for them spares a comparison of keys
   * @param mayUse says no to few nodes
   */
  best(key: string, demand: Demand, mayUse: (node: Node) => boolean): Node | null {
    const { node, where, volumes } = demand;
    // Where volumes are concerns all nodes at once: that is looked at each time.
    if (volumes.length > 0) return this.#first(newRanking(demand), mayUse) ?? null;
    const kind = this.#kinds.get(demand) ?? { shared: null, own: null };
    this.#kinds.set(demand, kind);
    if (node !== null && where?.gpu === null) {
      // Each may name other places: what all of them ask for besides is looked at once.
      kind.shared ??= this.#rankingOf(anywhereKey(key, node), () => anywhere(demand));
      const isThere = (each: Node) => where.missing(each) === undefined && mayUse(each);
      const found = this.#first(kind.shared, isThere, sharedLooksMax);
      if (found !== undefined) return found;
    }
    kind.own ??= this.#rankingOf(key, () => demand);
    return this.#first(kind.own, mayUse) ?? null;
  }

  #rankingOf(key: string, demandOf: () => Demand): Ranking<Node> {
    const known = this.#rankings.get(key);
    if (known) return known;
    if (this.#rankedCount + this.#rankings.size >= rankedMax) {
      this.#rankings.clear();
      this.#kinds = new WeakMap();
      this.#rankedCount = 0;
      this.#isAnyPacked = false;
    }
    const ranking = newRanking<Node>(demandOf());
    this.#rankings.set(key, ranking);
    this.#isAnyPacked ||= ranking.demand.isPacked;
    return ranking;
  }

  #update(ranking: Ranking<Node>): void {
    for (let at = this.#changes.length - 1; at >= 0; at--) {
      const change = this.#changes[at];
      if (change === undefined || change.number <= ranking.changeNumber) break;
      if (!change.isLast || !admits(change.node, ranking.demand)) continue;
      const ranked = { change, worsened: 0, cost: 0, tie: 0 };
      weigh(ranked, ranking.demand);
      ranking.nodes.push(ranked);
    }
    ranking.changeNumber = this.#count;
  }

  /** Undefined: there may be one, but not among the first. */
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
        weigh(best, demand);
        nodes.push(best);
        // What was measured since may speak against it, too.
      } else if (!admits(change.node, demand, passingRules)) nodes.pop();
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

/** May the task run there? If not, the node knows what it has missed. */
export function admits(node: RankedNode, demand: Demand, among = rules): boolean {
  // Most are full, and that they no longer are is no measurement.
  if (!hasCpus(node, demand)) return false;
  const rule = refusedBy(node, demand, among);
  if (rule !== null) node.refused(rule, demand);
  return rule === null;
}

/** Says how well the node suits the task now. */
function weigh(ranked: Ranked<RankedNode>, demand: Demand): void {
  const { node, deps, worsened } = ranked.change;
  ranked.worsened = worsened;
  ranked.cost = costOf(node, demand);
  ranked.tie = node.attemptCount * 2 ** 32 + deps;
}

function isBefore(a: Ranked<unknown>, b: Ranked<unknown>): boolean {
  return a.cost === b.cost ? a.tie < b.tie : a.cost < b.cost;
}

function anywhere(demand: Demand): Demand {
  return { ...demand, node: null, where: null };
}
