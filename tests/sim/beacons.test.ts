import assert from 'node:assert/strict';
import { test } from 'node:test';
import { presenceOf } from '../../src/cluster/discovery/model/neighbours.ts';
import { runLan, TestNode } from '../../src/cluster/discovery/testing/beacons.ts';
import { Random } from '../../src/lib/testing/random.ts';
import { seed } from '../support/soak.ts';

const size = 254;
/** So many of them listen: what one hears does not depend on the others. */
const listeners = 4;

/** A full network of IPv4, all started within five seconds. */
function lan(): readonly TestNode[] {
  return Array.from({ length: size }, (_, i) => {
    const card = i < listeners ? null : { hostname: `n${i}` };
    const options = { name: `n${i}`, address: `10.0.0.${i + 1}`, card };
    return new TestNode(options, (5000 * i) / size, i + 1);
  });
}

for (const lossShare of [0, 0.3]) {
  test(`254 nodes hear each other at ${100 * lossShare} % loss, and are not lost (MUSTER_TEST_SEED=${seed})`, () => {
    const nodes = lan();
    const random = new Random(seed);
    const ears = new Set(nodes.slice(0, listeners));
    const passes = (_: TestNode, to: TestNode, isMulticast: boolean) =>
      (ears.has(to) || !isMulticast) && !random.chance(lossShare);
    runLan(nodes, 0, 60_000, passes);
    for (const { beacon } of ears) {
      const heard = beacon.neighbours(60_000);
      assert.equal(heard.length, size - 1);
      const stale = heard.filter((node) => presenceOf(node, 60_000) !== 'online');
      assert.ok(stale.length <= size * lossShare * 0.1, `${stale.length} are stale`);
      const cards = heard.filter(({ card }) => card !== null).length;
      assert.ok(cards >= (size - listeners) * (1 - lossShare), `${cards} cards`);
      const { throttled, full, crowded } = beacon.counters;
      assert.deepEqual({ throttled, full, crowded }, { throttled: 0, full: 0, crowded: 0 });
    }
  });
}
