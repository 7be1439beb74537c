/**
 * Starts a subprocess that has no privileges and can see only one directory. Such a process handles
 * files that a task or an image controls, so that a path or a symbolic link cannot lead anywhere
 * else. confine.ts is the subprocess's side.
 */
import { execFile, spawn } from 'node:child_process';
import { promisify } from 'node:util';
import { succeeds } from '../errors.ts';
import { RpcChannel } from '../rpc/channel.ts';
import type { Dispatch, Operations } from '../rpc/operations.ts';
import { type Subprocess, subprocessArguments } from '../subprocess.ts';

export interface Confinement {
  /** An open descriptor of the directory that becomes the subprocess's root directory. */
  readonly directoryFd: number;
  /** The user and group of the subprocess. Ignored unless this process runs as root. */
  readonly uid: number;
  /** Handles calls from the subprocess. */
  readonly dispatch?: Dispatch;
}

const environment = { PATH: '/usr/bin:/bin:/usr/sbin:/sbin' };

let namespaceCommand: Promise<readonly string[]> | undefined;

/**
 * Returns a command prefix that removes network access, or nothing if the machine forbids that.
 * Without root, the user namespace also grants the right to call chroot(2).
 */
async function findNamespaceCommand(): Promise<readonly string[]> {
  const flags = process.getuid?.() === 0 ? ['--net'] : ['--user', '--map-root-user', '--net'];
  const probe = promisify(execFile)('unshare', [...flags, 'true'], { env: environment });
  return (await succeeds(probe)) ? ['unshare', ...flags, '--'] : [];
}

/**
 * Starts the subprocess and returns the channel to it. Closing the channel kills the subprocess. If
 * the subprocess cannot start or crashes, calls reject with UNAVAILABLE.
 */
export async function startConfined<Remote extends Operations>(
  subprocess: Subprocess,
  { directoryFd, uid, dispatch }: Confinement,
): Promise<RpcChannel<Remote>> {
  namespaceCommand ??= findNamespaceCommand();
  const [program = process.execPath, ...args] = [
    ...(await namespaceCommand),
    process.execPath,
    ...subprocessArguments(subprocess, import.meta.url),
    process.getuid?.() === 0 ? String(uid) : '',
  ];
  const child = spawn(program, args, {
    cwd: '/',
    env: environment,
    // Start the subprocess in its own process group, so that it does not receive this group's
    // signals.
    detached: true,
    stdio: ['pipe', 'pipe', 'ignore', directoryFd],
  });
  const { stdin: output, stdout: input } = child;
  if (input === null || output === null) throw new Error('the subprocess has no stdio pipes');
  const peer = 'the process that handles files';
  const channel = new RpcChannel<Remote>({ input, output, peer, ...(dispatch && { dispatch }) });
  child.once('error', () => channel.close());
  void channel.closed.then(() => child.kill('SIGKILL'));
  return channel;
}
