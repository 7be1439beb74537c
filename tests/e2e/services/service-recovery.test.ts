/** End-to-end tests of services whose controllers are lost, and are replaced from an older backup. */
import assert from 'node:assert/strict';
import { hash, randomBytes } from 'node:crypto';
import { readdir, rename, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import { until } from '../../support/until.ts';
import { addFollowers, describeForControllers } from '../support/controllers.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { type TestBed, untilOnline, useTestBed } from '../support/test-bed.ts';

/** The followers never return, because a surviving controller would make the backup unnecessary. */
async function stopControllers(first: MusterNode, followers: readonly MusterNode[]): Promise<void> {
  await Promise.all([first.stop(), ...followers.map((node) => node.powerOff())]);
}

describeForControllers('services that are newer than the backup', (count) => {
  let followers: readonly MusterNode[];
  let bed: TestBed;
  let old: MusterNode;
  let one: MusterNode;
  let two: MusterNode;
  let key: string;
  let archive: string;

  /** The service responds with the versions that have started on its volume. */
  const deploy = (name: string, version: string, ...flags: readonly string[]) =>
    old.expect(
      ...[
        'deploy',
        name,
        '--port=http',
        '--cpus=0.05',
        `--volume=${name}:/data`,
        ...flags,
        '--',
        'sh',
        '-c',
      ],
      `printf ${version} >>/data/index.html; exec busybox httpd -f -p $PORT -h /data`,
    );
  const get = (node: MusterNode, name: string) =>
    node.machine.expect(
      'curl',
      '-sk',
      '-m90',
      '--connect-to',
      '::127.0.0.1:',
      `https://${name}.local`,
    );
  const untilAsleep = (node: MusterNode) =>
    until('the idle service has no replica', async () => {
      const { replicas } = await (await node.client()).request('GET /node/replicas');
      return !replicas.some(({ service }) => service?.startsWith('idle'));
    });

  async function assertCurrent(controller: MusterNode): Promise<void> {
    await until('the services are ready', async () => {
      const { stdout } = await controller.muster(['services']);
      return ['updated', 'moved', 'added'].every((it) => new RegExp(`${it}.*1/1`).test(stdout));
    });
    for (const [name, starts] of Object.entries({ updated: 'v1v2', moved: 'v1v1', added: 'v1' }))
      assert.equal(await get(one, name), starts, name);
    assert.match(await controller.expect('services'), /removed.*stopped/);
    assert.match(await controller.expect('volumes'), /^added .* two [^]*^moved .* two /m);
    await until(
      'there is no orphan',
      async () => (await controller.json<unknown[]>('tasks', 'orphans')).length === 0,
    );
  }

  useTestBed(async (testBed) => {
    bed = testBed;
    [old, one, two] = await bed.cluster(['old', 'one', 'two']);
    followers = await addFollowers(bed, old, count);
    await old.expect('nodes', 'gateway', 'one', 'on');
    await deploy('updated', 'v1', '--on=two');
    await deploy('removed', 'v1', '--on=two');
    await old.expect('run', '--on=one', '--volume=moved:/data', '--', 'true');
    await deploy('moved', 'v1');
    key = await old.expect('recovery-key', 'show');
    await old.expect('admin', 'backup', join(bed.directory, 'backup'));
    await old.expect('auto-backup', 'run');
    const { newest } = await (await old.client()).request('GET /controller-backups');
    if (newest?.location === 'two') assert.fail('the first worker should keep the backups');
    archive = join(one.home, 'backups', newest?.name ?? '');
    await deploy('idle', 'v1', '--on=two', '--idle=10s');
    await deploy('updated', 'v2', '--on=two');
    await old.expect('services', 'remove', 'removed', '--yes');
    await old.expect('volumes', 'move', 'moved', 'two', '--stop');
    await deploy('added', 'v1', '--on=two');
    await untilAsleep(two);
  });

  test('a restored controller adopts them without a restart', async () => {
    await stopControllers(old, followers);
    await rename(old.home, `${old.home}.lost`);
    await old.expect('admin', 'restore', join(bed.directory, 'backup'));
    await old.up();
    await assertCurrent(old);
    await untilOnline(old, 3);
  });

  test('without a controller, a sleeping service wakes, or fails if its node is down', async () => {
    await deploy('idle-lost', 'v1', '--on=old', '--idle=10s');
    await untilAsleep(old);
    await old.powerOff();
    assert.equal(await get(one, 'idle'), 'v1v1');
    assert.equal(await get(two, 'idle'), 'v1v1');
    assert.match(await get(one, 'idle-lost'), /is not ready/);
  });

  test('a promoted worker adopts them, and takes over the woken service', async () => {
    const promoted = await one.muster(['promote', '--yes', '--from', archive], { stdin: key });
    assert.equal(promoted.exitCode, 0, promoted.stderr);
    await assertCurrent(one);
    assert.equal(await get(one, 'idle'), 'v1v1v1');
    const saved = await readdir(join(two.home, 'replicas'));
    assert.equal(saved.filter((name) => name !== 'key').length, 4);
  });

  test('a move to a machine that dies fails with its name', async () => {
    const fill = 'head -c 20M /dev/urandom >/data/payload';
    await one.expect('run', '--on=one', '--volume=big:/data', '--', 'sh', '-c', fill);
    await one.machine.expect(
      'sh',
      '-c',
      'tc qdisc add dev eth0 root tbf rate 2mbit burst 32k latency 50ms',
    );
    const move = one.muster(['volumes', 'move', 'big', 'two', '--stop']);
    let early: string | undefined;
    void move.then(({ stderr }) => (early = stderr), String);
    await until('the transfer has started', async () => {
      const files = await readdir(join(two.home, 'attempts', 'volumes'), { recursive: true });
      return early !== undefined || files.some((path) => path.includes('payload'));
    });
    await bed.lan.cut(two.machine);
    assert.match((await move).stderr, /two did not finish the operation/);
    assert.match(await one.expect('volumes'), /^big .* one /m);
  });
});

describeForControllers(
  'without automatic backups, and with records that are too large to copy',
  (count) => {
    let followers: readonly MusterNode[];
    const env = { MUSTER_BACKUPS_ENABLED: 'off' };
    let main: MusterNode;
    let worker: MusterNode;
    useTestBed(async (bed) => {
      [main, worker] = await bed.cluster(['main', 'worker'], { env });
      followers = await addFollowers(bed, main, count, { env });
    });

    const deploy = (name: string, version: string, ...padding: readonly string[]) =>
      main.expect(
        ...[
          'deploy',
          name,
          '--on=worker',
          '--cpus=0.05',
          `--volume=${name}:/data`,
          '--',
          'sh',
          '-c',
        ],
        ...[`printf ${version} >>/data/starts; exec sleep 999`, ...padding],
      );

    test('a restore does not start an old version on newer data', async () => {
      await deploy('db', 'v1');
      await deploy(
        'large',
        'v1',
        ...[1, 2, 3, 4].map(() => randomBytes(85_000).toString('base64')),
      );
      await main.expect('admin', 'backup', `${main.home}.backup`);
      await deploy('db', 'v2');
      const deployedMs = Date.now();
      await deploy('later', 'v1');
      await until('the worker has the state', async () => {
        const directory = join(worker.home, 'services');
        const name = (await readdir(directory)).find((it) => it.startsWith('state-'));
        return name !== undefined && (await stat(join(directory, name))).mtimeMs > deployedMs;
      });
      await stopControllers(main, followers);
      await worker.stop();
      await rename(main.home, `${main.home}.lost`);
      await main.expect('admin', 'restore', `${main.home}.backup`);
      await main.up({ env });
      await worker.up({ env });
      await untilOnline(main, 2);
      await until('the unchanged service runs', async () =>
        /large.*1\/1/.test(await main.expect('services')),
      );
      const starts = join(worker.home, 'attempts/volumes/db/files/starts');
      assert.match(await worker.machine.expect('cat', starts), /^v1(v2)+$/);
      assert.match(
        await main.expect('services', 'show', 'db'),
        /stopped[^]*changed after the restored backup/,
      );
    });
  },
);

describeForControllers('a worker that returns after a restore and a CA rotation', (count) => {
  let followers: readonly MusterNode[];
  let bed: TestBed;
  let main: MusterNode;
  let worker: MusterNode;
  useTestBed(async (testBed) => {
    bed = testBed;
    [main, worker] = await bed.cluster(['main', 'worker']);
    followers = await addFollowers(bed, main, count);
  });

  const deploy = (name: string, version: string, ...flags: readonly string[]) =>
    main.expect(
      ...['deploy', name, '--on=worker', '--cpus=0.05', `--volume=${name}:/data`, ...flags],
      ...['--', 'sh', '-c', `printf ${version} >>/data/starts; exec sleep 999`],
    );
  const starts = (name: string) =>
    worker.machine.expect('cat', join(worker.home, 'attempts/volumes', name, 'files/starts'));

  test('no old version starts, even if the files of an unfinished update are lost', async () => {
    const file = join(bed.directory, 'migration');
    await writeFile(file, 'new');
    for (const name of ['db', 'app']) await deploy(name, 'v1');
    await main.expect('admin', 'backup', `${main.home}.backup`);
    await deploy('app', 'v2', '--detach', '--health=cmd:false', `--input=${file}`);
    await until('the update has started', async () => (await starts('app')) === 'v1v2');
    await deploy('db', 'v2');
    await deploy('later', 'v1');
    await stopControllers(main, followers);
    await worker.powerOff();
    await rename(main.home, `${main.home}.lost`);
    await main.expect('admin', 'restore', `${main.home}.backup`);
    await main.up();
    await main.expect('ca', 'regen', '--yes');
    await bed.powerOn(worker);
    await worker.machine.expect(
      'find',
      worker.home,
      '-type',
      'f',
      '-size',
      '3c',
      '-name',
      `*${hash('sha256', 'new').slice(8)}*`,
      '-delete',
    );
    await worker.up();
    await until('the database has started', async () => (await starts('db')) !== 'v1v2');
    assert.match(await starts('db'), /^v1(v2)+$/);
    const { failure } = await until('the update has failed repeatedly', async () => {
      const app = await (await main.client()).request('GET /services/:id', { id: 'app' });
      return (app.failure !== null || app.tasks?.some(({ restarts }) => restarts > 3)) && app;
    });
    assert.deepEqual([failure, await starts('app')], [null, 'v1v2']);
  });
});
