/** Benchmark of remote function calls from the Python client. */
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { installPackages, missingPackages } from '../tests/setup/system-packages.js';
import { startNode } from './support/node.ts';

const python = join(import.meta.dirname, '../clients/python');

/** Python program that prints calls per second. Timing starts after the workers are up. */
const program = `
import time, muster
def f(x): return x + 1
with muster.connect() as cluster:
    list(cluster.map(f, range(100), workers=2))
    start = time.perf_counter()
    results = list(cluster.map(f, range(200_000), workers=2))
    assert results == list(range(1, 200_001))
    print(200_000 / (time.perf_counter() - start))`;

/** Small Python function calls per second on two workers, which receive the calls in batches. */
export async function run(): Promise<void> {
  const missing = missingPackages(['python3', 'python3-cloudpickle']);
  const installError = missing.length > 0 ? await installPackages(missing) : undefined;
  if (installError !== undefined) throw new Error(installError);
  const node = await startNode('127.0.0.1');
  try {
    // Debian installs cloudpickle for the system interpreter only.
    const interpreter = '/usr/bin/python3';
    const env = { ...process.env, PYTHONPATH: python, MUSTER_HOME: node.home };
    const { stdout, stderr } = spawnSync(interpreter, ['-c', program], { env, encoding: 'utf8' });
    const rate = Number(stdout);
    if (!(rate > 0)) throw new Error(stderr);
    console.log(`${Math.round(rate).toLocaleString('en')} calls/s`);
  } finally {
    await node.stop();
  }
}
