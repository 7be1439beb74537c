/** Tests the lifetime, storage and revocation of sessions and sign-in links. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { createSystemRandom } from '../../../lib/system/random.ts';
import { createMemoryStore } from '../../../platform/store/testing/memory-store.ts';
import { audit, ManualClock } from '../../membership/enrolment/testing.ts';
import {
  rememberedSessionMs,
  type Secret,
  Sessions,
  sessionMs,
  signinLinkLifetimeMs,
} from './sessions.ts';

const origin = { source: '192.0.2.7', agent: 'a browser' };
const auditOf = () => audit;
const alice = { user: 'alice' } as const;

async function setup() {
  const store = createMemoryStore();
  await store.open();
  const clock = new ManualClock();
  const open = async () => {
    const sessions = new Sessions({ store, clock, random: createSystemRandom() });
    await sessions.start();
    return sessions;
  };
  return { store, clock, open, sessions: await open() };
}

test('a sign-in link can be redeemed only once', async () => {
  const { sessions } = await setup();
  const link = await sessions.createLink({ user: 'owner' }, audit);
  const [first, second] = await Promise.all([
    sessions.redeem(link.secret, origin, auditOf),
    sessions.redeem(link.secret, origin, auditOf),
  ]);
  assert.ok(first);
  assert.equal(second, undefined);
  assert.deepEqual(sessions.find(first.secret)?.record, first.record);
  assert.equal(sessions.find(link.secret), undefined);
});

test('links last ten minutes, sessions eight hours', async () => {
  const { clock, sessions } = await setup();
  const late = await sessions.createLink({ user: 'owner' }, audit);
  const used = await sessions.createLink({ user: 'owner' }, audit);
  const session = await sessions.redeem(used.secret, origin, auditOf);
  assert.ok(session);
  clock.advance(signinLinkLifetimeMs);
  assert.equal(await sessions.redeem(late.secret, origin, auditOf), undefined);
  clock.advance(sessionMs - signinLinkLifetimeMs - 1);
  assert.ok(sessions.find(session.secret));
  clock.advance(1);
  assert.equal(sessions.find(session.secret), undefined);
});

test('sessions and unused links survive a restart, and secrets are not stored', async () => {
  const { store, sessions, open } = await setup();
  const used = await sessions.createLink({ user: 'owner' }, audit);
  const unused = await sessions.createLink({ user: 'owner' }, audit);
  const session = await sessions.redeem(used.secret, origin, auditOf);
  assert.ok(session);
  const again = await open();
  assert.ok(again.find(session.secret));
  assert.equal(await again.redeem(used.secret, origin, auditOf), undefined);
  assert.ok(await again.redeem(unused.secret, origin, auditOf));
  const stored = JSON.stringify([
    await store.documents('sessions'),
    await store.documents('signin_links'),
  ]);
  for (const { secret } of [used, unused, session]) assert.ok(!stored.includes(secret));
});

test('creating a link deletes expired links', async () => {
  const { store, clock, sessions } = await setup();
  await sessions.createLink({ user: 'owner' }, audit);
  clock.advance(signinLinkLifetimeMs);
  await sessions.createLink({ user: 'owner' }, audit);
  assert.equal((await store.documents('signin_links')).length, 1);
});

test('the oldest link is evicted at the limit', async () => {
  const { store, sessions } = await setup();
  const first = await sessions.createLink({ user: 'owner' }, audit);
  for (let i = 0; i < 256; i++) await sessions.createLink({ user: 'owner' }, audit);
  assert.equal((await store.documents('signin_links')).length, 256);
  assert.equal(await sessions.redeem(first.secret, origin, auditOf), undefined);
});

test('a remembered session outlives a normal session that started later', async () => {
  const { clock, sessions, store } = await setup();
  const long = await sessions.create(alice, rememberedSessionMs, origin, audit);
  const short = await sessions.create(alice, sessionMs, origin, audit);
  clock.advance(sessionMs);
  assert.equal(sessions.find(short.secret), undefined);
  assert.ok(sessions.find(long.secret));
  await sessions.create(alice, sessionMs, origin, audit);
  assert.equal((await store.documents('sessions')).length, 2);
  clock.advance(rememberedSessionMs);
  assert.deepEqual(sessions.list(), []);
});

test('a session is revoked by its public id, which is not its secret', async () => {
  const { sessions } = await setup();
  const session = await sessions.create(alice, sessionMs, origin, audit);
  const [listed] = sessions.list();
  assert.ok(listed);
  assert.ok(!session.secret.includes(listed.id));
  assert.equal(sessions.find(listed.id), undefined);
  assert.deepEqual(await sessions.end(listed.id, audit), session.record);
  assert.equal(await sessions.end(listed.id, audit), undefined);
  assert.equal(sessions.find(session.secret), undefined);
});

test('all sessions and links of an account are revoked, except the excluded session', async () => {
  const { sessions, store, open } = await setup();
  const all: Secret[] = [];
  for (let i = 0; i < 3; i++) all.push(await sessions.create(alice, sessionMs, origin, audit));
  const link = await sessions.createLink({ user: 'alice' }, audit);
  const bob = await sessions.create({ ...alice, user: 'bob' }, sessionMs, origin, audit);
  const keptId = sessions.find(all[1]?.secret ?? '')?.id;
  await audit.commit(store, [], sessions.revokeCreatedBy({ kind: 'user', id: 'alice' }, keptId));
  for (const instance of [sessions, await open()]) {
    const found = all.map(({ secret }) => instance.find(secret) !== undefined);
    assert.deepEqual(found, [false, true, false]);
    assert.ok(instance.find(bob.secret));
    assert.equal(await instance.redeem(link.secret, origin, auditOf), undefined);
  }
});

test('a long user agent is truncated', async () => {
  const { sessions } = await setup();
  const agent = 'x'.repeat(10_000);
  const { record } = await sessions.create(alice, sessionMs, { ...origin, agent }, audit);
  assert.equal(record.origin?.agent?.length, 200);
});
