import assert from 'node:assert/strict';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import type { NetworkView } from '../../src/cluster/discovery/api.ts';
import type { JoinRequestView } from '../../src/cluster/enrolment/api.ts';
import type { MemberView } from '../../src/cluster/gossip/api.ts';
import { until } from '../support/until.ts';
import type { BeaconOrder } from './support/beacon-peer.ts';
import type { Running } from './support/execute.ts';
import type { Machine } from './support/machine.ts';
import type { MusterNode } from './support/muster-node.ts';
import { type TestBed, useTestBed } from './support/test-bed.ts';

const network = (node: MusterNode) =>
  node.client().then((client) => client.request('GET /network'));
const nodeHeard = async (by: MusterNode, name: string) =>
  (await network(by)).nodes.find((node) => node.name === name);
const untilHeard = (by: MusterNode, name: string) =>
  until(`${by.name} hears ${name}`, () => nodeHeard(by, name));
const untilNetwork = (node: MusterNode, what: string, isSo: (view: NetworkView) => boolean) =>
  until(what, async () => isSo(await network(node)));

/** A machine that hears and sends datagrams as anybody can. */
class BeaconPeer {
  readonly #program: Running;

  constructor(machine: Machine, address: string) {
    const path = join(import.meta.dirname, 'support', 'beacon-peer.ts');
    this.#program = machine.start(process.execPath, [path, address], {
      stdin: '',
      keepStdinOpen: true,
      isLasting: true,
    });
  }

  /** The next beacon of a node. */
  capture(name: string): Promise<string> {
    const before = this.#program.stdout.length;
    return until(`a beacon of ${name} is captured`, () => {
      const lines = this.#program.stdout.slice(before).split('\n').slice(0, -1);
      return lines.find((hex) => Buffer.from(hex, 'hex').includes(`"name":"${name}"`));
    });
  }

  send(bytes: string | Buffer, times = 1, perSecond = 100): void {
    const hex = typeof bytes === 'string' ? bytes : bytes.toString('hex');
    const order: BeaconOrder = { hex, times, perSecond };
    this.#program.child.stdin?.write(`${JSON.stringify(order)}\n`);
  }
}

