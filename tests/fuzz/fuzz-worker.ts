/** Fuzzes one target in a worker thread, so that the main thread can detect a parser that hangs. */
import { parentPort, workerData } from 'node:worker_threads';
import { Random } from '../../src/lib/testing/random.ts';
import { Mutator } from './mutator.ts';
import { targets } from './targets.ts';

interface FuzzJob {
  readonly name: string;
  readonly seed: number;
  readonly inputCount: number;
  /** Index of the current input, shared with the main thread. */
  readonly progress: Int32Array;
}

// `parsers.test.ts` supplies the worker data.
const { name, seed, inputCount, progress } = workerData as FuzzJob;
const target = targets.find((each) => each.name === name);
let accepted = 0;
if (!target) throw new Error(`unknown fuzz target "${name}"`);
for (let count = 0; count < inputCount; count++) {
  Atomics.store(progress, 0, count);
  const input = new Mutator(new Random(seed + count), target.samples).next();
  try {
    if (await target.check(input)) accepted += 1;
  } catch (error) {
    const shown = Buffer.from(input).toString('base64').slice(0, 4000);
    throw new Error(`MUSTER_TEST_SEED=${seed + count} reproduces this input: ${shown}`, {
      cause: error,
    });
  }
}
parentPort?.postMessage({ accepted });
