import assert from 'node:assert/strict';
import { test } from 'node:test';
import { heardClusters, type Stranger } from './unknown-peers.ts';

const stranger = (changes: Partial<Stranger>): Stranger => ({
  kind: 'foreign',
  id: 'a',
  name: 'nas',
  cluster: 'c1',
  clusterName: 'home',
  host: '10.0.0.1',
  roles: ['worker'],
  ports: { https: 7443, link: 0, gossip: 7946 },
  gpus: 0,
  heardAtMs: 100,
  everyMs: 5000,
  ...changes,
});

test('a cluster is asked at its controller, or at any node while no controller is heard', () => {
  const worker = stranger({});
  const controller = stranger({
    id: 'b',
    name: 'big',
    host: 'fe80::1%eth0',
    roles: ['controller'],
  });
  const [alone] = heardClusters([worker], 200);
  assert.deepEqual(
    [alone?.address, alone?.is_controller, alone?.age_ms],
    ['10.0.0.1:7443', false, 100],
  );
  const [both] = heardClusters([worker, controller], 200);
  assert.deepEqual([both?.node, both?.nodes, both?.address], ['big', 2, '[fe80::1%eth0]:7443']);
});

test('clusters of one name are two, and only what can be asked is one', () => {
  const others = [
    stranger({ cluster: 'c2' }),
    stranger({}),
    stranger({ cluster: 'c3', kind: 'unsigned' }),
    stranger({ cluster: 'c4', ports: { https: 0, link: 0, gossip: 0 } }),
  ];
  assert.deepEqual(
    heardClusters(others, 200).map(({ id }) => id),
    ['c1', 'c2'],
  );
});
