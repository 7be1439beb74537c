/** Runs a pool on a real Slurm cluster, as an unprivileged user. */
import assert from 'node:assert/strict';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { observe } from '../../support/pools.ts';
import { until } from '../../support/until.ts';
import { address, privateNetwork } from './support/private-network.ts';
import { slurmVariables, startSlurm } from './support/slurm.ts';

const network = await privateNetwork(slurmVariables);
const { directory, run, muster } = network;
const { json, pool, submit, running, empty, nodeNames } = observe(network);
after(async () => {
  await run('scancel', '--user=nobody').catch(() => {});
  await until('no job is left', async () => (await run('squeue', '--noheader')) === '').finally(
    () => network.stop(),
  );
});

test('Slurm and Muster start', async () => {
  await startSlurm(network, { cpus: 8, partition: 'batch MaxTime=120' });
  await muster('up', '--detach', '--name', 'login', '--bind', address);
});

const add = (...args: readonly string[]) =>
  muster(
    ...['pools', 'add', 'hpc', '--provider', 'slurm', '--max', '2', '--memory', '700m'],
    ...['--idle-timeout', '20s', '--', ...args],
  );
const onPool = ['--on', 'pool=hpc'];

test('a rejected submission delays the pool, which shows the error of sbatch', async () => {
  await add('--partition', 'missing');
  const id = await submit(...onPool, '--', 'true');
  await until('a worker has failed', async () => (await pool('hpc')).failures > 0);
  assert.match(await muster('pools', 'show', 'hpc'), /invalid partition/i);
  await muster('tasks', 'cancel', id);
  await empty('hpc');
});

test('workers run as Slurm jobs, and scancel costs their tasks no retry', async () => {
  await add('--partition', 'batch');
  await muster('pools', 'resume', 'hpc');
  const first = await submit(...onPool, '--', 'sleep', '600');
  const { node: worker, started_at: startedAt } = await running(first);
  const [{ created_at: createdAt } = assert.fail()] = (await pool('hpc')).workers;
  console.log(
    `from sbatch to the first task: ${Date.parse(startedAt ?? '') - Date.parse(createdAt)} ms`,
  );
  const node = await json('nodes', 'show', worker ?? '');
  assert.deepEqual([node.cpus, node.memory_bytes], [1, 700 * 2 ** 20]);
  assert.doesNotMatch(await run('ps', '--user=nobody', '-o', 'args', '-ww'), /muster1-/);
  assert.doesNotMatch(await run('scontrol', 'show', 'jobs'), /muster1-/);

  const second = await submit(...onPool, '--', 'true');
  await muster('tasks', 'wait', second);
  const name = (await run('squeue', '-h', '-o', '%j'))
    .split('\n')
    .find((it) => it.startsWith(`${worker}.`));
  const cancelledAt = Date.now();
  await run('scancel', `--name=${name}`);
  const { started_at: againAt } = await running(first, 2);
  console.log(`from scancel to the next attempt: ${Date.parse(againAt ?? '') - cancelledAt} ms`);
  assert.equal((await json('tasks', 'show', first)).attempts[0].state, 'returned');

  await muster('pools', 'remove', 'hpc');
  assert.equal(await run('squeue', '--noheader'), '');
  assert.deepEqual(await nodeNames(), ['login']);
  await muster('tasks', 'cancel', first);
});

test('the credentials from --env-from do not reach the jobs', async () => {
  const file = join(directory, 'provider.env');
  await writeFile(file, 'PROVIDER_TOKEN=hunter2\n');
  const program = join(directory, 'worker.sh');
  const script = `#!/bin/sh\nenv >${directory}/job.env\nexec ${directory}/bin/muster "$@"\n`;
  await writeFile(program, script, { mode: 0o755 });
  await muster(
    ...['pools', 'add', 'hpc', '--provider', 'slurm', '--max', '1', '--memory', '700m'],
    ...['--env-from', file, '--worker-env', 'SITE=north', '--program', program],
    ...['--', '--partition', 'batch'],
  );
  await muster('tasks', 'wait', await submit(...onPool, '--', 'true'));
  const variables = await readFile(join(directory, 'job.env'), 'utf8');
  assert.match(variables, /^SITE=north$/m);
  assert.doesNotMatch(variables, /hunter2/);
  await muster('pools', 'remove', 'hpc');
});
