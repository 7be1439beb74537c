/** Tests the choice between a machine's image and the registry's. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TaggedImage } from '../../../execution/ports.ts';
import type { Links } from '../../../platform/link/controller/links.ts';
import { chooseImage } from './images.ts';

const node = { id: 'a', name: 'nas', mayPin: true };
const old: TaggedImage = { digest: 'old', source: 'engine' };

function choose(
  image: TaggedImage | null | Error,
  query: Partial<Parameters<typeof chooseImage>[1]> = {},
) {
  const request = () =>
    image instanceof Error ? Promise.reject(image) : Promise.resolve({ image });
  // `chooseImage` sends only `image_tag_request`.
  return chooseImage({ request } as Pick<Links, 'request'>, {
    service: 'shop-db',
    name: 'db:latest',
    isPlanOnly: false,
    known: undefined,
    node,
    policy: 'missing',
    fromRegistry: async () => 'db@new',
    ...query,
  });
}

test('the registry is used only for a pull, a missing image, or without access to the machine', async () => {
  assert.deepEqual(await choose(old), { image: 'db@old' });
  assert.deepEqual(await choose(old, { policy: 'always' }), { image: 'db@new' });
  assert.deepEqual(await choose(null), { image: 'db@new' });
  assert.deepEqual(await choose(old, { node: null }), { image: 'db@new' });
});

test('neither a failed lookup nor pull_policy: never falls back to the registry', async () => {
  await assert.rejects(choose(new Error('timeout')), /cannot look up db:latest on nas/);
  await assert.rejects(choose(null, { policy: 'never' }), /nas does not have the image/);
});

test('the node of another person cannot choose the image that other nodes run', async () => {
  const query = { node: { ...node, mayPin: false } };
  assert.deepEqual(await choose(old, query), { image: null, renewal: 'machine' });
  assert.deepEqual(await choose({ ...old, digest: 'new' }, query), { image: 'db@new' });
});
