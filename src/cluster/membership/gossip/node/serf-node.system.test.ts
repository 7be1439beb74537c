/** Tests Serf nodes with real sockets on loopback. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { networkInterfaces, tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { MusterError } from '../../../../lib/errors.ts';
import { type ClusterNode, type NodeOptions, startNode } from '../testing.ts';

const running: ClusterNode[] = [];
after(() => Promise.all(running.map((node) => node.stop())));

/**
 * Query timeout. Gossip delivers a query within 200 ms on an idle machine, so this leaves a margin.
 */
const queryMs = 2000;
let lastPort = 17_940;
async function start(name: string, options: Partial<NodeOptions> = {}): Promise<ClusterNode> {
  lastPort += 1;
  const node = await startNode({
    name,
    host: '127.0.0.1',
    port: lastPort,
    profile: 'local',
    ...options,
  });
  running.push(node);
  return node;
}

/** Records events. `until` resolves with the first recorded event that matches. */
function recorder<Item>(): {
  record: (item: Item) => void;
  until: (matches: (item: Item) => boolean) => Promise<Item>;
} {
  const all: Item[] = [];
  const waiting = new Set<() => void>();
  return {
    record: (one) => {
      all.push(one);
      for (const check of waiting) check();
    },
    until: (matches) =>
      new Promise((resolve) => {
        const check = () => {
          const found = all.find(matches);
          if (found !== undefined) resolve(found);
        };
        waiting.add(check);
        check();
      }),
  };
}

test('two nodes with a key and a label join, exchange events and queries, and leave', async () => {
  const keys = [randomBytes(16).toString('base64')];
  const changes = recorder<string>();
  const events = recorder<string>();
  const a = await start('a', {
    keys,
    label: 'ours',
    on: {
      member: (change, member) => changes.record(`${change} ${member.name}`),
      event: (name, payload) => events.record(`${name} ${Buffer.from(payload)}`),
      query: (query) => query.respond(`${query.from} asked`),
    },
  });
  const b = await start('b', { keys, label: 'ours', tags: { role: 'x' } });
  assert.equal(await b.join([`127.0.0.1:${a.port}`]), 1);
  await changes.until((change) => change === 'join b');
  assert.equal(
    a
      .members()
      .find(({ name }) => name === 'b')
      ?.tags.get('role'),
    'x',
  );
  b.sendEvent('hello', 'world');
  await events.until((event) => event === 'hello world');
  const { acks, responses } = await b.query({ name: 'q', requestAck: true, timeoutMs: queryMs });
  assert.deepEqual(acks.toSorted(), ['a', 'b']);
  assert.deepEqual(
    responses.map(({ from, payload }) => `${from}: ${Buffer.from(payload)}`),
    ['a: b asked'],
  );
  await b.setTags({ role: 'y' });
  await changes.until((change) => change === 'update b');
  await b.leave();
  await changes.until((change) => change === 'leave b');
});

test('a large event is delivered intact if all nodes raise the size limit', async () => {
  const events = recorder<number>();
  const on = { event: (_: string, payload: Uint8Array) => events.record(payload.length) };
  const a = await start('a', { eventBytesMax: 9 * 1024, on });
  const b = await start('b', { eventBytesMax: 9 * 1024 });
  await b.join([`127.0.0.1:${a.port}`]);
  b.sendEvent('large', randomBytes(9000));
  assert.equal(await events.until(() => true), 9000);
});

test('nodes join over IPv6', { skip: !hasIpv6() }, async () => {
  const a = await start('a', { host: '::1' });
  const b = await start('b', { host: '::1' });
  assert.equal(await b.join([`[::1]:${a.port}`]), 1);
  assert.equal(b.members().find(({ name }) => name === 'a')?.address.host, '::1');
  const { acks } = await b.query({ name: 'q', requestAck: true, timeoutMs: queryMs });
  assert.deepEqual(acks.toSorted(), ['a', 'b']);
});

function hasIpv6(): boolean {
  return Object.values(networkInterfaces()).some((addresses) =>
    addresses?.some(({ address }) => address === '::1'),
  );
}

test('joining fails with a wrong key, a wrong label or an unreachable address', async () => {
  const a = await start('a', { keys: [randomBytes(32).toString('base64')] });
  for (const options of [{}, { keys: [randomBytes(32).toString('base64')] }, { label: 'x' }]) {
    const other = await start('b', options);
    await assert.rejects(other.join([`127.0.0.1:${a.port}`]), (error) => {
      assert.ok(error instanceof MusterError && error.code === 'UNAVAILABLE');
      assert.match(error.details ?? '', /encrypt|decrypt|label|closed/);
      return true;
    });
    await other.stop();
    assert.equal(a.members().length, 1);
  }
  await assert.rejects(a.join(['127.0.0.1:1']), { code: 'UNAVAILABLE' });
});

test('oversized events, queries and tags are rejected, and the error states the limit', async () => {
  const a = await start('a');
  const isTooLarge = (error: unknown) =>
    error instanceof MusterError &&
    error.code === 'PAYLOAD_TOO_LARGE' &&
    /limit is \d+/.test(error.details ?? '');
  assert.throws(() => a.sendEvent('big', 'x'.repeat(513)), isTooLarge);
  await assert.rejects(a.query({ name: 'big', payload: 'x'.repeat(1024) }), isTooLarge);
  await assert.rejects(a.setTags({ big: 'x'.repeat(512) }), { code: 'INVALID_ARGUMENT' });
});

test('starting on a used port fails, and a stopped node rejects operations', async () => {
  const a = await start('a');
  await assert.rejects(start('b', { port: a.port }), { code: 'UNAVAILABLE' });
  const pending = a.query({ name: 'q', timeoutMs: 60_000 });
  await Promise.all([a.stop(), assert.rejects(pending, { code: 'UNAVAILABLE' })]);
  await a.stop();
  assert.throws(() => a.sendEvent('late'), { code: 'UNAVAILABLE' });
});

test('a restarted node rejoins the members in its snapshot', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'muster-snapshot-'));
  const snapshot = join(directory, 'snapshot');
  const changes = recorder<string>();
  const a = await start('a');
  const b = await start('b', { snapshot });
  await b.join([`127.0.0.1:${a.port}`]);
  await b.leave();
  assert.match(readFileSync(snapshot, 'utf8'), /^alive: a 127.0.0.1:\d+$/m);
  const again = await start('b', {
    port: b.port,
    snapshot,
    rejoinAfterLeave: true,
    on: { member: (change, member) => changes.record(`${change} ${member.name}`) },
  });
  await changes.until((change) => change === 'join a');
  await again.stop();
  rmSync(directory, { recursive: true });
});
