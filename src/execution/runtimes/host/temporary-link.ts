/**
 * Gives an attempt without a sandbox a short `$TMPDIR`, through a symbolic link to its directory. The path of
 * a Unix socket has at most 107 bytes, of which Python's multiprocessing and vLLM need 37.
 */

import { randomBytes } from 'node:crypto';
import { rmSync, symlinkSync } from 'node:fs';

/** systemd removes unused files from /var/tmp later than from /tmp, if at all. */
const parents = ['/var/tmp', '/tmp'];

/** Returns the path of a new link to the directory, or undefined if none can be created. */
export function createShortLink(directory: string): string | undefined {
  for (const parent of parents) {
    // Other users can write to the parent, so the name must be unpredictable.
    const link = `${parent}/muster-${randomBytes(6).toString('hex')}`;
    try {
      symlinkSync(directory, link);
      return link;
    } catch {
      // The parent is missing or read-only.
    }
  }
  return undefined;
}

/** Never throws, because a link that remains leads nowhere. */
export function removeShortLink(link: string | undefined): void {
  try {
    if (link !== undefined) rmSync(link);
  } catch {
    // The link has already been removed.
  }
}
