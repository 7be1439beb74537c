/** Reads the built web console from disk. */

import { createHash } from 'node:crypto';
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { builtConsoleDirectory } from '../../cluster/install/built-files.ts';
import type { ConsoleEncoding, ConsoleFile, ConsoleFiles } from '../../lib/ports/process.ts';
import { readSharedFile } from './shared-reads.ts';
import { contentTypeOf, readSiteFile } from './site-files.ts';

const suffixes: Readonly<Record<ConsoleEncoding, string>> = {
  br: '.br',
  gzip: '.gz',
  identity: '',
};

/**
 * Serves a directory that `tools/console` built: `index.html`, and the assets in `console/`, whose
 * names contain a content hash. Files stay in memory only while in use, because requests are rare and
 * the kernel has a page cache. The documentation site is read from the sibling directory `docs`.
 */
export function consoleDirectory(directory: string = builtConsoleDirectory): ConsoleFiles {
  const fileAt = (path: string, etag: string): ConsoleFile => ({
    type: contentTypeOf(path) ?? 'application/octet-stream',
    etag,
    read: (encoding) => readSharedFile(`${path}${suffixes[encoding]}`),
  });
  return {
    async page() {
      const path = join(directory, 'index.html');
      const bytes = await readFile(path).catch(() => null);
      if (bytes === null) return null;
      const digest = createHash('sha256').update(bytes).digest('base64url');
      return fileAt(path, `"${digest.slice(0, 16)}"`);
    },
    async asset(name) {
      // Open only names from the directory listing, which prevents path traversal.
      const names = await readdir(join(directory, 'console')).catch((): string[] => []);
      if (!names.includes(name) || contentTypeOf(name) === undefined) return null;
      return fileAt(join(directory, 'console', name), `"${name}"`);
    },
    site: (path) => readSiteFile(join(directory, '..', 'docs'), path),
  };
}
