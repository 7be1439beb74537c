/** End-to-end tests of exporting, importing, moving, backing up and restoring volumes. */

import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { chown, mkdir, readFile, rename, rmdir, stat, statfs, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { type DataBackupView, type SnapshotView } from '../../../src/apps/backups/api.ts';
import type { ServiceView } from '../../../src/apps/services/api.ts';
import type { VolumeView } from '../../../src/apps/volumes/api.ts';
import { until } from '../../support/until.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { type TestBed, useTestBed } from '../support/test-bed.ts';

const skip = spawnSync('restic', ['version']).error !== undefined && 'restic is not installed';
const shell = (script: string, cwd: string) => String(execFileSync('sh', ['-ec', script], { cwd }));
const listing = (directory: string) =>
  shell("find . -printf '%p %y %U:%G %m %l\\n' | sort; cat db/big db/secret | cksum", directory);
const filesOf = (node: MusterNode, name: string) =>
  join(node.home, 'attempts', 'volumes', name, 'files');

describe('volume transfers and backups', () => {
  let bed: TestBed;
  let controller: MusterNode;
  let nas: MusterNode;
  let expected: string;
  let archive: string;

  useTestBed(async (testBed) => {
    bed = testBed;
    [controller, nas] = await bed.cluster(['controller', 'nas']);
    const source = await bed.sharedDirectory('source');
    shell(
      `mkdir -m 700 db; head -c 3000000 /dev/urandom >db/big; echo s >db/secret; chmod 0 db/secret
      chown -R 999:70 db; touch tool; chmod 4755 tool; ln -s /etc/shadow link; chown 5:6 .; chmod 750 .`,
      source,
    );
    expected = listing(source);
    archive = join(bed.directory, 'data.tar');
    shell(`tar -cf ${archive} .`, source);
  });

  const volumes = (...args: readonly string[]) => controller.expect('volumes', ...args);
  const failure = async (...args: readonly string[]) => {
    const { exitCode, stderr } = await controller.muster(['volumes', ...args]);
    assert.notEqual(exitCode, 0);
    return stderr;
  };
  const show = async (name: string) =>
    (await controller.json<VolumeView[]>('volumes', 'list')).find((it) => it.name === name);
  const untilReady = () =>
    until(
      'db is ready',
      async () => (await controller.json<ServiceView>('services', 'show', 'db')).ready === 1,
    );

  test('owners and modes survive an import, an export and a move', async () => {
    await volumes('import', 'data', archive, '--on', 'nas');
    assert.equal(listing(filesOf(nas, 'data')), expected);
    assert.equal((await stat(join(filesOf(nas, 'data'), '..'))).mode & 0o777, 0o700);
    await until(
      'the size is known',
      async () => ((await show('data'))?.size_bytes ?? 0) > 3_000_000,
    );
    await volumes('export', 'data', `${archive}.gz`);
    await volumes('import', 'copy', `${archive}.gz`, '--on', 'nas');
    await volumes('move', 'copy', 'controller');
    assert.equal(listing(filesOf(controller, 'copy')), expected);
    assert.deepEqual(
      [(await show('copy'))?.node, existsSync(filesOf(nas, 'copy'))],
      ['controller', false],
    );
  });

  test('a truncated or hostile archive changes nothing, inside or outside the volume', async () => {
    assert.match(await failure('import', 'data', archive), /already exists/);
    const bad = join(bed.directory, 'bad.tar');
    for (const length of [0, 512, 1_000_000]) {
      await writeFile(bad, (await readFile(archive)).subarray(0, length));
      assert.match(await failure('import', 'data', bad, '--replace'), /not a complete tar archive/);
    }
    const outside = await bed.sharedDirectory('outside');
    const script = `ln -s ${outside} out; touch x; tar -cf ${bad} out
      tar -rPf ${bad} --transform s,x,out/x, x; tar -rPf ${bad} --transform s,x,../../x, x`;
    shell(script, await bed.sharedDirectory('hostile'));
    assert.match(await failure('import', 'data', bad, '--replace'), /tar failed/);
    assert.equal(shell('ls', outside), '');
    assert.equal(listing(filesOf(nas, 'data')), expected);
  });

  test('restic keeps owners and modes, in a directory and on another node', { skip }, async () => {
    const usb = join(bed.directory, 'usb');
    await mkdir(usb, 0o700);
    await chown(usb, 12_345, 12_345);
    const repository = join(usb, 'restic');
    const withPassword = (password: string, ...args: readonly string[]) =>
      controller.muster(args, { env: { RESTIC_PASSWORD: password } });
    const first = await withPassword('pw', 'backup', 'data', '--to', `nas:${repository}`);
    assert.equal(first.exitCode, 0, first.stderr);
    assert.match(await failure('backup', 'data', '--to', usb), /--to controller:.* or --to nas:/);
    assert.equal((await stat(join(repository, 'config'))).uid, 12_345);
    assert.deepEqual(await (await controller.client()).request('GET /shares'), []);

    await volumes('backup', 'data', '--off');
    await controller.expect('secrets', 'remove', 'RESTIC_PASSWORD');
    const restore = ['restore', 'data', '--from', repository, '--into', 'beside'];
    assert.match((await withPassword('typo', ...restore)).stderr, /wrong password/);
    const restored = await withPassword('pw', ...restore);
    assert.equal(restored.exitCode, 0, restored.stderr);
    await volumes('backup', 'data', '--to', `nas:${repository}`);

    // An unmounted disk leaves no directory, or an empty one.
    await rename(repository, `${repository}.away`);
    assert.match(
      await failure('backup', 'data', '--keep-last', '5'),
      /no repository.*mount its disk/s,
    );
    await mkdir(repository);
    assert.match(await failure('backup', 'data'), /no repository.*mount its disk/s);
    await rmdir(repository);
    await rename(`${repository}.away`, repository);
    await volumes('backup', 'data');

    await volumes('restore', 'data', '--into', 'first', '--on', 'controller');
    assert.equal(listing(filesOf(controller, 'first')), expected);
    assert.equal(listing(filesOf(nas, 'beside')), expected);
    await volumes('remove', 'beside', '--yes');

    await volumes('backup', 'copy', '--to', 'nas');
    await volumes('remove', 'copy', '--yes');
    await volumes('restore', 'copy', '--on', 'nas');
    assert.equal(listing(filesOf(nas, 'copy')), expected);
  });

  test('a SQLite database is restored, and its restore undone, with the log of its time', {
    skip,
  }, async () => {
    await volumes('create', 'lite', '--on', 'nas');
    const files = filesOf(nas, 'lite');
    // As in a service that is running or was killed, the changes stay in the log.
    const sql = (text: string) =>
      shell(`sqlite3 app.db '.dbconfig no_ckpt_on_close on' '${text}' | tail -1`, files).trim();
    const rows = () => sql('select group_concat(n) from t');
    const restore = (...flags: string[]) => volumes('restore', 'lite', '--yes', ...flags);
    shell(
      "sqlite3 app.db 'pragma journal_mode=wal; create table t(n); insert into t values (1)'",
      files,
    );
    await volumes('backup', 'lite', '--to', 'nas');
    sql('insert into t values (2)');
    await restore('--path', 'lite/app.db');
    assert.equal(rows(), '1');

    sql('insert into t values (3)');
    await volumes('backup', 'lite');
    sql('delete from t');
    await restore('--path', 'lite/app.db');
    assert.equal(rows(), '1,3');
    await restore('--undo');
    assert.equal(sql('select count(*) from t'), '0');

    await volumes('backup', 'lite', '--off');
    for (const { name } of await controller.json<VolumeView[]>('volumes', 'list'))
      if (name.startsWith('lite')) await volumes('remove', name, '--yes');
  });

  test('only the users of a restricted share reach it with backups and replication', {
    skip,
  }, async () => {
    const own = await bed.sharedDirectory('own');
    await chown(own, 12_345, 12_345);
    const key = await controller.expect('keys', 'create', '--name', 'ann', '--role', 'admin', '-q');
    const env = { MUSTER_API_KEY: key.trim(), MUSTER_SERVER: '127.0.0.1' };
    const asAnn = async (...args: readonly string[]) => {
      const { exitCode, stderr } = await controller.muster(args, { env });
      if (exitCode !== 0) throw new Error(stderr);
    };
    const admit = (user: string) =>
      nas.expect('shares', 'create', own, '--as', 'own', '--serve', '--write', '--user', user);
    await admit('key:ann');
    await asAnn(
      'deploy',
      'notes',
      '--mount',
      `${own}:/own:rw`,
      '--volume',
      'notes:/v',
      '--',
      'sleep',
      '1000',
    );
    const to = ['--exclude', '/own', '--password-secret', 'ANN', '--to', `nas:${own}/restic`];
    await assert.rejects(
      asAnn('backup', 'notes', '--password-secret', 'ANN', '--to', `${own}-unshared`),
      /secrets set ANN/,
    );
    await controller.muster(['secrets', 'set', 'ANN'], { env, stdin: 'pw' });
    await asAnn('volumes', 'backup', 'notes', ...to);
    await asAnn('volumes', 'snapshots', 'notes');

    const refusal = /only key:\w+ may mount/;
    const restore = ['restore', 'notes', '--into', 'stolen', '--on', 'nas'];
    assert.match(await failure('backup', 'data', '--to', `nas:${own}/other`), refusal);
    assert.match(await failure(...restore, '--from', `${own}/restic`), refusal);
    assert.match(await failure(...restore), refusal);

    await admit('key:bob');
    await assert.rejects(asAnn('volumes', 'backup', 'notes'), refusal);
    await assert.rejects(asAnn('volumes', 'replicate', 'notes', '--to', 'controller'), refusal);
    await admit('key:ann');
    await asAnn('volumes', 'replicate', 'notes', '--to', 'controller');
    await volumes('replicate', 'notes', '--off');
    await controller.expect('services', 'remove', 'notes', '--yes');
    await volumes('backup', 'notes', '--off');
  });

  test('a service is stopped for a move, and starts again on the new node', async () => {
    const script = 'echo start $MUSTER_NODE >>/v/log; exec sleep 1000';
    await controller.expect('deploy', 'db', '--volume', 'live:/v', '--', 'sh', '-c', script);
    const [from, to] = (await show('live'))?.node === 'nas' ? [nas, controller] : [controller, nas];
    assert.match(await failure('move', 'live', to.name), /pass --stop/);
    const moved = await controller.muster(['volumes', 'move', 'live', to.name, '--stop']);
    assert.equal(moved.exitCode, 0, moved.stderr);
    assert.doesNotMatch(moved.stderr, /warning/);
    await untilReady();
    const log = await readFile(join(filesOf(to, 'live'), 'log'), 'utf8');
    assert.equal(log, `start ${from.name}\nstart ${to.name}\n`);
  });

  test('a service that is removed and deployed again while away keeps its newest files', async () => {
    const diary = await bed.sharedDirectory('diary');
    await chown(diary, 12_345, 12_345);
    await nas.expect('shares', 'create', diary, '--write');
    const script = 'echo $MUSTER_NODE >>/d/log; exec sleep 1000';
    const deploy = () =>
      controller.expect('deploy', 'diary', `--mount=${diary}:/d:rw`, '--', 'sh', '-c', script);
    const remove = () => controller.expect('services', 'remove', 'diary', '--yes');
    await until('the share is usable', deploy);
    await volumes('move', 'diary', 'controller', '--stop');
    await remove();
    await deploy();
    await volumes('move', 'diary', 'nas', '--stop');
    assert.match(await readFile(join(diary, 'log'), 'utf8'), /^nas\ncontroller\ncontroller\n/);
    await remove();
  });

  test('a backup runs its command and stops the service, and a failure raises an alert', {
    skip,
  }, async () => {
    const command = 'test ! -e /v/broken && echo dump >>/v/log';
    const settings = ['--to', 'nas', '--pre-command', command, '--stop', '--keep-last', '1'];
    settings.push('--keep-daily=0', '--keep-weekly=0', '--keep-monthly=0');
    await volumes('backup', 'live', ...settings, '--schedule', '* * * * *');
    await untilReady();
    const files = filesOf((await show('live'))?.node === 'nas' ? nas : controller, 'live');
    assert.match(await readFile(join(files, 'log'), 'utf8'), /\ndump\nstart \w+\n/);
    for (const flag of ['--max-pause=9s', '--to=controller']) {
      await until('the backup succeeds', () => volumes('backup', 'live', flag));
      const all = await controller.json<DataBackupView[]>('backup');
      const scheduled = all.find(({ name, to }) => name === 'live' && to === 'nas');
      assert.equal(scheduled?.schedule, '* * * * *', flag);
    }
    await writeFile(join(files, 'broken'), '');
    const isFiring = async () =>
      /firing +volume_backup/.test(await controller.expect('alerts', 'list'));
    await until('the scheduled backup fails', isFiring);
    assert.match((await show('live'))?.backup?.error ?? '', /the pre-backup command failed/);
    await volumes('backup', 'live', '--off');
    await until('the alert ends', async () => !(await isFiring()));
    const snapshots = await controller.json<SnapshotView[]>(
      'volumes',
      'snapshots',
      'live',
      '--from',
      'nas',
    );
    assert.equal(snapshots.length, 1);
    await volumes('restore', 'live', '--from', 'nas');
    await untilReady();
    assert.equal(existsSync(join(files, 'broken')), false);
    const kept = (await controller.json<VolumeView[]>('volumes', 'list')).find(
      (it) => it.set_aside_from === 'live',
    );
    assert.ok(kept && existsSync(join(files, '../..', kept.name, 'files/broken')));
    await volumes('remove', kept.name, '--yes');
  });

  test('a node that was offline sets aside its copy of a replaced volume before the name is reused', async () => {
    await volumes('import', 'left', archive, '--on', 'nas');
    await nas.expect('down');
    await volumes('import', 'left', archive, '--on', 'controller', '--replace');
    await volumes('remove', 'left', '--yes');
    await controller.expect('down');
    await controller.up();
    await nas.up();
    const list = ['run', '--node', 'nas', '--volume', 'left:/v', '--', 'ls', '/v'];
    assert.equal(await controller.expect(...list), '');
    const aside = (await controller.json<VolumeView[]>('volumes', 'list')).filter(
      (it) => it.set_aside_from,
    );
    assert.deepEqual(
      aside.map((it) => [it.set_aside_from, it.node]),
      [['left', 'nas']],
    );
    assert.equal(listing(filesOf(nas, aside[0]?.name ?? '')), expected);
  });

  for (const kind of ['service', 'project'])
    test(`a restored ${kind} that fails is reported, and does not return to the undone update`, {
      skip,
    }, async () => {
      const name = `undone-${kind}`;
      const cwd = await bed.sharedDirectory(name);
      async function succeed(args: readonly string[], stdin = '') {
        const { exitCode, stderr } = await controller.muster(args, { cwd, stdin });
        assert.equal(exitCode, 0, stderr);
      }
      async function deploy(script: string) {
        const command = ['sh', '-c', script];
        const flags = ['--secret', 'GATE', '--volume', `${name}:/data`];
        if (kind === 'service') return await succeed(['deploy', name, ...flags, '--', ...command]);
        const healthcheck = { test: ['CMD', 'sleep', '1'], interval: '1s' };
        const web = {
          command,
          healthcheck,
          secrets: ['GATE'],
          'x-muster': { name: `${name}-web` },
        };
        // No command may keep waiting for these dependants, which also change with each version.
        const client = {
          command: ['sh', '-c', 'exec sleep 600', script],
          depends_on: { web: { condition: 'service_healthy' } },
        };
        const proxy = { ...client, depends_on: ['client'] };
        const project = {
          name,
          services: { client, proxy, web },
          secrets: { GATE: { external: true } },
        };
        await writeFile(join(cwd, 'compose.yaml'), JSON.stringify(project));
        await succeed(['deploy', '--yes', '--allow', 'secret:GATE']);
      }
      await succeed(['secrets', 'set', 'GATE'], 'open');
      await deploy('(printenv GATE || cat /run/secrets/GATE) | grep -q open && exec sleep 600');
      await succeed(['backup', name, '--to', 'nas']);
      await succeed(['secrets', 'set', 'GATE'], 'closed');
      await deploy('exec sleep 600');
      const restore = await controller.muster(['restore', name, '--yes'], { cwd });
      const wait = await controller.muster(['wait', name, '--timeout', '30s'], { cwd });
      const service = kind === 'service' ? name : `${name}-web`;
      const { failure: rollback } = await controller.json<ServiceView>('services', 'show', service);
      await succeed([`${kind}s`, 'remove', name, '--yes']);
      assert.equal(restore.exitCode, 1, restore.stderr);
      assert.match(
        restore.stderr,
        new RegExp(`muster: ${service}: fail.*the data is in place`, 's'),
      );
      assert.equal(wait.exitCode, 1, wait.stderr);
      assert.match(wait.stderr, new RegExp(`${service}: fail`));
      assert.equal(rollback, null);
    });

  test('uninstall names every volume that it would delete', async () => {
    const { stderr } = await nas.start(['uninstall', '--data', '--force']).ended;
    assert.match(stderr, /will be deleted permanently:\n(.*\n)* {2}volume data\n/);
    assert.ok(existsSync(filesOf(nas, 'data')));
  });

  test('a node with data is removed only if the loss is accepted, and offers it when it joins again', async () => {
    for (const args of [
      ['drain', 'nas'],
      ['remove', 'nas', '--yes'],
    ])
      assert.match(
        (await controller.muster(['nodes', ...args])).stderr,
        /the volume data; move it/,
      );
    await controller.expect('nodes', 'remove', 'nas', '--yes', '--accept-loss');
    await nas.expect('leave', '--force');
    await until('the node has left', () => !nas.isRunning);
    const { code } = await (await controller.client()).request('POST /join/codes');
    await nas.up({ join: code });
    await until('the volume is offered', async () => (await show('data'))?.offered_by === 'nas');
    assert.notEqual((await show('data'))?.backup?.state, 'ok');
    await volumes('move', 'data', 'nas');
    assert.equal((await show('data'))?.is_reachable, true);
    assert.equal(listing(filesOf(nas, 'data')), expected);
  });
});

describe('a disk that is 80% full', { skip }, () => {
  let node: MusterNode;
  let usb: string;

  useTestBed(async (bed) => {
    [node] = await bed.cluster(['pi'], { hasDisk: true, diskSizes: { pi: '1500M' } });
    usb = await bed.sharedDirectory('usb');
    await chown(usb, 12_345, 12_345);
    await (await node.client()).request('POST /secrets', { name: 'RESTIC_PASSWORD', value: 'pw' });
  });

  test('a backup stops the service only with consent, and then needs no space', async () => {
    const script = 'echo start >>/v/log; exec sleep 1000';
    await node.expect('deploy', 'db', '--volume', 'data:/v', '--', 'sh', '-c', script);
    const files = filesOf(node, 'data');
    const readLog = () => readFile(join(files, 'log'), 'utf8');
    await writeFile(join(files, 'big'), Buffer.alloc(64 << 20, 'x'));
    const { bavail, blocks, bsize } = await statfs(files);
    const ballast = join(node.home, '..', 'ballast');
    await node.machine.expect(
      'fallocate',
      '-l',
      String(Math.ceil(bavail - blocks / 5) * bsize),
      ballast,
    );

    const backUp = ['backup', 'db', '--to', usb];
    assert.match((await node.muster(backUp)).stderr, /no disk space.*add --stop/);
    assert.equal(await readLog(), 'start\n');
    await node.expect(...backUp, '--stop');
    await until('the service runs again', async () => (await readLog()) === 'start\nstart\n');

    await node.machine.expect('rm', ballast);
    await node.expect('restore', 'db', '--into', 'check');
    assert.equal((await stat(join(filesOf(node, 'check'), 'big'))).size, 64 << 20);
  });

  test('a project on a full data disk is restored there: one file, with an undo, and in place', async () => {
    const disk = await node.machine.addDisk('data', '512M');
    const cwd = join(disk, 'album');
    const library = join(disk, 'library');
    shell(
      `mkdir -p album/db album/photos/cache library; head -c 30M /dev/urandom >album/photos/film
      echo then | tee album/db/table album/photos/cat library/book; chown -R 1234 album library`,
      disk,
    );
    const volumes = ['./db:/db', './photos:/photos', `${library}:/library`];
    await writeFile(
      join(cwd, 'compose.yaml'),
      JSON.stringify({ services: { web: { command: ['sleep', '1000'], volumes } } }),
    );
    const { bavail, bsize } = await statfs(disk);
    shell(`fallocate -l ${bavail * bsize - ((256 + 15) << 20)} ballast`, disk);
    async function muster(line: string, isSuccess = true): Promise<string> {
      const { exitCode, stderr } = await node.muster(line.split(' '), { cwd });
      assert.equal(exitCode === 0, isSuccess, stderr);
      return stderr;
    }
    await muster(`deploy --yes --allow=write:${library}`);
    assert.match(
      await muster('backup album --to pi --exclude ./photos/cache', false),
      /--live \S+photos to/,
    );
    await muster('backup album --live ./photos');
    const files = 'db/table photos/cat photos/cache/a ../library/book';
    const state = () => shell(`echo $(cat ${files})`, cwd).trim();
    shell(`echo now | tee ${files}`, cwd);

    await muster('restore album --path ./photos/cat');
    assert.equal(state(), 'now then now now');
    const question = await muster('restore album --skip-live', false);
    const [, keeping = ''] = /--include.*`muster (.* --exclude .*)`/.exec(question) ?? [];
    await muster(keeping);
    assert.equal(state(), 'then then now now');
    await muster('restore album --undo');
    assert.equal(state(), 'now then now now');
    assert.match(
      await muster(`restore album --yes --exclude ${library}`, false),
      /overwrite \S+photos.*--skip-live.*--in-place/s,
    );
    shell('echo now >photos/cat', cwd);
    await muster(`restore album --yes --in-place --include ${library}`);
    assert.equal(state(), 'then then now then');
    assert.match(await node.expect('df', '--verbose'), /repository .* album-/);
  });

  test('a library on FUSE that the system disk cannot hold is restored in place', async (t) => {
    if (spawnSync('bindfs', ['--version']).error) return t.skip('needs bindfs');
    const disk = await node.machine.addDisk('pool', '512M');
    const cwd = join(disk, 'films');
    shell('mkdir -p films/data real; head -c 30M /dev/zero >real/film; chown -R 1234 .', disk);
    await node.machine.expect('bindfs', join(disk, 'real'), join(cwd, 'data'));
    const services = { web: { command: ['sleep', '1000'], volumes: ['./data:/data'] } };
    await writeFile(join(cwd, 'compose.yaml'), JSON.stringify({ services }));
    await node.expect('deploy', '--yes', '-f', join(cwd, 'compose.yaml'));
    await node.expect('backup', 'films', '--to', usb);

    const { bavail, bsize } = await statfs(node.home);
    const ballast = join(node.home, '../ballast');
    await node.machine.expect(
      'fallocate',
      '-l',
      String(bavail * bsize - ((256 + 20) << 20)),
      ballast,
    );
    t.after(() => node.machine.expect('rm', ballast));
    shell('mv real/film real/renamed', disk);
    assert.match((await node.muster(['restore', 'films', '--yes'])).stderr, /--in-place/);
    await node.expect('restore', 'films', '--yes', '--in-place');
    assert.equal(shell("stat -c '%n %u %s' real/*", disk), `real/film 1234 ${30 << 20}\n`);
    await node.expect('projects', 'remove', 'films', '--yes');
    await node.machine.expect('umount', '--lazy', join(cwd, 'data'));
  });

  test('a loss that has filled the repository can be accepted, which frees it', async () => {
    const repository = await node.machine.addDisk('stick', '100M');
    await chown(repository, 12_345, 12_345);
    const write = (script: string) =>
      node.expect('run', '--volume', 'pictures:/v', '--', 'sh', '-ec', script);
    const backUp = (...flags: readonly string[]) => node.muster(['backup', 'pictures', ...flags]);
    await write('head -c 40M /dev/urandom >/v/album');
    const retention = ['daily', 'weekly', 'monthly'].map((period) => `--keep-${period}=0`);
    await node.expect('backup', 'pictures', '--to', repository, '--keep-last=1', ...retention);
    await write('rm /v/album');
    // While the loss is pending, no snapshot is pruned.
    let error = '';
    for (let count = 0; count < 8 && error === ''; count++) {
      await write('head -c 12M /dev/urandom >/v/recent');
      const { exitCode, stderr } = await backUp();
      if (exitCode !== 0) error = stderr;
    }
    assert.match(error, /no space|is full/i);
    const [, lossId = ''] = /--accept-loss\s+--loss-id\s+(\w+)/.exec(error) ?? assert.fail(error);
    await node.expect('backup', 'pictures', '--accept-loss', '--loss-id', lossId);
    assert.equal((await node.expect('snapshots', 'pictures', '-q')).trim().split('\n').length, 1);
    await node.expect('backup', 'pictures', '--off');
  });

  test('a staged and a stopped backup have a second write to a mapped page', async () => {
    const program = `import mmap, os, time
file = os.open('/v/map', os.O_CREAT | os.O_RDWR)
os.ftruncate(file, 1)
page = mmap.mmap(file, 1)
while not time.sleep(0.1): page[0] = ord(max(name for name in ['0', *os.listdir('/v')] if len(name) == 1))`;
    await node.expect(
      'deploy',
      'mapped',
      '--volume',
      'mapped:/v',
      '--',
      '/usr/bin/python3',
      '-c',
      program,
    );
    const read = (name: string) => readFile(join(filesOf(node, name), 'map'), 'utf8');
    const steps = { 1: [], 2: [], 3: ['--live=mapped'], 4: ['--no-live', '--stop'] };
    for (const [value, flags] of Object.entries(steps)) {
      await writeFile(join(filesOf(node, 'mapped'), value), '');
      await until('the page is written', async () => (await read('mapped')) === value);
      await node.expect('backup', 'mapped', '--to=pi', '--max-pause=60s', ...flags);
      if (Number(value) % 2 === 1) continue;
      await node.expect('restore', 'mapped', '--into', `page-${value}`);
      assert.equal(await read(`page-${value}`), value);
    }
  });

  test('the state of the cluster is backed up to an empty mount point', async () => {
    const stick = join(usb, 'stick');
    await node.machine.expect('mount', '--mkdir', '-t', 'tmpfs', 'stick', stick);
    await node.expect('admin', 'backup', stick);
    assert.equal(await node.machine.expect('stat', '-c%a', join(stick, 'store.sqlite')), '600\n');
  });

  test('a command that loses the controller waits for the outcome', async () => {
    const backup = node.muster(['backup', 'db', '--pre-command', 'sleep 600']);
    await until('the command runs', async () =>
      (await node.expect('why', 'db')).includes('running the pre-backup command'),
    );
    await node.kill();
    await node.up();
    const { exitCode, stderr } = await backup;
    assert.equal(exitCode, 1, stderr);
    assert.match(stderr, /waiting for the outcome.*the backup of db failed/s);
  });
});
