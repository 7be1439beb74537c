/**
 * Tests that a request in progress ends when its caller loses permission, and that repeated
 * requests cannot flood the audit log.
 */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { PassThrough } from 'node:stream';
import { test } from 'node:test';
import type { AuditView } from '../../cluster/accounts/api/audit.ts';
import { accountLimits } from '../../cluster/accounts/limits.ts';
import { ManualClock } from '../../cluster/membership/enrolment/testing.ts';
import type { TaskView } from '../../core/tasks/api/tasks.ts';
import { startCluster } from '../../daemon/testing/setup.ts';
import { serverTiming } from './server-timing.ts';
import { TestClient } from './testing/client.ts';

const clock = new ManualClock();
const { cluster, client } = await startCluster({ clock });
const local = new TestClient(`${cluster.home}/muster.sock`);
const sameOrigin = { origin: `https://127.0.0.1:${cluster.apiServer.port}` };
const password = 'correct horse battery';

/** Creates a user and signs in. */
async function signedInUser(name: string, role = 'admin') {
  const created = await local.call('POST', '/api/v1/users', { json: { name, role, password } });
  assert.equal(created.status, 201, created.text);
  const signedIn = await client.call('POST', '/api/v1/session', { json: { name, password } });
  const cookie = String(signedIn.headers['set-cookie']).split(';')[0] ?? '';
  return { cookie, headers: sameOrigin };
}

const demote = (name: string) =>
  local.call('POST', `/api/v1/users/${name}/role`, { json: { role: 'viewer' } });

async function queuedTask(spec: object): Promise<string> {
  const json = { command: ['x'], queue_if_unsatisfiable: true, ...spec };
  const created = await local.call('POST', '/api/v1/tasks', { json });
  assert.equal(created.status, 201, created.text);
  return (created.json.data as TaskView).id;
}

test('a request fails if its user is removed while the body is being sent', async () => {
  const mallory = await signedInUser('mallory');
  const payload = JSON.stringify({ name: 'evil', role: 'admin', password });
  const body = new PassThrough();
  // Let the body deadline timers of earlier requests expire.
  clock.advance(serverTiming.checkMs);
  const before = clock.timerCount;
  const response = client.call('POST', '/api/v1/users', {
    ...mallory,
    headers: { ...sameOrigin, 'content-type': 'application/json' },
    body,
  });
  body.write(payload.slice(0, 5));
  // A new timer shows that the server has authenticated the request and is waiting for the body.
  while (clock.timerCount <= before) await client.call('GET', '/health');
  assert.equal((await local.call('DELETE', '/api/v1/users/mallory')).status, 200);
  clock.advance(1000);
  body.end(payload.slice(5));
  const { status, text } = await response;
  assert.equal(status, 401, text);
  const users = await local.call('GET', '/api/v1/users');
  assert.doesNotMatch(users.text, /evil/);
});

test('signing in over a slow connection succeeds', async () => {
  const { cookie } = await signedInUser('slow');
  assert.notEqual(cookie, '');
  clock.advance(serverTiming.checkMs);
  const before = clock.timerCount;
  const body = new PassThrough();
  const headers = { 'content-type': 'application/json' };
  const response = client.call('POST', '/api/v1/session', { headers, body });
  body.write('{"name":"slow",');
  while (clock.timerCount <= before) await client.call('GET', '/health');
  clock.advance(1000);
  body.end(`"password":"${password}"}`);
  assert.equal((await response).status, 201);
});

for (const [what, method, spec, path] of [
  ['a followed log', 'GET', {}, 'logs?follow=true'],
  ['a stdin upload', 'PUT', { stdin: 'stream' }, 'stdin'],
  ['a wait for a task', 'GET', {}, 'wait?timeout_ms=60000'],
] as const) {
  test(`${what} is aborted when the caller loses its role`, async () => {
    const name = `user-${method}-${path.slice(0, 4)}`.toLowerCase().replaceAll('/', '');
    const caller = await signedInUser(name);
    const id = await queuedTask(spec);
    const body = new PassThrough();
    const before = clock.timerCount;
    const call = client.call(method, `/api/v1/tasks/${id}/${path}`, {
      ...caller,
      ...(method === 'PUT' && { body }),
    });
    const aborted = assert.rejects(call);
    body.write('one\n');
    while (clock.timerCount <= before) await client.call('GET', '/health');
    assert.equal((await demote(name)).status, 200);
    clock.advance(5000);
    await aborted;
    body.destroy();
  });
}

test('a download is aborted when its key is revoked', async () => {
  const key = await cluster.key('admin');
  const bytes = Buffer.alloc(32 << 20);
  const path = `/api/v1/blobs/${createHash('sha256').update(bytes).digest('hex')}`;
  assert.equal((await local.call('PUT', path, { body: bytes })).status, 201);
  const { body } = await client.open('GET', path, { key });
  const revoked = await local.call('DELETE', `/api/v1/keys/${key.split('_')[2]}`);
  assert.equal(revoked.status, 200);
  clock.advance(5000);
  await assert.rejects(body.arrayBuffer());
});

test('repeated denied requests cannot flood the audit log', async () => {
  const viewer = await cluster.key('viewer');
  for (let tries = 0; tries < accountLimits.repeatedAuditEntriesMax + 10; tries++) {
    const { status } = await client.call('DELETE', '/api/v1/keys/none', { key: viewer });
    assert.equal(status, 403);
  }
  const denials = async () => {
    const { json } = await local.call('GET', '/api/v1/audit?page_size=100');
    const lines: readonly AuditView[] = json.data;
    return lines.filter(({ action, result }) => action === 'key.remove' && result === 'denied');
  };
  assert.equal((await denials()).length, accountLimits.repeatedAuditEntriesMax);
  clock.advance(60_000);
  await client.call('DELETE', '/api/v1/keys/none', { key: viewer });
  assert.equal((await denials())[1]?.subject, '10 earlier entries suppressed');
});

test('repeated permitted requests cannot flood the audit log', async () => {
  const submitter = await cluster.key('submitter');
  for (let tries = 0; tries < accountLimits.repeatedAuditEntriesMax + 10; tries++) {
    const path = `/api/v1/tasks/${'0'.repeat(20)}/cancel`;
    assert.equal((await client.call('POST', path, { key: submitter, json: {} })).status, 404);
  }
  const { json } = await local.call('GET', '/api/v1/audit?page_size=100');
  const lines: readonly AuditView[] = json.data;
  const cancels = lines.filter(({ action }) => action === 'task.cancel');
  assert.equal(cancels.length, accountLimits.repeatedAuditEntriesMax);
});
