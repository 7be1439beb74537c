/** Tests the filtering and grouping of events for display. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { foldedEvents, notableEvents } from './notable-events.ts';

function notable(text: string): string {
  const events = text.split(' ').map((word) => {
    const [type = '', id = null] = word.split(':');
    return { type: id === null ? type : `task.${type}`, task_id: id };
  });
  const shown = notableEvents(events).map(({ type, task_id: id }) =>
    id === null ? type : `${type.slice('task.'.length)}:${id}`,
  );
  return shown.join(' ');
}

test('only the final or latest state of a task is shown', () => {
  const all = 'queued:a assigned:a node.online running:a queued:b completed:a assigned:b running:b';
  assert.equal(notable(all), 'node.online completed:a running:b');
});

test('a requeue of a task is shown', () => {
  const all =
    'queued:a assigned:a queued:a assigned:a running:a pending:a queued:a running:a failed:a';
  assert.equal(notable(all), 'queued:a pending:a failed:a');
});

function event(id: string, type: string, taskName: string | null) {
  return { id, type, task_id: id, task_name: taskName, cause: null };
}

test('consecutive events of same-named tasks are merged, but node events are not', () => {
  const events = [
    event('6', 'task.completed', 'a'),
    event('5', 'task.completed', 'a'),
    event('4', 'task.running', 'a'),
    event('3', 'task.running', 'b'),
    event('2', 'node.online', null),
    event('1', 'node.online', null),
  ];
  const lines = foldedEvents(events).map(({ event: { id }, times }) => [id, times]);
  assert.deepEqual(lines, [
    ['6', 2],
    ['4', 1],
    ['3', 1],
    ['2', 1],
    ['1', 1],
  ]);
});
