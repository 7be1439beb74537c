/** Tests the transfer of the leader lease. tests/sim/failover.test.ts covers failures. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as settle } from 'node:timers/promises';
import { ManualClock } from '../cluster/enrolment/testing/cluster.ts';
import { Election } from './election.ts';

const leaseMs = 3000;

test('a successor gets a full lease duration to take over, even after a slow step-down', async () => {
  const clock = new ManualClock();
  const closed = Promise.withResolvers<void>();
  let epoch = 0;
  const election = new Election({
    nodeId: 'old',
    leaseMs,
    clock,
    log: { debug() {}, info() {}, warn() {}, error() {} },
    lease: {
      acquire: () => Promise.resolve(++epoch),
      renew: () => Promise.resolve(true),
      release: () => Promise.resolve(),
      holder: () => Promise.resolve(null),
    },
    mayCampaign: () => true,
    lead: () => Promise.resolve(),
    stepDown: () => closed.promise,
  });
  async function advance(durationMs: number): Promise<void> {
    for (let elapsedMs = 0; elapsedMs < durationMs; elapsedMs += 100) {
      clock.advance(100);
      await settle();
    }
  }

  election.start();
  await advance(500);
  const resigned = election.resignFor('new');
  await advance(3 * leaseMs);
  closed.resolve();
  await resigned;
  await advance(leaseMs - 100);
  assert.deepEqual([epoch, election.successorId], [1, 'new']);

  // The successor has failed to take over, so the old leader returns.
  await advance(500);
  assert.deepEqual([epoch, election.successorId], [2, null]);
});