describe('beacons on a LAN', () => {
  let bed: TestBed;
  let first: MusterNode;
  let second: MusterNode;
  let peer: BeaconPeer;

  useTestBed(async (made) => {
    bed = made;
    [first, second] = await bed.cluster(['first', 'second']);
    const machine = await bed.machine('peer');
    peer = new BeaconPeer(machine, bed.lan.addressOf(machine));
  });

  test('members hear each other by multicast', async () => {
    // A controller that asks a newcomer by unicast may hear that answer first.
    const byMulticast = (by: MusterNode, other: MusterNode) =>
      until(`${by.name} hears ${other.name} by multicast`, async () => {
        const node = await nodeHeard(by, other.name);
        return node?.channel === 'multicast' && node;
      });
    const heard = await byMulticast(first, second);
    await byMulticast(second, first);
    assert.equal(heard.address, `${bed.lan.addressOf(second.machine)}:47101`);
    // One clock for both, and what the packet took on a busy machine.
    assert.ok(Math.abs(heard.clock_ahead_ms) < 30_000, `${heard.clock_ahead_ms} ms ahead`);
  });

  test('a machine joins without an address, and is alive for all soon after its approval', async (t) => {
    const node = await bed.node('newcomer');
    const startedMs = performance.now();
    const joining = node.start(['join', '--yes'], { isLasting: true });
    const request = await until('it asks to be let in', async () => {
      const requests = await first.json<JoinRequestView[]>('nodes', 'requests');
      return requests.find(({ name, digits }) => name === 'newcomer' && digits !== null);
    });
    t.diagnostic(`asks after ${((performance.now() - startedMs) / 1000).toFixed(1)} s`);
    const shown = `${request.digits?.slice(0, 3)} ${request.digits?.slice(3)}`;
    await until('it shows the same digits', () => joining.stderr.includes(shown));
    assert.match(joining.stderr, /found home \([0-9a-f]{8}\) via first at 10\.77\.0\.1:7443/);
    const approvedMs = performance.now();
    await first.expect('nodes', 'approve', 'newcomer', '--digits', request.digits ?? '');
    const isAlive = async (on: MusterNode) =>
      (await on.json<MemberView[]>('members')).some(
        ({ name, status }) => name === 'newcomer' && status === 'alive',
      );
    await until(
      'it is alive for all',
      async () => (await isAlive(first)) && (await isAlive(second)),
    );
    const tookMs = performance.now() - approvedMs;
    t.diagnostic(`approved to alive for all: ${(tookMs / 1000).toFixed(2)} s (target 5 s)`);
    await untilHeard(first, 'newcomer');
  });

  test('a restart is accepted at once', async () => {
    const before = await untilHeard(first, 'second');
    const { restarted = 0 } = (await network(first)).counters;
    await second.kill();
    await second.up();
    await untilNetwork(
      first,
      'the new start counts',
      ({ counters }) => counters['restarted'] === restarted + 1,
    );
    const after = await untilHeard(first, 'second');
    assert.equal(after.id, before.id);
  });

  test('a captured beacon that is sent again or changed changes nothing', async () => {
    const captured = await peer.capture('second');
    await second.stop();
    const stoppedMs = performance.now();
    const { counters: before } = await network(first);
    const counted = (name: string) => async () =>
      ((await network(first)).counters[name] ?? 0) > (before[name] ?? 0);
    peer.send(captured);
    await until('the repetition is counted', counted('repeated'));
    const text = Buffer.from(captured, 'hex').toString();
    peer.send(Buffer.from(text.replace(/"seq":(\d)/, '"seq":9$1')));
    await until('the forgery is counted', counted('forged'));
    const askedMs = performance.now();
    const heard = await nodeHeard(first, 'second');
    assert.ok(heard === undefined || askedMs - heard.age_ms < stoppedMs, 'not heard since');
    await second.up();
    await untilHeard(first, 'second');
  });

  test('what is not signed, CoreLink or not, is shown apart', async () => {
    const heartbeat = {
      type: 'heartbeat',
      node_id: 'rig',
      gpus: [{ id: 0, model: 'GeForce RTX 3090', limit: '3.0 x 16' }],
      timestamp: '20FEB26 01:02:03utc',
      seq: 1e9,
      net_kbps: 1.5,
    };
    peer.send(Buffer.from(JSON.stringify(heartbeat)));
    await untilNetwork(first, 'it is shown', ({ unknown_peers: peers }) =>
      peers.some(({ kind, name, gpus }) => kind === 'unsigned' && name === 'rig' && gpus === 1),
    );
    assert.equal((await first.nodes()).length, 3);
    assert.match(await first.expect('network'), /rig +CoreLink, unsigned/);
  });

  test('10,000 packets of garbage per second leave a node responsive', async (t) => {
    peer.send(Buffer.alloc(1000, '{"type":"heartbeat",'), 30_000, 10_000);
    await untilNetwork(first, 'they come', ({ counters }) => (counters['throttled'] ?? 0) > 1000);
    const startedMs = performance.now();
    await first.status();
    const tookMs = performance.now() - startedMs;
    t.diagnostic(`status under garbage: ${tookMs.toFixed(0)} ms`);
    assert.equal((await untilHeard(first, 'second')).state, 'online');
  });

  test('an interface that goes and comes back is used again', async () => {
    await second.machine.expect('ip', 'link', 'delete', 'eth0');
    const isUsed = ({ interfaces }: NetworkView) =>
      interfaces.some(({ name, used }) => name === 'eth0' && used);
    await untilNetwork(second, 'it is gone', (view) => !isUsed(view));
    await bed.lan.plugIn(second.machine);
    await untilNetwork(second, 'it is back', isUsed);
    const { received = 0 } = (await network(second)).counters;
    await untilNetwork(
      second,
      'it hears',
      ({ counters }) => (counters['received'] ?? 0) > received,
    );
    await until(
      'it is heard',
      async () => ((await nodeHeard(first, 'second'))?.age_ms ?? 9e9) < 1000,
    );
  });

  test('a machine that gets another address is heard from there', async () => {
    const old = `${bed.lan.addressOf(second.machine)}/24`;
    await second.machine.expect('ip', 'address', 'delete', old, 'dev', 'eth0');
    await second.machine.expect('ip', 'address', 'add', '10.77.0.77/24', 'dev', 'eth0');
    await until('it is heard from there', async () =>
      (await nodeHeard(first, 'second'))?.address.startsWith('10.77.0.77:'),
    );
  });

  test('a node that is removed cannot prove any more that it is a member', async () => {
    await untilHeard(first, 'second');
    await first.expect('nodes', 'remove', 'second', '--yes');
    await untilNetwork(first, 'it is shown apart', ({ unknown_peers: peers }) =>
      peers.some(({ kind, name }) => kind === 'unproven' && name === 'second'),
    );
    assert.equal((await untilHeard(first, 'newcomer')).state, 'online');
  });
});

