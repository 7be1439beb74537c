/** Tests the columns, filters and order of a sweep's table. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { figuresIn } from '../../../../domain/tasks/figures.ts';
import { parametersFor } from './parameters.ts';
import { filtered, sorted } from './query.ts';
import { columnsOf, type Run, totalsOf } from './table.ts';

const run = (
  index: number,
  parameters: Record<string, string>,
  figures: Record<string, number>,
  more: Partial<Run> = {},
): Run => ({
  id: `g1.${index}`,
  taskId: `t${index}`,
  index,
  parameters: Object.entries(parameters),
  figures: new Map(Object.entries(figures)),
  state: 'completed',
  node: 'pc',
  durationMs: index * 1000,
  usage: { cpu_ms: 10, memory_peak_bytes: index * 2 ** 30 },
  gpuCount: 2,
  isReused: false,
  code: null,
  ...more,
});

test('a value is named after the flag or variable that receives it', () => {
  for (const [script, values, names] of [
    ['python3 train.py --lr {1} --max-depth={2}', ['a', 'b'], ['lr', 'max-depth']],
    ['SEED={2} train model.lr="{1}"', ['a', 'b'], ['model.lr', 'SEED']],
    ['train -n {}', ['a'], ['n']],
    ['train {1} --out {2}.pt', ['a', 'b'], ['value1', 'value2']],
    ['train --x {1} --x {2}', ['a', 'b'], ['x', 'value2']],
    ['gzip {}', Array<string>(100).fill('a'), ['value']],
  ] as const)
    assert.deepEqual(
      parametersFor(['sh', '-c', script])(values).map(([name]) => name),
      names,
      script,
    );
});

test('a value becomes a number only if that loses nothing', () => {
  const cellOf = (value: string) => {
    const one = run(1, { x: value }, {});
    return columnsOf([one])[1]?.cellOf(one);
  };
  for (const text of ['0', '-2', '0.1', '1.0', '1e-3', '.5'])
    assert.equal(cellOf(text), Number(text));
  for (const text of ['007', '3.10', '', '-', '0x10', '12345678901234567890'])
    assert.equal(cellOf(text), text);
});

test('an integer figure stays exact, also in the report of a node', () => {
  const seeds = ['12345678901234567890', '12345678901234567891', '9007199254740991'];
  const seeded = seeds.map((seed) => {
    const printed = figuresIn(`{"seed": ${seed}, "x": ${seed}}`, true) ?? [];
    const figures = figuresIn(JSON.stringify(Object.fromEntries(printed)), true);
    return run(1, { x: seed }, {}, { figures });
  });
  const all = columnsOf(seeded);
  assert.deepEqual(
    all.slice(1, 4).map(({ name }) => name),
    ['x', 'seed', 'state'],
  );
  assert.deepEqual(
    seeded.map((it) => all[2]?.cellOf(it)),
    [seeds[0], seeds[1], Number(seeds[2])],
  );
  assert.deepEqual(filtered(seeded, all, `seed=${seeds[1]}`), [seeded[1]]);
});

test('no name hides another column, and a figure that repeats a parameter has none', () => {
  const runs = [run(1, { lr: '0.1', node: 'a', depth: '4' }, { lr: 0.1, depth: 3, id: 7, auc: 1 })];
  assert.deepEqual(
    columnsOf(runs)
      .slice(0, 8)
      .map(({ name }) => name),
    ['id', 'lr', 'parameter.node', 'depth', 'figure.depth', 'figure.id', 'auc', 'state'],
  );
});

const runs = [
  run(1, { lr: '0.10', kind: 'a,b' }, { auc: 0.7 }),
  run(2, { lr: '0.02', kind: 'c' }, {}, { state: 'failed' }),
  run(9, { lr: 'auto', kind: 'c' }, { auc: 0.9 }),
  run(10, { lr: '0.02', kind: 'c' }, { auc: -1 }, { isReused: true }),
];
const columns = columnsOf(runs);
const indexesOf = (some: readonly Run[]) => some.map(({ index }) => index);

test('rows sort by any columns, and empty cells come last', () => {
  for (const [sort, expected] of [
    ['auc', [10, 1, 9, 2]],
    ['-AUC', [9, 1, 10, 2]],
    ['lr,-duration', [10, 2, 1, 9]],
    ['-id', [10, 9, 2, 1]],
  ] as const)
    assert.deepEqual(indexesOf(sorted(runs, columns, sort)), expected, sort);
  assert.throws(() => sorted(runs, columns, 'acc'), {
    details: /its columns are: id, lr, kind, auc/,
  });
});

test('rows are filtered by conditions', () => {
  for (const [filter, expected] of [
    ['auc>0.7', [9]],
    ['auc >= 0.7, lr=0.1', [1]],
    ['auc<0', [10]],
    ['kind=a,b', [1]],
    ['state!=completed', [2]],
    ['lr~au', [9]],
    ['lr<1', [1, 2, 10]],
    ['duration<=2s,memory>1g', [2]],
  ] as const)
    assert.deepEqual(indexesOf(filtered(runs, columns, filter)), expected, filter);
  for (const filter of ['auc', 'auc>high', 'duration>soon', '=1'])
    assert.throws(() => filtered(runs, columns, filter), { code: 'INVALID_ARGUMENT' }, filter);
});

test('a reused result has cost nothing', () => {
  assert.deepEqual(totalsOf(runs), { duration_ms: 12_000, cpu_ms: 30, gpu_ms: 24_000 });
});
