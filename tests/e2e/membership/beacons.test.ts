/** End-to-end tests of discovery by beacons, on LANs with and without working multicast. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import type { NetworkView } from '../../../src/cluster/membership/discovery/api.ts';
import type { JoinRequestView } from '../../../src/cluster/membership/enrolment/api.ts';
import type { MemberView } from '../../../src/cluster/membership/gossip/api.ts';
import { until } from '../../support/until.ts';
import type { BeaconOrder } from '../support/beacon-peer.ts';
import type { Running } from '../support/execute.ts';
import type { Machine } from '../support/machine.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { type TestBed, useTestBed } from '../support/test-bed.ts';

const network = (node: MusterNode) =>
  node.client().then((client) => client.request('GET /network'));
const discoveredNode = async (observer: MusterNode, name: string) =>
  (await network(observer)).nodes.find((node) => node.name === name);
const untilDiscovered = (observer: MusterNode, name: string) =>
  until(`${observer.name} receives a beacon from ${name}`, () => discoveredNode(observer, name));
const untilNetwork = (node: MusterNode, label: string, predicate: (view: NetworkView) => boolean) =>
  until(label, async () => predicate(await network(node)));

/** An unauthenticated machine on the LAN that captures and sends raw datagrams. */
class BeaconPeer {
  readonly #program: Running;

