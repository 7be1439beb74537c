/** The dispatcher's state for one node: capacity, reservations, measurements and liveness. */

import type { AttemptLoad, Gpu, SpeedReport } from '../../domain/nodes/inventory.ts';
import type { LendingState } from '../../domain/nodes/lending-rules.ts';
import type { GossipVerdict } from '../../domain/nodes/liveness.ts';
import type { Resources } from '../../domain/nodes/resources.ts';
import type { Shares } from '../../domain/nodes/shares.ts';
import type { Timing } from '../../domain/tasks/timing.ts';
import { canonicalAddress } from '../../lib/ip-address.ts';
import type { OutboundCause } from '../../lib/reach.ts';
import type { DataOf } from '../../platform/link/model/messages.ts';
import { NodeAllocation } from './node-allocation.ts';
import { NodeContact } from './node-contact.ts';
import { traitsOf, unknownTraits } from './node-traits.ts';
import { NodeObservations } from './observations.ts';
import { NodeOrphans } from './orphans.ts';
import { noResources, type ShareServer } from './placement/candidate.ts';
import type { Demand } from './placement/demand.ts';
import type { PackedGpus } from './placement/gpu-reservations.ts';
import { NodeGpus } from './placement/node-gpus.ts';
import type { RankedNode } from './placement/rankings.ts';
import { freeMemory } from './placement/rules.ts';
import { ShareWriters } from './placement/share-writers.ts';
import { VolumeLocations } from './placement/volume-locations.ts';

/** Lost attempts in a row from which a node counts as faulty. */
const faultyLossesMin = 3;

/**
 * If a node stops responding within this time after a task starts, the task may have hung the
 * machine.
 */
const crashWindowMs = 10_000;

/** An attempt that was marked lost while its node's link was open. */
interface LostAttempt {
  readonly attempt: number;
  /** The attempt's value in `NodeAllocation.tasks`. */
  readonly sentMs: number | null;
  readonly gpus: readonly string[];
}

/** Records that a node stopped responding right after a task started on it. */
export interface SuspectedCrash {
  readonly node: SchedulerNode;
  /**
   * The boot id of the node's daemon when the task started. The id changes whenever the daemon
   * restarts.
   */
  readonly boot: string | undefined;
}

/** The membership data that the dispatcher receives at startup, or when a node joins. */
export interface EnrolledNode {
  readonly id: string;
  readonly name: string;
  readonly draining: boolean;
  readonly isUntrusted?: boolean;
  readonly isLent?: boolean;
  readonly outbound?: OutboundCause | undefined;
  readonly isEphemeral?: boolean;
  /** If absent, the node is a worker. */
  readonly roles?: readonly string[];
  readonly labels?: Readonly<Record<string, string>>;
  readonly formerNames?: readonly string[];
  readonly price?: number | undefined;
}

/**
 * The smallest memory and disk requests for which this node was rejected, and whether it was
 * rejected for a GPU request. Nodes report their free resources often. A report triggers a
 * placement pass only if one of these requests might now fit.
 */
interface Missed {
  readonly memoryBytes: number;
  readonly diskBytes: number;
  readonly isGpu: boolean;
}

const nothingMissed: Missed = {
  memoryBytes: Number.POSITIVE_INFINITY,
  diskBytes: Number.POSITIVE_INFINITY,
  isGpu: false,
};

/**
 * The dispatcher's state for one node: the resources that it offers, what runs on it and when it
 * was last seen.
 */
