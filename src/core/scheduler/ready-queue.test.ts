/** Tests of the order and cost of passes over the ready queue. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../tests/support/properties.ts';
import { queueKey } from './active-task.ts';
import { demandOf } from './placement/demand.ts';
import { type Decisions, ReadyQueue, type ReadyTask } from './ready-queue.ts';

interface Waiting extends ReadyTask {
  readonly id: string;
  isReady: boolean;
}

function waiting(id: string, cpus = 1, priority = 2, account = 'ann'): Waiting {
  const demand = demandOf({ command: ['x'], resources: { cpus } });
  const key = queueKey(demand, priority);
  return { id, order: Number(id), priority, account, demand, demandKey: key, isReady: true };
}

const node = {};
/** Finds a node for every task, and gives all accounts equal shares. */
const acceptAll: Decisions<Waiting, object> = {
  choose: () => node,
  assign: (task) => {
    task.isReady = false;
  },
  shareOf: () => 0,
  shouldRetry: () => true,
};

/**
 * Runs one pass with this many thousandths of a CPU free. Returns the ids of the assigned tasks.
 */
function take(queue: ReadyQueue<Waiting>, milliCpus: number): string[] {
  let free = milliCpus;
  const taken: string[] = [];
  queue.assignAll({
    ...acceptAll,
    choose: ({ demand }) => (demand.resources.milliCpus <= free ? node : 0),
    assign: (task) => {
      free -= task.demand.resources.milliCpus;
      task.isReady = false;
      taken.push(task.id);
    },
  });
  return taken;
}

test('tasks are assigned by priority, then by age', () => {
  const queue = new ReadyQueue<Waiting>();
  const tasks = [waiting('3'), waiting('1'), waiting('4', 1, 3), waiting('2', 2, 1), waiting('0')];
  for (const task of tasks) queue.push(task);
  assert.deepEqual(take(queue, 100_000), ['4', '0', '1', '3', '2']);
  assert.deepEqual(take(queue, 100_000), []);
});

test('a task that does not fit never blocks those behind it', () => {
  const queue = new ReadyQueue<Waiting>();
  for (const task of [waiting('1', 8, 4), waiting('2', 1), waiting('3', 8), waiting('4', 2)]) {
    queue.push(task);
  }
  assert.deepEqual(take(queue, 3000), ['2', '4']);
  assert.deepEqual(take(queue, 8000), ['1']);
  assert.deepEqual(take(queue, 8000), ['3']);
});

test('a full cluster costs one placement check per demand, not one per task', () => {
  const queue = new ReadyQueue<Waiting>();
  for (let i = 0; i < 10_000; i++) queue.push(waiting(String(i).padStart(5, '0'), 1 + (i % 3)));
  let calls = 0;
  queue.assignAll({
    ...acceptAll,
    choose: () => {
      calls += 1;
      return 0;
    },
  });
  assert.equal(calls, 3);
});

test('tasks that are no longer ready are dropped, even from the middle of a bucket', () => {
  const queue = new ReadyQueue<Waiting>();
  const tasks = ['1', '2', '3', '4'].map((id) => waiting(id));
  for (const task of tasks) queue.push(task);
  for (const task of [tasks[0], tasks[2]]) if (task) task.isReady = false;
  assert.deepEqual(take(queue, 100_000), ['2', '4']);
});

test('every ready task that fits is taken exactly once, in the order of the model', async () => {
  const task = fc.record({
    cpus: fc.integer({ min: 1, max: 3 }),
    priority: fc.integer({ min: 1, max: 4 }),
    isReady: fc.boolean(),
  });
  await fc.assert(
    fc.property(fc.array(task, { maxLength: 60 }), fc.nat({ max: 30 }), (shapes, cpus) => {
      const queue = new ReadyQueue<Waiting>();
      const tasks = shapes.map((shape, index) => ({
        ...waiting(String(index).padStart(3, '0'), shape.cpus, shape.priority),
        isReady: shape.isReady,
      }));
      for (const each of tasks) queue.push(each);
      const expected = expectedAssignments(tasks, cpus * 1000);
      assert.deepEqual(take(queue, cpus * 1000), expected);
    }),
  );
});

