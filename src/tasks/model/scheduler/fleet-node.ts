import type {
  AttemptLoad,
  Gpu,
  MachineProfile,
  SystemMetrics,
} from '../../../cluster/inventory/model/schemas.ts';
import type { LendingState } from '../../../cluster/lending/model/rules.ts';
import {
  type GossipVerdict,
  type Liveness,
  type LivenessFacts,
  livenessOf,
  type NodeState,
  nextChangeMs,
} from '../../../cluster/nodes/model/liveness.ts';
import { limits } from '../../../lib/limits.ts';
import type { DataOf } from '../../../platform/link/model/messages.ts';
import { addResources, noResources, subtractResources } from '../placement/candidate.ts';
import type { Demand, Resources } from '../placement/demand.ts';
import type { GpuHolder } from '../placement/gpu-reservations.ts';
import { NodeGpus } from '../placement/node-gpus.ts';
import type { RankedNode } from '../placement/rankings.ts';
import { freeMemory } from '../placement/rules.ts';
import { VolumePlaces } from '../placement/volume-locations.ts';
import type { Timing } from '../timing.ts';

/** A member as the controller sees it now: what is on record, what it said of itself, what it holds. */
export interface NodeStatus {
  readonly id: string;
  readonly name: string;
  readonly state: NodeState;
  /** Why it is in this state, for people. */
  readonly cause: string;
  /** It takes no new work; what runs there goes on. */
  readonly draining: boolean;
  /** When and how much of it its owner lends; null when it has not said. */
  readonly lending: LendingState | null;
  /** `controller`, `worker`, `gateway`, `memory`. */
  readonly roles: readonly string[];
  /** Address it was last seen from; null when it never connected. */
  readonly address: string | null;
  /** Where it opens services; null: it does not. */
  readonly gatewayPort: number | null;
  /** Muster version it runs; null when it never connected. */
  readonly version: string | null;
  /** What it said of itself at registration; null when it never connected. */
  readonly profile: NodeProfile | null;
  /** What it lends. */
  readonly capacity: Resources;
  /** Sum of the demands of everything assigned to it; never above `capacity`. */
  readonly reserved: Resources;
  /** What the machine is; null when it never connected, or says nothing. */
  readonly machine: MachineProfile | null;
  /** What it measured last. */
  readonly metrics: SystemMetrics;
  readonly gpus: readonly Gpu[];
  /** GPUs that it lends, and those of them that tasks hold. */
  readonly gpuCount: number;
  readonly gpusHeld: number;
  readonly loads: readonly AttemptLoad[];
  /** Who holds the GPU with this UUID. */
  holdersOf(gpuUuid: string): readonly GpuHolder[];
  /** Attempts it holds now. */
  readonly attemptCount: number;
  /** Wall-clock ms; null when it never connected. */
  readonly lastSeenAt: number | null;
  /** Wall-clock ms. */
  readonly joinedAt: number;
  readonly labels: Readonly<Record<string, string>>;
}

export interface NodeProfile {
  /** linux, darwin, android … */
  readonly platform: string;
  /** `linux debian Debian GNU/Linux 13` */
  readonly os: string;
  /** x64, arm64 … */
  readonly architecture: string;
  readonly hostname: string;
  readonly tags: readonly string[];
  readonly drivers: readonly string[];
  readonly isolationLevels: readonly number[];
}

/** Silent so soon after a task began: it may be the task that hangs the machine. */
const fellMs = 10_000;

/** A node fell silent right after a task began there. */
export interface Fall {
  readonly node: FleetNode;
  /** Of its daemon, as it was then. */
  readonly boot: string | undefined;
}

/** What the dispatcher is told of a member when it starts, or when one joins. */
export interface Member {
  readonly id: string;
  readonly name: string;
  readonly draining: boolean;
  /** Absent: a worker. */
  readonly roles?: readonly string[];
  readonly labels?: Readonly<Record<string, string>>;
  readonly formerNames?: readonly string[];
}

