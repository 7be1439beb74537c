/** Benchmark of remote function calls from the Python client. */
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { installPackages, missingPackages } from '../tests/setup/system-packages.js';
import { startNode } from './support/node.ts';

const python = join(import.meta.dirname, '../clients/python');

/** Python programs that each print calls per second. Timing starts after the workers are up. */
const programs = {
  dask: `
import time
from dask.distributed import Client, LocalCluster
def f(x): return x + 1
def batch(items): return [f(x) for x in items]
if __name__ == "__main__":
    with LocalCluster(n_workers=2, threads_per_worker=1, dashboard_address=None) as cluster, Client(cluster) as client:
        client.gather(client.map(f, range(100)))
        start = time.perf_counter()
        batches = [list(range(at, at + 10_000)) for at in range(0, 200_000, 10_000)]
        results = [x for each in client.gather(client.map(batch, client.scatter(batches))) for x in each]
        assert results == list(range(1, 200_001))
        print(200_000 / (time.perf_counter() - start))`,
  muster: `
import time, muster
def f(x): return x + 1
with muster.connect() as cluster:
    list(cluster.map(f, range(100), workers=2))
    start = time.perf_counter()
    results = list(cluster.map(f, range(200_000), workers=2))
    assert results == list(range(1, 200_001))
    print(200_000 / (time.perf_counter() - start))`,
};

/**
 * Small Python function calls per second on two workers, compared with Dask on the same machine.
 * Both systems receive the calls in batches of up to 10,000.
 */
export async function run(): Promise<void> {
  const missing = missingPackages(['python3', 'python3-cloudpickle', 'python3-distributed']);
  const installError = missing.length > 0 ? await installPackages(missing) : undefined;
  if (installError !== undefined) throw new Error(installError);
  const node = await startNode('127.0.0.1');
  try {
    let peer = 0;
    for (const [name, program] of Object.entries(programs)) {
      // Debian installs Dask for the system interpreter only.
      const interpreter = '/usr/bin/python3';
      const env = { ...process.env, PYTHONPATH: python, MUSTER_HOME: node.home };
      const { stdout, stderr } = spawnSync(interpreter, ['-c', program], { env, encoding: 'utf8' });
      const rate = Number(stdout);
      if (!(rate > 0)) throw new Error(stderr);
      peer ||= rate;
      const times = (rate / peer).toFixed(1);
      console.log(`${name.padEnd(8)} ${Math.round(rate).toLocaleString('en')}/s  ${times} × dask`);
    }
  } finally {
    await node.stop();
  }
}
