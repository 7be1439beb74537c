import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ManualClock } from '../../cluster/enrolment/testing/cluster.ts';
import { startCluster } from '../../daemon/testing/setup.ts';
import { type TestAnswer, TestClient } from '../../platform/http/testing/client.ts';
import type { IdentityView, SessionView } from '../api/sessions.ts';
import type { UserView } from '../api/users.ts';

const password = 'correct horse battery';
const clock = new ManualClock();

const { cluster, client } = await startCluster({ clock });
const local = new TestClient(`${cluster.home}/muster.sock`);
const own = { origin: `https://127.0.0.1:${cluster.door.port}` };

async function createUser(name: string, role = 'operator'): Promise<void> {
  const made = await local.call('POST', '/api/v1/users', { json: { name, role, password } });
  assert.equal(made.status, 201, made.text);
  assert.ok(!made.text.includes('hash'));
}

const signIn = (json: unknown, headers: Record<string, string> = {}) =>
  client.call('POST', '/api/v1/session', { json, headers });

const cookieOf = ({ headers }: TestAnswer) => String(headers['set-cookie']).split(';')[0] ?? '';

async function cookieFor(name: string): Promise<string> {
  const answer = await signIn({ name, password });
  assert.equal(answer.status, 201, answer.text);
  return cookieOf(answer);
}

test('a person signs in with name and password, sees who they are, and signs out', async () => {
  await createUser('alice');
  const answer = await signIn({ name: 'alice', password }, { 'user-agent': 'a browser' });
  assert.equal(answer.status, 201);
  assert.match(
    String(answer.headers['set-cookie']),
    /^__Host-muster_session=[\w-]{43}; Max-Age=28800; Path=\/; HttpOnly; Secure; SameSite=Strict$/,
  );
  const cookie = cookieOf(answer);
  const who = (await client.call('GET', '/api/v1/session', { cookie })).json.data as IdentityView;
  assert.deepEqual(
    [who.kind, who.actor, who.user, who.role],
    ['session', 'user:alice', 'alice', 'operator'],
  );
  assert.equal(who.session?.agent, 'a browser');
  assert.equal(who.session.source, '127.0.0.1');
  assert.equal((await client.call('DELETE', '/api/v1/session', { cookie })).status, 403);
  const out = await client.call('DELETE', '/api/v1/session', { cookie, headers: own });
  assert.equal(out.status, 200);
  assert.match(String(out.headers['set-cookie']), /^__Host-muster_session=; Max-Age=0;/);
  assert.equal((await client.call('GET', '/api/v1/session', { cookie })).status, 401);
});

test('a remembered session lasts thirty days', async () => {
  const answer = await signIn({ name: 'alice', password, remember: true });
  assert.match(String(answer.headers['set-cookie']), /Max-Age=2592000;/);
});

test('a wrong password, an unknown name and another site are refused alike in every word', async () => {
  const wrong = await signIn({ name: 'alice', password: 'not the password' });
  const unknown = await signIn({ name: 'mallory', password: 'not the password' });
  assert.deepEqual([wrong.status, unknown.status], [401, 401]);
  assert.equal(wrong.json['message'], unknown.json['message']);
  const foreign = await signIn({ name: 'alice', password }, { origin: 'https://evil.example' });
  assert.equal(foreign.status, 403);
  assert.equal(foreign.headers['set-cookie'], undefined);
  clock.advance(600_000);
});

test('the form signs in without scripts, and leads back to where one wanted to go', async () => {
  const form = await client.call('GET', '/signin?next=/docs');
  assert.equal(form.status, 200);
  assert.equal(form.headers['referrer-policy'], 'same-origin');
  assert.match(form.text, /<input type="hidden" name="next" value="\/docs">/);
  assert.doesNotMatch(form.text, /<script/);
  const post = (fields: Record<string, string>, headers: Record<string, string> = own) =>
    client.call('POST', '/signin', {
      body: new URLSearchParams(fields).toString(),
      headers: { 'content-type': 'application/x-www-form-urlencoded', ...headers },
    });
  const good = await post({ name: ' Alice ', password, next: '/docs', remember: 'yes' });
  assert.equal(good.status, 303);
  assert.equal(good.headers['location'], '/docs');
  assert.match(String(good.headers['set-cookie']), /Max-Age=2592000/);
  const away = await post({ name: 'alice', password, next: '//evil.example/' });
  assert.equal(away.headers['location'], '/');
  const bad = await post({ name: '"><script>alert(1)</script>', password, next: 'javascript:x' });
  assert.equal(bad.status, 401);
  assert.match(bad.text, /role="alert"/);
  assert.ok(!bad.text.includes('<script>'));
  assert.ok(!bad.text.includes(password));
  assert.match(bad.text, /name="next" value="\/"/);
  assert.equal(
    (await post({ name: 'alice', password }, { origin: 'https://evil.example' })).status,
    403,
  );
  assert.equal((await post({ name: 'alice', password }, {})).status, 303);
  assert.equal((await post({ name: 'x'.repeat(20_000), password })).status, 413);
  assert.equal((await post({ __proto__x: 'y' })).status, 400);
  const out = await client.call('POST', '/signout', { cookie: cookieOf(good), headers: own });
  assert.deepEqual([out.status, out.headers['location']], [303, '/signin']);
  clock.advance(600_000);
});

