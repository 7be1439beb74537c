/** Simulates jobs that share GPUs, with reservations and by their measured use. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../support/properties.ts';
import { GpuRig, gib, type Program } from './gpu-rig.ts';

const packed = { resources: { gpu_memory_auto: true } } as const;
const reserving = (size: number) => ({ resources: { gpu_memory_bytes: size * gib } });
const small: Program = { startup: 4, seconds: 30, load: 12, gib: 1 };
const times = (count: number, program: Program) => Array.from({ length: count }, () => program);
const statesOf = (rig: GpuRig, ids: readonly string[]) => [
  ...new Set(ids.map((id) => rig.state(id))),
];

function secondsOf(programs: readonly Program[], spec: Parameters<GpuRig['submitAll']>[1]) {
  const rig = new GpuRig([[24]]);
  const ids = rig.submitAll(programs, spec);
  const seconds = rig.runAll();
  assert.deepEqual(statesOf(rig, ids), ['completed']);
  return { seconds, rig };
}

test('small items fill a GPU without a size, and exclusive ones run alone', () => {
  const alone = secondsOf(times(40, small), { resources: { gpus: 1 } });
  assert.equal(alone.rig.mostTogether, 1);
  const together = secondsOf(times(40, small), packed);
  assert.ok(alone.seconds > 6 * together.seconds, `${together.seconds} s and ${alone.seconds} s`);
  assert.equal(together.rig.attempts.length, 40);
});

test('items that load the GPU fully are not piled onto it', () => {
  const { rig } = secondsOf(times(20, { startup: 2, seconds: 120, load: 100, gib: 1 }), packed);
  assert.ok(rig.mostTogether <= 3, `${rig.mostTogether} at once`);
});

test('memory limits the number of items, without a failed attempt', () => {
  const { rig } = secondsOf(times(20, { ...small, gib: 7 }), packed);
  assert.deepEqual([rig.mostTogether, rig.attempts.length], [3, 20]);
});

test('an item fails only alone on the largest GPU, wherever that is', () => {
  for (const nodes of [[[8, 24]], [[8], [24]], [[8], [12, 24], [8]]]) {
    const rig = new GpuRig(nodes);
    const sizes = [1, 20, 1, 30, 1, 1, 10, 1];
    const ids = rig.submitAll(
      sizes.map((size) => ({ ...small, firstGib: 1, gib: size })),
      packed,
    );
    rig.runAll();
    const [failed = '', ...others] = ids.filter((id) => rig.state(id) !== 'completed');
    assert.deepEqual([failed, others], [ids[3], []]);
    assert.match(
      rig.task(failed).reason ?? '',
      /out of GPU memory; it ran alone .* 24 GiB .*no larger/,
    );
  }
});

test('a task that takes the reservation of another is stopped, and the other runs again', () => {
  for (const restart of ['on-failure', 'no'] as const) {
    const rig = new GpuRig([[24]]);
    const spec = { ...reserving(16), ...(restart === 'no' && { restart }) };
    const [greedy = ''] = rig.submitAll([{ ...small, gib: 20 }], reserving(2));
    const [good = ''] = rig.submitAll([{ ...small, gib: 15 }], spec);
    rig.runAll();
    assert.equal(rig.state(good), restart === 'no' ? 'failed' : 'completed');
    assert.equal(rig.task(good).retries, 0);
    assert.match(
      rig.task(greedy).reason ?? '',
      /used 20 GiB .* reserved 2 GiB.* raise --gpu-memory/,
    );
  }
});

test('a task may exceed its reservation while no other needs the memory', () => {
  const rig = new GpuRig([[24]]);
  const ids = [
    ...rig.submitAll([{ ...small, gib: 12 }], reserving(2)),
    ...rig.submitAll([small], reserving(8)),
  ];
  rig.runAll();
  assert.deepEqual([statesOf(rig, ids), rig.attempts.length], [['completed'], 2]);
});

test('a task that is too large for its own reservation is not repeated', () => {
  const rig = new GpuRig([[24]]);
  rig.submitAll([small], reserving(2));
  const [large = ''] = rig.submitAll([{ ...small, gib: 30 }], reserving(8));
  rig.runAll();
  assert.equal(rig.task(large).attempt, 1);
  assert.match(rig.task(large).reason ?? '', /needs more GPU memory than its 8 GiB/);
});

const programs = (gibMax: number) =>
  fc
    .record({
      startup: fc.integer({ min: 0, max: 6 }),
      seconds: fc.integer({ min: 1, max: 40 }),
      load: fc.integer({ min: 1, max: 60 }),
      gib: fc.oneof(fc.integer({ min: 1, max: 3 }), fc.integer({ min: 1, max: gibMax })),
      growth: fc.constantFrom(1, 2, 10),
    })
    .map(({ growth, ...program }) => ({ ...program, firstGib: program.gib / growth }));

test('with unequal and growing sizes, no item is lost, and no task within its reservation is stopped', async () => {
  const cards = fc.array(fc.constantFrom(6, 8, 12, 24), { minLength: 1, maxLength: 2 });
  const latecomer = fc.record({
    after: fc.nat(30),
    program: programs(15),
    spare: fc.integer({ min: -6, max: 4 }),
  });
  await fc.assert(
    fc.property(
      fc.array(cards, { maxLength: 2 }),
      fc.array(programs(23), { minLength: 1, maxLength: 40, size: 'max' }),
      fc.array(latecomer, { maxLength: 5 }),
      (nodes, items, latecomers) => {
        const rig = new GpuRig([[24], ...nodes]);
        const safe = [...rig.submitAll(items, packed)];
        const reserved = new Map<string, number>();
        for (const { after, program, spare } of latecomers) {
          rig.run(after);
          // A GPU of the reserved size has slightly less memory.
          const size = Math.max(1, program.gib + spare + 0.5);
          const [id = ''] = rig.submitAll([program], reserving(size));
          reserved.set(id, size * gib);
          if (size >= program.gib) safe.push(id);
        }
        rig.runAll();
        const lost = safe.filter((id) => rig.state(id) !== 'completed');
        assert.deepEqual(
          lost.map((id) => rig.task(id).reason),
          [],
        );
        assert.deepEqual(
          rig.stops.filter((it) => it.bytes <= (reserved.get(it.taskId) ?? 0)),
          [],
        );
      },
    ),
    { numRuns: 40 },
  );
});
