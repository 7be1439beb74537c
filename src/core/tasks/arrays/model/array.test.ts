/** Tests of how a job array starts, counts and retries its elements. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../../../tests/support/properties.ts';
import type { TaskState } from '../../../../domain/tasks/states.ts';
import { admitted } from '../../../../domain/testing.ts';
import {
  type ArrayProgress,
  type ArrayRecord,
  ArrayTurn,
  type ElementMarks,
  elementsPerBlock,
  newProgress,
} from './array.ts';
import { nodeTotalsOf } from './node-totals.ts';

function array(changes: Partial<ArrayRecord> = {}): ArrayRecord {
  return {
    id: 'g1',
    owner: 'local',
    ownerId: 'local/0',
    createdAt: 0,
    spec: admitted({ command: ['true'] }),
    count: 10,
    first: 0,
    step: 1,
    items: null,
    listBytes: 0,
    maxRunning: null,
    failFast: false,
    cancelReason: null,
    repeats: 0,
    key: null,
    ...changes,
  };
}

/** Drives an array tick by tick, and holds the state that the store would hold between ticks. */
class ArrayHarness {
  array: ArrayRecord;
  progress: ArrayProgress = newProgress(0);
  readonly marks = new Map<number, ElementMarks>();
  /** Indexes of the elements that have an unfinished task. */
  readonly live = new Set<number>();

  constructor(definition: ArrayRecord) {
    this.array = definition;
  }

  turn(work: (turn: ArrayTurn) => void): void {
    const turn = new ArrayTurn(this.array, this.progress, (block) => this.marks.get(block));
    work(turn);
    turn.settle(1);
    this.progress = turn.progress;
    for (const [block, marks] of turn.marks) this.marks.set(block, marks);
  }

  start(placed = 0): readonly number[] {
    let indexes: readonly number[] = [];
    this.turn((turn) => {
      turn.repeat(1);
      const { first, step } = this.array;
      const members = { placed, waiting: this.live.size - placed };
      indexes = turn.start(members, 1).map((position) => first + position * step);
      for (const index of indexes) {
        assert.ok(!this.live.has(index), `${index} is already running`);
        this.live.add(index);
      }
    });
    return indexes;
  }

  end(index: number, state: TaskState): void {
    assert.ok(this.live.delete(index));
    this.turn((turn) => turn.end(index, { state, attempt: 1, reason: null }));
  }
}

test('each element completes once and the counts agree, for any order of failures and retries', async () => {
  const steps = fc.array(fc.record({ pick: fc.nat(), end: fc.nat(3), repeats: fc.nat(9) }));
  const shape = fc.record({
    count: fc.oneof(fc.integer({ min: 1, max: 30 }), fc.constant(elementsPerBlock + 3)),
    first: fc.nat(5),
    step: fc.integer({ min: 1, max: 3 }),
    maxRunning: fc.option(fc.integer({ min: 1, max: 9 })),
  });
  await fc.assert(
    fc.property(shape, steps, (definition, ends) => {
      const harness = new ArrayHarness(array(definition));
      const completed = new Set<number>();
      const endOne = (pick: number, state: TaskState) => {
        const index = [...harness.live][pick % harness.live.size];
        if (index === undefined) return;
        harness.end(index, state);
        if (state !== 'completed') return;
        assert.ok(!completed.has(index), `${index} has completed twice`);
        completed.add(index);
      };
      const repeat = () => {
        harness.array = { ...harness.array, repeats: harness.array.repeats + 1 };
      };
      for (const { pick, end, repeats } of ends) {
        harness.start();
        assert.ok(harness.live.size <= (definition.maxRunning ?? 1000));
        endOne(pick, (['completed', 'failed', 'timeout', 'cancelled'] as const)[end] ?? 'failed');
        if (repeats === 0) repeat();
        const { next, again, done, failed, cancelled } = harness.progress;
        assert.equal(next - again, done + failed + cancelled + harness.live.size);
      }
      repeat();
      do {
        harness.start();
        while (harness.live.size > 0) endOne(0, 'completed');
      } while (harness.progress.endedAt === null);
      assert.equal(completed.size, definition.count);
      assert.equal(harness.progress.done, definition.count);
    }),
    { numRuns: 60 },
  );
});

test('equal outputs of an element count once towards its disk space', () => {
  const harness = new ArrayHarness(array({ count: 1 }));
  harness.start();
  const outputs = ['a', 'a', 'b'].map((sha256, at) => ({ path: `${at}`, sha256, size_bytes: 10 }));
  const outcome = { exit_code: 0, execution_ms: 1, outputs };
  harness.turn((turn) => turn.end(0, { state: 'completed', attempt: 1, reason: null, outcome }));
  assert.equal(harness.progress.outputBytes, 20);
});

test('an array does not end until every ended task is counted', () => {
  const harness = new ArrayHarness(array({ count: 2 }));
  harness.start();
  harness.end(0, 'completed');
  // The other task has ended too, but its commit has not counted it yet.
  harness.live.clear();
  harness.start();
  assert.equal(harness.progress.endedAt, null);
});

