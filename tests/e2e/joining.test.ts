import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { describe, test } from 'node:test';
import type { JoinCodeView, JoinRequestView } from '../../src/cluster/enrolment/api.ts';
import type { NodeView } from '../../src/cluster/nodes/api.ts';
import { until } from '../support/until.ts';
import { copyHome } from './support/copy-home.ts';
import { fakeClock } from './support/fake-clock.ts';
import type { MusterNode } from './support/muster-node.ts';
import { type TestBed, useTestBed } from './support/test-bed.ts';

describe('joining a cluster', () => {
  let bed: TestBed;
  let first: MusterNode;
  /** The code that let the first one in. */
  let used: string;

  const invite = async (...flags: readonly string[]) =>
    (await first.json<JoinCodeView>('nodes', 'invite', ...flags)).code;
  const nodeOf = async (name: string): Promise<NodeView | undefined> =>
    (await first.nodes()).find((node) => node.name === name);
  const untilState = (name: string, state: NodeView['state']) =>
    until(`${name} is ${state}`, async () => (await nodeOf(name))?.state === state);
  /** A node that joined with a code. */
  const joined = async (name: string, options = {}): Promise<MusterNode> => {
    const node = await bed.node(name);
    await node.up({ ...options, join: await invite() });
    await untilState(name, 'online');
    return node;
  };

  useTestBed(async (made) => {
    bed = made;
    [first] = await bed.cluster(['first']);
  });

  test('a code from one machine lets another in, which then runs a task', async (t) => {
    const node = await bed.node('coded');
    used = await invite();
    const startedMs = performance.now();
    await node.up({ join: used });
    const id = await first.submit(['--on', 'coded'], 'hostname');
    await first.untilTask(id, 'has run', ({ state }) => state === 'completed');
    const tookMs = performance.now() - startedMs;
    t.diagnostic(`join to first task finished: ${(tookMs / 1000).toFixed(2)} s (target 5 s)`);
    assert.equal(await first.expect('tasks', 'logs', id), 'coded\n');
    assert.deepEqual((await nodeOf('coded'))?.roles, ['worker', 'memory']);
    await node.powerOff();
  });

  test('a container joins by a variable at its first start, and stays a member with it', async () => {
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

  test('a code that was used, has expired or has a mistake is refused with the reason', async () => {
    const node = await bed.node('refused');
    // The last one: each new code clears away those that have expired.
    const { code: expired, expires_at } = await (await first.client()).request('POST /join/codes', {
      ttl_ms: 1000,
    });
    const mistyped = `${used.slice(0, -1)}${used.endsWith('0') ? '1' : '0'}`;
    await until('the code has expired', () => Date.now() > Date.parse(expires_at));
    for (const [code, message] of [
      [used, /used/],
      [expired, /expired/],
      [mistyped, /typing mistake/],
      ['muster1-', /incomplete/],
    ] as const) {
      await assert.rejects(node.up({ join: code }), { name: 'MusterError', message });
    }
    assert.equal(await nodeOf('refused'), undefined);
  });

  test('a code whose machine cannot be reached is refused in time', async () => {
    const code = await invite();
    const node = await bed.node('lonely');
    await bed.lan.cut(node.machine);
    await assert.rejects(node.up({ join: code }), { code: /^(TIMEOUT|UNAVAILABLE)$/ });
    await bed.lan.heal(node.machine);
    await node.up({ join: code });
    await untilState('lonely', 'online');
  });

  test('a person lets a machine in after comparing six digits that both sides show', async () => {
    const node = await bed.node('asking');
    const start = node.begin({ join: bed.lan.addressOf(first.machine) });
    const report = await until('it shows digits', () =>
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
    const refused = await first.muster(['nodes', 'approve', 'asking', '--digits', wrong]);
    assert.notEqual(refused.exitCode, 0);
    await first.expect('nodes', 'approve', 'asking', '--digits', report.digits);
    await start.ready;
    await untilState('asking', 'online');
  });

  test('a machine that is denied is told so', async () => {
    const node = await bed.node('denied');
    const start = node.begin({ join: bed.lan.addressOf(first.machine) });
    await until('it shows digits', () => start.reports.some((line) => 'digits' in line));
    await first.expect('nodes', 'deny', 'denied');
    await assert.rejects(start.ready, { code: 'PERMISSION_DENIED' });
  });

  test('a taken name gets a number, and keeps it', async () => {
    const twin = await joined('twin');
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

  test('a removed node is refused everywhere, and its tasks go elsewhere', async () => {
    const node = bed.nodes.find(({ name }) => name === 'lonely');
    assert.ok(node);
    const others = (await first.nodes()).filter(({ name }) => name !== 'lonely');
    for (const { name } of others) await first.expect('nodes', 'drain', name);
    const id = await first.submit(['--isolation', 'limits'], 'sleep', '1000');
    await first.untilTask(id, 'runs on the outcast', (task) => {
      return task.state === 'running' && task.node === 'lonely';
    });
    await first.expect('nodes', 'remove', 'lonely', '--yes');
    for (const { name } of others) await first.expect('nodes', 'undrain', name);
    await first.untilTask(id, 'runs elsewhere', (task) => {
      return task.state === 'running' && task.node !== 'lonely';
    });
    assert.equal(await nodeOf('lonely'), undefined);
    const isRefused = async () => {
      const { exitCode, stderr } = await node.muster(['nodes', 'list']);
      assert.equal(exitCode, 5);
      assert.match(stderr, /not a member of the cluster.*muster join --new-identity/s);
    };
    await isRefused();
    await node.kill();
    await node.up();
    await until('its link is refused', () => first.log().includes('a link was refused'));
    await until('it says so', () => node.log().includes('closed the link at once'));
    await isRefused();
    const { exitCode, stdout } = await node.muster(['doctor']);
    assert.equal(exitCode, 1);
    assert.match(stdout, /not a member of the cluster.*muster join --new-identity/s);
    await node.powerOff();
    await first.expect('tasks', 'cancel', id);
  });

  test('a data folder that was copied to another machine does not pass for the first one', async () => {
    const original = bed.nodes.find(({ name }) => name === 'asking');
    assert.ok(original);
    const copy = await bed.node('copy');
    await copyHome(original, copy);
    await copy.up();
    assert.match(copy.log(), /copied from another machine; creating a new node identity/);
    assert.deepEqual(
      (await copy.nodes()).map(({ name }) => name),
      ['copy'],
      'it is no member of the cluster',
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

  test('a copied controller refuses to start: two of them with one store lose work', async () => {
    const copy = await bed.node('second');
    await copyHome(first, copy);
    await assert.rejects(copy.up(), {
      code: 'INVALID_CONFIG',
      message: /belongs to another machine/,
    });
    // As on the same machine, or on a clone of it.
    await assert.rejects(copy.up({ args: ['--moved'] }), {
      code: 'CONFLICT',
      message: /another daemon with the identity of this node is running/,
    });
  });

  test('a controller that comes back beside a copy of its data lets that go on', async () => {
    const old = await bed.node('old');
    const copy = await bed.node('young');
    await old.up();
    const id = await old.submit(['--on', 'nowhere', '--queue-if-unsatisfiable'], 'true');
    await old.stop();
    await copyHome(old, copy);
    await copy.up({ args: ['--moved'] });
    // It is refused at once, or stops as soon as it hears of the other one.
    await old.up().catch(() => {});
    await until('the second one stops', () => !old.isRunning);
    await assert.rejects(old.up(), { code: 'CONFLICT', message: /another daemon/ });
    assert.match(await copy.expect('events'), /a copy of this controller was started/);
    await until('there is an alert', async () => {
      return /copy of the controller.*ca regen --compromised/s.test(await copy.expect('alerts'));
    });
    assert.equal((await copy.task(id)).state, 'queued');
    await copy.stop();
    await old.up();
    await old.stop();
  });

  for (const [name, offset, how] of [
    ['behind', '-3540s', 'almost an hour behind'],
    ['ahead', '+3600s', 'an hour ahead'],
  ] as const) {
    test(`a machine whose clock is ${how} joins and works`, async (t) => {
      const env = await fakeClock(offset);
      if (env === undefined) return t.skip('libfaketime is not installed');
      const node = await joined(name, { env });
      const log = JSON.parse((await readFile(node.logPath, 'utf8')).split('\n', 1)[0] ?? '{}');
      assert.ok(Math.abs(Date.parse(log.time) - Date.now()) > 3500_000, 'its clock is off');
      const ran = await first.muster(['run', '--on', name, '--', 'echo', 'on time']);
      assert.deepEqual([ran.exitCode, ran.stdout], [0, 'on time\n'], ran.stderr);
      const there = await node.muster(['run', '--on', 'first', '--', 'echo', 'and back']);
      assert.deepEqual([there.exitCode, there.stdout], [0, 'and back\n'], there.stderr);
      await node.powerOff();
    });
  }
});
