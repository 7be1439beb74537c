/** Tests the retries of a restore that cannot put its data in place. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as settled } from 'node:timers/promises';
import { type ErrorCode, MusterError } from '../../../lib/errors.ts';
import { Activations } from './activations.ts';

/** Returns the seconds between the first ten tries of a restore whose fetch always fails. */
async function intervalsAfter(code: ErrorCode): Promise<number[]> {
  let nowMs = 0;
  let advance = () => {};
  const after = (delayMs: number, callback: () => void) => {
    advance = () => {
      nowMs += delayMs;
      callback();
    };
    return () => {};
  };
  const tries: number[] = [];
  const fetchInPlace = async () => {
    tries.push(nowMs / 1000);
    throw new MusterError(code, 'the fetch has failed');
  };
  const activation = { id: 'a', nodeId: 'nas', isRestore: true, services: [], targets: [] };
  // A failing restore uses nothing else.
  const activations = new Activations({
    clock: { now: () => nowMs, after },
    volumes: { activations: { all: () => [['a', activation]] } },
    nodeDirectory: { list: () => [{ id: 'nas' }] },
    applications: { mountsOf: () => [] },
    backups: () => ({ fetchInPlace }),
  } as unknown as ConstructorParameters<typeof Activations>[0]);
  activations.start();
  while (tries.length < 10) {
    await settled();
    advance();
  }
  await activations.stop();
  return tries.slice(1, 10).map((seconds, at) => seconds - (tries[at] ?? 0));
}

test('the retries of a restore back off to ten minutes, unless its node is away', async () => {
  assert.deepEqual(await intervalsAfter('CONFLICT'), [5, 10, 20, 40, 80, 160, 320, 600, 600]);
  assert.deepEqual(new Set(await intervalsAfter('UNAVAILABLE')), new Set([5]));
});
