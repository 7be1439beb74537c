/** End-to-end tests that a copy outlasts the loss of its source, using the commands that Muster prints. */
import assert from 'node:assert/strict';
import { mkdir, readdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { after, describe, test } from 'node:test';
import { pathVolumeName } from '../../../src/apps/services/projects/model/names.ts';
import type { ReplicationView, VolumeView } from '../../../src/apps/volumes/api.ts';
import { getXattr } from '../../../src/lib/linux/special-files.ts';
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
  const mountDisk = 'mount -o loop image disk';
  const newDisk = 'rm -f image; mkfs.ext4 -q image 32M';

  test('replication continues after a reboot', async () => {
    archive = await makeImage({ after: (clean) => cleaners.push(clean) });
    for (const { machine } of [main, nas]) await serveImage(machine, archive);
    const db = {
      image: '127.0.0.1:5000/tool',
      restart: 'always',
      stop_signal: 'SIGKILL',
      command: ['sh', '-c', script],
      volumes: ['./disk/data:/data'],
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
    await main.expect('admin', 'backup', join(bed.directory, 'backup'));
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
      await main.expect('admin', 'restore', join(bed.directory, 'backup'));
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

  const setAsideFrom = async (part: string) =>
    (await main.json<VolumeView[]>('volumes', 'list')).filter(
      (it) => it.set_aside_from === pathVolumeName('papers', join(directory, part)),
    );
  /** Reads the disk, because a volume that a task has mounted is no longer rotated. */
  const keptFiles = async (part: string) => {
    const listings = (await setAsideFrom(part)).map(({ name }) =>
      readdir(join(nas.home, 'attempts/volumes', name, 'files')),
    );
    return (await Promise.all(listings)).flat().toSorted();
  };
  const copyPapers = () => main.expect('volumes', 'replicate', 'papers', '--to=nas');

  test('a read-only directory that is replaced is set aside, in at most three volumes', async () => {
    directory = join(main.machine.directory, 'papers');
    const app = {
      image: '127.0.0.1:5000/tool',
      restart: 'always',
      stop_signal: 'SIGKILL',
      command: ['sh', '-c', script],
      volumes: ['./tables:/data', './inbox:/inbox', './photos:/photos:ro'],
    };
    await mkdir(directory);
    await writeFile(join(directory, 'compose.yaml'), JSON.stringify({ services: { app } }));
    await shell('mkdir tables inbox photos; touch tables/rows tables/precious inbox/scan photos/a');
    await deploy();
    await copyPapers();
    assert.ok(!getXattr(Buffer.from(join(directory, 'photos')), 'user.muster.version'));
    for (const fill of ['true', 'touch b', 'seq 99999 >c', 'touch d', 'touch e']) {
      await shell(`rm -r photos; mkdir photos; cd photos; ${fill}`);
      await copyPapers();
    }
    assert.deepEqual(await keptFiles('photos'), ['a', 'c', 'd']);
  });

  test('an emptied inbox causes no hold, and a wiped database next to it keeps its copy', async () => {
    await shell('rm inbox/scan');
    await copyPapers();
    await main.expect('projects', 'restart', 'papers');
    await shell('touch inbox/letter');
    await copyPapers();
    await shell('rm tables/*');
    await main.expect('projects', 'restart', 'papers');
    await untilPrints(/initialised/, 'exec', 'papers-app', '--', 'cat', '/data/rows');
    await copyPapers();
    assert.deepEqual(await keptFiles('inbox'), ['scan']);
    assert.deepEqual(await keptFiles('tables'), ['precious', 'rows']);
    await untilPrints(/firing +data_loss.*tables was emptied/, 'alerts', 'list');
  });

  test('turning replication off sets aside a read-only directory that is missing', async () => {
    await shell('rm -r photos');
    const { stderr } = await main.muster(['volumes', 'replicate', 'papers', '--off']);
    assert.match(stderr, /photos is kept as the volume/);
    assert.deepEqual(await keptFiles('photos'), ['a', 'c', 'd', 'e']);
  });

  test('turning replication off after a grant was revoked keeps the copy for admins', async () => {
    directory = await bed.sharedDirectory('lab');
    await shell('mkdir results; touch results/precious');
    await main.expect('shares', 'create', directory, '--write');
    const key = await main.expect('keys', 'create', '--name=ann', '--role=submitter', '-q');
    const env = { MUSTER_API_KEY: key.trim(), MUSTER_SERVER: '127.0.0.1' };
    await main.expect('shares', 'grant', directory, 'key:ann', '--write');
    const args = [
      'deploy',
      'lab',
      `--mount=${directory}/results:/results:rw`,
      '--',
      'sleep',
      '999',
    ];
    const deployed = await main.muster(args, { env });
    assert.equal(deployed.exitCode, 0, deployed.stderr);
    await main.expect('volumes', 'replicate', 'lab', '--to=nas');
    await main.expect('shares', 'grant', directory, 'key:ann', '--revoke');
    await shell('rm -r results');
    const { stderr } = await main.muster(['volumes', 'replicate', 'lab', '--off']);
    const [, name] = /results is kept as the volume (\S+)/.exec(stderr) ?? assert.fail(stderr);
    const list = ['run', `--volume=${name}:/v`, '--', 'ls', '/v'];
    assert.notEqual((await main.muster(list, { env })).exitCode, 0);
    assert.match(await main.expect(...list), /precious/);
  });
});
