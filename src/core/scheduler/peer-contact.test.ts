/** Tests how long a new leader waits for a node. tests/sim/outage.test.ts covers outages within a term. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { defaultTiming as timing } from '../../domain/tasks/timing.ts';
import { PeerContact } from './peer-contact.ts';
import type { SchedulerNode } from './scheduler-node.ts';

function holdMs(followsOutage: boolean): number {
  // `PeerContact` reads only these fields.
  const node = (id: string) =>
    ({
      id,
      contact: { lastContactMs: 0, silentMs: timing.silentMs },
      hasRegistered: false,
    }) as SchedulerNode;
  const contact = new PeerContact(timing, 'leader');
  contact.start(0, followsOutage);
  contact.record(100, node('follower'));
  return contact.holdUntilMs(node('late'));
}

test('the registration of a follower does not end the wait for the other nodes', () => {
  assert.deepEqual([holdMs(false), holdMs(true)], [timing.silentMs, timing.reconnectMs]);
});
