/**
 * End-to-end tests of joining a cluster, removing a node and starting from a copied data directory.
 */
import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { describe, test } from 'node:test';
import type {
  JoinCodeView,
  JoinRequestView,
} from '../../../src/cluster/membership/enrolment/api.ts';
import type { NodeView } from '../../../src/core/nodes/api/nodes.ts';
import { until } from '../../support/until.ts';
import { copyHome } from '../support/copy-home.ts';
import { fakeClock } from '../support/fake-clock.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { type TestBed, useTestBed } from '../support/test-bed.ts';

describe('joining a cluster', () => {
  let bed: TestBed;
  let first: MusterNode;
  /** The join code that the first test used up. */
  let usedCode: string;

  const invite = async (...flags: readonly string[]) =>
    (await first.json<JoinCodeView>('nodes', 'invite', ...flags)).code;
  const nodeOf = async (name: string): Promise<NodeView | undefined> =>
    (await first.nodes()).find((node) => node.name === name);
  const untilState = (name: string, state: NodeView['state']) =>
    until(`${name} is ${state}`, async () => (await nodeOf(name))?.state === state);
  /** Creates a node, joins it with a new code and waits until it is online. */
  const joinNode = async (name: string, options = {}): Promise<MusterNode> => {
    const node = await bed.node(name);
    await node.up({ ...options, join: await invite() });
    await untilState(name, 'online');
    return node;
  };

  useTestBed(async (testBed) => {
    bed = testBed;
    [first] = await bed.cluster(['first']);
  });

  test('a node joins with a code and then runs a task', async (t) => {
    const node = await bed.node('coded');
    usedCode = await invite();
    const startedMs = performance.now();
    await node.up({ join: usedCode });
    const id = await first.submit(['--on', 'coded'], 'hostname');
    await first.untilTask(id, 'has run', ({ state }) => state === 'completed');
    const tookMs = performance.now() - startedMs;
    t.diagnostic(`join to first task finished: ${(tookMs / 1000).toFixed(2)} s (target 5 s)`);
    assert.equal(await first.expect('tasks', 'logs', id), 'coded\n');
    assert.deepEqual((await nodeOf('coded'))?.roles, ['worker', 'memory']);
    await node.powerOff();
  });

  test('a container joins through MUSTER_JOIN and restarts with the variable still set', async () => {
    const node = await bed.node('contained');
    const env = { MUSTER_JOIN: await invite() };
    await node.up({ env });
    await untilState('contained', 'online');
    await node.down();
    await untilState('contained', 'left');
    await node.up({ env });
    await untilState('contained', 'online');
    await node.powerOff();
  });

  test('a used, expired or mistyped code is rejected with the reason', async () => {
    const node = await bed.node('refused');
    // Create this code last, because creating a code deletes the expired ones.
    const { code: expired, expires_at } = await (await first.client()).request('POST /join/codes', {
      ttl_ms: 1000,
    });
    const mistyped = `${usedCode.slice(0, -1)}${usedCode.endsWith('0') ? '1' : '0'}`;
    await until('the code has expired', () => Date.now() > Date.parse(expires_at));
    for (const [code, message] of [
      [usedCode, /used/],
      [expired, /expired/],
      [mistyped, /typing mistake/],
      ['muster1-', /incomplete/],
    ] as const) {
      await assert.rejects(node.up({ join: code }), { name: 'MusterError', message });
    }
    assert.equal(await nodeOf('refused'), undefined);
  });

  test('joining fails promptly when the address in the code is unreachable', async () => {
    const code = await invite();
    const node = await bed.node('lonely');
    await bed.lan.cut(node.machine);
    await assert.rejects(node.up({ join: code }), { code: /^(TIMEOUT|UNAVAILABLE)$/ });
    await bed.lan.heal(node.machine);
    await node.up({ join: code });
    await untilState('lonely', 'online');
  });

  test('an admin approves a join request after comparing the six digits on both sides', async () => {
    const node = await bed.node('asking');
    const start = node.begin({ join: bed.lan.addressOf(first.machine) });
    const report = await until('the joining node shows its digits', () =>
      start.reports.find((line) => 'digits' in line),
    );
    const [request] = await first.json<JoinRequestView[]>('nodes', 'requests');
    assert.ok(request);
    assert.deepEqual(
      [request.name, request.digits, request.address],
      ['asking', report.digits, bed.lan.addressOf(node.machine)],
    );
    assert.match(report.digits, /^[0-9]{6}$/);
    const wrong = report.digits === '000000' ? '000001' : '000000';
    const rejected = await first.muster(['nodes', 'approve', 'asking', '--digits', wrong]);
    assert.notEqual(rejected.exitCode, 0);
    await first.expect('nodes', 'approve', 'asking', '--digits', report.digits);
    await start.ready;
    await untilState('asking', 'online');
  });

  test('a denied join request fails with PERMISSION_DENIED', async () => {
    const node = await bed.node('denied');
    const start = node.begin({ join: bed.lan.addressOf(first.machine) });
    await until('the joining node shows its digits', () =>
      start.reports.some((line) => 'digits' in line),
    );
    await first.expect('nodes', 'deny', 'denied');
    await assert.rejects(start.ready, { code: 'PERMISSION_DENIED' });
  });

  test('a duplicate name gets a numeric suffix that persists across restarts', async () => {
    const twin = await joinNode('twin');
    const other = await bed.node('twin2');
    await other.up({ join: await invite(), args: ['--name', 'twin'] });
    await untilState('twin-2', 'online');
    await other.down();
    await other.up({ args: ['--name', 'twin'] });
    await untilState('twin-2', 'online');
    assert.equal((await first.nodes()).filter(({ name }) => name.startsWith('twin')).length, 2);
    await twin.powerOff();
    await other.powerOff();
  });

  test('a removed node is rejected everywhere, and its tasks are rescheduled', async () => {
    const node = bed.nodes.find(({ name }) => name === 'lonely');
    assert.ok(node);
    const others = (await first.nodes()).filter(({ name }) => name !== 'lonely');
    for (const { name } of others) await first.expect('nodes', 'drain', name);
    const id = await first.submit(['--isolation', 'limits'], 'sleep', '1000');
    await first.untilTask(id, 'runs on the node to be removed', (task) => {
      return task.state === 'running' && task.node === 'lonely';
    });
    await first.expect('nodes', 'remove', 'lonely', '--yes');
    for (const { name } of others) await first.expect('nodes', 'undrain', name);
    await first.untilTask(id, 'runs elsewhere', (task) => {
      return task.state === 'running' && task.node !== 'lonely';
    });
    assert.equal(await nodeOf('lonely'), undefined);
    const assertRejected = async () => {
      const { exitCode, stderr } = await node.muster(['nodes', 'list']);
      assert.equal(exitCode, 5);
      assert.match(stderr, /not a member of the cluster.*muster join --new-identity/s);
    };
    await assertRejected();
    await node.kill();
    await node.up();
    await until('the controller logs the rejected link', () =>
      first.log().includes('control link rejected'),
    );
    await until('the removed node logs the rejection', () =>
      node.log().includes('closed the link before registration'),
    );
    await assertRejected();
    const { exitCode, stdout } = await node.muster(['doctor']);
    assert.equal(exitCode, 1);
    assert.match(stdout, /not a member of the cluster.*muster join --new-identity/s);
    const restarted = await node.muster(['system', 'restart']);
    assert.match(restarted.stderr, /rejects this node.*not a member.*join --new-identity/);
    await node.powerOff();
    await first.expect('tasks', 'cancel', id);
  });

  test('up, status and restart report that the controller rejects a clone', async () => {
    const original = bed.nodes.find(({ name }) => name === 'asking');
    assert.ok(original);
    const clone = await bed.node('clone');
    await copyHome(original, clone);
    // `--moved` keeps the identity, as the machine id on a cloned disk does.
    await clone.up({ args: ['--moved'] });
    const address = bed.lan.addressOf(original.machine);
    for (const command of [['up', '--detach'], ['status'], ['system', 'restart']]) {
      const { stderr } = await clone.muster(command);
      assert.match(stderr, new RegExp(`rejects this node.* ${address} .*--new-identity`));
    }
    assert.doesNotMatch((await original.muster(['status'])).stderr, /rejects/);
    await clone.powerOff();
  });

  test('a data directory copied to another machine gets a new node identity', async () => {
    const original = bed.nodes.find(({ name }) => name === 'asking');
    assert.ok(original);
    const copy = await bed.node('copy');
    await copyHome(original, copy);
    await copy.up();
    assert.match(copy.log(), /copied from another machine; creating a new node identity/);
    assert.deepEqual(
      (await copy.nodes()).map(({ name }) => name),
      ['copy'],
      'the copy is not a member of the cluster',
    );
    assert.equal(await nodeOf('copy'), undefined);
    assert.equal((await nodeOf('asking'))?.state, 'online');
    assert.equal(
      (await first.muster(['run', '--on', 'asking', '--', 'hostname'])).stdout,
      'asking\n',
    );
    await copy.powerOff();
    await original.powerOff();
  });

  test('a copied controller refuses to start, because two controllers would lose work', async () => {
    const copy = await bed.node('second');
    await copyHome(first, copy);
    await assert.rejects(copy.up(), {
      code: 'INVALID_CONFIG',
      message: /belongs to another machine/,
    });
    // --moved skips the machine check, as if the copy were on the same machine or on a clone.
    await assert.rejects(copy.up({ args: ['--moved'] }), {
      code: 'CONFLICT',
      message: /another daemon with the identity of this node is running/,
    });
  });

  test('a controller that restarts while its moved copy is running yields to the copy', async () => {
    const old = await bed.node('old');
    const copy = await bed.node('young');
    await old.up();
    const id = await old.submit(['--on', 'nowhere', '--queue-if-unsatisfiable'], 'true');
    await old.stop();
    await copyHome(old, copy);
    await copy.up({ args: ['--moved'] });
    // The old controller either refuses to start or stops as soon as it detects the copy.
    await old.up().catch(() => {});
    await until('the old controller stops', () => !old.isRunning);
    await assert.rejects(old.up(), { code: 'CONFLICT', message: /another daemon/ });
    assert.match(await copy.expect('events'), /a copy of this controller was started/);
    await until('an alert fires', async () => {
      return /copy of the controller.*ca regen --compromised/s.test(await copy.expect('alerts'));
    });
    assert.equal((await copy.task(id)).state, 'queued');
    await copy.stop();
    await old.up();
    await old.stop();
  });

  for (const [name, offset, description] of [
    ['behind', '-3540s', 'almost an hour behind'],
    ['ahead', '+3600s', 'an hour ahead'],
  ] as const) {
    test(`a machine whose clock is ${description} joins and works`, async (t) => {
      const env = await fakeClock(offset);
      if (env === undefined) return t.skip('libfaketime is not installed');
      const node = await joinNode(name, { env });
      const log = JSON.parse((await readFile(node.logPath, 'utf8')).split('\n', 1)[0] ?? '{}');
      assert.ok(
        Math.abs(Date.parse(log.time) - Date.now()) > 3500_000,
        "the node's clock is skewed",
      );
      const ran = await first.muster(['run', '--on', name, '--', 'echo', 'on time']);
      assert.deepEqual([ran.exitCode, ran.stdout], [0, 'on time\n'], ran.stderr);
      const reverse = await node.muster(['run', '--on', 'first', '--', 'echo', 'and back']);
      assert.deepEqual([reverse.exitCode, reverse.stdout], [0, 'and back\n'], reverse.stderr);
      await node.powerOff();
    });
  }
});
