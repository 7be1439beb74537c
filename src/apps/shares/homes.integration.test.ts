/** Tests that work with a home directory does not give its owner's login to another user. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { after, test } from 'node:test';
import { WebSocket } from 'ws';
import { until } from '../../../tests/support/until.ts';
import { startCluster } from '../../daemon/testing/setup.ts';
import { forServices, TestWorker } from '../../daemon/testing/worker.ts';
import { unrestrictedLending } from '../../domain/nodes/lending-rules.ts';

const { cluster, client } = await startCluster();
const anna = await cluster.login('anna', 'admin');
const olga = await cluster.login('olga', 'submitter');
const post = (key: string, path: string, json: object = {}) =>
  client.call('POST', `/api/v1/${path}`, { key, json });
const get = (path: string) => client.call('GET', `/api/v1/${path}`, { key: anna });

const rules = {
  ...unrestrictedLending,
  directories: ['/home', '/home/anna', '/srv/lab'],
  open_directories: ['/srv/lab'],
  named_directories: { home: '/home/anna', lab: '/srv/lab' },
  served_directories: { '/home/anna': { users: ['user:anna'] }, '/srv/lab': {} },
};
const worker = new TestWorker(cluster, await cluster.join('nas', false), {
  ...forServices,
  lending: {
    is_open: true,
    reasons: [],
    next_change_at: null,
    cpus: 4,
    memory_bytes: 2 ** 32,
    rules,
  },
  heartbeat_ms: 600_000,
});
after(() => worker.http.close());
await until('the node has registered', () => cluster.nodeDirectory.find('nas').lending);

const refusal = /requires the admin role/;
const mounting = (source: string) => ({ command: ['true'], mounts: [{ source, target: '/data' }] });

test("a submitter cannot enter, connect to or repeat a task that has its owner's home", async () => {
  await post(anna, 'tasks', { ...mounting('home'), ports: { web: {} } });
  const { task_id: id } = await worker.run();
  const input = (key: string) =>
    client.call('PUT', `/api/v1/tasks/${id}/stdin`, { key, body: 'id' });
  assert.match((await input(olga)).text, refusal);
  assert.doesNotMatch((await input(anna)).text, refusal);
  const url = `wss://127.0.0.1:${cluster.apiServer.port}/api/v1/tasks/${id}/connect`;
  const headers = { authorization: `Bearer ${olga}` };
  const socket = new WebSocket(url, { headers, rejectUnauthorized: false });
  assert.match(String(await once(socket, 'message')), refusal);
  assert.match((await post(olga, `tasks/${id}/retry`)).text, refusal);
  assert.equal((await post(anna, `tasks/${id}/cancel`)).status, 200);
});

test('a user who shares a home learns why other nodes cannot mount it', async () => {
  const { id, lending } = cluster.nodeDirectory.find('nas');
  const response = post(olga, 'slurm/home', { node_id: id, secret: 's'.repeat(32) });
  await worker.respond('home_request', { path: '/users/olga' });
  const served = { '/users/olga': { obstacle: { reason: 'no nfsd', writes_only: false } } };
  await worker.respond('lending_request', {
    ...lending,
    rules: { ...rules, served_directories: served },
  });
  assert.match((await response).text, /"obstacle":"no nfsd"/);
});

test("the pre-backup command of a demoted admin no longer runs in another's service", async () => {
  const accepted = async (key: string, path: string, json: object) => {
    const { status, text } = await post(key, path, json);
    assert.ok(status < 300, text);
  };
  const spec = { command: ['true'], volumes: [{ name: 'state', target: '/state' }] };
  await accepted(anna, 'services', { name: 'notes', spec });
  const { task_id: id } = await worker.run();
  await accepted(anna, 'users/olga/role', { role: 'admin' });
  await accepted(olga, 'secrets', { name: 'RESTIC_PASSWORD', value: 'password' });
  await accepted(olga, 'applications/state/backup-settings', { to: 'nas', pre_command: 'id' });
  await accepted(anna, 'users/olga/role', { role: 'submitter' });
  await until(
    'the replica runs',
    async () => (await get(`tasks/${id}`)).json.data['state'] === 'running',
  );
  await accepted(anna, 'applications/state/backup', {});
  await until('the backup has failed', async () =>
    /olga may no longer/.test((await get('application-backups')).text),
  );
});
