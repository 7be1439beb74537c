/** Tests the hashing of streams in threads. */
import assert from 'node:assert/strict';
import { hash, randomBytes } from 'node:crypto';
import { test } from 'node:test';
import { HashThread, StreamHash } from './stream-hash.ts';

test('the hash is right for any size and chunking, also with more streams than threads', async () => {
  const data = randomBytes(13 << 20);
  const check = async (size: number, chunkBytes: number) => {
    const content = data.subarray(0, size);
    await using streamed = new StreamHash();
    for (let at = 0; at < size; at += chunkBytes)
      await streamed.update(content.subarray(at, at + chunkBytes));
    assert.equal(await streamed.digest(), hash('sha256', content), `${size} by ${chunkBytes}`);
  };
  for (const size of [0, 100, 10_000]) await check(size, 1);
  await check(8 << 20, 1 << 20);
  await Promise.all([999, 65_537, 5 << 20, 13 << 20, 70_000].map((it) => check(data.length, it)));
});

test('a thread that has exited fails the hash instead of returning that of a part', async () => {
  const thread = new HashThread();
  await thread.add(1, (part) => part.fill(1));
  await thread.digest();
  await thread[Symbol.asyncDispose]();
  await assert.rejects(thread.add(1, (part) => part.fill(2)).then(() => thread.digest()));
});

test('the hash is right when the memory of earlier parts is reused', async () => {
  const data = randomBytes(48 << 20);
  await using streamed = new StreamHash();
  for (let at = 0; at < data.length; at += 999_999)
    await streamed.update(data.subarray(at, at + 999_999));
  assert.equal(await streamed.digest(), hash('sha256', data));
});
