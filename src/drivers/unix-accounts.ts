/** Looks up Unix users and groups. */
import { execFile } from 'node:child_process';
import { userInfo } from 'node:os';
import { promisify } from 'node:util';
import { groupSocketPath } from '../lib/data-directory.ts';
import { MusterError } from '../lib/errors.ts';
import type { Config } from '../platform/config/model/config.ts';
import { sandboxUser } from './sandbox/system-view.ts';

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

const run = promisify(execFile);

/**
 * Resolves a group name to its gid with `getent`. Rejects with INVALID_CONFIG if it does not exist.
 */
async function systemGroupId(name: string): Promise<number> {
  const { stdout } = await run('getent', ['group', name]).catch((cause: unknown) => {
    throw new MusterError('INVALID_CONFIG', `this system has no group ${name}`, {
      details: 'socket_group is set to this group so that its members can use this node',
      suggestion: `create the group: groupadd ${name}; then add users: usermod -aG ${name} USER`,
      cause,
    });
  });
  return Number(stdout.split(':')[2]);
}

/**
 * Returns the settings of the group socket, or undefined if `socket_group` is not set. Rejects with
 * INVALID_CONFIG if the group does not exist.
 */
export async function groupSocketOf({ socket_group: { text: name } }: Config, nodeId: string) {
  if (name === null) return undefined;
  return { path: groupSocketPath, gid: await systemGroupId(name), nodeId };
}