export class SchedulerNode implements RankedNode {
  readonly id: string;
  readonly contact: NodeContact;
  readonly allocation = new NodeAllocation();
  #traits = unknownTraits;
  name: string;
  labels: ReadonlySet<string> = new Set();
  price: number | undefined;
  readonly observations: NodeObservations;
  revision = 0;
  #isOnline = false;
  draining: boolean;
  isUntrusted: boolean;
  #isRecordedAsLent: boolean;
  isOutbound: boolean;
  readonly isEphemeral: boolean;
  /** The time for which the node can still run tasks, as of its last heartbeat. */
  remainingMs = Number.POSITIVE_INFINITY;
  #endsAtMs = Number.POSITIVE_INFINITY;
  /**
   * When the lease expires that the node held at the moment it was marked as untrusted. Later
   * heartbeats do not extend this time.
   */
  trustedLeaseUntilMs: number;
  #wasLastAttemptLost = false;
  /**
   * What the node's owner currently lends to the cluster, or null if the node has not reported
   * that.
   */
  lending: LendingState | null = null;
  capacity: Resources = noResources;
  diskFreeBytes = 0;
  speed: SpeedReport | null = null;
  /** How many lost attempts in a row this node has reported, and the task of the last one. */
  #losses = { count: 0, taskId: '' };
  /**
   * The node's latest registration, or null if it has not registered since this controller started.
   */
  registration: DataOf<'register'> | null = null;
  metrics: DataOf<'heartbeat'>['system_metrics'] = {};
  /**
   * The attempts that were marked lost while the current link was silent, by task id. If the link
   * becomes active again, the node does not register again, so this list takes the place of its
   * report.
   */
  readonly lostOnLink = new Map<string, LostAttempt>();
  readonly orphans: NodeOrphans = new NodeOrphans(this);
  readonly volumes: VolumeLocations;
  shareServers: Iterable<ShareServer> = [];
  shareWriters = new ShareWriters();
  /** The task that started here last, its start time, and the start time of the task before it. */
  #lastStart = { taskId: '', atMs: Number.NEGATIVE_INFINITY, beforeMs: Number.NEGATIVE_INFINITY };
  /** The daemon's boot id at the time of `#lastStart`. */
  #lastStartBoot: string | undefined;
  /** When the node was last seen before its daemon restarted without announcing a shutdown. */
  #lastSeenBeforeCrashMs = Number.NEGATIVE_INFINITY;
  readonly gpus = new NodeGpus();
  /** All GPUs in the node's latest report, including those that tasks cannot use. */
  reportedGpus: readonly Gpu[] = [];
  /** Resource usage of the node's attempts at the last measurement. */
  loads: readonly AttemptLoad[] = [];
  #missed = nothingMissed;
  /** Called when the node may have become more or less suitable for tasks. */
  changed: () => void = () => {};
  /**
   * Called when a task has taken some of the node's free resources. That makes the node less
   * suitable for other tasks, except for those with `placement: pack`, which prefer full nodes.
   */
  worsened: () => void = () => {};
  /** Called when the node's capacity changes. */
  resized: () => void = () => {};
  speedChanged: () => void = () => {};

  /** @param isNew Whether the node has just joined, as opposed to being loaded from the store. */
  constructor(
    enrolled: EnrolledNode,
    nowMs: number,
    timing: Timing,
    isNew: boolean,
    volumes = new VolumeLocations(),
  ) {
    this.volumes = volumes;
    this.id = enrolled.id;
    this.price = enrolled.price;
    this.observations = new NodeObservations(nowMs);
    this.name = enrolled.name;
    this.labels = labelsOf(enrolled);
    this.draining = enrolled.draining;
    const expectsLink = enrolled.roles?.includes('worker') ?? true;
    this.contact = new NodeContact(nowMs, timing, { expectsLink, isNew });
    this.isOutbound = enrolled.outbound !== undefined;
    this.isEphemeral = enrolled.isEphemeral ?? false;
    this.#isRecordedAsLent = enrolled.isLent ?? false;
    this.isUntrusted = enrolled.isUntrusted ?? false;
    this.trustedLeaseUntilMs = this.contact.leaseUntilMs;
  }

  // Placement reads the parts through the flat interface `Candidate`.
  get platform() {
    return this.#traits.platform;
  }
  get os() {
    return this.#traits.os;
  }
  get architecture() {
    return this.#traits.architecture;
  }
  get tags() {
    return this.#traits.tags;
  }
  get drivers() {
    return this.#traits.drivers;
  }
  get features() {
    return this.#traits.features;
  }
  get isolationLevels() {
    return this.#traits.isolationLevels;
  }
  get policy() {
    return this.#traits.policy;
  }
  get cpuModel() {
    return this.registration?.machine?.cpu.model;
  }
  get reserved() {
    return this.allocation.reserved;
  }
  get groups() {
    return this.allocation.groups;
  }
  get caches() {
    return this.allocation.caches;
  }
  get isAsleep() {
    return this.contact.isAsleep;
  }
  get versionProblem() {
    return this.contact.rejected?.problem;
  }

  get removed(): boolean {
    return this.contact.removed;
  }

  get online(): boolean {
    return this.#isOnline;
  }

