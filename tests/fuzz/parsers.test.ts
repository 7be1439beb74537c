/** Fuzzes every parser in `targets.ts`, with limits on time and memory. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test } from 'node:test';
import { Worker } from 'node:worker_threads';
import { iterationMultiplier, seed } from '../support/soak.ts';
import { regressionInputs } from './corpora.ts';
import { targets } from './targets.ts';

/** Number of inputs per target. */
const inputCount = 300 * iterationMultiplier;
/** An input that takes longer than this counts as a hang, even on a busy host. */
const hangMs = 60_000;
/** Heap limit of the worker thread. A parser that exceeds it does not bound its input. */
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
        worker.emit('error', new Error(`the parser hangs with MUSTER_TEST_SEED=${seed + now}`));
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

test('regression inputs are rejected', async () => {
  for (const [name, input] of regressionInputs) {
    const target = targets.find((each) => each.name === name);
    assert.equal(await target?.check(encode(input)), false, name);
  }
});
