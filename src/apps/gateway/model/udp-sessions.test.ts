/** Tests of the table of UDP sessions. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type UdpSession, UdpSessions } from './udp-sessions.ts';

function tableOf(sizeMax: number) {
  const sessions = new UdpSessions<UdpSession>(sizeMax);
  const open = new Set<string>();
  const add = (key: string, source = key) => {
    open.add(key);
    sessions.add(key, { source, lastMs: 0, hasReply: true, close: () => open.delete(key) });
  };
  return { sessions, open, add };
}

test('a flood of new sources evicts no established session', () => {
  const { sessions, open, add } = tableOf(8);
  add('honest');
  sessions.touch('honest', 1);
  for (let count = 0; count < 100; count++) add(`forged ${count}`);
  assert.deepEqual([open.size, sessions.size, open.has('honest')], [8, 8, true]);
});

test('established sessions leave room for new clients', () => {
  const { sessions, open, add } = tableOf(8);
  for (let count = 0; count < 8; count++) {
    add(`old ${count}`);
    sessions.touch(`old ${count}`, 1);
  }
  add('first');
  add('second');
  assert.deepEqual(
    ['first', 'second', 'old 0'].map((key) => open.has(key)),
    [true, true, false],
  );
});

test('a client that establishes many sessions evicts only its own', () => {
  const { sessions, open, add } = tableOf(8);
  add('honest');
  sessions.touch('honest', 1);
  for (let port = 0; port < 100; port++) {
    add(`greedy ${port}`, 'greedy');
    sessions.touch(`greedy ${port}`, 2);
  }
  assert.ok(open.has('honest'));
});
