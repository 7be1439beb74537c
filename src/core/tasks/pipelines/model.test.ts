/** Tests the selection and merging of other tasks' outputs. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MergedInputs, mayProduce, selectOutputs } from './model.ts';

const file = (path: string, content = 'a') => ({ path, sha256: content.repeat(64), size_bytes: 1 });

test('a source is possible if it is above, at or below an output pattern', () => {
  for (const source of ['out', 'out/a.csv', 'out/a.csv/part'])
    assert.ok(mayProduce(['out/*.csv'], source), source);
  for (const source of ['output', 'out/a.txt'])
    assert.ok(!mayProduce(['out/*.csv'], source), source);
});

test('a selection has no link that leads out of it', () => {
  const select = (target: string) =>
    selectOutputs(
      { outputs: [file('ab/x')], output_metadata: { links: [{ path: 'a/link', target }] } },
      { task: 'prepare', source: 'a', path: 'in' },
    );
  assert.deepEqual(select('../ab/x'), [file('in/link')]);
  assert.throws(() => select('../ab'), /link that leaves a/);
});

test('equal files merge, and different ones conflict in any order', () => {
  const merged = new MergedInputs([file('own')]);
  merged.add([file('d/x'), file('own')], 'first');
  merged.add([file('d/x'), file('d/y')], 'second');
  assert.deepEqual(merged.received, [file('d/x'), file('d/y')]);
  for (const other of [file('d/x', 'b'), file('d'), file('d/x/z'), file('own', 'b')])
    assert.throws(() => merged.add([other], 'third'), /and third have different files/, other.path);
});
