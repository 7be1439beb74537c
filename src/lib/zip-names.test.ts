/** Tests for `PortableNames`. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../tests/support/properties.ts';
import { PortableNames } from './zip.ts';

function assigned(...paths: readonly string[]): readonly string[] {
  const names = new PortableNames();
  return paths.map((path) => names.assign(path));
}

test('portable names are unchanged', () => {
  const plain = ['out/model 1.pt', 'out/.hidden', 'Größe.txt', 'a.tar.gz'];
  assert.deepEqual(assigned(...plain), plain);
});

test('names that would collide on some system get a suffix', () => {
  assert.deepEqual(assigned('A.txt', 'a.txt', 'ä', 'a\u0308'), [
    'A.txt',
    'a (2).txt',
    'ä',
    'a\u0308 (2)',
  ]);
  assert.deepEqual(assigned('a', 'A/x', 'A/y', 'b/x', 'B'), [
    'a',
    'A (2)/x',
    'A (2)/y',
    'b/x',
    'B (2)',
  ]);
});

test('path traversal, names invalid on Windows and deceptive names are sanitised', () => {
  assert.deepEqual(
    assigned('../../etc/passwd', '/x', 'C:\\x', 'nul.txt', 'a. ', 'b\u202Egpj.exe', ''),
    ['_/_/etc/passwd', 'x', 'C__x', '_nul.txt', 'a_', 'b_gpj.exe', '_ (2)'],
  );
});

test('assigned paths are always unique and inside the extraction directory', async () => {
  const step = fc.constantFrom('a', 'A', 'a (2)', '..', 'con', 'b.', 'b_');
  const path = fc.array(step, { minLength: 1, maxLength: 4 }).map((steps) => steps.join('/'));
  await fc.assert(
    fc.property(fc.array(path, { maxLength: 30 }), (paths) => {
      const files = assigned(...paths).map((name) => name.toUpperCase());
      assert.equal(new Set(files).size, files.length);
      const directories = new Set(
        files.flatMap((file) => file.split('/').map((_, at, all) => all.slice(0, at).join('/'))),
      );
      assert.deepEqual(
        files.filter((file) => directories.has(file) || /(^|\/)\.{0,2}(\/|$)/.test(file)),
        [],
      );
    }),
  );
});
