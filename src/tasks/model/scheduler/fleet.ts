import type { LendingState } from '../../../cluster/lending/model/rules.ts';
import type { NodeChange } from '../../../cluster/nodes/model/liveness.ts';
import type { Demand } from '../placement/demand.ts';
import { admits, type RankedNode, Rankings } from '../placement/rankings.ts';
import type { VolumePlaces } from '../placement/volume-locations.ts';
import type { Moment, Timing } from '../timing.ts';
import { FleetNode, type Member } from './fleet-node.ts';

/** The members as the dispatcher knows them, how it stands with each, and when to look again. */
export class Fleet {
  readonly #timing: Timing;
  readonly #volumes: VolumePlaces;
  readonly #cameOnline: () => void;
  readonly #nodes = new Map<string, FleetNode>();
  readonly #rankings = new Rankings<FleetNode>();
  readonly openings = new Openings();
  #news: NodeChange[] = [];
  #nextSweepMs = Number.POSITIVE_INFINITY;
  /** Do all together lend more or less than when that was asked last? */
  #isResized = false;

  /** @param cameOnline called when a node may take work that it did not take before */
  constructor(timing: Timing, volumes: VolumePlaces, cameOnline: () => void) {
    this.#volumes = volumes;
    this.#timing = timing;
    this.#cameOnline = cameOnline;
  }

  get(nodeId: string): FleetNode | undefined {
    return this.#nodes.get(nodeId);
  }

  values(): MapIterator<FleetNode> {
    return this.#nodes.values();
  }

  delete(node: FleetNode): void {
    this.#nodes.delete(node.id);
    this.#isResized = true;
    this.#rankings.delete(node);
    this.openings.delete(node);
  }

  /** Where a task goes that asks for this: see `Rankings.best`. */
  bestFor(key: string, demand: Demand, mayUse: (node: FleetNode) => boolean): FleetNode | null {
    return this.#rankings.best(key, demand, mayUse);
  }

  /**
   * A removed member may come back before its work was given up: then it goes on being waited for.
   * @param isNew it was not a member before
   */
  add(at: Moment, member: Member, isNew: boolean): FleetNode {
    const known = this.#nodes.get(member.id);
    if (known) {
      known.admit(member);
      return known;
    }
    const node = new FleetNode(member, at.nowMs, this.#timing, isNew, this.#volumes);
    this.#nodes.set(member.id, node);
    node.changed = () => {
      this.#rankings.changed(node);
      this.openings.add(node);
    };
    node.worsened = () => this.#rankings.worsened(node);
    node.resized = () => {
      this.#isResized = true;
    };
    node.changed();
    this.sweepBefore(node.leaseUntilMs);
    return node;
  }

  /** When the nodes should be looked at again; Infinity: no change is to come by itself. */
  get nextSweepMs(): number {
    return this.#nextSweepMs;
  }

  sweepBefore(ms: number): void {
    this.#nextSweepMs = Math.min(this.#nextSweepMs, ms);
  }

  /** A look at all of them begins: until now nothing is known of the next. */
  beginSweep(): void {
    this.#nextSweepMs = Number.POSITIVE_INFINITY;
  }

  heard(at: Moment, node: FleetNode): void {
    node.heard(at.nowMs, at.wallMs);
    this.observe(at, node);
  }

  /** The observer stood still, and heard nobody meanwhile. */
  forgive(ms: number): void {
    for (const node of this.#nodes.values()) node.forgive(ms);
  }

  /** Looks how it stands with a node now, and tells when that is new. */
  observe(at: Moment, node: FleetNode): void {
    const liveness = node.liveness(at.nowMs);
    const { state, cause } = liveness;
    const wasOnline = node.online;
    node.online = state === 'online' && node.session !== null && !node.stopping;
    if (node.online && !wasOnline) this.#cameOnline();
    this.sweepBefore(node.nextChangeMs(at.nowMs));
    if (state === node.shown) return;
    const { id: nodeId, name, shown: from } = node;
    this.#news.push({ nodeId, name, from, to: state, cause, at: at.wallMs });
    node.show(liveness);
  }

  /** A node says how it is lent from now on; tells when it opens or closes. */
  lend(at: Moment, node: FleetNode, state: LendingState): void {
    const wasClosed = node.closedBecause !== null;
    node.lend(state);
    const cause = node.closedBecause;
    // More of it may be lent, too.
    if (cause === null) this.#cameOnline();
    if (wasClosed === (cause !== null)) return;
    const { id: nodeId, name, shown: from } = node;
    const to = cause === null ? 'lent' : 'withheld';
    this.#news.push({
      nodeId,
      name,
      from,
      to,
      cause: cause ?? 'its owner lends it',
      at: at.wallMs,
    });
  }

  /** Do all together lend more or less than when this was asked last? */
  takeResized(): boolean {
    const isResized = this.#isResized;
    this.#isResized = false;
    return isResized;
  }

  /** How nodes have changed since this was asked last. */
  takeNews(): readonly NodeChange[] {
    const news = this.#news;
    this.#news = [];
    return news;
  }
}

/** Up to so many nodes are asked one by one before anybody who waits is. */
const askedMax = 8;

/** What somebody asks for who found no node: the amounts once more, since most are refused by them. */
export interface Wish {
  readonly milliCpus: number;
  readonly memoryBytes: number;
  readonly demand: Demand;
}

/**
 * The nodes that may take more than when all who wait were asked: who found none then finds one among
 * these or nowhere, so that most need not be asked again when a task ends.
 */
class Openings {
  readonly #nodes = new Set<RankedNode>();
  /** The most that one of them has left. It may be less by now. */
  #milliCpus = -1;
  #memoryBytes = -1;
  #questions = 0;

  add(node: RankedNode): void {
    this.#nodes.add(node);
  }

  delete(node: RankedNode): void {
    this.#nodes.delete(node);
  }

  /** All who wait were asked. */
  clear(): void {
    this.#nodes.clear();
  }

  measure(): void {
    this.#questions = 0;
    this.#milliCpus = -1;
    this.#memoryBytes = -1;
    for (const { online, capacity, reserved } of this.#nodes) {
      if (!online) continue;
      this.#milliCpus = Math.max(this.#milliCpus, capacity.milliCpus - reserved.milliCpus);
      this.#memoryBytes = Math.max(this.#memoryBytes, capacity.memoryBytes - reserved.memoryBytes);
    }
  }

  /** Somebody was asked, and may have taken some of it. */
  asked(): void {
    this.#questions += 1;
    // With many nodes not each time: a question in vain costs less than a look at all of them.
    if (this.#questions * askedMax >= this.#nodes.size) this.measure();
  }

  /** False: none of them takes it. */
  mayTake({ milliCpus, memoryBytes, demand }: Wish): boolean {
    if (milliCpus > this.#milliCpus || memoryBytes > this.#memoryBytes) return false;
    if (this.#nodes.size > askedMax) return true;
    for (const node of this.#nodes) if (admits(node, demand)) return true;
    return false;
  }
}
