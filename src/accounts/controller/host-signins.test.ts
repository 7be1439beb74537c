import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ManualClock } from '../../cluster/enrolment/testing/cluster.ts';
import { MusterError } from '../../lib/errors.ts';
import type { HostAccounts, HostVerdict } from '../ports.ts';
import { HostSignins } from './host-signins.ts';

/** A machine with the accounts alice (in sudo) and bob; every password is `right`. */
function machine() {
  const groups = new Map([
    ['alice', ['alice', 'sudo']],
    ['bob', ['bob']],
  ]);
  const closed = new Set<string>();
  const asked: string[] = [];
  const accounts: HostAccounts = {
    groupsOf: async (name) => groups.get(name),
    isClosed: async (name) => closed.has(name),
    verify: async (name, password, remoteHost): Promise<HostVerdict> => {
      asked.push(`${name} from ${remoteHost}`);
      return password === 'right' ? { kind: 'good' } : { kind: 'wrong' };
    },
  };
  const clock = new ManualClock();
  const taken = new Set<string>();
  const dependents = new Set<string>();
  const signins = new HostSignins({
    accounts,
    roles: { admin: ['@sudo'], operator: ['carol'], viewer: [] },
    node: () => 'nas',
    clock,
    isTaken: (name) => taken.has(name),
    dependents: () => dependents,
  });
  return { groups, closed, asked, accounts, clock, taken, dependents, signins };
}

/** Lets what was started by a timer come to its end. */
async function settled(): Promise<void> {
  await new Promise((resolve) => setImmediate(resolve));
}

test('an account that is listed signs in, and has its role from then on', async () => {
  const { signins, asked } = machine();
  assert.equal(signins.roleOf('alice@nas'), undefined);
  assert.deepEqual(await signins.verify('alice', 'right', '192.0.2.7'), {
    kind: 'good',
    user: 'alice@nas',
  });
  assert.equal(signins.roleOf('alice@nas'), 'admin');
  assert.equal(signins.roleOf('alice@other'), undefined);
  assert.equal(signins.roleOf('alice'), undefined);
  assert.deepEqual(asked, ['alice from 192.0.2.7']);
});

test('an account that is not listed is never tried, whatever password comes', async () => {
  const { signins, asked, clock } = machine();
  for (const name of ['bob', 'carol', 'nobody-known', '--help', 'alice@nas', 'ALICE']) {
    const refused = signins.verify(name, 'right', '192.0.2.7');
    clock.advance(3000);
    assert.deepEqual(await refused, { kind: 'refused', user: null, reason: null });
  }
  assert.deepEqual(asked, []);
});

test('refusals come after the same time, whether or not the account is listed', async () => {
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

test('who leaves the group loses the role within a minute, and gets it back with it', async () => {
  const { signins, clock, dependents, groups } = machine();
  await signins.start();
  await signins.verify('alice', 'right', '192.0.2.7');
  dependents.add('alice@nas');
  groups.set('alice', ['alice']);
  clock.advance(60_000);
  await settled();
  assert.equal(signins.roleOf('alice@nas'), undefined);
  groups.set('alice', ['alice', 'sudo']);
  clock.advance(60_000);
  await settled();
  assert.equal(signins.roleOf('alice@nas'), 'admin');
  signins.stop();
});

test('an account that is locked loses its role within a minute, until it is unlocked', async () => {
  const { signins, clock, dependents, closed } = machine();
  await signins.start();
  await signins.verify('alice', 'right', '192.0.2.7');
  dependents.add('alice@nas');
  closed.add('alice');
  clock.advance(60_000);
  await settled();
  assert.equal(signins.roleOf('alice@nas'), undefined);
  closed.clear();
  clock.advance(60_000);
  await settled();
  assert.equal(signins.roleOf('alice@nas'), 'admin');
  signins.stop();
});

test('sessions outlive a restart, for those who may still sign in', async () => {
  const { signins, dependents } = machine();
  for (const user of ['alice@nas', 'bob@nas', 'gone@nas', 'alice@other', 'alice']) {
    dependents.add(user);
  }
  await signins.start();
  assert.equal(signins.roleOf('alice@nas'), 'admin');
  for (const user of ['bob@nas', 'gone@nas', 'alice@other']) {
    assert.equal(signins.roleOf(user), undefined);
  }
  signins.stop();
});

test('a user of the cluster takes the name over from the account of the machine', async () => {
  const { signins, taken } = machine();
  await signins.verify('alice', 'right', '192.0.2.7');
  taken.add('alice');
  assert.equal(signins.roleOf('alice@nas'), undefined);
});

test('a machine that cannot check passwords is no wrong password', async () => {
  const { signins, accounts } = machine();
  accounts.verify = () => Promise.reject(new MusterError('UNAVAILABLE', 'no PAM'));
  await assert.rejects(signins.verify('alice', 'right', '192.0.2.7'), { code: 'UNAVAILABLE' });
});
