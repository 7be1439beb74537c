/** Attacks the subprocesses that handle images. The suite runs it as root and as an ordinary user. */
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import * as fs from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { type TestContext, test } from 'node:test';
import { gzipSync } from 'node:zlib';
import { makeImage, needsBusybox } from '../../../tests/support/images.ts';
import { startRegistry } from '../../../tests/support/test-registry.ts';
import { until } from '../../../tests/support/until.ts';
import { Directory } from '../../lib/linux/directory.ts';
import { Slots } from '../../lib/slots.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import { startConfinedHelper } from '../../lib/system/confined-process.ts';
import { serviceUids } from '../../lib/system/service-users.ts';
import { tarEnd } from '../../lib/tar.ts';
import { checkCopies } from './attempt-image.ts';
import { ImageStore } from './image-store.ts';
import { imageMountPoints, imageNetworkFiles } from './model/image-paths.ts';
import type { imageOperations } from './protocol.ts';
import { imageCacheFor } from './testing/image-cache.ts';
import { rawEntry, rawLink } from './testing/raw-tar.ts';
import { sealImageRoot } from './unpack-image.ts';
import { digestOf } from './write-archive.ts';

const ownUid = process.getuid?.() ?? 0;
const isRoot = ownUid === 0;
const canChroot = isRoot || spawnSync('unshare', ['-Urn', 'true']).status === 0;
const attemptUid = isRoot ? 54_321 : undefined;
const clock = createSystemClock();
const silent = () => {};
const invalidResult = { code: 'INVALID_ARGUMENT', message: /invalid result/ };

/** Creates an image store next to a file that no image may reach. */
function setUp(t: TestContext) {
  const home = fs.realpathSync(fs.mkdtempSync(join(tmpdir(), 'muster-confined-')));
  t.after(() => fs.rmSync(home, { recursive: true, force: true }));
  const secret = join(home, 'secret');
  fs.writeFileSync(secret, 'secret', { mode: 0o600 });
  const path = join(home, 'images');
  const store = new ImageStore(path, clock);
  const pull = (bytes: Buffer) => {
    const archive = { sha256: digestOf(bytes).slice(7), fetch: async () => Readable.from([bytes]) };
    return store.pullImage({ name: './image.tar', isolationLevel: 'sandbox', archive }, silent);
  };
  return { home, secret, path, store, pull };
}

function archiveOf(layers: readonly Buffer[], config: object = {}): Buffer {
  const manifest = [{ Config: 'config', Layers: layers.map((_, index) => String(index)) }];
  return Buffer.concat([
    rawEntry('manifest.json', '0', JSON.stringify(manifest)),
    rawEntry('config', '0', Buffer.from(JSON.stringify(config)).toString('latin1')),
    ...layers.map((layer, index) => rawEntry(String(index), '0', layer.toString('latin1'))),
    tarEnd,
  ]);
}

/** An image with a layer that expands to 60 GiB, which takes minutes to verify. */
function makeBomb() {
  const member = gzipSync(Buffer.alloc(64 << 20));
  const config = { rootfs: { diff_ids: [digestOf('')] } };
  const bytes = archiveOf([Buffer.concat(Array.from({ length: 960 }, () => member))], config);
  return { bytes, digest: digestOf(JSON.stringify(config)) };
}
const bomb = makeBomb();

/** Waits until a subprocess of this test has installed its seccomp filter, which is its last step. */
function findSubprocess(argument: string) {
  const filtersOf = (status: string) => status.match(/^Seccomp(_filters)?:.*$/gm)?.join();
  const inherited = filtersOf(fs.readFileSync('/proc/self/status', 'utf8'));
  return until(`${argument} has dropped its privileges`, () => {
    const children = fs.readdirSync('/proc').flatMap((name) => {
      const status = readProcess(name, 'status');
      const isChild = status.includes(`\nPPid:\t${process.pid}\n`);
      const isMatch = isChild && readProcess(name, 'cmdline').includes(argument);
      return isMatch && filtersOf(status) !== inherited ? [{ pid: Number(name), status }] : [];
    });
    return children.length === 1 && children[0];
  });
}