describe('two clusters on one LAN', () => {
  let bed: TestBed;
  let home: MusterNode;
  let lab: MusterNode;

  useTestBed(async (made) => {
    bed = made;
    [home] = await bed.cluster(['nas']);
    [lab] = await bed.cluster(['rig'], { env: { MUSTER_CLUSTER: 'lab' } });
  });

  test('each shows the other as another cluster', async () => {
    for (const [node, other, cluster] of [
      [home, 'rig', 'lab'],
      [lab, 'nas', 'home'],
    ] as const) {
      await untilNetwork(node, `${other} is seen`, ({ unknown_peers: peers }) =>
        peers.some(
          (one) => one.kind === 'foreign' && one.name === other && one.cluster === cluster,
        ),
      );
      assert.deepEqual((await network(node)).nodes, []);
    }
  });

  test('who joins without a choice is told of both', async () => {
    const node = await bed.node('undecided');
    const { exitCode, stderr } = await node.muster(['join', '--yes']);
    assert.equal(exitCode, 1);
    assert.match(stderr, /multiple clusters found/);
    assert.match(stderr, /home \([0-9a-f]{8}\) via nas at .*; lab \([0-9a-f]{8}\) via rig at /);
    await node.powerOff();
  });

  test('who joins at a terminal chooses one of them', async () => {
    const node = await bed.node('laptop');
    let terminal = node.startAtTerminal(['join']);
    await until('it asks which one', () => {
      // It listens for little longer than one beacon takes to come, and may have missed that.
      if (/Request to join .*\? \[y\/N\]/.test(terminal.stdout)) {
        terminal.child.stdin?.write('n\r');
        terminal = node.startAtTerminal(['join']);
      }
      return terminal.stdout.includes('Select a cluster [1-2]');
    });
    assert.match(terminal.stdout, /1 {2}home \([0-9a-f]{8}\) via nas at/);
    assert.match(terminal.stdout, /2 {2}lab \([0-9a-f]{8}\) via rig at/);
    terminal.child.stdin?.write('2\r');
    await until('lab is asked', async () => {
      const [request] = await lab.json<JoinRequestView[]>('nodes', 'requests');
      return request?.name === 'laptop' && request.digits !== null;
    });
    assert.deepEqual(await home.json<JoinRequestView[]>('nodes', 'requests'), []);
    await lab.expect('nodes', 'deny', 'laptop');
    const { exitCode, stdout } = await terminal.ended;
    assert.equal(exitCode, 7, stdout);
    await node.powerOff();
  });

  test('who joins at a terminal is asked before the only cluster is, and may say no', async () => {
    await home.stop();
    const node = await bed.node('tablet');
    const terminal = node.startAtTerminal(['join']);
    await until('it asks', () => /Request to join lab .*\? \[y\/N\]/.test(terminal.stdout));
    terminal.child.stdin?.write('n\r');
    const { exitCode, stdout } = await terminal.ended;
    assert.equal(exitCode, 1, stdout);
    assert.match(stdout, /no changes were made/);
    await node.powerOff();
  });
});

