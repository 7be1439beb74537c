import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { networkInterfaces, tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { MusterError } from '../../lib/errors.ts';
import { type ClusterNode, type NodeOptions, startNode } from './memberlist.ts';

const running: ClusterNode[] = [];
after(() => Promise.all(running.map((node) => node.stop())));

/** Gossip takes a query along within 200 ms, on a machine that is not busy with others. */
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

/** Resolves when `matches` has been true of what a node tells. */
function listener<Heard>(): {
  heard: (heard: Heard) => void;
  until: (matches: (heard: Heard) => boolean) => Promise<Heard>;
} {
  const all: Heard[] = [];
  const waiting = new Set<() => void>();
  return {
    heard: (one) => {
      all.push(one);
      for (const look of waiting) look();
    },
    until: (matches) =>
      new Promise((resolve) => {
        const look = () => {
          const found = all.find(matches);
          if (found !== undefined) resolve(found);
        };
        waiting.add(look);
        look();
      }),
  };
}

test('two nodes with a key and a label meet, talk, and part', async () => {
  const keys = [randomBytes(16).toString('base64')];
  const changes = listener<string>();
  const events = listener<string>();
  const a = await start('a', {
    keys,
    label: 'ours',
    on: {
      member: (change, member) => changes.heard(`${change} ${member.name}`),
      event: (name, payload) => events.heard(`${name} ${Buffer.from(payload)}`),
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

test('a large event arrives whole where all nodes allow it', async () => {
  const events = listener<number>();
  const on = { event: (_: string, payload: Uint8Array) => events.heard(payload.length) };
  const a = await start('a', { eventBytesMax: 9 * 1024, on });
  const b = await start('b', { eventBytesMax: 9 * 1024 });
  await b.join([`127.0.0.1:${a.port}`]);
  b.sendEvent('large', randomBytes(9000));
  assert.equal(await events.until(() => true), 9000);
});

test('nodes meet over IPv6', { skip: !hasIpv6() }, async () => {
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

test('another key, another label or no node at all is told when joining', async () => {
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

test('what is too large is refused and the limit said', async () => {
  const a = await start('a');
  const isTooLarge = (error: unknown) =>
    error instanceof MusterError &&
    error.code === 'PAYLOAD_TOO_LARGE' &&
    /limit is \d+/.test(error.details ?? '');
  assert.throws(() => a.sendEvent('big', 'x'.repeat(513)), isTooLarge);
  await assert.rejects(a.query({ name: 'big', payload: 'x'.repeat(1024) }), isTooLarge);
  await assert.rejects(a.setTags({ big: 'x'.repeat(512) }), { code: 'INVALID_ARGUMENT' });
});

test('a port that is taken is told, and a stopped node stays stopped', async () => {
  const a = await start('a');
  await assert.rejects(start('b', { port: a.port }), { code: 'UNAVAILABLE' });
  const unanswered = a.query({ name: 'q', timeoutMs: 60_000 });
  await Promise.all([a.stop(), assert.rejects(unanswered, { code: 'UNAVAILABLE' })]);
  await a.stop();
  assert.throws(() => a.sendEvent('late'), { code: 'UNAVAILABLE' });
});

test('known nodes are found again from a snapshot', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'muster-snapshot-'));
  const snapshot = join(directory, 'snapshot');
  const changes = listener<string>();
  const a = await start('a');
  const b = await start('b', { snapshot });
  await b.join([`127.0.0.1:${a.port}`]);
  await b.leave();
  assert.match(readFileSync(snapshot, 'utf8'), /^alive: a 127.0.0.1:\d+$/m);
  const again = await start('b', {
    port: b.port,
    snapshot,
    rejoinAfterLeave: true,
    on: { member: (change, member) => changes.heard(`${change} ${member.name}`) },
  });
  await changes.until((change) => change === 'join a');
  await again.stop();
  rmSync(directory, { recursive: true });
});