/** Returns '' if the process has exited. */
function readProcess(pid: string, file: string): string {
  try {
    return fs.readFileSync(`/proc/${pid}/${file}`, 'utf8');
  } catch {
    return '';
  }
}

function assertUser(status: string, serviceUid: number): void {
  assert.match(status, new RegExp(`^Uid:(\\s+${isRoot ? serviceUid : ownUid}){4}$`, 'm'));
  assert.match(status, /^NoNewPrivs:\s+1$/m);
  if (!isRoot) return;
  assert.match(status, new RegExp(`^Gid:(\\s+${serviceUid}){4}$`, 'm'));
  assert.match(status, /^Groups:\s*$/m);
  assert.match(status, /^CapPrm:\s+0+$/m);
}

test('the unpacking process is unprivileged and confined, and its crash fails only its pull', async (t) => {
  const { path, store, pull } = setUp(t);
  const content = {
    digest: bomb.digest,
    sender: 'nas',
    fetch: async () => Readable.from([bomb.bytes]),
  };
  const source = { name: '127.0.0.1:9/bomb', isolationLevel: 'sandbox', content } as const;
  const failure = store.pullImage(source, silent).catch((error: unknown) => error);
  const { pid, status } = await findSubprocess('__image');
  assertUser(status, serviceUids.files);
  if (canChroot) {
    assert.match(fs.readlinkSync(`/proc/${pid}/root`), new RegExp(`^${path}/[^/]+\\.new$`));
    assert.deepEqual(fs.readdirSync(`/proc/${pid}/root/`).toSorted(), ['packed', 'unpacked']);
  }
  const other = pull(archiveOf([rawEntry('file', '0')]));
  process.kill(pid, 'SIGKILL');
  assert.match(String(await failure), /the process that unpacks the image exited unexpectedly/);
  const id = await other;
  assert.deepEqual(fs.readdirSync(path), [id]);
});

test('the registry client is unprivileged, and a pull survives its crash', async (t) => {
  if (!needsBusybox(t)) return;
  const { home, path, store } = setUp(t);
  const registry = await startRegistry(t, await makeImage(t, { isOci: true }));
  const images = imageCacheFor(store, join(home, 'image-cache'));
  registry.fault = 'endless';
  const pulled = images.pull({ name: registry.name, isolationLevel: 'sandbox' }, silent);
  await until('the download has started', () => registry.endless > 0);
  const { pid, status } = await findSubprocess('__registry');
  assertUser(status, serviceUids.registry);
  process.kill(pid, 'SIGKILL');
  registry.fault = 'none';
  const id = await pulled;
  assert.deepEqual(fs.readdirSync(path), [id]);
});

test('a decompression bomb ends at the time limit, at the memory limit or on cancellation', async (t) => {
  const { home } = setUp(t);
  fs.writeFileSync(join(home, 'packed'), bomb.bytes);
  fs.chmodSync(join(home, 'packed'), 0o644);
  fs.chmodSync(home, 0o755);
  using directory = Directory.open(home);
  const usual = {
    name: 'the process',
    slots: new Slots(1),
    directory,
    uid: serviceUids.files,
    clock,
    timeoutMs: 1e6,
    memoryBytesMax: 2 ** 30,
  };
  for (const [limit, message] of [
    [() => ({ timeoutMs: 500 }), /did not finish within 1 seconds/],
    [() => ({ memoryBytesMax: 1 << 20 }), /exceeded its memory limit/],
    [() => ({ signal: AbortSignal.timeout(500) }), /./],
  ] as const) {
    await using helper = await startConfinedHelper<typeof imageOperations>('__image', {
      ...usual,
      ...limit(),
    });
    await assert.rejects(helper.call('readArchive', { digest: bomb.digest }), { message });
    await helper.exited;
  }
});

