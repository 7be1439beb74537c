/** Tests the transfer and duration of the leader lease. tests/sim/failover.test.ts covers failures. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as settle } from 'node:timers/promises';
import { ManualClock } from '../../cluster/membership/enrolment/testing.ts';
import { Election } from './election.ts';

const leaseMs = 10_000;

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

/** Starts an election whose lease expires unless a renewal, which takes `delayMs`, arrives in time. */
function startElection(stepDown = () => Promise.resolve()) {
  const clock = new ManualClock();
  const state = { delayMs: 0, untilMs: 0 };
  const durations: number[] = [];
  const election = new Election({
    nodeId: 'own',
    leaseMs,
    clock,
    log: { debug() {}, info() {}, warn() {}, error() {} },
    lease: {
      async acquire(_, durationMs) {
        state.untilMs = clock.now() + durationMs;
        return durations.push(durationMs);
      },
      async renew() {
        await new Promise<void>((resolve) => clock.after(state.delayMs, resolve));
        if (clock.now() >= state.untilMs) return false;
        state.untilMs = clock.now() + (durations.at(-1) ?? 0);
        return true;
      },
      async release() {
        state.untilMs = 0;
      },
      holder: async () => null,
    },
    mayCampaign: () => true,
    lead: async () => {},
    stepDown,
  });
  async function advance(durationMs: number): Promise<void> {
    for (let elapsedMs = 0; elapsedMs < durationMs; elapsedMs += 250) {
      clock.advance(250);
      await settle();
    }
  }
  election.start();
  return { election, state, durations, advance };
}

test('a leader whose renewals take several seconds keeps its first lease', async () => {
  const { election, state, durations, advance } = startElection();
  state.delayMs = 6000;
  await advance(120_000);
  assert.deepEqual([durations, election.holdsLease], [[leaseMs], true]);
});

test('an urgent handover frees the lease although the controller never closes', async () => {
  const { election, state, advance } = startElection(() => new Promise(() => {}));
  await advance(1000);
  await election.resignFor('other', true);
  await advance(2 * leaseMs);
  assert.deepEqual([state.untilMs, election.holdsLease, election.successorId], [0, false, null]);
});
