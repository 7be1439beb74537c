import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Snapshot } from './snapshot.ts';

/** As an agent of Serf 0.9.4 writes it. */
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

test('a snapshot of a real agent is read', () => {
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

test('what is written is read again', () => {
  const first = new Snapshot('', false);
  first.joined('a', address);
  first.joined('b', address);
  first.gone('a');
  first.saw({ clock: 3, eventClock: 1, queryClock: 0 });
  const second = new Snapshot(first.drain()?.text ?? '', false);
  assert.deepEqual([...second.alive.keys()], ['b']);
  assert.deepEqual(second.clocks, { clock: 3, eventClock: 1, queryClock: 0 });
  assert.equal(first.drain(), undefined);
});

test('after a graceful leave nothing is remembered, unless that was asked for', () => {
  const leave = (rejoin: boolean) => {
    const first = new Snapshot(written, rejoin);
    first.leave();
    first.joined('late', address);
    return new Snapshot(written + (first.drain()?.text ?? ''), rejoin).alive.size;
  };
  assert.equal(leave(false), 0);
  assert.equal(leave(true), 2);
});

test('it is rewritten before it grows without end, and a line cut short is left out', () => {
  const snapshot = new Snapshot('alive: x 1.2.3.4:1\nalive: y 1.2.3', false);
  assert.deepEqual([...snapshot.alive.keys()], ['x']);
  let file = '';
  for (let i = 0; i < 5000; i++) {
    snapshot.joined('flapping', address);
    snapshot.gone('flapping');
    const more = snapshot.drain();
    if (more !== undefined) file = more.replaces ? more.text : file + more.text;
  }
  assert.ok(file.length < 140_000);
  assert.deepEqual([...new Snapshot(file, false).alive.keys()], ['x']);
});

test('a name with a line end in it makes no lines of its own', () => {
  const snapshot = new Snapshot('', false);
  snapshot.joined('evil\nalive: fake', address);
  assert.equal(snapshot.drain(), undefined);
});
