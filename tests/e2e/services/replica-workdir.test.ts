/** Tests that a service keeps the files that it writes to the working directory of its image. */
import assert from 'node:assert/strict';
import { after, describe, test } from 'node:test';
import { makeImage } from '../../support/images.ts';
import { until } from '../../support/until.ts';
import { image } from '../support/compose-suite.ts';
import { serveImage } from '../support/image-registry.ts';
import type { Machine } from '../support/machine.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { runtimeSkipReason, runtimes } from '../support/runtimes.ts';
import { untilOnline, useTestBed } from '../support/test-bed.ts';

/** Each start adds a line to a file of the image, to two new files beside it, and to one in /work. */
const written = 'seed notes.db state/log /work/own';
const script = `mkdir -p state; echo start | tee -a ${written}; exec sleep 600`;

const machines = {
  ...runtimes,
  async bwrap(machine: Machine) {
    await machine.expect('sh', '-c', 'mount --bind /dev/null "$(command -v runc)"');
    return {};
  },
};

for (const [runtime, prepare] of Object.entries(machines)) {
  describe(`the working directory under ${runtime}`, { skip: runtimeSkipReason(runtime) }, () => {
    let node: MusterNode;
    let archive: string;
    const cleanups: (() => Promise<void>)[] = [];
    after(() => Promise.all(cleanups.map((clean) => clean())));

    useTestBed(async (bed) => {
      node = await bed.node(runtime);
      await node.up({ env: await prepare(node.machine) });
      await untilOnline(node, 1);
      archive = await makeImage(
        { after: (clean) => cleanups.push(clean) },
        {
          config: { WorkingDir: '/var/app', User: 'web' },
          files: { 'var/app/seed': '', 'var/app/code': 'code' },
          attributes: { 'var/app': [33, 34, 0o775], 'var/app/seed': [33, 34, 0o644] },
        },
      );
      await serveImage(node.machine, archive);
    });

    const deploy = (name: string, command: string, ...flags: readonly string[]) =>
      node.expect('deploy', name, '--image', image, ...flags, '--', 'sh', '-c', command);
    const inside = async (command: string) =>
      (await node.muster(['exec', 'notes', '--', 'sh', '-c', `cd /var/app; ${command}`])).stdout;
    const untilStarts = (count: number) =>
      until(
        `the files have ${count} lines each`,
        async () => (await inside(`cat ${written} code`)) === `${'start\n'.repeat(4 * count)}code`,
      );
    const filesOf = async (id: string) =>
      await (await node.client()).request('GET /services/:id/files', { id });

    test('a replica can change its files after a restart and a stop', async () => {
      await deploy('notes', script, '--grace', '1s');
      await untilStarts(1);
      const attributes = 'stat -c "%n %u %a" . notes.db state';
      const before = await inside(attributes);
      await node.expect('services', 'restart', 'notes');
      await untilStarts(2);
      await node.expect('services', 'stop', 'notes');
      await node.expect('services', 'start', 'notes');
      await untilStarts(3);
      assert.equal(await inside(attributes), before);
    });

    if (runtime === 'runc')
      test('a replica gets its files back after a reboot', async () => {
        await node.powerOff();
        await node.machine.powerOn();
        await node.up();
        await serveImage(node.machine, archive);
        await untilStarts(4);
      });

    test('an update sets aside only the written files', async () => {
      await deploy('notes', script, '--grace', '1s', '--env', 'VERSION=2');
      await untilStarts(1);
      await until('two sets are kept', async () => (await filesOf('notes')).length === 2);
      const sets = await filesOf('notes');
      assert.deepEqual(
        sets.map((it) => it.examples).toSorted((a, b) => a.length - b.length),
        [['own'], ['notes.db', 'seed', 'state/log']],
      );
      const path = sets.find((it) => it.file_count === 3)?.path;
      assert.match(
        await node.machine.expect('wc', '-l', `${path}/notes.db`),
        runtime === 'runc' ? /^4 / : /^3 /,
      );
    });

    test('a replica that wrote nothing leaves nothing', async () => {
      await deploy('plain', 'exec sleep 600', '--grace', '1s');
      await node.expect('services', 'stop', 'plain');
      await node.expect('services', 'stop', 'notes');
      await until('four sets are kept', async () => (await filesOf('notes')).length === 4);
      assert.deepEqual(await filesOf('plain'), []);
    });
  });
}
