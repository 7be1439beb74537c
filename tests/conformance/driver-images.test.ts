/** Tests running container images in bubblewrap, as on a node that has no OCI runtime. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { createReadStream, readFileSync } from 'node:fs';
import { mkdtemp, readdir, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { after, describe, type TestContext, test } from 'node:test';
import { ExecDriver } from '../../src/execution/exec-driver/exec-driver.ts';
import { ImageStore } from '../../src/execution/images/image-store.ts';
import { imageCacheFor } from '../../src/execution/images/testing/image-cache.ts';
import type { Driver, ImageRequest, NodeImages } from '../../src/execution/ports.ts';
import { MusterError } from '../../src/lib/errors.ts';
import { createSystemClock } from '../../src/lib/system/clock.ts';
import { makeImage, needsBusybox, type TestImage } from '../support/images.ts';
import { startRegistry } from '../support/test-registry.ts';
import { until } from '../support/until.ts';
import { assertKeepsWorkdirFiles } from './container-settings.ts';
import {
  type DriverWorld,
  endSharedWorlds,
  makeWorld,
  needsLevel,
  sharedWorld,
} from './driver-world.ts';

const silent = () => undefined;
const log = { debug: silent, info: silent, warn: console.warn, error: console.error };
const subject = {
  name: 'exec',
  create: (attemptsDirectory: string) =>
    new ExecDriver({ attemptsDirectory, clock: createSystemClock(), log, usesOciRuntime: false }),
  runnerPid: () => Promise.reject(new Error('not needed')),
  daemonCommand: ['false'] as const,
};

function sourceOf(path: string): Source {
  const sha256 = createHash('sha256').update(readFileSync(path)).digest('hex');
  return { name: './image.tar', archive: { sha256, fetch: async () => createReadStream(path) } };
}

type Source = Omit<ImageRequest, 'isolationLevel'>;

const caches = new WeakMap<Driver, NodeImages>();

function imagesOf({ driver, root }: DriverWorld): NodeImages {
  const images = caches.get(driver) ?? imageCacheFor(driver, join(root, 'image-cache'));
  caches.set(driver, images);
  return images;
}

/** Returns the images of another node. */
function imagesIn(directory: string): NodeImages {
  const store = new ImageStore(join(directory, 'images'), createSystemClock());
  return imageCacheFor(store, join(directory, 'image-cache'));
}

function bring(
  world: DriverWorld,
  source: Source,
  onProgress: (progress: string) => void = () => {},
) {
  return imagesOf(world).pull({ ...source, isolationLevel: 'sandbox' }, onProgress);
}

/** Starts a driver. A test that inspects the image store or its downloads must pass `makeWorld`. */
async function start(t: TestContext, createWorld = sharedWorld): Promise<DriverWorld | undefined> {
  if (!needsBusybox(t)) return undefined;
  const world = await createWorld(t, subject);
  return needsLevel(t, world, 'sandbox') ? world : undefined;
}

async function ready(t: TestContext, world: DriverWorld, image: TestImage = {}) {
  const id = await bring(world, sourceOf(await makeImage(t, image)));
  return { image: id, isolationLevel: 'sandbox' as const, env: {} };
}

