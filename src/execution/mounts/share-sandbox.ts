/** Runs sshfs or sftp-server without root, in a sandbox whose only connection leads to the gateway. */
import { chmodSync, closeSync, mkdirSync, rmSync } from 'node:fs';
import { release } from 'node:os';
import { Duplex } from 'node:stream';
import { MusterError } from '../../lib/errors.ts';
import { type Descriptor, descriptor } from '../../lib/linux/mount-api.ts';
import { findBubblewrap } from '../../lib/system/apparmor.ts';
import { createSystemClock, pause } from '../../lib/system/clock.ts';
import {
  acceptUnixSocket,
  listenUnixSocket,
  tooManyFiles,
} from '../../lib/system/descriptor-passing.ts';
import {
  type ProcessIdentity,
  readBootId,
  readProcessStat,
} from '../../lib/system/process-table.ts';
import { startProgram } from '../../lib/system/programs.ts';
import { serviceUids } from '../../lib/system/service-users.ts';
import { isSeccompArchitecture, seccompFilter } from '../runtimes/bubblewrap/seccomp.ts';
import { shareSocketPath, stagesDirectory } from './model.ts';

const acceptMsMax = 10_000;
const acceptPollMs = 5;

/** The arguments of setpriv(1) that drop root. */
export const asShareUser = (gid: number = serviceUids.shares, uid: number = serviceUids.shares) => [
  `--reuid=${uid}`,
  `--regid=${gid}`,
  '--clear-groups',
  '--',
];

/** Resolves with the gateway's connection. Rejects with UNAVAILABLE. */
export async function acceptGateway(socket: string): Promise<Descriptor> {
  mkdirSync(stagesDirectory, { recursive: true });
  chmodSync(stagesDirectory, 0o711);
  const listener = listenUnixSocket(shareSocketPath(socket), serviceUids.gateway);
  if (listener === undefined) throw tooManyFiles();
  const clock = createSystemClock();
  try {
    for (let waitedMs = 0; waitedMs < acceptMsMax; waitedMs += acceptPollMs) {
      const fd = acceptUnixSocket(listener, { isBlocking: true });
      if (fd !== undefined) return descriptor(fd);
      await pause(clock, acceptPollMs);
    }
    throw new MusterError('UNAVAILABLE', 'the gateway did not open the tunnel of a share');
  } finally {
    closeSync(listener);
    rmSync(shareSocketPath(socket), { force: true });
  }
}

/**
 * Starts a sandbox that outlives this process, and leads its own process group.
 * @param args The mounts and the command, for bubblewrap.
 * @param descriptors The command receives these as 5 and so on. `tunnel` is its stdin and stdout.
 * @param user Replaces the user for shares.
 */
export async function startShareSandbox(
  args: readonly string[],
  tunnel: Descriptor,
  descriptors: readonly number[] = [],
  user?: { readonly uid: number; readonly gid: number },
) {
  if (!isSeccompArchitecture(process.arch))
    throw new MusterError('UNSATISFIABLE', `there is no sandbox for ${process.arch}`);
  const bootId = await readBootId();
  const sandbox =
    '--unshare-all --cap-drop ALL --seccomp 3 --file 4 /etc/passwd --dev-bind /dev/null /dev/null';
  const child = startProgram(
    'setpriv',
    [
      ...asShareUser(user?.gid, user?.uid),
      findBubblewrap() ?? 'bwrap',
      ...sandbox.split(' '),
      ...args,
    ],
    {
      cwd: '/',
      detached: true,
      stdio: [tunnel.fd, tunnel.fd, 'pipe', 'pipe', 'pipe', ...descriptors],
    },
  );
  const contents = [
    seccompFilter(process.arch, release(), { forbidSetuid: true }),
    `share:x:${serviceUids.shares}:${serviceUids.shares}::/:\n`,
  ];
  for (const [index, content] of contents.entries()) {
    const pipe = child.stdio[3 + index];
    if (pipe instanceof Duplex) pipe.on('error', () => {}).end(content);
  }
  let errors = '';
  child.on('error', (error) => (errors = error.message));
  child.stderr?.on('data', (chunk) => (errors = `${errors}${String(chunk)}`.slice(0, 500)));
  const { pid } = child;
  if (pid === undefined)
    throw new MusterError('UNAVAILABLE', 'cannot start the sandbox of a share');
  const identity: ProcessIdentity = {
    pid,
    startTicks: readProcessStat(pid)?.startTicks ?? 0,
    bootId,
  };
  return { child, identity, errors: () => errors.trim() };
}
