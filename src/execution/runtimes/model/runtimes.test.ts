/** Tests the selection of runtimes, and the numbers of isolation levels. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { isolationNames, levelNumber, levelOfNumber } from '../../../domain/runtimes/isolation.ts';
import { runtimeFor, runtimes } from './runtimes.ts';

test('isolation levels keep the numbers that are stored and sent', () => {
  const levels = ['none', 'limits', 'sandbox', 'container', 'microvm'] as const;
  assert.deepEqual(levels.map(levelNumber), [0, 1, 2, 3, 4]);
  assert.deepEqual([0, 1, 2, 3, 4].map(levelOfNumber), levels);
});

test('every isolation level has a runtime, and only a sandbox depends on the kind of image', () => {
  const select = (isOciImage: boolean) =>
    isolationNames.map((level) => runtimeFor(level, isOciImage).summary);
  const unsandboxed = ['as host processes', 'as host processes'];
  const stronger = ['with a container engine', 'in microVMs'];
  assert.deepEqual(select(false), [...unsandboxed, 'in sandboxes', ...stronger]);
  assert.deepEqual(select(true), [...unsandboxed, 'with runc', ...stronger]);
});

test('no runtime is hidden by an earlier one in the list', () => {
  const selected = isolationNames.flatMap((level) => [runtimeFor(level), runtimeFor(level, true)]);
  assert.deepEqual(
    runtimes.filter((runtime) => !selected.includes(runtime)).map(({ summary }) => summary),
    [],
  );
});
