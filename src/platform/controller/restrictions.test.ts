/** Tests the list of what an upgrade has restricted. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Log } from '../../lib/ports/log.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import { createMemoryStore } from '../store/testing/memory-store.ts';
import { recentRestrictions, recordRestrictions } from './restrictions.ts';

test('restrictions are logged once, and listed for 30 days', async () => {
  const store = createMemoryStore();
  await store.open();
  let wallMs = 0;
  const warnings: unknown[] = [];
  // The code under test only logs warnings.
  const log = { warn: (_: string, fields: unknown) => void warnings.push(fields) } as Log;
  const context = { store, log, clock: { ...createSystemClock(), wallNow: () => wallMs } };
  const restriction = { summary: 'a key lost access', suggestion: 'grant it' };
  await recordRestrictions(context, 'change', () => [restriction]);
  await recordRestrictions(context, 'change', () => [restriction, restriction]);
  assert.deepEqual(warnings, [{ restriction: 'a key lost access', suggestion: 'grant it' }]);
  assert.deepEqual(await recentRestrictions(context), [restriction]);
  wallMs = 30 * 24 * 3600_000;
  assert.deepEqual(await recentRestrictions(context), []);
});