/** The least that tasks asked for in vain of what is measured. */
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

/** One member as the dispatcher knows it: what it lends, what runs on it, when it was heard. */
export class FleetNode implements RankedNode, LivenessFacts {
  readonly id: string;
  name: string;
  labels: ReadonlySet<string> = new Set();
  #isOnline = false;
  draining: boolean;
  removed = false;
  #isDoubtful = false;
  /** Null: it has not said when it is lent. */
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
  isolationLevels: ReadonlySet<number> = new Set();
  /** What it said of itself when it registered last; null: not seen since this controller started. */
  registration: DataOf<'register'> | null = null;
  metrics: DataOf<'heartbeat'>['system_metrics'] = {};
  /** The open link; null: none. */
  session: number | null = null;
  /** The newest link that registered. */
  lastSession = 0;
  lastHeardMs: number;
  lastHeardWallMs: number | null = null;
  leaseUntilMs: number;
  /** Both scale with its heartbeat: a phone speaks seldom. */
  leaseMs: number;
  silentMs: number;
  /** When its last link closed; Infinity: it had none since this controller started. */
  disconnectedMs = Number.POSITIVE_INFINITY;
  /** It said that it stops on purpose and will be back. */
  stopping = false;
  expectsLink = true;
  isNew: boolean;
  gossip: GossipVerdict = 'unknown';
  beaconHeard = false;
  /** The state that was told last. */
  shown: NodeState;
  shownCause: string | null = null;
  /** Tasks whose current attempt it holds, with when an assignment not yet accepted was sent. */
  readonly tasks = new Map<string, number | null>();
  readonly groups = new Map<string, number>();
  /** Since this controller started; those used last stand last. */
  readonly caches = new Set<string>();
  readonly volumes: VolumePlaces;
  /** What began here last, and when; and when the one before it did. */
  #begun = { taskId: '', atMs: Number.NEGATIVE_INFINITY, beforeMs: Number.NEGATIVE_INFINITY };
  /** The start of its daemon then. */
  #begunIn: string | undefined;
  /** When it was heard last before its daemon, which had not said that it stops, began anew. */
  #diedMs = Number.NEGATIVE_INFINITY;
  readonly gpus = new NodeGpus();
  /** Its GPUs as it told of them last, lent or not. */
  shownGpus: readonly Gpu[] = [];
  /** Memory that each of its tasks has reserved. */
  readonly #memoryBytes = new Map<string, number>();
  /** What they used of that at the last measurement. */
  #memoryUsedBytes = 0;
  /** What its attempts used at the last measurement. */
  loads: readonly AttemptLoad[] = [];
  #missed = nothingMissed;
  /** Called when it may suit tasks more or less than before. */
  changed: () => void = () => {};
  /** Called when it suits them no more than before, unless they prefer full machines. */
  worsened: () => void = () => {};
  /** Called when it lends more or less than before. */
  resized: () => void = () => {};

  /** @param isNew it joined now, and was not a member before this controller started */
  constructor(
    member: Member,
    nowMs: number,
    timing: Timing,
    isNew: boolean,
    volumes = new VolumePlaces(),
  ) {
    this.volumes = volumes;
    this.id = member.id;
    this.name = member.name;
    this.labels = labelsOf(member);
    this.draining = member.draining;
    this.expectsLink = member.roles?.includes('worker') ?? true;
    this.isNew = isNew;
    this.shown = isNew ? 'joining' : 'suspect';
    this.lastHeardMs = nowMs;
    this.leaseMs = timing.leaseMs;
    this.silentMs = timing.silentMs;
    this.leaseUntilMs = nowMs + timing.reconnectMs;
  }

  get online(): boolean {
    return this.#isOnline;
  }