  constructor(machine: Machine, address: string) {
    const path = join(import.meta.dirname, '../support/beacon-peer.ts');
    this.#program = machine.start(process.execPath, [path, address], {
      stdin: '',
      keepStdinOpen: true,
      isLongRunning: true,
    });
  }

  /** Waits for the next beacon from the named node and returns it in hex. */
  capture(name: string): Promise<string> {
    const before = this.#program.stdout.length;
    return until(`a beacon of ${name} is captured`, () => {
      const lines = this.#program.stdout.slice(before).split('\n').slice(0, -1);
      return lines.find((hex) => Buffer.from(hex, 'hex').includes(`"node_id":"${name}"`));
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

  useTestBed(async (testBed) => {
    bed = testBed;
    [first, second] = await bed.cluster(['first', 'second']);
    const machine = await bed.machine('peer');
    peer = new BeaconPeer(machine, bed.lan.addressOf(machine));
  });

  test('members discover each other by multicast', async () => {
    // The controller probes a new node by unicast, so the unicast reply may arrive first.
    const byMulticast = (observer: MusterNode, other: MusterNode) =>
      until(`${observer.name} receives a multicast beacon from ${other.name}`, async () => {
        const node = await discoveredNode(observer, other.name);
        return node?.channel === 'multicast' && node;
      });
    const discovered = await byMulticast(first, second);
    await byMulticast(second, first);
    assert.equal(discovered.address, `${bed.lan.addressOf(second.machine)}:47101`);
    // Both nodes share a clock, so the offset is only the packet delay on a busy machine.
    assert.ok(
      Math.abs(discovered.clock_ahead_ms) < 30_000,
      `${discovered.clock_ahead_ms} ms ahead`,
    );
  });

  test('a machine joins without an address and is seen as alive soon after approval', async (t) => {
    const node = await bed.node('newcomer');
    const startedMs = performance.now();
    const joining = node.start(['join', '--yes'], { isLongRunning: true });
    const request = await until('the join request arrives', async () => {
      const requests = await first.json<JoinRequestView[]>('nodes', 'requests');
      return requests.find(({ name, digits }) => name === 'newcomer' && digits !== null);
    });
    t.diagnostic(`join request after ${((performance.now() - startedMs) / 1000).toFixed(1)} s`);
    const shown = `${request.digits?.slice(0, 3)} ${request.digits?.slice(3)}`;
    await until('the joining node shows the same digits', () => joining.stderr.includes(shown));
    assert.match(joining.stderr, /found home \([0-9a-f]{8}\) via first at 10\.77\.0\.1:7443/);
    const approvedMs = performance.now();
    await first.expect('nodes', 'approve', 'newcomer', '--digits', request.digits ?? '');
    const isAlive = async (on: MusterNode) =>
      (await on.json<MemberView[]>('members')).some(
        ({ name, status }) => name === 'newcomer' && status === 'alive',
      );
    await until(
      'all members see the new node as alive',
      async () => (await isAlive(first)) && (await isAlive(second)),
    );
    const tookMs = performance.now() - approvedMs;
    t.diagnostic(
      `from approval to alive on all members: ${(tookMs / 1000).toFixed(2)} s (target 5 s)`,
    );
    await untilDiscovered(first, 'newcomer');
  });

  test('beacons from a restarted node are accepted immediately', async () => {
    const before = await untilDiscovered(first, 'second');
    const { restarted = 0 } = (await network(first)).counters;
    await second.kill();
    await second.up();
    await untilNetwork(
      first,
      'the restart is counted',
      ({ counters }) => counters['restarted'] === restarted + 1,
    );
    const after = await untilDiscovered(first, 'second');
    assert.equal(after.id, before.id);
  });

  test('replayed and modified beacons are ignored', async () => {
    const captured = await peer.capture('second');
    await second.stop();
    const stoppedMs = performance.now();
    const { counters: before } = await network(first);
    const counted = (name: string) => async () =>
      ((await network(first)).counters[name] ?? 0) > (before[name] ?? 0);
    peer.send(captured);
    await until('the replay is counted', counted('repeated'));
    const text = Buffer.from(captured, 'hex').toString();
    peer.send(Buffer.from(text.replace(/"seq":(\d)/, '"seq":9$1')));
    await until('the forgery is counted', counted('forged'));
    const queriedMs = performance.now();
    const discovered = await discoveredNode(first, 'second');
    assert.ok(
      discovered === undefined || queriedMs - discovered.age_ms < stoppedMs,
      'no beacon was accepted after the node stopped',
    );
    await second.up();
    await untilDiscovered(first, 'second');
  });

  test('unsigned beacons, such as CoreLink heartbeats, are listed as unknown peers', async () => {
    const heartbeat = {
      type: 'heartbeat',
      node_id: 'rig',
      gpus: [{ id: 0, model: 'GeForce RTX 3090', limit: '3.0 x 16' }],
      timestamp: '20FEB26 01:02:03utc',
      seq: 1e9,
      net_kbps: 1.5,
    };
    peer.send(Buffer.from(JSON.stringify(heartbeat)));
    await untilNetwork(first, 'the peer is listed', ({ unknown_peers: peers }) =>
      peers.some(({ kind, name, gpus }) => kind === 'unsigned' && name === 'rig' && gpus === 1),
    );
    assert.equal((await first.nodes()).length, 3);
    assert.match(await first.expect('network'), /rig +CoreLink, unsigned.*GeForce RTX 3090/);
  });

  test('a node stays responsive under 10,000 garbage packets per second', async (t) => {
    peer.send(Buffer.alloc(1000, '{"type":"heartbeat",'), 30_000, 10_000);
    await untilNetwork(
      first,
      'packets are throttled',
      ({ counters }) => (counters['throttled'] ?? 0) > 1000,
    );
    const startedMs = performance.now();
    await first.status();
    const tookMs = performance.now() - startedMs;
    t.diagnostic(`status latency during the flood: ${tookMs.toFixed(0)} ms`);
    assert.equal((await untilDiscovered(first, 'second')).state, 'online');
  });

  test('an interface that is removed and re-added is used again', async () => {
    await second.machine.expect('ip', 'link', 'delete', 'eth0');
    const isUsed = ({ interfaces }: NetworkView) =>
      interfaces.some(({ name, used }) => name === 'eth0' && used);
    await untilNetwork(second, 'the interface is unused', (view) => !isUsed(view));
    await bed.lan.plugIn(second.machine);
    await untilNetwork(second, 'the interface is used again', isUsed);
    const { received = 0 } = (await network(second)).counters;
    await untilNetwork(
      second,
      'the second node receives beacons',
      ({ counters }) => (counters['received'] ?? 0) > received,
    );
    await until(
      'the first node receives beacons from the second',
      async () => ((await discoveredNode(first, 'second'))?.age_ms ?? 9e9) < 1000,
    );
  });

  test('beacons from a machine whose address changes arrive from the new address', async () => {
    const old = `${bed.lan.addressOf(second.machine)}/24`;
    await second.machine.expect('ip', 'address', 'delete', old, 'dev', 'eth0');
    await second.machine.expect('ip', 'address', 'add', '10.77.0.77/24', 'dev', 'eth0');
    await until('a beacon arrives from the new address', async () =>
      (await discoveredNode(first, 'second'))?.address.startsWith('10.77.0.77:'),
    );
  });

  test('a removed node can no longer prove its membership', async () => {
    await untilDiscovered(first, 'second');
    await first.expect('nodes', 'remove', 'second', '--yes');
    await untilNetwork(first, 'the node is listed as an unknown peer', ({ unknown_peers: peers }) =>
      peers.some(({ kind, name }) => kind === 'unproven' && name === 'second'),
    );
    assert.equal((await untilDiscovered(first, 'newcomer')).state, 'online');
  });
});

describe('two clusters on one LAN', () => {
  let bed: TestBed;
  let home: MusterNode;
  let lab: MusterNode;

  useTestBed(async (testBed) => {
    bed = testBed;
    [home] = await bed.cluster(['nas']);
    [lab] = await bed.cluster(['rig'], { env: { MUSTER_CLUSTER: 'lab' } });
  });

  test('each cluster lists the other as foreign', async () => {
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

  test('muster join without a chosen cluster fails and lists both', async () => {
    const node = await bed.node('undecided');
    const { exitCode, stderr } = await node.muster(['join', '--yes']);
    assert.equal(exitCode, 1);
    assert.match(stderr, /multiple clusters found/);
    assert.match(stderr, /home \([0-9a-f]{8}\) via nas at .*; lab \([0-9a-f]{8}\) via rig at /);
    await node.powerOff();
  });

  test('muster join in a terminal prompts for a cluster', async () => {
    const node = await bed.node('laptop');
    // As root, the command runs a second time without privileges, and must then neither prompt nor record.
    const command = ['join', '--lent'];
    let terminal = node.startAtTerminal(command);
    await until('the cluster prompt appears', () => {
      // Discovery lasts little longer than one beacon interval, so it may miss one of the clusters.
      if (/Request to join .*\? \[y\/N\]/.test(terminal.stdout)) {
        terminal.child.stdin?.write('n\r');
        terminal = node.startAtTerminal(command);
      }
      return terminal.stdout.includes('Select a cluster [1-2]');
    });
    assert.match(terminal.stdout, /1 {2}home \([0-9a-f]{8}\) via nas at/);
    assert.match(terminal.stdout, /2 {2}lab \([0-9a-f]{8}\) via rig at/);
    terminal.child.stdin?.write('2\r');
    await until('lab receives the join request', async () => {
      const [request] = await lab.json<JoinRequestView[]>('nodes', 'requests');
      return request?.name === 'laptop' && request.digits !== null;
    });
    assert.deepEqual(await home.json<JoinRequestView[]>('nodes', 'requests'), []);
    await lab.expect('nodes', 'deny', 'laptop');
    const { exitCode, stdout } = await terminal.ended;
    assert.equal(exitCode, 7, stdout);
    await node.powerOff();
  });

  test('muster join in a terminal asks for confirmation before contacting the only cluster', async () => {
    await home.stop();
    const node = await bed.node('tablet');
    const terminal = node.startAtTerminal(['join']);
    await until('the confirmation prompt appears', () =>
      /Request to join lab .*\? \[y\/N\]/.test(terminal.stdout),
    );
    terminal.child.stdin?.write('n\r');
    const { exitCode, stdout } = await terminal.ended;
    assert.equal(exitCode, 1, stdout);
    assert.match(stdout, /no changes were made/);
    await node.powerOff();
  });
});

describe('a LAN that blocks IPv4 multicast', () => {
  let bed: TestBed;
  let first: MusterNode;
  let second: MusterNode;

  useTestBed(async (testBed) => {
    bed = testBed;
    await bed.lan.dropMulticast(['239.77.77.77']);
    [first, second] = await bed.cluster(['first', 'second']);
  });

  test('members discover each other over IPv6', async () => {
    const isByIpv6 = async (observer: MusterNode, name: string) => {
      const discovered = await discoveredNode(observer, name);
      return discovered?.channel === 'multicast' && discovered.address.startsWith('[fe80:');
    };
    await until('the second node is discovered', () => isByIpv6(first, 'second'));
    await until('the first node is discovered', () => isByIpv6(second, 'first'));
  });

  test('gossip and control links recover when all addresses change while the nodes are down', async () => {
    await bed.lan.passMulticast();
    const nodes = [first, second];
    for (const node of nodes) await node.stop();
    for (const [i, { machine }] of nodes.entries()) {
      await machine.expect('ip', 'address', 'flush', 'dev', 'eth0', 'scope', 'global');
      await machine.expect('ip', 'address', 'add', `10.77.0.${100 + i}/24`, 'dev', 'eth0');
    }
    for (const node of nodes) await node.up();
    await until('all nodes are online', async () =>
      (await first.nodes()).every(({ state }) => state === 'online'),
    );
    await until('gossip lists all members at their new addresses', async () => {
      const members = await first.json<MemberView[]>('members');
      return members.every(
        ({ status, address }) => status === 'alive' && /^10\.77\.0\.10[01]:/.test(address),
      );
    });
    const ran = await first.muster(['run', '--on', 'second', '--', 'echo', 'found']);
    assert.equal(ran.stdout, 'found\n', ran.stderr);
  });
});

describe('a LAN that blocks all multicast', () => {
  let bed: TestBed;
  let first: MusterNode;
  /** The foreground `muster up` process of the first node. The tests read its output. */
  let up: Running;

  useTestBed(async (testBed) => {
    bed = testBed;
    await bed.lan.dropMulticast(['239.77.77.77', 'ff12::4d75:7374']);
    first = await bed.node('first');
    up = first.start(['up'], { isLongRunning: true });
    await until('the node is up', () => up.stdout.includes('Node first of cluster home is up.'));
  });

  test('muster join finds no cluster and reports where it listened', async () => {
    const node = await bed.node('deaf');
    const { exitCode, stderr } = await node.muster(['join', '--yes']);
    assert.equal(exitCode, 6);
    assert.match(stderr, /listened on eth0 \(10\.77\.0\.\d+\)/);
    assert.match(stderr, /muster join ADDRESS or muster join CODE/);
  });

  test('joining by address works: the controller prints the request, and beacons use unicast', async () => {
    const node = bed.nodes.find(({ name }) => name === 'deaf');
    assert.ok(node);
    const start = node.begin({ join: bed.lan.addressOf(first.machine) });
    const { digits } = await until('the joining node shows its digits', () =>
      start.reports.find((report) => 'digits' in report),
    );
    const shown = `${digits.slice(0, 3)} ${digits.slice(3)}`;
    const at = bed.lan.addressOf(node.machine);
    await until('the first node prints the request', () =>
      up.stderr.includes(`deaf at ${at} requests to join, with verification digits ${shown}`),
    );
    await first.expect('nodes', 'approve', 'deaf');
    await start.ready;
    assert.equal((await untilDiscovered(first, 'deaf')).channel, 'unicast');
    assert.equal((await untilDiscovered(node, 'first')).channel, 'unicast');
    up.signal('SIGINT');
    await up.ended;
  });
});
