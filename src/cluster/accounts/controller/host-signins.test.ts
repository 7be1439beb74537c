/** Tests sign-in with host accounts against a fake account database. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MusterError } from '../../../lib/errors.ts';
import { ManualClock } from '../../membership/enrolment/testing.ts';
import type { HostAccounts, HostAuthResult } from '../ports.ts';
import { HostSignins } from './host-signins.ts';

/** A host with the accounts alice (in the group sudo) and bob. Every password is `right`. */
function machine() {
  const groups = new Map([
    ['alice', ['alice', 'sudo']],
    ['bob', ['bob']],
  ]);
  const closed = new Set<string>();
  const attempts: string[] = [];
  const accounts: HostAccounts = {
    groupsOf: async (name) => groups.get(name),
    isLockedOrExpired: async (name) => closed.has(name),
    verify: async (name, password, remoteHost): Promise<HostAuthResult> => {
      attempts.push(`${name} from ${remoteHost}`);
      return password === 'right' ? { kind: 'good' } : { kind: 'wrong' };
    },
  };
  const clock = new ManualClock();
  const taken = new Set<string>();
  const dependents = new Set<string>();
  const signins = new HostSignins({
    accounts,
    roles: { admin: ['@sudo'], submitter: ['carol'], viewer: [] },
    clock,
    admit: async (name) => {
      if (taken.has(name)) throw new MusterError('CONFLICT', 'taken');
    },
    recordRole: async () => {},
    users: () => [...dependents],
  });
  return { groups, closed, attempts, accounts, clock, taken, dependents, signins };
}

/** Waits for the asynchronous work that a timer started. */
async function settled(): Promise<void> {
  await new Promise((resolve) => setImmediate(resolve));
}

test('a listed account can sign in and then has its role', async () => {
  const { signins, attempts } = machine();
  assert.equal(signins.roleOf('alice'), undefined);
  assert.deepEqual(await signins.verify('alice', 'right', '192.0.2.7'), {
    kind: 'good',
    user: 'alice',
  });
  assert.equal(signins.roleOf('alice'), 'admin');
  assert.deepEqual(attempts, ['alice from 192.0.2.7']);
});

test('the password of an unlisted account is never checked', async () => {
  const { signins, attempts, clock } = machine();
  for (const name of ['bob', 'carol', 'nobody-known', '--help', 'ALICE']) {
    const refused = signins.verify(name, 'right', '192.0.2.7');
    clock.advance(3000);
    assert.deepEqual(await refused, {
      kind: 'refused',
      user: null,
      cause: 'no user has this name, and no pam.* setting gives it a role',
    });
  }
  assert.deepEqual(attempts, []);
});

test('failures take the same time for listed and unlisted accounts', async () => {
  const { signins, clock } = machine();
  for (const name of ['alice', 'bob']) {
    let isRefused = false;
    const refused = signins.verify(name, 'wrong', '192.0.2.7').then(() => (isRefused = true));
    await settled();
    clock.advance(2999);
    await settled();
    assert.equal(isRefused, false);
    clock.advance(1);
    await refused;
  }
});

test('the role follows changes of group membership within a minute', async () => {
  const { signins, clock, dependents, groups } = machine();
  await signins.start();
  await signins.verify('alice', 'right', '192.0.2.7');
  dependents.add('alice');
  groups.set('alice', ['alice']);
  clock.advance(60_000);
  await settled();
  assert.equal(signins.roleOf('alice'), undefined);
  groups.set('alice', ['alice', 'sudo']);
  clock.advance(60_000);
  await settled();
  assert.equal(signins.roleOf('alice'), 'admin');
  signins.stop();
});

test('a locked account loses its role within a minute and regains it when unlocked', async () => {
  const { signins, clock, dependents, closed } = machine();
  await signins.start();
  await signins.verify('alice', 'right', '192.0.2.7');
  dependents.add('alice');
  closed.add('alice');
  clock.advance(60_000);
  await settled();
  assert.equal(signins.roleOf('alice'), undefined);
  closed.clear();
  clock.advance(60_000);
  await settled();
  assert.equal(signins.roleOf('alice'), 'admin');
  signins.stop();
});

test('roles are restored after a restart for accounts that can still sign in', async () => {
  const { signins, dependents } = machine();
  for (const user of ['alice', 'bob', 'gone']) {
    dependents.add(user);
  }
  await signins.start();
  assert.equal(signins.roleOf('alice'), 'admin');
  for (const user of ['bob', 'gone']) {
    assert.equal(signins.roleOf(user), undefined);
  }
  signins.stop();
});

test('an account gets no role if another user has its name', async () => {
  const { signins, taken } = machine();
  taken.add('alice');
  await assert.rejects(signins.verify('alice', 'right', '192.0.2.7'), { code: 'CONFLICT' });
  assert.equal(signins.roleOf('alice'), undefined);
});

test('a PAM outage is reported as UNAVAILABLE, not as an incorrect password', async () => {
  const { signins, accounts } = machine();
  accounts.verify = () => Promise.reject(new MusterError('UNAVAILABLE', 'no PAM'));
  await assert.rejects(signins.verify('alice', 'right', '192.0.2.7'), { code: 'UNAVAILABLE' });
});
