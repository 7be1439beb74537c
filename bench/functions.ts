/** Benchmark of remote function calls from Python, with Ray and Dask in the same run. */
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { ensurePackages } from '../tests/setup/prepare.js';
import { median } from './support/median.ts';
import { startNode } from './support/node.ts';
import { record } from './support/results.ts';

/** A conda environment of its own, with the Python and NumPy of Debian 12, which Muster's workers use. */
const prefix = join(import.meta.dirname, '../node_modules/.cache/python-peers');
const peerPackages = ['python=3.11', 'ray-core', 'distributed', 'numpy<2'];

type Workload = 'call' | 'array' | 'tiny';
type System = 'muster' | 'ray' | 'dask';
/** Seconds per call. */
type Round = Record<Workload, Record<System, number>>;

const comparisons = [
  { workload: 'call', title: 'one call on a warm worker', peer: 'ray', peerName: 'Ray', min: 0.5 },
  {
    workload: 'array',
    title: 'an 8 MiB array there and back',
    peer: 'dask',
    peerName: 'Dask',
    min: 1,
  },
  { workload: 'tiny', title: 'tiny functions in batches', peer: 'ray', peerName: 'Ray', min: 0.6 },
] as const;

/** Python function calls on two workers, compared with Ray and Dask. Requires micromamba. */
export async function run(): Promise<void> {
  await install();
  const node = await startNode('127.0.0.1');
  try {
    const env = {
      ...process.env,
      PYTHONPATH: join(import.meta.dirname, '../clients/python'),
      MUSTER_HOME: node.home,
    };
    const program = ['-B', join(import.meta.dirname, 'functions.py')];
    const { status, stdout, stderr } = spawnSync(join(prefix, 'bin/python'), program, {
      env,
      encoding: 'utf8',
    });
    if (status !== 0) throw new Error(stderr);
    const rounds = stdout
      .split('\n')
      .filter((line) => line.startsWith('{'))
      .map((line): Round => JSON.parse(line));
    for (const { workload, title, peer, peerName, min } of comparisons) {
      const rateOf = (system: System) => median(rounds.map((round) => 1 / round[workload][system]));
      const rates = (['muster', 'ray', 'dask'] as const).map(
        (system) => `${system} ${Math.round(rateOf(system)).toLocaleString('en')}/s`,
      );
      console.log(`${title}: ${rates.join(', ')}`);
      record(
        `Python throughput for ${title}, relative to ${peerName}`,
        rateOf('muster') / rateOf(peer),
        '×',
        { min },
      );
    }
  } finally {
    await node.stop();
  }
}

async function install(): Promise<void> {
  // pandas brings NumPy for the workers.
  await ensurePackages(['python3', 'python3-pandas']);
  if (existsSync(join(prefix, 'bin/ray'))) return;
  const args = ['create', '--yes', '--prefix', prefix, '--channel', 'conda-forge', ...peerPackages];
  if (spawnSync('micromamba', args, { stdio: 'inherit' }).status !== 0)
    throw new Error('cannot install Ray and Dask: check that micromamba is installed');
}
