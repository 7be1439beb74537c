import assert from 'node:assert/strict';
import { test } from 'node:test';
import { hostAccountOf, hostRole, hostUser, mayBeListed } from '../controller/host-signins.ts';
import { isUserName } from './roles.ts';

const roles = { admin: ['@sudo', 'carol'], operator: ['alice', '@users'], viewer: ['@users'] };

test('who is named twice has the higher role, who is not named has none', () => {
  assert.equal(hostRole(roles, 'alice', ['alice', 'users']), 'operator');
  assert.equal(hostRole(roles, 'alice', ['alice', 'sudo']), 'admin');
  assert.equal(hostRole(roles, 'carol', []), 'admin');
  assert.equal(hostRole(roles, 'mallory', ['mallory']), undefined);
});

test('an account is no group of the same name, and a group no account', () => {
  assert.equal(hostRole(roles, 'sudo', ['alice']), undefined);
  assert.equal(hostRole(roles, 'mallory', ['carol', '@sudo']), undefined);
});

test('without groups in the settings, unknown names need not be looked up', () => {
  const named = { admin: ['carol'], operator: [], viewer: [] };
  assert.equal(mayBeListed(named, 'carol'), true);
  assert.equal(mayBeListed(named, 'mallory'), false);
  assert.equal(mayBeListed(roles, 'mallory'), true);
});

test('an account of a machine is never the user of the cluster with its name', () => {
  const user = hostUser('alice', 'nas');
  assert.equal(user, 'alice@nas');
  assert.equal(isUserName(user), false);
  assert.equal(hostAccountOf(user, 'nas'), 'alice');
  assert.equal(hostAccountOf(user, 'other'), undefined);
  assert.equal(hostAccountOf('alice', 'nas'), undefined);
});
