/** The dispatcher's state for one node: capacity, reservations, measurements and liveness. */

import type { AttemptLoad, Gpu, MachineProfile, SystemMetrics } from '../domain/nodes/inventory.ts';
import { confirmedDigest, type LendingState } from '../domain/nodes/lending-rules.ts';
import {
  type GossipVerdict,
  type Liveness,
  type LivenessFacts,
  livenessOf,
  type NodeState,
  nextChangeMs,
} from '../domain/nodes/liveness.ts';
import type { NodePolicy } from '../domain/nodes/policy.ts';
import type { Resources } from '../domain/nodes/resources.ts';
import type { Shares } from '../domain/nodes/shares.ts';
import { type IsolationLevel, levelOfNumber } from '../domain/runtimes/isolation.ts';
import type { MicrovmMode } from '../domain/runtimes/microvm.ts';
import { taskLimits } from '../domain/tasks/limits.ts';
import type { Timing } from '../domain/tasks/timing.ts';
import { canonicalAddress } from '../lib/ip-address.ts';
import type { OutboundCause } from '../lib/reach.ts';
import type { DataOf } from '../platform/link/model/messages.ts';
import { NodeObservations } from './observations.ts';
import { NodeOrphans } from './orphans.ts';
import {
  addResources,
  noResources,
  type ShareServer,
  subtractResources,
} from './placement/candidate.ts';
import type { Demand } from './placement/demand.ts';
import type { GpuHolder } from './placement/gpu-reservations.ts';
import { NodeGpus } from './placement/node-gpus.ts';
import { defaultPolicy } from './placement/node-policy.ts';
import type { RankedNode } from './placement/rankings.ts';
import { freeMemory } from './placement/rules.ts';
import { ShareWriters } from './placement/share-writers.ts';
import { VolumeLocations } from './placement/volume-locations.ts';

/** Lost attempts in a row from which a node counts as faulty. */
const faultyLossesMin = 3;

/** The controller's current view of a node: its record, what it has reported and what it runs. */
export interface NodeStatus {
  readonly id: string;
  readonly name: string;
  readonly state: NodeState;
  /** Human-readable reason for the state. */
  readonly cause: string;
  /** Whether the node accepts no new tasks. Running tasks continue. */
  readonly draining: boolean;
  readonly isUntrusted: boolean;
  /** Whether the node accepts no connections from other machines. */
  readonly isOutbound: boolean;
  readonly isEphemeral?: boolean;
  /**
   * What the node's owner currently lends to the cluster, or null if the node has not reported
   * that.
   */
  readonly lending: LendingState | null;
  /** The node's roles: any of `controller`, `worker`, `gateway` and `memory`. */
  readonly roles: readonly string[];
  /** The node's last known address, or null if it has never connected. */
  readonly address: string | null;
  /** The port of the node's gateway, or null if it runs none. */
  readonly gatewayPort: number | null;
  readonly virtualIp?: string;
  /** The node's Muster version, or null if it has never connected. */
  readonly version: string | null;
  /** What the node reported at registration, or null if it has never connected. */
  readonly profile: NodeProfile | null;
  /** The CPUs and memory that the node offers to tasks. */
  readonly capacity: Resources;
  /** Sum of the requests of all attempts assigned to the node. Never above `capacity`. */
  readonly reserved: Resources;
  /** The machine's inventory, or null if the node has not reported it. */
  readonly machine: MachineProfile | null;
  /** The latest measurements. */
  readonly metrics: SystemMetrics;
  /** A fault that is being retried: a runtime that fails its test, or attempts that cannot start. */
  readonly fault?: string | undefined;
  readonly gpus: readonly Gpu[];
  /**
   * Number of GPUs that the node offers to tasks. `gpusHeld` is the number of those that are
   * reserved.
   */
  readonly gpuCount: number;
  readonly gpusHeld: number;
  readonly loads: readonly AttemptLoad[];
  /** Returns the tasks that hold the GPU with this UUID. */
  holdersOf(gpuUuid: string): readonly GpuHolder[];
  /** Number of attempts currently assigned to the node. */
  readonly attemptCount: number;
  /** When the node was last seen, in wall-clock ms, or null if it has never connected. */
  readonly lastSeenAt: number | null;
  /** When the node joined the cluster, in wall-clock ms. */
  readonly joinedAt: number;
  readonly labels: Readonly<Record<string, string>>;
  readonly price: number | null;
}

