import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { mkdtemp, readdir, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { after, describe, type TestContext, test } from 'node:test';
import { ImageStore } from '../../src/drivers/images/image-store.ts';
import type { Driver, ImageSource } from '../../src/drivers/ports.ts';
import { ExecDriver } from '../../src/drivers/process/exec-driver.ts';
import { MusterError } from '../../src/lib/errors.ts';
import { createSystemClock } from '../../src/lib/system/clock.ts';
import { makeImage, needsBusybox, type TestImage } from '../support/images.ts';
import { startRegistry } from '../support/test-registry.ts';
import { until } from '../support/until.ts';
import {
  type DriverWorld,
  endSharedWorlds,
  makeWorld,
  needsLevel,
  sharedWorld,
} from './driver-world.ts';

/** Container images in sandboxes, without an engine. */

const silent = () => undefined;
const log = { debug: silent, info: silent, warn: console.warn, error: console.error };
const subject = {
  name: 'exec',
  create: (attemptsDirectory: string): Driver =>
    new ExecDriver({ attemptsDirectory, clock: createSystemClock(), log }),
  supervisorPid: () => Promise.reject(new Error('not needed')),
  daemonCommand: ['false'] as const,
};

function sourceOf(path: string): Source {
  const sha256 = createHash('sha256').update(readFileSync(path)).digest('hex');
  return { name: './image.tar', archive: { sha256, fetch: async () => path } };
}

type Source = Omit<ImageSource, 'isolationLevel'>;

function bring(
  { driver }: DriverWorld,
  source: Source,
  tell: (progress: string) => void = () => {},
) {
  return driver.bring({ ...source, isolationLevel: 2 }, tell);
}

/** A world of its own is for who looks at which images are there, and what comes to them. */
async function start(t: TestContext, makeIts = sharedWorld): Promise<DriverWorld | undefined> {
  if (!needsBusybox(t)) return undefined;
  const world = await makeIts(t, subject);
  return needsLevel(t, world, 2) ? world : undefined;
}

async function ready(t: TestContext, world: DriverWorld, image: TestImage = {}) {
  const id = await bring(world, sourceOf(await makeImage(t, image)));
  return { image: id, isolationLevel: 2, env: {} };
}

describe('an image in a sandbox', () => {
  after(endSharedWorlds);

  test('is all that a command sees, beside its own folder', async (t) => {
    const world = await start(t);
    if (!world) return;
    const at = await ready(t, world, { files: { 'app/note': 'from the image' } });
    const { exit, stdout } = await world.run(
      [
        'sh',
        '-c',
        'cat /app/note; echo; ls /; pwd; id -u; echo kept >out; touch /tmp/a /run/b; touch /app/x; exit 7',
      ],
      at,
    );
    assert.equal(exit.exitCode, 7);
    // Where busybox needs libraries, they are in the image, too.
    const seen = stdout.replace(/^lib.*\n/gm, '').split('\n');
    const directories = ['app', 'bin', 'dev', 'etc', 'proc', 'run', 'sys', 'tmp', 'var', 'work'];
    assert.deepEqual(seen, ['from the image', ...directories, '/work', '1000', '']);
  });

  test('can be entered by shells and checks, though it has none of the programs for that', async (t) => {
    const world = await start(t);
    if (!world) return;
    const at = await ready(t, world, { config: { WorkingDir: '/app' }, files: { 'app/x': '' } });
    const attempt = await world.launch(['sh', '-c', 'echo own >/run/own; exec sleep 600'], at);
    await attempt.started;
    const check = (command: string) =>
      world.driver.check(attempt.key, ['sh', '-c', command], 60_000);
    assert.equal(await check('until [ -e /run/own ]; do sleep 0.05; done'), null);
    assert.match((await check('cat /run/own; pwd; exit 3')) ?? '', /status 3: \/app$/);
    assert.match((await check('grep Seccomp: /proc/self/status; exit 1')) ?? '', /2$/);
    await world.driver.signal(attempt.key, 'SIGKILL');
    await attempt.exited;
  });

  test('says what is run, by whom, where and with which variables', async (t) => {
    const world = await start(t);
    if (!world) return;
    const config = {
      Env: ['PATH=/bin', 'A=of the image', 'B=of the image'],
      Entrypoint: ['sh', '-c', 'echo "$A, $B, $1, $(id -u):$(id -g), $USER, $PWD"', 'sh'],
      Cmd: ['nothing'],
      User: 'web',
      WorkingDir: '/srv/app',
    };
    const at = { ...(await ready(t, world, { config })), env: { B: 'of the task' } };
    const [own, asked] = await Promise.all([world.run([], at), world.run(['asked for'], at)]);
    const rest = '33:34, web, /srv/app\n';
    assert.equal(own.stdout, `of the image, of the task, nothing, ${rest}`);
    assert.equal(asked.stdout, `of the image, of the task, asked for, ${rest}`);
  });

  test('writes where servers do, for itself alone, and ends by the signal that it names', async (t) => {
    const world = await start(t);
    if (!world) return;
    // More than a program writes to: what every Debian has there.
    const many = Array.from({ length: 3000 }, (_, at) => [`var/lib/dpkg/${at}`, ''] as const);
    const files = {
      ...Object.fromEntries(many),
      'var/log/own': 'of the image\n',
      'data/large/x': 'x'.repeat(2 << 20),
    };
    const config = { Volumes: { '/data': {}, '/etc': {} }, StopSignal: 'SIGQUIT' };
    const at = await ready(t, world, { files, config });
    const write =
      'whoami; echo more >>/var/log/own; echo b >/data/large/b; ls /data/large; ! rm /data/large/x; ! touch /etc/ld.so.preload';
    const wait = 'trap "echo quit; exit 3" QUIT; echo up; while :; do sleep 0.1; done';
    const attempt = await world.launch(['sh', '-c', `${write}; ${wait}`], at);
    await until('it is up', async () => (await attempt.stdout()).endsWith('up\n'));
    await world.driver.signal(attempt.key, 'SIGTERM');
    assert.equal((await attempt.exited).exitCode, 3);
    assert.equal(await attempt.stdout(), 'muster\nb\nx\nup\nquit\n');
    const { stdout } = await world.run(['sh', '-c', 'cat /var/log/own; ls /data/large'], at);
    assert.equal(stdout, 'of the image\nx\n');
  });

  test('shows it nothing more, whatever the image says of itself', async (t) => {
    const world = await start(t);
    if (!world) return;
    // In the language of bwrap(1): all of this machine, in place of /tmp.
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

  test('has volumes where it knows no folder, and none behind a link of its own', async (t) => {
    const world = await start(t);
    if (!world) return;
    const at = await ready(t, world);
    const write = ['sh', '-c', 'echo kept >/srv/data/a; cat /srv/data/a'];
    const { stdout } = await world.run(write, { ...at, volumes: { '/srv/data': 'data' } });
    assert.equal(stdout, 'kept\n');
    const known = {
      ...(await ready(t, world, { files: { 'usr/share/site/page': 'of the image\n' } })),
      volumes: { '/usr/share/site': 'site' },
    };
    const change = 'cat /usr/share/site/page; echo mine >/usr/share/site/page';
    const first = await world.run(['sh', '-c', change], known);
    const second = await world.run(['sh', '-c', change], known);
    assert.deepEqual([first.stdout, second.stdout], ['of the image\n', 'mine\n']);
    const missing = { ...at, volumes: { '/usr/new': 'data' } };
    await assert.rejects(world.run(['true'], missing), { code: 'INVALID_ARGUMENT' });
    const file = { ...at, volumes: { '/bin/sh/data': 'data' } };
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
      const at = await ready(t, world, { config: { WorkingDir }, files: { 'données/menü': '' } });
      const { stdout, stderr } = await world.run(['sh', '-c', 'pwd -P; echo * | grep -v "*"'], at);
      assert.equal(stdout, `${WorkingDir}\n${listing}`, stderr);
    }
  });

  test('cannot become root through a UID that overflows 32 bits', async (t) => {
    const world = await start(t);
    if (!world) return;
    for (const uid of [2 ** 32, -(2 ** 32)]) {
      const files = { 'etc/passwd': `app:x:${uid}:1::/:/bin/sh\n` };
      const at = await ready(t, world, { config: { User: 'app' }, files });
      const rejection = { code: 'INVALID_ARGUMENT', message: /invalid UID/ };
      await assert.rejects(world.run(['id', '-u'], at), rejection);
    }
  });

  test('cannot redirect mounts with its symbolic links', async (t) => {
    const world = await start(t);
    if (!world) return;
    const builtIn = ['proc', 'dev', 'tmp', 'work', 'run', 'sys', 'var'];
    const links = { ...Object.fromEntries(builtIn.map((name) => [name, 'etc'])), data: 'proc' };
    const at = await ready(t, world, { links, config: { Volumes: { '/data': {} } } });
    const script = `stat -c %F ${builtIn.join(' ')} | uniq; ls /etc/passwd /data/self/status`;
    const { stdout } = await world.run(['sh', '-c', `cd /; ${script}`], at);
    assert.equal(stdout, 'directory\n/data/self/status\n/etc/passwd\n');
    for (const mountPoint of ['/data', '/data/self']) {
      const run = world.run(['true'], { ...at, volumes: { [mountPoint]: 'linked' } });
      await assert.rejects(run, { code: 'INVALID_ARGUMENT', details: /link/ });
    }
  });

  test('reports file system errors without host paths', async (t) => {
    const world = await start(t);
    if (!world) return;
    const tooLong = `/${'x'.repeat(300)}`;
    const at = await ready(t, world);
    for (const fail of [
      () => ready(t, world, { config: { WorkingDir: tooLong } }),
      () => ready(t, world, { config: { WorkingDir: '/a\0b' } }),
      () => world.run(['true'], { ...at, volumes: { [tooLong]: 'long' } }),
    ]) {
      await assert.rejects(fail, (error: unknown) => {
        assert.ok(error instanceof MusterError);
        assert.equal(error.code, 'INVALID_ARGUMENT');
        assert.ok(!`${error.message} ${error.details}`.includes(world.root), error.details);
        return true;
      });
    }
  });

  test('is unpacked once, whoever runs it, and stays the same', async (t) => {
    const world = await start(t, makeWorld);
    if (!world) return;
    const source = sourceOf(await makeImage(t));
    const ids = await Promise.all([1, 2, 3].map(() => bring(world, source)));
    assert.equal(new Set(ids).size, 1);
    const again = await bring(world, {
      ...source,
      archive: { sha256: String(source.archive?.sha256), fetch: () => assert.fail('it is here') },
    });
    const at = { image: again, isolationLevel: 2 };
    const { exit } = await world.run(
      ['sh', '-c', 'echo evil >/etc/passwd; rm -r /bin; ls /bin'],
      at,
    );
    assert.equal(exit.exitCode, 0);
    assert.deepEqual(await readdir(join(world.root, '.exec', 'images')), ids.slice(0, 1));
  });

  test('may be packed, in the format of Docker or OCI', async (t) => {
    const world = await start(t, makeWorld);
    if (!world) return;
    for (const isOci of [false, true]) {
      const path = await makeImage(t, { isOci });
      execFileSync('gzip', ['-k', path]);
      for (const archive of [path, `${path}.gz`]) {
        const image = await bring(world, sourceOf(archive));
        const { stdout } = await world.run([], { image, isolationLevel: 2, env: {} });
        assert.equal(stdout, 'its own\n');
      }
    }
  });

  test('comes from a registry, and is asked for again only when it has changed', async (t) => {
    const world = await start(t, makeWorld);
    if (!world) return;
    const registry = await startRegistry(t, await makeImage(t, { isOci: true }));
    const { name } = registry;
    const told: string[] = [];
    const image = await bring(world, { name }, (progress) => told.push(progress));
    const { stdout } = await world.run([], { image, isolationLevel: 2, env: {} });
    assert.equal(stdout, 'its own\n');
    assert.match(told.at(-1) ?? '', /^fetching 127.*: 100 % of \d+ MiB$/);

    registry.asked.length = 0;
    assert.equal(await bring(world, { name }), image);
    assert.ok(registry.asked.every((line) => line.startsWith('HEAD') || line === 'GET /token'));
    assert.equal(await bring(world, { name: `${name}@${registry.digest}` }), image);
    // What is here can be run while the registry is away.
    registry.fault = 'busy';
    assert.equal(await bring(world, { name }), image);
    await assert.rejects(bring(world, { name: name.replace(':1', ':2') }), /is busy/);
    registry.fault = 'none';
    await assert.rejects(bring(world, { name: name.replace(':1', ':2') }), /image not found/);
  });

  test('comes from another machine when its registry is away, if that is what its digest says', async (t) => {
    const world = await start(t, makeWorld);
    if (!world) return;
    const directory = await mkdtemp(join(tmpdir(), 'muster-images-'));
    t.after(() => rm(directory, { recursive: true, force: true }));
    const storeOf = (machine: string) =>
      new ImageStore(join(directory, machine), createSystemClock());
    const nas = storeOf('nas');
    const other = storeOf('other');
    const registry = await startRegistry(t, await makeImage(t, { isOci: true }));
    const name = `${registry.name}@${registry.digest}`;
    await nas.bring({ name, isolationLevel: 2 }, silent);
    registry.fault = 'busy';
    await assert.rejects(bring(world, { name, fromMember: async () => 'nobody has it' }), {
      details: /nobody has it$/,
    });
    const from = async (store: Pick<ImageStore, 'find' | 'pack'>, change = (it: Buffer) => it) => {
      const held = await store.find(name);
      assert.equal(held?.digest, registry.digest);
      const body = Buffer.concat(await (await store.pack(name)).toArray());
      return { ...held, node: 'nas', body: Readable.from([change(body)]) };
    };
    const replaced = (bytes: Buffer) => bytes.toString('latin1').replace('its own', 'not own');
    const lies = {
      'another layer': (bytes: Buffer) =>
        bytes.fill(7, bytes.length - 60_000, bytes.length - 50_000),
      'another command': (bytes: Buffer) => Buffer.from(replaced(bytes), 'latin1'),
      'less than all': (bytes: Buffer) => bytes.subarray(0, 40_000),
    };
    for (const [lie, change] of Object.entries(lies)) {
      const told = bring(world, { name, fromMember: () => from(nas, change) });
      const refusal = { code: 'UNAVAILABLE', message: /the image from nas does not match/ };
      await assert.rejects(told, refusal, lie);
    }
    const told: string[] = [];
    const image = await bring(world, { name, fromMember: () => from(nas) }, (it) => told.push(it));
    const { stdout } = await world.run([], { image, isolationLevel: 2, env: {} });
    assert.equal(stdout, 'its own\n');
    assert.match(told[0] ?? '', /^fetching 127.*: \d+ % of .* from nas$/);
    // Who has it from there can send it, too.
    const { driver } = world;
    const second = {
      find: (it: string) => driver.findImage(it),
      pack: (it: string) => driver.packImage(it),
    };
    await other.bring({ name, isolationLevel: 2, fromMember: () => from(second) }, silent);
    assert.equal(await other.find(name.replace(/\w{4}$/, '0000')), null);
  });

  test('that a machine gives for a name is that name for whom it was asked, and for nobody else', async (t) => {
    const world = await start(t, makeWorld);
    if (!world) return;
    const directory = await mkdtemp(join(tmpdir(), 'muster-images-'));
    t.after(() => rm(directory, { recursive: true, force: true }));
    const machine = new ImageStore(directory, createSystemClock());
    const registry = await startRegistry(t, await makeImage(t, { isOci: true }));
    await machine.bring({ name: registry.name, isolationLevel: 2 }, silent);
    const held = await machine.find(registry.name);
    assert.equal(held?.digest, registry.digest);
    const fromMember = async () => ({
      digest: registry.digest,
      sizeBytes: 1,
      node: 'laptop',
      body: await machine.pack(registry.name),
    });
    const nobody = async () => 'nobody has it';
    const name = '127.0.0.1:9/shop/app:1';
    const image = await bring(world, { name, account: 'ann', fromMember });
    assert.equal(await bring(world, { name, account: 'ann', fromMember: nobody }), image);
    await assert.rejects(bring(world, { name, account: 'bob', fromMember: nobody }));
    // Others would believe this machine, which may be the controller's.
    assert.equal(await world.driver.findImage(name), null);
  });

  test('comes to who wants it, whatever the registry sends that somebody else has it from', async (t) => {
    const world = await start(t, makeWorld);
    if (!world) return;
    const archive = await makeImage(t, { isOci: true });
    const bad = await startRegistry(t, archive);
    const good = await startRegistry(t, archive);
    bad.fault = 'endless';
    const end = new AbortController();
    const coming = bring(world, { name: bad.name, abort: end.signal });
    coming.catch(() => {});
    await until('it is being sent', () => bad.endless > 0);
    const image = await bring(world, { name: good.name });
    const { stdout } = await world.run([], { image, isolationLevel: 2, env: {} });
    assert.equal(stdout, 'its own\n');
    end.abort();
    await coming.catch(() => {});
    assert.equal(await bring(world, { name: good.name }), image);
  });

  test('is what the registry says it is, or is not run', async (t) => {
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

  test('that cannot be used is refused, with the reason', async (t) => {
    const world = await start(t, makeWorld);
    if (!world) return;
    const path = await makeImage(t);
    const text = `${path}.txt`;
    await writeFile(text, 'this is no image');
    const cut = `${path}.cut`;
    await writeFile(cut, readFileSync(path).subarray(0, 100_000));
    const other = await makeImage(t, { architecture: 's390x' });
    const cases: readonly (readonly [string, RegExp])[] = [
      [text, /damaged|truncated/],
      [cut, /truncated/],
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
    const mute = await ready(t, world, { config: { Cmd: null } });
    await assert.rejects(world.run([], mute), /no default command/);
  });
});
