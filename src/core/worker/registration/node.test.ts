/** Tests the isolation levels that a node offers, and its warning about unsandboxed tasks. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { DriverCapabilities } from '../../../execution/ports.ts';
import { loadConfig } from '../../../platform/config/model/config.ts';
import { allowedLevels } from '../model/isolation-settings.ts';
import { exposureOf } from './node.ts';

test('a node without separate uids offers only the sandbox, unless configured otherwise', () => {
  const asRoot = { ownUid: true, isolationLevels: ['none', 'limits', 'sandbox'] } as const;
  const asUser = { ownUid: false, isolationLevels: ['none', 'limits', 'sandbox'] } as const;
  const onPhone = { ownUid: false, isolationLevels: ['none', 'limits'] } as const;
  assert.deepEqual(allowedLevels(asRoot, null), ['none', 'limits', 'sandbox']);
  assert.deepEqual(allowedLevels(asUser, null), ['sandbox']);
  assert.deepEqual(allowedLevels(asUser, 'none'), ['none', 'limits', 'sandbox']);
  assert.deepEqual(allowedLevels(asUser, 'limits'), ['limits', 'sandbox']);
  assert.deepEqual(allowedLevels(onPhone, null), ['none', 'limits']);
  assert.deepEqual(allowedLevels({ ...onPhone, canConfine: true }, null), ['limits']);
  assert.deepEqual(allowedLevels(onPhone, 'sandbox'), []);
});

test('the owner of a node without confinement is warned, unless a minimum level is set', () => {
  const limitations = [{ topic: 'sandbox', reason: 'bubblewrap is not installed' }] as const;
  const machine = { driver: 'exec', limits: 'rlimit', limitations } as const;
  const exposed = { ...machine, ownUid: false, isolationLevels: ['none', 'limits'] } as const;
  const noticeOf = (changes: Partial<DriverCapabilities>, env = {}, isLent = false) =>
    exposureOf({ ...exposed, ...changes }, loadConfig({ flags: {}, env, file: null }), isLent) ??
    '';
  const consent = { MUSTER_WORKER_ALLOW_UNCONFINED: 'on' };
  assert.match(noticeOf({}), /runs no tasks .*not installed.*sudo muster setup.*allow_unconfined/);
  assert.match(noticeOf({}, consent), /read the keys .*only the work of admins/);
  assert.match(noticeOf({ ownUid: true }, consent), /files and network/);
  assert.match(noticeOf({ canConfine: true }, {}, true), /runs no work/);
  assert.equal(noticeOf({ canConfine: true }), '');
  assert.equal(noticeOf({}, { MUSTER_WORKER_ISOLATION_MIN: 'none' }, true), '');
  assert.equal(noticeOf({ isolationLevels: ['none', 'limits', 'sandbox'] }), '');
});
