/** Tests that the links of a hostile node cannot redirect a download. */
import assert from 'node:assert/strict';
import { lstat, mkdtemp, readdir, realpath, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { matchesPatterns } from '../lib/glob.ts';
import { LayoutWriter } from './files.ts';

async function setUp(t: TestContext) {
  const root = await realpath(await mkdtemp(join(tmpdir(), 'layout-')));
  t.after(() => rm(root, { recursive: true }));
  /** An entry without a target is a directory. */
  async function download(entries: Record<string, string | null>) {
    const layout = new LayoutWriter(root, (path) => matchesPatterns(['out'], path));
    for (const [path, link] of Object.entries(entries))
      await layout.add({ path, size_bytes: 0, ...(link && { link }) });
    return await layout.finish();
  }
  return { out: join(root, 'out'), download };
}

test('a link that leaves the selected outputs is reported and not created', async (t) => {
  const { out, download } = await setUp(t);
  for (const target of ['/etc', '..', '../..', '../.ssh', 'a/../../x', '\\x2E\\x2E'])
    assert.equal((await download({ out: null, 'out/link': target })).length, 1, target);
  assert.deepEqual(await readdir(out), []);
});

test('a link below another link does not lead outside', async (t) => {
  const { out, download } = await setUp(t);
  await download({ 'out/a/b/up': '../..', 'out/a/b/up/escape': '../../..' });
  assert.equal(await realpath(join(out, 'escape')), out);
});

test('a directory replaces the link of an earlier download', async (t) => {
  const { out, download } = await setUp(t);
  await download({ 'out/first': null, 'out/latest': 'first' });
  await download({ 'out/latest': null });
  assert.ok((await lstat(join(out, 'latest'))).isDirectory());
});
