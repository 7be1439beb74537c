/** Tests the timers of the Serf state machine. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { profiles } from '../../../../../domain/cluster/gossip-profile.ts';
import { Serf } from './serf.ts';
import { serfTiming } from './serf-types.ts';
import { Snapshot } from './snapshot.ts';

const wire = {
  label: new Uint8Array(0),
  keyRing: null,
  encryptionVersion: 1,
  compress: false,
  makeNonce: () => new Uint8Array(12),
} as const;

test('the snapshot is written once after a change and causes no further wake-ups', () => {
  const serf = new Serf({
    name: 'alone',
    address: { host: '10.0.0.1', port: 7946 },
    tags: new Map(),
    profile: profiles.lan,
    wire,
    random: { uint32: () => 0 },
    snapshot: new Snapshot('', false),
  });
  const writtenAt: number[] = [];
  let wakes = 0;
  const drain = (now: number) => {
    if (serf.drain().some(({ type }) => type === 'snapshot')) writtenAt.push(now);
  };
  serf.start(0);
  drain(0);
  for (let now = serf.wakeAt(); now <= 60_000; now = serf.wakeAt()) {
    serf.handle(now, { type: 'wake' });
    drain(now);
    wakes += 1;
  }
  assert.deepEqual(writtenAt, [serfTiming.snapshotDelayMs]);
  // One probe per second, plus a few less frequent timers.
  assert.ok(wakes < 75, `${wakes} wake-ups in a minute`);
});
