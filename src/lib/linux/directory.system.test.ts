/** Attacks `Directory` with hostile paths and entries, once for each way to resolve a path. */
import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import * as fs from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, type TestContext, test } from 'node:test';
import { Directory, type RelativePath } from './directory.ts';
import { type Resolver, resolveByComponent, tryOpenat2 } from './open-beneath.ts';

const isRoot = process.getuid?.() === 0;
const ownUid = process.getuid?.() ?? 0;
const otherUid = isRoot ? 12_345 : ownUid;

/** Has no fallback, so that the tests see only the system call's decisions. */
const onlyOpenat2: Resolver = (fd, names) => {
  const opened = tryOpenat2(fd, names);
  if (opened === undefined) throw new Error('openat2 failed');
  return opened;
};

function hasOpenat2(): boolean {
  try {
    using root = Directory.open('/', onlyOpenat2);
    return root.stat('proc/version') !== undefined;
  } catch {
    return false;
  }
}

/** Every operation that reads or changes an entry. `read` and `stat` return undefined on failure. */
function operationsOn(directory: Directory, path: RelativePath) {
  return {
    open: async () => (await directory.openFile(path, fs.constants.O_RDWR)).close(),
    openDescriptor: async () => fs.closeSync(directory.openDescriptor(path, 'file', 0)),
    chmod: () => directory.chmod(path, 0o777),
    chown: () => directory.chown(path, otherUid, otherUid),
    chownTree: () => directory.chownTree(path, otherUid),
    create: async () => (await directory.createFile(path, 0o600)).close(),
    makeDirectory: () => directory.makeDirectory(path, 0o700),
    write: () => directory.writeFile(path, 'changed', 0o600),
    rename: () => directory.rename(path, 'moved'),
    remove: () => directory.remove(path),
  };
}

const resolvers = [
  ['openat2', onlyOpenat2, !hasOpenat2() && 'openat2 is not available'],
  ['the fallback', resolveByComponent, false],
] as const;

