/**
 * Tests of the job array and schedule reconcilers with a real queue, an in-memory store and a fake
 * node.
 */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { until } from '../../../../../tests/support/until.ts';
import { Services } from '../../../../apps/services/controller/services.ts';
import { taskLimits } from '../../../../domain/tasks/limits.ts';
import { newTask, type TaskRecord } from '../../../../domain/tasks/records.ts';
import { admitted } from '../../../../domain/testing.ts';
import { createSystemClock } from '../../../../lib/system/clock.ts';
import { createSystemRandom } from '../../../../lib/system/random.ts';
import type { DataOf, OutgoingMessage } from '../../../../platform/link/model/messages.ts';
import { commitWith } from '../../../../platform/store/controller/collection.ts';
import {
  createMemoryStore,
  type MemoryStore,
} from '../../../../platform/store/testing/memory-store.ts';
import type { NodeDirectory } from '../../../nodes/controller/directory.ts';
import { QueueSlotBudget, queueCapacityFor } from '../../../scheduler/active-tasks.ts';
import { Dispatcher } from '../../../scheduler/dispatcher.ts';
import { registration as testRegistration } from '../../../scheduler/testing/cluster.ts';
import { createScheduler } from '../../../scheduler/testing/scheduler.ts';
import type { Queue } from '../../controller/queue.ts';
import { noChangedGroups } from '../../controller/reconciler.ts';
import { Schedules } from '../../schedules/controller.ts';
import type { ArrayRecord } from '../model/array.ts';
import { JobArrays } from './arrays.ts';

const nodeId = 'a'.repeat(32);
const systemClock = createSystemClock();
/** Offset added to the wall clock, to simulate a jump. */
let clockOffsetMs = 0;
const clock = { ...systemClock, wallNow: () => systemClock.wallNow() + clockOffsetMs };

/**
 * A fake node that completes every task except those whose index is in `failing`. It resends its
 * results after a controller restart.
 */
class FakeNode {
  readonly #held = new Map<string, { attempt: number; index: number }>();
  readonly #failing: ReadonlySet<number>;
  session = 0;
  /** Number of attempts started, by element index. */
  readonly begun = new Map<number, number>();

  constructor(failing: ReadonlySet<number> = new Set()) {
    this.#failing = failing;
  }

