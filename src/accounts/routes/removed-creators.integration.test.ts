import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { JoinCodeView } from '../../cluster/enrolment/api.ts';
import { decodeJoinCode } from '../../cluster/enrolment/model/join-code.ts';
import { joinByCode } from '../../cluster/enrolment/node.ts';
import { testApplicant } from '../../cluster/enrolment/testing/cluster.ts';
import { startCluster } from '../../daemon/testing/setup.ts';
import { MusterError } from '../../lib/errors.ts';
import type { Caller } from '../../platform/http/api/caller.ts';
import { askedBy } from '../../platform/http/api/handlers.ts';
import { TestClient } from '../../platform/http/testing/client.ts';
import { HttpsJoinClient } from '../../platform/link/controller-client.ts';
import { createMemoryStore } from '../../platform/store/testing/memory-store.ts';
import type { CreatedKeyView } from '../api/keys.ts';
import type { SigninLinkView } from '../api/sessions.ts';

/** Whoever had the rights of an admin once does not keep the cluster by what they made meanwhile. */

let isFull = false;
const diskFull = new MusterError('STORAGE_FULL', 'the disk is full');
const store = createMemoryStore({ commitFault: () => (isFull ? diskFull : undefined) });
const { cluster, client } = await startCluster({ store });
const local = new TestClient(`${cluster.home}/muster.sock`);
const own = { origin: `https://127.0.0.1:${cluster.door.port}` };
const password = 'correct horse battery';
let names = 0;

interface As {
  readonly key?: string;
  readonly cookie?: string;
}

async function make<View>(as: As, path: string, json: object): Promise<View> {
  const caller = as.key === undefined && as.cookie === undefined ? local : client;
  const answer = await caller.call('POST', path, { ...as, headers: own, json });
  assert.equal(answer.status, 201, answer.text);
  return answer.json.data;
}

const makeKey = (as: As) =>
  make<CreatedKeyView>(as, '/api/v1/keys', { name: `key${++names}`, role: 'admin' });

async function makeLink(as: As): Promise<string> {
  const { url } = await make<SigninLinkView>(as, '/api/v1/signin-links', { role: 'admin' });
  return url.slice(url.indexOf('/signin'));
}

/** The session that the link opens. */
async function follow(link: string): Promise<As> {
  const { headers, status, text } = await client.call('GET', link);
  assert.equal(status, 303, text);
  return { cookie: String(headers['set-cookie']).split(';')[0] ?? '' };
}

async function person(name: string): Promise<As> {
  await make({}, '/api/v1/users', { name, role: 'admin', password });
  const json = { name, password };
  const { headers } = await client.call('POST', '/api/v1/session', { json });
  return { cookie: String(headers['set-cookie']).split(';')[0] ?? '' };
}

/** Who shows what is not good too often is slowed down, and not told what it is. */
const isLetIn = async (as: As) => (await client.call('GET', '/api/v1/session', as)).status === 200;

async function joinWith({ code }: JoinCodeView): Promise<void> {
  const decoded = decodeJoinCode(code);
  assert.ok(decoded.ok);
  const door = new HttpsJoinClient(cluster.controller.https);
  await joinByCode(testApplicant(`n${++names}`), decoded.value, door);
}

const mallory = await person('mallory');

test('what a full disk refuses has not happened to anybody’s keys, sessions and links', async () => {
  const alice = await person('alice');
  const { key } = await makeKey(alice);
  const link = await makeLink(alice);
  isFull = true;
  assert.equal((await local.call('DELETE', '/api/v1/users/alice')).status, 507);
  assert.equal((await client.call('GET', link)).status, 507);
  isFull = false;
  for (const one of [alice, { key }, await follow(link)]) assert.ok(await isLetIn(one));
});

