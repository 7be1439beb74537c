/** Tests the redirected output of a task that runs again. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { RepeatedOutput } from './repeated-output.ts';

/** Each argument has the chunks of one attempt. */
function outputOf(...attempts: readonly (readonly string[])[]): [text: string, isMixed: boolean] {
  const output = new RepeatedOutput();
  const written = attempts.flatMap((chunks, at) =>
    chunks.map((chunk) => output.filter(at + 1, Buffer.from(chunk))),
  );
  return [Buffer.concat(written).toString(), output.isMixed(attempts.length)];
}

test('an attempt that repeats the earlier output continues it', () => {
  assert.deepEqual(outputOf(['12', '3'], ['1', '234', '5']), ['12345', false]);
  assert.deepEqual(outputOf(['123'], ['1'], [], ['1234']), ['1234', false]);
  assert.deepEqual(outputOf([], ['1']), ['1', false]);
});

test('different or shorter output is kept, and reported', () => {
  assert.deepEqual(outputOf(['123'], ['1', 'x']), ['1231x', true]);
  assert.deepEqual(outputOf(['123'], ['1']), ['123', true]);
  assert.deepEqual(outputOf(['123'], []), ['123', true]);
});
