/** Finds the home directory of the account behind a Unix socket, with SO_PEERCRED. */
import { closeSync } from 'node:fs';
import { realpath, stat } from 'node:fs/promises';
import { MusterError } from '../../lib/errors.ts';
import { openCLibrary } from '../../lib/system/libc.ts';
import { runProgram } from '../../lib/system/programs.ts';

/** Linux constants for x64 and arm64, which are both little-endian. */
const AF_UNIX = 1;
const SOCK_STREAM = 1;
const SOCK_NONBLOCK = 0o4000;
const SOCK_CLOEXEC = 0o200_0000;
const SOL_SOCKET = 1;
const SO_PEERCRED = 17;

const libc = openCLibrary({
  socket: { args: ['int', 'int', 'int'], returns: 'int' },
  connect: { args: ['int', 'ptr', 'int'], returns: 'int' },
  getsockopt: { args: ['int', 'int', 'int', 'ptr', 'ptr'], returns: 'int' },
});

const refusal = (details: string) =>
  new MusterError('PERMISSION_DENIED', 'cannot share the home directory', {
    details,
    suggestion: 'have an admin share a directory with: muster shares create',
  });

export function uidOfListener(name: string): number {
  const fd = libc.socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
  if (fd < 0) throw new MusterError('UNAVAILABLE', 'the node cannot create a socket');
  try {
    // `struct sockaddr_un`, whose path starts with a NUL byte, and `struct ucred`. See unix(7).
    const address = Buffer.concat([Buffer.of(AF_UNIX, 0, 0), Buffer.from(name)]);
    const ucred = Buffer.alloc(12);
    if (
      libc.connect(fd, address, address.length) !== 0 ||
      libc.getsockopt(fd, SOL_SOCKET, SO_PEERCRED, ucred, Uint32Array.of(ucred.length)) !== 0
    )
      throw refusal('the command does not run on the machine of that node');
    return ucred.readUInt32LE(4);
  } finally {
    closeSync(fd);
  }
}

/** Resolves with a real path. Rejects with PERMISSION_DENIED. */
export async function homeOfListener(name: string): Promise<string> {
  const uid = uidOfListener(name);
  // On a node without root, every task has the uid of the daemon.
  if (uid === 0 || uid === process.getuid?.())
    throw refusal('it belongs to root, or to the account that runs the node');
  const entry = await runProgram('getent', ['passwd', String(uid)]).catch(() => '');
  const home = entry.split(':')[5];
  if (!home?.startsWith('/')) throw refusal(`uid ${uid} has no home in the user database`);
  const path = await realpath(home);
  // Jobs get the file permissions of the directory's owner.
  if ((await stat(path)).uid !== uid) throw refusal(`${path} does not belong to uid ${uid}`);
  return path;
}
