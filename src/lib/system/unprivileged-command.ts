/** Builds the command line with which root starts a program as one of the service users. */

import { existsSync, readdirSync, realpathSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { MusterError } from '../errors.ts';
import { findPrivateDirectory } from './private-directory.ts';
import { findProgram } from './programs.ts';

/** Ports below this number need CAP_NET_BIND_SERVICE. */
export const firstUnprivilegedPort = 1024;

export interface Unprivileged {
  /** The user, and the group with the same number. */
  readonly uid: number;
  readonly groups?: readonly number[];
  /** Keeps CAP_NET_BIND_SERVICE, for ports below 1024. All other capabilities are dropped. */
  readonly bindsLowPorts?: boolean;
  /** The data directory. The program can reach it even if it is below a private directory. */
  readonly home: string;
}

/**
 * A script that makes the data directory ($2) reachable below a private directory ($1). In a new
 * mount namespace, it covers $1 with an empty file system that contains only $2. No permissions
 * change on the host.
 */
const exposeScript = [
  'cd "$2"',
  'mount -t tmpfs -o mode=755 tmpfs "$1"',
  '(umask 022; mkdir -p "$2")',
  'mount --no-canonicalize --rbind . "$2"',
  'cd /',
  'shift 2',
  'exec "$@"',
].join(' && ');

/**
 * Returns a command line that runs `command` as the given user. Every wrapper in it calls exec, so
 * the pid stays the same. Throws UNAVAILABLE.
 */
export function unprivilegedCommand(
  { uid, groups = [], bindsLowPorts = false, home }: Unprivileged,
  command: readonly string[],
): readonly [string, ...string[]] {
  const capabilities = bindsLowPorts ? '-all,+net_bind_service' : '-all';
  const drop = [
    systemProgram('setpriv'),
    `--reuid=${uid}`,
    `--regid=${uid}`,
    groups.length > 0 ? `--groups=${groups.join(',')}` : '--clear-groups',
    `--inh-caps=${capabilities}`,
    ...(bindsLowPorts ? [`--ambient-caps=${capabilities}`] : []),
    '--no-new-privs',
    '--',
    ...command,
  ] as const;
  for (const path of [home, realpathSync(home)]) {
    const covered = findPrivateDirectory(dirname(path));
    if (covered === undefined) continue;
    const namespace = [systemProgram('unshare'), '--mount', '--propagation=slave', '--'] as const;
    return [...namespace, '/bin/sh', '-c', exposeScript, 'sh', covered, path, ...drop];
  }
  return drop;
}

/** Returns the groups that grant access to this machine's GPUs, such as `video` and `render`. */
export function gpuGroups(): readonly number[] {
  const renderNodes = existsSync('/dev/dri') ? readdirSync('/dev/dri') : [];
  const devices = ['nvidiactl', 'nvmap', 'kfd', ...renderNodes.map((name) => `dri/${name}`)];
  const gids = devices.map((name) => statSync(join('/dev', name), { throwIfNoEntry: false })?.gid);
  return [...new Set(gids.filter((gid) => gid !== undefined).filter((gid) => gid !== 0))];
}

function systemProgram(name: string): string {
  const path = findProgram(name);
  if (path !== undefined) return path;
  throw new MusterError('UNAVAILABLE', `cannot drop root privileges: ${name} is not installed`, {
    suggestion: 'install the util-linux package, or start Muster as an ordinary user',
  });
}
