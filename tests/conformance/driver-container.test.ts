import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { chmod, mkdtemp, rename, rm, symlink, writeFile } from 'node:fs/promises';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { after, before, describe, type TestContext, test } from 'node:test';
import { ContainerDriver } from '../../src/drivers/container/container-driver.ts';
import { ImageStore } from '../../src/drivers/images/image-store.ts';
import { LoopbackPorts } from '../../src/drivers/network/loopback-ports.ts';
import { OwnNetworks } from '../../src/drivers/network/network-namespaces.ts';
import type { DriverCapabilities, Launch } from '../../src/drivers/ports.ts';
import { VolumeDirectories } from '../../src/drivers/process/volumes.ts';
import { limits } from '../../src/lib/limits.ts';
import { createSystemClock } from '../../src/lib/system/clock.ts';
import { createSystemRandom } from '../../src/lib/system/random.ts';
import { collectFiles } from '../../src/tasks/files/collect-files.ts';
import { makeImage, needsBusybox, type TestImage } from '../support/images.ts';
import { noEngineBecause, startEngine, type TestEngine } from '../support/test-engine.ts';
import { startRegistry } from '../support/test-registry.ts';
import { timeoutMs, until } from '../support/until.ts';
import { DriverWorld, endSharedWorlds, makeWorld, sharedWorld } from './driver-world.ts';
import { openScreen } from './screen.ts';

/** Images in containers of a real Docker. */

const silent = () => undefined;
const log = { debug: silent, info: silent, warn: console.warn, error: console.error };
const missing = noEngineBecause();
let engine: TestEngine;

const subjectWith = (env: () => NodeJS.ProcessEnv, clock = createSystemClock()) => ({
  name: 'container',
  create: (attemptsDirectory: string) =>
    new ContainerDriver({
      networks: new OwnNetworks(attemptsDirectory),
      directory: join(attemptsDirectory, 'containers'),
      env: env(),
      volumes: new VolumeDirectories(attemptsDirectory),
      clock,
      log,
    }),
  supervisorPid: () => Promise.reject(new Error('not needed')),
  daemonCommand: ['false'] as const,
});
const subject = subjectWith(() => engine.env);

/** What several tests need is in one image: each costs its engine as much as a container. */
const usualImage = { files: { 'srv/site/first': 'x', 'www/a': 'served' } };
const archives = new Map<string, Promise<string>>();
const cleaners: (() => Promise<void>)[] = [];

/** The same for all tests that want the same. */
async function archiveOf(image: TestImage): Promise<string> {
  const name = JSON.stringify(image);
  const made = archives.get(name) ?? makeImage({ after: (clean) => cleaners.push(clean) }, image);
  archives.set(name, made);
  return await made;
}

/** A world of its own is for who stops its driver. */
async function start(
  t: TestContext,
  image: TestImage = usualImage,
  makeIts = sharedWorld,
  by = subject,
) {
  if (!needsBusybox(t)) return undefined;
  const path = await archiveOf(image);
  const world = await makeIts(t, by);
  assert.deepEqual(world.capabilities?.isolationLevels, [3]);
  const sha256 = createHash('sha256').update(readFileSync(path)).digest('hex');
  const archive = { sha256, fetch: async () => path };
  const source = { name: './image.tar', isolationLevel: 3, archive };
  const id = await world.driver.bring(source, () => undefined);
  const at: Partial<Launch> = { image: id, isolationLevel: 3, env: {} };
  return { world, at };
}

const docker = (...words: readonly string[]) =>
  engine.inside('docker', '-H', engine.env['DOCKER_HOST'] ?? '', ...words);

/** What a later daemon makes of it. */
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

