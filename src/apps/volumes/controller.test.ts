/** Tests that the scheduler's locations of volumes follow the stored records when a commit fails. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { demandOf } from '../../core/scheduler/placement/demand.ts';
import { newRecord } from '../../core/scheduler/testing/cluster.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import { createMemoryStore } from '../../platform/store/testing/memory-store.ts';
import { Volumes } from './controller.ts';

/** Places a task with the new volume `data` on node `a`, as the queue does. */
function placeTask() {
  const volumes = new Volumes(createMemoryStore(), createSystemClock(), String, () => undefined);
  const record = newRecord('t', { volumes: { data: '/data' } });
  const task = { ...record, state: 'assigned', nodeId: 'a' } as const;
  volumes.locations.hold(task.id, demandOf(task.spec), task.nodeId);
  return {
    /** Returns the function that the queue calls if the commit fails. */
    startCommit() {
      const undo = volumes.stepsForPlacedTasks([task]).map((step) => step.apply());
      return () => {
        for (const rollBack of undo) rollBack();
      };
    },
    release: () => volumes.locations.release(task.id, ['data']),
    isTiedToNode: () => volumes.locations.findOnOtherNode('b', ['data']) !== undefined,
  };
}

test('a submission that could not be stored does not tie its new volume to a node', () => {
  const { startCommit, release, isTiedToNode } = placeTask();
  const rollBack = startCommit();
  release();
  rollBack();
  assert.equal(isTiedToNode(), false);
});

test('a volume that could not be stored keeps its node only while a task is placed with it', () => {
  const { startCommit, release, isTiedToNode } = placeTask();
  startCommit()();
  assert.equal(isTiedToNode(), true);
  release();
  assert.equal(isTiedToNode(), false);
});

test('a volume keeps its node once a retried commit has stored it', () => {
  const { startCommit, release, isTiedToNode } = placeTask();
  startCommit()();
  startCommit();
  release();
  assert.equal(isTiedToNode(), true);
});
