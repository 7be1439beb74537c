/** Tests upgrades from the store of commit 6e7878eb, the oldest version that Muster supports. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { type TestContext, test } from 'node:test';
import { TestClient } from '../../platform/http/testing/client.ts';
import {
  afterTest,
  storeAt,
  temporaryDirectory,
  temporaryStore,
} from '../../platform/store/testing/sqlite-store.ts';
import { testCluster } from '../testing/cluster.ts';

/** Writes the fixture to a new database, executes `sql` in it, and returns its path. */
function oldDatabase(context: TestContext, sql = ''): string {
  const path = join(temporaryDirectory(context), 'store.sqlite');
  const database = new DatabaseSync(path);
  const dump = readFileSync(join(import.meta.dirname, 'fixtures', 'store-6e7878eb.sql'), 'utf8');
  database.exec(dump + sql);
  database.close();
  return path;
}

/** Returns the definitions of all tables and indexes, without comments and white space. */
function schemaOf(path: string): readonly string[] {
  const database = new DatabaseSync(path);
  const rows = database.prepare('select sql from sqlite_schema order by name').all();
  database.close();
  return rows.map((row) =>
    String(row['sql'])
      .replaceAll(/--.*|\s/g, '')
      .toLowerCase(),
  );
}

test('a controller serves the task, service, user and schedule of an old store', async (t) => {
  // The fixture omits the node's private keys, so the test cluster enrols a node of its own.
  const path = oldDatabase(t, "delete from documents where collection = 'nodes'");
  const cluster = await testCluster({ store: storeAt(t, path) });
  afterTest(t, () => cluster.stop());
  const client = new TestClient(cluster.apiServer);
  afterTest(t, () => client.close());
  const key = await cluster.key('admin');
  const assertFields = async (route: string, expected: object) => {
    const { json } = await client.call('GET', `/api/v1/${route}`, { key });
    assert.partialDeepStrictEqual(json.data, expected);
  };
  await assertFields('tasks/rarzrnxr5kmr4pq1pafg', { name: 'greeting', state: 'completed' });
  await assertFields('services/web', { state: 'stopped', spec: { command: ['sleep', '600'] } });
  await assertFields('schedules', [{ id: 's1', cron: '0 3 * * *' }]);
  const json = { name: 'anna', password: 'fixture password 1' };
  const session = await client.call('POST', '/api/v1/session', { json });
  assert.partialDeepStrictEqual(session.json.data, { user: 'anna' });
  await assertFields('users', [{ name: 'anna', role: 'operator' }]);
});

test('an upgraded store opens again, and has the same schema as a new one', async (t) => {
  const path = oldDatabase(t);
  const upgraded = storeAt(t, path);
  for (let start = 0; start < 2; start++) {
    await upgraded.open();
    await upgraded.close();
  }
  const created = await temporaryStore(t);
  await created.store.close();
  assert.deepEqual(schemaOf(path), schemaOf(created.path));
});

test('a store that predates the baseline is rejected with the next step', async (t) => {
  const path = oldDatabase(t, 'delete from schema_migrations where number = 6');
  await assert.rejects(storeAt(t, path).open(), {
    code: 'INVALID_CONFIG',
    message: /too old/,
    suggestion: /6e7878eb/,
  });
});
