/** Tests of users, passwords, sessions and sign-in throttling through the HTTP API. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startCluster } from '../../../daemon/testing/setup.ts';
import { TestClient, type TestResponse } from '../../../platform/http/testing/client.ts';
import { ManualClock } from '../../membership/enrolment/testing.ts';
import type { IdentityView, SessionView } from '../api/sessions.ts';
import type { UserView } from '../api/users.ts';

const password = 'correct horse battery';
const clock = new ManualClock();

const { cluster, client } = await startCluster({ clock });
const local = new TestClient(`${cluster.home}/muster.sock`);
const sameOrigin = { origin: `https://127.0.0.1:${cluster.apiServer.port}` };

async function createUser(name: string, role = 'submitter'): Promise<void> {
  const created = await local.call('POST', '/api/v1/users', { json: { name, role, password } });
  assert.equal(created.status, 201, created.text);
  assert.ok(!created.text.includes('hash'));
}

const signIn = (json: unknown, headers: Record<string, string> = {}) =>
  client.call('POST', '/api/v1/session', { json, headers });

const cookieOf = ({ headers }: TestResponse) => String(headers['set-cookie']).split(';')[0] ?? '';

async function cookieFor(name: string): Promise<string> {
  const response = await signIn({ name, password });
  assert.equal(response.status, 201, response.text);
  return cookieOf(response);
}

test("a browser's session cookie is useless without the proof in its origin's storage", async () => {
  await createUser('bea');
  const browser = { 'user-agent': 'Mozilla/5.0' };
  const response = await signIn({ name: 'bea', password }, browser);
  const { proof }: { readonly proof: string } = response.json.data;
  const bound = cookieOf(response);
  const status = async (cookie: string, headers = {}, query = '') =>
    (await client.call('GET', `/api/v1/session${query}`, { cookie, headers })).status;
  const withProof = { ...browser, 'x-session-proof': proof };
  assert.equal(await status(bound, withProof), 200);
  assert.equal(await status(bound, browser, `?session_proof=${proof}`), 200);

  const [stripped = '', proofHash = ''] = bound.split('.');
  assert.equal(await status(bound), 401, 'a stolen cookie');
  assert.equal(await status(stripped), 401, 'a cookie without its binding');
  assert.equal(await status(bound, { 'x-session-proof': proofHash }), 401, 'a guessed proof');
  assert.equal(await status('a=b', withProof), 401, 'a proof from a copied link');
  assert.equal(await status(await cookieFor('bea'), withProof), 401, 'a planted cookie');
});

test('a user signs in with name and password, reads their identity and signs out', async () => {
  await createUser('alice');
  const response = await signIn({ name: 'alice', password }, { 'user-agent': 'a browser' });
  assert.equal(response.status, 201);
  assert.match(
    String(response.headers['set-cookie']),
    /^__Host-muster_session=[\w-]{43}; Max-Age=28800; Path=\/; HttpOnly; Secure; SameSite=Strict$/,
  );
  const cookie = cookieOf(response);
  const identity = (await client.call('GET', '/api/v1/session', { cookie })).json
    .data as IdentityView;
  assert.deepEqual(
    [identity.kind, identity.actor, identity.user, identity.role],
    ['session', 'user:alice', 'alice', 'submitter'],
  );
  assert.equal(identity.session?.agent, 'a browser');
  assert.equal(identity.session.source, '127.0.0.1');
  assert.equal((await client.call('DELETE', '/api/v1/session', { cookie })).status, 403);
  const out = await client.call('DELETE', '/api/v1/session', { cookie, headers: sameOrigin });
  assert.equal(out.status, 200);
  assert.match(String(out.headers['set-cookie']), /^__Host-muster_session=; Max-Age=0;/);
  assert.equal((await client.call('GET', '/api/v1/session', { cookie })).status, 401);
});

test('a remembered session lasts thirty days', async () => {
  const response = await signIn({ name: 'alice', password, remember: true });
  assert.match(String(response.headers['set-cookie']), /Max-Age=2592000;/);
});

test('wrong passwords and unknown names get the same error, and other origins get 403', async () => {
  const wrong = await signIn({ name: 'alice', password: 'not the password' });
  const unknown = await signIn({ name: 'mallory', password: 'not the password' });
  assert.deepEqual([wrong.status, unknown.status], [401, 401]);
  assert.equal(wrong.json['message'], unknown.json['message']);
  const foreign = await signIn({ name: 'alice', password }, { origin: 'https://evil.example' });
  assert.equal(foreign.status, 403);
  assert.equal(foreign.headers['set-cookie'], undefined);
  clock.advance(600_000);
});

test('the sign-in form works without scripts and redirects to the requested page', async () => {
  const form = await client.call('GET', '/signin?next=/docs');
  assert.equal(form.status, 200);
  assert.equal(form.headers['referrer-policy'], 'same-origin');
  assert.match(form.text, /<input type="hidden" name="next" value="\/docs">/);
  assert.doesNotMatch(form.text, /<script/);
  const post = (fields: Record<string, string>, headers: Record<string, string> = sameOrigin) =>
    client.call('POST', '/signin', {
      body: new URLSearchParams(fields).toString(),
      headers: { 'content-type': 'application/x-www-form-urlencoded', ...headers },
    });
  const good = await post({ name: ' Alice ', password, next: '/docs', remember: 'yes' });
  assert.equal(good.status, 303);
  assert.equal(good.headers['location'], '/docs');
  assert.match(String(good.headers['set-cookie']), /Max-Age=2592000/);
  const offsite = await post({ name: 'alice', password, next: '//evil.example/' });
  assert.equal(offsite.headers['location'], '/');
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
  const out = await client.call('POST', '/signout', {
    cookie: cookieOf(good),
    headers: sameOrigin,
  });
  assert.deepEqual([out.status, out.headers['location']], [303, '/signin']);
  clock.advance(600_000);
});

test('five wrong passwords throttle the address, but its existing sessions stay valid', async () => {
  await createUser('victor');
  const cookie = await cookieFor('victor');
  const { accounts } = cluster.modules;
  const from = (source: string) =>
    accounts.signin.signIn(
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

test('concurrent sign-ins with a wrong password are limited to five attempts', async () => {
  const wrong = { name: 'victor', password: 'not the password' };
  const responses = await Promise.all(Array.from({ length: 20 }, () => signIn(wrong)));
  const counts = [401, 429].map(
    (wanted) => responses.filter(({ status }) => status === wanted).length,
  );
  assert.deepEqual(counts, [5, 15]);
  clock.advance(600_000);
});

test('removing a user ends their sessions, links and keys at once', async () => {
  await createUser('mallory', 'admin');
  const cookie = await cookieFor('mallory');
  const call = (method: string, path: string, json?: unknown) =>
    client.call(method, path, { cookie, headers: sameOrigin, ...(json !== undefined && { json }) });
  const created = await call('POST', '/api/v1/keys', { name: 'theirs', role: 'admin' });
  const { key } = created.json.data as { key: string };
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

test('a disabled account is kept but cannot authenticate until it is enabled again', async () => {
  await createUser('erin', 'admin');
  const cookie = await cookieFor('erin');
  const asErin = (method: string, path: string, json?: unknown) =>
    client.call(method, path, { cookie, headers: sameOrigin, ...(json !== undefined && { json }) });
  const created = await asErin('POST', '/api/v1/keys', { name: 'of-erin', role: 'viewer' });
  const { key } = created.json.data as { key: string };
  const set = (disabled: boolean) =>
    local.call('POST', '/api/v1/users/erin/disabled', { json: { disabled } });
  const selfDisable = await asErin('POST', '/api/v1/users/erin/disabled', { disabled: true });
  assert.equal(selfDisable.status, 409, 'users cannot disable their own account');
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

test('changing your own password requires the current one and ends your other sessions', async () => {
  await createUser('carol');
  const here = await cookieFor('carol');
  const there = await cookieFor('carol');
  const change = (json: unknown, name = 'carol') =>
    client.call('POST', `/api/v1/users/${name}/password`, {
      cookie: here,
      headers: sameOrigin,
      json,
    });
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

test('users list and end only their own sessions, and admins list all sessions', async () => {
  await createUser('dave', 'viewer');
  const one = await cookieFor('dave');
  const two = await cookieFor('dave');
  const admin = await cluster.key('admin');
  const list = async (cookie: string) =>
    (await client.call('GET', '/api/v1/sessions', { cookie })).json.data as readonly SessionView[];
  const visible = await list(one);
  assert.deepEqual(
    visible.map(({ user }) => user),
    ['dave', 'dave'],
  );
  assert.equal(visible.filter(({ is_current }) => is_current).length, 1);
  const all = await client.call('GET', '/api/v1/sessions', { key: admin });
  assert.ok((all.json.data as readonly SessionView[]).length > 2);
  assert.ok(!all.text.includes(one.split('=')[1] ?? one));
  const others = (all.json.data as readonly SessionView[]).find(({ user }) => user !== 'dave');
  const end = (id: string) =>
    client.call('DELETE', `/api/v1/sessions/${id}`, { cookie: one, headers: sameOrigin });
  assert.equal((await end(others?.id ?? 'none')).status, 404);
  const other = visible.find(({ is_current }) => !is_current);
  assert.equal((await end(other?.id ?? '')).status, 200);
  assert.equal((await client.call('GET', '/api/v1/session', { cookie: two })).status, 401);
});

test('a key does not expose the sessions of the user who created it', async () => {
  await createUser('heidi', 'admin');
  const cookie = await cookieFor('heidi');
  const asHeidi = (path: string, json: unknown) =>
    client.call('POST', path, { cookie, headers: sameOrigin, json });
  const created = await asHeidi('/api/v1/keys', { name: 'for-a-guest', role: 'viewer' });
  const { key } = created.json.data as { key: string };
  const listed = async (call: object) =>
    (await client.call('GET', '/api/v1/sessions', call)).json.data as readonly SessionView[];
  assert.deepEqual(await listed({ key }), []);
  assert.equal((await client.call('POST', '/api/v1/signin-links', { key })).status, 403);
});

test('changes and failed sign-ins are audited, rate-limited and without passwords', async () => {
  const key = await cluster.key('admin');
  const tries = 90;
  for (let i = 0; i < tries; i++) {
    const caller = { principal: null, source: `198.51.100.${i}` };
    const wanted = { name: 'correct horse battery', password: 'x', remember: false };
    await assert.rejects(cluster.modules.accounts.signin.signIn(caller, wanted, null));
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
  // The entry names the user, not only the session ID.
  assert.match(text, /"action":"session\.end","subject":"dave"/);
  const failed = text.split('"an unknown user"').length - 1;
  assert.ok(failed >= 55 && failed <= 65, String(failed));
});
