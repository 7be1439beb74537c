import assert from 'node:assert/strict';
import { test } from 'node:test';
import { leftRunning } from './up-down.ts';

const told = (left: number, exclusive: number) =>
  leftRunning({ tasks_left_running: left, exclusive_tasks: exclusive }).join('; ');

test('who stops a node is told what becomes of its tasks, and which of them cannot wait', () => {
  assert.equal(told(0, 0), '');
  assert.match(told(1, 0), /^1 task keeps running, to be taken up again by: .* up$/);
  assert.match(told(3, 2), /^3 tasks keep running.*; 2 of them exclusive: .* after 30 s/);
  assert.match(told(1, 1), /; exclusive: without that, ended after 30 s and started anew$/);
});
