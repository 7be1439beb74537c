/**
 * End-to-end tests of recovery from killed daemons and runners, lost machines and full disks.
 */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { readdirSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { beforeEach, describe, test } from 'node:test';
import type { TaskView } from '../../../src/core/tasks/api/tasks.ts';
import type { NodeState } from '../../../src/domain/nodes/liveness.ts';
import { until } from '../../support/until.ts';
import { addFollowers, describeForControllers } from '../support/controllers.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { type TestBed, untilOnline, useTestBed } from '../support/test-bed.ts';
import { Witness } from '../support/witness.ts';

const isRunning = ({ state }: TaskView) => state === 'running';
const hasEnded = ({ ended_at }: TaskView) => ended_at !== null;

describeForControllers('process and machine failures', (controllerCount) => {
  let bed: TestBed;
  let directory: string;
  let controller: MusterNode;
  let worker: MusterNode;
  let spare: MusterNode;

  const untilState = (node: MusterNode, state: NodeState) =>
    until(`${node.name} is ${state}`, async () => {
      return (
        (await (await controller.client()).request('GET /nodes/:id', { id: node.name })).state ===
        state
      );
    });
  /** Starts a witness task that is pinned to the node `on`, and waits until it is running. */
  const start = async (name: string, on: MusterNode, flags: readonly string[] = []) => {
    const witness = new Witness(directory, name);
    const id = await controller.submit(
      ['--isolation', 'limits', '--cpus', '0.1', '--on', on.name, ...flags],
      ...witness.command,
    );
    await until(`${name} is running`, () => witness.trace(1) !== undefined);
    return { witness, id };
  };
  /** Stops a witness and returns its task once it has ended. */
  const finish = async ({ witness, id }: { witness: Witness; id: string }) => {
    witness.stop();
    return controller.untilTask(id, 'has ended', hasEnded);
  };

  useTestBed(async (testBed) => {
    bed = testBed;
    directory = await bed.sharedDirectory('traces');
    [controller, worker, spare] = await bed.cluster(['controller', 'worker', 'spare']);
    await addFollowers(bed, controller, controllerCount);
  });
  // A failed test may have left a node down.
  beforeEach(async () => {
    for (const node of [controller, worker, spare]) {
      if (!node.isRunning) await node.up();
      await untilState(node, 'online');
    }
  });

  test('a worker whose daemon is killed becomes suspect immediately and gets no new work', async (t) => {
    const killedMs = performance.now();
    await worker.kill();
    await untilState(worker, 'suspect');
    const tookMs = performance.now() - killedMs;
    t.diagnostic(`from kill to suspect: ${tookMs.toFixed(0)} ms (target 200 ms)`);
    const waiting = await controller.submit(['--on', worker.name], 'true');
    assert.equal((await controller.task(waiting)).state, 'queued');
    assert.match(
      await controller.expect('why', waiting),
      /worker +no +online: the node is not connected/,
    );
    await worker.up();
    await controller.untilTask(waiting, 'runs when the daemon is back', hasEnded);
  });

  test('a restarted daemon adopts its attempts without rerunning them or losing output', async () => {
    const running = await start('adopted', worker);
    await worker.kill();
    await untilState(worker, 'suspect');
    await worker.up();
    await untilState(worker, 'online');
    const task = await finish(running);
    assert.deepEqual([task.state, task.attempt, task.exit_code], ['failed', 1, 5]);
    assert.deepEqual(
      running.witness.traces().map(({ attempt, starts }) => [attempt, starts]),
      [[1, 1]],
    );
    assert.equal(await controller.expect('tasks', 'logs', running.id), 'begin 1\nend 1\n');
  });

  test('an attempt that ends while its daemon is down is reported with its exit code', async () => {
    const running = await start('unseen', worker);
    await worker.kill();
    running.witness.stop();
    await until(
      "the attempt's process has exited",
      () => worker.machine.busyRunners().length === 0,
    );
    await worker.up();
    const task = await controller.untilTask(running.id, 'has ended', hasEnded);
    assert.deepEqual([task.state, task.attempt, task.exit_code], ['failed', 1, 5]);
    assert.equal(await controller.expect('tasks', 'logs', running.id), 'begin 1\nend 1\n');
  });

  test('an attempt whose runner is killed is marked lost, cleaned up and retried', async () => {
    const running = await start('orphan', worker);
    const [runner] = worker.machine.busyRunners();
    assert.ok(runner);
    process.kill(runner.pid, 'SIGKILL');
    await until('the second attempt runs', () => running.witness.trace(2) !== undefined);
    const [first, second] = running.witness.traces();
    assert.ok(first && second && first.lastSeen <= second.firstSeen, 'the attempts do not overlap');
    const task = await finish(running);
    assert.deepEqual([task.state, task.attempt, task.exit_code], ['failed', 2, 5]);
    const { attempts = [] } = await controller.task(running.id);
    assert.equal(attempts[0]?.state, 'lost');
    assert.match(attempts[0]?.reason ?? '', /runner/);
  });

  test('a killed controller loses no acknowledged task and restarts no running task', async () => {
    const onController = await start('on-controller', controller);
    const onWorker = await start('on-worker', worker);
    const markerPrefix = join(directory, 'batch');
    const script = `: >"$1.$MUSTER_TASK.$MUSTER_ATTEMPT_NUMBER"; echo "$2"`;
    const specs = Array.from({ length: 60 }, (_, number) => ({
      command: ['sh', '-c', script, 'sh', markerPrefix, String(number)],
      isolation: 'limits' as const,
      resources: { cpus: 0.1 },
    }));
    const ids = await (await controller.client()).submitTasks(specs);
    await controller.kill();
    await controller.up();
    for (const [number, id] of ids.entries()) {
      const task = await controller.untilTask(id, 'has ended', hasEnded);
      assert.deepEqual([task.state, task.stdout_bytes], ['completed', `${number}\n`.length]);
      // The first attempt may have been in transit to its node when the controller was killed.
      const ran = readdirSync(directory).filter((name) => name.startsWith(`batch.${id}.`));
      assert.deepEqual(ran, [`batch.${id}.${task.attempt}`]);
    }
    for (const running of [onController, onWorker]) {
      const task = await finish(running);
      assert.deepEqual([task.state, task.attempt, task.exit_code], ['failed', 1, 5]);
      assert.deepEqual(
        running.witness.traces().map(({ attempt, starts }) => [attempt, starts]),
        [[1, 1]],
      );
    }
  });

  test('a client following a task receives all output across controller and worker restarts', async () => {
    const script = 'for i in 1 2 3 4 5 6 7 8 9; do echo $i; sleep 0.5; done; exit 3';
    const followers = [controller, spare].map((node) =>
      node.start(['run', '--on', worker.name, '--', 'sh', '-c', script]),
    );
    for (const follower of followers) {
      await until('the first output arrives', () => follower.stdout.startsWith('1\n'));
    }
    await controller.kill();
    const withoutController = await spare.muster(['nodes', 'list']);
    if (controllerCount === 1) {
      assert.deepEqual([withoutController.exitCode, withoutController.stdout], [4, '']);
      assert.match(withoutController.stderr, /^ERROR: no controller .*\nCode: UNAVAILABLE/);
    }
    await controller.up();
    await worker.kill();
    await worker.up();
    for (const follower of followers) {
      const { exitCode, stdout, stderr } = await follower.ended;
      assert.deepEqual([exitCode, stdout], [3, '1\n2\n3\n4\n5\n6\n7\n8\n9\n'], stderr);
    }
  });

  test('tasks on a failed machine are rescheduled after their --replace-after delay', async (t) => {
    const witness = new Witness(directory, 'moved');
    // Drain the controller so that the task starts on one of the workers.
    await controller.expect('nodes', 'drain', 'controller');
    const id = await controller.submit(
      ['--isolation', 'limits', '--replace-after', '1s'],
      ...witness.command,
    );
    await until('the first attempt runs', () => witness.trace(1) !== undefined);
    const before = await controller.untilTask(id, 'runs', isRunning);
    const host = before.node === worker.name ? worker : spare;
    await host.powerOff();
    const killedMs = performance.now();
    await until('the second attempt runs', () => witness.trace(2) !== undefined);
    const tookMs = performance.now() - killedMs;
    t.diagnostic(
      `from power-off to running elsewhere: ${tookMs.toFixed(0)} ms (--replace-after 1000 ms)`,
    );
    assert.notEqual(witness.trace(2)?.node, host.name);
    const task = await finish({ witness, id });
    assert.deepEqual([task.state, task.attempt, task.exit_code], ['failed', 2, 5]);
    await controller.expect('nodes', 'undrain', 'controller');
    await bed.powerOn(host);
    await host.up();
    await untilState(host, 'online');
    assert.equal(witness.traces().length, 2);
  });

  test('exceeding the memory, output, time or process limit ends a task with a reason', async () => {
    const client = await controller.client();
    const specs = [
      { command: ['tail', '/dev/zero'], resources: { memory_bytes: 64 << 20 } },
      { command: ['yes'], limits: { output_bytes: 100_000 } },
      { command: ['sleep', '1000'], timeout_ms: 300 },
      {
        command: ['sh', '-c', 'for i in 1 2 3 4 5 6 7 8; do sleep 9 & done; wait'],
        limits: { pids: 4 },
      },
    ];
    const ids = await client.submitTasks(specs);
    const reasons: (string | null)[] = [];
    for (const id of ids) {
      const { state, reason } = await controller.untilTask(id, 'has ended', hasEnded);
      reasons.push(`${state}: ${reason}`);
    }
    assert.match(reasons[0] ?? '', /^failed: OOM killed.*64 MiB/);
    assert.match(reasons[1] ?? '', /^failed: output limit of 100000 bytes/);
    assert.match(reasons[2] ?? '', /^timeout: timed out after 300ms/);
    assert.match(reasons[3] ?? '', /^failed: process limit of 4/);
  });
});

/** Creates a node whose data directory is on its own 24 MB file system. */
async function nodeWithSmallDisk(bed: TestBed): Promise<MusterNode> {
  const node = await bed.node('small');
  await node.machine.expect('mkdir', '-p', node.home);
  const options = 'size=24m,mode=711';
  await node.machine.expect('mount', '-t', 'tmpfs', '-o', options, 'none', node.home);
  return node;
}

describe('a worker with a full disk', () => {
  let bed: TestBed;
  let controller: MusterNode;
  let small: MusterNode;

  useTestBed(async (testBed) => {
    bed = testBed;
    [controller] = await bed.cluster(['controller']);
    small = await nodeWithSmallDisk(bed);
    const { code } = await (await controller.client()).request('POST /join/codes');
    await small.up({ join: code });
    await untilOnline(controller, 2);
  });

  test('a task whose inputs do not fit moves to another node without using a retry', async () => {
    const large = join(await bed.sharedDirectory('inputs'), 'large');
    // It fits in the node's cache, but not a second time in the working directory.
    await writeFile(large, randomBytes(13 * 2 ** 20));
    const client = await controller.client();
    // Force the first attempt onto the small node.
    await client.request('POST /nodes/:id/drain', { id: 'controller', enabled: true });
    const id = await controller.submit(['--input', large], 'true');
    await controller.untilTask(
      id,
      'was lost',
      ({ attempts = [] }) => attempts[0]?.state === 'lost',
    );
    await client.request('POST /nodes/:id/drain', { id: 'controller', enabled: false });
    const task = await controller.untilTask(id, 'has ended', hasEnded);
    assert.deepEqual([task.state, task.node, task.retries], ['completed', 'controller', 0]);
    assert.match(task.attempts?.[0]?.reason ?? '', /the disk is full/);
  });

  test('the worker gets no tasks, and `why` reports the disk rule', async () => {
    const fill = join(small.home, 'fill');
    await small.machine.execute('dd', ['if=/dev/zero', `of=${fill}`, 'bs=4k']);
    const id = await controller.submit(['--on', 'small'], 'true');
    const why = await until('the disk rule fails', async () => {
      const { nodes } = await (await controller.client()).request('GET /tasks/:id/why', { id });
      return nodes.flatMap(({ rules }) => rules).find(({ rule, pass }) => rule === 'disk' && !pass);
    });
    // Free space may have been measured while the disk was still filling up.
    assert.match(why.detail ?? '', /^needs 8 MiB of disk, [0-7] MiB were free$/);
    await small.machine.expect('rm', fill);
    const task = await controller.untilTask(id, 'has ended', hasEnded);
    assert.equal(task.state, 'completed');
  });
});

describe('an attempt that ends while the disk is full and the daemon is down', () => {
  let directory: string;
  let node: MusterNode;

  // Polls through the CLI, because the node's socket is on a mount that only its machine can see.
  const untilTaskViaCli = (label: string, id: string, predicate: (task: TaskView) => boolean) =>
    until(label, async () => {
      const task = await node.task(id);
      return predicate(task) && task;
    });

  useTestBed(async (bed) => {
    directory = await bed.sharedDirectory('signs');
    node = await nodeWithSmallDisk(bed);
    await node.up();
  });

  test('the next daemon recovers the result and does not rerun the attempt', async () => {
    const triggerFile = join(directory, 'go');
    const wait = `until [ -e ${triggerFile} ]; do sleep 0.2; done; exit 3`;
    const id = await node.submit(['--isolation', 'limits'], 'sh', '-c', wait);
    await untilTaskViaCli('the task is running', id, isRunning);
    await node.kill();
    const fill = join(node.home, 'fill');
    await node.machine.execute('dd', ['if=/dev/zero', `of=${fill}`, 'bs=4k']);
    await writeFile(triggerFile, '');
    const journals = join(node.home, 'attempts', '.exec', 'runners');
    await until('the exit status is written', async () => {
      return (await node.machine.execute('grep', ['-r', '^exit 3 ', journals])).exitCode === 0;
    });
    await node.machine.expect('rm', fill);
    await node.up();
    const { state, attempt, exit_code } = await untilTaskViaCli('the task has ended', id, hasEnded);
    assert.deepEqual([state, attempt, exit_code], ['failed', 1, 3]);
  });
});

describe('a controller with a full disk', () => {
  let node: MusterNode;

  useTestBed(async (bed) => {
    node = await nodeWithSmallDisk(bed);
    await node.up();
  });

  test('submissions are rejected until space is freed, and other operations work', async () => {
    assert.equal(await node.expect('run', '--', 'echo', 'before'), 'before\n');
    const fill = join(node.home, 'fill');
    await node.machine.execute('dd', ['if=/dev/zero', `of=${fill}`, 'bs=4k']);
    const accepted: string[] = [];
    const rejected = await until('a submission is rejected', async () => {
      const ended = await node.muster(['run', '--detach', '--', 'true']);
      if (ended.exitCode === 0) accepted.push(ended.stdout.trim());
      return ended.exitCode !== 0 && ended;
    });
    assert.equal(rejected.exitCode, 1);
    assert.match(rejected.stderr, /disk is full/);
    assert.match(rejected.stderr, /STORAGE_FULL/);
    assert.match(rejected.stderr, /free some space/);
    const [self] = await node.nodes();
    assert.equal(self?.state, 'online');
    // The disk reserve lets the daemon stop, start and delete records.
    await node.expect('keys', 'create', '--name', 'temporary', '--role', 'viewer');
    await node.down();
    await node.machine.execute('dd', ['if=/dev/zero', `of=${fill}-more`, 'bs=1k']);
    await node.up();
    await node.expect('keys', 'remove', 'temporary');
    await node.machine.expect('rm', fill, `${fill}-more`);
    const again = await until('submissions succeed again', async () => {
      const ended = await node.muster(['run', '--', 'echo', 'after']);
      return ended.exitCode === 0 && ended.stdout;
    });
    assert.equal(again, 'after\n');
    for (const id of accepted) {
      const task = await until('the task has ended', async () => {
        const found = await node.task(id);
        return hasEnded(found) && found;
      });
      assert.equal(task.state, 'completed', task.reason ?? '');
    }
    const status = await node.json<{ store: { healthy: boolean } }>('status');
    assert.equal(status.store.healthy, true);
    await node.kill();
    await node.up();
    assert.equal(await node.expect('run', '--', 'echo', 'and later'), 'and later\n');
  });

  test("a killed controller starts after another program has also taken the store's reserve", async () => {
    const fill = (name: string) =>
      node.machine.execute('dd', ['if=/dev/zero', `of=${join(node.home, name)}`, 'bs=4k']);
    await node.machine.expect('test', '-s', join(node.home, 'start-reserve'));
    // The store deletes its reserve when a commit needs the space.
    await node.machine.expect('rm', join(node.home, 'store.sqlite-reserve'));
    await fill('more');
    await node.kill();
    await fill('rest');
    await node.up();
    assert.equal((await node.nodes()).length, 1);
  });
});