export interface NodeProfile {
  /** The platform, such as `linux`, `darwin` or `android`. */
  readonly platform: string;
  /** The platform and the OS id, name and version, such as `linux debian Debian GNU/Linux 13`. */
  readonly os: string;
  /** The CPU architecture, such as `x64` or `arm64`. */
  readonly architecture: string;
  readonly hostname: string;
  readonly tags: readonly string[];
  readonly drivers: readonly string[];
  readonly isolationLevels: readonly IsolationLevel[];
  readonly microvm?: MicrovmMode | undefined;
  readonly transferBytesPerSecond?: number | undefined;
}

/**
 * If a node stops responding within this time after a task starts, the task may have hung the
 * machine.
 */
const crashWindowMs = 10_000;

/** A node's outages count as repeated if it stays online for less than this time between them. */
const flapWindowMs = 3_600_000;
/** Limits how often the wait for a node to become stable doubles. */
const stableDoublingsMax = 6;

/** Gossip normally corrects a false failure report within fewer heartbeats than this. */
const contactsToOverruleGossip = 4;

/** An attempt that was marked lost while its node's link was open. */
interface LostAttempt {
  readonly attempt: number;
  /** The attempt's value in `SchedulerNode.tasks`. */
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
export class SchedulerNode implements RankedNode, LivenessFacts {
  readonly id: string;
  name: string;
  labels: ReadonlySet<string> = new Set();
  price: number | undefined;
  readonly observations: NodeObservations;
  revision = 0;
  #isOnline = false;
  draining: boolean;
  isUntrusted: boolean;
  isOutbound: boolean;
  readonly isEphemeral: boolean;
  /** The time for which the node can still run tasks, as of its last heartbeat. */
  remainingMs = Number.POSITIVE_INFINITY;
  #endsAtMs = Number.POSITIVE_INFINITY;
  /** Whether a task has been assigned to the node since this controller started. */
  hasHadTask = false;
  /** Heartbeats and registrations on the current link since gossip reported a failure. */
  #contactsDespiteGossip = 0;
  /** True if gossip cannot reach this node, which is known to work. */
  #isGossipBlind = false;
  /**
   * When the lease expires that the node held at the moment it was marked as untrusted. Later
   * heartbeats do not extend this time.
   */
  trustedLeaseUntilMs: number;
  removed = false;
  #wasLastAttemptLost = false;
  /**
   * What the node's owner currently lends to the cluster, or null if the node has not reported
   * that.
   */
  lending: LendingState | null = null;
  capacity: Resources = noResources;
  reserved: Resources = noResources;
  diskFreeBytes = 0;
  platform = '';
  os = '';
  architecture = '';
  tags: ReadonlySet<string> = new Set();
  drivers: ReadonlySet<string> = new Set();
  features: ReadonlySet<string> = new Set();
  #runtimeFault: string | undefined;
  /** How many lost attempts in a row this node has reported, and the task of the last one. */
  #losses = { count: 0, taskId: '' };
  isolationLevels: ReadonlySet<IsolationLevel> = new Set();
  policy: NodePolicy = defaultPolicy;
  /**
   * The node's latest registration, or null if it has not registered since this controller started.
   */
  registration: DataOf<'register'> | null = null;
  metrics: DataOf<'heartbeat'>['system_metrics'] = {};
  /**
   * The number that identifies the node's open control link, or null if the node is not connected.
   */
  session: number | null = null;
  /** The number of the newest control link on which the node has registered. */
  lastSession = 0;
  lastContactMs: number;
  lastContactWallMs: number | null = null;
  leaseUntilMs: number;
  /**
   * The node's own values of `Timing.leaseMs` and `Timing.silentMs`. Both are scaled up for a node
   * that sends heartbeats less often, such as a phone.
   */
  leaseMs: number;
  silentMs: number;
  /** When the last link closed, or Infinity if none has closed since this controller started. */
  disconnectedMs = Number.POSITIVE_INFINITY;
  /**
   * Whether the last link closed while it was active. The node then closed the link itself, which
   * shows that the network works.
   */
  wasActiveAtClose = false;
  /** When a heartbeat last ended a silence on the current link. */
  resumedMs = Number.NEGATIVE_INFINITY;
  /** When the node will have been online for long enough that replicas may be moved to it. */
  stableAtMs = Number.NEGATIVE_INFINITY;
  #recentOutages = 0;
  /** Whether the node announced a clean shutdown and is expected to return. */
  stopping = false;
  isAsleep = false;
  expectsLink = true;
  isNew: boolean;
  gossip: GossipVerdict = 'unknown';
  isBeaconReceived = false;
  /** The state that was last reported in a cluster event. */
  publishedState: NodeState;
  publishedCause: string | null = null;
  /**
   * The tasks on this node, by id. The value is the time at which the assignment was sent, or null
   * once the node has accepted it.
   */
  readonly tasks = new Map<string, number | null>();
  /**
   * The attempts that were marked lost while the current link was silent, by task id. If the link
   * becomes active again, the node does not register again, so this list takes the place of its
   * report.
   */
  readonly lostOnLink = new Map<string, LostAttempt>();
  readonly orphans: NodeOrphans = new NodeOrphans(this);
  readonly groups = new Map<string, number>();
  /** Caches used on this node since the controller started, least recently used first. */
  readonly caches = new Set<string>();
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
  /** Reserved memory by task id. */
  readonly #memoryBytes = new Map<string, number>();
  /** The part of the reserved memory that was in use at the last measurement. */
  #memoryUsedBytes = 0;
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
    this.expectsLink = enrolled.roles?.includes('worker') ?? true;
    this.isNew = isNew;
    this.publishedState = isNew ? 'joining' : 'suspect';
    this.lastContactMs = nowMs;
    this.leaseMs = timing.leaseMs;
    this.silentMs = timing.silentMs;
    this.leaseUntilMs = nowMs + timing.reconnectMs;
    this.isOutbound = enrolled.outbound !== undefined;
    this.isEphemeral = enrolled.isEphemeral ?? false;
    this.isUntrusted = enrolled.isUntrusted ?? false;
    this.trustedLeaseUntilMs = this.leaseUntilMs;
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
      : this.#runtimeFault;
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

