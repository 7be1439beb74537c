/** Tests how many downloads run ahead of their reader. */
import assert from 'node:assert/strict';
import { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { ReadAhead } from './read-ahead.ts';

function expecting(sizes: readonly number[], contentOf = (size: number) => 'x'.repeat(size)) {
  const opened: number[] = [];
  const files = sizes.map((sizeBytes, at) => ({
    key: String(at),
    sizeBytes,
    async open() {
      opened.push(at);
      return Readable.from([Buffer.from(contentOf(sizeBytes))]);
    },
  }));
  return { ahead: new ReadAhead(files), opened };
}

test('eight files are requested at once, each only once, and skipped ones not at all', async () => {
  const { ahead, opened } = expecting(Array.from({ length: 30 }, (_, at) => at));
  const read = async (key: string) => await text((await ahead.take(key)) ?? assert.fail(key));
  assert.equal(await read('1'), 'x');
  assert.deepEqual(opened.splice(0), [1, 2, 3, 4, 5, 6, 7, 8]);
  assert.equal(await read('3'), 'xxx');
  assert.deepEqual(opened.splice(0), [9, 10]);
  assert.equal(await ahead.take('2'), undefined);
  assert.equal((await read('28')).length, 28);
  assert.deepEqual(opened, [28, 29]);
});

test('at most 16 MiB are held, and a large file is left to the caller', async () => {
  const { ahead, opened } = expecting([5 << 20, ...Array(8).fill(4 << 20)]);
  assert.equal(await ahead.take('0'), undefined);
  await ahead.take('1');
  assert.deepEqual(opened, [1, 2, 3, 4]);
});

test('a failed download, and one of another size, are left to the caller', async () => {
  const { ahead } = expecting([1, 2, 3], (size) => (size === 2 ? assert.fail('lost') : 'xx'));
  for (const key of ['0', '1', '2']) assert.equal(await ahead.take(key), undefined);
});
