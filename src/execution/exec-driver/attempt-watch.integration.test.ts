/** Tests how often adopted attempts are checked. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { test } from 'node:test';
import { ManualClock } from '../../cluster/membership/enrolment/testing.ts';
import { nextTurn } from '../../lib/system/clock.ts';
import { Attempt, type AttemptFacts } from './attempt.ts';
import { AttemptWatch, adoptedPollMs } from './attempt-watch.ts';
import { DiskUsageMonitor } from './disk-usage.ts';

for (const exiting of ['runner', 'copier'] as const) {
  test(`an adopted attempt is checked every ten seconds, and at once after its ${exiting} exits`, async (t) => {
    const helpers = { runner: spawn('sleep', ['600']), copier: spawn('sleep', ['600']) };
    t.after(() => Object.values(helpers).forEach((it) => it.kill()));
    const record = {
      runner: { pid: helpers.runner.pid },
      pipes: `.exec/pipes-${helpers.copier.pid}-1/1-1`,
    };
    // The watch reads no other facts.
    const facts = { directory: '/nonexistent', record, startedMs: 0 } as AttemptFacts;
    const clock = new ManualClock();
    let checks = 0;
    const watch = new AttemptWatch({
      clock,
      bootId: '',
      attempts: new Map([['quiet', new Attempt(facts)]]),
      disk: new DiskUsageMonitor({ clock, du: undefined, exceeded() {} }),
      wakeHelpers() {},
      outputExceeded: async () => {},
      checkAdopted: async () => void checks++,
      failed: assert.ifError,
    });
    t.after(() => watch.stop());
    const poll = async () => {
      clock.advance(adoptedPollMs);
      await nextTurn();
    };
    watch.wakeForAdopted();
    for (let elapsedMs = 0; elapsedMs < 20_000; elapsedMs += adoptedPollMs) await poll();
    assert.equal(checks, 2);
    helpers[exiting].kill();
    await once(helpers[exiting], 'exit');
    await poll();
    assert.equal(checks, 3);
  });
}