  get attemptCount(): number {
    return this.tasks.size;
  }

  /**
   * The memory available for new tasks: the measured free memory, minus memory that tasks have
   * reserved but do not use yet. Memory that tasks already use is not subtracted, because the
   * measurement reflects it.
   */
  get memoryFreeBytes(): number {
    const { memory_available_bytes: availableBytes } = this.metrics;
    if (availableBytes === undefined) return Number.POSITIVE_INFINITY;
    return availableBytes - this.reserved.memoryBytes + this.#memoryUsedBytes;
  }

  admit(enrolled: EnrolledNode): void {
    this.revision += 1;
    this.price = enrolled.price;
    this.name = enrolled.name;
    this.labels = labelsOf(enrolled);
    this.draining = enrolled.draining;
    if (!this.isUntrusted) this.trustedLeaseUntilMs = this.leaseUntilMs;
    this.isUntrusted = enrolled.isUntrusted ?? false;
    this.isOutbound = enrolled.outbound !== undefined;
    if (this.isOutbound) this.gossip = 'unknown';
    if (this.removed) {
      this.publishedState = 'joining';
      // The node is rejoining after its removal, so its old gossip state no longer applies.
      this.gossip = 'unknown';
    }
    this.removed = false;
    this.changed();
  }

  register(data: DataOf<'register'>, timing: Timing): void {
    const isNewStart = this.registration !== null && this.registration.boot !== data.boot;
    if (isNewStart && !this.stopping) this.#lastSeenBeforeCrashMs = this.lastContactMs;
    this.stopping = false;
    this.isAsleep = false;
    this.wasActiveAtClose = false;
    this.resumedMs = Number.NEGATIVE_INFINITY;
    this.lostOnLink.clear();
    // The addresses reach exported proxy configurations and the environment of other nodes' tasks.
    const addresses = data.addresses.flatMap((text) => canonicalAddress(text) ?? []);
    this.registration = { ...data, addresses };
    this.remainingMs = data.remaining_ms ?? Number.POSITIVE_INFINITY;
    this.#endsAtMs = Number.POSITIVE_INFINITY;
    this.revision += 1;
    this.recordResult(null);
    this.#runtimeFault = data.fault;
    const scale = Math.max(1, data.heartbeat_ms / timing.heartbeatMs);
    this.leaseMs = timing.leaseMs * scale;
    this.silentMs = timing.silentMs * scale;
    this.capacity = {
      milliCpus: Math.floor(data.hardware_specs.cpu_cores * 1000),
      memoryBytes: data.hardware_specs.memory_total,
    };
    this.gpus.recordMeasurement(data.hardware_specs.gpus);
    this.reportedGpus = data.hardware_specs.gpus;
    this.diskFreeBytes = data.hardware_specs.disk_space;
    this.platform = data.device_info.platform;
    const { id = '', name = '', version = '' } = data.machine?.os ?? {};
    this.os = [this.platform, id, name, version].join(' ');
    this.architecture = data.device_info.architecture;
    this.tags = new Set(data.capabilities);
    this.drivers = new Set(data.drivers);
    this.features = new Set(data.features);
    this.isolationLevels = new Set(data.isolation_levels.map(levelOfNumber));
    this.policy = data.policy ?? defaultPolicy;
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

  get allowsPrivileged(): boolean {
    return this.lending?.rules.privileged ?? false;
  }

  confirmedDigest(project: string): string | undefined {
    return confirmedDigest(this.lending?.rules ?? {}, project);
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
  }: DataOf<'metrics'>): boolean {
    this.metrics = metrics;
    this.revision += 1;
    this.diskFreeBytes = metrics.disk_free_bytes ?? this.diskFreeBytes;
    this.loads = attempts;
    this.#memoryUsedBytes = attempts.reduce((sum, { task_id: taskId, memory_bytes: bytes = 0 }) => {
      return sum + Math.min(bytes, this.#memoryBytes.get(taskId) ?? 0);
    }, 0);
    this.reportedGpus = gpus;
    const { signature } = this.gpus;
    const hasMoreGpuCapacity = this.gpus.recordMeasurement(gpus);
    const { memoryBytes, diskBytes, isGpu } = this.#missed;
    // Measurements always fluctuate, so report a change only if it could admit a rejected task.
    const mayFitNow =
      freeMemory(this) >= memoryBytes ||
      this.diskFreeBytes >= diskBytes ||
      (isGpu && hasMoreGpuCapacity);
    if (mayFitNow) this.#missed = nothingMissed;
    const hasOtherGpus = signature !== this.gpus.signature;
    if (hasOtherGpus) this.resized();
    if (mayFitNow || hasOtherGpus) this.changed();
    return mayFitNow;
  }

