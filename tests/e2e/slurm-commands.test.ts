/** Tests Slurm's commands where Muster differs from Slurm. tests/large-peers compares the rest. */
import assert from 'node:assert/strict';
import { chown, mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { until } from '../support/until.ts';
import type { MusterNode } from './support/muster-node.ts';
import { type TestBed, untilOnline, useTestBed } from './support/test-bed.ts';

const start = { env: { MUSTER_WORKER_CPUS: '2' } };

describe('Slurm’s commands', () => {
  let bed: TestBed;
  let controller: MusterNode;
  let desk: MusterNode;
  let home: string;
  let project: string;

  useTestBed(async (testBed) => {
    bed = testBed;
    [controller, desk] = await bed.cluster(['controller', 'desk'], start);
    home = bed.directory;
    project = join(home, 'project');
    await mkdir(project);
    await chown(project, 4800, 4800);
    await desk.expect('slurm', 'install', join(home, 'bin'));
  });

  /** Resolves with stdout and stderr. */
  async function shell(script: string, variables: Record<string, string> = {}): Promise<string> {
    const env = {
      PATH: `${home}/bin:/usr/bin:/bin`,
      HOME: home,
      USER: 'ann',
      MUSTER_HOME: desk.home,
      ...variables,
    };
    return (await desk.machine.execute('sh', ['-c', `exec 2>&1; ${script}`], { cwd: project, env }))
      .stdout;
  }

  test('a directory or environment that the job would not see is rejected with the command that shares it', async () => {
    assert.match(
      await shell('sbatch --wrap true'),
      /shares create \S+\/project --as project --serve --write --no-locks/,
    );
    for (const node of [controller, desk])
      await node.expect('shares', 'create', project, '--write');
    await until(
      'the share is known',
      async () => (await shell('sbatch -W --wrap true')) === 'Submitted batch job 1\n',
    );
    assert.match(
      await shell('VIRTUAL_ENV=~/venv sbatch --wrap true'),
      /shares create \S+\/venv --as venv --serve$/m,
    );
    assert.match(await shell('sbatch -o ~/logs/%j --wrap true'), /could not write to \S+\/logs/);
  });

  test('a share without a name keeps the job on the machine that has those files', async () => {
    assert.equal(await shell('srun printenv SLURMD_NODENAME'), 'desk\n');
    assert.match(await shell('sbatch -w controller --wrap true'), /^sbatch: error/);
  });

  test('a write outside the shares fails instead of being lost', async () => {
    assert.match(
      await shell('HOME=/home/ann MUSTER_SLURM_IGNORE=/home srun mkdir -p /home/ann/results'),
      /Read-only file system/,
    );
    await writeFile(join(project, 'save'), 'mkdir -p /work/ann/results || touch ~/result');
    assert.match(
      await shell('srun --export NONE /bin/sh -c "unset HOME; bash save"; echo $?'),
      /Permission denied.*Permission denied.*\n1\n$/s,
    );
  });

  test('a job that would complete without its software, data or output is rejected', async () => {
    for (const [script, expected] of [
      ["HOME=/home/ann sbatch --wrap '. ~/venv/bin/activate; true'", /uses \/home\/ann\/venv/],
      ['srun mkdir -p /work/ann/results', /uses \/work\/ann\/results/],
      ["ln -s /home sets; sbatch --wrap 'cat sets/a | wc'", /uses \/home\/a,/],
      ['ln -s /tmp/lost link; sbatch -o link --wrap true', /could not write to \/tmp$/m],
      ['sbatch -J ../lost -o %x.out --wrap true', /could not write to/],
      [
        'VIRTUAL_ENV=/opt/lab/venv sbatch --wrap true',
        /error: install \/opt\/lab .*opt_directories/,
      ],
      ["MODULESHOME=/usr/share/modules sbatch --wrap 'module load R'", /no module command/],
    ] as const)
      assert.match(await shell(script), expected, script);
  });

  test('another account neither reads nor cancels a job, and its own job gets no API key', async () => {
    const key = await controller.expect(
      'keys',
      'create',
      '--name',
      'bob',
      '--role',
      'submitter',
      '--quiet',
    );
    const bob = { MUSTER_SERVER: 'localhost', MUSTER_API_KEY: key.trim() };
    const id = (
      await shell('sbatch --parsable --begin tomorrow --comment s3cret --wrap true')
    ).trim();
    assert.equal(
      await shell('squeue -h --me; scancel -u ann; squeue -h -o "%i %k %Z"', bob),
      `${id} (null) (null)\n`,
    );
    assert.match(await shell(`scancel ${id}`, bob), /Kill job error/);
    assert.equal(await shell('squeue -h --me -o %k; scancel --me'), 's3cret\n');

    assert.match(await shell('srun true', bob), /shares grant/);
    await controller.expect('shares', 'grant', project, 'key:bob', '--write');
    const output = await shell('srun env', bob);
    assert.match(output, /cannot accept connections.*SLURM_JOB_ID/s);
    assert.ok(!output.includes(bob.MUSTER_API_KEY));
  });

  test('job numbers and cancelled elements survive a restart of the controller', async () => {
    const id = Number(await shell('sbatch --parsable --begin tomorrow -a 1-1200%3 --wrap true'));
    await shell(`scancel ${id}_2 '${id}_[600-700]'`);
    await controller.kill();
    await controller.up();
    await untilOnline(desk, 2);
    assert.equal(await shell('squeue -h -o %i; scancel --me'), `${id}_[1,3-599,701-1200%3]\n`);
    assert.equal(await shell('sbatch --parsable --wrap true'), `${id + 1200}\n`);
  });

  test('a job that exceeds --mem ends as OUT_OF_MEMORY', async () => {
    assert.equal(
      await shell(
        'sacct -nPX -o state -j $(sbatch -W --parsable --mem 30 --wrap "tail /dev/zero")',
      ),
      'OUT_OF_MEMORY\n',
    );
  });

  test('an interrupted job runs again, unless it has --no-requeue', async () => {
    const wrap = `--wrap 'touch $SLURM_JOB_NAME; [ "$SLURM_RESTART_COUNT" ] || sleep 600'`;
    await shell(`sbatch -J again ${wrap}; sbatch -J once --no-requeue ${wrap}`);
    await until('both jobs run', async () => (await shell('ls again once')) === 'again\nonce\n');
    await bed.cutPower(desk);
    await bed.powerOn(desk);
    await desk.up(start);
    await until('both jobs have ended', async () => (await shell('squeue -h')) === '');
    assert.equal(await shell('sacct -nPX -o state --name again,once'), 'COMPLETED\nNODE_FAIL\n');
  });

  test('muster run points a batch script to sbatch', async () => {
    await writeFile(join(project, 'job.sh'), '#!/bin/sh\n#SBATCH --gpus 1\ntrue\n');
    for (const command of [['./job.sh'], ['bash', '-e', 'job.sh']]) {
      const { exitCode, stderr } = await desk.muster(['run', '--', ...command], { cwd: project });
      assert.deepEqual([exitCode, /sbatch \S*job\.sh/.test(stderr)], [2, true], stderr);
    }
  });

  test('the installation replaces only its own files, and does not hide another Slurm', async () => {
    await desk.expect('slurm', 'install', join(home, 'bin'));
    await writeFile(join(project, 'sbatch'), '', { mode: 0o755 });
    for (const directory of [project, join(home, 'bin')]) {
      const env = { PATH: `${home}/bin:${project}:/usr/bin:/bin` };
      assert.match(
        (await desk.muster(['slurm', 'install', directory], { env })).stderr,
        /another Slurm is installed/,
      );
    }
  });
});
