/** Tests the choice of a runner's network and of QEMU's limits. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { containerSuffix } from '../../images/image-store.ts';
import type { Launch } from '../../ports.ts';
import { withQemuLimits } from '../../runtimes/microvm/runtime.ts';
import type { ExecHost } from '../host/host-types.ts';
import { networkOf } from './launch-attempt.ts';

const container = {
  isolationLevel: 'sandbox',
  network: 'none',
  image: `image${containerSuffix}`,
} as const;
// `networkOf` reads no other fields.
const choose = (hasEmptyNetworks: boolean, launch: Partial<Launch>) =>
  networkOf({ sandbox: { hasEmptyNetworks } } as ExecHost, { ...container, ...launch } as Launch);

test('QEMU has a memory limit above the size of its guest, also without cgroups', () => {
  for (const hasCgroups of [true, false]) {
    // `withQemuLimits` reads no other fields.
    const { memoryBytes = 0 } = withQemuLimits({ memoryBytes: 2 ** 30 } as Launch, hasCgroups);
    assert.ok(memoryBytes > 2 ** 30 && memoryBytes < 4 * 2 ** 30, String(memoryBytes));
  }
});

test('a container gets the host network only on request, and shares no network that it can change', () => {
  assert.throws(() => choose(false, {}), /cannot give a container its own network/);
  assert.equal(choose(false, { network: 'host' }), 'host');
  assert.equal(choose(true, {}), 'empty');
  assert.equal(choose(true, { container: { cap_add: ['NET_ADMIN'] } }), 'own');
});