test('the order matches the model across passes with pushes, cancels and requeues', async () => {
  const step = fc.record({
    what: fc.constantFrom('push', 'push', 'push', 'cancel', 'back', 'pass', 'pass'),
    which: fc.nat(1000),
    cpus: fc.integer({ min: 1, max: 3 }),
    priority: fc.integer({ min: 1, max: 3 }),
  });
  const property = fc.property(fc.array(step, { maxLength: 80 }), (steps) => {
    const queue = new ReadyQueue<Waiting>();
    const all: Waiting[] = [];
    const assigned = new Set<Waiting>();
    for (const { what, which, cpus, priority } of steps) {
      const task = all[which % Math.max(1, all.length)];
      if (what === 'push') {
        const next = waiting(String(all.length), cpus, priority, which % 2 === 0 ? 'ann' : 'bob');
        all.push(next);
        queue.push(next);
      } else if (what === 'cancel' && task) task.isReady = false;
      else if (what === 'back' && task && assigned.delete(task)) {
        task.isReady = true;
        queue.push(task);
      } else if (what === 'pass') {
        const free = 1000 * (which % 6);
        const expected = expectedAssignments(all, free);
        assert.deepEqual(take(queue, free), expected);
        for (const each of all) if (expected.includes(each.id)) assigned.add(each);
      }
    }
  });
  await fc.assert(property, { numRuns: 1000 });
});

/** Reference model: returns the tasks that get assigned, using a plain sort and scan. */
function expectedAssignments(tasks: readonly Waiting[], milliCpus: number): string[] {
  let free = milliCpus;
  return tasks
    .filter(({ isReady }) => isReady)
    .toSorted((a, b) => b.priority - a.priority || a.order - b.order)
    .filter(({ demand: { resources } }) => {
      const fits = resources.milliCpus <= free;
      if (fits) free -= resources.milliCpus;
      return fits;
    })
    .map(({ id }) => id);
}

test('within a priority, the account with the lowest share goes first', () => {
  const queue = new ReadyQueue<Waiting>();
  const held: Record<string, number> = { ann: 2, bob: 0 };
  const tasks = [
    ...['0', '1', '2', '3'].map((id) => waiting(id)),
    ...['4', '5', '6', '7'].map((id) => waiting(id, 1, 2, 'bob')),
    waiting('8', 1, 3),
  ];
  for (const task of tasks) queue.push(task);
  const taken: string[] = [];
  queue.assignAll({
    ...acceptAll,
    assign: (task) => {
      task.isReady = false;
      held[task.account] = (held[task.account] ?? 0) + 1;
      taken.push(task.id);
    },
    shareOf: (account) => held[account] ?? 0,
  });
  assert.deepEqual(taken, ['8', '4', '5', '6', '0', '7', '1', '2', '3']);
});

test('an assignment costs one share lookup, however many demands are waiting', () => {
  const queue = new ReadyQueue<Waiting>();
  const kinds = 300;
  for (let at = 0; at < kinds; at++) queue.push(waiting(String(at), 1 + at / 1000));
  let given = 0;
  let calls = 0;
  queue.assignAll({
    ...acceptAll,
    assign: (task) => {
      task.isReady = false;
      given += 1;
    },
    shareOf: () => {
      calls += 1;
      return given;
    },
  });
  assert.deepEqual([given, calls <= kinds + 1], [kinds, true], `${calls} lookups`);
});

test('an unplaced task is retried only if it may fit or its retry time is 0', () => {
  const queue = new ReadyQueue<Waiting>();
  const tasks = [waiting('0', 1), waiting('1', 2), waiting('2', 3), waiting('3', 3)];
  for (const task of tasks) queue.push(task);
  const runPass = (isWorthAsking: Decisions<Waiting, object>['shouldRetry'], retryAtMs = 5) => {
    const tried: string[] = [];
    const choose = ({ id }: Waiting) => {
      tried.push(id);
      return retryAtMs;
    };
    queue.assignAll({ ...acceptAll, choose, shouldRetry: isWorthAsking });
    return tried.join('');
  };
  assert.equal(
    runPass(() => false),
    '012',
    'all new buckets are tried',
  );
  assert.equal(
    runPass(() => false),
    '',
  );
  assert.equal(
    runPass(({ milliCpus }) => milliCpus === 2000),
    '1',
  );
  assert.equal(
    runPass(({ retryAtMs }) => retryAtMs <= 5, 0),
    '012',
  );
  assert.equal(
    runPass(() => false),
    '012',
    'a retry time of 0 is always tried',
  );
  const [, , third] = tasks;
  assert.ok(third);
  third.isReady = false;
  queue.markRemoved(third);
  assert.equal(
    runPass(() => false),
    '3',
    'the task behind a removed task is tried',
  );
});