for (const [name, resolver, skip] of resolvers) {
  /** Creates `inside/`, which is the handle's directory, next to `outside/secret`. */
  const setUp = (t: TestContext) => {
    const root = fs.mkdtempSync(join(tmpdir(), 'muster-directory-'));
    const inside = join(root, 'inside');
    const outside = join(root, 'outside');
    for (const path of [inside, outside]) fs.mkdirSync(path);
    const secret = join(outside, 'secret');
    fs.writeFileSync(secret, 'secret', { mode: 0o600 });
    const directory = Directory.open(inside, resolver);
    t.after(() => {
      directory[Symbol.dispose]();
      execFileSync('rm', ['-rf', root]);
    });
    const assertUntouched = () => {
      const { uid, mode } = fs.statSync(secret);
      assert.deepEqual(
        [fs.readdirSync(outside), fs.readFileSync(secret, 'utf8'), uid, mode & 0o777],
        [['secret'], 'secret', ownUid, 0o600],
      );
    };
    return { directory, inside, outside, secret, assertUntouched };
  };

  describe(`a directory handle that uses ${name}`, { skip }, () => {
    test('rejects paths that leave the directory or pass through a symbolic link', async (t) => {
      const { directory, inside, outside, secret, assertUntouched } = setUp(t);
      fs.mkdirSync(join(inside, 'a/b'), { recursive: true });
      fs.writeFileSync(join(inside, 'a/b/secret'), '');
      const links = { absolute: outside, 'a/b/up': '../../../outside', inner: 'a/b' };
      for (const [path, target] of Object.entries(links))
        fs.symlinkSync(target, join(inside, path));
      const viaLinks = Object.keys(links).map((path) => `${path}/secret`);
      const dotted = ['../outside/secret', 'a/../../outside/secret', '..\0/outside/secret', '..'];
      for (const path of [secret, ...dotted, Buffer.from('../outside/secret'), ...viaLinks]) {
        for (const [operation, run] of Object.entries(operationsOn(directory, path)))
          await assert.rejects(run, Error, `${operation} ${String(path)}`);
        assert.equal(directory.stat(path), undefined);
        assert.equal(await directory.read(path, 10), undefined);
      }
      for (const path of Object.keys(links)) {
        await assert.rejects(directory.list(path));
        await directory.removeTree(path);
      }
      assertUntouched();
    });

    test('acts on a final symbolic link itself, never on its target', async (t) => {
      const { directory, inside, secret, assertUntouched } = setUp(t);
      for (const run of Object.values(operationsOn(directory, 'link'))) {
        fs.rmSync(join(inside, 'link'), { force: true });
        fs.symlinkSync(secret, join(inside, 'link'));
        assert.equal(await directory.read('link', 10), undefined);
        await run().catch(() => undefined);
        assertUntouched();
      }
    });

    test('uses odd encodings literally', async (t) => {
      const { directory, inside, assertUntouched } = setUp(t);
      const overlongDots = Buffer.from([0xc0, 0xae, 0xc0, 0xae]);
      const texts = [
        '\\x2E\\x2E',
        '..\\outside',
        '%2e%2e',
        '\u2025',
        '\u012e\u012e',
        '.. ',
        'a\nb',
      ];
      for (const odd of [
        overlongDots,
        Buffer.from([0xff]),
        ...texts.map((text) => Buffer.from(text)),
      ]) {
        const parent = Buffer.concat([odd, Buffer.from('/outside')]);
        const path = Buffer.concat([parent, Buffer.from('/secret')]);
        await directory.makeDirectory(parent, 0o700);
        await directory.writeFile(path, 'mine', 0o600);
        assert.equal(
          fs.readFileSync(Buffer.concat([Buffer.from(`${inside}/`), path]), 'utf8'),
          'mine',
        );
        assert.equal(String((await directory.read(path, 2, 'end'))?.bytes), 'ne');
      }
      assertUntouched();
    });

    test('never opens a FIFO or a device as a file', async (t) => {
      const { directory, inside } = setUp(t);
      execFileSync('mkfifo', [join(inside, 'fifo')]);
      using devices = Directory.open('/dev', resolver);
      for (const [parent, path] of [
        [directory, 'fifo'],
        [devices, 'zero'],
      ] as const) {
        await assert.rejects(parent.openFile(path), /is not a regular file/);
        assert.throws(() => parent.openDescriptor(path, 'file', 0), /is not a file/);
        assert.equal(await parent.read(path, 10), undefined);
      }
      assert.throws(() => devices.openDescriptor('zero', 'FIFO', 0), /is not a FIFO/);
      fs.closeSync(directory.openDescriptor('fifo', 'FIFO', 0));
    });

    test('stays inside while another process swaps a directory for a symbolic link', async (t) => {
      const { directory, inside, outside, assertUntouched } = setUp(t);
      fs.mkdirSync(join(inside, 'a/real'), { recursive: true });
      fs.symlinkSync(outside, join(inside, 'a/link'));
      const swap = `const { renameSync: move } = require('node:fs');
        for (;;) for (const name of ['real', 'link']) { move(name, 'b'); move('b', name); }`;
      const attacker = spawn(process.execPath, ['-e', swap], { cwd: join(inside, 'a') });
      try {
        const seen = { directory: 0, link: 0 };
        while (seen.directory < 30 || seen.link < 30) {
          assert.equal(attacker.exitCode, null);
          const found = directory.stat('a/b');
          if (found) seen[found.isDirectory() ? 'directory' : 'link'] += 1;
          assert.notEqual(String((await directory.read('a/b/secret', 10))?.bytes), 'secret');
          const { write, chmod, chown, remove } = operationsOn(directory, 'a/b/secret');
          for (const run of [write, chmod, chown, remove]) await run().catch(() => undefined);
        }
      } finally {
        attacker.kill('SIGKILL');
        await once(attacker, 'exit');
      }
      assertUntouched();
    });

    test("changes a tree's owner, but not through links, and clears setuid bits", {
      skip: !isRoot && 'only root can change file ownership',
    }, async (t) => {
      const { directory, inside, secret, assertUntouched } = setUp(t);
      fs.mkdirSync(join(inside, 'a'));
      fs.writeFileSync(join(inside, 'a/program'), '');
      fs.symlinkSync(secret, join(inside, 'a/link'));
      await directory.chownTree('', 111);
      fs.chmodSync(join(inside, 'a/program'), 0o6755);
      fs.linkSync(secret, join(inside, 'a/hard'));
      await directory.chownTree('', 222, 111);
      const owners = ['', 'a', 'a/program', 'a/link'].map((path) => directory.stat(path)?.uid);
      assert.deepEqual(owners, [222, 222, 222, 222]);
      assert.equal((directory.stat('a/program')?.mode ?? 0) & 0o7777, 0o755);
      assertUntouched();
    });

    test('handles a tree that is deeper than the longest path', async (t) => {
      const { directory } = setUp(t);
      let deepest = directory.openDirectory('');
      for (let depth = 0; depth < 600; depth++) {
        using parent = deepest;
        await parent.makeDirectory('directory', 0o700);
        deepest = parent.openDirectory('directory');
      }
      deepest[Symbol.dispose]();
      await directory.chownTree('directory', otherUid);
      await directory.removeTree('directory');
      assert.deepEqual(await directory.list(), []);
    });

    test('completes an operation after the handle is closed, and leaks no descriptor', async (t) => {
      const { directory, inside } = setUp(t);
      const inner = directory.openDirectory('');
      const made = inner.makeDirectory('a/b', 0o700);
      inner[Symbol.dispose]();
      await made;
      assert.throws(() => inner.fd, /closed/);
      using nested = directory.openDirectory('a/b');
      const inherited = execFileSync('ls', ['-l', '/proc/self/fd/'], { encoding: 'utf8' });
      assert.ok(!inherited.includes(inside), inherited);
      // Other descriptors, such as that of the listing itself, may close before their entries are read.
      const open = await Promise.all(
        fs
          .readdirSync('/proc/self/fd')
          .map((fd) => fs.promises.readlink(`/proc/self/fd/${fd}`).catch(() => '')),
      );
      assert.equal(open.filter((path) => path.includes(inside)).length, 2, open.join());
      assert.equal(nested.realPath(), join(fs.realpathSync(inside), 'a/b'));
    });
  });
}
