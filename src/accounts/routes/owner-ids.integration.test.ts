/** Tests that stored records identify their owner by id, and that older records are migrated. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startCluster } from '../../daemon/testing/setup.ts';
import type { Owned } from '../../lib/principals.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import { commitWith } from '../../platform/store/controller/collection.ts';
import { createMemoryStore } from '../../platform/store/testing/memory-store.ts';
import { migrateOwnerIds } from '../controller/migrate-owner-ids.ts';

const store = createMemoryStore();
const put = (collection: string, id: string, body: object) =>
  store.commit([{ kind: 'document.put', collection, id, body }]);
const ownerIdIn = async (collection: string, id: string) =>
  // The tests read only documents that have an owner.
  ((await store.document(collection, id)) as Owned | undefined)?.ownerId;

// The store of an earlier release, in which two users have had the name `anna`.
await store.open();
await put('users', 'anna', {
  name: 'anna',
  role: 'submitter',
  createdAt: 100,
  passwordChangedAt: 100,
});
const storedKey = { role: 'viewer', user: 'anna', hash: '', createdAt: 100, expiresAt: null };
await put('api_keys', 'a', { ...storedKey, id: 'a', name: 'chat' });
await put('api_keys', 'b', { ...storedKey, id: 'b', name: 'personal', isPersonal: true });
const secrets = [
  { name: 'CURRENT', owner: 'user:anna', createdAt: 100 },
  { name: 'FORMER', owner: 'user:anna', createdAt: 99 },
  { name: 'REMOVED', owner: 'key:ci', createdAt: 99 },
];
for (const secret of secrets)
  await put('secrets', secret.name, { ...secret, changedAt: 100, sealed: '' });

const system = createSystemClock();
let offsetMs = 0;
const clock = { ...system, wallNow: () => system.wallNow() + offsetMs };
const { cluster, client } = await startCluster({ store, clock });
const { keys, identities } = cluster.modules.accounts;

async function newKey(name: string, user?: string) {
  const request = {
    name,
    role: 'submitter',
    expiresInMs: null,
    ...(user && { user, isPersonal: true }),
  } as const;
  const { key } = await keys.create(request, commitWith());
  return (path: string, json: object = {}) => client.call('POST', `/api/v1/${path}`, { key, json });
}

test('the first start gives stored records the id of the principal that created them', async () => {
  assert.deepEqual(await Promise.all(secrets.map(({ name }) => ownerIdIn('secrets', name))), [
    'user:anna/100',
    'user:anna/former',
    'key:ci/former',
  ]);
  const [anna, ci] = [await newKey('laptop', 'anna'), await newKey('ci')];
  assert.equal((await anna('secrets', { name: 'CURRENT', value: 'x' })).status, 200);
  assert.equal((await anna('secrets', { name: 'FORMER', value: 'x' })).status, 403);
  assert.equal((await ci('secrets', { name: 'REMOVED', value: 'x' })).status, 403);
});

test("the upgrade lists the keys that have lost their creator's work", async () => {
  const key = await cluster.key('admin');
  const { text } = await client.call('GET', '/api/v1/cluster/restrictions', { key });
  assert.deepEqual(text.match(/the API key \w+/g), ['the API key chat']);
});

test('a record that an older controller writes after the migration keeps its owner', async () => {
  const late = { name: 'late', nodeId: 'n', owner: 'user:anna', createdAt: 200 };
  await put('volumes', 'late', late);
  await migrateOwnerIds(cluster, identities);
  assert.equal(await ownerIdIn('volumes', 'late'), undefined);
  assert.equal(identities.ownerIdOf(late), identities.principalIdOf('user:anna'));
});

test('a later holder of a name inherits nothing, even if the clock was set back', async (t) => {
  const spec = { command: ['true'], queue_if_unsatisfiable: true };
  const first = await newKey('deploy');
  const idOf = async (path: string, json: object) => {
    const { id, owner }: { id: string; owner: string } = (await first(path, json)).json.data;
    assert.equal(owner, 'key:deploy');
    return id;
  };
  await idOf('secrets', { name: 'TOKEN', value: 'x' });
  await idOf('services', { name: 'web', spec });
  const changes: (readonly [path: string, json?: object])[] = [
    ['secrets', { name: 'TOKEN', value: 'y' }],
    ['services/web/stop'],
    [`tasks/${await idOf('tasks', spec)}/cancel`],
    [`arrays/${await idOf('arrays', { spec, array: { first: 1, last: 2 } })}/cancel`],
    [`schedules/${await idOf('schedules', { spec, cron: '0 0 1 1 *' })}/pause`],
  ];
  await keys.remove('deploy', commitWith());
  offsetMs = -60_000;
  t.after(() => (offsetMs = 0));
  const second = await newKey('deploy');
  for (const [path, json] of changes) assert.equal((await second(path, json)).status, 403, path);
});
