import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import type { MemberView } from '../../src/cluster/gossip/api.ts';
import type { EventView } from '../../src/observability/events/api.ts';
import { until } from '../support/until.ts';
import type { MusterNode } from './support/muster-node.ts';
import { type TestBed, untilOnline, useTestBed } from './support/test-bed.ts';

/** What gossip says at a node, as `name status`, in order; without the agent of Serf that was there. */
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

describe('membership in the daemon', () => {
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

  useTestBed(async (made) => {
    bed = made;
    [first, second, third] = await bed.cluster(['first', 'second', 'third']);
  });

  test('all see all within seconds, with who they are and how far away', async () => {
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

  test('a killed daemon is suspect when its link closes, offline when gossip says so', async (t) => {
    const client = await first.client();
    const before = (await client.request('GET /events', { limit: 1, kind: 'node' })).at(-1);
    assert.ok(before);
    // From a known event on: the connection may be there later than what happens.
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
    t.diagnostic(`kill -9 to suspect ${suspectMs} ms (target 200)`);
    t.diagnostic(`to offline ${afterMs('node.offline')} ms`);
    await third.up();
    await untilState(third, 'online');
    await untilMembers([first, second, third], allAlive);
    const causes = (await eventsOf('third')).slice(-3).map(({ type }) => type);
    assert.ok(causes.includes('node.online'));
  });

  test('who follows events again gets what it missed', async () => {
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

  test('a node that is cut off is given up by the others, and found again', async () => {
    await bed.lan.cut(third.machine);
    await untilMembers([first, second], 'first alive, second alive, third failed');
    await untilMembers([third], 'first failed, second failed, third alive');
    await untilState(third, 'offline');
    await bed.lan.heal(third.machine);
    await untilMembers([first, second, third], allAlive);
    await untilState(third, 'online');
  });

  test('a node that goes on purpose has left, and no controller is needed to see who is there', async () => {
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

  test('a controller that stood still accuses no one', async () => {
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
    const news = after.slice(after.findIndex(({ id }) => id === before?.id) + 1);
    // A link that was given up meanwhile is dialled again at once.
    assert.deepEqual(
      news.filter(({ type }) => type === 'node.offline'),
      [],
    );
  });

  test('a controller that gets another address is found there', async () => {
    const old = bed.lan.addressOf(first.machine);
    await first.machine.expect('ip', 'address', 'add', '10.77.0.200/24', 'dev', 'eth0');
    await first.machine.expect('ip', 'address', 'delete', `${old}/24`, 'dev', 'eth0');
    await first.machine.execute('ip', ['address', 'add', '10.77.0.200/24', 'dev', 'eth0']);
    await until('the others see it there', async () => {
      const members = await second.json<MemberView[]>('members');
      return members.some(
        ({ address, status }) => address === '10.77.0.200:7946' && status === 'alive',
      );
    });
    const id = await first.submit(['--on', 'second'], 'true');
    await first.untilTask(id, 'has run', ({ state }) => state === 'completed');
    await untilOnline(first, 3);
    // Calls that go through another node find it, too.
    await second.expect('nodes', 'list');
    await second.kill();
    await second.up();
    await untilOnline(first, 3);
  });

  test('a real Serf agent with the key of the cluster is a member, but no node', async (t) => {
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
      { isLasting: true },
    );
    await untilMembers(
      [first, second, third],
      `first alive, real alive, second alive, third alive`,
    );
    const real = (await second.json<MemberView[]>('members')).find(({ name }) => name === 'real');
    assert.equal(real?.node_id, null);
    assert.equal((await first.nodes()).length, 3);
    const seen = await until('the agent sees all', async () => {
      const { stdout } = await machine.execute('serf', ['members']);
      return ['first', 'second', 'third', 'real'].every((name) =>
        new RegExp(`^${name} .*alive`, 'm').test(stdout),
      );
    });
    assert.ok(seen);
    await machine.expect('serf', 'leave');
    await agent.ended;
  });

  test('after a removal the removed node is out of gossip, and who was away comes back', async () => {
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
    await until('it has the new key', () => gossipKeyOf(second) === newKey);
    await untilMembers([first, second], 'first alive, second alive');
    assert.equal(gossipKeyOf(third), oldKey);
    const types = (await eventsOf('third')).map(({ type }) => type);
    assert.equal(types.at(-1), 'node.removed');
  });

  test('a machine leaves its cluster when nothing runs there, and can join again', async () => {
    const id = await first.submit(['--on', 'second'], 'sleep', '1000');
    await first.untilTask(id, 'runs', ({ state }) => state === 'running');
    const refused = await second.muster(['leave', '--yes']);
    assert.equal(refused.exitCode, 1);
    assert.match(refused.stderr, /tasks run on this node/);
    const left = await second.muster(['leave', '--yes', '--force']);
    assert.equal(left.exitCode, 0, left.stderr);
    await first.untilTask(id, 'waits again', ({ state }) => state === 'queued');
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
