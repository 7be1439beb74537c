/** Simulates beacon discovery on a full /24 network, with and without packet loss. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { presenceOf } from '../../src/cluster/membership/discovery/model/neighbours.ts';
import { runLan, TestNode } from '../../src/cluster/membership/discovery/testing.ts';
import { Random } from '../../src/lib/testing/random.ts';
import { seed } from '../support/soak.ts';

const size = 254;
/**
 * Number of nodes that receive multicast. A few suffice, because receivers are independent of each
 * other.
 */
const listeners = 4;

/** Creates a full /24 network of nodes that all start within five seconds. */
function lan(): readonly TestNode[] {
  return Array.from({ length: size }, (_, i) => {
    const card = i < listeners ? null : { hostname: `n${i}` };
    const options = { name: `n${i}`, address: `10.0.0.${i + 1}`, card };
    return new TestNode(options, (5000 * i) / size, i + 1);
  });
}

for (const lossShare of [0, 0.3]) {
  test(`254 nodes stay discovered at ${100 * lossShare}% loss (MUSTER_TEST_SEED=${seed})`, () => {
    const nodes = lan();
    const random = new Random(seed);
    const receivers = new Set(nodes.slice(0, listeners));
    const passes = (_: TestNode, to: TestNode, isMulticast: boolean) =>
      (receivers.has(to) || !isMulticast) && !random.chance(lossShare);
    runLan(nodes, 0, 60_000, passes);
    for (const { beacon } of receivers) {
      const discovered = beacon.neighbours(60_000);
      assert.equal(discovered.length, size - 1);
      const stale = discovered.filter((node) => presenceOf(node, 60_000) !== 'online');
      assert.ok(stale.length <= size * lossShare * 0.1, `${stale.length} are stale`);
      const descriptorCount = discovered.filter(({ descriptor: card }) => card !== null).length;
      assert.ok(
        descriptorCount >= (size - listeners) * (1 - lossShare),
        `${descriptorCount} node descriptors`,
      );
      const { throttled, full, crowded } = beacon.counters;
      assert.deepEqual({ throttled, full, crowded }, { throttled: 0, full: 0, crowded: 0 });
    }
  });
}
