/** Tests where the files of a job array's items arrive. */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { test } from 'node:test';
import * as fc from '../../../tests/support/properties.ts';
import { writeTree } from '../../core/tasks/testing.ts';
import { Delivery } from './delivery.ts';
import { selectionOf } from './selection.ts';
import { keptIn, readTree, type Tree } from './testing.ts';

const tree = fc.dictionary(fc.constantFrom('a', 'b', 'd/c'), fc.constantFrom('1', '2'));

async function deliver(delivery: Delivery, index: number, files: Tree, task = {}) {
  const outputs = Object.entries(files).map(([path, text]) => ({
    path,
    sha256: hash('sha256', text),
    size_bytes: text.length,
  }));
  const read = async (path: string) => Readable.from([Buffer.from(files[path] ?? '')]);
  return await delivery.saveTask(
    { id: 'a', outputs },
    { selection: selectionOf(task, ['.']), read, index, readRetained: () => assert.fail() },
  );
}

test('only different content gets a directory for each item, in any order of arrival', async (t) => {
  const scratch = mkdtempSync(join(tmpdir(), 'clashes-'));
  t.after(() => rmSync(scratch, { recursive: true }));
  const arrivals = fc
    .array(tree, { maxLength: 4 })
    .chain((items) => fc.shuffledSubarray([...items.entries()], { minLength: items.length }));
  const property = fc.property(tree, arrivals, async (before, items) => {
    const directory = mkdtempSync(join(scratch, 'run-'));
    writeTree(directory, before);
    const delivery = new Delivery(directory, 'g1');
    for (const [index, files] of items) await deliver(delivery, index, files);

    const expected: Record<string, string> = { ...before };
    for (const [index, files] of items)
      for (const [path, text] of Object.entries(files)) {
        const clashes = items.some(([, other]) => (Reflect.get(other, path) ?? text) !== text);
        expected[clashes ? `g1/${index}/${path}` : path] = text;
      }
    assert.deepEqual(readTree(directory), expected);
    const replaced = Object.entries(before).filter(([path, text]) => expected[path] !== text);
    assert.deepEqual(keptIn(directory), replaced.map(([, text]) => text).toSorted());
  });
  await fc.assert(property, { numRuns: 60 });
});

test('no undeclared file is hidden, leaves the directory or comes from an untrusted node', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'clashes-'));
  t.after(() => rmSync(directory, { recursive: true }));
  const delivery = new Delivery(directory, 'g1');
  const paths = ['.bashrc', 'a/.git/hooks/x', '.muster/record', '../x', 'a/../../x'];
  const { withheld } = await deliver(delivery, 1, Object.fromEntries(paths.map((it) => [it, '1'])));
  assert.deepEqual(
    withheld.map(({ path }) => path),
    paths,
  );
  await deliver(delivery, 2, { plain: '1' }, { is_untrusted: true });
  assert.deepEqual(readTree(directory, { withOwnFiles: true }), {});
});
