/** Tests Slurm's commands where Muster differs from Slurm. tests/large-peers compares the rest. */
import assert from 'node:assert/strict';
import { chown, mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { until } from '../../support/until.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { type TestBed, untilOnline, useTestBed } from '../support/test-bed.ts';

const start = { env: { MUSTER_WORKER_CPUS: '2' } };

describe('Slurm’s commands', () => {
  let bed: TestBed;
  let controller: MusterNode;
  let desk: MusterNode;
  let home: string;
  let project: string;
  let outside: string;

  useTestBed(async (testBed) => {
    bed = testBed;
    [controller, desk] = await bed.cluster(['controller', 'desk'], start);
    home = bed.directory;
    project = join(home, 'project');
    outside = join(home, 'srv');
    await mkdir(outside);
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
      ...desk.env,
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
      /shares create \S+\/venv --as venv --serve --user root$/m,
    );
    assert.match(await shell('sbatch -o ~/logs/%j --wrap true'), /could not write to \S+\/logs/);
  });

  test('a share without a name keeps the job on the machine that has those files', async () => {
    assert.equal(await shell('srun printenv SLURMD_NODENAME'), 'desk\n');
    assert.match(await shell('sbatch -w controller --wrap true'), /^sbatch: error/);
    const id = (await shell('srun printenv MUSTER_TASK')).trim();
    assert.equal((await controller.task(id)).spec?.on_disconnect, 'wait');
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
      ["ln -s /home sets; sbatch --wrap 'cat sets/a | wc'; rm sets", /uses \/home\/a,/],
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

  test('a job does not run other software than its search paths select', async () => {
    await shell(`mkdir ~/lib ~/tools; printf '#!/bin/sh\necho own' >~/tools/sort; chmod +x ~/tools/sort
      cp ~/tools/sort ~/tools/python3`);
    const [library, tools] = ['PYTHONPATH=~/lib:~/absent', 'PATH=~/tools:$PATH'];
    assert.match(await shell(`${library} srun true`), /PYTHONPATH.*shares create \S+\/lib --as/s);
    assert.equal(await shell(`${library} MUSTER_SLURM_IGNORE=~/lib srun echo ran`), 'ran\n');
    assert.match(await shell(`${tools} srun sh -c sort`), /shares create \S+\/tools --as/);
    assert.match(
      await shell(`${tools} srun echo sort python3`),
      /^srun: warning: .*\nsort python3\n$/,
    );
    await desk.expect('shares', 'create', join(home, 'tools'));
    await shell('echo sort >indirect');
    await until(
      'the shared entry is mounted',
      async () =>
        (await shell(`rm ~/tools/python3 2>&-; ${tools} srun sh indirect </dev/null`)) === 'own\n',
    );
  });

  test('a job sees the shares to which its links, variables and source files point, if it can afford them', async () => {
    const [lab, sets, local] = [
      join(outside, 'lab'),
      join(outside, 'sets'),
      join(outside, 'local'),
    ];
    await shell(`cd ${outside}; mkdir lab sets local; echo rows | tee sets/a >local/a
      echo 'cat "$(printenv CORPUS || echo data)/a"' >lab/read; echo 'cat ${sets}/a' >lab/read.sh
      chown -R 4800:4800 .`);
    await desk.expect('shares', 'create', local);
    await desk.expect('shares', 'create', sets, '--as', 'sets', '--serve');
    await desk.expect('shares', 'create', lab, '--as', 'lab', '--serve', '--write', '--no-locks');
    const run = (script: string, env = {}) => shell(`cd ${lab}; ${script}`, env);
    await until('the shares are known', async () => (await run('srun -w controller true')) === '');
    assert.equal(await run(`CORPUS=${sets} srun -w controller sh read`), 'rows\n');
    assert.equal(await run('srun sh read.sh'), 'rows\n');
    assert.equal(await run(`ln -s ${sets} data; srun sh read; rm data`), 'rows\n');

    // This share would keep the job on one node.
    assert.equal(await run(`CORPUS=${local} srun -w desk sh read`), 'rows\n');
    assert.match(
      await run(`DATA_DIR=${local} INPUT=~/lib NVM_DIR=~/lib srun true`),
      /^srun: warning: the job cannot see .*MUSTER_SLURM_PATHS.*\n$/,
    );
    assert.equal(await run(`NVM_DIR=~/lib OTHER=${local} srun -w controller true`), '');

    const key = await controller.expect(
      'keys',
      'create',
      '--name',
      'eve',
      '--role',
      'submitter',
      '--quiet',
    );
    await controller.expect('shares', 'grant', 'lab', 'key:eve', '--write');
    assert.match(
      await run(`DATA_DIR=${sets} srun echo ran`, {
        MUSTER_SERVER: 'localhost',
        MUSTER_API_KEY: key.trim(),
      }),
      /cannot see \S+\/sets, to which DATA_DIR refers.*\nran\n$/,
    );
    assert.match(await shell('sbatch --help'), /MUSTER_SLURM_PATHS/);
  });

  test('a job that could lock a file on a remote mount is rejected', async () => {
    const run = (script: string) => shell(`cd ${outside}/lab; ${script}`);
    assert.match(
      await run("sbatch --wrap 'flock lock true'"),
      /error: the job locks \S+\/lab\/lock/,
    );
    assert.match(await run('srun -w controller flock lock true'), /--nodelist desk/);
    assert.equal(await run('srun -w desk flock lock echo locked'), 'locked\n');
    assert.match(await run("sbatch -QW --wrap 'L=lock; flock $L true'"), /^sbatch: warning: flock/);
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

  test('sbatch --wait returns an exit code above 128', async () => {
    assert.equal(await shell("sbatch -QW --wrap 'exit 137'; echo $?"), '137\n');
  });

  test('an impossible request is not advised to use an option of muster run', async () => {
    for (const option of ['-p gpu', '--gres gpu:1', '--mem 900T', '-w absent']) {
      const output = await shell(`sbatch ${option} --wrap true`);
      assert.match(output, /^sbatch: error/);
      assert.doesNotMatch(output, /unsatisfiable/);
    }
  });

  test('arguments and variables that are not UTF-8 are rejected', async () => {
    for (const command of ['sbatch --wrap "echo $x"', 'srun echo $x', 'A=$x sbatch --wrap true'])
      assert.match(await shell(`x=$(printf 'caf\\351'); ${command}`), /not valid UTF-8/, command);
  });

  test('a job that exceeds --mem ends as OUT_OF_MEMORY', async () => {
    assert.equal(
      await shell(
        'sacct -nPX -o state -j $(sbatch -W --parsable --mem 30 --wrap "tail /dev/zero")',
      ),
      'OUT_OF_MEMORY\n',
    );
  });

  test('steps share the memory of their job, and a step that only Muster refuses fails the job', async () => {
    const step =
      'srun --exclusive -n1 --mem=150M -t 1-0 -p all sh -c "mkdir turn && sleep 1 && rmdir turn && echo alone"';
    assert.equal(
      await shell(`sbatch -QW -n2 --mem 200 -o steps --wrap '${step} & ${step} & wait'; cat steps`),
      'alone\nalone\n',
    );
    for (const option of ['--gpus=1', '--bcast', '--mem=1G'])
      assert.match(
        await shell(
          `sacct -nPX -o state -j $(sbatch -W --parsable --mem 200 -o steps --wrap 'srun ${option} true & wait'); cat steps`,
        ),
        /^FAILED\n.*the job is stopped\n$/s,
      );
  });

  test('a step may request all GPUs of its job, but not some of them', async () => {
    // srun learns of the job's GPUs only from this variable.
    const run = (options: string) =>
      shell(
        `sbatch -QW -n2 -o steps --wrap 'SLURM_GPUS_ON_NODE=2 srun ${options} echo ran'; cat steps`,
      );
    for (const option of ['--gres=gpu:a100:2', '--gpus-per-node=2', '--gpus-per-task=2'])
      assert.equal(await run(`-n1 ${option}`), 'ran\n', option);
    for (const options of ['--gres=gpu:a100:1', '--gpus-per-node=1', '-n2 --gpus-per-task=2'])
      assert.match(await run(options), /^srun: error.*the job is stopped\n$/, options);
  });

  test('an interrupted job runs again, unless it has --no-requeue', async () => {
    const wrap = `--wrap 'touch $SLURM_JOB_NAME; [ "$SLURM_RESTART_COUNT" ] || sleep 600'`;
    await shell(`sbatch -J again ${wrap}; sbatch -J once --no-requeue ${wrap}`);
    await until('both jobs run', async () => (await shell('ls again once')) === 'again\nonce\n');
    const starts = await shell('sacct -nPX -o start --name again,once');
    await bed.cutPower(desk);
    await bed.powerOn(desk);
    await desk.up(start);
    await until('both jobs have ended', async () => (await shell('squeue -h')) === '');
    assert.equal(await shell('sacct -nPX -o state --name again,once'), 'COMPLETED\nNODE_FAIL\n');
    assert.equal(await shell('sacct -nPXD -o start -s NF -S today --name again,once'), starts);
    assert.equal(
      await shell('sacct -nPXD -o jobname,state,restarts,nodelist --name again,once'),
      'again|NODE_FAIL|0|desk\nagain|COMPLETED|1|desk\nonce|NODE_FAIL|0|desk\n',
    );
  });

  test('a job with --no-requeue still runs after its node could not mount its share', async () => {
    const sshfs = '/usr/bin/sshfs';
    await controller.machine.expect('mount', '--bind', '/bin/true', sshfs);
    const job = "-J unmounted --no-requeue -w controller --wrap 'echo ran >>once'";
    const submitted = shell(`cd ${outside}/lab; sbatch -QW ${job}; echo $?; cat once`);
    await until('the launch has failed', () => controller.log().includes('cannot mount')).finally(
      () => controller.machine.expect('umount', '--lazy', sshfs),
    );
    assert.equal(await submitted, '0\nran\n');
    assert.equal(await shell('sacct -nPXD -o state --name unmounted'), 'COMPLETED\n');
  });

  test('a job with --no-requeue fails while its node is still down, which settles its dependents', async () => {
    const env = { MUSTER_HOME: controller.home, PATH: `${home}/bin:/usr/bin:/bin`, USER: 'ann' };
    const sacct = 'sacct -anPXD -o state,nodelist --name down,cleanup 2>&1';
    const query = async () =>
      (await controller.machine.execute('sh', ['-c', sacct], { env })).stdout;
    const submit = `cd ${outside}/lab; export MUSTER_SLURM_NODE_TIMEOUT=30
      id=$(sbatch --parsable -J down --no-requeue -w desk --wrap 'sleep 600')
      sbatch -Q -J cleanup -d afterok:$id --wrap true`;
    assert.equal(await shell(submit), '');
    await until('the job runs', async () => (await query()).startsWith('RUNNING'));
    await bed.cutPower(desk);
    await until('the job has failed', async () =>
      (await query()).startsWith('NODE_FAIL|desk\nCANCELLED'),
    );
    await bed.powerOn(desk);
    await desk.up(start);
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
