/** Builds a node's local view of the cluster, which it serves while no controller is reachable. */

import type { NetworkView } from '../../cluster/membership/discovery/api.ts';
import {
  type DescriptorInfo,
  type MeasuredMachine,
  readDescriptor,
} from '../../cluster/membership/discovery/model/descriptor.ts';
import type { MemberView } from '../../cluster/membership/gossip/api.ts';
import { networkRateOf } from '../../domain/nodes/inventory.ts';
import type { NodeState } from '../../domain/nodes/liveness.ts';
import { compareNames } from '../../lib/compare-names.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { isoTime } from '../../lib/wall-time.ts';
import {
  type LiveListEvent,
  LiveTable,
  type TableSnapshot,
} from '../../platform/http/model/live-table.ts';
import { type NodeView, nodeColumns } from './api/nodes.ts';
import {
  gpuColumns,
  gpuView,
  type InventoryNodeView,
  type LiveGpuView,
  liveGpus,
  nodeListRows,
  nodeListTables,
} from './inventory/api.ts';
import { compileNodeList, type NodeListQuery, nodeTotals } from './inventory/model/node-list.ts';

export interface KnownNodesDeps {
  readonly clock: Clock;
  /** Returns this node's id and name. */
  self(): { readonly id: string; readonly name: string };
  /** Returns the ids of the nodes that the controller last reported as untrusted. */
  untrustedNodes?(): readonly string[];
  /** Returns the gossip members. */
  members(): readonly MemberView[];
  /** Returns the nodes discovered by beacon on the local networks. */
  network(): NetworkView;
  /** Returns this machine's profile and metrics, or null if they are not collected. */
  measured(): MeasuredMachine | null;
}

const stateOf: Readonly<Record<MemberView['status'], NodeState>> = {
  alive: 'online',
  leaving: 'left',
  left: 'left',
  failed: 'offline',
};

/** The cluster as known from gossip, beacons with their node descriptors, and local metrics. */
export class KnownNodes {
  readonly #deps: KnownNodesDeps;

  constructor(deps: KnownNodesDeps) {
    this.#deps = deps;
  }

  /** Returns the snapshot for node stream subscribers while no controller is reachable. */
  snapshot(): LiveListEvent<TableSnapshot> {
    const nodes = new LiveTable<NodeView>(nodeColumns, ({ id }) => id);
    const gpus = new LiveTable<LiveGpuView>(gpuColumns, (gpu) => `${gpu.node_id}/${gpu.id}`);
    const known = this.list();
    nodes.update(known);
    gpus.update(known.flatMap(liveGpus));
    return this.#event({ nodes: nodes.snapshot(), gpus: gpus.snapshot() });
  }

  /** Returns the snapshot of one page of a node list. Throws INVALID_ARGUMENT. */
  listSnapshot(query: NodeListQuery): LiveListEvent<TableSnapshot> {
    const known = this.list();
    const noTrend = () => [];
    const page = compileNodeList(query, noTrend)(known);
    const rows = nodeListRows(page, nodeTotals(known), noTrend);
    const { nodes, gpus, totals } = nodeListTables();
    nodes.update(rows.nodes);
    gpus.update(rows.gpus);
    totals.update(rows.totals);
    return this.#event({
      nodes: nodes.snapshot(),
      gpus: gpus.snapshot(),
      totals: totals.snapshot(),
    });
  }

  #event(tables: Readonly<Record<string, TableSnapshot>>): LiveListEvent<TableSnapshot> {
    const { clock, self } = this.#deps;
    return { at: isoTime(clock.wallNow()), known_by: self().name, tables };
  }

  /** Lists the known nodes, sorted by name. */
  list(): readonly InventoryNodeView[] {
    const found = new Map<string, InventoryNodeView>();
    for (const member of this.#deps.members()) {
      if (member.node_id !== null) found.set(member.node_id, gossipView(member, member.node_id));
    }
    const nowMs = this.#deps.clock.wallNow();
    for (const discovered of this.#deps.network().nodes) {
      const known = found.get(discovered.id) ?? {
        ...unknown,
        id: discovered.id,
        joined_at: isoTime(nowMs),
      };
      const { id, name, roles, version, address } = discovered;
      const seen = { last_seen_at: isoTime(nowMs - discovered.age_ms), state: known.state };
      if (!found.has(id)) seen.state = discovered.state === 'online' ? 'online' : 'suspect';
      const descriptor = descriptorView(readDescriptor(discovered.descriptor));
      found.set(id, { ...known, ...descriptor, ...seen, name, roles, version, address });
    }
    const localNode = this.#localNode(found.get(this.#deps.self().id));
    if (localNode !== null) found.set(localNode.id, localNode);
    const untrusted = new Set(this.#deps.untrustedNodes?.());
    return [...found.values()]
      .map((node) => ({
        ...node,
        ...(untrusted.has(node.id) && { mode: 'lent' as const, trusted: false }),
      }))
      .toSorted((a, b) => compareNames(a.name, b.name));
  }

  #localNode(
    known: InventoryNodeView = { ...unknown, ...this.#deps.self() },
  ): InventoryNodeView | null {
    const measured = this.#deps.measured();
    if (measured === null) return null;
    const { machine, gpus, metrics } = measured;
    return {
      ...known,
      ...descriptorView({ machine, gpus }),
      cause: 'this node',
      cpu_usage: metrics.cpu_usage ?? null,
      memory_usage: metrics.memory_usage ?? null,
      disk_usage: metrics.disk_usage ?? null,
      temperature: metrics.temperature ?? null,
      clock_drift_s: metrics.clock_drift_s ?? null,
      network_bytes_per_s: networkRateOf(metrics),
      uptime_s: metrics.uptime ?? null,
      last_seen_at: isoTime(this.#deps.clock.wallNow()),
    };
  }
}

/** Default field values for a node about which no details are known. */
const unknown: InventoryNodeView = {
  id: '',
  name: '',
  state: 'online',
  cause: 'beacon received',
  draining: false,
  mode: 'managed',
  trusted: true,
  outbound_only: false,
  ephemeral: false,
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
  network_bytes_per_s: null,
  tasks_running: 0,
  tags: [],
  drivers: [],
  isolation_levels: [],
  transfer_bytes_per_second: null,
  uptime_s: null,
  last_seen_at: null,
  joined_at: isoTime(0),
  labels: {},
  price: null,
  gpus: [],
};

function gossipView({ name, status, address, tags }: MemberView, id: string): InventoryNodeView {
  return {
    ...unknown,
    id,
    name,
    state: stateOf[status],
    cause: `gossip status: ${status}`,
    roles: (tags['roles'] ?? '').split(',').filter(Boolean),
    address,
    version: tags['ver'] ?? null,
  };
}

function descriptorView({ machine, gpus }: DescriptorInfo): Partial<InventoryNodeView> {
  const nic = machine?.interfaces.find((each) => each.is_default);
  return {
    ...(machine !== null && { cpus: machine.cpu.threads, memory_bytes: machine.memory_bytes }),
    nic_mbps: nic?.speed_mbps ?? null,
    nic_max_mbps: nic?.speed_max_mbps ?? null,
    gpu_count: gpus.length,
    gpus: gpus.map((gpu) => gpuView(gpu, [])),
  };
}
