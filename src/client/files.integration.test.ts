/** Tests for uploading input files and saving output files. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { mkdir, mkdtemp, readdir, readFile, rm, stat, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { Readable } from 'node:stream';
import { type TestContext, test } from 'node:test';
import * as fc from '../../tests/support/properties.ts';
import { openOutput } from '../core/task-files/confined/file-content.ts';
import type { ProducedFile } from '../core/task-files/ports/work-files.ts';
import { streamOf } from '../core/task-files/read-descriptors.ts';
import { MusterError } from '../lib/errors.ts';
import { connect } from './connect.ts';
import { describeFile, saveOutput, saveOutputs, uploadFile } from './files.ts';
import { HttpFailure } from './http-connections.ts';
import { newPartialPath } from './partial-files.ts';
import { sendData, startTestNode } from './testing.ts';

const opens = (text: string) => async () => Readable.from(text ? [Buffer.from(text)] : []);
const sha256 = (text: string) => createHash('sha256').update(text).digest('hex');
const ref = (path: string, text: string) => ({
  path,
  sha256: sha256(text),
  size_bytes: text.length,
});

async function makeDirectory(t: Pick<TestContext, 'after'>): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'cli-files-'));
  t.after(() => rm(directory, { recursive: true, force: true }));
  return directory;
}

async function setup(t: TestContext) {
  const stored = new Map<string, Buffer>();
  const node = await startTestNode(({ method, url, body }, response) => {
    const hash = url.pathname.split('/').at(-1) ?? '';
    if (method === 'HEAD') response.statusCode = stored.has(hash) ? 200 : 404;
    if (method === 'HEAD') return void response.end();
    stored.set(hash, body);
    sendData(response, {});
  });
  const client = await connect({ socketPath: node.socketPath });
  t.after(async () => {
    await client.close();
    await node.close();
  });
  return { client, node, stored, directory: await makeDirectory(t) };
}

test('a file is hashed and uploaded only once', async (t) => {
  const { client, node, stored, directory } = await setup(t);
  const path = join(directory, 'data.csv');
  const text = 'x'.repeat(3 << 20);
  await writeFile(path, text, { mode: 0o750 });
  const file = await describeFile(path, 'in/data.csv');
  assert.deepEqual(file, { ...ref('in/data.csv', text), mode: 0o750 });
  let sent = 0;
  await uploadFile(client, path, file, (count) => (sent += count));
  assert.equal(sent, text.length);
  assert.equal(stored.get(file.sha256)?.equals(Buffer.from(text)), true);
  await uploadFile(client, path, file);
  assert.deepEqual(
    node.seen.map(({ method }) => method),
    ['HEAD', 'PUT', 'HEAD'],
  );
});

test('an empty file can be uploaded', async (t) => {
  const { client, stored, directory } = await setup(t);
  const path = join(directory, 'empty');
  await writeFile(path, '');
  const file = await describeFile(path, 'empty');
  await uploadFile(client, path, file);
  assert.equal(stored.get(sha256(''))?.length, 0);
});

test('a file that grew or shrank since it was hashed is a CONFLICT', async (t) => {
  const { client, directory } = await setup(t);
  const path = join(directory, 'log');
  for (const [before, after] of [
    ['short', 'now longer'],
    ['quite long', 'short'],
    ['gone', ''],
  ]) {
    await writeFile(path, before ?? '');
    const file = await describeFile(path, 'log');
    await writeFile(path, after ?? '');
    await assert.rejects(uploadFile(client, path, file), { code: 'CONFLICT' });
  }
});

test('missing files, directories and devices are rejected as inputs', async (t) => {
  const directory = await makeDirectory(t);
  await assert.rejects(describeFile(join(directory, 'none'), 'x'), { code: 'NOT_FOUND' });
  await assert.rejects(describeFile(directory, 'x'), { code: 'INVALID_ARGUMENT' });
  await assert.rejects(describeFile('/dev/zero', 'x'), { code: 'INVALID_ARGUMENT' });
});

test('an output is written with its mode and replaces an existing file', async (t) => {
  const directory = await makeDirectory(t);
  await mkdir(join(directory, 'out'));
  await writeFile(join(directory, 'out/a.sh'), 'old');
  const file = { ...ref('out/a.sh', 'new'), mode: 0o4755 & 0o777 };
  const target = await saveOutput(opens('new'), file, directory);
  assert.equal(await readFile(target, 'utf8'), 'new');
  assert.equal((await stat(target)).mode & 0o7777, 0o755);
});

test('output file names are preserved byte for byte', async (t) => {
  const directory = await makeDirectory(t);
  await saveOutput(opens('x'), ref('d\\xE9/a\\x5Cb\\xFF', 'x'), directory);
  const path = Buffer.from(`${directory}/d\xe9/a\\b\xff`, 'latin1');
  assert.equal(await readFile(path, 'utf8'), 'x');
});

test('only the selected files are extracted from an output archive', async (t) => {
  const from = await makeDirectory(t);
  const to = await makeDirectory(t);
  const produced = [];
  for (const [path, sizeBytes] of [
    ['frames/1', 0],
    ['frames/2', 512],
    [`frames/${'x'.repeat(200)}`, 100_000],
    ['.bashrc', 1],
  ] as const) {
    const source = String(sizeBytes);
    await writeFile(join(from, source), 'y'.repeat(sizeBytes));
    produced.push({ path, source, sizeBytes, mode: 0o640 });
  }
  const archive = join(from, 'outputs.tar');
  const open = async (batch: readonly ProducedFile[]) => batch.map((one) => openOutput(from, one));
  await writeFile(archive, streamOf({ open }, produced, true).body);
  const file = await describeFile(archive, 'outputs.tar');
  assert.equal(file.size_bytes, (await stat(archive)).size);
  const read = async () => createReadStream(archive, { highWaterMark: 1000 });
  const isWanted = ({ path }: { path: string }) => path.startsWith('frames/');
  await saveOutputs(read, file, to, { isWanted });
  assert.deepEqual(await readdir(to), ['frames']);
  for (const { path, sizeBytes } of produced.slice(0, 3)) {
    const { size: written, mode } = await stat(join(to, path));
    assert.deepEqual([written, mode & 0o777], [sizeBytes, 0o640]);
  }
  const other = { ...file, sha256: sha256('other') };
  await assert.rejects(saveOutputs(read, other, to, { isWanted }), { code: 'INTERNAL' });
  const truncated = async () => createReadStream(archive, { end: 2000 });
  await assert.rejects(saveOutputs(truncated, file, to, { isWanted }), { code: 'INTERNAL' });
});

test('runs of zeros are written as holes in a sparse file', async (t) => {
  const directory = await makeDirectory(t);
  const text = `begin${'\0'.repeat(8 << 20)}end`;
  const chunks = async () =>
    Readable.from(
      Buffer.from(text)
        .toString('latin1')
        .match(/.{1,65536}/gs) ?? [],
      { objectMode: false },
    );
  const target = await saveOutput(chunks, ref('image', text), directory);
  assert.equal(await readFile(target, 'latin1'), text);
  assert.ok((await stat(target)).blocks * 512 < 1 << 20);
});

test('corrupt, truncated and oversized outputs leave the existing file unchanged', async (t) => {
  const directory = await makeDirectory(t);
  await writeFile(join(directory, 'a'), 'old');
  for (const bytes of ['nEw', 'ne', 'new and more', '']) {
    await assert.rejects(saveOutput(opens(bytes), ref('a', 'new'), directory), {
      code: 'INTERNAL',
    });
  }
  assert.deepEqual(await readdir(directory), ['a']);
  assert.equal(await readFile(join(directory, 'a'), 'utf8'), 'old');
});

test('a stalled download is reported as TIMEOUT, not as an internal error', async (t) => {
  const directory = await makeDirectory(t);
  const content = Readable.from(
    (async function* () {
      yield Buffer.from('ab');
      throw new HttpFailure('PAUSE_TIMEOUT', 'the response body stalled');
    })(),
  );
  const saved = saveOutput(async () => content, ref('a', 'abcd'), directory);
  await assert.rejects(saved, { code: 'TIMEOUT', message: 'the server stopped sending data' });
  assert.deepEqual(await readdir(directory), []);
});

test('an aborted download leaves no files behind', async (t) => {
  const directory = await makeDirectory(t);
  const controller = new AbortController();
  const endless = new Readable({ read() {} });
  endless.push('part');
  const onBytes = () => controller.abort();
  const saving = saveOutput(async () => endless, ref('a', 'whole'), directory, {
    onBytes,
    signal: controller.signal,
  });
  await assert.rejects(saving);
  assert.deepEqual(await readdir(directory), []);
});

test('an output path cannot escape the destination directory', async (t) => {
  const outside = await makeDirectory(t);
  const directory = await makeDirectory(t);
  await symlink(outside, join(directory, 'link'));
  await symlink(join(outside, 'planted'), join(directory, 'file'));
  await mkdir(join(directory, 'sub'));
  const bad = [
    '../x',
    'a/../../x',
    '/etc/x',
    '',
    '.',
    '..',
    'a//b',
    'a\0b',
    'a\\..\\b',
    'a\\x2F..',
    '\\x2E\\x2E/b',
    'link/x',
    'link/y/z',
    'sub',
  ];
  for (const path of bad) {
    await assert.rejects(
      saveOutput(opens('x'), ref(path, 'x'), directory),
      (error) => error instanceof MusterError && error.code === 'PERMISSION_DENIED',
      path,
    );
  }
  // A symbolic link at the destination itself is replaced, not followed.
  await saveOutput(opens('x'), ref('file', 'x'), directory);
  assert.equal(await readFile(join(directory, 'file'), 'utf8'), 'x');
  assert.deepEqual(await readdir(outside), []);
});

test('any output path is either written inside the destination or rejected', async (t) => {
  const outer = await makeDirectory(t);
  const directory = join(outer, 'inner');
  await mkdir(directory);
  const segment = fc.constantFrom('..', '.', '', 'a', 'b', '...', ' ', '..a', '\\', 'a\0');
  await fc.assert(
    fc.property(fc.array(segment, { maxLength: 5 }), async (segments) => {
      const saving = saveOutput(opens('x'), ref(segments.join('/'), 'x'), directory);
      const target = await saving.catch(() => undefined);
      if (target !== undefined) assert.ok(target.startsWith(`${directory}/`), target);
      assert.deepEqual(await readdir(outer), ['inner']);
    }),
  );
});

test('a download removes the temporary files of ended processes, but not those in use', async (t) => {
  const directory = await makeDirectory(t);
  const inUse = basename(String(await newPartialPath(directory, 'elsewhere')));
  const left = inUse.replace(`-${process.pid}-`, `-${spawnSync('true').pid}-`);
  const ofOtherMachine = left.replace(/-\w{8}-/, '-00000000-');
  for (const name of [inUse, left, ofOtherMachine]) await writeFile(join(directory, name), '');
  await saveOutput(opens('a'), ref('out', 'a'), directory);
  assert.deepEqual(new Set(await readdir(directory)), new Set([inUse, ofOtherMachine, 'out']));
});
