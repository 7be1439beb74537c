import { parentPort, workerData } from 'node:worker_threads';
import { Random } from '../../src/lib/testing/random.ts';
import { Mutator } from './mutator.ts';
import { targets } from './targets.ts';

/** Runs in a thread of its own, so that a parser that hangs can be told from outside. */
interface Order {
  readonly name: string;
  readonly seed: number;
  readonly inputCount: number;
  /** The number of the input that is being tried. */
  readonly progress: Int32Array;
}

// Made by `parsers.test.ts`.
const { name, seed, inputCount, progress } = workerData as Order;
const target = targets.find((each) => each.name === name);
let accepted = 0;
if (!target) throw new Error(`there is no target ${name}`);
for (let count = 0; count < inputCount; count++) {
  Atomics.store(progress, 0, count);
  const input = new Mutator(new Random(seed + count), target.samples).next();
  try {
    if (await target.check(input)) accepted += 1;
  } catch (error) {
    const shown = Buffer.from(input).toString('base64').slice(0, 4000);
    throw new Error(`MUSTER_TEST_SEED=${seed + count} begins with it: ${shown}`, { cause: error });
  }
}
parentPort?.postMessage({ accepted });
