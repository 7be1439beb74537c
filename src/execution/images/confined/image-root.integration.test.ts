/** Tests for layer extraction, including attempts to escape the image root. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { existsSync, mkdtempSync, readFileSync, rmSync, statSync } from 'node:fs';
import { readdir } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { tarHeader } from '../../../lib/tar.ts';
import { rawEntry, rawLink } from '../testing/raw-tar.ts';
import { ImageRoot } from './image-root.ts';

const unlimited = { count: () => undefined };

/** Creates an empty root directory, next to a directory that layers must not be able to reach. */
function makeRoot(t: TestContext) {
  const directory = mkdtempSync(join(tmpdir(), 'muster-root-'));
  t.after(() => rmSync(directory, { recursive: true, force: true }));
  const outside = join(directory, 'outside');
  execFileSync('sh', [
    '-c',
    'mkdir "$1/root" "$1/outside" && echo safe >"$1/outside/file"',
    'sh',
    directory,
  ]);
  return { path: join(directory, 'root'), outside };
}

/** Runs a script in an empty directory and returns the result as a tar archive. */
function layer(script: string, ...args: readonly string[]): Iterable<Buffer> {
  const pack = `cd $(mktemp -d) && { ${script}\n} >/dev/null && exec tar -cP`;
  return [execFileSync('sh', ['-c', `${pack} $(ls -A)`, 'sh', ...args])];
}

async function* chunks(all: Iterable<Buffer>) {
  yield* all;
}

test('layers are applied in order, and whiteouts delete lower entries', async (t) => {
  const { path } = makeRoot(t);
  const root = new ImageRoot(path, unlimited);
  const first =
    'mkdir -p a/deep b usr/lib; echo 1 >a/1; echo 1 >a/deep/1; echo 1 >b/1; ln -s usr/lib lib; echo 1 >gone; echo 1 >same';
  await root.apply(chunks(layer(first)));
  const second =
    'mkdir -p a lib b; echo 2 >a/2; touch a/.wh..wh..opq .wh.gone; rmdir lib b; echo 2 >b; echo 2 >same; chmod 700 same';
  await root.apply(chunks(layer(second)));
  assert.deepEqual(await readdir(join(path, 'a')), ['2']);
  assert.ok(!existsSync(join(path, 'gone')));
  assert.equal(readFileSync(join(path, 'b'), 'utf8'), '2\n');
  // Files are readable by all, executable by all if their owner can execute them, and read-only for
  // others.
  assert.equal(statSync(join(path, 'same')).mode & 0o777, 0o755);
  assert.equal(statSync(join(path, 'a', '2')).mode & 0o777, 0o644);
});

test('symbolic links resolve inside the image root', async (t) => {
  const { path, outside } = makeRoot(t);
  const root = new ImageRoot(path, unlimited);
  await root.apply(chunks(layer('ln -s "$1" a; ln -s ../../../../.. b; ln -s /b/x c', outside)));
  const through =
    'mkdir a b c; for i in a b c; do echo evil >$i/file; done; exec tar -cP a/file b/file c/file; :';
  const archive = execFileSync('sh', ['-c', `cd $(mktemp -d) && ${through}`]);
  await root.apply(chunks([archive]));
  assert.equal(readFileSync(join(outside, 'file'), 'utf8'), 'safe\n');
  assert.equal(readFileSync(join(path, outside, 'file'), 'utf8'), 'evil\n');
  assert.equal(readFileSync(join(path, 'file'), 'utf8'), 'evil\n');
  assert.equal(readFileSync(join(path, 'x', 'file'), 'utf8'), 'evil\n');
});

test('path traversal and symbolic link loops are rejected', async (t) => {
  const { path, outside } = makeRoot(t);
  const apply = async (archive: Buffer) => new ImageRoot(path, unlimited).apply(chunks([archive]));
  const packed = (script: string) =>
    execFileSync('sh', ['-c', `cd $(mktemp -d) && ${script}`, 'sh', outside]);
  await assert.rejects(
    apply(packed('mkdir a; echo evil >file; cd a; tar -cP ../file')),
    /outside its root/,
  );
  await assert.rejects(
    apply(packed('ln -s x y; ln -s y x; mkdir z; echo 1 >z/1; tar -c x y --transform s,z,x, z/1')),
    /symbolic link loop/,
  );
  const deep = 'touch f; exec tar -cP --transform "s,f,$(printf a/%.0s $(seq 3000))f," f';
  await assert.rejects(apply(packed(deep)), /is too long/);
  // A hard link to a file outside the root would expose that file.
  const named = packed(
    'ln "$1/file" here; ln here there; tar -cP --transform "flags=h;s,here,$1/file," here there',
  );
  await assert.rejects(apply(named));
  assert.ok(!existsSync(join(path, 'there')));
  assert.equal(readFileSync(join(outside, 'file'), 'utf8'), 'safe\n');
});

