import { execFile } from 'node:child_process';
import { userInfo } from 'node:os';
import { promisify } from 'node:util';
import { sandboxUser } from '../../drivers/sandbox/system-view.ts';
import type { Config } from '../../platform/config/model/config.ts';
import { groupSocketPath } from '../data-directory.ts';
import { MusterError } from '../errors.ts';

/** The user that this process runs as. In a container there may be no account for it. */
export function ownAccount(): {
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

/** The number of a group of this system, wherever that keeps them. Rejects with INVALID_CONFIG. */
async function systemGroupId(name: string): Promise<number> {
  const { stdout } = await run('getent', ['group', name]).catch((cause: unknown) => {
    throw new MusterError('INVALID_CONFIG', `this system has no group ${name}`, {
      details: 'socket_group names it: its members may use this node',
      suggestion: `make it: groupadd ${name}; then add people: usermod -aG ${name} USER`,
      cause,
    });
  });
  return Number(stdout.split(':')[2]);
}

/** Where a group of this system uses the node; undefined: none does. Rejects with INVALID_CONFIG. */
export async function groupSocketOf({ socket_group: { text: name } }: Config, nodeId: string) {
  if (name === null) return undefined;
  return { path: groupSocketPath, gid: await systemGroupId(name), nodeId };
}
