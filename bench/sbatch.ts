/** Benchmark of Muster's `sbatch`. */
import { execFile } from 'node:child_process';
import { chmodSync, chownSync, mkdirSync, mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { privateNetwork } from '../tests/peers/large/support/private-network.ts';
import { slurmVariables, startSlurm } from '../tests/peers/large/support/slurm.ts';
import { ensurePackages } from '../tests/setup/prepare.js';
import { buildMuster } from './support/executable.ts';
import { startNode } from './support/node.ts';
import { record } from './support/results.ts';

const jobs = 500;
/** Slurm starts jobs in rounds, so it would be much slower with as few slots as a small machine has cores. */
const cpus = 16;
const forms = [
  { name: 'sbatch', submit: `for _ in $(seq ${jobs}); do sbatch -Q --wrap true; done`, min: 1 },
  { name: 'sbatch --array', submit: `sbatch -Q --array 1-${jobs} --wrap true`, min: 2 },
];
const wait = 'while [ -n "$(squeue -h)" ]; do sleep 0.5; done';
const execute = promisify(execFile);

/** 500 trivial `sbatch` jobs, singly and as an array, compared with Slurm. Requires root. */
export async function run(): Promise<void> {
  await ensurePackages(['bubblewrap', 'iproute2', 'munge', 'slurm-client', 'slurmctld', 'slurmd']);
  const network = await privateNetwork(slurmVariables, buildMuster);
  // As in a home directory: jobs below /tmp or /var/tmp cannot share a sandbox.
  const parent = mkdtempSync('/srv/muster-bench-');
  chmodSync(parent, 0o755);
  try {
    const times = await timeMuster(
      join(network.directory, 'bin'),
      jobDirectory(parent, 'muster-jobs'),
    );
    await startSlurm(network, { cpus, partition: 'all Default=YES' });
    const peerTimes = await timeJobs(jobDirectory(parent, 'slurm-jobs'), (args) =>
      network.run('env', ...args),
    );
    for (const [at, { name, min }] of forms.entries()) {
      const seconds = times[at] ?? NaN;
      const peerSeconds = peerTimes[at] ?? NaN;
      console.log(
        `${name}, ${jobs} jobs in ${cpus} slots: ${seconds.toFixed(1)} s; Slurm: ${peerSeconds.toFixed(1)} s`,
      );
      record(
        `\`${name}\` throughput for 500 runs of \`true\`, relative to Slurm`,
        peerSeconds / seconds,
        '×',
        { min },
      );
    }
  } finally {
    await network.stop();
    rmSync(parent, { recursive: true });
  }
}

function jobDirectory(parent: string, name: string): string {
  const path = join(parent, name);
  mkdirSync(path);
  chownSync(path, 4800, 4800);
  return path;
}

async function timeMuster(bin: string, directory: string): Promise<readonly number[]> {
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

/** Resolves with the seconds from the first submission until the queue is empty, for each form. */
async function timeJobs(
  directory: string,
  runEnv: (args: readonly string[]) => Promise<unknown>,
): Promise<readonly number[]> {
  const times: number[] = [];
  for (const { submit } of forms) {
    const startMs = performance.now();
    await runEnv(['-C', directory, 'sh', '-ec', `${submit}; ${wait}`]);
    const written = readdirSync(directory).length - jobs * times.length;
    if (written !== jobs)
      throw new Error(`only ${written} of ${jobs} jobs wrote their output file`);
    times.push((performance.now() - startMs) / 1000);
  }
  return times;
}

if (import.meta.main) await run();
