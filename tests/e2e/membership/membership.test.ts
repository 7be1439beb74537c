/** End-to-end tests of gossip membership: failure detection, leaving, removal and Serf agents. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import type { EventView } from '../../../src/cluster/events/api.ts';
import type { MemberView } from '../../../src/cluster/membership/gossip/api.ts';
import { until } from '../../support/until.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { type TestBed, untilOnline, useTestBed } from '../support/test-bed.ts';

/**
 * Formats a node's gossip member list as ordered `name status` pairs. Omits the Serf agent "real"
 * once it is no longer alive.
 */
async function membersAt(node: MusterNode): Promise<string> {
  const members = await node.json<MemberView[]>('members');
  const shown = members.filter(({ name, status }) => name !== 'real' || status === 'alive');
  return shown.map(({ name, status }) => `${name} ${status}`).join(', ');
}

function untilMembers(nodes: readonly MusterNode[], expected: string) {
  return Promise.all(
    nodes.map((node) =>
      until(`${node.name} sees: ${expected}`, async () => (await membersAt(node)) === expected),
    ),
  );
}

function gossipKeyOf(node: MusterNode): string {
  const path = join(node.home, 'identity', 'membership.json');
  // The daemon writes this file.
  return (JSON.parse(readFileSync(path, 'utf8')) as { gossip_key: string }).gossip_key;
}