  set online(isOnline: boolean) {
    if (this.#isOnline === isOnline) return;
    this.#isOnline = isOnline;
    this.changed();
  }

  /** @param lostTaskId Set if the node has lost the attempt, as after a failed download. */
  recordResult(lostTaskId: string | null): void {
    this.wasLastAttemptLost = lostTaskId !== null;
    this.#losses.count = lostTaskId === null ? 0 : this.#losses.count + 1;
    this.#losses.taskId = lostTaskId ?? '';
  }

  /** See `NodeStatus.fault`. */
  get fault(): string | undefined {
    const { count, taskId } = this.#losses;
    return count >= faultyLossesMin
      ? `${count} attempts in a row were lost; see: muster tasks show ${taskId}`
      : this.registration?.fault;
  }

  get wasLastAttemptLost(): boolean {
    return this.#wasLastAttemptLost;
  }

  set wasLastAttemptLost(wasLastAttemptLost: boolean) {
    if (this.#wasLastAttemptLost === wasLastAttemptLost) return;
    this.#wasLastAttemptLost = wasLastAttemptLost;
    this.changed();
  }

  get hasRegistered(): boolean {
    return this.registration !== null;
  }

  /** Counts each bundle as one attempt. */
  get attemptCount(): number {
    return this.allocation.tasks.size - this.allocation.waiting.size;
  }

  /**
   * The memory available for new tasks: the measured free memory, minus memory that tasks have
   * reserved but do not use yet. Memory that tasks already use is not subtracted, because the
   * measurement reflects it.
   */
  get memoryFreeBytes(): number {
    const { memory_available_bytes: availableBytes } = this.metrics;
    if (availableBytes === undefined) return Number.POSITIVE_INFINITY;
    return availableBytes - this.allocation.unusedMemoryBytes;
  }

  admit(enrolled: EnrolledNode): void {
    this.revision += 1;
    this.price = enrolled.price;
    this.name = enrolled.name;
    this.labels = labelsOf(enrolled);
    this.draining = enrolled.draining;
    if (!this.isUntrusted) this.trustedLeaseUntilMs = this.contact.leaseUntilMs;
    this.#isRecordedAsLent = enrolled.isLent ?? false;
    this.isUntrusted = enrolled.isUntrusted ?? false;
    this.isOutbound = enrolled.outbound !== undefined;
    if (this.isOutbound) this.contact.gossip = 'unknown';
    this.contact.admit();
    this.changed();
  }

  register(data: DataOf<'register'>, timing: Timing): void {
    const isNewStart = this.registration !== null && this.registration.boot !== data.boot;
    if (isNewStart && !this.contact.stopping)
      this.#lastSeenBeforeCrashMs = this.contact.lastContactMs;
    this.contact.register(data.heartbeat_ms, timing);
    this.lostOnLink.clear();
    // The addresses reach exported proxy configurations and the environment of other nodes' tasks.
    const addresses = data.addresses.flatMap((text) => canonicalAddress(text) ?? []);
    this.registration = { ...data, addresses };
    this.remainingMs = data.remaining_ms ?? Number.POSITIVE_INFINITY;
    this.#endsAtMs = Number.POSITIVE_INFINITY;
    this.revision += 1;
    this.recordResult(null);
    this.capacity = {
      milliCpus: Math.floor(data.hardware_specs.cpu_cores * 1000),
      memoryBytes: data.hardware_specs.memory_total,
    };
    this.gpus.recordMeasurement(data.hardware_specs.gpus);
    this.reportedGpus = data.hardware_specs.gpus;
    this.diskFreeBytes = data.hardware_specs.disk_space;
    this.#traits = traitsOf(data);
    // A daemon that has just started has not measured yet, so its earlier report is the better guess.
    this.#recordSpeed(data.speed);
    this.resized();
    this.changed();
  }

  lend(state: LendingState): void {
    this.lending = state;
    this.shareWriters.update(this);
    this.revision += 1;
    this.capacity = {
      milliCpus: Math.floor(state.cpus * 1000),
      memoryBytes: state.memory_bytes,
    };
    this.resized();
    this.changed();
  }

  get isLent(): boolean {
    return this.#isRecordedAsLent || this.lending?.is_lent === true;
  }

  get shares(): Shares {
    return this.lending?.rules ?? {};
  }

  /** The reason to show for the node's running attempts if they are paused, otherwise null. */
  get pauseReason(): string | null {
    const because = this.lending?.rules.when_closed === 'pause' ? this.closedReason : null;
    return because === null ? null : `paused: ${because}`;
  }

  get closedReason(): string | null {
    return this.lending === null || this.lending.is_open ? null : this.lending.reasons.join('; ');
  }

  refused(rule: string, { resources, diskBytes }: Demand): void {
    const { memoryBytes, diskBytes: leastDiskBytes, isGpu } = this.#missed;
    if (rule === 'memory') {
      const least = Math.min(memoryBytes, resources.memoryBytes);
      this.#missed = { ...this.#missed, memoryBytes: least };
    } else if (rule === 'disk') {
      this.#missed = { ...this.#missed, diskBytes: Math.min(leastDiskBytes, diskBytes) };
    } else if (!isGpu && (rule === 'gpus' || rule === 'gpu-kind')) {
      this.#missed = { ...this.#missed, isGpu: true };
    }
  }

  /** Stores a measurement. Returns true if a task that did not fit before might fit now. */
  recordMeasurement({
    system_metrics: metrics,
    gpus = [],
    attempts = [],
    speed,
  }: DataOf<'metrics'>): boolean {
    this.#recordSpeed(speed);
    this.metrics = metrics;
    this.revision += 1;
    this.diskFreeBytes = metrics.disk_free_bytes ?? this.diskFreeBytes;
    this.loads = attempts;
    this.allocation.recordLoads(attempts, metrics.memory_available_bytes);
    this.reportedGpus = gpus;
    const { signature } = this.gpus;
    const hasMoreGpuCapacity = this.gpus.recordMeasurement(gpus);
    const { memoryBytes, diskBytes, isGpu } = this.#missed;
    // Measurements always fluctuate, so report a change only if it could admit a rejected task.
    const mayFitNow =
      freeMemory(this) >= memoryBytes ||
      this.diskFreeBytes >= diskBytes ||
      (isGpu && hasMoreGpuCapacity) ||
      // Any measurement can admit another packed task.
      this.gpus.reservations.hasPacked;
    if (mayFitNow) this.#missed = nothingMissed;
    const hasOtherGpus = signature !== this.gpus.signature;
    if (hasOtherGpus) this.resized();
    if (mayFitNow || hasOtherGpus) this.changed();
    return mayFitNow;
  }

  #recordSpeed(speed: SpeedReport | undefined): void {
    if (speed === undefined) return;
    if (speed.value === this.speed?.value && speed.is_measured === this.speed.is_measured) return;
    this.speed = speed;
    this.speedChanged();
  }

  /** Records that the control link has closed. */
  disconnect(nowMs: number): void {
    this.contact.disconnect(nowMs);
    this.online = false;
    this.lostOnLink.clear();
  }

  markSeen(nowMs: number, wallMs: number): void {
    this.contact.markSeen(nowMs, wallMs);
    if (Number.isFinite(this.remainingMs)) {
      this.#endsAtMs = Math.min(this.#endsAtMs, nowMs + this.remainingMs);
      this.remainingMs = Math.max(0, this.#endsAtMs - nowMs);
      this.changed();
    }
  }

  /** An outbound-only node is judged by its control link alone. */
  setGossipVerdict(verdict: GossipVerdict): void {
    if (!this.isOutbound) this.contact.setGossipVerdict(verdict);
  }

  hold(taskId: string, demand: Demand, sentMs: number | null, packed?: PackedGpus): void {
    this.allocation.hold(taskId, demand, sentMs);
    this.volumes.hold(taskId, demand, this.id);
    this.shareWriters.hold(taskId, this, demand);
    if (demand.gpus)
      this.#reserveGpus(taskId, demand, packed ?? { uuids: this.gpus.pick(demand.gpus) ?? [] });
    // A task with caches leaves them on the node, which makes the node a better choice for other
    // tasks that use them. Any other task only makes the node fuller.
    if (demand.caches.length > 0) this.changed();
    else this.worsened();
  }

  recordTaskStart(taskId: string, atMs: number): void {
    this.#lastStart = { taskId, atMs, beforeMs: this.#lastStart.atMs };
    this.#lastStartBoot = this.registration?.boot;
  }

  /**
   * Checks whether a task may have crashed this node. That is suspected if the node stopped
   * responding right after the task started, and no other task started at about the same time.
   * Otherwise returns null.
   */
  suspectedCrashBy(taskId: string): SuspectedCrash | null {
    if (this.contact.stopping || this.removed || this.#lastStart.taskId !== taskId) return null;
    const { atMs, beforeMs } = this.#lastStart;
    // If the node is online, it has already restarted, so use the last contact before the crash.
    const lastSeenMs = this.online ? this.#lastSeenBeforeCrashMs : this.contact.lastContactMs;
    const isSoon = lastSeenMs >= atMs && lastSeenMs - atMs < crashWindowMs;
    return isSoon && lastSeenMs - beforeMs >= crashWindowMs
      ? { node: this, boot: this.#lastStartBoot }
      : null;
  }

  /**
   * Reserves the GPUs that the node reports for a task when it registers. The controller does not
   * store GPU assignments, so this is how it recovers them after a restart.
   */
  holdGpus(taskId: string, demand: Demand, uuids: readonly string[]): void {
    this.#reserveGpus(taskId, demand, { uuids });
    this.changed();
  }

  #reserveGpus(taskId: string, demand: Demand, gpus: PackedGpus): void {
    const { memoryBytes = null, isPacked } = demand.gpus ?? {};
    this.gpus.reservations.reserve(taskId, {
      ...gpus,
      memoryBytes,
      isPacked,
      isService: demand.isService,
    });
  }

  /** Frees a task's resources. Returns false if the node did not hold the task. */
  release(taskId: string, demand: Demand): boolean {
    if (!this.allocation.release(taskId, demand)) return false;
    this.gpus.reservations.release(taskId);
    this.volumes.release(taskId, demand.volumes);
    this.shareWriters.release(taskId);
    this.changed();
    return true;
  }
}

function labelsOf({ labels = {}, formerNames = [] }: EnrolledNode): ReadonlySet<string> {
  return new Set([...Object.entries(labels).map((label) => label.join('=')), ...formerNames]);
}
