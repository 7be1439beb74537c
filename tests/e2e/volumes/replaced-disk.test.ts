/** End-to-end tests that a copy outlasts the loss of its source, using the commands that Muster prints. */
import assert from 'node:assert/strict';
import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { after, describe, test } from 'node:test';
import type { ReplicationView, VolumeView } from '../../../src/apps/volumes/api.ts';
import { makeImage } from '../../support/images.ts';
import { until } from '../../support/until.ts';
import { serveImage } from '../support/image-registry.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { type TestBed, untilOnline, useTestBed } from '../support/test-bed.ts';

/** Like a database, the service initialises its directory, which must then be empty. */
const script = `[ -e /data/rows ] || { [ -z "$$(ls -A /data)" ] && echo initialised >/data/rows; } || exit 1
exec sleep 999`;

describe('a source that has lost its data', () => {
  let bed: TestBed;
  let main: MusterNode;
  let nas: MusterNode;
  let directory: string;
  let archive: string;
  const cleaners: (() => Promise<void>)[] = [];
  after(() => Promise.all(cleaners.map((clean) => clean())));
  useTestBed(async (testBed) => {
    bed = testBed;
    [main, nas] = await bed.cluster(['main', 'nas'], { hasDisk: true });
    directory = join(main.machine.directory, 'shop');
  });

  const shell = (text: string) => main.machine.expect('sh', '-ec', `cd ${directory}; ${text}`);
  const deploy = async () => {
    const { exitCode, stderr } = await main.start(['deploy', '-f', directory, '--yes']).ended;
    assert.equal(exitCode, 0, stderr);
  };
  const untilPrints = (pattern: RegExp, ...args: readonly string[]) =>
    until(`${args.join(' ')} prints ${pattern}`, async () => {
      const { stdout, stderr } = await main.muster(args);
      return pattern.test(stdout + stderr) && stdout + stderr;
    });
  const untilRows = (pattern: RegExp) =>
    untilPrints(pattern, 'exec', 'shop-db', '--', 'cat', '/data/rows');
  const refusal = async (...args: readonly string[]) => {
    const { exitCode, stderr } = await main.muster(['volumes', ...args]);
    assert.notEqual(exitCode, 0, stderr);
    return stderr;
  };
  const paste = (text: string, verb: string, ...flags: readonly string[]) => {
    const [, command = ''] = new RegExp(`\`muster (volumes ${verb} [^\`]+)\``).exec(text) ?? [];
    return main.expect(...command.split(' '), ...flags);
  };
  const reboot = async (repair: () => Promise<unknown>) => {
    await bed.cutPower(main);
    await bed.powerOn(main);
    await repair();
    await main.up({ args: ['--moved'] });
    await untilOnline(main, 2);
  };
  const [mountDisk, newDisk] = ['mount -o loop image disk', 'rm -f image; mkfs.ext4 -q image 32M'];

  test('replication continues after a reboot', async () => {
    archive = await makeImage({ after: (clean) => cleaners.push(clean) });
    for (const { machine } of [main, nas]) await serveImage(machine, archive);
    const db = {
      ...{ image: '127.0.0.1:5000/tool', restart: 'always', stop_signal: 'SIGKILL' },
      ...{ command: ['sh', '-c', script], volumes: ['./disk/data:/data'] },
    };
    await mkdir(join(directory, 'disk'), { recursive: true });
    await writeFile(join(directory, 'compose.yaml'), JSON.stringify({ services: { db } }));
    await shell(`${newDisk}; ${mountDisk}`);
    await deploy();
    await shell('echo precious >disk/data/rows; sync -f disk');
    await main.expect('volumes', 'replicate', 'shop', '--to=nas');
    await reboot(() => shell(mountDisk));
    await untilRows(/precious/);
    await main.expect('volumes', 'replicate', 'shop');
    await main.expect('backup', join(bed.directory, 'backup'));
  });

  test('a directory that is emptied and initialised between two rounds does not replace the copy', async () => {
    await shell('cp -a disk/data disk/saved; rm disk/data/*');
    await main.expect('projects', 'restart', 'shop');
    await untilRows(/initialised/);
    assert.match(await refusal('replicate', 'shop'), /replaced or emptied, so the copy is kept/);
    await shell('cp -a disk/saved/. disk/data');
    await main.expect('volumes', 'replicate', 'shop');
  });

  test('on a new disk, the service stops and the copy is kept', async () => {
    await reboot(() => shell(`${newDisk}; ${mountDisk}`));
    await untilPrints(/data is missing on its node: mount its disk.*mkdir -p/, 'why', 'shop-db');
    assert.match(await refusal('replicate', 'shop'), /is missing on its node, so the copy is kept/);
    await shell('[ ! -e disk/data ]');
  });

  test('a controller that is restored on an empty machine does not create the directory', async () => {
    await reboot(async () => {
      await shell(`rm -rf ${main.home}; ${mountDisk}`);
      await main.expect('restore', join(bed.directory, 'backup'));
    });
    await serveImage(main.machine, archive);
    assert.match(await refusal('replicate', 'shop'), /is missing on its node, so the copy is kept/);
    await untilPrints(/data is missing on its node: mount its disk/, 'why', 'shop-db');
    await shell('[ ! -e disk/data ]');
  });

  test('a deployment creates the directory, and the printed command recovers the copy', async () => {
    await deploy();
    await untilRows(/initialised/);
    for (const args of ['replicate shop', 'replicate shop --off', 'promote shop --yes'])
      assert.match(await refusal(...args.split(' ')), /the copy is kept/);
    await untilPrints(/firing +volume_replication.*promote shop --last-copy/, 'alerts', 'list');
    await paste(await main.expect('status'), 'promote', '--yes');
    await untilRows(/precious/);
    await until('the direction is reversed', async () => {
      const [replication] = await main.json<ReplicationView[]>('volumes', 'replicate');
      return replication?.state === 'ok' && replication.to === 'main';
    });
  });

  test('the copy of a volume is set aside after an import, or if an older source is accepted', async () => {
    const run = (volume: string, text: string) =>
      main.expect('run', `--volume=${volume}:/v`, '--', 'sh', '-c', text);
    const replicate = () => main.expect('volumes', 'replicate', 'notes', '--to=nas');
    const files = join(main.home, 'attempts/volumes/notes/files');
    const exported = join(bed.directory, 'notes.tar');
    await main.expect('run', '--on=main', '--volume=notes:/v', '--', 'touch', '/v/first');
    await replicate();
    await main.expect('volumes', 'export', 'notes', exported);
    await shell(`cp -a ${files} ${files}.snapshot`);
    await run('notes', 'mv /v/first /v/second');
    await replicate();
    await shell(`rm -r ${files}; mv ${files}.snapshot ${files}`);
    const text = await refusal('replicate', 'notes');
    assert.match(text, /notes is older than its copy/);
    await run('notes', 'mv /v/first /v/third');
    await paste(text, 'replicate');
    await main.expect('volumes', 'import', 'notes', exported, '--replace');
    await replicate();
    const volumes = await main.json<VolumeView[]>('volumes', 'list');
    const kept = volumes.filter((it) => it.set_aside_from === 'notes');
    const listings = await Promise.all(kept.map(({ name }) => run(name, 'ls /v')));
    assert.deepEqual(listings.map((it) => it.trim()).toSorted(), ['second', 'third']);
  });
});
