/**
 * Tests that removing a user, key or node also revokes the credentials that it created, so that a
 * former admin cannot keep access to the cluster.
 */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startCluster } from '../../../daemon/testing/setup.ts';
import { decodeJoinCode } from '../../../domain/cluster/join-code-text.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { Caller } from '../../../platform/http/api/caller.ts';
import { contextForCaller } from '../../../platform/http/api/handlers.ts';
import { TestClient } from '../../../platform/http/testing/client.ts';
import { HttpsJoinClient } from '../../../platform/link/controller-client.ts';
import { createMemoryStore } from '../../../platform/store/testing/memory-store.ts';
import type { JoinCodeView } from '../../membership/enrolment/api.ts';
import { joinByCode } from '../../membership/enrolment/node.ts';
import { testApplicant } from '../../membership/enrolment/testing.ts';
import type { CreatedKeyView } from '../api/keys.ts';
import type { LoginView } from '../api/logins.ts';
import type { SigninLinkView } from '../api/sessions.ts';

let isFull = false;
const diskFull = new MusterError('STORAGE_FULL', 'the disk is full');
const store = createMemoryStore({ commitFault: () => (isFull ? diskFull : undefined) });
const { cluster, client } = await startCluster({ store });
const local = new TestClient(`${cluster.home}/muster.sock`);
const sameOrigin = { origin: `https://127.0.0.1:${cluster.apiServer.port}` };
const password = 'correct horse battery';
let names = 0;

interface Auth {
  readonly key?: string;
  readonly cookie?: string;
}

async function make<View>(auth: Auth, path: string, json: object): Promise<View> {
  const caller = auth.key === undefined && auth.cookie === undefined ? local : client;
  const response = await caller.call('POST', path, { ...auth, headers: sameOrigin, json });
  assert.equal(response.status, 201, response.text);
  return response.json.data;
}

const makeKey = (auth: Auth) =>
  make<CreatedKeyView>(auth, '/api/v1/keys', { name: `key${++names}`, role: 'admin' });

const makeLogin = (auth: Auth) => make<LoginView>(auth, '/api/v1/logins', { user: 'owner' });

async function makeLink(auth: Auth): Promise<string> {
  const { url } = await make<SigninLinkView>(auth, '/api/v1/signin-links', {});
  return url.slice(url.indexOf('/signin'));
}

/** Opens a sign-in link and returns the new session. */
async function follow(link: string): Promise<Auth> {
  const { headers, status, text } = await client.call('GET', link);
  assert.equal(status, 303, text);
  return { cookie: String(headers['set-cookie']).split(';')[0] ?? '' };
}

async function createSignedInAdmin(name: string): Promise<Auth> {
  await make({}, '/api/v1/users', { name, role: 'admin', password });
  const json = { name, password };
  const { headers } = await client.call('POST', '/api/v1/session', { json });
  return { cookie: String(headers['set-cookie']).split(';')[0] ?? '' };
}

/**
 * Checks for status 200, because repeated invalid credentials are throttled and stop returning 401.
 */
const isAccepted = async (auth: Auth) =>
  (await client.call('GET', '/api/v1/session', auth)).status === 200;

async function joinWith({ code }: JoinCodeView): Promise<void> {
  const decoded = decodeJoinCode(code);
  assert.ok(decoded.ok);
  const joinClient = new HttpsJoinClient(cluster.controller.https);
  await joinByCode(testApplicant(`n${++names}`), decoded.value, joinClient);
}

test('a password that a stolen login set ends with that login, and an invited user’s does not', async () => {
  const { nodeId } = await cluster.join('laptop');
  const stolen = { key: await cluster.login('robbed', 'admin', nodeId) };
  const logins = {
    robbed: (await make<LoginView>(stolen, '/api/v1/logins', { user: 'robbed' })).key,
    invited: await cluster.login('invited', 'submitter', nodeId),
  };
  await local.call('POST', '/api/v1/users/robbed/role', { json: { role: 'submitter' } });
  const { users, sessions } = cluster.modules.accounts;
  for (const [name, key] of Object.entries(logins)) {
    await client.call('POST', `/api/v1/users/${name}/password`, { key, json: { password } });
    await client.call('POST', '/api/v1/session', { json: { name, password } });
  }
  const accessOf = (name: string) => [
    users.get(name).password !== undefined,
    sessions.list().some(({ record }) => record.user === name),
  ];
  assert.deepEqual(accessOf('robbed'), [true, true]);
  await local.call('DELETE', '/api/v1/nodes/laptop');
  assert.deepEqual(accessOf('robbed'), [false, false]);
  assert.deepEqual(accessOf('invited'), [true, true]);
});

const mallory = await createSignedInAdmin('mallory');

