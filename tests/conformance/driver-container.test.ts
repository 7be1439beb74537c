/** Tests the container driver against real Docker and Podman engines. */

import assert from 'node:assert/strict';
import { execFile, execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { createReadStream, existsSync, readdirSync, readFileSync } from 'node:fs';
import { chmod, mkdir, mkdtemp, rename, rm, symlink, writeFile } from 'node:fs/promises';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { after, before, describe, type TestContext, test } from 'node:test';
import { promisify } from 'node:util';
import { FileAttemptDirectories } from '../../src/core/task-files/attempt-directories.ts';
import { collectFiles } from '../../src/core/task-files/confined/collect-files.ts';
import { driverDirectoryName } from '../../src/execution/exec-driver/host/host.ts';
import { defaultProcessLimit } from '../../src/execution/exec-driver/host/process-limit.ts';
import { OutputPipes } from '../../src/execution/exec-driver/output/output-pipes.ts';
import { ImageStore } from '../../src/execution/images/image-store.ts';
import { imageCacheFor } from '../../src/execution/images/testing/image-cache.ts';
import { adminOf } from '../../src/execution/mounts/share-identity.ts';
import { LoopbackPorts } from '../../src/execution/network/loopback-ports.ts';
import { AttemptNetworks } from '../../src/execution/network/network-namespaces.ts';
import type { DriverCapabilities, DriverEvents, Launch } from '../../src/execution/ports.ts';
import { ContainerDriver } from '../../src/execution/runtimes/engine/container-driver.ts';
import { readRecord } from '../../src/execution/runtimes/engine/container-record.ts';
import { VolumeDirectories } from '../../src/execution/volumes/volumes.ts';
import type { Clock } from '../../src/lib/ports/clock.ts';
import { createSystemClock } from '../../src/lib/system/clock.ts';
import { createSystemRandom } from '../../src/lib/system/random.ts';
import { makeImage, needsBusybox, type TestImage } from '../support/images.ts';
import { createSmallDisk } from '../support/small-disk.ts';
import { engineSkipReason, startEngine, type TestEngine } from '../support/test-engine.ts';
import { startRegistry } from '../support/test-registry.ts';
import { timeoutMs, until } from '../support/until.ts';
import { assertKeepsWorkdirFiles, defineContainerTests } from './container-settings.ts';
import { assertStopIsNotEndOfFile } from './driver-basics.ts';
import { assertOutlastsFullDisk } from './driver-lost-output.ts';
import { checkSharedVolumes, checkWritableShare } from './driver-storage.ts';
import {
  DriverWorld,
  endSharedWorlds,
  makeWorld,
  pidsWith,
  sharedWorld,
  uniqueSeconds,
  untilNoneWith,
} from './driver-world.ts';
import { assertPipesWork } from './piped-commands.ts';
import { openScreen } from './screen.ts';

const silent = () => undefined;
const log = { debug: silent, info: silent, warn: console.warn, error: console.error };
const missing = engineSkipReason();
let engine: TestEngine;

/** The driver with an output copier, which it shares with the exec driver on a node. */
class DriverWithCopier extends ContainerDriver {
  readonly #outputs: OutputPipes;
  readonly #root: string;

  constructor(root: string, env: NodeJS.ProcessEnv, clock: Clock) {
    const outputs = new OutputPipes(
      { attemptsDirectory: root, uids: undefined },
      clock,
      log,
      silent,
    );
    super({
      networks: new AttemptNetworks(root),
      directory: join(root, 'containers'),
      volumes: new VolumeDirectories(root),
      copier: () => outputs,
      env,
      clock,
      log,
    });
    this.#outputs = outputs;
    this.#root = root;
  }

  override async start(events: DriverEvents): Promise<DriverCapabilities> {
    await mkdir(join(this.#root, driverDirectoryName), { recursive: true });
    await this.#outputs.start();
    return await super.start(events);
  }

  override async stop(): Promise<void> {
    await Promise.all([super.stop(), this.#outputs.stop()]);
  }
}

const subjectWith = (env: () => NodeJS.ProcessEnv, clock = createSystemClock()) => ({
  name: 'container',
  create: (root: string) => new DriverWithCopier(root, env(), clock),
  runnerPid: () => Promise.reject(new Error('not needed')),
  daemonCommand: ['false'] as const,
});
const subject = subjectWith(() => engine.env);

/**
 * One image for most tests, because loading an image costs the engine as much as running a
 * container.
 */
const defaultImage = { files: { 'srv/site/first': 'x', 'www/a': 'served' } };
const archives = new Map<string, Promise<string>>();
const cleaners: (() => Promise<void>)[] = [];

/** Returns the path of the image's archive. Tests that use the same image share one archive. */
async function archiveOf(image: TestImage): Promise<string> {
  const name = JSON.stringify(image);
  const made = archives.get(name) ?? makeImage({ after: (clean) => cleaners.push(clean) }, image);
  archives.set(name, made);
  return await made;
}

/** Starts a driver and loads an image. A test that stops its driver must pass `makeWorld`. */
async function start(
  t: TestContext,
  image: TestImage = defaultImage,
  createWorld = sharedWorld,
  driverSubject = subject,
) {
  if (!needsBusybox(t)) return undefined;
  const path = await archiveOf(image);
  const world = await createWorld(t, driverSubject);
  assert.deepEqual(world.capabilities?.isolationLevels, ['container']);
  const sha256 = createHash('sha256').update(readFileSync(path)).digest('hex');
  const archive = { sha256, fetch: async () => createReadStream(path) };
  const source = { name: './image.tar', isolationLevel: 'container' as const, archive };
  const id = await world.driver.pullImage(source, () => undefined);
  const base: Partial<Launch> = { image: id, isolationLevel: 'container', env: {} };
  return { world, at: base };
}

const docker = (...args: readonly string[]) =>
  engine.runInNamespace('docker', '-H', engine.env['DOCKER_HOST'] ?? '', ...args);

/** Replaces the driver with a new one on the same directory, as a daemon restart does. */
async function restart(t: TestContext, { driver, root }: DriverWorld): Promise<DriverWorld> {
  await driver.stop();
  const next = new DriverWorld(root, subject.create(root));
  t.after(() => next.end());
  await next.start();
  return next;
}

after(async () => {
  for (const clean of cleaners) await clean();
});

describe('a container image', { skip: missing ?? false }, () => {
  let smallDisk: ReturnType<typeof createSmallDisk>;
  before(async () => {
    // The engine's mount namespace receives no later mounts.
    smallDisk = createSmallDisk(32);
    engine = await startEngine();
  });
  after(async () => {
    await endSharedWorlds();
    await engine.stop();
    if (existsSync(smallDisk.directory)) smallDisk.remove();
  });

  defineContainerTests('container', async (t) => (await start(t))?.world);

  test('runs again in the same directory with its log and volume, unless the volume is missing', async (t) => {
    const { world, at: base } = (await start(t, defaultImage, makeWorld)) ?? {};
    if (!world) return;
    const directories = new FileAttemptDirectories({
      root: world.root,
      clock: createSystemClock(),
    });
    await directories.start();
    t.after(() => directories.stop());
    const key = { taskId: 'replica', attempt: 1 };
    const command = [
      'sh',
      '-c',
      'ls /work; touch /work/file; printf x >>/data/runs; cat /data/runs; echo',
    ];
    const launch = async (existingVolumes: readonly string[]) => {
      const directory = await directories.create({ ...key, spec: { command }, leaseMs: 1 });
      return await world.launchIn(key, directory, command, {
        ...base,
        volumes: { '/data': 'runs' },
        existingVolumes,
      });
    };
    await assert.rejects(launch(['runs']), /the volume runs is missing/);
    await (await launch([])).exited;
    const { stdout } = await launch(['runs']);
    await until('the second run has ended', () => world.exitsOf(key) === 2);
    assert.equal(await stdout(), 'x\nxx\n');
  });

  test('can have nested mounts, but not through a symbolic link', async (t) => {
    const { world, at: base } = (await start(t)) ?? {};
    if (!world) return;
    const volumes = { '/a/x': 'nested-inner', '/a': 'nested-outer', '/work/data': 'nested-work' };
    await world.run(['sh', '-c', 'touch /a/x/one /work/data/two; ln -s /etc /a/link'], {
      ...base,
      volumes,
    });
    const separate = { '/i': 'nested-inner', '/w': 'nested-work' };
    const { stdout } = await world.run(['find', '/i', '/w', '-type', 'f'], {
      ...base,
      volumes: separate,
    });
    assert.equal(stdout, '/i/one\n/w/two\n');
    const throughLink = world.run(['true'], {
      ...base,
      volumes: { ...volumes, '/a/link': 'nested-link' },
    });
    await assert.rejects(throughLink, { details: /"\/a\/link" is a file or a symbolic link/ });
  });

  test('shares the host network only on request', async (t) => {
    const { world, at: base } = (await start(t)) ?? {};
    if (!world) return;
    const ofHost = (await engine.runInNamespace('readlink', '/proc/self/ns/net')).trim();
    const namespaceIn = async (network: Launch['network']) =>
      (await world.run(['readlink', '/proc/self/ns/net'], { ...base, network })).stdout.trim();
    assert.equal(await namespaceIn('host'), ofHost);
    assert.notEqual(await namespaceIn('outbound'), ofHost);
  });

  test('is transferred to nodes with or without an engine, and verified by digest', async (t) => {
    const { world, at: base } = (await start(t)) ?? {};
    if (!world) return;
    const images = imageCacheFor(world.driver, join(world.root, 'image-cache'));
    await docker('tag', String(base?.image), 'own/app:1');
    const found = await images.find('own/app:1');
    assert.equal(found?.digest, base?.image);
    assert.equal(await images.find('own/app:2'), null);
    const body = Buffer.concat(await (await images.pack('own/app:1')).toArray());
    // Remove all images, so that this one must be fetched from another node.
    for (const id of (await docker('images', '-q', '--no-trunc')).trim().split('\n')) {
      await docker('rmi', '--force', id);
    }
    const sent = async () => ({
      ...found,
      digest: String(found?.digest),
      sizeBytes: 1,
      node: 'nas',
    });
    const fetchFromPeerNode = async () => ({ ...(await sent()), body: Readable.from([body]) });
    const source = { name: '127.0.0.1:9/own/app:1', fetchFromPeerNode };
    const image = await images.pull({ ...source, isolationLevel: 'container' }, () => undefined);
    assert.equal(image, base?.image);
    const { stdout } = await world.run([], { ...base, image });
    assert.equal(stdout, 'its own\n');
    // The driver remembers the image even when no other node has it.
    const alone = {
      name: source.name,
      isolationLevel: 'container' as const,
      fetchFromPeerNode: async () => 'nobody has it',
    };
    assert.equal(await images.pull(alone, () => undefined), image);
    const evil = Buffer.from(body).fill(7, 5000, 6000);
    const forged = async () => ({
      ...(await sent()),
      digest: `sha256:${'0'.repeat(64)}`,
      body: Readable.from([evil]),
    });
    const forgedPull = images.pull(
      { ...source, isolationLevel: 'container', fetchFromPeerNode: forged },
      () => undefined,
    );
    await assert.rejects(forgedPull, { code: 'UNAVAILABLE' });

    const attemptsDirectory = await mkdtemp(join(tmpdir(), 'muster-own-'));
    t.after(() => rm(attemptsDirectory, { recursive: true, force: true }));
    const unpacked = new ImageStore(join(attemptsDirectory, 'images'), createSystemClock());
    const store = imageCacheFor(unpacked, join(attemptsDirectory, 'image-cache'));
    await store.pull({ ...source, isolationLevel: 'sandbox' }, () => undefined);
    assert.equal((await store.find(`${source.name}@${base?.image}`))?.digest, base?.image);
    // Another node resolved this name for one account, so the store must not serve the image by
    // name.
    assert.equal(await store.find(source.name), null);
  });

  test('runs a terminal command that receives signals and ends the attempt', async (t) => {
    const { world, at: base } = (await start(t, { config: { Cmd: ['sh'] } })) ?? {};
    if (!world) return;
    const attempt = await world.launch([], { ...base, terminal: true, stdin: true });
    await attempt.started;
    const command = await world.driver.enter(attempt.key, []);
    assert.equal(command.isMainCommand, true);
    const stdin = await world.driver.stdin(attempt.key);
    const screen = await openScreen(t, command);
    stdin.write('\n');
    screen.type('trap "echo sa""ved; exit 7" TERM; echo re""ady; while :; do sleep 0.1; done\r');
    await screen.waitFor(/ready/);
    await world.driver.signal(attempt.key, 'SIGTERM');
    await screen.waitFor(/saved/);
    stdin.end(`${(await screen.ended).exitCode}\n`);
    assert.equal((await attempt.exited).exitCode, 7);
  });

  test('a command with pipes sends and receives bytes unchanged', async (t) => {
    const { world, at: base } = (await start(t)) ?? {};
    if (!world) return;
    const attempt = await world.launch(['sleep', '600'], base);
    await attempt.started;
    await assertPipesWork(world.driver, attempt.key);
    await world.driver.signal(attempt.key, 'SIGKILL');
    await attempt.exited;
  });

  test('reports its output and exit status like any other attempt', async (t) => {
    const { world, at: base } = (await start(t)) ?? {};
    if (!world) return;
    const script = `echo "$A"; pwd; echo err >&2; echo made >out
      mknod /work/.muster-progress c 1 3 2>&1 | grep -o 'not permitted'; exit 7`;
    const ended = await world.run(['sh', '-c', script], { ...base, env: { A: ' a "b" $c #' } });
    assert.deepEqual(
      [ended.exit.exitCode, ended.stdout, ended.stderr, ended.exit.isolationLevel],
      [7, ' a "b" $c #\n/work\nnot permitted\n', 'err\n', 'container'],
    );
    // mknod must fail, or the daemon would open a device when it reads the progress file.
    assert.deepEqual(readdirSync(join(ended.directory, 'work')), ['out']);
    assert.equal(readFileSync(join(ended.directory, 'work', 'out'), 'utf8'), 'made\n');
    const nothing = await world.run(['no-such-program'], base);
    assert.equal(nothing.exit.exitCode, 127);
    assert.match(nothing.exit.reason ?? '', /could not be started: .*no-such-program/);
    // The second name must not reach the environment of the engine's client.
    const env = { A: "two\r\n'lines'\n", DOCKER_HOST: 'a\nb', LONG: 'x'.repeat(70_000) };
    const lines = await world.run(['sh', '-c', 'printf %s "$A$DOCKER_HOST$LONG"'], {
      ...base,
      env,
    });
    assert.equal(lines.stdout, Object.values(env).join(''));
  });

  test('supports exec health checks and reaches services by name', async (t) => {
    const { world, at: base } = (await start(t)) ?? {};
    if (!world) return;
    const script = 'until nc db 5432 </dev/null; do sleep 0.1; done; sleep 600';
    const links = { db: 5432 };
    const attempt = await world.launch(['sh', '-c', script], {
      ...base,
      links,
      network: 'outbound',
    });
    const probe = (command: string) =>
      world.driver.check(attempt.key, ['sh', '-c', command], timeoutMs);
    await attempt.started;
    assert.equal(await probe('true'), null);
    assert.match((await probe('echo no luck; exit 3')) ?? '', /status 3: no luck/);
    assert.match(
      (await probe('head -c 20000000 /dev/zero; echo; echo end >&2; exit 1')) ?? '',
      /status 1/,
    );
    assert.match((await probe('exec >&- 2>&-; sleep 3; exit 4')) ?? '', /status 4$/);
    assert.match(
      (await world.driver.check(attempt.key, ['absent'], timeoutMs)) ?? '',
      /status 12[67]: .*absent/,
    );
    assert.equal(
      await world.driver.check(attempt.key, ['sleep', '600'], 1500),
      'the command timed out after 1.5 s',
    );
    const seconds = uniqueSeconds();
    const slow = world.driver.check(attempt.key, ['sleep', seconds], timeoutMs);
    const [pid = 0, ...clients] = await until('the check runs', async () => {
      const pids = await pidsWith(`sleep\0${seconds}`);
      return pids.length > 0 && pids;
    });
    assert.deepEqual(
      [readFileSync(`/proc/${pid}/comm`, 'utf8'), clients],
      ['sleep\n', []],
      'no client is started',
    );
    process.kill(pid, 'SIGKILL');
    assert.match((await slow) ?? '', /status 137/);
    // Listen inside the attempt's network, as the gateway does.
    const networks = new AttemptNetworks(world.root);
    const server = createServer((socket) => socket.end('found\n'));
    t.after(() => server.close());
    await until('the attempt registers its links', () => networks.linkedNetworks().length > 0);
    for (const { id } of networks.linkedNetworks())
      server.listen({ fd: networks.listen(id, 'db') });
    await until(
      'the attempt reaches the service',
      async () => (await attempt.stdout()) === 'found\n',
    );
    await world.driver.signal(attempt.key, 'SIGKILL');
    await attempt.exited;
  });

  test("cannot take over a local image's tag through its archive", async (t) => {
    const { at: base } = (await start(t)) ?? {};
    if (!base?.image) return;
    assert.doesNotMatch(await docker('image', 'ls'), /^test /m);
    await docker('tag', base.image, 'test:1');
    await start(t, { files: { own: 'y' } });
    const named = () => docker('image', 'inspect', '--format', '{{.Id}}', 'test:1');
    assert.equal((await named()).trim(), base.image);
    // An engine tags each image as it loads it, before it finds that a later entry is invalid.
    const another = { Config: 'none.json', RepoTags: [], Layers: [] };
    for (const others of [[another], [{ ...another, RepoTags: ['no name'] }]]) {
      const started = start(t, { files: { own: 'z' }, others });
      await assert.rejects(started, { code: 'INVALID_ARGUMENT' });
      assert.equal((await named()).trim(), base.image);
    }
    await docker('rmi', '--no-prune', 'test:1');
  });

  test('reports an architecture mismatch when it fails', async (t) => {
    const { world, at: base } = (await start(t, { architecture: 's390x' })) ?? {};
    if (!world) return;
    const { exit } = await world.run(['sh', '-c', 'exit 3'], base);
    assert.equal(exit.reason, `image is for s390x, but this node is ${process.arch}`);
    assert.equal((await world.run(['true'], base)).exit.reason, undefined);
  });

  test('is subject to limits and receives signals', async (t) => {
    const { world, at: base } = (await start(t)) ?? {};
    if (!world) return;
    const eater = { ...base, memoryBytes: 32 << 20 };
    const { exit } = await world.run(['sh', '-c', 'exec tail /dev/zero'], eater);
    assert.match(exit.reason ?? '', /^OOM killed: .* 32 MiB/);
    const chatty = await world.run(['yes'], { ...base, outputBytes: 1000 });
    assert.match(chatty.exit.reason ?? '', /^output limit of 1000 bytes/);
    assert.equal(chatty.stdout.length, 1000);
    const script = `cat /sys/fs/cgroup/pids/pids.max /sys/fs/cgroup/pids.max 2>/dev/null
      trap "echo bye; exit 4" TERM; echo up; while :; do sleep 0.1; done`;
    const graceful = await world.launch(['sh', '-c', script], base);
    await until('the command has started', async () => (await graceful.stdout()).endsWith('up\n'));
    // A new daemon repeats the last request, which the engine rejects.
    for (const isPaused of [true, true, false, false])
      await world.driver.setPaused(graceful.key, isPaused);
    await world.driver.signal(graceful.key, 'SIGTERM');
    assert.equal((await graceful.exited).exitCode, 4);
    // The default process limit applies when the task sets none.
    assert.equal(await graceful.stdout(), `${defaultProcessLimit()}\nup\nbye\n`);
  });

  test('receives secrets without the engine storing them', async (t) => {
    const { world, at: base } = (await start(t, { config: { Entrypoint: ['env'] } })) ?? {};
    if (!world) return;
    const secrets = { TOKEN: "it's\nmine", '/run/secrets/key': 'top secret' };
    const script = 'echo "$TOKEN"; cat /run/secrets/key; until [ -e go ]; do sleep 0.1; done';
    const attempt = await world.launch(['sh', '-c', script], { ...base, secrets });
    await attempt.started;
    const { taskId } = attempt.key;
    const names = await docker('ps', '--format', '{{.Names}}', '--filter', `name=${taskId}`);
    assert.doesNotMatch(await docker('inspect', names.trim()), /mine|top secret/);
    await writeFile(join(attempt.directory, 'work', 'go'), '');
    assert.equal((await attempt.exited).exitCode, 0);
    assert.equal(await attempt.stdout(), "it's\nmine\ntop secret");
  });

  test("keeps its volume, which is initialised with the image's files and owners", async (t) => {
    const { world, at: base } = (await start(t)) ?? {};
    if (!world) return;
    const volumes = { ...base, volumes: { '/srv/site': 'data' } };
    const write = 'ls /srv/site; chown 33:34 /srv/site; echo kept >/srv/site/second';
    assert.equal((await world.run(['sh', '-c', write], volumes)).stdout, 'first\n');
    const read = 'stat -c %u:%g /srv/site; cat /srv/site/second';
    const { stdout, exit } = await world.run(['sh', '-c', read], volumes);
    assert.deepEqual([stdout, exit.reason], ['33:34\nkept\n', undefined]);
  });

  test("cannot reach the host through a symlink at a volume's mount point", async (t) => {
    const outside = await mkdtemp(join(tmpdir(), 'muster-outside-'));
    t.after(() => rm(outside, { recursive: true }));
    const { world, at: base } = (await start(t, { links: { data: outside } })) ?? {};
    if (!world) return;
    const script = 'echo mine >/data/made; ls /data/';
    const write = () =>
      world.run(['sh', '-c', script], { ...base, volumes: { '/data': 'linked' } });
    assert.equal((await write()).stdout, 'made\n');
    assert.equal((await write()).stdout, 'made\n');
    assert.deepEqual(readdirSync(outside), []);
  });

  test('can read only world-readable files in a shared directory, and cannot write there', async (t) => {
    const shared = await mkdtemp(join(tmpdir(), 'muster-shared-'));
    t.after(() => rm(shared, { recursive: true }));
    await chmod(shared, 0o777);
    await writeFile(join(shared, 'open'), 'open\n', { mode: 0o644 });
    await writeFile(join(shared, 'private'), 'private\n', { mode: 0o600 });
    const { world, at: base } = (await start(t, { config: { User: 'root' } })) ?? {};
    if (!world) return;
    const script =
      'cd /m*; cat open private; echo no >made; cd; echo x >out; echo y >/data/z; cat /data/z';
    for (const mountPoint of ['/models', '/m\nodels']) {
      const launch = { ...base, mounts: { [mountPoint]: shared }, volumes: { '/data': 'shared' } };
      const { stdout, stderr, directory } = await world.run(['sh', '-c', script], launch);
      assert.equal(stdout, 'open\ny\n', stderr);
      assert.deepEqual(readdirSync(shared).toSorted(), ['open', 'private']);
      assert.ok(existsSync(join(directory, 'work', 'out')));
    }
  });

  // The test engine has its own mount namespace. The Podman test covers staged mounts.
  test('shares a volume, and mounts subpaths, seeds and files', async (t) => {
    const { world, at } = (await start(t)) ?? {};
    if (!world || !at) return;
    await world.run(['true'], {
      ...at,
      volumes: { '/a': 'probe' },
      mountOptions: { '/a': { subpath: 'a' } },
    });
    await checkSharedVolumes(world, at, false);
  });

  test('a container writes to a share, and cannot leave setuid files', async (t) => {
    const { world, at } = (await start(t)) ?? {};
    if (!world) return;
    const share = await mkdtemp(join(tmpdir(), 'muster-share-'));
    t.after(() => rm(share, { recursive: true, force: true }));
    const run = (script: string, source = share) => {
      const mountOptions = { '/s': { writable: true, share, identity: adminOf(share) } };
      return world.run(['sh', '-c', script], { ...at, mounts: { '/s': source }, mountOptions });
    };
    const { stderr } = await run('cd /s; cp /bin/sh sh; chmod 4755 sh; mkdir -p a/b; chown 999 a');
    assert.match(stderr, /^chmod: sh: Operation not permitted\n$/);
    assert.deepEqual(readdirSync(share).toSorted(), ['a', 'sh']);
    await assert.rejects(run('true', join(share, 'a', 'b')), /cannot safely mount/);
  });

  test('keeps its cache across users, and its outputs can be collected', async (t) => {
    const caches = { '/work/.cache/pip': 'ada.pip' };
    const runAs = async (User: string, script: string) => {
      const { world, at: base } = (await start(t, { config: { User } })) ?? {};
      const launch = { ...base, caches, workdir: '/work/.cache/pip' };
      const ended = await world?.run(['sh', '-c', `echo made >/work/out; ${script}`], launch);
      if (!ended) return undefined;
      const [out] = await collectFiles({ root: join(ended.directory, 'work'), aliases: [] }, [
        'out',
      ]);
      assert.deepEqual([out?.path, out?.problem], ['out', undefined]);
      return [ended.stdout, ended.stderr];
    };
    if (!needsBusybox(t)) return;
    const wheel = 'pwd; echo wheel >kept';
    assert.deepEqual(await runAs('root', wheel), ['/work/.cache/pip\n', '']);
    assert.deepEqual(await runAs('web', 'cat kept; echo more >>kept; echo x >own'), [
      'wheel\n',
      '',
    ]);
    assert.deepEqual(await runAs('root', 'cat kept own; echo y >>own'), ['wheel\nmore\nx\n', '']);
    const { root } = await sharedWorld(t, subject);
    await new VolumeDirectories(root).removeCache('ada.pip');
    assert.deepEqual(await runAs('web', 'ls'), ['', '']);
  });

  test('gets an exact fractional CPU quota and reports its usage', async (t) => {
    const { world, at: base } = (await start(t)) ?? {};
    if (!world) return;
    const script = `cd /sys/fs/cgroup; cat cpu/cpu.cfs_quota_us cpu.max 2>/dev/null
      until [ -e /work/go ]; do :; done`;
    const attempt = await world.launch(['sh', '-c', script], { ...base, cpus: 0.5 });
    const { key, directory } = attempt;
    const hasWorked = async () => ((await world.driver.usage(key)).cpu_ms ?? 0) > 100;
    await until('the attempt has used 100 ms of CPU time', hasWorked);
    await writeFile(join(directory, 'work', 'go'), '');
    const exit = await attempt.exited;
    assert.match(await attempt.stdout(), /^50000\b/);
    assert.ok((exit.usage.cpu_ms ?? 0) > 100, JSON.stringify(exit.usage));
    assert.ok((exit.usage.memory_peak_bytes ?? 0) > 10_000);
    assert.ok((exit.usage.anon_peak_bytes ?? 0) > 10_000, JSON.stringify(exit.usage));
  });

  test('is reachable only through its node, on any container port', async (t) => {
    const { world, at: base } = (await start(t)) ?? {};
    if (!world) return;
    const ports = [{ host: 23_456, container: 80 }];
    const server = ['httpd', '-f', '-p', '80', '-h', '/www'];
    const attempt = await world.launch(server, { ...base, network: 'outbound', ports });
    const ownPorts = new LoopbackPorts(createSystemRandom(), new AttemptNetworks(world.root));
    await until(
      'the server responds',
      async () => (await ownPorts.probe(23_456, timeoutMs, '/a')) === null,
    );

    // Neither other programs on the host nor other containers can connect.
    await assert.rejects(
      engine.runInNamespace('busybox', 'nc', '127.0.0.1', '23456', '-e', 'true'),
    );
    const addresses = '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}';
    const name = (await docker('ps', '--quiet')).trim();
    const address = (await docker('inspect', '--format', addresses, name)).trim();
    const probe = `printf 'GET /a HTTP/1.0\\r\\n\\r\\n' | busybox nc -w 2 ${address} 80 || echo nobody`;
    assert.match(await engine.runInNamespace('sh', '-c', probe), /served/);
    const forge = `arping -c 1 ${address}`;
    const neighbour = await world.run(['sh', '-c', `${probe}; ${forge}`], {
      ...base,
      network: 'outbound',
    });
    assert.equal(neighbour.stdout, 'nobody\n');
    assert.match(neighbour.stderr, /arping: .*not permitted/);
    await world.driver.signal(attempt.key, 'SIGKILL');
    assert.equal((await attempt.exited).signal, 'SIGKILL');
  });

  test('keeps running without a daemon, and the next daemon gets all its output', async (t) => {
    const { world, at: base } = (await start(t, defaultImage, makeWorld)) ?? {};
    if (!world) return;
    const command = ['sh', '-c', 'echo 1; until [ -e go ]; do sleep 0.1; done; echo 2; exit 5'];
    const { key, directory, started } = await world.launch(command, base);
    const unknown = await world.launch(['sleep', '600'], base);
    await Promise.all([started, unknown.started]);
    await world.driver.stop();
    await rm(unknown.directory, { recursive: true });
    const next = await restart(t, world);
    assert.ok(
      !(await docker('ps', '-a')).includes(unknown.key.taskId),
      'the orphaned container is removed',
    );
    assert.equal(await next.driver.adopt(key, directory), 'running');
    const adopted = next.attempt(key, directory);
    await adopted.started;
    await rename(join(directory, 'environment'), join(directory, 'work', 'go'));
    assert.equal((await adopted.exited).exitCode, 5);
    assert.equal(await adopted.stdout(), '1\n2\n');
  });

  test('has no client as a service, and keeps its output and status across restarts', async (t) => {
    const { world, at: base } = (await start(t, defaultImage, makeWorld)) ?? {};
    if (!world) return;
    const wait = (name: string) => `until [ -e ${name} ]; do sleep 0.1; done`;
    const script = `echo 1; ${wait('a')}; seq 2 30000; echo end >&2; exec >&- 2>&-; ${wait('b')}; exit 5`;
    const { key, directory, started } = await world.launch(['sh', '-c', script], {
      ...base,
      isService: true,
    });
    await started;
    assert.equal((await readRecord(directory))?.client.pid, 0);
    const second = await restart(t, world);
    await second.driver.adopt(key, directory);
    await writeFile(join(directory, 'work', 'a'), '');
    await until(
      'the last line arrives',
      async () => (await second.attempt(key, directory).stderr()) !== '',
    );
    await second.driver.stop();
    await writeFile(join(directory, 'work', 'b'), '');
    await until('the container has exited', async () => !(await docker('ps')).includes(key.taskId));
    const third = await restart(t, second);
    await third.driver.adopt(key, directory);
    const adopted = third.attempt(key, directory);
    const exit = await adopted.exited;
    assert.deepEqual(
      [exit.exitCode, exit.interrupted, await adopted.stderr()],
      [5, false, 'end\n'],
    );
    const lines = Array.from({ length: 30_000 }, (_, at) => `${at + 1}\n`);
    assert.ok((await adopted.stdout()) === lines.join(''), 'a line was lost or repeated');
  });

  test('reports why a service cannot start, and the output of one that exits at once', async (t) => {
    const { world, at: base } = (await start(t)) ?? {};
    if (!world) return;
    const service = { ...base, isService: true };
    const short = await world.launch(['sh', '-c', 'echo bye; exit 3'], service);
    const { exitCode, interrupted } = await short.exited;
    assert.deepEqual([exitCode, interrupted, await short.stdout()], [3, false, 'bye\n']);
    const failed = await (
      await world.launch(['true'], { ...service, container: { user: 'absent' } })
    ).exited;
    assert.match(failed.reason ?? '', /absent/);
  });

  test('is killed if its record cannot be written', async (t) => {
    const { world, at: base } = (await start(t)) ?? {};
    if (!world) return;
    const { key, directory } = await world.makeDirectory();
    await mkdir(join(directory, 'container.json', 'in the way'), { recursive: true });
    const seconds = uniqueSeconds();
    const exit = await (await world.launchIn(key, directory, ['sleep', seconds], base)).exited;
    assert.deepEqual([exit.interrupted, exit.exitCode], [true, null]);
    await untilNoneWith(seconds);
  });

  test('outlasts a full disk as a service, and its log marks the gap', async (t) => {
    const { at: base } = (await start(t)) ?? {};
    if (base) await assertOutlastsFullDisk(t, subject.create, base, smallDisk);
  });

  test('never sees end of file because its driver stops', async (t) => {
    const { world, at: base = {} } = (await start(t, defaultImage, makeWorld)) ?? {};
    if (world) await assertStopIsNotEndOfFile(world, base);
  });

  test('survives an engine restart with live restore, unless a gap would corrupt its result', async (t) => {
    const { world, at: base } = (await start(t)) ?? {};
    if (!world) return;
    const command = 'until [ -e go ]; do echo on; sleep 0.1; done; echo over; exit 5';
    const attempt = await world.launch(['sh', '-c', command], { ...base, isService: true });
    const batch = await world.launch(['sh', '-c', command], base);
    const fed = await world.launch(['cat'], { ...base, stdin: true });
    await Promise.all([attempt.started, batch.started, fed.started]);
    await engine.restart('live on');
    assert.equal((await batch.exited).interrupted, true);
    assert.equal((await fed.exited).reason, 'standard input was disconnected by a restart');
    const { length } = await attempt.stdout();
    await until('output resumes', async () => (await attempt.stdout()).length > length);
    await writeFile(join(attempt.directory, 'work', 'go'), '');
    const exit = await attempt.exited;
    assert.deepEqual([exit.exitCode, exit.interrupted, exit.reason], [5, false, undefined]);
    assert.match(await attempt.stdout(), /^(on\n|.*EOF\n)+over\n$/);
  });

  test('can run only while an engine is available', async (t) => {
    const root = await mkdtemp(join(tmpdir(), 'muster-late-'));
    const socket = join(root, 'docker.sock');
    const env = { ...engine.env, DOCKER_HOST: `unix://${socket}` };
    const clock = createSystemClock();
    const fastClock = {
      ...clock,
      after: (ms: number, run: () => void) => clock.after(ms / 50, run),
    };
    const driver = subjectWith(() => env, fastClock).create(root);
    t.after(async () => {
      await driver.stop();
      await rm(root, { recursive: true });
    });
    const reported: (readonly string[])[] = [];
    const changed = ({ isolationLevels }: DriverCapabilities) =>
      void reported.push(isolationLevels);
    const { isolationLevels } = await driver.start({
      started: () => undefined,
      exited: () => undefined,
      changed,
    });
    assert.deepEqual(isolationLevels, []);
    await symlink((engine.env['DOCKER_HOST'] ?? '').slice('unix://'.length), socket);
    await until('the engine is detected', () => reported.length === 1);
    await rm(socket);
    await until("the engine's loss is detected", () => reported.length === 2);
    assert.deepEqual(reported, [['container'], []]);
  });

  test('is marked interrupted when the engine stops it', async (t) => {
    const { world, at: base } = (await start(t)) ?? {};
    if (!world) return;
    const gracefulScript = 'trap "echo saved; exit 0" TERM; echo up; while :; do sleep 0.1; done';
    const attempts = [
      await world.launch(['sh', '-c', gracefulScript], base),
      await world.launch(['sh', '-c', gracefulScript], { ...base, isService: true }),
    ];
    for (const attempt of attempts)
      await until('the command has started', async () => (await attempt.stdout()) === 'up\n');
    await engine.restart('end');
    for (const { exited } of attempts) {
      const exit = await exited;
      assert.deepEqual([exit.interrupted, exit.reason], [true, 'the container was lost']);
    }
    assert.equal((await docker('ps', '--all', '--quiet')).trim(), '');
  });

  test('is killed when its lease expires, even without a daemon', async (t) => {
    const { world, at: base } = (await start(t, defaultImage, makeWorld)) ?? {};
    if (!world) return;
    const attempt = await world.launch(['sleep', '600'], { ...base, leased: true, leaseMs: 3000 });
    // A flapping control link causes concurrent renewals.
    const renewals = Array.from({ length: 50 }, () => world.driver.renewLease(attempt.key, 3000));
    await Promise.all(renewals);
    await world.driver.stop();
    await until('the lease has expired', () => existsSync(join(attempt.directory, 'expired')));
    const next = await restart(t, world);
    await next.driver.adopt(attempt.key, attempt.directory);
    const exit = await next.attempt(attempt.key, attempt.directory).exited;
    assert.deepEqual([exit.interrupted, exit.reason], [true, 'the lease of the attempt expired']);
  });
});

/**
 * Returns an environment with separate Podman storage and configuration, and no reachable Docker.
 */
async function podmanIn(t: TestContext): Promise<NodeJS.ProcessEnv> {
  const directory = await mkdtemp(join(tmpdir(), 'muster-podman-'));
  const settings = join(directory, 'containers.conf');
  const storage = join(directory, 'storage.conf');
  const ulimits = 'default_ulimits = ["nofile=1024:1024", "nproc=1024:1024"]';
  const engineSettings = 'cgroup_manager = "cgroupfs"\nevents_logger = "file"\nruntime = "runc"';
  await writeFile(settings, `[containers]\n${ulimits}\n[engine]\n${engineSettings}\n`);
  const storagePaths = `graphroot = "${directory}/root"\nrunroot = "${directory}/run"`;
  await writeFile(storage, `[storage]\ndriver = "vfs"\n${storagePaths}\n`);
  t.after(() => rm(directory, { recursive: true, force: true, maxRetries: 5 }));
  const podmanEnv = { CONTAINERS_CONF: settings, CONTAINERS_STORAGE_CONF: storage };
  return { ...process.env, ...podmanEnv, DOCKER_HOST: `unix://${directory}/none` };
}

const noPodman = existsSync('/usr/bin/podman') ? false : 'podman is not installed';
test('Podman runs images when Docker is unavailable', { skip: missing ?? noPodman }, async (t) => {
  const env = await podmanIn(t);
  const { world, at: base } =
    (await start(
      t,
      defaultImage,
      makeWorld,
      subjectWith(() => env),
    )) ?? {};
  if (!world) return;
  const script = 'echo "$A $TOKEN"; echo err >&2; exit 7';
  const ended = await world.run(['sh', '-c', script], {
    ...base,
    env: { A: 'a b' },
    secrets: { TOKEN: 'hidden' },
  });
  assert.deepEqual([ended.exit.exitCode, ended.stdout, ended.stderr], [7, 'a b hidden\n', 'err\n']);
  const container = {
    user: 'web',
    hostname: 'app',
    read_only: true,
    tmpfs: { '/cache': { mode: 0o1777 } },
    cap_drop: ['ALL'],
    extra_hosts: { nas: ['10.0.0.9'] },
  };
  const probeSettings =
    'echo $$ $(id -u) $(hostname) $(grep nas /etc/hosts) $(grep web.local /etc/hosts) $(cat /etc/muster-ca.pem) $(grep CapBnd /proc/self/status); touch /cache/a';
  const set = await world.run(['sh', '-c', probeSettings], {
    ...base,
    container,
    cluster: { caPem: 'CA', serviceHosts: { address: '10.0.0.1', names: ['nas', 'web.local'] } },
    network: 'outbound',
  });
  assert.deepEqual(
    [set.stdout, set.exit.exitCode],
    [`1 33 app 10.0.0.9 nas 10.0.0.1 web.local CA CapBnd: ${'0'.repeat(16)}\n`, 0],
    set.exit.reason,
  );
  await checkSharedVolumes(world, { ...base });
  await checkWritableShare(t, world, { ...base }, { fileSystem: 'local', createdUid: 0 });

  // The node can reach the container, but other containers cannot.
  const server = 'hostname -i > address; exec httpd -f -p 80 -h /work';
  const ports = [{ host: 23_457, container: 80 }];
  const served = await world.launch(['sh', '-c', server], { ...base, network: 'outbound', ports });
  const ownPorts = new LoopbackPorts(createSystemRandom(), new AttemptNetworks(world.root));
  const responds = async () => (await ownPorts.probe(23_457, timeoutMs, '/address')) === null;
  await until('the server responds', responds);
  const address = readFileSync(join(served.directory, 'work', 'address'), 'utf8').trim();
  const probe = `busybox nc -w 2 ${address} 80 < /dev/null && echo reached || echo nobody`;
  const neighbour = await world.run(['sh', '-c', probe], { ...base, network: 'outbound' });
  assert.equal(neighbour.stdout, 'nobody\n');
  await world.driver.signal(served.key, 'SIGKILL');
  await served.exited;

  await assertKeepsWorkdirFiles(t, world, 'container');

  let pacedBytes = 0;
  const transferCap = { pace: async (bytes: number) => void (pacedBytes += bytes) };
  const images = imageCacheFor(world.driver, join(world.root, 'image-cache'));
  const withCap = imageCacheFor(world.driver, join(world.root, 'image-cache'), { transferCap });

  // As with Docker, registries on localhost are accessed without TLS.
  const registry = await startRegistry(t, await makeImage(t, { isOci: true }));
  const bring = (name: string) =>
    images.pull(
      { name, isolationLevel: 'container', fetchFromPeerNode: async () => '' },
      () => undefined,
    );
  await assert.rejects(bring(registry.name.replace(':1', ':2')), { code: 'NOT_FOUND' });

  // The engine's copy of an image is not available to a task that is limited to public images.
  const owned = await startRegistry(
    t,
    await makeImage(t, { isOci: true, files: { owned: 'yes' } }),
  );
  const pullPublic = (name: string) =>
    images.pull({ name, isolationLevel: 'container', isPublicOnly: true }, () => undefined);
  await withCap.pull({ name: owned.name, isolationLevel: 'container' }, () => undefined);
  owned.fault = 'empty';
  for (const name of [owned.name, `${owned.name}@${owned.digest}`])
    await assert.rejects(pullPublic(name), { code: 'NOT_FOUND' });
  owned.fault = 'none';
  const publicImage = await pullPublic(owned.name);
  owned.fault = 'busy';
  assert.equal(await pullPublic(owned.name), publicImage);

  // With a transfer cap, the node downloads the image itself, and only once.
  pacedBytes = 0;
  const capped = await startRegistry(
    t,
    await makeImage(t, { isOci: true, files: { capped: 'yes' } }),
  );
  const pullCapped = () =>
    withCap.pull({ name: capped.name, isolationLevel: 'container' }, () => undefined);
  const cappedImage = await pullCapped();
  assert.ok(pacedBytes > 0);
  assert.equal(
    (await world.run(['cat', '/capped'], { ...base, image: cappedImage })).stdout,
    'yes',
  );
  pacedBytes = 0;
  assert.deepEqual([await pullCapped(), pacedBytes], [cappedImage, 0]);
  capped.fault = 'busy';
  assert.equal(await pullCapped(), cappedImage);

  // A locally built image can be transferred to another node that uses Podman.
  const id = String(base?.image);
  execFileSync('podman', ['tag', id, 'localhost/own/app:1'], { env });
  const found = await images.find('own/app:1');
  const digest = String(found?.digest);
  const sizeBytes = found?.sizeBytes ?? 0;
  const body = Buffer.concat(await (await images.pack('own/app:1')).toArray());
  execFileSync('podman', ['rmi', '--force', id], { env });
  const fetchFromPeerNode = async () => ({
    digest,
    sizeBytes,
    node: 'nas',
    body: Readable.from([body]),
  });
  const source = {
    name: '127.0.0.1:9/own/app:1',
    isolationLevel: 'container' as const,
    fetchFromPeerNode,
  };
  const image = await images.pull(source, () => undefined);
  assert.equal((await world.run([], { ...base, image })).stdout, 'its own\n');
});

test('a service in Podman outlasts a full disk', { skip: missing ?? noPodman }, async (t) => {
  const env = await podmanIn(t);
  const podman = subjectWith(() => env);
  const { at: base } = (await start(t, defaultImage, makeWorld, podman)) ?? {};
  if (base) await assertOutlastsFullDisk(t, podman.create, base);
});

test('Podman gives a container no variable of the node', {
  skip: missing ?? noPodman,
}, async (t) => {
  const env = { ...(await podmanIn(t)), ftp_proxy: 'http://ada:hunter2@proxy' };
  const podman = subjectWith(() => env);
  const variablesIn = async (image: TestImage) => {
    const { world, at } = (await start(t, image, makeWorld, podman)) ?? assert.fail('no busybox');
    return (await world.run(['env'], at)).stdout;
  };
  assert.deepEqual((await variablesIn(defaultImage)).match(/^PATH|hunter2/gm), ['PATH']);
  await assert.rejects(variablesIn({ config: { Env: ['PATH=/bin', 'ftp*'] } }), /without a value/);
});

test('a prune deletes an image that Muster pulled, unless it is needed or the owner has it too', {
  skip: missing ?? noPodman,
}, async (t) => {
  const env = await podmanIn(t);
  const podman = (...args: string[]) =>
    execFileSync('podman', args, { env, encoding: 'utf8', stdio: 'pipe' });
  const { driver } = await makeWorld(
    t,
    subjectWith(() => env),
  );
  assert.ok(driver instanceof ContainerDriver);
  const pull = async (file: string, isOwners = false) => {
    const registry = await startRegistry(
      t,
      await makeImage(t, { isOci: true, files: { [file]: '' } }),
    );
    const name = registry.name.replace(/1$/, 'flat');
    if (isOwners)
      await promisify(execFile)('podman', ['pull', '--tls-verify=false', name], { env });
    return { name, id: await driver.pullImage({ name, isolationLevel: 'container' }, silent) };
  };
  const unused = await pull('a');
  const needed = await pull('b');
  const tagged = await pull('c');
  const owners = await pull('d', true);
  podman('tag', tagged.id, 'localhost/mine');
  await driver.images?.prune({ ids: [], names: [needed.name] });
  const left = podman('images', '--quiet', '--no-trunc');
  assert.deepEqual(
    [unused, needed, tagged, owners].map(({ id }) => left.includes(id)),
    [false, true, true, true],
  );
});
