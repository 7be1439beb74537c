/** Tests which files of a directory become the items of a batch in a share. */
import assert from 'node:assert/strict';
import * as fs from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterEach, beforeEach, test } from 'node:test';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { OwnResults } from './own-results.ts';
import { expandWords } from './patterns.ts';

const start = process.cwd();
beforeEach(() => process.chdir(fs.mkdtempSync(join(tmpdir(), 'items-'))));
afterEach(() => {
  const directory = process.cwd();
  process.chdir(start);
  fs.rmSync(directory, { recursive: true });
});

function create(...paths: readonly string[]): void {
  for (const path of paths) {
    fs.mkdirSync(dirname(path), { recursive: true });
    fs.writeFileSync(path, '');
  }
}
const batch = (name: string, command: string, pattern: string): TaskSpec => ({
  name,
  command: [command],
  share_batch: { directory: 'photos', lists: [{ words: [pattern] }] },
});
const thumbs = batch('thumbs', 'shrink', '**/*.jpg');
const expand = (words: readonly string[], spec = thumbs) =>
  expandWords(words, new OwnResults(spec, '.'));

test('a pattern matches files in the order of their names, and directories only with a slash', () => {
  create('b.jpg', 'a/c.png', 'a/b/d.jpg', 'dir.jpg/e.txt', '-x.jpg', 'line\nbreak.jpg');
  for (const [words, values] of [
    [['**/*.jpg'], ['./-x.jpg', 'a/b/d.jpg', 'b.jpg', 'line\nbreak.jpg']],
    [['a/**'], ['a/b/d.jpg', 'a/c.png']],
    [['./a/**/*.{png,jp{g,eg}}'], ['a/b/d.jpg', 'a/c.png']],
    [['*/'], ['a', 'dir.jpg']],
    [
      ['a/*', '**/c.*', '25'],
      ['a/c.png', '25'],
    ],
    [['*.gif'], []],
  ] as const)
    assert.deepEqual(expand(words).values, values);
});

test('wildcards skip hidden files and the directories of a NAS system', () => {
  create(
    'a.jpg',
    '._a.jpg',
    '.cache/b.jpg',
    '@eaDir/a.jpg/thumb.jpg',
    '#recycle/c.jpg',
    '.muster/d.jpg',
  );
  assert.deepEqual(expand(['**/*.jpg']).values, ['a.jpg']);
  assert.deepEqual(expand(['#recycle/*', '.*/*.jpg']).values, ['#recycle/c.jpg', '.cache/b.jpg']);
});

test('a link to a directory is followed only by its name, and unusable entries are reported', () => {
  create('2026/a.jpg');
  fs.symlinkSync('2026', 'latest');
  fs.symlinkSync('.', '2026/loop');
  fs.symlinkSync('missing', 'broken.jpg');
  fs.writeFileSync(Buffer.from('caf\xe9.jpg', 'latin1'), '');
  const { values, problems } = expand(['**/*.jpg', 'latest/*.jpg']);
  assert.deepEqual(values, ['2026/a.jpg', 'latest/a.jpg']);
  assert.deepEqual(problems.toSorted(), [
    'broken.jpg is a link to a missing file',
    'caf\uFFFD.jpg is not named in UTF-8',
  ]);
});

test('the results of a batch are no items after an edit, but are those of an unrelated batch', () => {
  create('a.jpg', 'a.small.jpg', 'g1/1/same.jpg', 'out/b.jpg');
  new OwnResults(thumbs, '.').add(['a.small.jpg', 'g1/']);
  new OwnResults(thumbs, 'out').add(['b.jpg']);
  for (const edited of [
    batch('thumbs', 'other', '*'),
    batch('other', 'shrink', '*'),
    batch('other', 'other', '**/*.jpg'),
  ])
    assert.deepEqual(expand(['**/*.jpg'], edited).values, ['a.jpg']);
  assert.equal(expand(['**/*.jpg'], batch('other', 'other', '*')).values.length, 4);
});

test('an interrupted write to the list of results hides no file', () => {
  create('a.jpg', 'b.small.jpg', 'c.small.jpg');
  new OwnResults(thumbs, '.').add(['b.small.jpg', 'a.jpg.small.jpg']);
  const list = join('.muster/results', fs.readdirSync('.muster/results').join());
  fs.truncateSync(list, fs.statSync(list).size - '.small.jpg\n'.length);
  new OwnResults(thumbs, '.').add(['c.small.jpg']);
  assert.deepEqual(expand(['*.jpg']).values, ['a.jpg']);
});
