/** End-to-end tests of volumes and caches. */
import assert from 'node:assert/strict';
import { mkdir, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import type { ServiceView } from '../../../src/apps/services/api.ts';
import type { VolumeView } from '../../../src/apps/volumes/api.ts';
import { makeImage } from '../../support/images.ts';
import { until } from '../../support/until.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { runtimeSkipReason } from '../support/runtimes.ts';
import { type TestBed, untilOnline, useTestBed } from '../support/test-bed.ts';

const volume = ['--volume', 'data:/var/lib/data'];

describe('volumes', () => {
  let bed: TestBed;
  let controller: MusterNode;
  let other: MusterNode;

  useTestBed(async (testBed) => {
    bed = testBed;
    [controller, other] = await bed.cluster(['controller', 'other']);
  });

  const run = async (script: string, ...flags: readonly string[]) => {
    const line = ['run', ...volume, ...flags, '--', 'sh', '-c', `cd /var/lib/data && ${script}`];
    const { exitCode, stdout, stderr } = await controller.muster(line);
    assert.equal(exitCode, 0, stderr);
    return stdout;
  };
  const list = () => controller.json<VolumeView[]>('volumes', 'list');

  test("a later task runs on the volume's node and can modify its files", async () => {
    const { uid } = await stat('/etc/hostname');
    await run('mkdir -m 700 a && echo 1 >a/b && ln -s /etc/hostname link', '--on', 'other');
    // A node uses different UIDs after each restart.
    await other.stop();
    await other.up();
    await untilOnline(controller, 2);
    assert.equal(await run('echo 2 >>a/b && cat a/b && echo $MUSTER_NODE'), '1\n2\nother\n');
    assert.equal((await stat('/etc/hostname')).uid, uid);
    const [data] = await list();
    assert.deepEqual([data?.name, data?.node, data?.used_by], ['data', 'other', []]);
  });

  test('volumes show prints one volume, and fails for an unknown name', async () => {
    assert.match(await controller.expect('volumes', 'show', 'data'), /^NODE +other$/m);
    assert.equal((await controller.muster(['volumes', 'show', 'missing'])).exitCode, 6);
  });

  test('a task does not start on a volume whose directory is gone, until it is created again', async () => {
    const command = ['run', '--volume', 'photos:/photos', '--on', 'other', '--', 'true'];
    await controller.expect(...command);
    const directory = join(other.home, 'attempts', 'volumes', 'photos');
    await rm(directory, { recursive: true });
    const { exitCode, stderr } = await controller.muster(command);
    assert.notEqual(exitCode, 0);
    assert.match(
      stderr,
      /the volume photos is missing on its node: mount its disk or restore its files/,
    );
    assert.ok(stderr.includes(join(directory, 'files')), stderr);
    await mkdir(join(directory, 'files'), { recursive: true });
    await controller.expect(...command);
    await controller.expect('volumes', 'remove', 'photos', '--yes');
  });

  test('a misspelt read-only volume and the import of a directory are refused', async () => {
    const misspelt = await controller.muster(['run', '--volume', 'dataa:/d:ro', '--', 'true']);
    assert.match(misspelt.stderr, /the volume dataa does not exist/);
    const directory = await controller.muster(['volumes', 'import', 'new', '/usr']);
    assert.match(directory.stderr, /tar -C \/usr -c \. \| muster volumes import new -/);
  });

  test('containers use a cache beside other tasks, and leave the modes of their files alone', {
    skip: runtimeSkipReason('runc'),
  }, async (t) => {
    const flags = ['--cache', 'mixed', '--on', 'other', '--cpus', '0.1'];
    const withImage = [...flags, '--image', await makeImage(t)];
    const inCache = (script: string) => ['sh', '-ec', `cd /work/.cache/mixed; ${script}`];
    const ids = [];
    for (const [name, kind] of Object.entries({ sandbox: flags, container: withImage })) {
      const id = await controller.submit(
        kind,
        ...inCache(`umask 77; echo ${name} >${name}; echo ready; sleep 600`),
      );
      ids.push(id);
      await until(`the ${name} has written`, async () =>
        (await controller.muster(['logs', id])).stdout.includes('ready'),
      );
      assert.equal(
        await controller.expect('run', ...withImage, '--', ...inCache(`cat ${name}`)),
        `${name}\n`,
      );
      assert.equal(
        await controller.expect('run', ...kind, '--', ...inCache(`stat -c %a ${name}`)),
        '600\n',
      );
    }
    for (const id of ids) {
      await controller.expect('tasks', 'cancel', id);
      await controller.untilTask(id, 'is cancelled', ({ state }) => state === 'cancelled');
    }
    await controller.expect('volumes', 'remove', 'user:root/mixed@other', '--yes');
  });

  test('a cache is listed, reused by later tasks and can be removed', async () => {
    const cached = (script: string) => {
      const flags = ['--cache', 'pip', '--on', 'other', '--cpus', '0.25', '--timeout', '1m'];
      return controller.expect('run', ...flags, '--', 'sh', '-c', `cd ~/.cache/pip && ${script}`);
    };
    await cached('echo 1 >wheel');
    assert.equal(await cached('ls'), 'wheel\n');
    // Each task waits for the others, so all four run at once.
    const count = `cat wheel && flock wheel sh -c 'n=$(cat count); sleep 0.2; echo $((n + 1)) >count' &&
      until grep -qx 4 count; do sleep 0.1; done`;
    const concurrent = await Promise.all([1, 2, 3, 4].map(() => cached(count)));
    assert.equal(
      concurrent.join(''),
      '1\n'.repeat(4),
      'concurrent tasks share the files and their locks',
    );
    const cache = (await list()).find(({ is_cache: isCache }) => isCache);
    assert.deepEqual([cache?.name, cache?.node], ['user:root/pip@other', 'other']);
    await controller.expect('volumes', 'remove', 'user:root/pip@other', '--yes');
    assert.equal((await list()).filter(({ is_cache: isCache }) => isCache).length, 0);
    assert.equal(await cached('ls'), '');
    await controller.expect('volumes', 'remove', 'user:root/pip@other', '--yes');
  });

  test('a service update stops the old replica first and keeps the volume', async () => {
    const deploy = (text: string) => {
      const script = `echo ${text} >>/var/lib/data/log; exec sleep 1000`;
      return controller.expect('deploy', 'db', ...volume, '--', 'sh', '-c', script);
    };
    await deploy('one');
    await deploy('two');
    // Each replica has its own volume, which survives updates.
    const split = await controller.muster(['services', 'scale', 'db', '2']);
    assert.match(split.stderr, /2 replicas would split the data of db/);
    await controller.expect('services', 'scale', 'db', '2', '--per-replica-volumes');
    await deploy('three');
    const second = ['run', '--volume', 'data.2:/data', '--', 'cat', '/data/log'];
    await controller.expect('services', 'scale', 'db', '1');
    assert.equal(await controller.expect(...second), 'two\nthree\n');
    await controller.expect('volumes', 'remove', 'data.2', '--yes');
    const stopped = await controller.expect('services', 'stop', 'db', '--format', 'json');
    assert.match(stopped, /"tasks": \[\]/, 'the command returns after the replica has exited');
    assert.equal(await run('cat log'), 'one\ntwo\nthree\n');
  });

  test("while a volume's node is offline, the service reports that and the volume is retained", async () => {
    await other.powerOff();
    const client = await controller.client();
    await client.request('POST /services/:id/start', { id: 'db' });
    const expectedReason =
      /^other has volume data but cannot run the task now: the node is not connected/;
    const hasExpectedReason = ({ reason }: ServiceView) => expectedReason.test(reason ?? '');
    const show = () => client.request('GET /services/:id', { id: 'db' });
    await until('the reason is reported', async () => hasExpectedReason(await show()));
    assert.equal((await list())[0]?.is_reachable, false);
  });

  test('removing an unused volume deletes its files', async () => {
    await bed.powerOn(other);
    await other.up();
    await untilOnline(controller, 2);
    const used = await controller.muster(['volumes', 'remove', 'data', '--yes']);
    assert.match(used.stderr, /the volume data is in use/);
    await controller.expect('services', 'remove', 'db', '--yes');
    await controller.expect('volumes', 'remove', 'data', '--yes');
    assert.deepEqual(await list(), []);
    assert.equal(await run('ls', '--on', 'other'), '');
  });
});
