/** Tests a node's local view of the cluster. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { DiscoveredNodeView } from '../../cluster/membership/discovery/api.ts';
import type { MeasuredMachine } from '../../cluster/membership/discovery/model/descriptor.ts';
import type { MemberView } from '../../cluster/membership/gossip/api.ts';
import { KnownNodes, type KnownNodesDeps } from './node.ts';

const wallMs = Date.parse('2026-01-01T00:01:00.000Z');

const member = (name: string, id: string | null, status: MemberView['status']): MemberView => ({
  name,
  address: '192.168.1.9:7946',
  status,
  node_id: id,
  tags: { roles: 'worker,memory', ver: '1.2.3' },
  rtt_ms: null,
  protocol: 4,
});

const discovered = (
  id: string,
  name: string,
  card: DiscoveredNodeView['descriptor'],
  state: DiscoveredNodeView['state'] = 'online',
): DiscoveredNodeView => ({
  id,
  name,
  state,
  address: '192.168.1.9:47101',
  channel: 'multicast',
  roles: ['worker'],
  version: '1.2.4',
  gpus: 1,
  age_ms: 2000,
  clock_ahead_ms: 0,
  descriptor: card,
});

const machine: MeasuredMachine['machine'] = {
  os: { id: 'debian', name: 'Debian' },
  kernel: '6',
  cpu: { model: 'x', sockets: 1, cores: 4, threads: 8 },
  memory_bytes: 2 ** 34,
  swap_bytes: 0,
  disks: [],
  interfaces: [
    { name: 'lo', kind: 'loopback', is_up: true, is_default: false, addresses: [] },
    { name: 'e', kind: 'ethernet', is_up: true, is_default: true, addresses: [], speed_mbps: 1000 },
  ],
  tools: [],
};

function knownNodes(deps: Partial<KnownNodesDeps>, nodes: readonly DiscoveredNodeView[] = []) {
  return new KnownNodes({
    clock: { now: () => 0, wallNow: () => wallMs, after: () => () => {} },
    self: () => ({ id: 'self', name: 'self' }),
    members: () => [],
    network: () => ({
      enabled: true,
      interfaces: [],
      nodes,
      unknown_peers: [],
      duplicate_address: null,
      counters: {},
    }),
    measured: () => null,
    ...deps,
  });
}

test('lists gossip members, except plain Serf agents', () => {
  const members = () => [
    member('b', 'b1', 'alive'),
    member('a', 'a1', 'failed'),
    member('agent', null, 'alive'),
  ];
  const known = knownNodes({ members }).list();
  assert.deepEqual(
    known.map(({ id, name, state, version, roles }) => [id, name, state, version, roles]),
    [
      ['a1', 'a', 'offline', '1.2.3', ['worker', 'memory']],
      ['b1', 'b', 'online', '1.2.3', ['worker', 'memory']],
    ],
  );
});

test('takes hardware from the node descriptor and the last seen time from the beacon', () => {
  const gpus = [
    {
      id: 0,
      model: 'RTX',
      memory_total_bytes: 2 ** 33,
      pcie: { max: '4.0 x 16', bottleneck: '3.0 x 4' },
    },
  ];
  const members = () => [member('a', 'a1', 'alive')];
  const [node] = knownNodes({ members }, [discovered('a1', 'a', { machine, gpus })]).list();
  assert.deepEqual(
    [node?.cpus, node?.memory_bytes, node?.nic_mbps, node?.state, node?.last_seen_at],
    [8, 2 ** 34, 1000, 'online', '2026-01-01T00:00:58.000Z'],
  );
  const [gpu] = node?.gpus ?? [];
  assert.deepEqual(
    [gpu?.model, gpu?.bottleneck, gpu?.memory_total_bytes, gpu?.utilization],
    ['RTX', '3.0 x 4', 2 ** 33, null],
  );
});

test('invalid fields in a node descriptor are ignored', () => {
  const card = {
    machine: { cpu: 'fast', memory_bytes: -1, interfaces: 'none' },
    gpus: [{ id: 'x' }],
  };
  const [node] = knownNodes({}, [discovered('a1', 'a', card, 'stale')]).list();
  assert.deepEqual([node?.name, node?.state, node?.cpus, node?.gpus], ['a', 'suspect', 0, []]);
});

test('the local node includes its own metrics', () => {
  const measured = () => ({ machine, gpus: [], metrics: { cpu_usage: 12, clock_drift_s: 0.1 } });
  const [node] = knownNodes({ measured }).list();
  assert.deepEqual(
    [node?.name, node?.state, node?.cpu_usage, node?.clock_drift_s, node?.nic_mbps],
    ['self', 'online', 12, 0.1, 1000],
  );
});
