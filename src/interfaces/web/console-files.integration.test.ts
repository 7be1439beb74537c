/** Tests of reading the built console from disk. */
import assert from 'node:assert/strict';
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { brotliCompressSync } from 'node:zlib';
import { consoleDirectory } from './console-files.ts';

let directory: string;
before(async () => {
  directory = await mkdtemp(join(tmpdir(), 'console-files-'));
});
after(() => rm(directory, { recursive: true }));

test('a directory without a build has no page and no assets', async () => {
  const files = consoleDirectory(join(directory, 'missing'));
  assert.equal(await files.page(), null);
  assert.equal(await files.asset('a.js'), null);
});

test('only built assets are served, each with its content type', async () => {
  await mkdir(join(directory, 'console'));
  await writeFile(join(directory, 'index.html'), '<p>');
  await writeFile(join(directory, 'secret.js'), 'secret');
  await writeFile(join(directory, 'console', 'a-1.js'), 'plain');
  await writeFile(join(directory, 'console', 'a-1.js.br'), 'small');
  const files = consoleDirectory(directory);
  const page = await files.page();
  assert.equal(page?.type, 'text/html; charset=utf-8');
  const asset = await files.asset('a-1.js');
  assert.equal(asset?.type, 'text/javascript; charset=utf-8');
  assert.equal(String(await asset.read('identity')), 'plain');
  assert.equal(String(await asset.read('br')), 'small');
  for (const name of [
    '../secret.js',
    '..',
    '.',
    '',
    'a-1.js.br',
    '%2e%2e/secret.js',
    '/etc/passwd',
  ]) {
    assert.equal(await files.asset(name), null, name);
  }
});

test('the ETag of the page changes after a rebuild', async () => {
  const old = (await consoleDirectory(directory).page())?.etag;
  await writeFile(join(directory, 'index.html'), '<p>new');
  assert.notEqual((await consoleDirectory(directory).page())?.etag, old);
});

test('concurrent responses share one copy of a file', async () => {
  await mkdir(join(directory, 'docs'));
  await writeFile(join(directory, 'docs', 'index.html.br'), brotliCompressSync('<p>docs'));
  const lookups = [
    () => consoleDirectory(directory).asset('a-1.js'),
    () => consoleDirectory(join(directory, 'console')).site('index.html'),
  ];
  for (const lookup of lookups) {
    for (const encoding of ['identity', 'br'] as const) {
      const read = async () => await (await lookup())?.read(encoding);
      const [first, second] = await Promise.all([read(), read()]);
      assert.ok(first);
      assert.equal(second, first);
      assert.equal(await read(), first);
    }
  }
});

test('the documentation site serves no file outside its directory', async () => {
  const files = consoleDirectory(join(directory, 'console'));
  for (const path of ['../console/a-1.js', 'x/../../console/a-1.js', `${directory}/console/a-1.js`])
    assert.equal(await files.site(path), null, path);
});
