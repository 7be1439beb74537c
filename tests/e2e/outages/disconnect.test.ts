/** End-to-end tests of the `--on-disconnect` policies during network partitions. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TaskView } from '../../../src/core/tasks/api/tasks.ts';
import { until } from '../../support/until.ts';
import { addFollowers, describeForControllers } from '../support/controllers.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { useTestBed } from '../support/test-bed.ts';
import { secondsSinceBoot, Witness } from '../support/witness.ts';

const leaseS = 30;
const heartbeatS = 5;
/** Time allowed for a slow machine to stop an attempt. Far below the controller's safety margin. */
const slowS = 3;
/**
 * Three heartbeat intervals. After this silence, work may be rescheduled if gossip reports its node
 * dead.
 */
const silentS = 15;

type Policy = 'reschedule' | 'exclusive' | 'wait';

interface Watched {
  readonly witness: Witness;
  readonly id: string;
}

const isRunningAgain = ({ state, attempt }: TaskView) => state === 'running' && attempt === 2;
const hasEnded = ({ ended_at }: TaskView) => ended_at !== null;

/**
 * All tests share one long partition, because nothing happens until a lease expires. The node "cut"
 * is fully disconnected. Packets from "mute" to the controller are dropped, and so are packets from
 * the controller to "deaf". The node "bystander" runs nothing, but its heartbeats show the controller
 * that its own network works.
 */
describeForControllers('network partitions', (controllerCount) => {
  let controller: MusterNode;
  /** Start of the partition, in seconds since boot. */
  let cutAt: number;
  let heal: () => Promise<void>;
  const watched = new Map<string, Watched>();

  const find = (node: string, policy: Policy): Watched => {
    const found = watched.get(`${node} ${policy}`);
    assert.ok(found);
    return found;
  };
  /** Starts a task that may run on `node` or on the controller, which is drained during setup. */
  const start = async (directory: string, node: string, policy: Policy) => {
    const witness = new Witness(directory, `${node}-${policy}`);
    const flags = ['--isolation', 'limits', '--cpus', '0.05', '--on-disconnect', policy];
    const id = await controller.submit([...flags, '--tag', node], ...witness.command);
    await until(`${node} is running the task`, () => witness.trace(1) !== undefined);
    watched.set(`${node} ${policy}`, { witness, id });
  };
  /** Stops the witness and returns the task's result and output. */
  const finish = async ({ witness, id }: Watched) => {
    witness.stop();
    const { state, attempt, exit_code } = await controller.untilTask(id, 'has ended', hasEnded);
    const output = await controller.expect('tasks', 'logs', id);
    return { state, attempt, exit_code, output };
  };
  const ended = (attempt: number) => ({
    state: 'failed',
    attempt,
    exit_code: 5,
    output: `begin ${attempt}\nend ${attempt}\n`,
  });

  useTestBed(async (bed) => {
    const directory = await bed.sharedDirectory('traces');
    [controller] = await bed.cluster(['controller', 'bystander'], {
      env: { MUSTER_WORKER_TAGS: 'cut,mute,deaf' },
    });
    await controller.expect('nodes', 'drain', 'bystander');
    await controller.expect('nodes', 'drain', 'controller');
    await addFollowers(bed, controller, controllerCount);
    const [cut, mute, deaf] = await Promise.all(
      ['cut', 'mute', 'deaf'].map(async (name) => {
        const { code } = await (await controller.client()).request('POST /join/codes');
        const node = await bed.node(name);
        await node.up({ join: code, env: { MUSTER_WORKER_TAGS: name } });
        await start(directory, name, 'reschedule');
        await start(directory, name, 'exclusive');
        return node;
      }),
    );
    assert.ok(cut && mute && deaf);
    await start(directory, 'cut', 'wait');
    await controller.expect('nodes', 'undrain', 'controller');
    heal = async () => {
      await bed.lan.heal(cut.machine);
      await bed.lan.healOneWay(mute.machine, controller.machine);
      await bed.lan.healOneWay(controller.machine, deaf.machine);
    };
    cutAt = secondsSinceBoot();
    await bed.lan.cut(cut.machine);
    await bed.lan.dropOneWay(mute.machine, controller.machine);
    await bed.lan.dropOneWay(controller.machine, deaf.machine);
  });

  for (const node of ['cut', 'mute', 'deaf']) {
    test(`a reschedule task on ${node} moves to another node by lease expiry`, async (t) => {
      const { witness, id } = find(node, 'reschedule');
      await controller.untilTask(id, 'runs again', isRunningAgain);
      const [first, second] = await until('the second attempt leaves a trace', () => {
        const traces = witness.traces();
        return traces.length === 2 && traces;
      });
      assert.ok(first && second);
      const afterS = second.firstSeen - cutAt;
      t.diagnostic(`started elsewhere ${afterS.toFixed(1)} s after the cut`);
      // Gossip can declare a node dead only if no member can reach it.
      const earliestS = node === 'cut' ? silentS : leaseS;
      assert.ok(afterS > earliestS - heartbeatS - 1, 'the task is not rescheduled too early');
      assert.equal(second.node, 'controller');
    });

    test(`an exclusive task on ${node} never runs on two nodes at once`, async (t) => {
      const { witness, id } = find(node, 'exclusive');
      await controller.untilTask(id, 'runs again', isRunningAgain);
      const [first, second] = await until('the second attempt leaves a trace', () => {
        const traces = witness.traces();
        return traces.length === 2 && traces;
      });
      assert.ok(first && second);
      const gapS = second.firstSeen - first.lastSeen;
      t.diagnostic(
        `ended ${(first.lastSeen - cutAt).toFixed(1)} s after the cut, elsewhere ${gapS.toFixed(1)} s later`,
      );
      assert.ok(gapS > 0);
      assert.ok(
        first.lastSeen - cutAt < leaseS + slowS,
        'the partitioned node stops the attempt itself',
      );
    });
  }

  test('a task with the wait policy keeps running on its node', async () => {
    const { witness, id } = find('cut', 'wait');
    const { state, attempt, node } = await controller.task(id);
    assert.deepEqual([state, attempt, node], ['running', 1, 'cut']);
    assert.equal(witness.traces().length, 1);
    assert.ok(secondsSinceBoot() - (witness.trace(1)?.lastSeen ?? 0) < 2);
    const states = new Map((await controller.nodes()).map(({ name, state: now }) => [name, now]));
    assert.deepEqual([states.get('controller'), states.get('cut')], ['online', 'offline']);
    // Gossip may still reach these two nodes indirectly, through each other.
    for (const name of ['deaf', 'mute']) assert.match(states.get(name) ?? '', /offline|suspect/);
  });

  test('after the partition heals, replaced attempts are stopped and each task has one result', async () => {
    await heal();
    const nodes = ['cut', 'mute', 'deaf'];
    await until('all nodes are online', async () => (await controller.status()).nodes.online === 5);
    for (const node of nodes) {
      const { witness } = find(node, 'reschedule');
      const hasStopped = () => secondsSinceBoot() - (witness.trace(1)?.lastSeen ?? 0) > 1;
      await until(`the first attempt on ${node} has stopped`, hasStopped);
      assert.deepEqual(await finish(find(node, 'reschedule')), ended(2));
      assert.deepEqual(await finish(find(node, 'exclusive')), ended(2));
    }
    assert.deepEqual(await finish(find('cut', 'wait')), ended(1));
    for (const { witness } of watched.values()) {
      for (const { starts } of witness.traces()) assert.equal(starts, 1);
    }
  });
});
