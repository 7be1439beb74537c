/** Tests the layout of dependency graphs. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { box, layOutGraph } from './graph-layout.ts';

const node = (id: string, ...after: string[]) => ({
  id,
  after: Object.fromEntries(after.map((other) => [other, 'ok'])),
});

test('a node is below its deepest dependency, and parallel chains do not cross', () => {
  const nodes = [node('a'), node('b', 'gone'), node('y', 'b'), node('x', 'a'), node('z', 'a', 'y')];
  const boxes = layOutGraph(nodes).slots.filter((slot) => slot.node);
  assert.deepEqual(
    [...Map.groupBy(boxes, ({ y }) => y).values()].map((row) => row.map(({ id }) => id)),
    [['a', 'b'], ['x', 'y'], ['z']],
  );
});

test('an edge that skips a row passes beside the box in that row', () => {
  const { edges } = layOutGraph([node('a'), node('b', 'a'), node('c', 'a', 'b')]);
  const [lane, middle] = edges.filter(({ to }) => to.id === 'c').map(({ from }) => from);
  assert.ok(lane && middle);
  assert.deepEqual([lane.after, lane.y], [{ a: 'ok' }, middle.y]);
  assert.ok(Math.abs(lane.x - middle.x) > box.width / 2);
});
