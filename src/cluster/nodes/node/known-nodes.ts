import { compareNames } from '../../../lib/compare-names.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { isoTime } from '../../../lib/wall-time.ts';
import {
  type LiveListEvent,
  LiveTable,
  type TableSnapshot,
} from '../../../platform/http/model/live-table.ts';
import type { NetworkView } from '../../discovery/api.ts';
import {
  type CardFacts,
  type MeasuredMachine,
  readCard,
} from '../../discovery/model/descriptor.ts';
import type { MemberView } from '../../gossip/api.ts';
import {
  type DeviceView,
  gpuColumns,
  gpuView,
  type LiveGpuView,
  liveGpus,
} from '../../inventory/api.ts';
import { type NodeView, nodeColumns } from '../api.ts';
import type { NodeState } from '../model/liveness.ts';

export interface KnownFleetDeps {
  readonly clock: Clock;
  /** This node. */
  self(): { readonly id: string; readonly name: string };
  /** Who takes part in gossip. */
  members(): readonly MemberView[];
  /** Who is heard on the local networks. */
  network(): NetworkView;
  /** This machine; null: nobody measures it. */
  measured(): MeasuredMachine | null;
}

const stateOf: Readonly<Record<MemberView['status'], NodeState>> = {
  alive: 'online',
  leaving: 'left',
  left: 'left',
  failed: 'offline',
};

/** The fleet as one node knows it without a controller: by gossip, by beacons and their cards, by itself. */
export class KnownFleet {
  readonly #deps: KnownFleetDeps;

  constructor(deps: KnownFleetDeps) {
    this.#deps = deps;
  }

  /** What a follower of the devices is shown while no controller can be reached. */
  snapshot(): LiveListEvent<TableSnapshot> {
    const { clock, self } = this.#deps;
    const nodes = new LiveTable<NodeView>(nodeColumns, ({ id }) => id);
    const gpus = new LiveTable<LiveGpuView>(gpuColumns, (gpu) => `${gpu.node_id}/${gpu.id}`);
    const devices = this.devices();
    nodes.update(devices);
    gpus.update(devices.flatMap(liveGpus));
    return {
      at: isoTime(clock.wallNow()),
      known_by: self().name,
      tables: { nodes: nodes.snapshot(), gpus: gpus.snapshot() },
    };
  }

  /** By name. */
  devices(): readonly DeviceView[] {
    const found = new Map<string, DeviceView>();
    for (const member of this.#deps.members()) {
      if (member.node_id !== null) found.set(member.node_id, memberView(member, member.node_id));
    }
    const nowMs = this.#deps.clock.wallNow();
    for (const heard of this.#deps.network().nodes) {
      const known = found.get(heard.id) ?? { ...unknown, id: heard.id, joined_at: isoTime(nowMs) };
      const { id, name, roles, version, address } = heard;
      const seen = { last_seen_at: isoTime(nowMs - heard.age_ms), state: known.state };
      if (!found.has(id)) seen.state = heard.state === 'online' ? 'online' : 'suspect';
      const card = cardView(readCard(heard.descriptor));
      found.set(id, { ...known, ...card, ...seen, name, roles, version, address });
    }
    const own = this.#own(found.get(this.#deps.self().id));
    if (own !== null) found.set(own.id, own);
    return [...found.values()].toSorted((a, b) => compareNames(a.name, b.name));
  }

  #own(known: DeviceView = { ...unknown, ...this.#deps.self() }): DeviceView | null {
    const measured = this.#deps.measured();
    if (measured === null) return null;
    const { machine, gpus, metrics } = measured;
    return {
      ...known,
      ...cardView({ machine, gpus }),
      cause: 'it is this node',
      cpu_usage: metrics.cpu_usage ?? null,
      memory_usage: metrics.memory_usage ?? null,
      disk_usage: metrics.disk_usage ?? null,
      temperature: metrics.temperature ?? null,
      clock_drift_s: metrics.clock_drift_s ?? null,
      muster_network_bytes_per_s: metrics.muster?.network_bytes_per_s ?? null,
      last_seen_at: isoTime(this.#deps.clock.wallNow()),
    };
  }
}

/** A node of which nothing is known but that it is there. */
const unknown: DeviceView = {
  id: '',
  name: '',
  state: 'online',
  cause: 'its beacon is heard',
  draining: false,
  lending: null,
  roles: [],
  address: null,
  gateway_port: null,
  version: null,
  platform: null,
  os: null,
  architecture: null,
  hostname: null,
  cpus: 0,
  memory_bytes: 0,
  cpus_reserved: 0,
  memory_reserved_bytes: 0,
  gpu_count: 0,
  gpus_reserved: 0,
  cpu_usage: null,
  memory_usage: null,
  disk_usage: null,
  temperature: null,
  nic_mbps: null,
  nic_max_mbps: null,
  clock_drift_s: null,
  muster_network_bytes_per_s: null,
  tasks_running: 0,
  tags: [],
  drivers: [],
  isolation_levels: [],
  last_seen_at: null,
  joined_at: isoTime(0),
  labels: {},
  gpus: [],
};

function memberView({ name, status, address, tags }: MemberView, id: string): DeviceView {
  return {
    ...unknown,
    id,
    name,
    state: stateOf[status],
    cause: `gossip says that it is ${status}`,
    roles: (tags['roles'] ?? '').split(',').filter(Boolean),
    address,
    version: tags['ver'] ?? null,
  };
}

function cardView({ machine, gpus }: CardFacts): Partial<DeviceView> {
  const nic = machine?.interfaces.find((each) => each.is_default);
  return {
    ...(machine !== null && { cpus: machine.cpu.threads, memory_bytes: machine.memory_bytes }),
    nic_mbps: nic?.speed_mbps ?? null,
    nic_max_mbps: nic?.speed_max_mbps ?? null,
    gpu_count: gpus.length,
    gpus: gpus.map((gpu) => gpuView(gpu, [])),
  };
}
