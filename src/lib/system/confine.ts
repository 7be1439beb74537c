/** The subprocess's side of confined-process.ts: gives up the file system and all privileges. */
import { closeSync } from 'node:fs';
import type { Duplex } from 'node:stream';
import { prepareSyscallFilter } from '../linux/restrict-syscalls.ts';
import { RpcChannel } from '../rpc/channel.ts';
import type { Dispatch } from '../rpc/operations.ts';
import { openCLibrary } from './libc.ts';

const directoryFd = 3;
const uidArgument = process.argv.at(-1) ?? '';

/**
 * The descriptors and uid that the parent passed. `uid` is undefined if the node was not
 * started as root.
 */
export const confinement = {
  directoryFd,
  /** Open only in a subprocess that serves the daemon directly. */
  socketFd: 4,
  uid: uidArgument === '' ? undefined : Number(uidArgument),
};

/**
 * Confines this process and serves its parent's calls. No module can be loaded afterwards, so import
 * everything statically.
 *
 * @param dispatchFor Receives the path of the directory, with a final slash. It is `/`, except on a
 *   node that has neither root nor user namespaces and therefore cannot call chroot(2).
 * @param socket Carries the calls of another process, in place of the parent's.
 */
export function serveConfined(dispatchFor: (root: string) => Dispatch, socket?: Duplex): void {
  serve(false, () => dispatchFor(changeRoot()), socket);
}

/** Like `serveConfined`, for a subprocess with its own protocol. Returns the path of the directory. */
export function confine(): string {
  return dropPrivileges(false, changeRoot);
}

/** Like `serveConfined`, for a subprocess that keeps the network and the host's file system. */
export function serveUnprivileged(dispatch: Dispatch): void {
  serve(true, () => dispatch);
}

function serve(allowsSockets: boolean, prepare: () => Dispatch, socket?: Duplex): void {
  const [input, output] = socket ? [socket, socket] : [process.stdin, process.stdout];
  const dispatch = dropPrivileges(allowsSockets, prepare);
  const channel = new RpcChannel({ input, output, peer: 'the parent process', dispatch });
  // oxlint-disable-next-line eslint/no-restricted-properties -- work in progress must end with the parent
  void channel.closed.then(() => process.exit(0));
}

/** @param prepare Runs last with the privileges. */
function dropPrivileges<Result>(allowsSockets: boolean, prepare: () => Result): Result {
  const installFilter = prepareSyscallFilter({ allowsSockets });
  const result = prepare();
  const { uid } = confinement;
  if (uid !== undefined) {
    process.setgroups?.([]);
    process.setgid?.(uid);
    process.setuid?.(uid);
    if (process.getuid?.() === 0) throw new Error('cannot drop root privileges');
  }
  installFilter();
  return result;
}

function changeRoot(): string {
  if (process.getuid?.() !== 0) return `/proc/self/fd/${directoryFd}/`;
  const { chroot, fchdir } = openCLibrary({
    chroot: { args: ['ptr'], returns: 'int' },
    fchdir: { args: ['int'], returns: 'int' },
  });
  if (fchdir(directoryFd) !== 0 || chroot(Buffer.from('.\0')) !== 0)
    throw new Error('cannot change the root directory');
  closeSync(directoryFd);
  return '/';
}
