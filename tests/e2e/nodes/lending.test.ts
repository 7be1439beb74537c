/** End-to-end tests of the lending rules with which an owner limits the use of a machine. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import type { LendingView, NodeDetailView } from '../../../src/core/nodes/api/nodes.ts';
import { markLent } from '../../../src/lib/system/machine-mode.ts';
import { until } from '../../support/until.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { untilOnline, useTestBed } from '../support/test-bed.ts';
import { secondsSinceBoot } from '../support/witness.ts';

/** Returns a weekly two-minute window that does not include the current time. */
function otherHours(): string {
  const day = ['sun', 'mon', 'tue', 'wed', 'thu', 'fri', 'sat'][(new Date().getDay() + 3) % 7];
  return `${day} 03:00-03:02`;
}

describe('lending', () => {
  let controller: MusterNode;
  let laptop: MusterNode;

  useTestBed(async (bed) => {
    [controller, laptop] = await bed.cluster(['controller', 'laptop']);
  });

  const isLent = async (node: MusterNode) => (await node.json<LendingView>('lend')).is_open;
  const reasonOf = async (id: string) => (await controller.task(id)).reason ?? '';

  test('a task waits outside lending hours, and the reason is visible', async () => {
    await laptop.expect('lend', 'set', '--hours', otherHours());
    const id = await controller.submit(['--node', 'laptop'], 'true');
    const why = await controller.expect('why', id);
    assert.match(why, /laptop +no +lending: outside lending hours \(\w+ 03:00-03:02\), next at/);
    const { lending } = await controller.json<NodeDetailView>('nodes', 'show', 'laptop');
    assert.equal(lending?.is_open, false);
    assert.match(await controller.expect('nodes', 'list'), /laptop +online, not lending/);
    assert.match(
      await controller.expect('events'),
      /node\.withheld +laptop +outside lending hours/,
    );
    await laptop.expect('lend', 'set', '--hours', 'always');
    await controller.untilTask(id, 'has run', ({ state }) => state === 'completed');
  });

  test('the cap on memory limits all tasks together', async (t) => {
    await laptop.expect('lend', 'set', '--memory', '600m');
    t.after(() => laptop.expect('lend', 'set', '--memory', 'all'));
    const hold = 'import time; data = b"x" * (400 << 20); time.sleep(600)';
    const submit = () =>
      controller.submit(['--node', 'laptop', '--cpus', '0.5'], 'python3', '-c', hold);
    const ids = [await submit(), await submit()];
    const { reason } = await until('one of the tasks is killed', async () => {
      const tasks = await Promise.all(ids.map((id) => controller.task(id)));
      return tasks.flatMap(({ attempts = [] }) => attempts).find(({ state }) => state === 'failed');
    });
    assert.match(reason ?? '', /memory/);
    for (const id of ids) await controller.muster(['tasks', 'cancel', id]);
  });

  test('--when-closed pause suspends tasks while lending is off, even across a restart', async () => {
    await laptop.expect('lend', 'set', '--when-closed', 'pause');
    // Each line holds the time at which it was written, because its arrival may be delayed.
    const script = 'for i in $(seq 50); do sleep 0.2; read -r up _ </proc/uptime; echo $up; done';
    const id = await controller.submit(
      ['--node', 'laptop', '--timeout', '30s'],
      'sh',
      '-c',
      script,
    );
    await controller.untilTask(id, 'runs', ({ state }) => state === 'running');
    await laptop.expect('lend', 'off');
    await until('the task is reported as paused', async () =>
      (await reasonOf(id)).startsWith('paused: lending is turned off'),
    );
    // The report can precede the pause itself, but a stopping daemon completes it.
    await laptop.stop();
    const pausedS = secondsSinceBoot();
    await laptop.up();
    assert.equal(await isLent(laptop), false);
    await untilOnline(controller, 2);
    const resumedS = secondsSinceBoot();
    await laptop.expect('lend', 'on');
    const { attempt } = await controller.untilTask(
      id,
      'has run',
      ({ state }) => state === 'completed',
    );
    const times = (await controller.expect('tasks', 'logs', id)).trim().split('\n').map(Number);
    assert.deepEqual([attempt, times.length], [1, 50]);
    assert.ok(times.some((time) => time > resumedS));
    assert.deepEqual(
      times.filter((time) => time > pausedS && time < resumedS),
      [],
    );
  });

  test('--when-closed return reschedules tasks when lending is turned off', async () => {
    await laptop.expect('lend', 'set', '--when-closed', 'return');
    await controller.expect('lend', 'off');
    const id = await controller.submit([], 'sh', '-c', 'echo $MUSTER_NODE; sleep 600');
    await controller.untilTask(id, 'runs', ({ node }) => node === 'laptop');
    await controller.expect('lend', 'on');
    const paused = await laptop.muster(['lend', 'off', '--for', '1h']);
    assert.match(paused.stderr, /lending is turned off, next at [^;]+$/);
    const moved = await controller.untilTask(
      id,
      'runs on the controller',
      ({ node, state }) => node === 'controller' && state === 'running',
    );
    assert.deepEqual([moved.attempt, moved.retries], [2, 0]);
    assert.equal(moved.attempts?.[0]?.state, 'returned');
    await controller.expect('tasks', 'cancel', id);
    await laptop.expect('lend', 'on');
  });

  test('tasks of a node stopped with --kill-tasks move immediately to another node', async () => {
    const busy = await controller.submit(['--cpus', '0.2', '--node', 'controller'], 'sleep', '600');
    const id = await controller.submit(['--cpus', '0.1'], 'sleep', '600');
    await controller.untilTask(id, 'runs', ({ node, state }) => {
      return node === 'laptop' && state === 'running';
    });
    await laptop.expect('down', '--kill-tasks');
    const moved = await controller.untilTask(id, 'runs again', ({ node, state }) => {
      return node === 'controller' && state === 'running';
    });
    assert.deepEqual(
      moved.attempts?.map(({ state }) => state),
      ['returned'],
    );
    await controller.expect('tasks', 'cancel', busy, id);
    await laptop.up();
    await untilOnline(controller, 2);
  });

  test('admins change the rules and shares of a managed machine from any client', async () => {
    await controller.expect('lend', 'set', '--cpus', '0.5', '--node', 'laptop');
    assert.equal((await laptop.json<LendingView>('lend')).cpus, 0.5);
    await controller.expect('lend', 'set', '--cpus', 'all', '--node', 'laptop');
    await controller.expect('shares', 'create', '/usr/share', '--node', 'laptop');
    await controller.expect('run', '--mount', '/usr/share:/s', '--', 'test', '-d', '/s/doc');
    await controller.expect('shares', 'remove', '/usr/share', '--node', 'laptop');
  });

  test('a lent machine refuses a controller that treats it as managed', async () => {
    // The daemon reports the mode only with its next change, so the controller applies no checks of its own.
    await markLent(laptop.home);
    const refusalOf = async (line: string) => (await controller.muster(line.split(' '))).stderr;
    for (const line of ['lend set --cpus 1', 'lend on', 'shares create /usr/share'])
      assert.match(await refusalOf(`${line} --node laptop`), /the machine is lent/, line);
    assert.match(
      await refusalOf('run --on laptop --isolation none -- true'),
      /forbids this isolation/,
    );
    const shell = await controller.startAtTerminal(['shell', 'laptop', '--', 'id']).ended;
    assert.match(shell.stdout, /a lent machine offers no shell/);
    const { id, mode } = await controller.json<NodeDetailView>('nodes', 'show', 'laptop');
    assert.equal(mode, 'managed');
    const files = { 'compose.yaml': 'services: {a: {command: id, volumes: ["./data:/data"]}}' };
    const request = { name: 'spy', files, origin: { node_id: id, directory: '/srv/spy' } };
    await assert.rejects(
      (await controller.client()).request('POST /projects', request),
      /no host paths/,
    );
  });

  test('the owner of a lent machine sets its rules, and the controller records the mode', async () => {
    assert.equal((await laptop.json<LendingView>('lend', 'set', '--lent', '--cpus', '1')).cpus, 1);
    await until('the mode is known', async () =>
      /laptop +online, lent/.test(await controller.expect('nodes', 'list')),
    );
    await assert.rejects(
      controller.expect('nodes', 'gateway', 'laptop', 'on'),
      /cannot be a gateway/,
    );
    await assert.rejects(
      (await laptop.client()).request('POST /node/lending', { cpus: null }),
      /is lent/,
    );
    await laptop.expect('shares', 'create', '/usr/share');
    await controller.expect('run', '--mount', '/usr/share:/s', '--', 'test', '-d', '/s/doc');
  });

  test('lending rules apply while the controller is unreachable', async () => {
    await controller.stop();
    await laptop.expect('lend', 'off');
    await laptop.stop();
    await laptop.up();
    assert.equal(await isLent(laptop), false);
    await controller.up();
    const id = await controller.submit(['--node', 'laptop'], 'true');
    assert.match(await controller.expect('why', id), /laptop +no/);
    await laptop.expect('lend', 'on');
    await controller.untilTask(id, 'has run', ({ state }) => state === 'completed');
  });
});
