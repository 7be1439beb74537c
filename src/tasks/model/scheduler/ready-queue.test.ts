import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../../tests/support/properties.ts';
import { demandKey, demandOf } from '../placement/demand.ts';
import { type Decisions, ReadyQueue, type ReadyTask } from './ready-queue.ts';

interface Waiting extends ReadyTask {
  readonly id: string;
  isReady: boolean;
}

function waiting(id: string, cpus = 1, priority = 2, account = 'ann'): Waiting {
  const demand = demandOf({ command: ['x'], resources: { cpus } });
  const key = demandKey(demand, priority);
  return { id, order: Number(id), priority, account, demand, demandKey: key, isReady: true };
}

const node = {};
/** Finds a node for everybody, and all have equal shares. */
const willing: Decisions<Waiting, object> = {
  choose: () => node,
  assign: (task) => {
    task.isReady = false;
  },
  shareOf: () => 0,
  isWorthAsking: () => true,
};

/** Takes what fits into this many thousandths of a CPU. */
function take(queue: ReadyQueue<Waiting>, milliCpus: number): string[] {
  let free = milliCpus;
  const taken: string[] = [];
  queue.assignAll({
    ...willing,
    choose: ({ demand }) => (demand.resources.milliCpus <= free ? node : 0),
    assign: (task) => {
      free -= task.demand.resources.milliCpus;
      task.isReady = false;
      taken.push(task.id);
    },
  });
  return taken;
}

test('tasks leave by priority, then by age', () => {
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

test('a full cluster costs one look per kind of task, not one per task', () => {
  const queue = new ReadyQueue<Waiting>();
  for (let i = 0; i < 10_000; i++) queue.push(waiting(String(i).padStart(5, '0'), 1 + (i % 3)));
  let looks = 0;
  queue.assignAll({
    ...willing,
    choose: () => {
      looks += 1;
      return 0;
    },
  });
  assert.equal(looks, 3);
});

test('what is no longer ready is dropped, also from the middle of a line', () => {
  const queue = new ReadyQueue<Waiting>();
  const tasks = ['1', '2', '3', '4'].map((id) => waiting(id));
  for (const task of tasks) queue.push(task);
  for (const task of [tasks[0], tasks[2]]) if (task) task.isReady = false;
  assert.deepEqual(take(queue, 100_000), ['2', '4']);
});

test('every ready task that fits is taken exactly once, in the order of the model', () => {
  const task = fc.record({
    cpus: fc.integer({ min: 1, max: 3 }),
    priority: fc.integer({ min: 1, max: 4 }),
    isReady: fc.boolean(),
  });
  fc.assert(
    fc.property(fc.array(task, { maxLength: 60 }), fc.nat({ max: 30 }), (shapes, cpus) => {
      const queue = new ReadyQueue<Waiting>();
      const tasks = shapes.map((shape, index) => ({
        ...waiting(String(index).padStart(3, '0'), shape.cpus, shape.priority),
        isReady: shape.isReady,
      }));
      for (const each of tasks) queue.push(each);
      const expected = leaving(tasks, cpus * 1000);
      assert.deepEqual(take(queue, cpus * 1000), expected);
    }),
  );
});

test('from pass to pass the order stays that of the model, whoever comes, comes back or goes', () => {
  const step = fc.record({
    what: fc.constantFrom('push', 'push', 'push', 'cancel', 'back', 'pass', 'pass'),
    which: fc.nat(1000),
    cpus: fc.integer({ min: 1, max: 3 }),
    priority: fc.integer({ min: 1, max: 3 }),
  });
  const property = fc.property(fc.array(step, { maxLength: 80 }), (steps) => {
    const queue = new ReadyQueue<Waiting>();
    const all: Waiting[] = [];
    const gone = new Set<Waiting>();
    for (const { what, which, cpus, priority } of steps) {
      const task = all[which % Math.max(1, all.length)];
      if (what === 'push') {
        const next = waiting(String(all.length), cpus, priority, which % 2 === 0 ? 'ann' : 'bob');
        all.push(next);
        queue.push(next);
      } else if (what === 'cancel' && task) task.isReady = false;
      else if (what === 'back' && task && gone.delete(task)) {
        task.isReady = true;
        queue.push(task);
      } else if (what === 'pass') {
        const free = 1000 * (which % 6);
        const expected = leaving(all, free);
        assert.deepEqual(take(queue, free), expected);
        for (const each of all) if (expected.includes(each.id)) gone.add(each);
      }
    }
  });
  fc.assert(property, { numRuns: 1000 });
});

/** Who leaves when so many thousandths of a CPU are free: a look at each of them. */
function leaving(tasks: readonly Waiting[], milliCpus: number): string[] {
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

test('whose account has least goes first, within a priority', () => {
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
    ...willing,
    assign: (task) => {
      task.isReady = false;
      held[task.account] = (held[task.account] ?? 0) + 1;
      taken.push(task.id);
    },
    shareOf: (account) => held[account] ?? 0,
  });
  assert.deepEqual(taken, ['8', '4', '5', '6', '0', '7', '1', '2', '3']);
});

test('a task that gets a node costs one look at the shares, however many kinds wait', () => {
  const queue = new ReadyQueue<Waiting>();
  const kinds = 300;
  for (let at = 0; at < kinds; at++) queue.push(waiting(String(at), 1 + at / 1000));
  let given = 0;
  let looks = 0;
  queue.assignAll({
    ...willing,
    assign: (task) => {
      task.isReady = false;
      given += 1;
    },
    shareOf: () => {
      looks += 1;
      return given;
    },
  });
  assert.deepEqual([given, looks <= kinds + 1], [kinds, true], `${looks} looks`);
});

test('who found no node is asked again when that is worth it, or it is time; who left is forgotten', () => {
  const queue = new ReadyQueue<Waiting>();
  const tasks = [waiting('0', 1), waiting('1', 2), waiting('2', 3), waiting('3', 3)];
  for (const task of tasks) queue.push(task);
  const ask = (isWorthAsking: Decisions<Waiting, object>['isWorthAsking'], againMs = 5) => {
    const asked: string[] = [];
    const choose = ({ id }: Waiting) => {
      asked.push(id);
      return againMs;
    };
    queue.assignAll({ ...willing, choose, isWorthAsking });
    return asked.join('');
  };
  assert.equal(
    ask(() => false),
    '012',
    'all that are new',
  );
  assert.equal(
    ask(() => false),
    '',
  );
  assert.equal(
    ask(({ milliCpus }) => milliCpus === 2000),
    '1',
  );
  assert.equal(
    ask(({ againMs }) => againMs <= 5, 0),
    '012',
  );
  assert.equal(
    ask(() => false),
    '012',
    'who said always',
  );
  const [, , third] = tasks;
  assert.ok(third);
  third.isReady = false;
  queue.left(third);
  assert.equal(
    ask(() => false),
    '3',
    'the next in the line of who left',
  );
});
