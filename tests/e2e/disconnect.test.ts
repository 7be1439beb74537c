import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import type { TaskView } from '../../src/tasks/api/tasks.ts';
import { until } from '../support/until.ts';
import type { MusterNode } from './support/muster-node.ts';
import { useTestBed } from './support/test-bed.ts';
import { secondsSinceBoot, Witness } from './support/witness.ts';

const leaseS = 30;
const heartbeatS = 5;
/** What a slow machine takes to end an attempt: far less than the margin that its controller waits. */
const slowS = 3;
/** Three heartbeats: from then on gossip may have work given up whose node it calls dead. */
const silentS = 15;

type Policy = 'reschedule' | 'exclusive' | 'wait';

interface Watched {
  readonly witness: Witness;
  readonly id: string;
}

const isRunningAgain = ({ state, attempt }: TaskView) => state === 'running' && attempt === 2;
const hasEnded = ({ ended_at }: TaskView) => ended_at !== null;

/**
 * One long silence for all of it, because nothing happens before a lease ends: one machine loses its
 * cable, one only hears (what it sends is lost), one only speaks.
 */
describe('when machines are cut off', () => {
  let controller: MusterNode;
  /** Seconds since boot. */
  let cutAt: number;
  let heal: () => Promise<void>;
  const watched = new Map<string, Watched>();

  const find = (node: string, policy: Policy): Watched => {
    const found = watched.get(`${node} ${policy}`);
    assert.ok(found);
    return found;
  };
  /** It can run on that node and on the controller, which takes nothing before the cut. */
  const start = async (directory: string, node: string, policy: Policy) => {
    const witness = new Witness(directory, `${node}-${policy}`);
    const flags = ['--isolation', 'limits', '--cpus', '0.05', '--on-disconnect', policy];
    const id = await controller.submit([...flags, '--tag', node], ...witness.command);
    await until(`${node} runs it`, () => witness.trace(1) !== undefined);
    watched.set(`${node} ${policy}`, { witness, id });
  };
  /** What the task wrote, and how it ended after its witness was told to stop. */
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
    [controller] = await bed.cluster(['controller'], {
      env: { MUSTER_WORKER_TAGS: 'cut,mute,deaf' },
    });
    await controller.expect('nodes', 'drain', 'controller');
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
    test(`a task of ${node} that may be rescheduled runs elsewhere, at the end of the lease at last`, async (t) => {
      const { witness, id } = find(node, 'reschedule');
      await controller.untilTask(id, 'runs again', isRunningAgain);
      const [first, second] = await until('it shows', () => {
        const traces = witness.traces();
        return traces.length === 2 && traces;
      });
      assert.ok(first && second);
      const afterS = second.firstSeen - cutAt;
      t.diagnostic(`started elsewhere ${afterS.toFixed(1)} s after the cut`);
      // Only the one that nobody hears can gossip call dead.
      const earliestS = node === 'cut' ? silentS : leaseS;
      assert.ok(afterS > earliestS - heartbeatS - 1, 'not before it was silent for long enough');
      assert.equal(second.node, 'controller');
    });

    test(`an exclusive task of ${node} is never at two places at once`, async (t) => {
      const { witness, id } = find(node, 'exclusive');
      await controller.untilTask(id, 'runs again', isRunningAgain);
      const [first, second] = await until('it shows', () => {
        const traces = witness.traces();
        return traces.length === 2 && traces;
      });
      assert.ok(first && second);
      const gapS = second.firstSeen - first.lastSeen;
      t.diagnostic(
        `ended ${(first.lastSeen - cutAt).toFixed(1)} s after the cut, elsewhere ${gapS.toFixed(1)} s later`,
      );
      assert.ok(gapS > 0);
      assert.ok(first.lastSeen - cutAt < leaseS + slowS, 'ended by its own node');
    });
  }

  test('a task that waits goes on where it is', async () => {
    const { witness, id } = find('cut', 'wait');
    const { state, attempt, node } = await controller.task(id);
    assert.deepEqual([state, attempt, node], ['running', 1, 'cut']);
    assert.equal(witness.traces().length, 1);
    assert.ok(secondsSinceBoot() - (witness.trace(1)?.lastSeen ?? 0) < 2);
    const states = new Map((await controller.nodes()).map(({ name, state: now }) => [name, now]));
    assert.deepEqual([states.get('controller'), states.get('cut')], ['online', 'offline']);
    // Gossip may still hear these two, by way of each other.
    for (const name of ['deaf', 'mute']) assert.match(states.get(name) ?? '', /offline|suspect/);
  });

  test('when the network is back, what was replaced is ended, and one end counts', async () => {
    await heal();
    const nodes = ['cut', 'mute', 'deaf'];
    await until('all are online', async () => (await controller.status()).nodes.online === 4);
    for (const node of nodes) {
      const { witness } = find(node, 'reschedule');
      const isGone = () => secondsSinceBoot() - (witness.trace(1)?.lastSeen ?? 0) > 1;
      await until(`the first attempt on ${node} is ended`, isGone);
      assert.deepEqual(await finish(find(node, 'reschedule')), ended(2));
      assert.deepEqual(await finish(find(node, 'exclusive')), ended(2));
    }
    assert.deepEqual(await finish(find('cut', 'wait')), ended(1));
    for (const { witness } of watched.values()) {
      for (const { starts } of witness.traces()) assert.equal(starts, 1);
    }
  });
});
