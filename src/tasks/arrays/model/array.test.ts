import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../../tests/support/properties.ts';
import type { TaskState } from '../../model/states.ts';
import {
  type ElementMarks,
  type GroupProgress,
  type GroupRecord,
  GroupTurn,
  newProgress,
  stretchLength,
} from './array.ts';

function group(changes: Partial<GroupRecord> = {}): GroupRecord {
  return {
    id: 'g1',
    owner: 'local',
    createdAt: 0,
    spec: { command: ['true'] },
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

/** A group with the tasks that it has, turn by turn, as the store keeps it between them. */
class Played {
  group: GroupRecord;
  progress: GroupProgress = newProgress(0);
  readonly marks = new Map<number, ElementMarks>();
  /** By index. */
  readonly live = new Set<number>();

  constructor(wanted: GroupRecord) {
    this.group = wanted;
  }

  turn(work: (turn: GroupTurn) => void): void {
    const turn = new GroupTurn(this.group, this.progress, (stretch) => this.marks.get(stretch));
    work(turn);
    turn.settle(1);
    this.progress = turn.progress;
    for (const [stretch, marks] of turn.marks) this.marks.set(stretch, marks);
  }

  start(placed = 0): readonly number[] {
    let indexes: readonly number[] = [];
    this.turn((turn) => {
      turn.repeat(1);
      const { first, step } = this.group;
      const members = { placed, waiting: this.live.size - placed };
      indexes = turn.start(members, 1).map((position) => first + position * step);
      for (const index of indexes) {
        assert.ok(!this.live.has(index), `${index} runs already`);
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

test('whatever fails and is repeated when, each element completes once, and the counts agree', () => {
  const steps = fc.array(fc.record({ pick: fc.nat(), end: fc.nat(3), repeats: fc.nat(9) }));
  const shape = fc.record({
    count: fc.oneof(fc.integer({ min: 1, max: 30 }), fc.constant(stretchLength + 3)),
    first: fc.nat(5),
    step: fc.integer({ min: 1, max: 3 }),
    maxRunning: fc.option(fc.integer({ min: 1, max: 9 })),
  });
  fc.assert(
    fc.property(shape, steps, (wanted, ends) => {
      const played = new Played(group(wanted));
      const completed = new Set<number>();
      const endOne = (pick: number, state: TaskState) => {
        const index = [...played.live][pick % played.live.size];
        if (index === undefined) return;
        played.end(index, state);
        if (state !== 'completed') return;
        assert.ok(!completed.has(index), `${index} has completed twice`);
        completed.add(index);
      };
      const repeat = () => {
        played.group = { ...played.group, repeats: played.group.repeats + 1 };
      };
      for (const { pick, end, repeats } of ends) {
        played.start();
        assert.ok(played.live.size <= (wanted.maxRunning ?? 1000));
        endOne(pick, (['completed', 'failed', 'timeout', 'cancelled'] as const)[end] ?? 'failed');
        if (repeats === 0) repeat();
        const { next, again, done, failed, cancelled } = played.progress;
        assert.equal(next - again, done + failed + cancelled + played.live.size);
      }
      repeat();
      do {
        played.start();
        while (played.live.size > 0) endOne(0, 'completed');
      } while (played.progress.endedAt === null);
      assert.equal(completed.size, wanted.count);
      assert.equal(played.progress.done, wanted.count);
    }),
    { numRuns: 60 },
  );
});

test('a group is over once all ends are counted', () => {
  const played = new Played(group({ count: 2 }));
  played.start();
  played.end(0, 'completed');
  // The other one has ended, too, and that is being stored.
  played.live.clear();
  played.start();
  assert.equal(played.progress.endedAt, null);
});

test('no more tasks wait than machines need, however large the group is', () => {
  const played = new Played(group({ count: 1_000_000 }));
  assert.equal(played.start().length, 1000);
  assert.equal(played.start().length, 0);
  assert.equal(played.start(600).length, 600);
  assert.equal(played.progress.endedAt, null);
});

test('the first failure ends a group that wants it so, and a repetition goes on', () => {
  const played = new Played(group({ failFast: true, maxRunning: 2 }));
  assert.deepEqual(played.start(), [0, 1]);
  played.end(0, 'failed');
  assert.deepEqual(played.start(), []);
  played.end(1, 'cancelled');
  assert.equal(played.progress.endedAt, 1);
  played.group = { ...played.group, repeats: 1 };
  assert.deepEqual(played.start(), [0, 1]);
  assert.equal(played.progress.endedAt, null);
});
