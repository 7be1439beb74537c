/** Tests how unknown peers are grouped into discovered clusters. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { discoveredClusters, type UnknownPeer } from './unknown-peers.ts';

const peer = (changes: Partial<UnknownPeer>): UnknownPeer => ({
  kind: 'foreign',
  id: 'a',
  name: 'nas',
  cluster: 'c1',
  clusterName: 'home',
  host: '10.0.0.1',
  roles: ['worker'],
  ports: { https: 7443, link: 0, gossip: 7946 },
  gpus: [],
  lastSeenMs: 100,
  intervalMs: 5000,
  ...changes,
});

test('a discovered cluster points to a controller, or to any node if no controller was seen', () => {
  const worker = peer({});
  const controller = peer({
    id: 'b',
    name: 'big',
    host: 'fe80::1%eth0',
    roles: ['controller'],
  });
  const [alone] = discoveredClusters([worker], 200);
  assert.deepEqual(
    [alone?.address, alone?.is_controller, alone?.age_ms],
    ['10.0.0.1:7443', false, 100],
  );
  const [both] = discoveredClusters([worker, controller], 200);
  assert.deepEqual([both?.node, both?.nodes, both?.address], ['big', 2, '[fe80::1%eth0]:7443']);
});

test('clusters with the same name stay separate; unsigned or unreachable peers are omitted', () => {
  const others = [
    peer({ cluster: 'c2' }),
    peer({}),
    peer({ cluster: 'c3', kind: 'unsigned' }),
    peer({ cluster: 'c4', ports: { https: 0, link: 0, gossip: 0 } }),
  ];
  assert.deepEqual(
    discoveredClusters(others, 200).map(({ id }) => id),
    ['c1', 'c2'],
  );
});
