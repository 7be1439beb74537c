/** Tests which nodes may sleep and which are woken, on the nodes of a real dispatcher. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { unrestrictedLending } from '../../../domain/nodes/lending-rules.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { newRecord, registration, TestCluster } from '../../scheduler/testing/cluster.ts';
import { nodesToWake, sendersFor, sleepRefusal } from './decisions.ts';
import { broadcastAddress, isNeighbour, magicPacket, wakeDestinations } from './wake-on-lan.ts';

const idle = {
  isController: false,
  runsProvider: false,
  hasSender: true,
  isLastSender: false,
  waiting: [],
  wallMs: 0,
};

function fixture() {
  const cluster = new TestCluster();
  cluster.join('a');
  cluster.join('b');
  cluster.join('gpu', { gpus: 1 });
  const tasksOf = (count: number, resources: TaskSpec['resources'] = {}, needsOwnNode = false) =>
    Array.from({ length: count }, () => ({
      demand: cluster.dispatcher.view.demandFor({ command: ['true'], resources }, 'local'),
      needsOwnNode,
      avoids: () => false,
    }));
  const nodes = [...cluster.dispatcher.view.nodes()];
  const woken = (...args: Parameters<typeof tasksOf>) =>
    nodesToWake(nodes, tasksOf(...args), 0)
      .map(({ id }) => id)
      .join();
  return { cluster, nodes, tasksOf, woken };
}

test('only as many nodes are woken as the waiting tasks need', () => {
  const { cluster, woken } = fixture();
  assert.equal(woken(0), '');
  assert.equal(woken(4, { cpus: 1 }), 'a');
  assert.equal(woken(5, { cpus: 1 }), 'a,b');
  assert.equal(woken(2, { cpus: 1 }, true), 'a,b');
  assert.equal(woken(3, { gpus: 1 }), 'gpu');
  assert.equal(woken(1, { cpus: 5 }), '');
  cluster.drain('a', true);
  assert.equal(woken(1), 'b');
});

test('a controller, a busy node and the last node of a subnet stay awake', () => {
  const {
    cluster,
    nodes: [node],
    tasksOf,
  } = fixture();
  assert.ok(node);
  assert.equal(sleepRefusal(node, idle), null);
  assert.equal(sleepRefusal(node, { ...idle, waiting: tasksOf(1, { gpus: 1 }) }), null);
  assert.match(sleepRefusal(node, { ...idle, waiting: tasksOf(1) }) ?? '', /work is waiting/);
  assert.match(sleepRefusal(node, { ...idle, isController: true }) ?? '', /controller/);
  assert.match(sleepRefusal(node, { ...idle, hasSender: false }) ?? '', /subnet/);
  cluster.handle({
    type: 'submit',
    tasks: [newRecord('t', { requirements: { node: node.name } })],
  });
  cluster.commit();
  assert.match(sleepRefusal(node, idle) ?? '', /runs a task/);
});

test('a sleeping node gets no work until it registers again', () => {
  const { cluster } = fixture();
  cluster.handle({ type: 'asleep', nodeId: 'gpu' });
  cluster.handle({ type: 'submit', tasks: [newRecord('t', { resources: { gpus: 1 } })] });
  cluster.commit();
  assert.equal(cluster.dispatcher.view.task('t')?.state, 'queued');
  assert.equal(
    cluster.dispatcher.view.explain(0, { command: ['true'], resources: { gpus: 1 } }).summary,
    'name-gpu is asleep',
  );
  cluster.register('gpu', { gpus: 1 });
  cluster.commit();
  assert.equal(cluster.dispatcher.view.task('t')?.nodeId, 'gpu');
});

test('packets go only to the broadcast address of a real subnet', () => {
  assert.equal(
    Buffer.from(magicPacket(0x0a_1b_2c_3d_4e_5f)).toString('hex'),
    `ffffffffffff${'0a1b2c3d4e5f'.repeat(16)}`,
  );
  assert.equal(broadcastAddress('10.1.2.3/20'), '10.1.15.255');
  for (const cidr of ['10.0.0.1/32', '10.0.0.1/0', 'fe80::1/24', '10.0.0/24', ''])
    assert.equal(broadcastAddress(cidr), undefined);
  const neighbours = ['10.1.0.9', '10.1.16.9', '10.1.2.3', 'fe80::1'].map((address) =>
    isNeighbour('10.1.2.3/20', address),
  );
  assert.deepEqual(neighbours, [true, false, false, false]);
});

test('a sender broadcasts only in its own subnets, also if the prefix lengths differ', () => {
  const own = ['10.1.2.9/24', '172.17.0.1/16'];
  for (const cidr of ['10.1.2.3/24', '10.1.2.3/16', '10.1.2.3/25'])
    assert.deepEqual(wakeDestinations(cidr, own), ['10.1.2.255']);
  for (const cidr of [
    '8.8.8.8/24',
    '0.0.0.0/0',
    '10.1.2.3/32',
    'example.org/8',
    '172.17.0.1/16',
    '',
  ])
    assert.deepEqual(wakeDestinations(cidr, own), []);
});

test('an outbound-only node is woken only by a permanent node at its own site', () => {
  const cluster = new TestCluster();
  const machines = ['sleeper', 'neighbour', 'elsewhere', 'ephemeral'];
  for (const [at, id] of machines.entries()) {
    const member = { id, name: id, draining: false, isEphemeral: id === 'ephemeral' };
    cluster.handle({ type: 'enrolled', node: { ...member, outbound: 'setting' } });
    const data = registration();
    data.hardware_specs.network_interfaces = [{ name: 'eth0', address: `192.168.1.${at + 1}` }];
    cluster.handle({ type: 'register', nodeId: id, session: 1, data });
  }
  cluster.commit();
  const nodes = [...cluster.dispatcher.view.nodes()];
  const [sleeper] = nodes;
  assert.ok(sleeper);
  const sendersWith = (...sources: readonly string[]) =>
    sendersFor(
      sleeper,
      { mac: 1, cidr: '192.168.1.1/24' },
      nodes,
      ({ id }) => sources[machines.indexOf(id)],
    ).map(({ id }) => id);
  const site = '203.0.113.1';
  const otherSite = '198.51.100.1';
  assert.deepEqual(sendersWith(site, site, otherSite, site), ['neighbour']);
  assert.deepEqual(sendersWith('192.168.1.1', '192.168.1.2', otherSite, '192.168.1.4'), [
    'neighbour',
  ]);
});

test('a node stays awake if others depend on it, or if no work could wake it', () => {
  const {
    nodes: [node],
  } = fixture();
  assert.ok(node);
  assert.match(sleepRefusal(node, { ...idle, runsProvider: true }) ?? '', /provider/);
  assert.match(sleepRefusal(node, { ...idle, isLastSender: true }) ?? '', /sleeping nodes/);
  const closed = { is_open: false, reasons: ['in use'], cpus: 4, memory_bytes: 2 ** 33 };
  node.lend({ ...closed, next_change_at: null, rules: unrestrictedLending });
  assert.match(sleepRefusal(node, idle) ?? '', /user activity/);
  node.lend({ ...closed, next_change_at: 1000, rules: unrestrictedLending });
  assert.equal(sleepRefusal(node, idle), null, 'the node is outside its lending hours');
  node.lend({ ...closed, next_change_at: null, rules: { ...unrestrictedLending, is_on: false } });
  assert.equal(sleepRefusal(node, idle), null, 'the owner has turned lending off');
});
