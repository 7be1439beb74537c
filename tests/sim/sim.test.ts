/** Runs the scheduler simulation on fixed seeds, and tests the simulator itself. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { seedsOr } from '../support/soak.ts';
import { mutations } from './mutations.ts';
import { seeds } from './seeds.ts';
import { SeedFailure, simulate } from './simulate.ts';
import { SimFailure, World } from './world.ts';

test('the invariants hold on every seed', () => {
  const runs = [...seedsOr(seeds, 1000)].map((seed) => simulate(seed));
  assert.ok(
    runs.some(({ preemptionCount }) => preemptionCount > 0),
    'the workload causes preemptions',
  );
  assert.ok(
    runs.some(({ replicaCount }) => replicaCount > 0),
    'the workload includes services',
  );
});

test('the invariants hold when the tasks of job arrays are assigned ahead', () => {
  const runs = [...seedsOr([2, 3], 1000)].map((seed) => simulate(seed, 'arrays'));
  assert.ok(runs.some(({ bundledCount }) => bundledCount > 0));
  assert.ok(runs.some(({ givenBackCount }) => givenBackCount > 0));
});

test('a seed replays exactly', () => {
  const [seed = 1] = seeds;
  assert.deepEqual(simulate(seed), simulate(seed));
  assert.notEqual(simulate(seed).eventCount, simulate(seed + 1).eventCount);
});

test('a failure reports the seed, the faults, the trace and the replay command', () => {
  const world = new World(1);
  world.note('n1', 'something happens');
  assert.throws(
    () => world.fail('all is lost'),
    (cause) => {
      assert.ok(cause instanceof SimFailure);
      const { message } = new SeedFailure(7, simulate(1).faults, cause);
      assert.match(message, /^seed 7: at 0\.000 s: all is lost\nfaults: .*commitMs/);
      assert.match(message, /0\.000 {2}n1 +something happens\nreplay: .*run\.ts --seed 7$/);
      return true;
    },
  );
});

test('the text that each mutation replaces occurs exactly once in its file', () => {
  for (const { name, file, from } of mutations) {
    const path = new URL(`../../${file}`, import.meta.url);
    assert.equal(readFileSync(path, 'utf8').split(from).length, 2, `${name}: ${file}`);
  }
});
