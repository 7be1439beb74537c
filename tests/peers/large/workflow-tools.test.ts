/** Runs unchanged workflow tools through Slurm's commands; tests/guest covers served shares. */
import assert from 'node:assert/strict';
import { chown, mkdir, readdir, realpath, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import type { MusterNode } from '../../e2e/support/muster-node.ts';
import { type TestBed, untilOnline, useTestBed } from '../../e2e/support/test-bed.ts';
import { condaPrefix } from '../../setup/system-packages.js';
import { until } from '../../support/until.ts';

const tools = {
  submitit: 'python use_submitit.py',
  'dask-jobqueue': 'python use_dask.py',
  Parsl: 'python use_parsl.py',
  Snakemake: 'snakemake --slurm --jobs 2 --retries 1 --default-resources >&2 && cat squares',
};
const start = { env: { MUSTER_WORKER_CPUS: '4', MUSTER_WORKER_USER_NAMESPACES: 'on' } };
const user = ['--reuid=4800', '--regid=4800', '--clear-groups'];

/** Gives one machine a /dev/fuse with the usual mode. On a host without udev, only root can open it. */
async function openFuse({ machine }: MusterNode): Promise<void> {
  const script = `mkdir -p "$1"; mount -t tmpfs tmpfs "$1"
    mknod -m 666 "$1/fuse" c 10 229; mount --bind "$1/fuse" /dev/fuse`;
  await machine.expect('sh', '-ec', script, 'sh', join(machine.directory, 'dev'));
}

describe('workflow tools', () => {
  let bed: TestBed;
  let login: MusterNode;
  let home: string;
  let env: Record<string, string>;

  useTestBed(async (testBed) => {
    bed = testBed;
    home = join(bed.directory, 'lab');
    await mkdir(home);
    await chown(home, 4800, 4800);
    [login] = await bed.cluster(['login', 'first', 'second'], start, openFuse);
    const bin = join(bed.directory, 'bin');
    const conda = await realpath(condaPrefix);
    await login.expect('nodes', 'drain', 'login');
    await login.expect('slurm', 'install', bin);
    for (const node of bed.nodes)
      await node.expect('shares', 'create', home, '--as', 'lab', '--write');
    // The tools count as installed on every machine.
    for (const node of bed.nodes) await node.expect('shares', 'create', conda, '--as', 'tools');
    const address = (await login.machine.expect('hostname', '-I')).split(' ')[0] ?? '';
    env = {
      HOME: home,
      USER: 'lab',
      CONDA_PREFIX: conda,
      LOGIN_ADDRESS: address,
      PYTHONPATH: '.',
      PATH: `${bin}:${conda}/bin:/usr/bin:/bin`,
      MUSTER_SERVER: address,
      MUSTER_SLURM_NODE_TIMEOUT: '45',
      MUSTER_API_KEY: (
        await login.expect('keys', 'create', '--name', 'lab', '--role', 'admin', '--quiet')
      ).trim(),
    };
  });

  async function shell(cwd: string, script: string): Promise<string> {
    const options = { cwd, env, isLongRunning: true };
    const { exitCode, stdout, stderr } = await login.machine.execute(
      'setpriv',
      [...user, 'sh', '-ec', script],
      options,
    );
    assert.equal(exitCode, 0, stdout + stderr);
    return stdout;
  }

  for (const [name, command] of Object.entries(tools)) {
    test(`${name} finishes although a worker loses power`, { timeout: 600_000 }, async () => {
      await shell(home, `cp -r '${import.meta.dirname}/support/workflows' ${name}`);
      const files = join(home, name);
      const output = shell(join(home, name), command);
      const victim = await Promise.race([
        output.then((text) => assert.fail(`${name} ended early: ${text}`)),
        until('a job works', async () => {
          const names = await readdir(files);
          return bed.nodes.find((node) => names.includes(`started.${node.name}`));
        }),
      ]);
      await bed.cutPower(victim);
      try {
        await writeFile(join(files, 'continue'), '');
        assert.equal(await output, '0 1 4 9\n');
      } finally {
        await bed.powerOn(victim);
        await openFuse(victim);
        await victim.up(start);
        await untilOnline(login, 3);
      }
      await until('the tool has left no job', async () => (await shell(home, 'squeue -h')) === '');
    });
  }

  test('mpirun starts its processes on all nodes of a job', async () => {
    const command = 'mpiexec.hydra sh -c "hostname; printenv PMI_SIZE" | sort';
    assert.equal(
      await shell(home, `sbatch -QW -N 2 -o mpi.out --wrap '${command}'; cat mpi.out`),
      '2\n2\nfirst\nsecond\n',
    );
  });

  test('srun torchrun computes a sum across the nodes of a job', async () => {
    const program = `import torch, torch.distributed as dist
dist.init_process_group("gloo")
total = torch.tensor([dist.get_rank() + 1])
dist.all_reduce(total)
print(f"sum {total.item()}\\n", end="")
dist.destroy_process_group()`;
    await writeFile(join(home, 'train.py'), program);
    const command =
      'srun torchrun --nnodes 2 --rdzv-backend c10d --rdzv-endpoint $(hostname) train.py';
    const script = `sbatch -QW -N 2 -o torch.out --wrap '${command}'; grep ^sum torch.out`;
    assert.equal(await shell(home, script), 'sum 3\nsum 3\n');
  });

  test('Apptainer runs a SIF file, also with the options of Nextflow', async () => {
    // Apptainer needs an entry in the user database, which the test's user has only in a job.
    const script = `mkdir image; cp --parents /bin/sh /bin/cat $(ldd /bin/sh | grep -o '/[^ ]*') image
      echo inside >image/note
      srun apptainer --silent build image.sif image </dev/null >&2
      srun apptainer --silent exec image.sif cat /note </dev/null
      srun sh -c 'env - PATH="$PATH" singularity --silent exec --no-home --pid image.sif cat /note' </dev/null`;
    assert.equal(await shell(home, script), 'inside\ninside\n');
  });

  test('a workflow of 2,000 separate jobs completes', { timeout: 1_200_000 }, async () => {
    const script = `mkdir many; cd many; unset CONDA_PREFIX
      gate=$(sbatch --parsable --begin tomorrow --wrap true)
      seq 2000 | xargs -P 4 -I @ sbatch -Q -J part -d afterany:$gate --wrap 'echo @'
      squeue -h -n part | wc -l
      scancel $gate
      while [ -n "$(squeue -h)" ]; do sleep 5; done
      sacct -nPX --name part -o jobid,state | sort -u | grep -c '^[0-9]*|COMPLETED$'
      awk '{ sum += $1 } END { print sum }' slurm-*.out`;
    assert.equal(await shell(home, script), '2000\n2000\n2001000\n');
  });
});