test('after five wrong passwords an address waits; who is signed in there stays so', async () => {
  await createUser('victor');
  const cookie = await cookieFor('victor');
  const { operations } = cluster;
  const from = (source: string) =>
    operations.signin.signIn(
      { principal: null, source },
      { name: 'victor', password: 'no', remember: false },
      null,
    );
  await assert.rejects(from('203.0.113.9'), { code: 'UNAUTHENTICATED' });
  const wrong = { name: 'victor', password: 'not the password' };
  for (let i = 0; i < 5; i++) assert.equal((await signIn(wrong)).status, 401);
  const slow = await signIn({ name: 'victor', password });
  assert.equal(slow.status, 429);
  assert.equal(slow.headers['retry-after'], '30');
  assert.equal((await client.call('GET', '/api/v1/session', { cookie })).status, 200);
  clock.advance(30_000);
  assert.equal((await signIn({ name: 'victor', password })).status, 201);
  clock.advance(600_000);
});

test('many wrong passwords at the same time are no more tries than five', async () => {
  const wrong = { name: 'victor', password: 'not the password' };
  const answers = await Promise.all(Array.from({ length: 20 }, () => signIn(wrong)));
  const counts = [401, 429].map(
    (wanted) => answers.filter(({ status }) => status === wanted).length,
  );
  assert.deepEqual(counts, [5, 15]);
  clock.advance(600_000);
});

test('removing a user ends their sessions, links and keys at once', async () => {
  await createUser('mallory', 'admin');
  const cookie = await cookieFor('mallory');
  const call = (method: string, path: string, json?: unknown) =>
    client.call(method, path, { cookie, headers: own, ...(json !== undefined && { json }) });
  const made = await call('POST', '/api/v1/keys', { name: 'theirs', role: 'admin' });
  const { key } = made.json.data as { key: string };
  const second = await client.call('POST', '/api/v1/keys', {
    key,
    json: { name: 'its', role: 'viewer' },
  });
  const { key: keyOfKey } = second.json.data as { key: string };
  const link = await call('POST', '/api/v1/signin-links', {});
  const { url } = link.json.data as { url: string };
  await local.call('POST', '/api/v1/users/mallory/role', { json: { role: 'viewer' } });
  assert.equal((await client.call('GET', '/api/v1/keys', { key })).status, 403);
  assert.equal((await call('GET', '/api/v1/keys')).status, 403);
  const removed = await local.call('DELETE', '/api/v1/users/mallory');
  assert.equal(removed.status, 200, removed.text);
  assert.equal((await call('GET', '/api/v1/session')).status, 401);
  for (const old of [key, keyOfKey]) {
    assert.equal((await client.call('GET', '/api/v1/cluster', { key: old })).status, 401);
  }
  assert.equal((await client.call('GET', new URL(url).pathname + new URL(url).search)).status, 401);
  await createUser('mallory', 'admin');
  assert.equal((await call('GET', '/api/v1/session')).status, 401);
  clock.advance(600_000);
});

test('a disabled account opens nothing until it is enabled again, and is kept', async () => {
  await createUser('erin', 'admin');
  const cookie = await cookieFor('erin');
  const asErin = (method: string, path: string, json?: unknown) =>
    client.call(method, path, { cookie, headers: own, ...(json !== undefined && { json }) });
  const made = await asErin('POST', '/api/v1/keys', { name: 'of-erin', role: 'viewer' });
  const { key } = made.json.data as { key: string };
  const set = (disabled: boolean) =>
    local.call('POST', '/api/v1/users/erin/disabled', { json: { disabled } });
  const ofHerself = await asErin('POST', '/api/v1/users/erin/disabled', { disabled: true });
  assert.equal(ofHerself.status, 409, 'not one’s own');
  assert.equal(((await set(true)).json.data as UserView).disabled, true);
  assert.equal((await asErin('GET', '/api/v1/session')).status, 401);
  assert.equal((await client.call('GET', '/api/v1/cluster', { key })).status, 401);
  assert.equal((await signIn({ name: 'erin', password })).status, 401);
  assert.equal(((await set(false)).json.data as UserView).disabled, false);
  assert.equal((await asErin('GET', '/api/v1/session')).status, 401, 'its sessions have ended');
  assert.equal((await client.call('GET', '/api/v1/cluster', { key })).status, 200);
  assert.equal((await signIn({ name: 'erin', password })).status, 201);
  clock.advance(600_000);
});

