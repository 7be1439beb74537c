/** Tests for the task list filter. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { taskQuery } from './task-query.ts';

function queryOf(text: string): Readonly<Record<string, string>> {
  const parsed = taskQuery(text);
  assert.ok(parsed.ok, `${text}: ${parsed.ok ? '' : parsed.problem}`);
  return parsed.query;
}

function problemOf(text: string): string {
  const parsed = taskQuery(text);
  assert.ok(!parsed.ok, text);
  return parsed.problem;
}

test('words, negations and comparisons go to the controller, with durations in milliseconds', () => {
  assert.deepEqual(queryOf(''), {});
  assert.deepEqual(queryOf('"night run" trai -name:test took>1m'), {
    filter: '"night run" "trai" -name:"test" took>"60000"',
  });
});

test('filters by job array, schedule and kind', () => {
  assert.deepEqual(queryOf('kind:replica schedule:s1'), { kind: 'replica', schedule: 's1' });
  assert.match(problemOf('kind:pod'), /valid kinds/);
  assert.deepEqual(queryOf('array:g12 state:bad'), { array: 'g12', state: 'failed,timeout' });
});

test('states match by substring, alias and negation', () => {
  assert.deepEqual(queryOf('state:run'), { state: 'running' });
  assert.deepEqual(queryOf('state:bad'), { state: 'failed,timeout' });
  assert.deepEqual(queryOf('state:failed,cancelled'), { state: 'failed,cancelled' });
  assert.deepEqual(queryOf('-state:active -state:waiting state!=completed'), {
    state: 'failed,cancelled,timeout',
  });
});

test('all terms must match, and unsupported filters are reported', () => {
  assert.deepEqual(queryOf('state:active state:running'), { state: 'running' });
  assert.match(problemOf('state:running state:failed'), /no state matches/);
  assert.match(problemOf('took>long'), /needs a duration/);
  assert.match(problemOf('created>5'), /not a number/);
  assert.match(problemOf('vram>8g'), /unknown field vram/);
});

test('a field without a value is ignored', () => {
  assert.deepEqual(queryOf('name:train state:'), { filter: 'name:"train"' });
});