describe('an image in a container', { skip: missing ?? false }, () => {
  before(async () => {
    engine = await startEngine();
  });
  after(async () => {
    await endSharedWorlds();
    await engine.stop();
  });

  test('goes to other machines with an engine or without, as what its digest says', async (t) => {
    const { world, at } = (await start(t)) ?? {};
    if (!world) return;
    const { driver } = world;
    await docker('tag', String(at?.image), 'own/app:1');
    const held = await driver.findImage('own/app:1');
    assert.equal(held?.digest, at?.image);
    assert.equal(await driver.findImage('own/app:2'), null);
    const body = Buffer.concat(await (await driver.packImage('own/app:1')).toArray());
    // All there was, so that it has to come from elsewhere.
    for (const id of (await docker('images', '-q', '--no-trunc')).trim().split('\n')) {
      await docker('rmi', '--force', id);
    }
    const sent = async () => ({ ...held, digest: String(held?.digest), sizeBytes: 1, node: 'nas' });
    const fromMember = async () => ({ ...(await sent()), body: Readable.from([body]) });
    const source = { name: '127.0.0.1:9/own/app:1', fromMember };
    const image = await driver.bring({ ...source, isolationLevel: 3 }, () => undefined);
    assert.equal(image, at?.image);
    const { stdout } = await world.run([], { ...at, image });
    assert.equal(stdout, 'its own\n');
    // It is remembered while nobody has it.
    const alone = { name: source.name, isolationLevel: 3, fromMember: async () => 'nobody has it' };
    assert.equal(await driver.bring(alone, () => undefined), image);
    const evil = Buffer.from(body).fill(7, 5000, 6000);
    const lie = async () => ({
      ...(await sent()),
      digest: `sha256:${'0'.repeat(64)}`,
      body: Readable.from([evil]),
    });
    const told = driver.bring({ ...source, isolationLevel: 3, fromMember: lie }, () => undefined);
    await assert.rejects(told, { code: 'UNAVAILABLE' });

    const attemptsDirectory = await mkdtemp(join(tmpdir(), 'muster-own-'));
    t.after(() => rm(attemptsDirectory, { recursive: true, force: true }));
    const store = new ImageStore(attemptsDirectory, createSystemClock());
    await store.bring({ ...source, isolationLevel: 2 }, () => undefined);
    assert.equal((await store.find(`${source.name}@${at?.image}`))?.digest, at?.image);
    // What its name means, another machine has said for one account: it is passed on to nobody.
    assert.equal(await store.find(source.name), null);
  });

  test('has its command on a terminal, which hears signals and ends it', async (t) => {
    const { world, at } = (await start(t, { config: { Cmd: ['sh'] } })) ?? {};
    if (!world) return;
    const attempt = await world.launch([], { ...at, terminal: true, stdin: true });
    await attempt.started;
    const command = await world.driver.enter(attempt.key, []);
    assert.equal(command.isWhole, true);
    const stdin = await world.driver.stdin(attempt.key);
    const screen = await openScreen(t, command);
    stdin.write('\n');
    screen.type('trap "echo sa""ved; exit 7" TERM; echo re""ady; while :; do sleep 0.1; done\r');
    await screen.see(/ready/);
    await world.driver.signal(attempt.key, 'SIGTERM');
    await screen.see(/saved/);
    stdin.end(`${(await screen.ended).exitCode}\n`);
    assert.equal((await attempt.exited).exitCode, 7);
  });

  test('gives its output and its end, as any attempt', async (t) => {
    const { world, at } = (await start(t)) ?? {};
    if (!world) return;
    const script = `echo "$A"; pwd; echo err >&2; echo made >out
      mknod /work/.muster-progress c 1 3 2>&1 | grep -o 'not permitted'; exit 7`;
    const ended = await world.run(['sh', '-c', script], { ...at, env: { A: ' a "b" $c #' } });
    assert.deepEqual(
      [ended.exit.exitCode, ended.stdout, ended.stderr, ended.exit.isolationLevel],
      [7, ' a "b" $c #\n/work\nnot permitted\n', 'err\n', 3],
    );
    // The daemon would open a device there.
    assert.deepEqual(readdirSync(join(ended.directory, 'work')), ['out']);
    assert.equal(readFileSync(join(ended.directory, 'work', 'out'), 'utf8'), 'made\n');
    const nothing = await world.run(['no-such-program'], at);
    assert.equal(nothing.exit.exitCode, 127);
    assert.match(nothing.exit.reason ?? '', /could not be started: .*no-such-program/);
    await assert.rejects(
      world.run([], { ...at, env: { A: 'two\nlines' } }),
      /cannot contain newlines/,
    );
  });

  test('is asked by a command beside it, and finds services by their names', async (t) => {
    const { world, at } = (await start(t)) ?? {};
    if (!world) return;
    const script = 'until nc db 5432 </dev/null; do sleep 0.1; done; sleep 600';
    const links = { db: 5432 };
    const attempt = await world.launch(['sh', '-c', script], { ...at, links, network: true });
    const ask = (command: string) =>
      world.driver.check(attempt.key, ['sh', '-c', command], timeoutMs);
    await attempt.started;
    assert.equal(await ask('true'), null);
    assert.match((await ask('echo no luck; exit 3')) ?? '', /status 3: no luck/);
    // As the gateway does it.
    const networks = new OwnNetworks(world.root);
    const server = createServer((socket) => socket.end('found\n'));
    t.after(() => server.close());
    await until('it says what it wants to reach', () => networks.linkedNetworks().length > 0);
    for (const { links: wanted, within } of networks.linkedNetworks()) {
      for (const { address, port } of wanted) within(() => server.listen(port, address));
    }
    await until('it has found it', async () => (await attempt.stdout()) === 'found\n');
    await world.driver.signal(attempt.key, 'SIGKILL');
    await attempt.exited;
  });

  test('takes no name from the images of this machine, whatever its archive says', async (t) => {
    const { at } = (await start(t)) ?? {};
    if (!at?.image) return;
    assert.doesNotMatch(await docker('image', 'ls'), /^test /m);
    await docker('tag', at.image, 'test:1');
    await start(t, { files: { own: 'y' } });
    const named = () => docker('image', 'inspect', '--format', '{{.Id}}', 'test:1');
    assert.equal((await named()).trim(), at.image);
    // An engine names what it has read before it finds that there is no more.
    const another = { Config: 'none.json', RepoTags: [], Layers: [] };
    for (const others of [[another], [{ ...another, RepoTags: ['no name'] }]]) {
      const started = start(t, { files: { own: 'z' }, others });
      await assert.rejects(started, { code: 'INVALID_ARGUMENT' });
      assert.equal((await named()).trim(), at.image);
    }
    await docker('rmi', '--no-prune', 'test:1');
  });

  test('that is made for other processors says so when it fails', async (t) => {
    const { world, at } = (await start(t, { architecture: 's390x' })) ?? {};
    if (!world) return;
    const { exit } = await world.run(['sh', '-c', 'exit 3'], at);
    assert.equal(exit.reason, `image is for s390x, but this node is ${process.arch}`);
    assert.equal((await world.run(['true'], at)).exit.reason, undefined);
  });

  test('is held by its limits, and ended by signals', async (t) => {
    const { world, at } = (await start(t)) ?? {};
    if (!world) return;
    const eater = { ...at, memoryBytes: 32 << 20 };
    const { exit } = await world.run(['sh', '-c', 'exec tail /dev/zero'], eater);
    assert.match(exit.reason ?? '', /^OOM killed: .* 32 MiB/);
    const chatty = await world.run(['yes'], { ...at, outputBytes: 1000 });
    assert.match(chatty.exit.reason ?? '', /^output limit of 1000 bytes/);
    assert.equal(chatty.stdout.length, 1000);
    const script = `cat /sys/fs/cgroup/pids/pids.max /sys/fs/cgroup/pids.max 2>/dev/null
      trap "echo bye; exit 4" TERM; echo up; while :; do sleep 0.1; done`;
    const patient = await world.launch(['sh', '-c', script], at);
    await until('it is up', async () => (await patient.stdout()).endsWith('up\n'));
    await world.driver.signal(patient.key, 'SIGTERM');
    assert.equal((await patient.exited).exitCode, 4);
    // Also where its task says nothing of processes.
    assert.equal(await patient.stdout(), `${limits.processesDefault}\nup\nbye\n`);
  });

  test('keeps its secrets where its engine does not write them down', async (t) => {
    const { world, at } = (await start(t, { config: { Entrypoint: ['env'] } })) ?? {};
    if (!world) return;
    const secrets = { TOKEN: "it's\nmine", '/run/secrets/key': 'of the door' };
    const script = 'echo "$TOKEN"; cat /run/secrets/key; until [ -e go ]; do sleep 0.1; done';
    const attempt = await world.launch(['sh', '-c', script], { ...at, secrets });
    await attempt.started;
    const { taskId } = attempt.key;
    const names = await docker('ps', '--format', '{{.Names}}', '--filter', `name=${taskId}`);
    assert.doesNotMatch(await docker('inspect', names.trim()), /mine|of the door/);
    await writeFile(join(attempt.directory, 'work', 'go'), '');
    assert.equal((await attempt.exited).exitCode, 0);
    assert.equal(await attempt.stdout(), "it's\nmine\nof the door");
  });

  test('finds its volume again, with the files and owners of its image at first', async (t) => {
    const { world, at } = (await start(t)) ?? {};
    if (!world) return;
    const volumes = { ...at, volumes: { '/srv/site': 'data' } };
    const write = 'ls /srv/site; chown 33:34 /srv/site; echo kept >/srv/site/second';
    assert.equal((await world.run(['sh', '-c', write], volumes)).stdout, 'first\n');
    const read = 'stat -c %u:%g /srv/site; cat /srv/site/second';
    const { stdout, exit } = await world.run(['sh', '-c', read], volumes);
    assert.deepEqual([stdout, exit.reason], ['33:34\nkept\n', undefined]);
  });

  test('gets nothing of this machine by a link in its image, where its volume is put', async (t) => {
    const outside = await mkdtemp(join(tmpdir(), 'muster-outside-'));
    t.after(() => rm(outside, { recursive: true }));
    const { world, at } = (await start(t, { links: { data: outside } })) ?? {};
    if (!world) return;
    const script = 'echo mine >/data/made; ls /data/';
    const write = () => world.run(['sh', '-c', script], { ...at, volumes: { '/data': 'linked' } });
    assert.equal((await write()).stdout, 'made\n');
    assert.equal((await write()).stdout, 'made\n');
    assert.deepEqual(readdirSync(outside), []);
  });

  test('reads of a shared folder what everybody may, and writes nothing there', async (t) => {
    const shared = await mkdtemp(join(tmpdir(), 'muster-shared-'));
    t.after(() => rm(shared, { recursive: true }));
    await chmod(shared, 0o777);
    await writeFile(join(shared, 'open'), 'open\n', { mode: 0o644 });
    await writeFile(join(shared, 'private'), 'private\n', { mode: 0o600 });
    const { world, at } = (await start(t, { config: { User: 'root' } })) ?? {};
    if (!world) return;
    const script =
      'cd /m*; cat open private; echo no >made; cd; echo x >out; echo y >/data/z; cat /data/z';
    for (const place of ['/models', '/m\nodels']) {
      const placed = { ...at, mounts: { [place]: shared }, volumes: { '/data': 'shared' } };
      const { stdout, stderr, directory } = await world.run(['sh', '-c', script], placed);
      assert.equal(stdout, 'open\ny\n', stderr);
      assert.deepEqual(readdirSync(shared).toSorted(), ['open', 'private']);
      assert.ok(existsSync(join(directory, 'work', 'out')));
    }
  });

  test('finds its cache again, whoever runs it, and leaves its files to be stored', async (t) => {
    const caches = { '/work/.cache/pip': 'ada.pip' };
    const runAs = async (User: string, script: string) => {
      const { world, at } = (await start(t, { config: { User } })) ?? {};
      const placed = { ...at, caches, workdir: '/work/.cache/pip' };
      const ended = await world?.run(['sh', '-c', `echo made >/work/out; ${script}`], placed);
      if (!ended) return undefined;
      const [out] = await collectFiles(join(ended.directory, 'work'), ['out']);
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
    await (await start(t))?.world.driver.removeCache('ada.pip');
    assert.deepEqual(await runAs('web', 'ls'), ['', '']);
  });

  test('has half a processor, exactly, and tells what it used', async (t) => {
    const { world, at } = (await start(t)) ?? {};
    if (!world) return;
    const script = `cd /sys/fs/cgroup; cat cpu/cpu.cfs_quota_us cpu.max 2>/dev/null
      until [ -e /work/go ]; do :; done`;
    const attempt = await world.launch(['sh', '-c', script], { ...at, cpus: 0.5 });
    const { key, directory } = attempt;
    const hasWorked = async () => ((await world.driver.usage(key)).cpu_ms ?? 0) > 100;
    await until('it has used a tenth of a second', hasWorked);
    await writeFile(join(directory, 'work', 'go'), '');
    const exit = await attempt.exited;
    assert.match(await attempt.stdout(), /^50000\b/);
    assert.ok((exit.usage.cpu_ms ?? 0) > 100, JSON.stringify(exit.usage));
    assert.ok((exit.usage.memory_peak_bytes ?? 0) > 10_000);
  });

  test('is reached by its node alone, whatever port it knows', async (t) => {
    const { world, at } = (await start(t)) ?? {};
    if (!world) return;
    const ports = [{ host: 23_456, container: 80 }];
    const server = ['httpd', '-f', '-p', '80', '-h', '/www'];
    const attempt = await world.launch(server, { ...at, network: true, ports });
    const ownPorts = new LoopbackPorts(createSystemRandom(), new OwnNetworks(world.root));
    await until('it answers', async () => (await ownPorts.ask(23_456, timeoutMs, '/a')) === null);

    // Neither programs of the machine nor containers of others get in.
    await assert.rejects(engine.inside('busybox', 'nc', '127.0.0.1', '23456', '-e', 'true'));
    const addresses = '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}';
    const name = (await docker('ps', '--quiet')).trim();
    const address = (await docker('inspect', '--format', addresses, name)).trim();
    const ask = `printf 'GET /a HTTP/1.0\\r\\n\\r\\n' | busybox nc -w 2 ${address} 80 || echo nobody`;
    assert.match(await engine.inside('sh', '-c', ask), /served/);
    const forge = `arping -c 1 ${address}`;
    const neighbour = await world.run(['sh', '-c', `${ask}; ${forge}`], { ...at, network: true });
    assert.equal(neighbour.stdout, 'nobody\n');
    assert.match(neighbour.stderr, /arping: .*not permitted/);
    await world.driver.signal(attempt.key, 'SIGKILL');
    assert.equal((await attempt.exited).signal, 'SIGKILL');
  });

  test('goes on without a daemon, and the next one hears all of it', async (t) => {
    const { world, at } = (await start(t, usualImage, makeWorld)) ?? {};
    if (!world) return;
    const command = ['sh', '-c', 'echo 1; until [ -e go ]; do sleep 0.1; done; echo 2; exit 5'];
    const { key, directory, started } = await world.launch(command, at);
    const unknown = await world.launch(['sleep', '600'], at);
    await Promise.all([started, unknown.started]);
    await world.driver.stop();
    await rm(unknown.directory, { recursive: true });
    const next = await restart(t, world);
    assert.ok(!(await docker('ps', '-a')).includes(unknown.key.taskId), 'nobody knows it any more');
    assert.equal(await next.driver.adopt(key, directory), 'running');
    const adopted = next.attempt(key, directory);
    await adopted.started;
    await rename(join(directory, 'environment'), join(directory, 'work', 'go'));
    assert.equal((await adopted.exited).exitCode, 5);
    assert.equal(await adopted.stdout(), '1\n2\n');
  });

  test('goes on while its engine restarts, if the engine lets it', async (t) => {
    const { world, at } = (await start(t)) ?? {};
    if (!world) return;
    const command = 'until [ -e go ]; do echo on; sleep 0.1; done; echo over; exit 5';
    const attempt = await world.launch(['sh', '-c', command], at);
    const fed = await world.launch(['cat'], { ...at, stdin: true });
    await Promise.all([attempt.started, fed.started]);
    await engine.restart('live on');
    assert.equal((await fed.exited).reason, 'its standard input was disconnected by a restart');
    const { length } = await attempt.stdout();
    await until('it is heard again', async () => (await attempt.stdout()).length > length);
    await writeFile(join(attempt.directory, 'work', 'go'), '');
    const exit = await attempt.exited;
    assert.deepEqual([exit.exitCode, exit.interrupted, exit.reason], [5, false, undefined]);
    assert.match(await attempt.stdout(), /^(on\n|.*EOF\n)+over\n$/);
  });

  test('can be run as soon as there is an engine, and as long', async (t) => {
    const root = await mkdtemp(join(tmpdir(), 'muster-late-'));
    const socket = join(root, 'docker.sock');
    const env = { ...engine.env, DOCKER_HOST: `unix://${socket}` };
    const clock = createSystemClock();
    const hurried = { ...clock, after: (ms: number, run: () => void) => clock.after(ms / 50, run) };
    const driver = subjectWith(() => env, hurried).create(root);
    t.after(async () => {
      await driver.stop();
      await rm(root, { recursive: true });
    });
    const told: (readonly number[])[] = [];
    const changed = ({ isolationLevels }: DriverCapabilities) => void told.push(isolationLevels);
    const { isolationLevels } = await driver.start({
      started: () => undefined,
      exited: () => undefined,
      changed,
    });
    assert.deepEqual(isolationLevels, []);
    await symlink((engine.env['DOCKER_HOST'] ?? '').slice('unix://'.length), socket);
    await until('it has an engine', () => told.length === 1);
    await rm(socket);
    await until('it has none', () => told.length === 2);
    assert.deepEqual(told, [[3], []]);
  });

  test('is not taken for finished when its engine ends it', async (t) => {
    const { world, at } = (await start(t)) ?? {};
    if (!world) return;
    const polite = 'trap "echo saved; exit 0" TERM; echo up; while :; do sleep 0.1; done';
    const attempt = await world.launch(['sh', '-c', polite], at);
    await until('it is up', async () => (await attempt.stdout()) === 'up\n');
    await engine.restart('end');
    const exit = await attempt.exited;
    assert.deepEqual([exit.interrupted, exit.reason], [true, 'its container was lost']);
    assert.equal((await docker('ps', '--all', '--quiet')).trim(), '');
  });

  test('ends with its lease, also without a daemon', async (t) => {
    const { world, at } = (await start(t, usualImage, makeWorld)) ?? {};
    if (!world) return;
    const attempt = await world.launch(['sleep', '600'], { ...at, leased: true, leaseMs: 3000 });
    // A link that comes and goes has several renewed at once.
    const renewals = Array.from({ length: 50 }, () => world.driver.renewLease(attempt.key, 3000));
    await Promise.all(renewals);
    await world.driver.stop();
    await until('it has ended', () => existsSync(join(attempt.directory, 'expired')));
    const next = await restart(t, world);
    await next.driver.adopt(attempt.key, attempt.directory);
    const exit = await next.attempt(attempt.key, attempt.directory).exited;
    assert.deepEqual([exit.interrupted, exit.reason], [true, 'its lease ended']);
  });
});

/** A Podman whose images and settings are its own, and no Docker. */
async function podmanIn(t: TestContext): Promise<NodeJS.ProcessEnv> {
  const directory = await mkdtemp(join(tmpdir(), 'muster-podman-'));
  const settings = join(directory, 'containers.conf');
  const storage = join(directory, 'storage.conf');
  const ulimits = 'default_ulimits = ["nofile=1024:1024", "nproc=1024:1024"]';
  const engineSettings = 'cgroup_manager = "cgroupfs"\nevents_logger = "file"\nruntime = "runc"';
  await writeFile(settings, `[containers]\n${ulimits}\n[engine]\n${engineSettings}\n`);
  const places = `graphroot = "${directory}/root"\nrunroot = "${directory}/run"`;
  await writeFile(storage, `[storage]\ndriver = "vfs"\n${places}\n`);
  t.after(() => rm(directory, { recursive: true, force: true, maxRetries: 5 }));
  const own = { CONTAINERS_CONF: settings, CONTAINERS_STORAGE_CONF: storage };
  return { ...process.env, ...own, DOCKER_HOST: `unix://${directory}/none` };
}

const noPodman = existsSync('/usr/bin/podman') ? false : 'podman is not installed';
test('where there is no Docker, Podman runs images', { skip: missing ?? noPodman }, async (t) => {
  const env = await podmanIn(t);
  const { world, at } =
    (await start(
      t,
      usualImage,
      makeWorld,
      subjectWith(() => env),
    )) ?? {};
  if (!world) return;
  const script = 'echo "$A $TOKEN"; echo err >&2; exit 7';
  const ended = await world.run(['sh', '-c', script], {
    ...at,
    env: { A: 'a b' },
    secrets: { TOKEN: 'hidden' },
  });
  assert.deepEqual([ended.exit.exitCode, ended.stdout, ended.stderr], [7, 'a b hidden\n', 'err\n']);

  // Its node reaches it, and its neighbours do not.
  const server = 'hostname -i > address; exec httpd -f -p 80 -h /work';
  const ports = [{ host: 23_457, container: 80 }];
  const served = await world.launch(['sh', '-c', server], { ...at, network: true, ports });
  const ownPorts = new LoopbackPorts(createSystemRandom(), new OwnNetworks(world.root));
  const answers = async () => (await ownPorts.ask(23_457, timeoutMs, '/address')) === null;
  await until('it answers', answers);
  const address = readFileSync(join(served.directory, 'work', 'address'), 'utf8').trim();
  const ask = `busybox nc -w 2 ${address} 80 < /dev/null && echo reached || echo nobody`;
  const neighbour = await world.run(['sh', '-c', ask], { ...at, network: true });
  assert.equal(neighbour.stdout, 'nobody\n');
  await world.driver.signal(served.key, 'SIGKILL');
  await served.exited;

  // Registries on this machine are asked without TLS, as by Docker.
  const registry = await startRegistry(t, await makeImage(t, { isOci: true }));
  const bring = (name: string) =>
    world.driver.bring({ name, isolationLevel: 3, fromMember: async () => '' }, () => undefined);
  await assert.rejects(bring(registry.name.replace(':1', ':2')), { code: 'NOT_FOUND' });

  // What was built here goes to another machine with Podman.
  const id = String(at?.image);
  execFileSync('podman', ['tag', id, 'localhost/own/app:1'], { env });
  const held = await world.driver.findImage('own/app:1');
  const digest = String(held?.digest);
  const sizeBytes = held?.sizeBytes ?? 0;
  const body = Buffer.concat(await (await world.driver.packImage('own/app:1')).toArray());
  execFileSync('podman', ['rmi', '--force', id], { env });
  const fromMember = async () => ({ digest, sizeBytes, node: 'nas', body: Readable.from([body]) });
  const source = { name: '127.0.0.1:9/own/app:1', isolationLevel: 3, fromMember };
  const image = await world.driver.bring(source, () => undefined);
  assert.equal((await world.run([], { ...at, image })).stdout, 'its own\n');
});
