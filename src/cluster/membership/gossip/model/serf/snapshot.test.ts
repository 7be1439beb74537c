/** Tests the Serf snapshot format. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Snapshot } from './snapshot.ts';

/** A snapshot in the format that a Serf 0.9.4 agent writes. */
const written = `alive: h1 10.77.0.1:7946
clock: 2
alive: node with spaces 10.77.0.2:7946
alive: h3 [fd00::3]:7946
event-clock: 7
not-alive: h1
query-clock: 9
coordinate: ignored
`;
const address = { host: '10.0.0.1', port: 7946 };

test('reads a snapshot written by a Serf agent', () => {
  const { alive, clocks } = new Snapshot(written, false);
  assert.deepEqual(
    [...alive],
    [
      ['node with spaces', '10.77.0.2:7946'],
      ['h3', '[fd00::3]:7946'],
    ],
  );
  assert.deepEqual(clocks, { clock: 2, eventClock: 7, queryClock: 9 });
});

test('members and clocks round-trip through a snapshot', () => {
  const first = new Snapshot('', false);
  first.markAlive('a', address);
  first.markAlive('b', address);
  first.markNotAlive('a');
  first.updateClocks({ clock: 3, eventClock: 1, queryClock: 0 });
  const second = new Snapshot(first.drain()?.text ?? '', false);
  assert.deepEqual([...second.alive.keys()], ['b']);
  assert.deepEqual(second.clocks, { clock: 3, eventClock: 1, queryClock: 0 });
  assert.equal(first.drain(), undefined);
});

test('a graceful leave clears the members unless rejoinAfterLeave is set', () => {
  const leave = (rejoin: boolean) => {
    const first = new Snapshot(written, rejoin);
    first.leave();
    first.markAlive('late', address);
    return new Snapshot(written + (first.drain()?.text ?? ''), rejoin).alive.size;
  };
  assert.equal(leave(false), 0);
  assert.equal(leave(true), 2);
});

test('the snapshot is compacted, and a truncated last line is ignored', () => {
  const snapshot = new Snapshot('alive: x 1.2.3.4:1\nalive: y 1.2.3', false);
  assert.deepEqual([...snapshot.alive.keys()], ['x']);
  let file = '';
  for (let i = 0; i < 5000; i++) {
    snapshot.markAlive('flapping', address);
    snapshot.markNotAlive('flapping');
    const more = snapshot.drain();
    if (more !== undefined) file = more.replaces ? more.text : file + more.text;
  }
  assert.ok(file.length < 140_000);
  assert.deepEqual([...new Snapshot(file, false).alive.keys()], ['x']);
});

test('a node name with a newline cannot inject lines', () => {
  const snapshot = new Snapshot('', false);
  snapshot.markAlive('evil\nalive: fake', address);
  assert.equal(snapshot.drain(), undefined);
});
