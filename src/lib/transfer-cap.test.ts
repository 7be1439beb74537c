/** Tests the pacing of concurrent transfers. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { ManualClock } from '../cluster/membership/enrolment/testing.ts';
import { TransferCap } from './transfer-cap.ts';

test('transfers share the cap, and a small one does not wait for a large one', async () => {
  const clock = new ManualClock();
  const cap = new TransferCap(100_000, clock);
  const startMs = clock.now();
  const endsMs: number[] = [];
  for (const bytes of [300_000, 10_000])
    void cap.pace(bytes).then(() => endsMs.push(clock.now() - startMs));
  while (endsMs.length < 2) {
    await setImmediate();
    clock.advance(10);
  }
  const [smallMs = 0, largeMs = 0] = endsMs;
  assert.ok(smallMs < 300, `${smallMs} ms`);
  assert.ok(largeMs >= 3000 && largeMs < 3100, `${largeMs} ms`);
});
