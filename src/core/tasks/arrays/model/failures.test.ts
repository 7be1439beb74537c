/** Tests the grouping of failed elements. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { assertNoCostlier } from '../../../../../tests/support/cpu-cost.ts';
import { groupFailures, masked } from './failures.ts';

test('a value that is longer than the error costs no time', () => {
  let count = 0;
  // The runtime caches a regular expression by its text.
  const masking = (length: number) => () => masked('not found', [`${count++}`.padEnd(length, '-')]);
  assertNoCostlier('masking', masking(131_000), masking(8), 10);
});

test('failures that differ only in their item or in numbers have one cause', () => {
  const failed = (index: number, value: string, stderr: string, exitCode = 1) => {
    const reason = `exited with code ${exitCode}`;
    return { index, taskId: `t${index}`, values: [value], exitCode, reason, stderr };
  };
  const groups = groupFailures([
    failed(5, 'a', 'cannot read a: no such file\n'),
    failed(4, 'c', 'loss is nan in step 12\n'),
    failed(1, 'b (1).csv', 'starting\ncannot read b (1).csv: no such file\n'),
    failed(2, 'd', 'loss is nan in step 7\n'),
    failed(6, 'e', 'cannot read e: no such file'),
    failed(3, 'f', 'loss is nan in step 7\n', 2),
  ]);
  assert.deepEqual(
    groups.map(({ last_error: error, examples }) => [error, examples.map(({ index }) => index)]),
    [
      ['cannot read b (1).csv: no such file', [1, 5, 6]],
      ['loss is nan in step 7', [2, 4]],
      ['loss is nan in step 7', [3]],
    ],
  );
});

test('only the first values of an item are masked', () => {
  const groupCount = (position: number) =>
    groupFailures(
      ['left', 'right'].map((value, index) => {
        const values = Array<string>(1000).fill('-').with(position, value);
        return { index, taskId: value, values, exitCode: 1, reason: '', stderr: `bad ${value}` };
      }),
    ).length;
  assert.deepEqual([groupCount(7), groupCount(8)], [1, 2]);
});

test('failures have one cause if they differ in a part of the item, also in their reason', () => {
  const failures = ['red', 'blue'].map((name, index) => ({
    index,
    taskId: name,
    values: [`in/${name}.jpg`],
    exitCode: 0,
    reason: `no file matches in/${name}.png`,
    stderr: `cannot convert ${name}.jpg to out/${name}.png`,
  }));
  assert.equal(groupFailures(failures).length, 1);
});

test('a group reports whether its failures have the same message', () => {
  const areIdentical = (...errors: string[]) =>
    groupFailures(
      errors.map((stderr, index) => ({
        index,
        taskId: 't',
        values: [],
        exitCode: 1,
        reason: '',
        stderr,
      })),
    ).map((group) => group.is_identical);
  assert.deepEqual(areIdentical('HTTP Error 404', 'HTTP Error 500'), [false]);
  assert.deepEqual(areIdentical('HTTP Error 404', 'retrying\nHTTP Error 404'), [true]);
});

test('the task and the node that retain the files are no part of a cause', () => {
  const failures = ['pc', 'nas'].map((node, index) => {
    const reason = `no output file matches a; its files are retained on ${node}: muster fetch x${node}`;
    return { index, taskId: `x${node}`, values: [], exitCode: 0, reason, stderr: '' };
  });
  assert.partialDeepStrictEqual(groupFailures(failures), [
    { reason: 'no output file matches a', count: 2, is_identical: true },
  ]);
});
