/** Tests the isolation levels that a node offers, and its warning about unsandboxed tasks. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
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
  assert.deepEqual(allowedLevels(onPhone, 'sandbox'), []);
});

test('warns when tasks run without a sandbox, unless the owner has set a minimum level', () => {
  const limitations = [
    { topic: 'sandbox', reason: 'bubblewrap is not installed; apt install bubblewrap' },
  ] as const;
  const machine = { driver: 'exec', limits: 'rlimit', limitations } as const;
  const exposed = { ...machine, ownUid: false, isolationLevels: ['none', 'limits'] } as const;
  const notice = exposureOf(exposed, null, false) ?? '';
  assert.match(notice, /read the keys .* \(bubblewrap is not installed.*only the work of admins/);
  assert.match(exposureOf(exposed, null, true) ?? '', /it runs no work/);
  assert.equal(exposureOf(exposed, 'none', true), null);
  assert.match(exposureOf({ ...exposed, ownUid: true }, null, false) ?? '', /files and network/);
  assert.equal(
    exposureOf({ ...exposed, isolationLevels: ['none', 'limits', 'sandbox'] }, null, false),
    null,
  );
});
