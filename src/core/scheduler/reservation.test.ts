/** Tests of releasing a node reservation. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { defaultTiming } from '../../domain/tasks/timing.ts';
import { ActiveTask } from './active-task.ts';
import { Reservation } from './reservation.ts';
import { SchedulerNode } from './scheduler-node.ts';
import { newRecord, registration } from './testing/cluster.ts';

test('releasing a reservation triggers a placement pass only if it blocked another task', () => {
  const node = new SchedulerNode({ id: 'n', name: 'n', draining: false }, 0, defaultTiming, false);
  node.register(registration({ cpus: 4 }), defaultTiming);
  node.online = true;
  const task = (id: string, cpus: number) =>
    new ActiveTask(newRecord(id, { resources: { cpus } }), true);
  const large = task('large', 4);
  const small = task('small', 1);
  const reservation = new Reservation(
    () => undefined,
    () => false,
    { aheadOf: () => [] },
  );
  const late = { nowMs: 1e6, wallMs: 1e6 };
  const needsAnotherPass = (isTried: boolean) => {
    large.record.state = 'queued';
    reservation.releaseIfObsolete();
    reservation.recordUnplaced(late, large, [node]);
    assert.equal(reservation.blockerOf(late.wallMs, small, node), large);
    if (isTried) reservation.recordBlocked();
    large.record.state = 'cancelled';
    return reservation.needsRelease;
  };
  assert.deepEqual([needsAnotherPass(false), needsAnotherPass(true)], [false, true]);
});
