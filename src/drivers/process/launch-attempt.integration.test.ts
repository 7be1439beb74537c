/** Tests the choice of a runner's network. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { containerSuffix } from '../images/image-store.ts';
import type { Launch } from '../ports.ts';
import type { ExecHost } from './host-types.ts';
import { networkOf } from './launch-attempt.ts';

const container = { isolationLevel: 2, network: 'none', image: `image${containerSuffix}` } as const;
// `networkOf` reads no other fields.
const choose = (hasEmptyNetworks: boolean, launch: Partial<Launch>) =>
  networkOf({ sandbox: { hasEmptyNetworks } } as ExecHost, { ...container, ...launch } as Launch);

test('a container gets the host network only on request, and shares no network that it can change', () => {
  assert.throws(() => choose(false, {}), /cannot give a container its own network/);
  assert.equal(choose(false, { network: 'host' }), 'host');
  assert.equal(choose(true, {}), 'empty');
  assert.equal(choose(true, { container: { cap_add: ['NET_ADMIN'] } }), 'own');
});