test('mount points are never symbolic links', async (t) => {
  const { path, outside } = makeRoot(t);
  const root = new ImageRoot(path, unlimited);
  await root.apply(
    chunks(layer('mkdir etc; ln -s "$1" work; ln -s "$1/file" etc/hosts; ln -s "$1" var', outside)),
  );
  root.ensure('/work', 'directory');
  root.ensure('/var/tmp', 'directory');
  root.ensure('/etc/hosts', 'file');
  for (const name of ['work', 'var', 'var/tmp', 'etc/hosts']) {
    assert.ok(
      !execFileSync('stat', ['-c', '%F', join(path, name)], { encoding: 'utf8' }).includes('link'),
      name,
    );
  }
  assert.deepEqual(await readdir(outside), ['file']);
});

test('characters whose low byte is "." or "/" do not traverse out of the root', async (t) => {
  const { path, outside } = makeRoot(t);
  const root = new ImageRoot(path, unlimited);
  // Latin-1 encoding truncates U+012E to "." and U+012F to "/".
  for (const directory of ['/\u012e\u012e/outside/file', '/..\u012foutside\u012ffile']) {
    root.enter(directory);
    assert.equal(readFileSync(join(outside, 'file'), 'utf8'), 'safe\n');
    assert.ok(statSync(join(path, directory)).isDirectory());
  }
});

test('a whiteout must name an entry of its directory', async (t) => {
  const { path } = makeRoot(t);
  for (const name of ['.wh.', '.wh..', '.wh...', 'a/.wh...']) {
    const header = tarHeader({ name: Buffer.from(name), sizeBytes: 0, mode: 0o644 });
    const applied = new ImageRoot(path, unlimited).apply(chunks([Buffer.from(header)]));
    await assert.rejects(applied, /invalid file name/, name);
    assert.ok(existsSync(path), name);
  }
});

test('NUL bytes in PAX names and link targets are rejected', async (t) => {
  const { path } = makeRoot(t);
  for (const key of ['path', 'linkpath']) {
    const script = `cd $(mktemp -d) && ln -s a b && tar -c --format=pax --pax-option ${key}:=..NUL b`;
    const archive = execFileSync('sh', ['-c', script]);
    archive[archive.indexOf('..NUL') + 2] = 0;
    await assert.rejects(new ImageRoot(path, unlimited).apply(chunks([archive])), /null byte/, key);
  }
});

const applyRaw = (t: TestContext, entries: Iterable<Buffer>) =>
  new ImageRoot(makeRoot(t).path, unlimited).apply(chunks(entries));

test('a large global PAX header is rejected, because it is copied for every entry', async (t) => {
  const records = Array.from({ length: 9000 }, (_, index) => `9 k${1000 + index}=\n`).join('');
  const entries = [rawEntry('g', 'g', records), rawEntry('x', 'x', '6 a=b\n'), rawEntry('a', '0')];
  await assert.rejects(applyRaw(t, entries), /too long/);
  await assert.rejects(applyRaw(t, [Buffer.concat([rawEntry('b', '0'), ...entries])]), /too long/);
  await applyRaw(t, [rawEntry('g', 'g', '6 a=b\n'), ...entries.slice(1)]);
});

test('the number of lookups for one path is limited across symbolic links', async (t) => {
  const detour = 'd/../'.repeat(200);
  const entries = [rawLink('a', `${detour}b`), rawLink('b', `${detour}d`), rawEntry('a/file', '0')];
  await assert.rejects(applyRaw(t, entries), /too many components/);
});

test('a whiteout does not hide entries of its own layer', async (t) => {
  const { path } = makeRoot(t);
  const root = new ImageRoot(path, unlimited);
  await root.apply(chunks([rawEntry('d/old', '0')]));
  await root.apply(
    chunks(['file', '.wh.file', 'd/new', '.wh.d'].map((name) => rawEntry(name, '0'))),
  );
  assert.deepEqual((await readdir(path, { recursive: true })).toSorted(), ['d', 'd/new', 'file']);
});

test('the memory for the paths of one layer is limited', async (t) => {
  function* entries() {
    yield rawLink('a', `${'d'.repeat(250)}/`.repeat(15));
    for (let index = 0; index < 300; index++) yield rawEntry(`a/${index}`, '6');
  }
  const root = new ImageRoot(makeRoot(t).path, unlimited, 1 << 20);
  await assert.rejects(root.apply(chunks(entries())), /too large/);
});