test('a person changes their own password with the current one; their other browsers are signed out', async () => {
  await createUser('carol');
  const here = await cookieFor('carol');
  const there = await cookieFor('carol');
  const change = (json: unknown, name = 'carol') =>
    client.call('POST', `/api/v1/users/${name}/password`, { cookie: here, headers: own, json });
  assert.equal((await change({ password: 'a new long one' })).status, 401);
  assert.equal(
    (await change({ password: 'a new long one', current_password: 'wrong' })).status,
    401,
  );
  assert.equal((await change({ password: 'short', current_password: password })).status, 400);
  assert.equal((await change({ password: 'a new long one' }, 'alice')).status, 403);
  const done = await change({ password: 'a new long one', current_password: password });
  assert.equal((done.json.data as UserView).sessions, 1);
  assert.equal((await client.call('GET', '/api/v1/session', { cookie: here })).status, 200);
  assert.equal((await client.call('GET', '/api/v1/session', { cookie: there })).status, 401);
  assert.equal((await signIn({ name: 'carol', password })).status, 401);
  clock.advance(600_000);
});

test('people see and end their own sessions, admins those of all', async () => {
  await createUser('dave', 'viewer');
  const one = await cookieFor('dave');
  const two = await cookieFor('dave');
  const admin = await cluster.key('admin');
  const list = async (cookie: string) =>
    (await client.call('GET', '/api/v1/sessions', { cookie })).json.data as readonly SessionView[];
  const seen = await list(one);
  assert.deepEqual(
    seen.map(({ user }) => user),
    ['dave', 'dave'],
  );
  assert.equal(seen.filter(({ is_current }) => is_current).length, 1);
  const all = await client.call('GET', '/api/v1/sessions', { key: admin });
  assert.ok((all.json.data as readonly SessionView[]).length > 2);
  assert.ok(!all.text.includes(one.split('=')[1] ?? one));
  const others = (all.json.data as readonly SessionView[]).find(({ user }) => user !== 'dave');
  const end = (id: string) =>
    client.call('DELETE', `/api/v1/sessions/${id}`, { cookie: one, headers: own });
  assert.equal((await end(others?.id ?? 'none')).status, 404);
  const other = seen.find(({ is_current }) => !is_current);
  assert.equal((await end(other?.id ?? '')).status, 200);
  assert.equal((await client.call('GET', '/api/v1/session', { cookie: two })).status, 401);
});

test('a guest with a key or a link of somebody neither sees nor ends their sessions', async () => {
  await createUser('heidi', 'admin');
  const cookie = await cookieFor('heidi');
  const asHeidi = (path: string, json: unknown) =>
    client.call('POST', path, { cookie, headers: own, json });
  const made = await asHeidi('/api/v1/keys', { name: 'for-a-guest', role: 'viewer' });
  const { key } = made.json.data as { key: string };
  const link = await asHeidi('/api/v1/signin-links', { role: 'viewer' });
  const { pathname, search } = new URL((link.json.data as { url: string }).url);
  const guest = cookieOf(await client.call('GET', pathname + search));
  const listed = async (call: object) =>
    (await client.call('GET', '/api/v1/sessions', call)).json.data as readonly SessionView[];
  assert.deepEqual(await listed({ key }), []);
  const [seen, ...others] = await listed({ cookie: guest });
  assert.equal(seen?.is_current, true);
  assert.deepEqual(others, []);
});

test('every change and every failed sign-in is in the audit log, without passwords, and bounded', async () => {
  const key = await cluster.key('admin');
  const tries = 90;
  for (let i = 0; i < tries; i++) {
    const caller = { principal: null, source: `198.51.100.${i}` };
    const wanted = { name: 'correct horse battery', password: 'x', remember: false };
    await assert.rejects(cluster.operations.signin.signIn(caller, wanted, null));
  }
  const pages = await Promise.all(
    [1, 2].map((page) => client.call('GET', `/api/v1/audit?page=${page}`, { key })),
  );
  const text = pages.map((each) => each.text).join('');
  assert.ok(!text.includes(password));
  for (const action of [
    'user.create',
    'user.role',
    'user.remove',
    'user.password',
    'session.begin',
    'session.end',
  ]) {
    assert.ok(text.includes(`"${action}"`), action);
  }
  // Whose session it was, not only its id.
  assert.match(text, /"action":"session\.end","subject":"dave"/);
  const failed = text.split('"an unknown user"').length - 1;
  assert.ok(failed >= 55 && failed <= 65, String(failed));
});
