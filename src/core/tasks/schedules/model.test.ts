/** Tests of schedule due times, missed runs and overlap policies. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { admitted } from '../../../domain/testing.ts';
import {
  dueRun,
  neverRun,
  nextRun,
  problemOf,
  type ScheduleProgress,
  type ScheduleRecord,
  withRunState,
} from './model.ts';

const berlin = { cron: '30 2 * * *', zone: 'Europe/Berlin' };

function daily(changes: Partial<ScheduleRecord> = {}): ScheduleRecord {
  return {
    id: 's1',
    owner: 'local',
    ownerId: 'local/0',
    createdAt: 0,
    spec: admitted({ command: ['true'] }),
    ...berlin,
    overlap: 'skip',
    missed: 'run',
    isPaused: false,
    ...changes,
  };
}

/** Returns the next `count` run times after `from`, in UTC. */
function runsFrom(schedule: Pick<ScheduleRecord, 'cron' | 'zone'>, from: string, count: number) {
  let at = Date.parse(from);
  return Array.from({ length: count }, () => {
    at = nextRun(schedule, at) ?? Number.NaN;
    return new Date(at).toISOString().slice(5, 16);
  });
}

test('a daylight saving change neither skips nor repeats daily and hourly runs', () => {
  const spring = ['03-28T01:30', '03-29T01:00', '03-30T00:30'];
  assert.deepEqual(runsFrom(berlin, '2026-03-27T12:00Z', 3), spring);
  const autumn = ['10-24T00:30', '10-25T00:30', '10-26T01:30'];
  assert.deepEqual(runsFrom(berlin, '2026-10-23T12:00Z', 3), autumn);
  const hourly = { cron: '0 * * * *', zone: 'Europe/Berlin' };
  const hours = ['10-25T00:00', '10-25T01:00', '10-25T02:00'];
  assert.deepEqual(runsFrom(hourly, '2026-10-24T23:30Z', 3), hours);
});

test('invalid expressions and time zones are rejected, and an impossible date returns null', () => {
  const details =
    (cron: string, zone = 'UTC') =>
    () =>
      nextRun({ cron, zone }, 0);
  for (const wrong of ['', 'x', '* * * *', '* * * * * *', '61 * * * *', '1h']) {
    assert.throws(details(wrong), { message: 'invalid cron expression' }, wrong);
  }
  assert.throws(details('@daily', 'Mars/Base'), { message: 'unknown time zone' });
  assert.equal(nextRun({ cron: '0 0 31 2 *', zone: 'UTC' }, 0), null);
});

test('missed runs cause one catch-up run or none, depending on the policy', () => {
  const now = Date.parse('2026-06-10T12:00Z');
  const progress = { ...neverRun, nextAt: Date.parse('2026-06-01T00:30Z') };
  const late = dueRun(daily(), progress, now, false);
  assert.deepEqual([late.isStarted, late.progress.runs], [true, 1]);
  assert.equal(late.progress.nextAt, Date.parse('2026-06-11T00:30Z'));
  const skipped = dueRun(daily({ missed: 'skip' }), progress, now, false);
  assert.deepEqual([skipped.isStarted, skipped.progress.skipped], [false, 1]);
  assert.equal(
    dueRun(daily({ missed: 'skip' }), progress, progress.nextAt + 900, false).isStarted,
    true,
  );
});

test('the due time is corrected after the clock was ahead', () => {
  const now = Date.parse('2026-06-10T12:00Z');
  const ahead = dueRun(daily(), { ...neverRun, nextAt: now }, now + 100 * 24 * 3_600_000, false);
  assert.equal(ahead.isStarted, true);
  const right = dueRun(daily(), ahead.progress, now, false);
  assert.deepEqual(
    [right.isStarted, right.progress.nextAt],
    [false, Date.parse('2026-06-11T00:30Z')],
  );
  // The hour from 02:00 to 03:00 repeats, but the 02:30 run must not.
  const ran = { ...neverRun, nextAt: Date.parse('2026-10-26T01:30Z') };
  assert.equal(dueRun(daily(), ran, Date.parse('2026-10-25T01:10Z'), false).progress, ran);
});

test('an overlapping run is skipped, allowed or replaces the active one', () => {
  const progress = { ...neverRun, nextAt: 1000 };
  const due = (overlap: ScheduleRecord['overlap']) => {
    const { isStarted, isReplacing } = dueRun(daily({ overlap }), progress, 1000, true);
    return [isStarted, isReplacing];
  };
  assert.deepEqual(
    [due('skip'), due('allow'), due('replace')],
    [
      [false, false],
      [true, false],
      [true, true],
    ],
  );
});

test('pausing a schedule clears its due time', () => {
  const paused = dueRun(daily({ isPaused: true }), { ...neverRun, nextAt: 1000 }, 2000, false);
  assert.equal(paused.progress.nextAt, null);
  const again = dueRun(daily(), paused.progress, 2000, false);
  assert.deepEqual([again.isStarted, again.progress.nextAt !== null], [false, true]);
});

const hourMs = 3_600_000;
const becomeDue = (progress: ScheduleProgress, hour: number, isRunning = false) =>
  dueRun(daily(), { ...progress, nextAt: hour * hourMs }, hour * hourMs, isRunning).progress;
const problemAt = (progress: ScheduleProgress, hour: number) =>
  problemOf(daily(), progress, hour * hourMs) ?? 'none';

test('a failed run is a problem until a later one succeeds, unless the schedule is paused', () => {
  const failed = withRunState(becomeDue(neverRun, 0), 1, 't1', 'timeout');
  assert.match(problemAt(failed, 0), /muster logs t1/);
  assert.equal(problemOf(daily({ isPaused: true }), failed, 0), null);
  const again = withRunState(becomeDue(failed, 24), 2, 't2', 'running');
  assert.match(problemAt(again, 24), /muster logs t1/);
  assert.equal(problemAt(withRunState(again, 2, 't2', 'completed'), 47), 'none');
});

test('a run that stays queued or never ends is a problem, but one that takes long is not', () => {
  const queued = withRunState(becomeDue(neverRun, 0), 1, 't1', 'queued');
  assert.equal(problemAt(queued, 5), 'none');
  assert.match(problemAt(queued, 7), /has been due since 1970.*muster why t1/);
  const running = withRunState(queued, 1, 't1', 'running');
  assert.equal(problemAt(running, 23), 'none');
  assert.match(problemAt(becomeDue(running, 24, true), 24), /muster why t1/);
});

test('a lasting failure of a batch counts as worse only if more fails', () => {
  let progress = neverRun;
  const hasWorsened = (failed?: number) => {
    const run = progress.runs + 1;
    const totals = { items: 9, up_to_date: 0, completed: 0, cpu_ms: 0 };
    const batch = failed === undefined ? undefined : { ...totals, failed };
    const state = failed === 0 ? 'completed' : 'failed';
    progress = withRunState({ ...progress, runs: run }, run, `t${run}`, state, batch);
    return progress.hasWorsened === true;
  };
  assert.deepEqual([1, 1, 2, 2, undefined, undefined, 0, 3].map(hasWorsened), [
    ...[false, false, true, false],
    ...[true, false, false, false],
  ]);
});
