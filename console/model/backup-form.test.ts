/** Tests the requests of the backup and restore dialogs. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { backupFormOf, backupSettingsOf, secretChoices } from './backup-form.ts';

test('saved settings survive the form, and only an edited retention is sent', () => {
  const kept = {
    schedule: '@daily',
    pre_command: 'dump',
    service: 'db',
    stop: true,
    exclude: ['a', 'b,c'],
    include: [],
    live: ['./photos'],
    max_pause_ms: 1500,
  };
  const saved = { ...kept, keep_last: 365 };
  const form = { ...backupFormOf(saved), keep_daily: '0' };
  assert.deepEqual(backupSettingsOf(form, saved), { ...kept, keep_daily: 0 });
  assert.equal(backupSettingsOf({ ...form, max_pause_ms: '' }, saved).max_pause_ms, 5000);
});

test('a password is reused only if it is the user’s own and in use, and none is overwritten', () => {
  const secrets = [
    { name: 'P', owner: 'user:ben', used_by: ['wiki'] },
    { name: 'P_2', owner: 'user:ann', used_by: [] },
  ];
  assert.deepEqual(secretChoices('P', secrets, 'user:ann'), {
    saved: ['P_2'],
    preferred: undefined,
    freeName: 'P_3',
  });
  assert.equal(secretChoices('P', secrets, 'user:ben').preferred, 'P');
});
