/** Tests the mapping of host accounts and groups to roles. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { hostRole, mayHaveRole } from '../controller/host-signins.ts';

const roles = { admin: ['@sudo', 'carol'], submitter: ['alice', '@users'], viewer: ['@users'] };

test('an account gets its highest matching role, and an unlisted account gets none', () => {
  assert.equal(hostRole(roles, 'alice', ['alice', 'users']), 'submitter');
  assert.equal(hostRole(roles, 'alice', ['alice', 'sudo']), 'admin');
  assert.equal(hostRole(roles, 'carol', []), 'admin');
  assert.equal(hostRole(roles, 'mallory', ['mallory']), undefined);
});

test('account names and group names do not match each other', () => {
  assert.equal(hostRole(roles, 'sudo', ['alice']), undefined);
  assert.equal(hostRole(roles, 'mallory', ['carol', '@sudo']), undefined);
});

test('unlisted names need no lookup when the settings name no groups', () => {
  const named = { admin: ['carol'], submitter: [], viewer: [] };
  assert.equal(mayHaveRole(named, 'carol'), true);
  assert.equal(mayHaveRole(named, 'mallory'), false);
  assert.equal(mayHaveRole(roles, 'mallory'), true);
});