describe('a LAN that lets no multicast of IPv4 through', () => {
  let bed: TestBed;
  let first: MusterNode;
  let second: MusterNode;

  useTestBed(async (made) => {
    bed = made;
    await bed.lan.dropMulticast(['239.77.77.77']);
    [first, second] = await bed.cluster(['first', 'second']);
  });

  test('members hear each other by IPv6', async () => {
    const isByIpv6 = async (by: MusterNode, name: string) => {
      const heard = await nodeHeard(by, name);
      return heard?.channel === 'multicast' && heard.address.startsWith('[fe80:');
    };
    await until('the second is heard', () => isByIpv6(first, 'second'));
    await until('the first is heard', () => isByIpv6(second, 'first'));
  });

  test('machines that all get other addresses while they are down find each other, with gossip and links', async () => {
    await bed.lan.passMulticast();
    const nodes = [first, second];
    for (const node of nodes) await node.stop();
    for (const [i, { machine }] of nodes.entries()) {
      await machine.expect('ip', 'address', 'flush', 'dev', 'eth0', 'scope', 'global');
      await machine.expect('ip', 'address', 'add', `10.77.0.${100 + i}/24`, 'dev', 'eth0');
    }
    for (const node of nodes) await node.up();
    await until('all are online', async () =>
      (await first.nodes()).every(({ state }) => state === 'online'),
    );
    await until('gossip has all at their new addresses', async () => {
      const members = await first.json<MemberView[]>('members');
      return members.every(
        ({ status, address }) => status === 'alive' && /^10\.77\.0\.10[01]:/.test(address),
      );
    });
    const ran = await first.muster(['run', '--on', 'second', '--', 'echo', 'found']);
    assert.equal(ran.stdout, 'found\n', ran.stderr);
  });
});

describe('a LAN that lets no multicast through', () => {
  let bed: TestBed;
  let first: MusterNode;
  /** Somebody looks at the terminal in which the first node runs. */
  let up: Running;

  useTestBed(async (made) => {
    bed = made;
    await bed.lan.dropMulticast(['239.77.77.77', 'ff12::4d75:7374']);
    first = await bed.node('first');
    up = first.start(['up'], { isLasting: true });
    await until('it is up', () => up.stdout.includes('Node first of cluster home is up.'));
  });

  test('nothing is heard, and muster join says where it listened', async () => {
    const node = await bed.node('deaf');
    const { exitCode, stderr } = await node.muster(['join', '--yes']);
    assert.equal(exitCode, 6);
    assert.match(stderr, /listened on eth0 \(10\.77\.0\.\d+\)/);
    assert.match(stderr, /muster join ADDRESS\|CODE/);
  });

  test('a typed address works: the terminal of the other says who asks, and beacons go to and fro', async () => {
    const node = bed.nodes.find(({ name }) => name === 'deaf');
    assert.ok(node);
    const start = node.begin({ join: bed.lan.addressOf(first.machine) });
    const { digits } = await until('it shows digits', () =>
      start.reports.find((report) => 'digits' in report),
    );
    const shown = `${digits.slice(0, 3)} ${digits.slice(3)}`;
    const at = bed.lan.addressOf(node.machine);
    await until('the first says so', () =>
      up.stderr.includes(`deaf at ${at} requests to join, with verification digits ${shown}`),
    );
    await first.expect('nodes', 'approve', 'deaf');
    await start.ready;
    assert.equal((await untilHeard(first, 'deaf')).channel, 'unicast');
    assert.equal((await untilHeard(node, 'first')).channel, 'unicast');
    up.signal('SIGINT');
    await up.ended;
  });
});
