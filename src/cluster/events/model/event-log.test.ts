/** Tests the bounded event log and task events. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../../tests/support/properties.ts';
import { failure, newRecord } from '../../../core/scheduler/testing/cluster.ts';
import { type ClusterEvent, type EventKind, EventLog, taskEvent } from './event-log.ts';

function event(kind: EventKind): ClusterEvent {
  const what = kind === 'node' ? 'online' : 'queued';
  return { kind, what, node: 'a', nodeId: 'a', taskId: null, cause: null, at: 0 };
}

const both = ['node', 'task'] as const;

test('a resuming reader receives the events that it missed, or a gap marker', async () => {
  const steps = fc.array(fc.constantFrom<EventKind>('node', 'task'), { maxLength: 60 });
  await fc.assert(
    fc.property(steps, fc.nat(60), fc.integer({ min: 1, max: 9 }), (kinds, since, countMax) => {
      const log = new EventLog({ node: 5, task: 7, alert: 1, cluster: 1 });
      for (const kind of kinds) log.add(event(kind));
      const { events, isGap } = log.after(since, both, countMax);
      const numbers = events.map(({ sequence }) => sequence);
      const retained = both.flatMap((kind) => {
        const all = kinds.flatMap((other, at) => (other === kind ? [at + 1] : []));
        return all.slice(kind === 'node' ? -5 : -7);
      });
      const expected = retained.filter((number) => number > since).toSorted((a, b) => a - b);
      assert.deepEqual(numbers, expected.slice(0, countMax));
      const missed = kinds.map((_, at) => at + 1).filter((n) => n > since && !retained.includes(n));
      assert.equal(isGap, missed.length > 0);
    }),
  );
});

test('a burst of task events does not evict node events', () => {
  const log = new EventLog({ node: 3, task: 3, alert: 3, cluster: 3 });
  log.add(event('node'));
  for (let count = 0; count < 100; count++) log.add(event('task'));
  assert.deepEqual(
    log.newest(both, 10).map(({ sequence }) => sequence),
    [1, 99, 100, 101],
  );
  assert.deepEqual(log.after(0, ['node'], 10), { events: log.newest(['node'], 10), isGap: false });
});

test('the event of a failed task includes its exit code, signal or reason', () => {
  const causeOf = (differences: object) =>
    taskEvent({ ...newRecord('a'), ...differences }, 'nas', 0).cause;
  assert.equal(causeOf({ state: 'failed', outcome: failure }), 'exit code 1');
  const killed = { exit_code: null, signal: 'SIGKILL', execution_ms: 1 };
  assert.equal(causeOf({ state: 'failed', outcome: killed }), 'ended by SIGKILL');
  assert.equal(causeOf({ state: 'failed', reason: 'OOM killed', outcome: killed }), 'OOM killed');
  assert.equal(causeOf({ state: 'completed' }), null);
});
