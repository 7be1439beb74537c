/** Tests the discovery messages of `muster join`. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { runCli } from '../testing.ts';
import { describeDiscovery } from './join.ts';

const none = { enabled: true, clusters: [] };

test('the discovery summary names each interface and any problem with it', () => {
  const eth0 = { name: 'eth0', addresses: ['192.168.1.7', 'fe80::1'], used: true, reason: null };
  const docker0 = {
    name: 'docker0',
    addresses: [],
    used: false,
    reason: 'the interface is a bridge without a physical NIC',
  };
  assert.equal(
    describeDiscovery({ ...none, interfaces: [eth0, docker0] }),
    'listened on eth0 (192.168.1.7); skipped docker0: the interface is a bridge without a physical NIC',
  );
  assert.equal(
    describeDiscovery({ ...none, interfaces: [{ ...eth0, reason: 'the system refused' }] }),
    'listened on eth0: the system refused',
  );
  assert.equal(
    describeDiscovery({ ...none, interfaces: [] }),
    'there is no network interface to listen on',
  );
  assert.match(describeDiscovery({ ...none, enabled: false, interfaces: [] }), /beacon\.enabled/);
});

test('join requires a target when it cannot prompt', async () => {
  const { code, stderr } = await runCli(['join']);
  assert.equal(code, 2);
  assert.match(stderr, /muster join ADDRESS, muster join CODE, or --yes/);
});
