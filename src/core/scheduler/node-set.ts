/** The dispatcher's set of nodes, with their liveness, rankings and newly freed capacity. */

import type { LendingState } from '../../domain/nodes/lending-rules.ts';
import type { NodeChange } from '../../domain/nodes/liveness.ts';
import { servesShares } from '../../domain/nodes/served-shares.ts';
import type { Moment, Timing } from '../../domain/tasks/timing.ts';
import type { Demand } from './placement/demand.ts';
import { DiscreteGpus } from './placement/discrete-gpus.ts';
import { admits, type RankedNode, Rankings } from './placement/rankings.ts';
import { ShareWriters } from './placement/share-writers.ts';
import { NodeSpeeds, type SlownessTable } from './placement/speeds.ts';
import type { ClusterPolicy } from './placement/task-policy.ts';
import type { VolumeLocations } from './placement/volume-locations.ts';
import { type EnrolledNode, SchedulerNode } from './scheduler-node.ts';

/**
 * Holds all nodes and tracks whether they are alive. It also computes when the next sweep is due. A
 * sweep is the dispatcher's check of every node for expired deadlines.
 */
export class NodeSet {
  readonly #timing: Timing;
  readonly #volumes: VolumeLocations;
  readonly #onNodeOnline: () => void;
  readonly #nodes = new Map<string, SchedulerNode>();
  readonly #rankings = new Rankings<SchedulerNode>();
  /** The nodes that serve shares, each with the state on which the rankings of other nodes depend. */
  readonly #servers = new Map<SchedulerNode, Pick<SchedulerNode, 'online' | 'shares'>>();
  readonly #shareWriters = new ShareWriters(() => this.reconsiderAll());
  readonly #discreteGpus = new DiscreteGpus<SchedulerNode>((node) => {
    node.changed();
    this.#onNodeOnline();
  });
  readonly openings = new Openings();
  readonly speeds = new NodeSpeeds(() => this.#nodes.values());
  readonly #onChange: (change: NodeChange) => void;
  #nextSweepMs = Number.POSITIVE_INFINITY;
  /** Whether the total capacity has changed since the last `takeResized`. */
  #isResized = false;
  #policy: ClusterPolicy | null = null;

  /** @param onNodeOnline Called when a node may accept work that it did not accept before. */
  constructor(
    timing: Timing,
    volumes: VolumeLocations,
    onNodeOnline: () => void,
    onChange: (change: NodeChange) => void,
  ) {
    this.#onChange = onChange;
    this.#volumes = volumes;
    this.#timing = timing;
    this.#onNodeOnline = onNodeOnline;
  }

  get(nodeId: string | null | undefined): SchedulerNode | undefined {
    return this.#nodes.get(nodeId);
  }

  values(): MapIterator<SchedulerNode> {
    return this.#nodes.values();
  }

  delete(node: SchedulerNode): void {
    this.#nodes.delete(node.id);
    this.#isResized = true;
    this.speeds.invalidate();
    this.#rankings.delete(node);
    this.openings.delete(node);
    this.#discreteGpus.delete(node);
    this.#shareWriters.update({ id: node.id });
    if (this.#servers.delete(node)) this.reconsiderAll();
  }

  #updateServer(node: SchedulerNode): void {
    const { online, shares } = node;
    const known = this.#servers.get(node);
    const serves = servesShares(shares) && !node.isUntrusted && !node.isEphemeral;
    if (serves ? known?.online === online && known.shares === shares : !known) return;
    if (serves) this.#servers.set(node, { online, shares });
    else this.#servers.delete(node);
    this.reconsiderAll();
  }

  reconsiderAll(): void {
    for (const node of this.#nodes.values()) node.changed();
    this.#onNodeOnline();
  }

  /**
   * Returns the best node for a task's resource request and constraints, or null. See
   * `Rankings.best`.
   */
  bestFor(
    demand: Demand,
    mayUse: (node: SchedulerNode) => boolean,
    table: SlownessTable | null,
  ): SchedulerNode | null {
    return this.#rankings.best(demand, mayUse, table);
  }

  /**
   * Adds or updates a node. If a removed node rejoins before its attempts are marked lost, it keeps
   * those attempts.
   * @param isNew Whether the node has just joined the cluster.
   */
  add(at: Moment, enrolled: EnrolledNode, isNew: boolean): SchedulerNode {
    this.speeds.invalidate();
    const existing = this.#nodes.get(enrolled.id);
    if (existing) {
      existing.admit(enrolled);
      return existing;
    }
    const node = new SchedulerNode(enrolled, at.nowMs, this.#timing, isNew, this.#volumes);
    this.#nodes.set(enrolled.id, node);
    node.shareServers = { [Symbol.iterator]: () => this.#servers.keys() };
    node.shareWriters = this.#shareWriters;
    node.gpus.discreteAlternative = (demand) => this.#discreteGpus.describeFor(demand);
    if (!isNew) this.#discreteGpus.awaitRegistration(node);
    node.changed = () => {
      this.#updateServer(node);
      this.#rankings.changed(node);
      this.openings.add(node);
    };
    // A policy that reads the number of tasks may rank a fuller node higher.
    node.worsened = () =>
      this.#policy?.readsLoad ? this.#rankings.changed(node) : this.#rankings.worsened(node);
    node.speedChanged = () => this.speeds.invalidate();
    node.resized = () => {
      this.#isResized = true;
      if (node.registration !== null) this.#discreteGpus.update(node);
    };
    node.changed();
    this.sweepBefore(node.contact.leaseUntilMs);
    return node;
  }

  /** Discards the rankings that the previous policy produced. */
  setPolicy(policy: ClusterPolicy | null): void {
    this.#policy = policy;
    this.#rankings.clear();
  }

  /** Reports that a node's measurements or observations have changed. */
  measured(node: SchedulerNode): void {
    node.revision += 1;
    if (!this.#policy?.readsMeasurements) return;
    node.changed();
    this.#onNodeOnline();
  }

  /** When the next sweep is due, or Infinity if no deadline is pending. */
  get nextSweepMs(): number {
    return this.#nextSweepMs;
  }

  sweepBefore(ms: number): void {
    this.#nextSweepMs = Math.min(this.#nextSweepMs, ms);
  }

  /**
   * Clears the time of the next sweep. While the dispatcher checks the nodes, it sets that time
   * again by calling `sweepBefore` for each pending deadline.
   */
  beginSweep(): void {
    this.#nextSweepMs = Number.POSITIVE_INFINITY;
  }

  markSeen(at: Moment, node: SchedulerNode): void {
    node.markSeen(at.nowMs, at.wallMs);
    this.observe(at, node);
  }

  /** Extends every node's deadlines after a controller stall. */
  extendDeadlines(ms: number): void {
    for (const node of this.#nodes.values()) node.contact.extendDeadlines(ms);
  }

  /** Re-evaluates a node's liveness, and records an event if its state has changed. */
  observe(at: Moment, node: SchedulerNode): void {
    const liveness = node.contact.liveness(at.nowMs);
    const { state, cause } = liveness;
    if (node.registration === null && at.nowMs >= node.contact.leaseUntilMs)
      this.#discreteGpus.delete(node);
    const wasOnline = node.online;
    node.online = state === 'online' && node.contact.session !== null && !node.contact.stopping;
    if (node.online && !wasOnline) {
      node.contact.recordOnline(at.nowMs, this.#timing);
      this.#onNodeOnline();
    }
    this.sweepBefore(node.contact.nextChangeMs(at.nowMs));
    if (state === node.contact.publishedState) return;
    const { id: nodeId, name } = node;
    const from = node.contact.publishedState;
    this.#onChange({ nodeId, name, from, to: state, cause, at: at.wallMs });
    node.contact.markPublished(liveness);
  }

  /**
   * Stores what a node's owner currently lends to the cluster. Records an event if the node starts
   * or stops accepting tasks.
   */
  lend(at: Moment, node: SchedulerNode, state: LendingState): void {
    const wasClosed = node.closedReason !== null;
    node.lend(state);
    const cause = node.closedReason;
    // Trigger placement whenever the node accepts tasks. Even if it already accepted them before,
    // it may now offer more capacity.
    if (cause === null) this.#onNodeOnline();
    if (wasClosed === (cause !== null)) return;
    const { id: nodeId, name } = node;
    const from = node.contact.publishedState;
    const to = cause === null ? 'lent' : 'withheld';
    this.#onChange({
      nodeId,
      name,
      from,
      to,
      cause: cause ?? 'the lending rules allow tasks',
      at: at.wallMs,
    });
  }

  /** Returns whether the total capacity has changed since the last call. */
  takeResized(): boolean {
    const isResized = this.#isResized;
    this.#isResized = false;
    return isResized;
  }
}

/**
 * With at most this many changed nodes, `mightAdmit` checks each of them against the placement rules.
 */
const exactCheckMax = 8;

/**
 * The requirements of a task for which no node was found. The requested CPUs and memory are
 * repeated as separate fields, so that they can be checked quickly before the other requirements.
 */
export interface UnplacedDemand {
  readonly milliCpus: number;
  readonly memoryBytes: number;
  readonly demand: Demand;
}

/**
 * The nodes that may have gained capacity since the last placement pass. A task that found no node
 * in that pass can now fit only on one of these, so most waiting tasks need no new placement
 * attempt when a task ends.
 */
class Openings {
  readonly #nodes = new Set<RankedNode>();
  /** Upper bounds on the free CPUs and memory of any one of these nodes. */
  #milliCpus = -1;
  #memoryBytes = -1;
  #placementCount = 0;

  add(node: RankedNode): void {
    this.#nodes.add(node);
  }

  delete(node: RankedNode): void {
    this.#nodes.delete(node);
  }

  /** Resets the set after a placement pass. */
  clear(): void {
    this.#nodes.clear();
  }

  /** Recomputes the largest amounts of free CPUs and free memory among these nodes. */
  measure(): void {
    this.#placementCount = 0;
    this.#milliCpus = -1;
    this.#memoryBytes = -1;
    for (const { online, capacity, reserved } of this.#nodes) {
      if (!online) continue;
      this.#milliCpus = Math.max(this.#milliCpus, capacity.milliCpus - reserved.milliCpus);
      this.#memoryBytes = Math.max(this.#memoryBytes, capacity.memoryBytes - reserved.memoryBytes);
    }
  }

  /**
   * Records that the scheduler tried to place a task, which may have used some of the free
   * capacity.
   */
  recordAttempt(): void {
    this.#placementCount += 1;
    // `measure` scans all of these nodes, so call it less often when there are many. Outdated
    // values only cause a failed placement, which is cheaper than the scan.
    if (this.#placementCount * exactCheckMax >= this.#nodes.size) this.measure();
  }

  /** Returns false if none of the nodes can admit the demand. True means that one might. */
  mightAdmit({ milliCpus, memoryBytes, demand }: UnplacedDemand): boolean {
    if (milliCpus > this.#milliCpus || memoryBytes > this.#memoryBytes) return false;
    if (this.#nodes.size > exactCheckMax) return true;
    for (const node of this.#nodes) if (admits(node, demand)) return true;
    return false;
  }
}
