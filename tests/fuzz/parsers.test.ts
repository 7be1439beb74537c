import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test } from 'node:test';
import { Worker } from 'node:worker_threads';
import { effort, seed } from '../support/soak.ts';
import { found } from './corpora.ts';
import { targets } from './targets.ts';

/** For each target. */
const inputCount = 300 * effort;
/** No input is worth more time than this, on a machine as busy as may be. */
const hangMs = 60_000;
/** A parser that needs more memory than this does not bound its input. */
const memoryMiB = 256;

interface Outcome {
  readonly accepted: number;
}

const encode = (text: string) => Uint8Array.from(Buffer.from(text));

for (const target of targets) {
  test(`samples of ${target.name} are accepted`, async () => {
    for (const sample of target.samples)
      assert.equal(await target.check(encode(sample)), true, sample);
  });

  test(`hostile input never breaks the parser of ${target.name}`, async (context) => {
    const progress = new Int32Array(new SharedArrayBuffer(4));
    const worker = new Worker(new URL('./fuzz-worker.ts', import.meta.url), {
      workerData: { name: target.name, seed, inputCount, progress },
      resourceLimits: { maxOldGenerationSizeMb: memoryMiB },
    });
    let last = -1;
    const watch = setInterval(() => {
      const now = Atomics.load(progress, 0);
      if (now === last)
        worker.emit('error', new Error(`hangs with MUSTER_TEST_SEED=${seed + now}`));
      last = now;
    }, hangMs);
    try {
      const [outcome] = await once(worker, 'message');
      // Posted by `fuzz-worker.ts`.
      const { accepted } = outcome as Outcome;
      context.diagnostic(`${accepted} of ${inputCount} inputs accepted`);
      assert.ok(accepted < inputCount);
    } finally {
      clearInterval(watch);
      await worker.terminate();
    }
  });
}

test('inputs that once broke something are refused', async () => {
  for (const [name, input] of found) {
    const target = targets.find((each) => each.name === name);
    assert.equal(await target?.check(encode(input)), false, name);
  }
});