  /** Records that the control link has closed. */
  disconnect(nowMs: number): void {
    this.session = null;
    this.online = false;
    this.#contactsDespiteGossip = 0;
    this.disconnectedMs = nowMs;
    this.wasActiveAtClose = nowMs - this.lastContactMs <= this.silentMs;
    this.lostOnLink.clear();
  }

  /**
   * Sets `stableAtMs` when the node comes online. The wait doubles with each repeated outage, so
   * that replicas are not moved again and again to a node that keeps failing.
   */
  recordOnline(nowMs: number, { stableMs }: Timing): void {
    if (nowMs - this.stableAtMs > flapWindowMs) this.#recentOutages = 0;
    const doublings = Math.min(this.#recentOutages, stableDoublingsMax);
    this.stableAtMs = nowMs + stableMs * 2 ** doublings;
    if (this.publishedState === 'offline') this.#recentOutages += 1;
  }

  markSeen(nowMs: number, wallMs: number): void {
    this.lastContactMs = nowMs;
    this.lastContactWallMs = wallMs;
    this.leaseUntilMs = nowMs + this.leaseMs;
    if (Number.isFinite(this.remainingMs)) {
      this.#endsAtMs = Math.min(this.#endsAtMs, nowMs + this.remainingMs);
      this.remainingMs = Math.max(0, this.#endsAtMs - nowMs);
      this.changed();
    }
    if (this.gossip !== 'failed' && this.gossip !== 'unsure') return;
    if (++this.#contactsDespiteGossip < contactsToOverruleGossip) return;
    this.#isGossipBlind = true;
    this.gossip = 'unknown';
  }

  /**
   * Extends the deadlines after a controller stall, so that the stall does not count as silence.
   */
  extendDeadlines(ms: number): void {
    this.lastContactMs += ms;
    this.leaseUntilMs += ms;
    this.disconnectedMs += ms;
  }

  /**
   * Records the state that was reported in a cluster event. The node then no longer counts as
   * joining.
   */
  markPublished({ state, cause }: Liveness): void {
    this.publishedState = state;
    this.publishedCause = cause;
    this.isNew = false;
  }

  /**
   * Stores the node's state according to gossip. Gossip forgets a node a day after it has left, and
   * then reports `unknown`. In that case the state stays `left`. An outbound-only node is judged by its
   * control link alone. So is a node whose link has outlasted a failure report, until gossip recovers.
   */
  setGossipVerdict(verdict: GossipVerdict): void {
    const isFailure = verdict === 'failed' || verdict === 'unsure';
    if (this.isOutbound || (isFailure && this.#isGossipBlind)) return;
    if (!isFailure) {
      this.#isGossipBlind = false;
      this.#contactsDespiteGossip = 0;
    }
    if (this.gossip !== 'left' || verdict !== 'unknown') this.gossip = verdict;
  }

  hold(taskId: string, demand: Demand, sentMs: number | null): void {
    this.tasks.set(taskId, sentMs);
    this.hasHadTask = true;
    this.#memoryBytes.set(taskId, demand.resources.memoryBytes);
    this.#countGroup(demand, 1);
    this.#touchCaches(demand);
    this.volumes.hold(taskId, demand, this.id);
    this.shareWriters.hold(taskId, this, demand);
    this.reserved = addResources(this.reserved, demand.resources);
    if (demand.gpus) this.#reserveGpus(taskId, demand, this.gpus.pick(demand.gpus) ?? []);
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
    if (this.stopping || this.removed || this.#lastStart.taskId !== taskId) return null;
    const { atMs, beforeMs } = this.#lastStart;
    // If the node is online, it has already restarted, so use the last contact before the crash.
    const lastSeenMs = this.online ? this.#lastSeenBeforeCrashMs : this.lastContactMs;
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
    this.#reserveGpus(taskId, demand, uuids);
    this.changed();
  }

  #reserveGpus(taskId: string, demand: Demand, uuids: readonly string[]): void {
    const memoryBytes = demand.gpus?.memoryBytes ?? null;
    this.gpus.reservations.reserve(taskId, { uuids, memoryBytes });
  }

  /** Frees a task's resources. Returns false if the node did not hold the task. */
  release(taskId: string, demand: Demand): boolean {
    if (!this.tasks.delete(taskId)) return false;
    this.#memoryBytes.delete(taskId);
    this.#countGroup(demand, -1);
    this.reserved = subtractResources(this.reserved, demand.resources);
    this.gpus.reservations.release(taskId);
    this.volumes.release(taskId, demand.volumes);
    this.shareWriters.release(taskId);
    this.changed();
    return true;
  }

  #touchCaches({ caches }: Demand): void {
    if (caches.length === 0) return;
    for (const name of caches) {
      this.caches.delete(name);
      this.caches.add(name);
    }
    for (const name of this.caches) {
      if (this.caches.size <= taskLimits.trackedCachesMax) return;
      this.caches.delete(name);
    }
  }

  #countGroup({ group }: Demand, change: number): void {
    if (group === null) return;
    const count = (this.groups.get(group) ?? 0) + change;
    if (count > 0) this.groups.set(group, count);
    else this.groups.delete(group);
  }

  liveness(nowMs: number): Liveness {
    return livenessOf(this, nowMs);
  }

  /** Returns when `liveness` will next change if nothing is received, or Infinity if never. */
  nextChangeMs(nowMs: number): number {
    return nextChangeMs(this, nowMs);
  }
}

function labelsOf({ labels = {}, formerNames = [] }: EnrolledNode): ReadonlySet<string> {
  return new Set([...Object.entries(labels).map((label) => label.join('=')), ...formerNames]);
}