  connect(nodeDirectory: NodeDirectory): void {
    const id = ++this.session;
    const report = (message: OutgoingMessage) => {
      const envelope = { sender_id: nodeId, target_id: 'c', message_id: 'm', timestamp: '' };
      if (id === this.session) nodeDirectory.message(nodeId, id, { ...envelope, ...message });
    };
    const send = (message: OutgoingMessage) => {
      if (message.message_type !== 'task_assign') return;
      const { task_id: taskId, attempt, environment } = message.data.task;
      const index = Number(environment['MUSTER_INDEX']);
      if (!this.#held.has(taskId)) this.begun.set(index, (this.begun.get(index) ?? 0) + 1);
      this.#held.set(taskId, { attempt, index });
      setImmediate(() => report(this.#resultOf(taskId)));
    };
    const attempts = [...this.#held].map(([taskId, { attempt }]) => ({
      task_id: taskId,
      attempt,
      state: 'running' as const,
    }));
    const session = { id, address: '127.0.0.1', send, close: () => {} };
    assert.equal(nodeDirectory.register(nodeId, session, { ...registration, attempts }), true);
    for (const taskId of this.#held.keys()) report(this.#resultOf(taskId));
  }

  #resultOf(taskId: string): OutgoingMessage {
    const { attempt = 0, index = 0 } = this.#held.get(taskId) ?? {};
    const status = this.#failing.has(index) ? ('failed' as const) : ('completed' as const);
    const result = { exit_code: status === 'failed' ? 1 : 0, execution_ms: 1 };
    return {
      message_type: 'task_result',
      data: { task_id: taskId, attempt, status, execution_time: 0, result },
    };
  }
}

const registration: DataOf<'register'> = {
  ...testRegistration({ cpus: 8, memoryBytes: 2 ** 35 }),
  // This node sends no heartbeats. A long interval keeps it from being marked lost on a slow
  // machine.
  heartbeat_ms: 3_600_000,
};

async function newStore(): Promise<MemoryStore> {
  const store = createMemoryStore();
  await store.open();
  const body = { id: nodeId, name: 'nas', state: 'active', roles: [], draining: false };
  const put = { kind: 'document.put', collection: 'nodes', id: nodeId } as const;
  await store.commit([{ ...put, body: { ...body, addresses: [], joinedAt: 1 } }]);
  return store;
}

async function openArrays(store: MemoryStore, node: FakeNode) {
  const arrays = new JobArrays(store, () => queue.wake());
  const schedules = new Schedules(store, clock, () => queue.wake());
  const random = createSystemRandom();
  const reconcilers = [arrays.reconciler, schedules];
  const scheduler = createScheduler({ store, clock, random, reconcilers, failed: () => {} });
  const queue: Queue = scheduler.queue;
  await arrays.start();
  await schedules.start();
  await scheduler.start();
  node.connect(scheduler.nodeDirectory);
  return { arrays, schedules, queue };
}

const baseArray: Omit<ArrayRecord, 'id'> = {
  owner: 'local',
  ownerId: 'local/0',
  createdAt: 1,
  spec: admitted({ command: ['true'] }),
  count: 400,
  first: 1,
  step: 1,
  items: null,
  listBytes: 0,
  maxRunning: null,
  failFast: false,
  cancelReason: null,
  repeats: 0,
  key: null,
};

const indexOf = ({ group }: TaskRecord) => group?.index ?? 0;

test('every element ends exactly once across controller crashes', async () => {
  const store = await newStore();
  const node = new FakeNode();
  let { arrays, queue } = await openArrays(store, node);
  const { id } = await arrays.add(baseArray, commitWith());
  const endedOf = () => store.elements(id, { by: 'rank', after: 0, limit: 1000 });
  for (const [kill, survivors] of [
    [50, 0],
    [150, 1],
    [300, 2],
  ] as const) {
    await until(`${kill} have ended`, async () => (await endedOf()).length >= kill);
    store.crash(survivors);
    const stopped = queue.stop();
    await store.open();
    ({ arrays, queue } = await openArrays(store, node));
    void stopped;
  }
  const progress = () => arrays.progressOf({ id, ...baseArray });
  await until('all have ended', async () => progress().endedAt !== null);
  const ended = await endedOf();
  const numbers = Array.from({ length: baseArray.count }, (_, at) => at + 1);
  assert.deepEqual(
    ended.map(({ rank }) => rank),
    numbers,
  );
  assert.deepEqual(
    ended.map(indexOf).toSorted((a, b) => a - b),
    numbers,
  );
  assert.equal(progress().done, baseArray.count);
  await queue.stop();
});

test('a retry reruns only the failed elements, under the same array id', async () => {
  const failing = new Set([3, 399]);
  const store = await newStore();
  const node = new FakeNode(failing);
  const { arrays, queue } = await openArrays(store, node);
  const array = await arrays.add(baseArray, commitWith());
  const isOver = async () => arrays.progressOf(array).endedAt !== null;
  await until('it has ended', isOver);
  const { done, failed } = arrays.progressOf(array);
  assert.deepEqual([done, failed], [398, 2]);
  failing.clear();
  await arrays.save({ ...array, repeats: 1 }, commitWith());
  await until('it has ended again', async () => arrays.progressOf(array).done === 400);
  const again = [...node.begun].filter(([, times]) => times > 1).map(([index]) => index);
  assert.deepEqual(
    again.toSorted((a, b) => a - b),
    [3, 399],
  );
  await queue.stop();
});

test('array dependencies resolve for early and late submissions and after a controller restart', async () => {
  const store = await newStore();
  const node = new FakeNode(new Set([7]));
  let { arrays, queue } = await openArrays(store, node);
  const first = await arrays.add({ ...baseArray, count: 10 }, commitWith());
  const after = (end: 'ok' | 'failed') =>
    admitted({ command: ['true'], after: { [first.id]: end } });
  const second = { ...baseArray, count: 2000, spec: after('failed') };
  const early = await arrays.add(second, commitWith());
  const stateOf = (array: ArrayRecord) => {
    const { done, cancelled, endedAt } = arrays.progressOf(array);
    return endedAt !== null && { done, cancelled };
  };
  assert.deepEqual(await until('the second has ended', async () => stateOf(early)), {
    done: 1999,
    cancelled: 0,
  });
  const late = await arrays.add(second, commitWith());
  await until('a later one has ended', async () => stateOf(late));
  const never = await arrays.add({ ...second, spec: after('ok') }, commitWith());
  await queue.stop();
  ({ arrays, queue } = await openArrays(store, node));
  const ended = await until('the blocked array has ended', async () => stateOf(never));
  assert.deepEqual(ended, { done: 0, cancelled: 1 });
  await queue.stop();
});

test('a schedule runs once to catch up on several missed days', async () => {
  const store = await newStore();
  let { schedules, queue } = await openArrays(store, new FakeNode());
  const daily = { cron: '@daily', zone: 'UTC', overlap: 'skip', missed: 'run' } as const;
  const spec = admitted({ name: 'nightly', command: ['true'] });
  const common = {
    owner: 'local',
    ownerId: 'local/0',
    createdAt: clock.wallNow(),
    spec,
  };
  const schedule = await schedules.add({ ...common, ...daily, isPaused: false }, commitWith());
  const isDue = async () => schedules.progressOf(schedule).nextAt !== null;
  await until('the next run time is set', isDue);
  await queue.stop();
  clockOffsetMs = 5 * 24 * 3600 * 1000;
  ({ schedules, queue } = await openArrays(store, new FakeNode()));
  const last = async () => schedules.progressOf(schedule).last?.state === 'completed';
  await until('it has run', last);
  assert.equal(schedules.progressOf(schedule).runs, 1);
  assert.equal(
    (await store.tasks({ name: 'nightly' }, { offset: 0, limit: 9, isCounted: true })).total,
    1,
  );
  // Simulate the correction of a clock that was running ahead.
  clockOffsetMs = 0;
  queue.wake();
  await until('the next run is within a day again', async () => {
    return (schedules.progressOf(schedule).nextAt ?? 0) - clock.wallNow() <= 24 * 3600 * 1000;
  });
  await queue.stop();
});

test('a manual run starts immediately and does not move the next scheduled run', async () => {
  const { schedules, queue } = await openArrays(await newStore(), new FakeNode());
  const yearly = { cron: '@yearly', zone: 'UTC', overlap: 'skip', missed: 'run' } as const;
  const common = {
    owner: 'local',
    ownerId: 'local/0',
    createdAt: clock.wallNow(),
    spec: admitted({ command: ['true'] }),
  };
  const schedule = await schedules.add({ ...common, ...yearly, isPaused: false }, commitWith());
  await until(
    'the next run time is set',
    async () => schedules.progressOf(schedule).nextAt !== null,
  );
  const { nextAt } = schedules.progressOf(schedule);
  await schedules.runNow(schedule, commitWith());
  await queue.flush();
  assert.ok(schedules.progressOf(schedule).last?.taskId, 'the task id is available to the caller');
  await until('it has run', async () => {
    return schedules.progressOf(schedule).last?.state === 'completed';
  });
  const { runs, nextAt: after } = schedules.progressOf(schedule);
  assert.deepEqual([runs, after], [1, nextAt]);
  await queue.stop();
});

test('the next run time is computed once, not on every tick', async () => {
  const store = await newStore();
  const schedules = new Schedules(store, clock, () => {});
  await schedules.start();
  const common = {
    owner: 'local',
    ownerId: 'local/0',
    createdAt: 1,
    spec: admitted({ command: ['true'] }),
    isPaused: false,
  };
  const defaults = { ...common, zone: 'UTC', overlap: 'skip', missed: 'run' } as const;
  const rare = await schedules.add({ ...defaults, cron: '0 0 29 2 *' }, commitWith());
  await schedules.add({ ...defaults, cron: '* * * * *' }, commitWith());
  const tasks = new Dispatcher();
  const turn = (wallMs: number) => {
    const slotBudget = new QueueSlotBudget(tasks.view, queueCapacityFor(Number.POSITIVE_INFINITY));
    const changed = { haveNodesChanged: false, changedGroups: noChangedGroups(), slotBudget };
    const { steps, start } = schedules.reconcile({ wallMs, nowMs: 0 }, tasks.view, changed);
    for (const step of steps) step.apply();
    return start.length;
  };
  assert.equal(turn(0), 0);
  let cronReads = 0;
  Object.defineProperty(rare, 'cron', { get: () => (cronReads++, '0 0 29 2 *') });
  assert.deepEqual([turn(60_000), turn(120_000), cronReads], [1, 1, 0]);
});

test('schedules, arrays and services respect the queue limit of their owner', async () => {
  const store = await newStore();
  const owner = 'local';
  const common = {
    ownerId: `${owner}/0`,
    owner,
    createdAt: 1,
    spec: admitted({ command: ['true'] }),
  };
  const schedules = new Schedules(store, clock, () => {});
  const arrays = new JobArrays(store, () => {});
  const services = new Services({
    store,
    clock,
    random: createSystemRandom(),
    wake() {},
    addressOf: () => undefined,
    publishRoutes() {},
    mayCreateVolumes: () => true,
  });
  const times = { cron: '* * * * *', zone: 'UTC', overlap: 'allow', missed: 'run' } as const;
  await schedules.add({ ...common, ...times, isPaused: false }, commitWith());
  await arrays.add({ ...baseArray, owner, count: 10 }, commitWith());
  const state = { isStopped: false, isProven: false, earlier: [], failure: null, isEach: false };
  const version = { image: null, generation: 1, lastGeneration: 1, replicas: 5, ...state };
  await services.save({ ...common, ...version, id: 'a'.repeat(16), name: 'web' }, commitWith());
  const tasks = new Dispatcher();
  let taken = 2 * taskLimits.activeTasksPerOwnerMax;
  const turn = (minute: number) => {
    const at = { wallMs: minute * 60_000, nowMs: minute * 60_000 };
    const slotBudget = new QueueSlotBudget(
      { usedSlots: 0, slotsUsedBy: () => taken },
      queueCapacityFor(Number.POSITIVE_INFINITY),
    );
    const changed = { haveNodesChanged: true, changedGroups: noChangedGroups(), slotBudget };
    return [schedules, arrays.reconciler, services].map((one) => {
      const { steps, start } = one.reconcile(at, tasks.view, changed);
      for (const step of steps) step.apply();
      const made = start.map((member, index) =>
        newTask({
          ...member,
          ownerId: common.ownerId,
          id: `${member.group.id}-${minute}-${index}`,
          priority: 2,
          createdAt: 1,
        }),
      );
      tasks.handle(at, { type: 'submit', tasks: made });
      return made.length;
    });
  };
  assert.deepEqual(
    [turn(1), turn(2), turn(3)],
    [
      [0, 1, 1],
      [1, 0, 0],
      [0, 0, 0],
    ],
  );
  taken = 0;
  assert.deepEqual(turn(4), [1, 9, 4]);
});

test('eviction removes arrays only from the owner with the largest share', async () => {
  const store = await newStore();
  const { arrays, queue } = await openArrays(store, new FakeNode());
  const listBytes = taskLimits.arrayListsBytesMax / 3;
  const add = async (owner: string, bytes: number) => {
    const array = await arrays.add(
      { ...baseArray, count: 1, owner, listBytes: bytes },
      commitWith(),
    );
    await until('it has ended', async () => arrays.progressOf(array).endedAt !== null);
    return array.id;
  };
  const ids = [await add('ann', 100)];
  for (let count = 0; count < 5; count++) ids.push(await add('bob', listBytes));
  assert.deepEqual(
    arrays.all.map(({ id }) => id),
    [ids[0], ...ids.slice(-2)],
  );
  await queue.stop();
});

test('arrays are listed in submission order after a restart', async () => {
  const store = await newStore();
  const { arrays, queue } = await openArrays(store, new FakeNode());
  const ids: string[] = [];
  for (let count = 0; count < 11; count++) {
    ids.push((await arrays.add({ ...baseArray, count: 1 }, commitWith())).id);
  }
  await queue.stop();
  const next = await openArrays(store, new FakeNode());
  assert.deepEqual(
    next.arrays.all.map(({ id }) => id),
    ids,
  );
  await next.queue.stop();
});
