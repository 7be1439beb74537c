/** Tests the merge of a worker's service state into a store that has changed since the recovery. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { mergeState } from './state.ts';

function merge(stored: object, newer: object, isChanged: boolean) {
  const stateOf = (it: object) => ({ documents: new Map(Object.entries(it)), replicas: new Map() });
  return Object.fromEntries(
    mergeState(stateOf(stored), stateOf(newer), () => isChanged, 0).documents,
  );
}

const service = (lastGeneration: number, id = 'a') => ({
  id,
  lastGeneration,
  spec: { ports: { http: { publish: 8080 } } },
});

test('a late state overrules a change since the recovery only with a later version of the service', () => {
  const stored = { 'services/web': service(2), 'volumes/data': { nodeId: 'one' } };
  for (const late of [service(2), service(3, 'another')])
    assert.deepEqual(merge(stored, { 'services/web': late, 'services/removed': late }, true), {});
  const update = { 'services/web': service(3) };
  assert.deepEqual(merge(stored, update, true), update);
});

test('a removed service does not return if another has its port, but a removed secret does', () => {
  const stored = { 'services/old': service(1), 'secrets/KEY': {}, 'grants/1': {} };
  const newer = { 'services/new': service(1, 'b') };
  assert.deepEqual(merge(stored, newer, false), {
    ...newer,
    'services/old': undefined,
    'grants/1': undefined,
  });
});
