/** Tests the layout of dependency graphs. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { graphRows } from './graph-layout.ts';

const node = (id: string, ...after: string[]) => ({
  id,
  after: Object.fromEntries(after.map((other) => [other, 'ok'])),
});

test('a node is below its deepest dependency, and parallel chains do not cross', () => {
  const nodes = [node('a'), node('b', 'gone'), node('y', 'b'), node('x', 'a'), node('z', 'a', 'y')];
  assert.deepEqual(
    graphRows(nodes).map((row) => row.map(({ id }) => id)),
    [['a', 'b'], ['x', 'y'], ['z']],
  );
});
