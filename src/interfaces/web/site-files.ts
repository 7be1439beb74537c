/** Reads the built documentation site from disk. */
import { createHash } from 'node:crypto';
import { extname, join } from 'node:path';
import { promisify } from 'node:util';
import { brotliDecompress } from 'node:zlib';
import type { SiteFile } from '../../lib/ports/process.ts';
import { loadShared, readSharedFile } from './shared-reads.ts';

const types: Readonly<Record<string, string>> = {
  '.css': 'text/css; charset=utf-8',
  '.html': 'text/html; charset=utf-8',
  '.js': 'text/javascript; charset=utf-8',
  '.json': 'application/json',
  '.png': 'image/png',
  '.svg': 'image/svg+xml',
  '.txt': 'text/plain; charset=utf-8',
  '.webmanifest': 'application/manifest+json',
};

/** Returns the `content-type` for a file name, or undefined if such files are not served. */
export function contentTypeOf(name: string): string | undefined {
  return types[extname(name)];
}

/**
 * Reads a file from a directory that `tools/site` built, which holds only a Brotli copy of each
 * file. Returns null if there is no such file.
 */
export async function readSiteFile(directory: string, path: string): Promise<SiteFile | null> {
  const type = contentTypeOf(path);
  // No segment may start with a dot, which prevents path traversal.
  const isSafe = path.split('/').every((segment) => /^[\w@-][\w.@-]*$/.test(segment));
  if (type === undefined || !isSafe) return null;
  const bytes = await readSharedFile(join(directory, `${path}.br`)).catch(() => null);
  if (bytes === null) return null;
  const etag = `"${createHash('sha256').update(bytes).digest('base64url').slice(0, 16)}"`;
  return {
    type,
    etag,
    read: async (encoding) =>
      encoding === 'br' ? bytes : await loadShared(etag, () => promisify(brotliDecompress)(bytes)),
  };
}