describe('an image in a sandbox', () => {
  after(endSharedWorlds);

  test("is the command's whole file system, apart from the work directory", async (t) => {
    const world = await start(t);
    if (!world) return;
    const launch = await ready(t, world, { files: { 'app/note': 'from the image' } });
    const { exit, stdout } = await world.run(
      [
        'sh',
        '-c',
        'cat /app/note; echo; ls /; pwd; id -u; echo kept >out; touch /tmp/a /run/b; touch /app/x; exit 7',
      ],
      launch,
    );
    assert.equal(exit.exitCode, 7);
    // If busybox is dynamically linked, the image also contains library directories.
    const seen = stdout.replace(/^lib.*\n/gm, '').split('\n');
    const directories = ['app', 'bin', 'dev', 'etc', 'proc', 'run', 'sys', 'tmp', 'var', 'work'];
    assert.deepEqual(seen, ['from the image', ...directories, '/work', '1000', '']);
  });

  test('can be entered by shells and health checks without containing any tools for it', async (t) => {
    const world = await start(t);
    if (!world) return;
    const launch = await ready(t, world, {
      config: { WorkingDir: '/app' },
      files: { 'app/x': '' },
    });
    const attempt = await world.launch(['sh', '-c', 'echo own >/run/own; exec sleep 600'], launch);
    await attempt.started;
    const check = (command: string) =>
      world.driver.check(attempt.key, ['sh', '-c', command], 60_000);
    assert.equal(await check('until [ -e /run/own ]; do sleep 0.05; done'), null);
    assert.match((await check('cat /run/own; pwd; exit 3')) ?? '', /status 3: \/app$/);
    assert.match((await check('grep Seccomp: /proc/self/status; exit 1')) ?? '', /2$/);
    await world.driver.signal(attempt.key, 'SIGKILL');
    await attempt.exited;
  });

  test('sets the command, user, working directory and environment variables', async (t) => {
    const world = await start(t);
    if (!world) return;
    const config = {
      Env: ['PATH=/bin', 'A=of the image', 'B=of the image'],
      Entrypoint: ['sh', '-c', 'echo "$A, $B, $1, $(id -u):$(id -g), $USER, $PWD"', 'sh'],
      Cmd: ['nothing'],
      User: 'web',
      WorkingDir: '/srv/app',
    };
    const launch = { ...(await ready(t, world, { config })), env: { B: 'of the task' } };
    const [byDefault, withArgument] = await Promise.all([
      world.run([], launch),
      world.run(['asked for'], launch),
    ]);
    const rest = '33:34, web, /srv/app\n';
    assert.equal(byDefault.stdout, `of the image, of the task, nothing, ${rest}`);
    assert.equal(withArgument.stdout, `of the image, of the task, asked for, ${rest}`);
  });

  test('has private writable state directories and is stopped with its StopSignal', async (t) => {
    const world = await start(t);
    if (!world) return;
    // Every Debian image has this many files under /var, far more than a program writes to.
    const many = Array.from(
      { length: 3000 },
      (_, launch) => [`var/lib/dpkg/${launch}`, ''] as const,
    );
    const files = {
      ...Object.fromEntries(many),
      'var/log/own': 'of the image\n',
      'data/large/x': 'x'.repeat(2 << 20),
    };
    const config = { Volumes: { '/data': {}, '/etc': {} }, StopSignal: 'SIGQUIT' };
    const launch = await ready(t, world, { files, config });
    const write =
      'whoami; echo more >>/var/log/own; echo b >/data/large/b; ls /data/large; ! rm /data/large/x; ! touch /etc/ld.so.preload';
    const wait = 'trap "echo quit; exit 3" QUIT; echo up; while :; do sleep 0.1; done';
    const attempt = await world.launch(['sh', '-c', `${write}; ${wait}`], launch);
    await until('the command has started', async () => (await attempt.stdout()).endsWith('up\n'));
    await world.driver.signal(attempt.key, 'SIGTERM');
    assert.equal((await attempt.exited).exitCode, 3);
    assert.equal(await attempt.stdout(), 'muster\nb\nx\nup\nquit\n');
    const { stdout } = await world.run(['sh', '-c', 'cat /var/log/own; ls /data/large'], launch);
    assert.equal(stdout, 'of the image\nx\n');
  });

  test('cannot inject sandbox options through its configuration', async (t) => {
    const world = await start(t);
    if (!world) return;
    // Injected bwrap(1) arguments that would mount the host's root at /tmp.
    const more = '\0--bind\0/\0/tmp';
    const passwd = `me${more}:x:1000:0::/:/bin/sh\n`;
    for (const image of [
      { config: { Env: ['PATH=/bin', `A=${more}`] } },
      { config: { WorkingDir: `/${more}` } },
      { files: { 'etc/passwd': passwd } },
    ]) {
      const run = async () => world.run(['ls', '/tmp'], await ready(t, world, image));
      await assert.rejects(run, { code: 'INVALID_ARGUMENT' });
    }
  });

  test('mounts volumes at new and existing directories, and rejects unusable mount points', async (t) => {
    const world = await start(t);
    if (!world) return;
    const launch = await ready(t, world);
    const write = ['sh', '-c', 'echo kept >/srv/data/a; cat /srv/data/a'];
    const { stdout } = await world.run(write, { ...launch, volumes: { '/srv/data': 'data' } });
    assert.equal(stdout, 'kept\n');
    const known = {
      ...(await ready(t, world, { files: { 'usr/share/site/page': 'of the image\n' } })),
      volumes: { '/usr/share/site': 'site' },
    };
    const change = 'cat /usr/share/site/page; echo mine >/usr/share/site/page';
    const first = await world.run(['sh', '-c', change], known);
    const second = await world.run(['sh', '-c', change], known);
    assert.deepEqual([first.stdout, second.stdout], ['of the image\n', 'mine\n']);
    const missing = { ...launch, volumes: { '/usr/new': 'data' } };
    await assert.rejects(world.run(['true'], missing), { code: 'INVALID_ARGUMENT' });
    const file = { ...launch, volumes: { '/bin/sh/data': 'data' } };
    await assert.rejects(world.run(['true'], file), { code: 'INVALID_ARGUMENT' });
  });

  test('starts in a non-ASCII working directory', async (t) => {
    const world = await start(t);
    if (!world) return;
    // The first directory is in a layer. The second has to be created.
    for (const [WorkingDir, listing] of [
      ['/données', 'menü\n'],
      ['/作業/\u012e\u012e', ''],
    ]) {
      const launch = await ready(t, world, {
        config: { WorkingDir },
        files: { 'données/menü': '' },
      });
      const { stdout, stderr } = await world.run(
        ['sh', '-c', 'pwd -P; echo * | grep -v "*"'],
        launch,
      );
      assert.equal(stdout, `${WorkingDir}\n${listing}`, stderr);
    }
  });

  test('cannot become root through a UID that overflows 32 bits', async (t) => {
    const world = await start(t);
    if (!world) return;
    for (const uid of [2 ** 32, -(2 ** 32)]) {
      const files = { 'etc/passwd': `app:x:${uid}:1::/:/bin/sh\n` };
      const launch = await ready(t, world, { config: { User: 'app' }, files });
      const rejection = { code: 'INVALID_ARGUMENT', message: /invalid UID/ };
      await assert.rejects(world.run(['id', '-u'], launch), rejection);
    }
  });

  test('cannot redirect mounts with its symbolic links', async (t) => {
    const world = await start(t);
    if (!world) return;
    const builtIn = ['proc', 'dev', 'tmp', 'work', 'run', 'sys', 'var'];
    const links = { ...Object.fromEntries(builtIn.map((name) => [name, 'etc'])), data: 'proc' };
    const launch = await ready(t, world, { links, config: { Volumes: { '/data': {} } } });
    const script = `stat -c %F ${builtIn.join(' ')} | uniq; ls /etc/passwd /data/self/status`;
    const { stdout } = await world.run(['sh', '-c', `cd /; ${script}`], launch);
    assert.equal(stdout, 'directory\n/data/self/status\n/etc/passwd\n');
    for (const mountPoint of ['/data', '/data/self']) {
      const run = world.run(['true'], { ...launch, volumes: { [mountPoint]: 'linked' } });
      await assert.rejects(run, { code: 'INVALID_ARGUMENT', details: /link/ });
    }
  });

  test('keeps the files that a batch task wrote in its working directory', async (t) => {
    const world = await start(t);
    if (world) await assertKeepsWorkdirFiles(t, world, 'sandbox');
  });

  test('reports file system errors without host paths', async (t) => {
    const world = await start(t);
    if (!world) return;
    const tooLong = `/${'x'.repeat(300)}`;
    const launch = await ready(t, world);
    for (const fail of [
      () => ready(t, world, { config: { WorkingDir: tooLong } }),
      () => ready(t, world, { config: { WorkingDir: '/a\0b' } }),
      () => world.run(['true'], { ...launch, volumes: { [tooLong]: 'long' } }),
    ]) {
      await assert.rejects(fail, (error: unknown) => {
        assert.ok(error instanceof MusterError);
        assert.equal(error.code, 'INVALID_ARGUMENT');
        assert.ok(!`${error.message} ${error.details}`.includes(world.root), error.details);
        return true;
      });
    }
  });

  test('is unpacked once for concurrent requests and cannot be modified', async (t) => {
    const world = await start(t, makeWorld);
    if (!world) return;
    const source = sourceOf(await makeImage(t));
    const ids = await Promise.all([1, 2, 3].map(() => bring(world, source)));
    assert.equal(new Set(ids).size, 1);
    const again = await bring(world, {
      ...source,
      archive: {
        sha256: String(source.archive?.sha256),
        fetch: () => assert.fail('the cached image was fetched again'),
      },
    });
    const launch = { image: again, isolationLevel: 'sandbox' as const };
    const { exit } = await world.run(
      ['sh', '-c', 'echo evil >/etc/passwd; rm -r /bin; ls /bin'],
      launch,
    );
    assert.equal(exit.exitCode, 0);
    assert.deepEqual(await readdir(join(world.root, '.exec', 'images')), ids.slice(0, 1));
  });

  test('loads from Docker and OCI archives, with or without gzip', async (t) => {
    const world = await start(t, makeWorld);
    if (!world) return;
    for (const isOci of [false, true]) {
      const path = await makeImage(t, { isOci });
      execFileSync('gzip', ['-k', path]);
      for (const archive of [path, `${path}.gz`]) {
        const image = await bring(world, sourceOf(archive));
        const { stdout } = await world.run([], { image, isolationLevel: 'sandbox', env: {} });
        assert.equal(stdout, 'its own\n');
      }
    }
  });

  test('is pulled from a registry, and pulled again only if it has changed', async (t) => {
    const world = await start(t, makeWorld);
    if (!world) return;
    const registry = await startRegistry(t, await makeImage(t, { isOci: true }));
    const { name } = registry;
    const updates: string[] = [];
    const image = await bring(world, { name }, (progress) => updates.push(progress));
    const { stdout } = await world.run([], { image, isolationLevel: 'sandbox', env: {} });
    assert.equal(stdout, 'its own\n');
    assert.match(updates.at(-1) ?? '', /^fetching 127.*: 100 % of \d+ MiB$/);

    registry.requests.length = 0;
    assert.equal(await bring(world, { name }), image);
    assert.ok(registry.requests.every((line) => line.startsWith('HEAD') || line === 'GET /token'));
    assert.equal(await bring(world, { name: `${name}@${registry.digest}` }), image);
    // A cached image can still run while the registry is unavailable.
    registry.fault = 'busy';
    assert.equal(await bring(world, { name }), image);
    await assert.rejects(bring(world, { name: name.replace(':1', ':2') }), /is busy/);
    registry.fault = 'none';
    await assert.rejects(bring(world, { name: name.replace(':1', ':2') }), /image not found/);
  });

  test('is fetched from another node and verified by digest when its registry is unavailable', async (t) => {
    const world = await start(t, makeWorld);
    if (!world) return;
    const directory = await mkdtemp(join(tmpdir(), 'muster-images-'));
    t.after(() => rm(directory, { recursive: true, force: true }));
    const nas = imagesIn(join(directory, 'nas'));
    const other = imagesIn(join(directory, 'other'));
    const registry = await startRegistry(t, await makeImage(t, { isOci: true }));
    const name = `${registry.name}@${registry.digest}`;
    await nas.pull({ name, isolationLevel: 'sandbox' }, silent);
    registry.fault = 'busy';
    await assert.rejects(bring(world, { name, fetchFromPeerNode: async () => 'nobody has it' }), {
      details: /nobody has it$/,
    });
    const from = async (store: NodeImages, change = (it: Buffer) => it) => {
      const found = await store.find(name);
      assert.equal(found?.digest, registry.digest);
      const body = Buffer.concat(await (await store.pack(name)).toArray());
      return { ...found, node: 'nas', body: Readable.from([change(body)]) };
    };
    const replaced = (bytes: Buffer) => bytes.toString('latin1').replace('its own', 'not own');
    const corruptions = {
      'modified layer': (bytes: Buffer) =>
        bytes.fill(7, bytes.length - 60_000, bytes.length - 50_000),
      'modified command': (bytes: Buffer) => Buffer.from(replaced(bytes), 'latin1'),
      'truncated archive': (bytes: Buffer) => bytes.subarray(0, 40_000),
    };
    for (const [corruption, change] of Object.entries(corruptions)) {
      const pull = bring(world, { name, fetchFromPeerNode: () => from(nas, change) });
      const digestMismatch = { code: 'UNAVAILABLE', message: /the image from nas does not match/ };
      await assert.rejects(pull, digestMismatch, corruption);
    }
    const updates: string[] = [];
    const image = await bring(world, { name, fetchFromPeerNode: () => from(nas) }, (it) =>
      updates.push(it),
    );
    const { stdout } = await world.run([], { image, isolationLevel: 'sandbox', env: {} });
    assert.equal(stdout, 'its own\n');
    assert.match(updates[0] ?? '', /^fetching 127.*: \d+ % of .* from nas$/);
    // A node that fetched the image from a peer can serve it to other nodes.
    await other.pull(
      { name, isolationLevel: 'sandbox', fetchFromPeerNode: () => from(imagesOf(world)) },
      silent,
    );
    assert.equal(await other.find(name.replace(/\w{4}$/, '0000')), null);
  });

  test('is not available by its digest or name to a task that is limited to public images', async (t) => {
    const world = await start(t, makeWorld);
    if (!world) return;
    const registry = await startRegistry(t, await makeImage(t, { isOci: true }));
    const { name, digest } = registry;
    await bring(world, { name });
    registry.fault = 'busy';
    for (const other of [name, `${name}@${digest}`, `127.0.0.1:9/other@${digest}`])
      await assert.rejects(bring(world, { name: other, isPublicOnly: true }), other);
    registry.fault = 'none';
    const image = await bring(world, { name, isPublicOnly: true });
    const { stdout } = await world.run([], { image, isolationLevel: 'sandbox', env: {} });
    assert.equal(stdout, 'its own\n');
    registry.fault = 'busy';
    assert.equal(await bring(world, { name, isPublicOnly: true }), image);
  });

  test('is available only to the account whose login pulled it', async (t) => {
    const world = await start(t, makeWorld);
    if (!world) return;
    const registry = await startRegistry(t, await makeImage(t, { isOci: true }));
    registry.login = 'ann:secret';
    const name = `${registry.name}@${registry.digest}`;
    await bring(world, { name, account: 'ann', login: 'ann:secret\n' });
    for (const other of [{}, { isPublicOnly: true }, { login: 'bob:guess' }])
      await assert.rejects(bring(world, { name, account: 'bob', ...other }), { code: 'NOT_FOUND' });
    assert.equal(await imagesOf(world).find(name), null);
  });

  test('is not available under a name with the hash of its archive', async (t) => {
    const world = await start(t, makeWorld);
    if (!world) return;
    const source = sourceOf(await makeImage(t, {}));
    await bring(world, source);
    await assert.rejects(
      bring(world, { name: `127.0.0.1:9/app@sha256:${source.archive?.sha256}` }),
    );
  });

  test('has its name resolved by a peer only for the account that requested it', async (t) => {
    const world = await start(t, makeWorld);
    if (!world) return;
    const directory = await mkdtemp(join(tmpdir(), 'muster-images-'));
    t.after(() => rm(directory, { recursive: true, force: true }));
    const machine = imagesIn(directory);
    const registry = await startRegistry(t, await makeImage(t, { isOci: true }));
    await machine.pull({ name: registry.name, isolationLevel: 'sandbox' }, silent);
    const found = await machine.find(registry.name);
    assert.equal(found?.digest, registry.digest);
    const fetchFromPeerNode = async () => ({
      digest: registry.digest,
      sizeBytes: 1,
      node: 'laptop',
      body: await machine.pack(registry.name),
    });
    const noPeer = async () => 'nobody has it';
    const name = '127.0.0.1:9/shop/app:1';
    const image = await bring(world, { name, account: 'ann', fetchFromPeerNode });
    assert.equal(await bring(world, { name, account: 'ann', fetchFromPeerNode: noPeer }), image);
    await assert.rejects(bring(world, { name, account: 'bob', fetchFromPeerNode: noPeer }));
    // The name must not be served to other nodes: they would trust this node, which may be the
    // controller.
    assert.equal(await imagesOf(world).find(name), null);
  });

  test('can be pulled while another registry stalls a pull of the same image', async (t) => {
    const world = await start(t, makeWorld);
    if (!world) return;
    const archive = await makeImage(t, { isOci: true });
    const bad = await startRegistry(t, archive);
    const good = await startRegistry(t, archive);
    bad.fault = 'endless';
    const end = new AbortController();
    const stalledPull = bring(world, { name: bad.name, abort: end.signal });
    stalledPull.catch(() => {});
    await until('the endless download has started', () => bad.endless > 0);
    const image = await bring(world, { name: good.name });
    const { stdout } = await world.run([], { image, isolationLevel: 'sandbox', env: {} });
    assert.equal(stdout, 'its own\n');
    end.abort();
    await stalledPull.catch(() => {});
    assert.equal(await bring(world, { name: good.name }), image);
  });

  test('is rejected if the downloaded bytes do not match the digest', async (t) => {
    const world = await start(t, makeWorld);
    if (!world) return;
    const registry = await startRegistry(t, await makeImage(t, { isOci: true }));
    registry.fault = 'other bytes';
    await assert.rejects(bring(world, registry), (error: unknown) => {
      assert.match(
        error instanceof MusterError ? `${error.details}` : '',
        /does not match sha256:/,
      );
      return true;
    });
  });

  test('is rejected with the reason if it is unusable', async (t) => {
    const world = await start(t, makeWorld);
    if (!world) return;
    const path = await makeImage(t);
    const text = `${path}.txt`;
    await writeFile(text, 'this is no image');
    const truncated = `${path}.cut`;
    await writeFile(truncated, readFileSync(path).subarray(0, 100_000));
    const other = await makeImage(t, { architecture: 's390x' });
    const cases: readonly (readonly [string, RegExp])[] = [
      [text, /damaged|truncated/],
      [truncated, /truncated/],
      [other, /is for linux\/s390x/],
    ];
    for (const [archive, details] of cases) {
      await assert.rejects(bring(world, sourceOf(archive)), (error: unknown) => {
        assert.ok(error instanceof Error && 'details' in error);
        assert.match(error.message, /the image \.\/image\.tar cannot be used/);
        assert.match(String(error.details), details);
        return true;
      });
    }
    assert.deepEqual(await readdir(join(world.root, '.exec', 'images')), []);
    const noCommand = await ready(t, world, { config: { Cmd: null } });
    await assert.rejects(world.run([], noCommand), /no default command/);
  });
});