describe('gossip membership', () => {
  let bed: TestBed;
  let first: MusterNode;
  let second: MusterNode;
  let third: MusterNode;
  const allAlive = 'first alive, second alive, third alive';

  const untilState = (node: MusterNode, state: string) =>
    until(`${node.name} is ${state}`, async () => {
      const found = await (await first.client()).request('GET /nodes/:id', { id: node.name });
      return found.state === state && found;
    });
  const eventsOf = async (name: string): Promise<readonly EventView[]> =>
    (await (await first.client()).request('GET /events', { limit: 1000, kind: 'node' })).filter(
      ({ node }) => node === name,
    );

  useTestBed(async (testBed) => {
    bed = testBed;
    [first, second, third] = await bed.cluster(['first', 'second', 'third']);
  });

  test('all nodes see each other within seconds, with identities and round-trip times', async () => {
    await untilMembers([first, second, third], allAlive);
    const members = await second.json<MemberView[]>('members');
    const nodes = await first.nodes();
    for (const { name, node_id, address, tags } of members) {
      const node = nodes.find((other) => other.name === name);
      assert.equal(node_id, node?.id);
      assert.equal(address, `${node?.address}:7946`);
      assert.equal(tags['roles'], node?.roles.join(','));
    }
    await until('round-trip times are known', async () =>
      (await second.json<MemberView[]>('members')).every(({ rtt_ms }) => rtt_ms !== null),
    );
  });

  test('a killed daemon is suspect on link close and offline on gossip failure', async (t) => {
    const client = await first.client();
    const before = (await client.request('GET /events', { limit: 1, kind: 'node' })).at(-1);
    assert.ok(before);
    // Follow from a known event, because the stream may connect only after the kill.
    const followed = client.followEvents({ kind: 'node', since: before.id });
    const seen = new Map<string, number>();
    const following = (async () => {
      for await (const next of followed) {
        if (next.type !== 'event' || next.event.node !== 'third') continue;
        seen.set(next.event.type, Date.parse(next.event.at));
        if (next.event.type === 'node.offline') return;
      }
    })();
    const killedAt = Date.now();
    await third.kill();
    const suspect = await untilState(third, 'suspect');
    assert.equal(suspect.cause, 'control link closed');
    const offline = await untilState(third, 'offline');
    assert.match(offline.cause, /^gossip reports failure \d+\.\d s after the control link closed$/);
    await untilMembers([first, second], 'first alive, second alive, third failed');
    await following;
    const afterMs = (type: string) => (seen.get(type) ?? Number.NaN) - killedAt;
    const suspectMs = afterMs('node.suspect');
    t.diagnostic(`from kill -9 to suspect: ${suspectMs} ms (target 200)`);
    t.diagnostic(`from kill -9 to offline: ${afterMs('node.offline')} ms`);
    await third.up();
    await untilState(third, 'online');
    await untilMembers([first, second, third], allAlive);
    const causes = (await eventsOf('third')).slice(-3).map(({ type }) => type);
    assert.ok(causes.includes('node.online'));
  });

  test('a client that resumes the event stream receives the events it missed', async () => {
    const all = await (await first.client()).request('GET /events', { limit: 1000, kind: 'node' });
    const [since] = all;
    assert.ok(since);
    const missed: string[] = [];
    for await (const next of (await second.client()).followEvents({ since: since.id })) {
      assert.ok(next.type === 'event');
      if (next.event.type.startsWith('node.')) missed.push(next.event.id);
      if (missed.length === all.length - 1) break;
    }
    assert.deepEqual(
      missed,
      all.slice(1).map(({ id }) => id),
    );
  });

  test('a partitioned node is marked failed, and rejoins when the partition heals', async () => {
    await bed.lan.cut(third.machine);
    await untilMembers([first, second], 'first alive, second alive, third failed');
    await untilMembers([third], 'first failed, second failed, third alive');
    await untilState(third, 'offline');
    await bed.lan.heal(third.machine);
    await untilMembers([first, second, third], allAlive);
    await untilState(third, 'online');
  });

  test('a graceful shutdown is reported as left, and listing members needs no controller', async () => {
    await third.down();
    assert.equal((await untilState(third, 'left')).cause, 'shut down gracefully');
    await untilMembers([first, second], 'first alive, second alive, third left');
    await first.kill();
    await untilMembers([second], 'first failed, second alive, third left');
    await first.up();
    await third.up();
    await untilOnline(first, 3);
    await untilMembers([first, second, third], allAlive);
  });

  test('a stalled controller marks no node offline when it resumes', async () => {
    const [before] = (
      await (await first.client()).request('GET /events', { limit: 1, kind: 'node' })
    ).slice(-1);
    await first.pause();
    await untilMembers([second, third], 'first failed, second alive, third alive');
    await first.resume();
    await untilMembers([first, second, third], allAlive);
    await untilOnline(first, 3);
    const after = await (await first.client()).request('GET /events', {
      limit: 1000,
      kind: 'node',
    });
    const newEvents = after.slice(after.findIndex(({ id }) => id === before?.id) + 1);
    // Links that timed out during the stall reconnect immediately.
    assert.deepEqual(
      newEvents.filter(({ type }) => type === 'node.offline'),
      [],
    );
  });

  test('nodes find a controller whose address has changed', async () => {
    const old = bed.lan.addressOf(first.machine);
    await first.machine.expect('ip', 'address', 'add', '10.77.0.200/24', 'dev', 'eth0');
    await first.machine.expect('ip', 'address', 'delete', `${old}/24`, 'dev', 'eth0');
    await first.machine.execute('ip', ['address', 'add', '10.77.0.200/24', 'dev', 'eth0']);
    await until('gossip reports the new address', async () => {
      const members = await second.json<MemberView[]>('members');
      return members.some(
        ({ address, status }) => address === '10.77.0.200:7946' && status === 'alive',
      );
    });
    const id = await first.submit(['--on', 'second'], 'true');
    await first.untilTask(id, 'has run', ({ state }) => state === 'completed');
    await untilOnline(first, 3);
    // Requests forwarded by another node also reach the new address.
    await second.expect('nodes', 'list');
    await second.kill();
    await second.up();
    await untilOnline(first, 3);
  });

  test('a real Serf agent with the cluster key becomes a gossip member but not a node', async (t) => {
    const machine = await bed.machine('agent');
    if ((await machine.execute('serf', ['version'])).exitCode !== 0) return t.skip('needs serf');
    const address = bed.lan.addressOf(machine);
    const peer = bed.lan.addressOf(second.machine);
    const agent = machine.start(
      'serf',
      [
        ...['agent', '-node=real', `-bind=${address}`, `-encrypt=${gossipKeyOf(second)}`],
        ...[`-join=${peer}`, '-rpc-addr=127.0.0.1:7373'],
      ],
      { isLongRunning: true },
    );
    await untilMembers(
      [first, second, third],
      `first alive, real alive, second alive, third alive`,
    );
    const real = (await second.json<MemberView[]>('members')).find(({ name }) => name === 'real');
    assert.equal(real?.node_id, null);
    assert.equal((await first.nodes()).length, 3);
    const seen = await until('the agent sees all members', async () => {
      const { stdout } = await machine.execute('serf', ['members']);
      return ['first', 'second', 'third', 'real'].every((name) =>
        new RegExp(`^${name} .*alive`, 'm').test(stdout),
      );
    });
    assert.ok(seen);
    await machine.expect('serf', 'leave');
    await agent.ended;
  });

  test('removing a node rotates the gossip key, and an offline node gets the new key later', async () => {
    const oldKey = gossipKeyOf(first);
    await second.kill();
    await first.expect('nodes', 'remove', 'third', '--yes');
    const newKey = await until('the key has changed', () => {
      const key = gossipKeyOf(first);
      return key !== oldKey && key;
    });
    await until('the removed node is forgotten', async () => {
      return (await membersAt(first)) === 'first alive, second failed';
    });
    await second.up();
    await until('the second node has the new key', () => gossipKeyOf(second) === newKey);
    await untilMembers([first, second], 'first alive, second alive');
    assert.equal(gossipKeyOf(third), oldKey);
    const types = (await eventsOf('third')).map(({ type }) => type);
    assert.equal(types.at(-1), 'node.removed');
  });

  test('a node leaves only when idle or forced, and can join again', async () => {
    const id = await first.submit(['--on', 'second'], 'sleep', '1000');
    await first.untilTask(id, 'runs', ({ state }) => state === 'running');
    const rejected = await second.muster(['leave', '--yes']);
    assert.equal(rejected.exitCode, 1);
    assert.match(rejected.stderr, /tasks are running on this node/);
    const left = await second.muster(['leave', '--yes', '--force']);
    assert.equal(left.exitCode, 0, left.stderr);
    await first.untilTask(id, 'is queued again', ({ state }) => state === 'queued');
    assert.deepEqual(
      (await first.nodes()).map(({ name }) => name),
      ['first'],
    );
    const { code } = await (await first.client()).request('POST /join/codes');
    await second.up({ join: code });
    await untilOnline(first, 2);
    await untilMembers([first, second], 'first alive, second alive');
    const controller = await first.muster(['leave', '--yes']);
    assert.match(controller.stderr, /a controller cannot leave/);
  });
});
