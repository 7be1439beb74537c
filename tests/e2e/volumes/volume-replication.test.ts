/** End-to-end tests of replicating and promoting a project. The soak tests automatic failover. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { after, describe, test } from 'node:test';
import type { ReplicationView, VolumeView } from '../../../src/apps/volumes/api.ts';
import { applicationImage } from '../../support/application-image.ts';
import { until } from '../../support/until.ts';
import { fakeClock } from '../support/fake-clock.ts';
import { serveImage } from '../support/image-registry.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { deployShop, untilShop } from '../support/replicated-shop.ts';
import { type TestBed, untilOnline, useTestBed } from '../support/test-bed.ts';

describe('a replicated project', () => {
  let bed: TestBed;
  let main: MusterNode;
  let nas: MusterNode;
  let archive: string;
  let directory: string;
  const cleaners: (() => Promise<void>)[] = [];
  after(() => Promise.all(cleaners.map((clean) => clean())));

  useTestBed(async (testBed) => {
    bed = testBed;
    [main, nas] = await bed.cluster(['main', 'nas'], { hasDisk: true });
    archive = await applicationImage(
      { after: (clean) => cleaners.push(clean) },
      { hostPrograms: ['/usr/bin/sqlite3'] },
    );
    await serveImage(main.machine, archive);
    directory = await deployShop(main);
    await untilShop(main);
  });

  const volumes = async (succeeds: boolean, ...args: readonly string[]) => {
    const { exitCode, stderr } = await main.muster(['volumes', ...args]);
    assert.equal(exitCode === 0, succeeds, stderr);
    return stderr;
  };
  const setAside = async () =>
    (await main.json<VolumeView[]>('volumes', 'list')).filter((it) => it.set_aside_from);

  test('replication is refused at once if a failover could not work', async () => {
    assert.match(
      await volumes(false, 'replicate', 'shop', '--to=nas', '--failover=auto'),
      /controllers add/,
    );
    await main.expect('deploy', 'tied', '--on=main', '--volume=own:/v', '--', 'sleep', '999');
    assert.match(
      await volumes(false, 'replicate', 'own', '--to=nas'),
      /tied cannot run on nas.*--on main/,
    );
    assert.match(
      await main.expect('status'),
      /shop +no: its data is only on main\n +run: muster volumes replicate shop --to nas\n/,
    );
  });

  test('a volume with the name of a service is not replicated in its place', async () => {
    await main.expect('run', '--on=main', '--volume=tied:/v', '--', 'true');
    assert.match(
      await volumes(false, 'replicate', 'tied', '--to=nas'),
      /both a volume and a service/,
    );
  });

  test('an export of a busy database is consistent, unless it is live', async () => {
    const file = join(bed.directory, 'data.tar');
    assert.equal(await volumes(true, 'export', 'shop_data', file, '--max-pause=60s'), '');
    assert.match(await volumes(true, 'export', 'shop_data', file, '--live'), /may be inconsistent/);
  });

  test('the first copy covers the project, and an image that is not ready raises an alert', async () => {
    assert.match(
      await volumes(false, 'replicate', 'shop_data', '--to=nas', '--max-pause=60s'),
      /nas cannot get the image/,
    );
    await until('the alert fires', async () =>
      /firing +volume_replication/.test(await main.expect('alerts', 'list')),
    );
    await serveImage(nas.machine, archive);
    assert.match(await volumes(true, 'replicate', 'shop'), /are lost: up to 5m.*shop\/state/);
    // The move must not need the registry.
    await nas.machine.expect(
      'sh',
      '-c',
      'nft add table t; nft "add chain t c { type filter hook input priority 0; }"; nft add rule t c tcp dport 5000 reject',
    );
    assert.match(await volumes(false, 'move', 'shop_data', 'nas', '--stop'), /is replicated/);
  });

  test('a drain moves the project without loss, and a new deployment keeps the moved data', async () => {
    await main.expect('nodes', 'drain', 'main');
    const { found } = await untilShop(nas);
    const left = execFileSync('sqlite3', [join(directory, 'state/db'), 'select count(*) from t']);
    assert.equal(found, Number(left));
    const { stdout, stderr } = await main.muster(['logs', 'shop-app', '--tail', 'all']);
    assert.doesNotMatch(stdout + stderr, /psql:|FATAL/, 'the database stopped before its client');
    assert.deepEqual(await setAside(), []);
    assert.match(
      (await main.muster(['nodes', 'undrain', 'main'])).stderr,
      /muster volumes promote/,
    );
    await deployShop(main);
    assert.equal(
      (await untilShop(nas)).found,
      found,
      'a move changes no spec, so nothing restarts',
    );
  });

  test('after a power cut, a promotion has the last copy, and the newer files are set aside', async () => {
    const { acknowledged } = await untilShop(nas);
    await volumes(true, 'replicate', 'shop');
    assert.match(await main.expect('status'), /shop +manual: /);
    await bed.cutPower(nas);
    await untilOnline(main, 1);
    assert.match(await main.expect('why', 'shop'), /copy on main, run: muster volumes promote/);
    assert.match(
      await volumes(false, 'promote', 'shop_data'),
      /The copy on main is .* old[^]*--yes/,
    );
    assert.match(
      await volumes(true, 'promote', 'shop_data', '--yes'),
      /the writes after \S+ were lost/,
    );
    // Another user had confirmed the same promotion, which must not reverse it.
    const again = { id: 'shop_data', last_copy: true, to: 'main' };
    await assert.rejects(
      (await main.client()).request('POST /applications/:id/promote', again),
      /the copy of shop_data is not on main/,
    );
    assert.ok((await untilShop(main)).found >= acknowledged);
    assert.match(
      await main.expect('events', '--format=json'),
      /moved from nas to main; the writes after/,
    );

    await bed.powerOn(nas);
    await serveImage(nas.machine, archive);
    await nas.up();
    const { name = '' } = (await setAside()).find((it) => it.set_aside_from === 'shop_data') ?? {};
    assert.match(await main.expect('run', `--volume=${name}:/v`, '--', 'ls', '/v'), /PG_VERSION/);
    await until('the direction is reversed', async () => {
      const [replication] = await main.json<ReplicationView[]>('volumes', 'replicate');
      return replication?.state === 'ok' && replication.to === 'nas';
    });
  });

  test('turning replication off deletes the copies, unless the source has lost its files', async () => {
    const path = join(main.home, 'attempts/volumes/shop_data');
    await main.machine.expect('mv', path, `${path}.lost`);
    assert.match(await volumes(false, 'replicate', 'shop', '--off'), /may be the only one/);
    await main.machine.expect('mv', `${path}.lost`, path);
    await volumes(true, 'replicate', 'shop', '--off');
    for (const { home } of [main, nas])
      await until(
        'no copy is left',
        async () => (await readdir(join(home, 'attempts/volumes/.copies'))).length === 0,
      );
  });
});

describe('a node that is lost just after a promotion to it', () => {
  let bed: TestBed;
  let main: MusterNode;
  let nas: MusterNode;
  useTestBed(async (testBed) => {
    bed = testBed;
    [main, nas] = await bed.cluster(['main', 'nas'], { hasDisk: true });
  });

  test('the previous files are set aside', async () => {
    await main.expect('run', '--on=main', '--volume=notes:/v', '--', 'touch', '/v/precious');
    await main.expect('volumes', 'replicate', 'notes', '--to=nas');
    // Keep every copy in the other direction from completing.
    await main.machine.expect(
      'sh',
      '-ec',
      `cd ${main.home}/attempts/volumes/.copies/*; mkdir -p incoming/x; chattr +i incoming`,
    );
    try {
      await main.expect('volumes', 'promote', 'notes', '--yes');
      await nas.powerOff();
    } finally {
      await main.machine.expect(
        'sh',
        '-c',
        `chattr -i ${main.home}/attempts/volumes/.copies/*/incoming`,
      );
    }
    await untilOnline(main, 1);
    const { stderr } = await main.muster(['volumes', 'replicate', 'notes', '--off']);
    assert.match(
      (await main.muster(['nodes', 'remove', 'nas', '--yes'])).stderr,
      /exists nowhere else/,
    );
    await main.expect('nodes', 'remove', 'nas', '--yes', '--accept-loss');
    const { name } = await until('the files are listed', async () =>
      (await main.json<VolumeView[]>('volumes', 'list')).find((it) => it.set_aside_from),
    );
    assert.match(await main.expect('run', `--volume=${name}:/v`, '--', 'ls', '/v'), /precious/);
    assert.match(stderr, /offline before its first copy/);
  });
});

const tenMinutesLater = await fakeClock('+10m');

describe('a destination that stays offline', {
  skip: !tenMinutesLater && 'needs libfaketime',
}, () => {
  let main: MusterNode;
  let nas: MusterNode;
  useTestBed(async (bed) => {
    [main, nas] = await bed.cluster(['main', 'nas']);
  });

  test('the age of the copy raises an alert, and the next copy resolves it', async () => {
    const env = tenMinutesLater ?? {};
    const alerts = () => main.expect('alerts', 'list');
    const isFiring = async () => /firing +volume_replication/.test(await alerts());
    const states = async () =>
      (await main.json<ReplicationView[]>('volumes', 'replicate')).map((it) => [
        it.state,
        it.error,
      ]);
    await main.expect('run', '--on=main', '--volume=notes:/v', '--', 'touch', '/v/file');
    await main.expect('volumes', 'replicate', 'notes', '--to=nas', '--every=3m');
    await nas.stop();
    assert.equal(await isFiring(), false);
    await main.stop();
    await main.up({ env });
    await until('the alert fires', isFiring);
    assert.deepEqual(await states(), [['late', null]]);
    assert.match(await alerts(), /the copy of notes is from \d{4}-/);
    await nas.up({ env });
    await until('the alert is resolved', async () => !(await isFiring()));
    assert.deepEqual(await states(), [['ok', null]]);
  });
});
