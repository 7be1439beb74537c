/** Tests that stored records identify their owner by id. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startCluster } from '../../../daemon/testing/setup.ts';
import { createSystemClock } from '../../../lib/system/clock.ts';
import { consentTo } from '../../../platform/removals/testing.ts';
import { commitWith } from '../../../platform/store/controller/collection.ts';

const system = createSystemClock();
let offsetMs = 0;
const clock = { ...system, wallNow: () => system.wallNow() + offsetMs };
const { cluster, client } = await startCluster({ clock });
const { keys } = cluster.modules.accounts;

async function newKey(name: string) {
  const request = { name, role: 'submitter', expiresInMs: null } as const;
  const { key } = await keys.create(request, commitWith());
  return (path: string, json: object = {}) => client.call('POST', `/api/v1/${path}`, { key, json });
}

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
  await keys.remove('deploy', await consentTo('key', keys.get('deploy').id), commitWith());
  offsetMs = -60_000;
  t.after(() => (offsetMs = 0));
  const second = await newKey('deploy');
  for (const [path, json] of changes) assert.equal((await second(path, json)).status, 403, path);
});
