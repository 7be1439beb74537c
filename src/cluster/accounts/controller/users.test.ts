/** Tests the storage and validation of user accounts. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { StoredPassword } from '../../../domain/roles.ts';
import { consentTo } from '../../../platform/removals/testing.ts';
import { createMemoryStore } from '../../../platform/store/testing/memory-store.ts';
import { audit, ManualClock } from '../../membership/enrolment/testing.ts';
import type { Passwords } from '../ports.ts';
import { Users } from './users.ts';

/** A fast fake. ScryptPasswords has its own tests. */
const passwords: Passwords = {
  hashPassword: async (password) => ({ n: 1, r: 1, p: 1, salt: '', hash: password }),
  verifyPassword: async (password, stored: StoredPassword | undefined) => stored?.hash === password,
};
const password = 'a long password';
const alice = { name: 'alice', role: 'submitter', password } as const;

async function setup() {
  const store = createMemoryStore();
  await store.open();
  const clock = new ManualClock();
  const open = async () => {
    const users = new Users({ store, clock, passwords });
    await users.start();
    return users;
  };
  return { store, clock, open, users: await open() };
}

test('an account survives a restart until it is removed', async () => {
  const { users, open } = await setup();
  await users.create(alice, audit);
  const again = await open();
  assert.equal((await again.verify('alice', password))?.role, 'submitter');
  assert.equal(await again.verify('alice', `${password}x`), undefined);
  assert.equal(await again.verify('nobody', password), undefined);
  await again.remove('alice', await consentTo('user', 'alice'), audit);
  assert.equal(await again.verify('alice', password), undefined);
  assert.deepEqual((await open()).list(), []);
});

test('user names are unique, also when accounts are created concurrently', async () => {
  const { users } = await setup();
  const created = await Promise.allSettled([
    users.create(alice, audit),
    users.create(alice, audit),
  ]);
  assert.deepEqual(created.map(({ status }) => status).toSorted(), ['fulfilled', 'rejected']);
  await assert.rejects(users.create(alice, audit), { code: 'CONFLICT' });
});

test('a new password replaces the old one immediately', async () => {
  const { users, clock } = await setup();
  const created = await users.create(alice, audit);
  clock.advance(5);
  const changed = await users.setPassword('alice', 'another password', audit);
  assert.equal(changed.passwordChangedAt, created.createdAt + 5);
  assert.equal(await users.verify('alice', password), undefined);
  assert.ok(await users.verify('alice', 'another password'));
});

test('invalid names and passwords are rejected', async () => {
  const { users } = await setup();
  for (const name of ['', 'Alice', 'a b', '../x', 'a:b', 'x'.repeat(33), '1st', 'a\n']) {
    await assert.rejects(
      users.create({ ...alice, name }, audit),
      { code: 'INVALID_ARGUMENT' },
      name,
    );
  }
  for (const bad of ['short', 'x'.repeat(257), 'alice-alice1'.slice(0, 9), 'aliceadmin']) {
    const newUser = { ...alice, name: 'aliceadmin', password: bad };
    await assert.rejects(users.create(newUser, audit), { code: 'INVALID_ARGUMENT' }, bad);
  }
});

test('a change is rolled back if its commit fails', async () => {
  const { store, users } = await setup();
  await users.create(alice, audit);
  await store.close();
  await assert.rejects(users.create({ ...alice, name: 'bob' }, audit));
  await assert.rejects(users.change('alice', { role: 'admin' }, audit));
  await assert.rejects(users.remove('alice', await consentTo('user', 'alice'), audit));
  assert.deepEqual(
    users.list().map(({ name, role }) => [name, role]),
    [['alice', 'submitter']],
  );
});
