/** Tests the Vivaldi coordinate algorithm. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { SeededRandom } from '../../../../../tests/sim/membership-network.ts';
import { Coordinates, distanceMs } from './coordinates.ts';

test('coordinates converge on the round-trip times between all pairs of nodes', () => {
  const random = new SeededRandom(5);
  // Two sites, with 40 ms between the sites and 2 ms within each.
  const nodes = Array.from({ length: 12 }, () => new Coordinates(random));
  const trueMs = (a: number, b: number) => (a < 6 === b < 6 ? 2 : 40);
  for (let round = 0; round < 300; round++) {
    nodes.forEach((node, i) => {
      const j = random.uint32() % nodes.length;
      const other = nodes[j];
      if (other !== undefined && i !== j) node.update(`n${j}`, other.own, trueMs(i, j));
    });
  }
  const errors = nodes.flatMap((a, i) =>
    nodes.flatMap((b, j) => (i < j ? Math.abs(distanceMs(a.own, b.own) - trueMs(i, j)) : [])),
  );
  const mean = errors.reduce((sum, error) => sum + error, 0) / errors.length;
  assert.ok(mean < 3, `mean error ${mean} ms`);
});

test('invalid measurements and coordinates are ignored', () => {
  const own = new Coordinates(new SeededRandom(1));
  const before = own.own;
  const other = new Coordinates(new SeededRandom(2)).own;
  assert.equal(own.update('x', other, -1), false);
  assert.equal(own.update('x', other, 11_000), false);
  assert.equal(own.update('x', { ...other, height: Number.NaN }, 1), false);
  assert.equal(own.update('x', { ...other, vec: [1] }, 1), false);
  assert.equal(own.own, before);
});