test('a confined process cannot start programs, open sockets or change its root directory', () => {
  const script = `
    const { prepareSyscallFilter } = await import('../../lib/linux/restrict-syscalls.ts');
    const { openCLibrary } = await import('../../lib/system/libc.ts');
    const { fork, execv, socket, chroot, kill } = openCLibrary({
      fork: { args: [], returns: 'int' },
      execv: { args: ['ptr', 'ptr'], returns: 'int' },
      socket: { args: ['int', 'int', 'int'], returns: 'int' },
      chroot: { args: ['ptr'], returns: 'int' },
      kill: { args: ['int', 'int'], returns: 'int' },
    });
    prepareSyscallFilter({ allowsSockets: false })();
    const exec = execv(Buffer.from('/bin/true\\0'), Buffer.alloc(8));
    console.log([exec, fork(), socket(1, 1, 0), chroot(Buffer.from('/\\0')), kill(process.ppid, 0)].join());`;
  const output = execFileSync(process.execPath, ['-e', script], {
    cwd: import.meta.dirname,
    encoding: 'utf8',
  });
  assert.equal(output, '-1,-1,-1,-1,-1\n');
});

test('links, whiteouts, odd names, devices and setuid files have no effect outside an image', async (t) => {
  const { home, secret, path, pull } = setUp(t);
  const lower = [
    rawLink('absolute', home),
    rawLink('relative', '../../../..'),
    rawLink('etc/passwd', secret),
    rawEntry('setuid', '0', 'x', 0o6777),
    rawEntry('open', '5', '', 0o1777),
    rawEntry('\xff\xc0\xae\n', '0'),
    ...['3', '4', '6'].map((type) => rawEntry(`special${type}`, type)),
  ];
  const upper = ['absolute/.wh.secret', 'relative/secret', 'absolute/.wh..wh..opq', 'absolute/new'];
  const layers = [lower, upper.map((name) => rawEntry(name, '0', 'evil'))].map((it) =>
    Buffer.concat(it),
  );
  const id = await pull(
    archiveOf(layers, { config: { WorkingDir: '/\u012e\u012e/\u012e\u012e/secret' } }),
  );
  const root = join(path, id, 'root');
  const unsafe = [
    '!',
    '-type',
    'l',
    '(',
    '-perm',
    '/7022',
    '-o',
    '!',
    '-type',
    'f',
    '!',
    '-type',
    'd',
    ')',
  ];
  assert.equal(
    String(execFileSync('find', [join(path, id), ...unsafe, '-o', '!', '-uid', `${ownUid}`])),
    '',
  );
  assert.equal(String(execFileSync('find', [root, '-name', 'special*'])), '');
  assert.equal(fs.statSync(join(root, 'setuid')).mode & 0o7777, 0o755);
  assert.ok(fs.existsSync(Buffer.from(`${root}/\xff\xc0\xae\n`, 'latin1')));
  assert.equal(fs.readFileSync(join(path, id, 'passwd'), 'utf8'), '');
  for (const entry of [
    rawLink('hard', secret, '1'),
    rawLink('hard', '../../packed', '1'),
    rawEntry('../../../../secret', '0', 'evil'),
    rawEntry('.wh...', '0'),
  ])
    await assert.rejects(pull(archiveOf([entry])), { code: 'INVALID_ARGUMENT' });
  assert.deepEqual(fs.readdirSync(path), [id]);
  assert.deepEqual(fs.readdirSync(home).toSorted(), ['images', 'secret']);
  assert.deepEqual([fs.readFileSync(secret, 'utf8'), fs.statSync(secret).nlink], ['secret', 1]);
});

