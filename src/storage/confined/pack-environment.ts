/** Finds and archives the files that a setup command has added, inside the confined process. */
import * as fs from 'node:fs';
import { buffer } from 'node:stream/consumers';
import { taskLimits } from '../../domain/tasks/limits.ts';
import { isDownloadCache } from '../../domain/tasks/setup.ts';
import { progressFile } from '../../domain/tasks/spec.ts';
import { MusterError } from '../../lib/errors.ts';
import { type ArchiveEntry, archiveOf, archiveSize } from '../../lib/tar-writer.ts';
import { readHead } from './file-content.ts';

const directUrlBytesMax = 16 << 10;

/** Yields the entries of the owner of `root`, parents first. Paths have one character per byte. */
function* walk(root: string): Generator<readonly [path: string, stats: fs.Stats]> {
  const local = (path: string) => Buffer.from(root + path, 'latin1');
  const { uid } = fs.lstatSync(root);
  const pending = [''];
  let count = 0;
  for (let prefix = pending.pop(); prefix !== undefined; prefix = pending.pop()) {
    for (const name of fs.readdirSync(local(prefix), { encoding: 'latin1' })) {
      const path = prefix + name;
      if (path === progressFile) continue;
      if (++count > 2 * taskLimits.syncEntriesMax) throw tooManyFiles();
      const stats = fs.lstatSync(local(path));
      if (stats.uid !== uid) continue;
      yield [path, stats];
      // Keep the directory of a cache, without which micromamba rejects its root prefix.
      if (stats.isDirectory() && !isDownloadCache(path)) pending.push(`${path}/`);
    }
  }
}

/** Yields the paths in the working directory, each followed by NUL. */
export function* listPaths(root: string): Generator<Uint8Array> {
  let text = '';
  for (const [path] of walk(root)) {
    text += `${path}\0`;
    if (text.length < 1 << 18) continue;
    yield Buffer.from(text, 'latin1');
    text = '';
  }
  yield Buffer.from(text, 'latin1');
}

/** @param baseline The output of `listPaths` from before the setup command ran. */
export async function packEnvironment(root: string, baseline: AsyncIterable<Uint8Array>) {
  const known = new Set((await buffer(baseline)).toString('latin1').split('\0'));
  const entries: ArchiveEntry[] = [];
  let hasCopyOfCode = false;
  for (const [path, stats] of walk(root)) {
    if (known.has(path)) continue;
    const common = { path, mode: stats.mode & 0o777, sizeBytes: 0 };
    if (stats.isDirectory()) entries.push({ ...common, type: 'directory' });
    else if (stats.isSymbolicLink()) {
      const link = fs.readlinkSync(Buffer.from(root + path, 'latin1'), 'latin1');
      entries.push({ ...common, type: 'link', link });
    } else if (stats.isFile()) {
      // Python compares the modification time of a module with that in its compiled file.
      const modifiedAt = Math.max(0, Math.floor(stats.mtimeMs / 1000));
      entries.push({ ...common, type: 'file', sizeBytes: stats.size, modifiedAt });
      if (path.endsWith('.dist-info/direct_url.json'))
        hasCopyOfCode ||= isCopiedDirectory(await readHead(root, path, directUrlBytesMax));
    }
  }
  if (entries.length > taskLimits.syncEntriesMax) throw tooManyFiles();
  return {
    chunks: archiveOf(fs, root, entries),
    sizeBytes: archiveSize(entries),
    isEmpty: entries.every(({ type }) => type === 'directory'),
    hasCopyOfCode,
  };
}

/** Whether a Python package was installed from a local directory, and not as editable. See PEP 610. */
function isCopiedDirectory(directUrl: Buffer | undefined): boolean {
  const text = String(directUrl);
  return (
    /"file:\/\/\/work[/"]/.test(text) && /"dir_info"/.test(text) && !/"editable":\s*true/.test(text)
  );
}

function tooManyFiles(): MusterError {
  return new MusterError('PAYLOAD_TOO_LARGE', 'the setup command created too many files', {
    details: `the limit is ${taskLimits.syncEntriesMax}`,
  });
}
