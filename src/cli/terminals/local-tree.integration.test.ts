/** Tests that the archive of a hostile task changes nothing outside the destination of `muster cp`. */
import assert from 'node:assert/strict';
import { mkdir, mkdtemp, readdir, stat, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { type Header, pack } from 'tar-stream';
import { extractArchive, mergeInto, removeTree } from './local-tree.ts';

type Entry = Partial<Header> & { name: string };

async function setUp(t: TestContext) {
  const root = await mkdtemp(join(tmpdir(), 'muster-cp-'));
  t.after(() => removeTree(root));
  await mkdir(join(root, 'outside'));
  await writeFile(join(root, 'outside/secret'), 'secret');
  const extract = async (...entries: readonly Entry[]) => {
    const archive = pack();
    for (const entry of entries) archive.entry(entry, '');
    archive.finalize();
    const directory = await mkdtemp(join(root, 'files-'));
    return {
      directory,
      ...(await extractArchive(archive as AsyncIterable<Uint8Array>, directory)),
    };
  };
  return { root, outside: join(root, 'outside'), extract };
}

test('no name or link leads out of the destination', async (t) => {
  const { outside, extract } = await setUp(t);
  const link: Entry = { name: 'link', type: 'symlink', linkname: outside };
  const attacks: Entry[][] = [
    [{ name: '../outside/new' }],
    [{ name: `${outside}/new` }],
    [{ name: '..', type: 'directory' }],
    [link, { name: 'link/new' }],
    [link, { name: 'link', type: 'directory' }, { name: 'link/new' }],
    [link, { name: 'copy', type: 'link', linkname: 'link/secret' }],
    [{ ...link, linkname: `${outside}/new` }, { name: 'link' }],
  ];
  for (const entries of attacks) await assert.rejects(extract(...entries), JSON.stringify(entries));
  assert.deepEqual(await readdir(outside), ['secret']);
});

test('a link from an earlier copy is not followed', async (t) => {
  const { root, outside, extract } = await setUp(t);
  await symlink(outside, join(root, 'link'));
  const { directory } = await extract({ name: 'link', type: 'directory' }, { name: 'link/new' });
  await assert.rejects(mergeInto(directory, root), /cannot overwrite/);
  assert.deepEqual(await readdir(outside), ['secret']);
});

test('setuid bits are dropped, and devices are reported', async (t) => {
  const { extract } = await setUp(t);
  const { directory, skipped } = await extract(
    { name: 'su', mode: 0o4755 },
    { name: 'sda', type: 'block-device' },
  );
  assert.equal((await stat(join(directory, 'su'))).mode & 0o7777, 0o755);
  assert.deepEqual([skipped, await readdir(directory)], [['sda'], ['su']]);
});
