/** Tests that a service without a volume keeps the files that its replicas write. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { writeTree } from '../../../src/core/tasks/testing.ts';
import { until } from '../../support/until.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { useTestBed } from '../support/test-bed.ts';

/** Each start adds a line to two new files and to an input. */
const script =
  'mkdir -p lib/state; echo start | tee -a notes.db lib/state/log lib/seed; exec sleep 600';

describe('the files of a service’s replicas', () => {
  let node: MusterNode;
  let project = '';

  useTestBed(async (bed) => {
    [node] = await bed.cluster(['nas']);
    project = join(node.machine.directory, 'project');
    writeTree(project, { 'lib/seed': '', 'lib/code': 'code' });
  });

  async function deploy(name: string, command: string, ...flags: readonly string[]): Promise<void> {
    const args = ['deploy', name, '--input', 'lib', ...flags, '--', 'sh', '-c', command];
    const { exitCode, stderr } = await node.muster(args, { cwd: project });
    assert.equal(exitCode, 0, stderr);
  }
  const untilStarts = (count: number) =>
    until(`the files have ${count} lines each`, async () => {
      const read = 'cat notes.db lib/state/log lib/seed lib/code';
      const { stdout } = await node.muster(['exec', 'notes', '--', 'sh', '-c', read]);
      return stdout === `${'start\n'.repeat(3 * count)}code`;
    });
  const filesOf = async (id: string) =>
    await (await node.client()).request('GET /services/:id/files', { id });
  const untilSets = (count: number) =>
    until(`${count} sets are kept`, async () => (await filesOf('notes')).length === count);

  test('a replica gets its files back after a crash, a restart and a stop', async () => {
    await deploy('notes', script);
    await untilStarts(1);
    await node.muster(['exec', 'notes', '--', 'sh', '-c', 'kill -9 -1']);
    await untilStarts(2);
    await node.expect('services', 'restart', 'notes');
    await untilStarts(3);
    await node.expect('services', 'stop', 'notes');
    await untilSets(1);
    await node.expect('services', 'start', 'notes');
    await untilStarts(4);
    assert.deepEqual(await filesOf('notes'), []);
  });

  test('a replica gets its files back after a reboot', async () => {
    await node.powerOff();
    await node.machine.powerOn();
    await node.up();
    await untilStarts(5);
  });

  test('an update sets the written files aside, and the printed command copies them to a volume', async () => {
    await deploy('notes', script, '--env', 'VERSION=2');
    await untilStarts(1);
    await untilSets(1);
    const shown = await node.expect('services', 'show', 'notes');
    assert.match(shown, /lib\/seed, lib\/state\/log, notes\.db \(.*on nas/);
    const { stderr } = await node.muster(['df']);
    assert.match(stderr, /Files of earlier replicas: notes \(/);
    const [, pack = '', unpack = ''] = /sudo (tar .*) \| muster (.*)/.exec(shown) ?? [];
    const archive = join(project, 'files.tar');
    await node.machine.expect('sh', '-c', `${pack} >${archive}`);
    await node.expect(...unpack.split(' '), archive);
    const read = ['--volume', 'notes-data:/data', '--', 'cat', '/data/notes.db'];
    assert.equal((await node.expect('run', ...read)).trim(), 'start\n'.repeat(5).trim());
  });

  test('a prune deletes the old files, and leaves those of the running replica', async () => {
    assert.notEqual((await node.muster(['services', 'prune', 'notes'])).exitCode, 0);
    await node.expect('services', 'prune', 'notes', '--yes');
    await untilSets(0);
    await untilStarts(1);
  });

  test('a replica that wrote nothing leaves nothing, and a removed service leaves no files', async () => {
    await deploy('plain', 'exec sleep 600');
    await deploy('plain', 'exec sleep 601');
    await node.expect('services', 'stop', 'notes');
    await untilSets(1);
    assert.deepEqual(await filesOf('plain'), []);
    const [set] = await filesOf('notes');
    assert.ok(set);
    await node.expect('services', 'remove', 'notes', '--yes');
    await until('the files are gone', () =>
      node.machine.expect('test', '!', '-e', set.path).then(() => true),
    );
  });
});
