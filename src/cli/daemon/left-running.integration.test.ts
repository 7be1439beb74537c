/** Tests the message about tasks that keep running after `muster down`. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { leftRunning } from './up-down.ts';

const message = (left: number, exclusive: number) =>
  leftRunning({ tasks_left_running: left, exclusive_tasks: exclusive }).join('; ');

test('stopping a node reports the tasks left running, and warns about exclusive ones', () => {
  assert.equal(message(0, 0), '');
  assert.match(message(1, 0), /^1 task keeps running; reattach with: .* up$/);
  assert.match(message(3, 2), /^3 tasks keep running.*; 2 exclusive tasks are .* within 30 s/);
  assert.match(
    message(1, 1),
    /; 1 exclusive task is stopped and rescheduled unless .* within 30 s \(Slurm jobs: .*\)$/,
  );
});
