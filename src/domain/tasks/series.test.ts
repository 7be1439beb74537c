/** Tests which attempts may share a sandbox. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { seriesOf } from './records.ts';

test('only the first attempt of an ordinary task of a job array may share a sandbox', () => {
  const group = { kind: 'array', id: 'g1', generation: 0, index: 3 } as const;
  const series = (spec: object, more: object = {}) =>
    seriesOf({ group, attempt: 1, spec: { command: ['true'], ...spec }, ...more });
  assert.equal(series({ outputs: ['out'], reuse: true }), 'g1');
  assert.equal(series({}, { attempt: 2, givenBack: 1 }), 'g1');
  assert.equal(series({}, { group: { ...group, generation: 1 } }), 'g1.1');
  for (const spec of [{ fresh_sandbox: true }, { verify: 2 }, { nodes: 2 }])
    assert.equal(series(spec), undefined, JSON.stringify(spec));
  const schedule = { kind: 'schedule', id: 's1', generation: 0 };
  for (const more of [{ attempt: 2 }, { group: schedule }, { group: null }])
    assert.equal(series({}, more), undefined, JSON.stringify(more));
});
