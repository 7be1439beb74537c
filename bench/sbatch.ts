/** Benchmark of Muster's `sbatch`. */
import { execFile } from 'node:child_process';
import { chownSync, mkdirSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { privateNetwork } from '../tests/large-peers/support/private-network.ts';
import { slurmVariables, startSlurm } from '../tests/large-peers/support/slurm.ts';
import { ensurePackages } from '../tests/setup/prepare.js';
import { buildMuster } from './support/executable.ts';
import { startNode } from './support/node.ts';
import { record } from './support/results.ts';

const jobs = 500;
/** Slurm starts jobs in rounds, so it would be much slower with as few slots as a small machine has cores. */
const cpus = 16;
const script = `for _ in $(seq ${jobs}); do sbatch -Q --wrap true; done
  while [ -n "$(squeue -h)" ]; do sleep 0.5; done`;
const execute = promisify(execFile);

/** 500 trivial `sbatch` jobs, compared with Slurm. Requires root. */
export async function run(): Promise<void> {
  await ensurePackages(['bubblewrap', 'iproute2', 'munge', 'slurm-client', 'slurmctld', 'slurmd']);
  const network = await privateNetwork(slurmVariables, buildMuster);
  try {
    const seconds = await timeMuster(network.directory);
    await startSlurm(network, { cpus, partition: 'all Default=YES' });
    const peerSeconds = await timeJobs(jobDirectory(network.directory, 'slurm-jobs'), (args) =>
      network.run('env', ...args),
    );
    console.log(
      `${jobs} jobs in ${cpus} slots: ${seconds.toFixed(1)} s; Slurm: ${peerSeconds.toFixed(1)} s`,
    );
    record(
      '`sbatch` throughput for 500 runs of `true`, relative to Slurm',
      peerSeconds / seconds,
      '×',
      { min: 1 },
    );
  } finally {
    await network.stop();
  }
}

function jobDirectory(parent: string, name: string): string {
  const path = join(parent, name);
  mkdirSync(path);
  chownSync(path, 4800, 4800);
  return path;
}

async function timeMuster(parent: string): Promise<number> {
  const [bin, directory] = [join(parent, 'bin'), jobDirectory(parent, 'muster-jobs')];
  const node = await startNode('127.0.0.76', { MUSTER_WORKER_CPUS: String(cpus) });
  try {
    const env = { PATH: '/usr/bin:/bin', MUSTER_HOME: node.home };
    await execute(join(bin, 'muster'), ['shares', 'create', directory, '--write'], { env });
    await execute(join(bin, 'muster'), ['slurm', 'install', bin], { env });
    return await timeJobs(directory, (args) =>
      execute('env', args, { env: { ...env, PATH: `${bin}:${env.PATH}` } }),
    );
  } finally {
    await node.stop();
  }
}

/** Resolves with the seconds from the first submission until the queue is empty. */
async function timeJobs(
  directory: string,
  runEnv: (args: readonly string[]) => Promise<unknown>,
): Promise<number> {
  const startMs = performance.now();
  await runEnv(['-C', directory, 'sh', '-ec', script]);
  const { length } = readdirSync(directory);
  if (length !== jobs) throw new Error(`only ${length} of ${jobs} jobs wrote their output file`);
  return (performance.now() - startMs) / 1000;
}

if (import.meta.main) await run();
