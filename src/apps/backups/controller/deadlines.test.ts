/** Tests the deadline of a backup that has stopped services. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { untracked } from '../../volumes/controller/operations.ts';
import { whileProgressing } from './deadlines.ts';

/** Runs a backup of an hour, whose node reports every minute. */
function backUp(activityAt: (minute: number) => number) {
  let minute = 0;
  let timer: { readonly minute: number; readonly expire: () => void } | undefined;
  const after = (ms: number, expire: () => void) => {
    timer = { minute: minute + ms / 60_000, expire };
    return () => void (timer = undefined);
  };
  return whileProgressing({ after }, untracked(new AbortController().signal), async (tracker) => {
    while (minute < 60) {
      tracker.report({ bytes: 1024, activity: activityAt(minute) });
      minute += 1;
      if (timer?.minute === minute) timer.expire();
      tracker.signal.throwIfAborted();
    }
  });
}

test('a slow backup survives, and one whose reports stay the same fails', async () => {
  await backUp((minute) => Math.floor(minute / 4));
  await assert.rejects(
    backUp((minute) => Math.min(minute, 50)),
    /no progress for 5 minutes/,
  );
});