test('the files that a compromised unpacking process leaves are reset or rejected', async (t) => {
  const { home, secret } = setUp(t);
  using directory = Directory.open(home);
  const mountPoints = `mkdir -p etc .${imageMountPoints.join(' .')}; touch .${imageNetworkFiles.join(' .')}`;
  const seal = (script: string) => {
    execFileSync('sh', ['-ec', `rm -rf root; mkdir root; cd root; ${mountPoints}; ${script}`], {
      cwd: home,
    });
    return sealImageRoot(directory);
  };
  await seal('touch file; chmod 6777 file; chmod 777 etc; ln -s ../secret link');
  const modes = ['root/file', 'root/etc', 'secret'].map(
    (it) => fs.statSync(join(home, it)).mode & 0o7777,
  );
  assert.deepEqual(modes, [0o755, 0o755, 0o600]);
  for (const script of [
    'mkfifo fifo',
    'ln ../secret hard',
    'rmdir proc; ln -s etc proc',
    'cd ..; mv root moved; ln -s moved root',
  ])
    await assert.rejects(seal(script), invalidResult, script);
  assert.equal(fs.statSync(secret).mode & 0o777, 0o600);
});

test('the mounts that a compromised copying process returns are rejected', (t) => {
  const { home } = setUp(t);
  const script =
    'mkdir -p etc var/big data own/0/big own/0/link; ln -s / var/link; ln -s / own/1; ln -s / link';
  execFileSync('sh', ['-ec', script], { cwd: home });
  using directory = Directory.open(home);
  const check = (copied: string[], readOnlyPaths: string[] = []) =>
    checkCopies({ copied, readOnlyPaths }, directory, directory, []);
  check(['/var'], ['/var/big']);
  for (const copied of [['/etc'], ['/link'], ['/var/../etc'], ['/'], ['/var', '/data']])
    assert.throws(() => check(copied), invalidResult, copied.join());
  for (const path of ['/var/link', '/var/link/etc', '/var/../etc', '/etc', '/var/big\0'])
    assert.throws(() => check(['/var'], [path]), invalidResult, path);
});

test('volumes and writable copies belong to the attempt, and no link in the image is followed', async (t) => {
  const { home, secret, path, store, pull } = setUp(t);
  const layer = [
    rawEntry('data/\xff', '0', 'content'),
    rawLink('data/hard', 'data/\xff', '1'),
    rawLink('data/link', secret),
    rawLink('var/link', secret),
    rawLink('home', home),
  ];
  const id = await pull(
    archiveOf([Buffer.concat(layer)], { config: { Volumes: { '/home': {} } } }),
  );
  // The second volume is on another file system, where a rename is impossible.
  const otherDisk = fs.mkdtempSync('/dev/shm/muster-volume-');
  t.after(() => fs.rmSync(otherDisk, { recursive: true }));
  for (const parent of [home, otherDisk]) {
    const files = join(parent, 'files');
    fs.mkdirSync(files);
    const directory = fs.mkdtempSync(join(home, 'attempt-'));
    const request = {
      directory,
      uid: attemptUid,
      mountPaths: ['/data'],
      volumes: { '/data': files },
    };
    const { writableCopies } = await store.use(id, request);
    assert.deepEqual(writableCopies.copied, [['own/0', '/var']]);
    const links = [join(files, 'link'), join(directory, 'own/0/link')];
    assert.deepEqual(
      links.map((link) => fs.readlinkSync(link)),
      [secret, secret],
    );
    const { uid, nlink, size } = fs.statSync(join(files, 'hard'));
    assert.deepEqual([uid, nlink, size], [attemptUid ?? ownUid, 2, 'content'.length]);
    const throughLink = store.use(id, { ...request, mountPaths: ['/home/new'], volumes: {} });
    await assert.rejects(throughLink, { details: /symbolic link/ });
  }
  assert.ok(!fs.existsSync(join(home, 'new')));
  assert.deepEqual(fs.readdirSync(join(path, id, 'staging')), []);
});
