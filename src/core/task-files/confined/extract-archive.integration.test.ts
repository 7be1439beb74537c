/** Tests the extraction of hostile and ordinary archives, without the confinement that normally backs it. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { after, test } from 'node:test';
import { type TarFile, tarEnd, tarHeader } from '../../../lib/tar.ts';
import { writeTree } from '../../tasks/testing.ts';
import { extractArchive } from './extract-archive.ts';

const scratch = mkdtempSync(join(tmpdir(), 'muster-extract-'));
const outside = join(scratch, 'outside');
mkdirSync(outside);
after(() => rmSync(scratch, { recursive: true }));

const newRoot = () => `${mkdtempSync(join(scratch, 'work-'))}/`;
const entry = (name: string, type: TarFile['type'] = '0', link = '') =>
  tarHeader({ name: Buffer.from(name), link: Buffer.from(link), type, sizeBytes: 0, mode: 0o644 });
const extract = (root: string, ...parts: readonly Uint8Array[]) =>
  extractArchive(root, () => Readable.from(parts), { entriesMax: 10, modifiedAt: 1 });

test('a synced archive cannot write outside the working directory', async () => {
  const link = entry('link', '2', outside);
  for (const hostile of [
    [entry('../outside/x')],
    [entry(`${outside}/x`)],
    [link, entry('link/x')],
    [link, entry('link', '5'), entry('link/x')],
    [entry('.muster-uploads/file-0', '2', outside)],
  ])
    await assert.rejects(extract(newRoot(), ...hostile, tarEnd), { code: 'INVALID_ARGUMENT' });
  const root = newRoot();
  await extract(root, link, entry('file', '2', `${outside}/x`), entry('file'), tarEnd);
  await assert.rejects(extract(root, entry('link/x'), tarEnd), { code: 'INVALID_ARGUMENT' });
  assert.deepEqual(readdirSync(outside), []);
});

test('damaged archives and archives with too many entries are rejected', async () => {
  for (const parts of [[entry('a')], [Buffer.alloc(2000, 'x')], [entry('d/'.repeat(11)), tarEnd]])
    await assert.rejects(extract(newRoot(), ...parts), { code: 'INVALID_ARGUMENT' });
});

test('an archive from GNU tar is extracted with its modes, hard links and trailing zeros', async () => {
  const source = newRoot();
  const root = newRoot();
  const text = `#!${'\0'.repeat(20_000)}`;
  writeTree(source, { 'bin/a': text });
  execFileSync('ln', ['bin/a', 'b'], { cwd: source });
  await extract(root, execFileSync('tar', ['c', '.'], { cwd: source }));
  for (const path of ['bin/a', 'b']) {
    assert.equal(readFileSync(root + path, 'utf8'), text);
    assert.equal(statSync(root + path).mode & 0o100, 0o100);
  }
});

test('a selected link is followed only within its archive', async () => {
  for (const target of ['/secret', '../../secret', '../missing', 'link', 'link/x'])
    for (const source of ['d', 'd/link']) {
      // These links stay inside `d`, so they remain links.
      if (source === 'd' && target.startsWith('link')) continue;
      const read = () => Readable.from([entry('secret'), entry('d/link', '2', target), tarEnd]);
      const options = { entriesMax: 10, modifiedAt: 1, placement: { source, path: 'in' } };
      await assert.rejects(
        extractArchive(newRoot(), read, options),
        { details: /leaves the input|did not produce/ },
        `${source} with ${target}`,
      );
    }
});
