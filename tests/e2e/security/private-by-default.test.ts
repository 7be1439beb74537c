/**
 * Tests what a colleague, a colleague's task and a machine outside the cluster get under default settings.
 */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { missingPackages } from '../../setup/system-packages.js';
import { until } from '../../support/until.ts';
import type { Machine } from '../support/machine.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { useTestBed } from '../support/test-bed.ts';

const skip = missingPackages(['nftables', 'python3']).length > 0 && 'needs nftables and Python';

/** Gives the machine its own /etc/fstab. Argument: a scratch directory. */
const prepareMachine = `
echo '//nas/media /mnt cifs password=secret' >$1/fstab; chmod 644 $1/fstab; mount --bind $1/fstab /etc/fstab`;

describe('default privacy', { skip }, () => {
  let one: MusterNode;
  let two: MusterNode;
  let printer: Machine;
  let rankUrl = '';
  let key = '';

  useTestBed(async (bed) => {
    [one, two] = await bed.cluster(['one', 'two'], {}, async ({ machine }) => {
      await machine.expect('sh', '-ec', prepareMachine, 'sh', machine.directory);
    });
    printer = await bed.machine('printer');
    rankUrl = `http://${bed.lan.addressOf(one.machine)}:18080/`;
    const client = await one.client();
    await client.request('POST /users', {
      name: 'ben',
      role: 'submitter',
      password: 'correct horse battery',
    });
    ({ key } = await client.request('POST /logins', { user: 'ben' }));
  });

  const asBen = (...args: readonly string[]) =>
    one.muster(args, { env: { MUSTER_API_KEY: key, HOME: join(one.machine.directory, 'ben') } });

  test('a colleague sees that a task exists, but neither its command nor its log', async () => {
    await one.expect('run', '--', 'echo', 'secret');
    const id = (await one.expect('tasks', 'list', '--all', '--quiet')).trim();
    const { stdout } = await asBen('tasks', 'show', id);
    assert.match(stdout, /completed/);
    assert.doesNotMatch(stdout, /secret/);
    assert.match((await asBen('logs', id)).stderr, /requires ownership, a grant or the admin role/);
    await one.expect('tasks', 'grant', id, 'user:ben');
    assert.equal((await asBen('logs', id)).stdout, 'secret\n');
  });

  test('only an admin’s task reads the node’s own settings', async () => {
    const read = ['run', '--', 'sh', '-c', 'test -s /etc/services && cat /etc/fstab'];
    assert.match(await one.expect(...read), /password/);
    assert.match((await asBen(...read)).stderr, /fstab: No such file/);
  });

  test('only the nodes of a job reach its ranks, and the rules end with the job', async () => {
    const get = (machine: Machine) =>
      machine.execute('curl', ['-fsm2', '--noproxy', '*', '-o', '/dev/null', rankUrl]);
    const server = ['python3', '-m', 'http.server', '18080'];
    await one.expect('run', '--detach', '--name', 'job', '--nodes', '2', '--', ...server);
    await until('the other node connects', async () => (await get(two.machine)).exitCode === 0);
    // `muster forward` connects from the rank's own node.
    assert.equal((await get(one.machine)).exitCode, 0);
    assert.notEqual((await get(printer)).exitCode, 0);
    await one.expect('tasks', 'cancel', 'job');
    await until('the rules are gone', async () => {
      return !(await one.machine.expect('nft', 'list', 'tables')).includes('muster_rank');
    });
  });
});