  set online(isOnline: boolean) {
    if (this.#isOnline === isOnline) return;
    this.#isOnline = isOnline;
    this.changed();
  }

  get isDoubtful(): boolean {
    return this.#isDoubtful;
  }

  set isDoubtful(isDoubtful: boolean) {
    if (this.#isDoubtful === isDoubtful) return;
    this.#isDoubtful = isDoubtful;
    this.changed();
  }

  get isSeen(): boolean {
    return this.registration !== null;
  }

  get attemptCount(): number {
    return this.tasks.size;
  }

  /** What its tasks use already is not counted twice, and comes back when they end. */
  get memoryFreeBytes(): number {
    const { memory_available_bytes: availableBytes } = this.metrics;
    if (availableBytes === undefined) return Number.POSITIVE_INFINITY;
    return availableBytes - this.reserved.memoryBytes + this.#memoryUsedBytes;
  }

  admit(member: Member): void {
    this.name = member.name;
    this.labels = labelsOf(member);
    this.draining = member.draining;
    if (this.removed) {
      this.shown = 'joining';
      // What gossip said was of the member that was removed.
      this.gossip = 'unknown';
    }
    this.removed = false;
    this.changed();
  }

  register(data: DataOf<'register'>, timing: Timing): void {
    const isNewStart = this.registration !== null && this.registration.boot !== data.boot;
    if (isNewStart && !this.stopping) this.#diedMs = this.lastHeardMs;
    this.stopping = false;
    this.registration = data;
    this.isDoubtful = false;
    const scale = Math.max(1, data.heartbeat_ms / timing.heartbeatMs);
    this.leaseMs = timing.leaseMs * scale;
    this.silentMs = timing.silentMs * scale;
    this.capacity = {
      milliCpus: Math.floor(data.hardware_specs.cpu_cores * 1000),
      memoryBytes: data.hardware_specs.memory_total,
    };
    this.gpus.measured(data.hardware_specs.gpus);
    this.shownGpus = data.hardware_specs.gpus;
    this.diskFreeBytes = data.hardware_specs.disk_space;
    this.platform = data.device_info.platform;
    const { id = '', name = '', version = '' } = data.machine?.os ?? {};
    this.os = [this.platform, id, name, version].join(' ');
    this.architecture = data.device_info.architecture;
    this.tags = new Set(data.capabilities);
    this.drivers = new Set(data.drivers);
    this.features = new Set(data.features);
    this.isolationLevels = new Set(data.isolation_levels);
    this.resized();
    this.changed();
  }

  lend(state: LendingState): void {
    this.lending = state;
    this.capacity = {
      milliCpus: Math.floor(state.cpus * 1000),
      memoryBytes: state.memory_bytes,
    };
    this.resized();
    this.changed();
  }

  get directories(): readonly string[] {
    return this.lending?.rules.directories ?? [];
  }

  /** What it says of attempts that run there; null: they go on. */
  get pausedBecause(): string | null {
    const because = this.lending?.rules.when_closed === 'pause' ? this.closedBecause : null;
    return because === null ? null : `paused: ${because}`;
  }

  get closedBecause(): string | null {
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

  /** @returns whether a task that was refused might get in now */
  measured({ system_metrics: metrics, gpus = [], attempts = [] }: DataOf<'metrics'>): boolean {
    this.metrics = metrics;
    this.diskFreeBytes = metrics.disk_free_bytes ?? this.diskFreeBytes;
    this.loads = attempts;
    this.#memoryUsedBytes = attempts.reduce((sum, { task_id: taskId, memory_bytes: bytes = 0 }) => {
      return sum + Math.min(bytes, this.#memoryBytes.get(taskId) ?? 0);
    }, 0);
    this.shownGpus = gpus;
    const { count } = this.gpus;
    const isMoreOfGpus = this.gpus.measured(gpus);
    const { memoryBytes, diskBytes, isGpu } = this.#missed;
    // It always trembles: only what may let a task in is worth a look.
    const isRoom =
      freeMemory(this) >= memoryBytes || this.diskFreeBytes >= diskBytes || (isGpu && isMoreOfGpus);
    if (isRoom) this.#missed = nothingMissed;
    if (count !== this.gpus.count) this.resized();
    if (isRoom || count !== this.gpus.count) this.changed();
    return isRoom;
  }

  heard(nowMs: number, wallMs: number): void {
    this.lastHeardMs = nowMs;
    this.lastHeardWallMs = wallMs;
    this.leaseUntilMs = nowMs + this.leaseMs;
  }

  /** The observer stood still for so long, and heard nobody meanwhile: that is no silence of the node. */
  forgive(ms: number): void {
    this.lastHeardMs += ms;
    this.leaseUntilMs += ms;
    this.disconnectedMs += ms;
  }

  /** This state is told from now on; only a node that was never anything else is joining. */
  show({ state, cause }: Liveness): void {
    this.shown = state;
    this.shownCause = cause;
    this.isNew = false;
  }

  /** `left` stays until it is heard again: gossip forgets after a day, and that is no news. */
  gossipSays(verdict: GossipVerdict): void {
    if (this.gossip !== 'left' || verdict !== 'unknown') this.gossip = verdict;
  }

  hold(taskId: string, demand: Demand, sentMs: number | null): void {
    this.tasks.set(taskId, sentMs);
    this.#memoryBytes.set(taskId, demand.resources.memoryBytes);
    this.#countGroup(demand, 1);
    this.#keepCaches(demand);
    this.volumes.hold(taskId, demand.volumes, this.id);
    this.reserved = addResources(this.reserved, demand.resources);
    if (demand.gpus) this.#reserveGpus(taskId, demand, this.gpus.pick(demand.gpus) ?? []);
    // Who needs a cache that it has now suits it better.
    if (demand.caches.length > 0) this.changed();
    else this.worsened();
  }

  began(taskId: string, atMs: number): void {
    this.#begun = { taskId, atMs, beforeMs: this.#begun.atMs };
    this.#begunIn = this.registration?.boot;
  }

  /** It fell silent right after this task began, and no other that may be the cause; null: it did not. */
  fallWith(taskId: string): Fall | null {
    if (this.stopping || this.removed || this.#begun.taskId !== taskId) return null;
    const { atMs, beforeMs } = this.#begun;
    // It may be back already.
    const heardMs = this.online ? this.#diedMs : this.lastHeardMs;
    const isSoon = heardMs >= atMs && heardMs - atMs < fellMs;
    return isSoon && heardMs - beforeMs >= fellMs ? { node: this, boot: this.#begunIn } : null;
  }

  /** After a restart of the controller only the node knows which GPUs its attempts have. */
  holdGpus(taskId: string, demand: Demand, uuids: readonly string[]): void {
    this.#reserveGpus(taskId, demand, uuids);
    this.changed();
  }

  #reserveGpus(taskId: string, demand: Demand, uuids: readonly string[]): void {
    const memoryBytes = demand.gpus?.memoryBytes ?? null;
    this.gpus.reservations.reserve(taskId, { uuids, memoryBytes });
  }

  /** @returns whether it held the task */
  release(taskId: string, demand: Demand): boolean {
    if (!this.tasks.delete(taskId)) return false;
    this.#memoryBytes.delete(taskId);
    this.#countGroup(demand, -1);
    this.reserved = subtractResources(this.reserved, demand.resources);
    this.gpus.reservations.release(taskId);
    this.volumes.release(taskId, demand.volumes);
    this.changed();
    return true;
  }

  #keepCaches({ caches }: Demand): void {
    if (caches.length === 0) return;
    for (const name of caches) {
      this.caches.delete(name);
      this.caches.add(name);
    }
    for (const name of this.caches) {
      if (this.caches.size <= limits.cachesKnownMax) return;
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

  /** When `liveness` changes next if nothing is heard; Infinity: never. */
  nextChangeMs(nowMs: number): number {
    return nextChangeMs(this, nowMs);
  }
}

function labelsOf({ labels = {}, formerNames = [] }: Member): ReadonlySet<string> {
  return new Set([...Object.entries(labels).map((label) => label.join('=')), ...formerNames]);
}
