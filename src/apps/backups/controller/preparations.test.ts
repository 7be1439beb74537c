/** Tests computations that outlast a request. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { ManualClock } from '../../../cluster/membership/enrolment/testing.ts';
import { preparationHoldMs } from '../../../domain/changes/preparing.ts';
import { Preparations } from './preparations.ts';

/** Completes a computation after its first request has timed out. */
async function afterSlowRequest() {
  const clock = new ManualClock();
  const preparations = new Preparations<string>(clock);
  const slow = Promise.withResolvers<string>();
  const first = preparations.resultOf('ann', 'measuring', () => slow.promise);
  clock.advance(preparationHoldMs);
  await assert.rejects(first, { reason: { code: 'preparing' }, details: 'measuring' });
  slow.resolve('slow');
  await nextTurn();
  return { clock, request: (key: string) => preparations.resultOf(key, '', async () => 'new') };
}

test('only the repeated request gets the result of a slow computation, and only once', async () => {
  const { request } = await afterSlowRequest();
  assert.equal(await request('bob'), 'new');
  assert.equal(await request('ann'), 'slow');
  assert.equal(await request('ann'), 'new');
});

test('a result that no client collects is dropped', async () => {
  const { clock, request } = await afterSlowRequest();
  clock.advance(preparationHoldMs);
  assert.equal(await request('ann'), 'new');
});