test('the number of waiting tasks is bounded regardless of the array size', () => {
  const harness = new ArrayHarness(array({ count: 1_000_000 }));
  assert.equal(harness.start().length, 1000);
  assert.equal(harness.start().length, 0);
  assert.equal(harness.start(600).length, 600);
  assert.equal(harness.progress.endedAt, null);
});

test('fail-fast ends an array at the first failure, and a retry resumes it', () => {
  const harness = new ArrayHarness(array({ failFast: true, maxRunning: 2 }));
  assert.deepEqual(harness.start(), [0, 1]);
  harness.end(0, 'failed');
  assert.deepEqual(harness.start(), []);
  harness.end(1, 'cancelled');
  assert.equal(harness.progress.endedAt, 1);
  harness.array = { ...harness.array, repeats: 1 };
  assert.deepEqual(harness.start(), [0, 1]);
  assert.equal(harness.progress.endedAt, null);
});

test('skipped elements count as cancelled and take no slot', () => {
  const turn = new ArrayTurn(
    array({ count: 5, maxRunning: 2, skipped: [0, 2, 4] }),
    newProgress(0),
    () => undefined,
  );
  const idle = { placed: 0, waiting: 0 };
  assert.deepEqual(turn.start(idle, 1), [1, 3]);
  for (const index of [1, 3]) turn.end(index, { state: 'completed', attempt: 1, reason: null });
  assert.deepEqual(turn.start(idle, 1), []);
  turn.settle(7);
  assert.partialDeepStrictEqual(turn.progress, { done: 2, cancelled: 3, endedAt: 7 });
});

/** The error of an element on a node, or null if it completes. */
type Result = readonly [nodeId: string, error: string | null, exitCode?: number];

/** Returns the nodes that the array names as avoided. The item of the third element is `ccc.mov`. */
function avoidedAfter(results: readonly Result[]): readonly string[] {
  const items = results.map((_, at) => ({
    values: [`${String.fromCodePoint(97 + (at % 26)).repeat(3)}.mov`],
  }));
  const turn = new ArrayTurn(
    array({ count: items.length, items }),
    newProgress(0),
    () => undefined,
  );
  for (const [index, [nodeId, error, exitCode = 3]] of results.entries()) {
    if (error === null)
      turn.end(index, { state: 'completed', attempt: 1, reason: null, nodeId, assignedAt: index });
    else {
      const cause = exitCode === 127 && { reason_code: 'not_started' };
      const outcome = { exit_code: exitCode, execution_ms: 1, ...cause };
      turn.countFailure(index, { nodeId, assignedAt: index, state: 'failed', outcome }, error);
    }
  }
  return nodeTotalsOf(turn.progress.nodes ?? {}, (id) => id).flatMap((share) =>
    share.avoided_because === undefined ? [] : share.node,
  );
}

const times = (count: number, result: Result) => Array.from({ length: count }, () => result);
const successes = times(200, ['nas', null]);

test('a node is not named as avoided if items fail similarly on a working node', () => {
  for (const [first, second, third] of [
    ['bad header in frame 2', 'bad header in frame 4', 'bad header in frame 10'],
    ['cannot read aaa.mov', 'cannot read bbb.mov', 'cannot read ccc.mov'],
  ] as const)
    assert.deepEqual(
      avoidedAfter([['nas', first], ['pi', second], ['pi', third], ...successes]),
      [],
    );
});

test('a node is not named as avoided if items often fail elsewhere, or if it has succeeded', () => {
  const failures = times(2, ['pi', 'no audio']);
  const half = [...times(6, ['nas', null]), ...times(4, ['nas', 'no video'])];
  assert.deepEqual(avoidedAfter([...failures, ...half]), []);
  assert.deepEqual(avoidedAfter([...failures, ['pi', null], ...failures, ...successes]), []);
});

test('a broken node is named as avoided although there are bad items too', () => {
  const bad: readonly Result[] = [['pi', 'status 3'], ['nas', 'status 3'], ...successes];
  assert.deepEqual(avoidedAfter([...bad, ...times(4, ['pi', 'no plugin'])]), ['pi']);
  assert.deepEqual(avoidedAfter([...bad, ...times(4, ['pi', 'status 132', 132])]), ['pi']);
});

test('a node that breaks midway is named, but not one that got the last, bad items', () => {
  const broken: readonly Result[] = [...times(20, ['pi', null]), ...times(5, ['pi', 'no GPU'])];
  assert.deepEqual(avoidedAfter([...broken, ...successes]), ['pi']);
  assert.deepEqual(avoidedAfter([...successes, ...broken]), []);
});

test('a node is not named for one or two failed commands, but for one that could not start', () => {
  for (const count of [1, 2])
    assert.deepEqual(avoidedAfter([...times(count, ['pi', 'server busy']), ...successes]), []);
  assert.deepEqual(avoidedAfter([['pi', 'command not found', 127], ...successes]), ['pi']);
});