test('an operation that fails on a full disk leaves keys, sessions and links unchanged', async () => {
  const alice = await createSignedInAdmin('alice');
  const { key } = await makeKey(alice);
  const link = await makeLink(alice);
  isFull = true;
  assert.equal((await local.call('DELETE', '/api/v1/users/alice')).status, 507);
  assert.equal((await client.call('GET', link)).status, 507);
  isFull = false;
  for (const one of [alice, { key }, await follow(link)]) assert.ok(await isAccepted(one));
});

test('a pending operation fails if the caller loses its role in the meantime', async () => {
  let isAdmin = true;
  const caller: Caller = {
    principal: {
      kind: 'key',
      id: 'key:x/0',
      actor: 'key:x',
      keyId: 'x',
      role: 'admin',
      user: null,
    },
    source: 'test',
    isStillAuthorised: () => isAdmin,
  };
  const { endpoints: answers } = cluster;
  // Both operations wait before they commit: one hashes the password, one queues behind joins and
  // leaves.
  const changes = [
    answers.invoke(
      'POST /users',
      { name: 'evil', role: 'admin', password },
      contextForCaller(caller),
    ),
    answers.invoke('POST /join/codes', {}, contextForCaller(caller)),
  ];
  isAdmin = false;
  for (const change of await Promise.allSettled(changes)) {
    assert.equal(change.status === 'rejected' && change.reason.code, 'UNAUTHENTICATED');
  }
  assert.doesNotMatch((await local.call('GET', '/api/v1/users')).text, /evil/);
});

test('a key cannot remove the key that created it, but can remove itself', async () => {
  const first = await makeKey({});
  const second = await makeKey({ key: first.key });
  const response = await client.call('DELETE', `/api/v1/keys/${first.id}`, { key: second.key });
  assert.equal(response.status, 409, response.text);
  assert.equal(
    (await client.call('DELETE', `/api/v1/keys/${first.id}`, { key: first.key })).status,
    200,
  );
  assert.ok(!(await isAccepted({ key: second.key })));
});

test('removing a node revokes its logins and the credentials that they created', async () => {
  const login = { key: await cluster.login('owner', 'admin', (await cluster.join('nas')).nodeId) };
  assert.match((await local.call('GET', '/api/v1/nodes')).text, /"admin_logins":\["owner"\]/);
  const created = await makeKey(login);
  const code = await make<JoinCodeView>(login, '/api/v1/join/codes', {});
  const device = await makeLogin(login);
  const laundered = await makeLogin({ key: device.key });
  await client.call('DELETE', '/api/v1/login', { key: device.key });
  assert.ok(await isAccepted({ key: laundered.key }));
  assert.ok((await local.call('GET', '/api/v1/nodes/nas')).text.includes(`"${created.name}"`));
  assert.ok(await isAccepted({ key: created.key }));
  assert.equal((await local.call('DELETE', '/api/v1/nodes/nas')).status, 200);
  assert.ok(!(await isAccepted({ key: created.key })));
  await assert.rejects(joinWith(code), { code: 'UNAUTHENTICATED' });
  for (const { key } of [login, laundered]) assert.ok(!cluster.modules.accounts.keys.find(key));
});

/** Creates keys, sessions, links and join codes, both directly and through the new credentials. */
async function makeAll(auth: Auth) {
  const second = await makeLogin(auth);
  const third = await makeKey({ key: second.key });
  const session = await follow(await makeLink({ key: second.key }));
  const fourth = await makeKey(session);
  await joinWith(await make<JoinCodeView>(auth, '/api/v1/join/codes', {}));
  return {
    callers: [auth, { key: second.key }, { key: third.key }, session, { key: fourth.key }],
    keyIds: [second, third, fourth].map(({ id }) => id),
    link: await makeLink(auth),
    codes: [
      await make<JoinCodeView>(auth, '/api/v1/join/codes', {}),
      await make<JoinCodeView>({ key: third.key }, '/api/v1/join/codes', {}),
    ],
  };
}

test('removing a key or user revokes the credentials that it created, transitively', async () => {
  const first = await makeLogin({});
  // Create everything first: once credentials have been rejected, this address is throttled.
  const created = [
    { ...(await makeAll(mallory)), path: '/api/v1/users/mallory' },
    { ...(await makeAll({ key: first.key })), path: `/api/v1/keys/${first.id}` },
  ];
  for (const { callers } of created) for (const one of callers) assert.ok(await isAccepted(one));
  for (const { callers, keyIds, link, codes, path } of created) {
    assert.equal((await local.call('DELETE', path)).status, 200);
    for (const one of callers) assert.ok(!(await isAccepted(one)));
    assert.notEqual((await client.call('GET', link)).status, 303);
    for (const code of codes) await assert.rejects(joinWith(code));
    const { text } = await local.call('GET', '/api/v1/keys');
    for (const id of keyIds) assert.ok(!text.includes(id));
  }
});
