/** Looks up the Unix user. */

import { userInfo } from 'node:os';
import { sandboxUser } from './runtimes/bubblewrap/system-view.ts';

/**
 * Returns the user that this process runs as, or a fallback if it has no passwd entry, as in a
 * container.
 */
export function currentUnixAccount(): {
  readonly username: string;
  readonly homedir: string;
  readonly shell: string;
} {
  try {
    const { username, homedir, shell } = userInfo();
    return { username, homedir, shell: shell ?? '/bin/sh' };
  } catch {
    return { username: sandboxUser, homedir: '/', shell: '/bin/sh' };
  }
}
