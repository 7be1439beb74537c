import assert from 'node:assert/strict';
import { test } from 'node:test';
import { newRecord, registration } from '../../testing/cluster.ts';
import { defaultTiming } from '../timing.ts';
import { ActiveTask } from './active-tasks.ts';
import { Shares } from './fair-share.ts';
import { FleetNode } from './fleet-node.ts';
import { Reservation } from './reservation.ts';

test('the end of a task for which a place was kept has others asked only if one was kept from it', () => {
  const node = new FleetNode({ id: 'n', name: 'n', draining: false }, 0, defaultTiming, false);
  node.register(registration({ cpus: 4 }), defaultTiming);
  node.online = true;
  const task = (id: string, cpus: number) =>
    new ActiveTask(newRecord(id, { resources: { cpus } }), true);
  const large = task('large', 4);
  const small = task('small', 1);
  const kept = new Reservation(() => undefined, new Shares());
  const late = { nowMs: 1e6, wallMs: 1e6 };
  const askOthers = (isTried: boolean) => {
    large.record.state = 'queued';
    kept.review();
    kept.missed(late, large, [node]);
    if (isTried) assert.ok(kept.isBarred(late, small, node));
    large.record.state = 'cancelled';
    return kept.isOver;
  };
  assert.deepEqual([askOthers(false), askOthers(true)], [false, true]);
});
