/**
 * Runs in a subprocess that confined-process.ts has started. Restricts the subprocess to one
 * directory and drops all of its privileges.
 */
import { closeSync } from 'node:fs';
import { RpcChannel } from '../rpc/channel.ts';
import type { Dispatch, Operations } from '../rpc/operations.ts';
import { openCLibrary } from './libc.ts';

const directoryFd = 3;
const uidArgument = process.argv.at(-1) ?? '';

/** The parent's `Confinement`. `uid` is undefined if the node was not started as root. */
export const confinement = {
  directoryFd,
  uid: uidArgument === '' ? undefined : Number(uidArgument),
};

/**
 * Confines this process and serves its parent's calls. No module can be loaded afterwards, so
 * import everything statically.
 *
 * @param dispatchFor Receives the path of the directory that the process is confined to. That path
 *   is `/`, except on a node that has neither root nor user namespaces and therefore cannot call
 *   chroot(2).
 */
export function serveConfined<Remote extends Operations>(
  dispatchFor: (root: string) => Dispatch,
): RpcChannel<Remote> {
  const { stdin: input, stdout: output } = process;
  const root = confine(uidArgument);
  return new RpcChannel({ input, output, peer: 'the parent process', dispatch: dispatchFor(root) });
}

/** @param uid The user to become, or '' if the node was not started as root. */
function confine(uid: string): string {
  if (process.getuid?.() !== 0) return `/proc/self/fd/${directoryFd}/`;
  const { chroot, fchdir } = openCLibrary({
    chroot: { args: ['ptr'], returns: 'int' },
    fchdir: { args: ['int'], returns: 'int' },
  });
  if (fchdir(directoryFd) !== 0 || chroot(Buffer.from('.\0')) !== 0)
    throw new Error('cannot change the root directory');
  closeSync(directoryFd);
  if (uid === '') return '/';
  process.setgroups?.([]);
  process.setgid?.(Number(uid));
  process.setuid?.(Number(uid));
  if (process.getuid() === 0) throw new Error('cannot drop root privileges');
  return '/';
}
