/** Runs the same scripts with Debian's Slurm and with Muster's Slurm commands, and compares their output. */
import assert from 'node:assert/strict';
import { chown, mkdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { after, describe, test } from 'node:test';
import type { MusterNode } from '../../e2e/support/muster-node.ts';
import { useTestBed } from '../../e2e/support/test-bed.ts';
import { until } from '../../support/until.ts';
import { privateNetwork } from './support/private-network.ts';
import { slurmVariables, startSlurm } from './support/slurm.ts';

const scenarios = join(import.meta.dirname, 'support/slurm-scenarios.sh');
const names = (await readFile(scenarios, 'utf8')).match(/(?<=^case_)\w+/gm) ?? [];
const network = await privateNetwork(slurmVariables);
const cpus = 8;
const owner = 4800;

describe('Slurm’s commands', () => {
  let node: MusterNode;
  let bin: string;
  let shared: string;

  useTestBed(async (bed) => {
    [node] = await bed.cluster(['n1'], { env: { MUSTER_WORKER_CPUS: String(cpus) } });
    [bin, shared] = [join(bed.directory, 'bin'), join(bed.directory, 'shared')];
    await mkdir(shared);
    await chown(shared, owner, owner);
    await node.expect('shares', 'create', shared, '--write');
    await node.expect('slurm', 'install', bin);
    await startSlurm(network, { cpus, partition: 'all Default=YES', hasAccounting: true });
  });
  after(async () => {
    await network.run('scancel', '--user=root').catch(() => {});
    await until('no job is left', async () => (await network.run('squeue', '-h')) === '').finally(
      () => network.stop(),
    );
  });

  for (const name of names) {
    test(`behave like Slurm: ${name.replace('_', ' ')}`, { timeout: 300_000 }, async () => {
      const theirs = join(network.directory, name);
      const ours = join(shared, name);
      for (const directory of [theirs, ours]) await mkdir(directory);
      await chown(ours, owner, owner);
      const command = ['USER=root', 'sh', '-c', `exec bash "$0" ${name} </dev/null`, scenarios];
      const [expected, { stdout, stderr }] = await Promise.all([
        network.run('env', '-C', theirs, ...command),
        node.machine.execute('env', command, {
          cwd: ours,
          isLongRunning: true,
          env: { PATH: `${bin}:/usr/bin:/bin`, MUSTER_HOME: node.home },
        }),
      ]);
      assert.notEqual(expected, '');
      assert.equal(stdout.replaceAll(ours, '.') + stderr, expected.replaceAll(theirs, '.'));
    });
  }
});
