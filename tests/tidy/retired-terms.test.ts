/** Tests the check for retired terms. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { retiredTerms } from './retired-terms.ts';
import { example } from './source.ts';

const messages = (text: string, path = 'src/x.ts') =>
  retiredTerms([example(path, text)]).map(({ message }) => message);

test('a retired term is reported with its replacement', () => {
  assert.deepEqual(messages('Choose a folder.'), ['"folder" is a retired term: use "directory"']);
});

test('retired terms are found in identifiers and file names', () => {
  for (const name of ['openDoors', 'WORK_FOLDER', 'patience_ms']) {
    assert.equal(messages(`const ${name} = 1;`).length, 1, name);
  }
  assert.equal(messages('', 'src/memory-door.ts').length, 1);
});

test('retired names of job arrays and nodes are reported, but Unix groups and GPU devices are not', () => {
  for (const name of ['GroupRecord', 'muster groups list', 'DeviceView', 'FleetNode']) {
    assert.equal(messages(name).length, 1, name);
  }
  assert.deepEqual(messages('killGroup(gpuDevice, MemberView)'), []);
});

test('longer words are accepted', () => {
  assert.deepEqual(messages('We recommend an outdoor constructor.'), []);
});