test('who loses their rights while the work waits changes nothing any more', async () => {
  let isAdmin = true;
  const caller: Caller = {
    principal: { kind: 'key', actor: 'key:x', keyId: 'x', role: 'admin', user: null },
    source: 'test',
    mayStill: () => isAdmin,
  };
  const { answers } = cluster.operations;
  // The password is hashed first, and others may join or leave.
  const changes = [
    answers.ask('POST /users', { name: 'evil', role: 'admin', password }, askedBy(caller)),
    answers.ask('POST /join/codes', {}, askedBy(caller)),
  ];
  isAdmin = false;
  for (const change of await Promise.allSettled(changes)) {
    assert.equal(change.status === 'rejected' && change.reason.code, 'UNAUTHENTICATED');
  }
  assert.doesNotMatch((await local.call('GET', '/api/v1/users')).text, /evil/);
});

test('nobody ends their own rights by removing the key that they come from', async () => {
  const first = await makeKey({});
  const second = await makeKey({ key: first.key });
  const answer = await client.call('DELETE', `/api/v1/keys/${first.id}`, { key: second.key });
  assert.equal(answer.status, 409, answer.text);
  assert.equal(
    (await client.call('DELETE', `/api/v1/keys/${first.id}`, { key: first.key })).status,
    200,
  );
  assert.ok(!(await isLetIn({ key: second.key })));
});

test('what people at a machine have made ends when it is removed', async () => {
  const member = await cluster.join('nas', 'admin');
  const there = new TestClient(cluster.door, member.credentials);
  const headers = { 'x-muster-forwarded-for': 'local', 'x-muster-local': 'admin' };
  const post = async (path: string, json: object) => {
    const answer = await there.call('POST', path, { headers, json });
    assert.equal(answer.status, 201, answer.text);
    return answer.json.data;
  };
  const made: CreatedKeyView = await post('/api/v1/keys', { name: 'there', role: 'admin' });
  const code: JoinCodeView = await post('/api/v1/join/codes', {});
  assert.ok(await isLetIn({ key: made.key }));
  assert.equal((await local.call('DELETE', '/api/v1/nodes/nas')).status, 200);
  assert.ok(!(await isLetIn({ key: made.key })));
  await assert.rejects(joinWith(code), { code: 'UNAUTHENTICATED' });
  await there.close();
});

/** Keys, sessions, links and codes, also such that were made with those. */
async function makeAll(as: As) {
  const second = await makeKey(as);
  const third = await makeKey({ key: second.key });
  const session = await follow(await makeLink({ key: second.key }));
  const fourth = await makeKey(session);
  await joinWith(await make<JoinCodeView>(as, '/api/v1/join/codes', {}));
  return {
    callers: [as, { key: second.key }, { key: third.key }, session, { key: fourth.key }],
    keyIds: [second, third, fourth].map(({ id }) => id),
    link: await makeLink(as),
    codes: [
      await make<JoinCodeView>(as, '/api/v1/join/codes', {}),
      await make<JoinCodeView>({ key: third.key }, '/api/v1/join/codes', {}),
    ],
  };
}

test('what a key or a user has made ends with their removal, at second hand too', async () => {
  const first = await makeKey({});
  // All of it before anything is refused: then nobody signs in from here for a while.
  const made = [
    { ...(await makeAll(mallory)), path: '/api/v1/users/mallory' },
    { ...(await makeAll({ key: first.key })), path: `/api/v1/keys/${first.id}` },
  ];
  for (const { callers } of made) for (const one of callers) assert.ok(await isLetIn(one));
  for (const { callers, keyIds, link, codes, path } of made) {
    assert.equal((await local.call('DELETE', path)).status, 200);
    for (const one of callers) assert.ok(!(await isLetIn(one)));
    assert.notEqual((await client.call('GET', link)).status, 303);
    for (const code of codes) await assert.rejects(joinWith(code));
    const { text } = await local.call('GET', '/api/v1/keys');
    for (const id of keyIds) assert.ok(!text.includes(id));
  }
});
