/** Tests Slurm's commands where Muster differs from Slurm. tests/peers/large compares the rest. */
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
    await desk.down();
    await desk.up({ env: { ...start.env, MUSTER_WORKER_USER_NAMESPACES: 'on' } });
    await untilOnline(desk, 2);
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
      /shares create \S+\/project --as project --serve --write --user/,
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
    for (const option of ['-w controller', '-N 2'])
      assert.match(
        await shell(`sbatch ${option} --wrap true`),
        /cannot reach .*project --as project --serve --write$/ms,
      );
    const id = (await shell('srun printenv MUSTER_TASK')).trim();
    assert.equal((await controller.task(id)).spec?.on_disconnect, 'wait');
  });

  test('a write outside the shares fails instead of being lost', async () => {
    assert.match(
      await shell('HOME=/home/ann srun mkdir -p /home/ann/results'),
      /Read-only file system/,
    );
    await writeFile(join(project, 'save'), 'mkdir -p /work/ann/results || touch ~/result');
    assert.match(
      await shell('srun --export NIL /bin/sh -c "HOME=/work bash save"; echo $?'),
      /Permission denied.*Permission denied.*\n1\n$/s,
    );
  });

  test('a job that would complete without its environment or output is rejected', async () => {
    for (const [script, expected] of [
      ['ln -s /tmp/lost link; sbatch -o link --wrap true', /could not write to \/tmp$/m],
      ['sbatch -J ../lost -o %x.out --wrap true', /could not write to/],
      [
        'VIRTUAL_ENV=/opt/lab/venv sbatch --wrap true',
        /error: install \/opt\/lab .*opt_directories/,
      ],
    ] as const)
      assert.match(await shell(script), expected, script);
  });

  /** Runs a Bash job in a directory that both nodes have, and resolves with all output. */
  async function job(options: string, commands: string, prelude = ':'): Promise<string> {
    await writeFile(join(outside, 'job.sh'), `#!/bin/bash\n${commands}\n`);
    const submit = `${prelude}; sbatch -QW -o out ${options} ../job.sh; cat out; rm -f out`;
    return await shell(`cd ${outside}/lab; exec bash -c "$SUBMIT"`, { SUBMIT: submit });
  }

  test('a job reads the other shares that its nodes can reach, and writes to those that its user lists', async () => {
    await shell(
      `cd ${outside}; mkdir lab sets local; echo rows | tee sets/a >local/a; chown -R 4800:4800 .`,
    );
    const { stderr } = await desk.muster(['shares', 'add', join(outside, 'local')]);
    assert.match(stderr, /only tasks on this node/);
    for (const node of [controller, desk])
      for (const name of ['sets', 'lab'])
        await node.expect('shares', 'create', join(outside, name), '--as', name, '--write');
    await until('the shares are known', async () => (await job('-w controller', ':')) === '');
    assert.match(
      await job('', 'cat ../sets/a ../local/a; touch ../sets/b'),
      /^rows\n.*No such file.*\n.*Read-only file system\n$/,
    );
    const setting = `export MUSTER_SLURM_WRITABLE=${outside}/sets`;
    assert.equal(await job('-w desk', 'cat ../local/a; touch ../sets/b', setting), 'rows\n');
  });

  test('a queued job starts although one of its other shares has been removed', async () => {
    const gate = (await shell('sbatch --parsable --begin tomorrow --wrap true')).trim();
    await shell(`sbatch -d afterany:${gate} -o later --wrap 'cat ${outside}/*/a'`);
    await desk.expect('shares', 'remove', join(outside, 'local'));
    await shell(`scancel ${gate}`);
    await until(
      'the job has ended',
      async () => (await shell('squeue -h; cat later')) === 'rows\n',
    );
  });

  test('a job has the account name, the shell functions and the profile of its submitter', async () => {
    const commands = `id -un; getent passwd ann | cut -d: -f5,6; module load R; srun bash -c 'module list'
      test -s /etc/profile.node && bash -lc 'command -v srun' 2>&1 | tail -n 1`;
    assert.equal(
      await job(
        '--qos long --mail-type END',
        commands,
        'module() { echo "$*"; }; export -f module',
      ),
      `sbatch: warning: Muster ignores --qos --mail-type\nann\nann:${home}\nload R\nlist\n/tmp/.slurm/srun\n`,
    );
  });

  test('a job submits another job and requeues itself, which its output records', async () => {
    const commands = `[ "$SLURM_RESTART_COUNT" ] || { scontrol requeue $SLURM_JOB_ID; sleep 600; }
      sbatch -QW -o inner --wrap 'echo second'; cat inner; squeue -h -t R,SI,SO -o %j`;
    assert.match(
      await job('--open-mode append', commands),
      /DUE TO JOB REQUEUE \*\*\*\n.*second\njob.sh\n$/s,
    );
  });

  test('a job cannot give another job more access to a share', async () => {
    assert.match(await job('', 'sbatch -D ../sets --wrap true'), /could not write to \S+\/sets/);
  });

  test('srun starts tasks on all nodes of a job, which find each other by name', async () => {
    const commands = `export FIRST=$(scontrol show hostnames | head -n 1)
      srun -l sh -c 'getent hosts $FIRST | grep -qv ^127 && echo $SLURM_NODEID $SLURM_LOCALID$RANK' | sort
      echo input | srun --ntasks-per-node 1 -o /tmp/common cat; cat /tmp/common
      ulimit -Ss 9000; umask 027; srun -r 1 -n 1 sh -c 'ulimit -s; umask; exit 3' 2>/dev/null; echo $?`;
    assert.equal(
      await job('-J pair -n 3', commands),
      '0: 0 0\n1: 0 1\n2: 1 0\ninput\ninput\n9000\n0027\n3\n',
    );
    assert.equal(await shell('sacct -nPX --name pair -o state,nnodes'), 'COMPLETED|2\n');
    assert.equal(
      await shell(`cd ${outside}/lab; srun -N 2 hostname </dev/null | sort`),
      'controller\ndesk\n',
    );
  });

  test('a task on another node reports its cleanup when the job is cancelled', async () => {
    const task = 'trap "echo saved; exit" TERM; (scancel $SLURM_JOB_ID; sleep 600) & wait';
    // Either node may receive the cancellation first, so the script waits, and the lines have no fixed order.
    const output = await job('-N 2', `srun -r 1 -n 1 sh -c '${task}'; sleep 600`);
    assert.match(output, /CANCELLED AT/);
    assert.match(output, /^saved$/m);
  });

  test('a job creates user namespaces only on a node that allows them', async () => {
    const commands = "unshare -Urm sh -c 'mount -t tmpfs none /tmp && echo inside'";
    assert.match(await job('-w controller', commands), /Operation not permitted/);
    assert.equal(await job('-w desk', commands), 'inside\n');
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
    assert.ok(!output.includes(bob.MUSTER_API_KEY) && !output.includes('mj1.'));
    // With overlayfs, the job could leave a setuid program in the share.
    assert.match(await shell('srun unshare -Ur true', bob), /Operation not permitted/);

    await desk.expect('shares', 'create', join(outside, 'local'), '--write');
    const save = `sbatch -QW -o saved --wrap 'touch ${outside}/local/b && echo written'; cat saved`;
    assert.match(await shell(save, bob), /cannot touch/);
    await controller.expect('shares', 'grant', join(outside, 'local'), 'key:bob', '--write');
    await until('the job writes', async () => /^written$/m.test(await shell(save, bob)));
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

  test('a hold survives a restart of the controller', async () => {
    const id = Number(await shell('sbatch --parsable --hold -J held -a 1-2 --wrap true'));
    await controller.kill();
    await controller.up();
    await untilOnline(desk, 2);
    assert.equal(await shell('srun true; squeue -h -n held -o %r'), 'JobHeldUser\n');
    assert.match(await shell(`scontrol release ${id}_1`), /Only a whole job array/);
    assert.equal(await shell(`scontrol release '${id}_[1-2]'; srun -Q -d afterok:${id} true`), '');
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
        'sacct -nPX -o state -j $(sbatch -W --parsable --mem 30 -o oom --wrap "tail /dev/zero")',
      ),
      'OUT_OF_MEMORY\n',
    );
    assert.match(await shell('cat oom'), /Detected \d+ oom-kill event/);
  });

  test('steps share the memory of their job, and a step that only Muster refuses fails the job', async () => {
    const step =
      'srun --exclusive -n1 --mem=150M -t 1-0 -p all sh -c "mkdir turn && sleep 1 && rmdir turn && echo alone"';
    assert.equal(
      await shell(`sbatch -QW -n2 --mem 200 -o steps --wrap '${step} & ${step} & wait'; cat steps`),
      'alone\nalone\n',
    );
    for (const option of ['--mpi=pmi2 -O -n2', '--multi-prog', '--mem=1G'])
      assert.match(
        await shell(
          `sacct -nPX -o state -j $(sbatch -W --parsable --mem 200 -o steps --wrap 'srun ${option} true & wait'); cat steps`,
        ),
        /^FAILED\n.*the job is stopped\n$/s,
      );
  });

  test('a job may raise its core limit, and a step with several tasks stops MPI_Init', async () => {
    const commands = `ulimit -c; ulimit -c ${(await shell("bash -c 'ulimit -Hc'")).trim()}
      srun -n1 printenv PMI_PORT; srun -O -n2 printenv PMI_PORT PMIX_NAMESPACE`;
    assert.match(await job('', commands), /^0\n(.*with mpirun\nsrun\n){2}$/);
  });

  test('the commands of Muster accept job numbers', async () => {
    const submit = async (flags: string) =>
      (await shell(`sbatch -W --parsable ${flags} --wrap true`)).trim();
    const single = await submit('-J single');
    const array = await submit('-a 3-4');
    assert.match(await desk.expect('show', single), /^NAME +single$/m);
    assert.match(await desk.expect('why', `${array}_4`), /completed/);
    assert.match(await desk.expect('show', array), /^ID +g\d+$/m);
  });

  test('why names the error file of a failed job, and of a failed element', async () => {
    const why = async (flags: string) => {
      const id = await shell(`sbatch -W --parsable ${flags} --wrap 'exit 3' || true`);
      return await desk.expect('why', id.trim());
    };
    assert.match(await why(''), /status 3: stderr is written to \/\S+\/slurm-\d+\.out$/m);
    assert.match(await why('-a 7 -e %a.err'), /status 3: stderr is written to \/\S+\/7\.err$/m);
  });

  test('the GPUs of a job are divided between tasks', async () => {
    // srun learns of the job's GPUs only from these variables.
    const commands = `export SLURM_GPUS_ON_NODE=2 CUDA_VISIBLE_DEVICES=0,1
      srun -l --gpus-per-task=1 printenv CUDA_VISIBLE_DEVICES | sort
      srun -n1 --gres=gpu:a100:2 printenv CUDA_VISIBLE_DEVICES; srun -G3 true`;
    assert.match(
      await job('-n2', commands),
      /^0: 0\n1: 1\n0,1\nsrun: error: Unable to create step/,
    );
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

  test('a job with --no-requeue fails while its node is still down, which settles its dependents', async () => {
    const env = { MUSTER_HOME: controller.home, PATH: `${home}/bin:/usr/bin:/bin`, USER: 'ann' };
    const sacct = 'sacct -anPXD -o state,nodelist --name down,cleanup 2>&1';
    const query = async () =>
      (await controller.machine.execute('sh', ['-c', sacct], { env })).stdout;
    const submit = `cd ${outside}/lab; export MUSTER_SLURM_NODE_TIMEOUT=30
      id=$(sbatch --parsable -J down -o down-%N --no-requeue -w desk --wrap 'sleep 600')
      sbatch -Q -J cleanup -d afterok:$id --wrap true`;
    assert.equal(await shell(submit), '');
    // sacct already reports RUNNING while the node prepares the job.
    await controller.untilTask('down', 'runs', ({ state }) => state === 'running');
    await until(
      'the output exists',
      async () => (await shell(`cat ${outside}/lab/down-desk`)) === '',
    );
    await bed.cutPower(desk);
    await until('the job has failed', async () =>
      (await query()).startsWith('NODE_FAIL|desk\nCANCELLED'),
    );
    await bed.powerOn(desk);
    await desk.up(start);
    await until('the output has the reason', async () =>
      (await shell(`cat ${outside}/lab/down-desk`)).includes('DUE TO NODE FAILURE'),
    );
  });

  test('muster run points a batch script to sbatch', async () => {
    await writeFile(join(project, 'job.sh'), '#!/bin/sh\n#SBATCH --gpus 1\ntrue\n');
    for (const command of [['./job.sh'], ['bash', '-e', 'job.sh']]) {
      const { exitCode, stderr } = await desk.muster(['run', '--', ...command], { cwd: project });
      assert.deepEqual([exitCode, /muster sbatch \S*job\.sh/.test(stderr)], [2, true], stderr);
    }
  });

  test('the installation explains why it does not share the home of root', async () => {
    const { stderr } = await desk.muster(['slurm', 'install', join(home, 'bin'), '--share-home']);
    assert.match(stderr, /not shared, because it belongs to root; .* muster shares create/);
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
