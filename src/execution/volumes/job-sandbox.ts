/** Runs tar, du, rsync, rclone or restic in a sandbox with only the files of one job. See README.md. */

import { once } from 'node:events';
import { release } from 'node:os';
import { relative } from 'node:path';
import { createInterface } from 'node:readline';
import { Duplex } from 'node:stream';
import { shareGroupsMax } from '../../domain/nodes/share-identity.ts';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { type Credentials, hasAllIds, setprivTo } from '../../lib/linux/credentials.ts';
import { Directory } from '../../lib/linux/directory.ts';
import type { Ids } from '../../lib/linux/mount-api.ts';
import { pathIfTrustedXattr } from '../../lib/linux/special-files.ts';
import { proxySettingsOf, proxyVariables } from '../../lib/proxy-variables.ts';
import { findBubblewrap } from '../../lib/system/apparmor.ts';
import { sendSignal } from '../../lib/system/process-table.ts';
import { startProgram, systemPath, userEnvironment } from '../../lib/system/programs.ts';
import { serviceUids } from '../../lib/system/service-users.ts';
import { attemptUids } from '../exec-driver/host/uid-range.ts';
import { isSeccompArchitecture, seccompFilter } from '../runtimes/bubblewrap/seccomp.ts';
import { programDirectories } from '../runtimes/bubblewrap/system-view.ts';
import type { JobMeter } from './job-meter.ts';

export interface SandboxedCommand {
  readonly command: readonly [string, ...string[]];
  /** The name in error messages. Default: that of the command. */
  readonly program?: string;
  /** The bubblewrap options that mount the job's files. */
  readonly mounts: readonly string[];
  /** Whether the command creates files for any owner. Otherwise it can only read those of any owner. */
  readonly setsOwners?: boolean;
  /** Limits `setsOwners`: a write clears the setuid bit of a file, and no file can get capabilities. */
  readonly dropsPrivileges?: boolean;
  /** The user on a node that runs as root. Default: that of confined processes. */
  readonly user?: Ids | undefined;
  /** Replaces `user`. The command has the permissions of these ids, and no capabilities. */
  readonly confinedTo?: Credentials | undefined;
  /** Whether the input ends only after the command, because it comes from a peer that reads the output. */
  readonly endsBeforeInput?: boolean;
  readonly hasNetwork?: boolean;
  readonly hostName?: string;
  readonly env?: Readonly<Record<string, string>>;
  /** Another exit status that counts as success, if every line of the error output matches. */
  readonly tolerated?: { readonly status: number; readonly lines: RegExp };
}

export interface JobStreams {
  readonly input?: AsyncIterable<Buffer> | undefined;
  readonly output?: ((chunk: Buffer) => Promise<void>) | undefined;
  /** Receives each line of the error output. */
  readonly warn?: ((line: string) => void) | undefined;
  /** Receives each line that the command writes to descriptor 5. */
  readonly status?: ((line: string) => void) | undefined;
  readonly meter?: JobMeter | undefined;
  readonly signal: AbortSignal;
}

const copyOwnerId = attemptUids.last - 2 * shareGroupsMax;
/**
 * The ids as which a job sees a confined identity in a share; see stage-path.ts. They are above the last
 * range of attempts, so the next workload takes over a copy of the files, as it does those of a sandbox.
 */
export const copyOwner: Credentials = {
  uid: copyOwnerId,
  gid: copyOwnerId,
  groups: Array.from({ length: shareGroupsMax }, (_, at) => copyOwnerId + 1 + at),
};

const networkPaths = [
  'resolv.conf',
  'hosts',
  'nsswitch.conf',
  'ssl/certs',
  'pki/tls/certs',
  'pki/ca-trust',
];
const optionsFd = 3;
const seccompFd = 4;
const statusFd = 5;
const errorLengthMax = 600;
const notFoundStatus = 127;

/** Rejects with the command's error output, or with the error of one of the streams. */
export async function runSandboxed(job: SandboxedCommand, streams: JobStreams): Promise<void> {
  if (!isSeccompArchitecture(process.arch))
    throw new MusterError('UNSATISFIABLE', `there is no sandbox for ${process.arch}`);
  const bwrap = findBubblewrap(systemPath);
  if (!bwrap) throw missingProgram('bubblewrap');
  const { options, wrapper } = sandboxOf(job);
  // A shell reports a missing program with a distinct exit status.
  const command = [...wrapper, 'sh', '-c', 'exec "$@"', 'sh', ...job.command];
  const child = startProgram(bwrap, ['--args', String(optionsFd), '--', ...command], {
    cwd: '/',
    env: { PATH: systemPath },
    // A new session has no terminal, and its process group includes a sandbox that is still starting.
    detached: true,
    stdio: ['pipe', 'pipe', 'pipe', 'pipe', 'pipe', 'pipe'],
  });
  const closed = once(child, 'exit').catch(() => {
    throw missingProgram('bubblewrap');
  });
  closed.catch(() => undefined);
  const contents = [
    options.map((it) => `${it}\0`).join(''),
    seccompFilter(process.arch, release()),
  ];
  for (const [index, content] of contents.entries()) {
    const pipe = child.stdio[optionsFd + index];
    if (pipe instanceof Duplex) pipe.on('error', () => {}).end(content);
  }
  let errors = '';
  const lines = createInterface({ input: child.stderr }).on('line', (line) => {
    streams.warn?.(line);
    if (line === '' || job.tolerated?.lines.test(line) || errors.includes('BusyBox v')) return;
    errors = `${errors}${line}\n`.slice(-errorLengthMax);
  });
  const linesRead = [once(lines, 'close')];
  const statusPipe = child.stdio.at(statusFd);
  if (statusPipe instanceof Duplex)
    linesRead.push(
      once(
        createInterface({ input: statusPipe.on('error', () => {}).end() }).on('line', (line) =>
          streams.status?.(line),
        ),
        'close',
      ),
    );
  const kill = () => {
    const isRunning = child.exitCode === null && child.signalCode === null;
    if (child.pid !== undefined && isRunning) sendSignal(-child.pid, 'SIGKILL');
  };
  streams.signal.addEventListener('abort', kill);
  const inputErrors: MusterError[] = [];
  // If the input fails, kill the command without closing its stdin. On EOF, it would treat the partial
  // input as complete.
  const fed = feed(child.stdin, streams.input, closed).catch((error: unknown) => {
    inputErrors.push(toMusterError(error));
    kill();
  });
  try {
    streams.signal.throwIfAborted();
    // A stream without an encoding yields buffers.
    for await (const chunk of child.stdout as AsyncIterable<Buffer>) await streams.output?.(chunk);
    await Promise.all([closed, ...linesRead]);
    const status = child.exitCode;
    const isSuccess = status === 0 || (status === job.tolerated?.status && errors === '');
    if (isSuccess && !job.endsBeforeInput) await fed;
    const [inputError] = inputErrors;
    if (inputError) throw inputError;
    if (isSuccess) return;
    const { program = job.command[0] } = job;
    if (errors.includes('BusyBox v')) throw missingProgram(program, `GNU ${program}`);
    if (status === notFoundStatus) throw missingProgram(program);
    throw new MusterError('CONFLICT', `${program} failed`, { details: errors.trim() });
  } finally {
    streams.signal.removeEventListener('abort', kill);
    kill();
    await closed.catch(() => undefined);
  }
}

/** Copies the input to stdin. Reads the input to its end even if the command has exited before that. */
async function feed(
  stdin: NodeJS.WritableStream,
  input: AsyncIterable<Buffer> | undefined,
  exited: Promise<unknown>,
): Promise<void> {
  const command = { hasExited: false };
  let resume = () => {};
  stdin.on('error', () => {}).on('drain', () => resume());
  void exited
    .catch(() => undefined)
    .then(() => {
      command.hasExited = true;
      resume();
    });
  for await (const chunk of input ?? []) {
    if (!command.hasExited && !stdin.write(chunk))
      await new Promise<void>((resolve) => (resume = resolve));
  }
  stdin.end();
}

function sandboxOf({
  mounts,
  setsOwners,
  dropsPrivileges,
  user,
  confinedTo,
  hasNetwork,
  hostName = 'muster',
  env = {},
}: SandboxedCommand) {
  const isRoot = process.getuid?.() === 0;
  const kept = setsOwners
    ? ['dac_override', 'chown', 'fowner', ...(dropsPrivileges ? [] : ['fsetid', 'setfcap'])]
    : ['dac_read_search'];
  const capabilities = [...kept, 'setuid', 'setgid'].flatMap((name) => [
    '--cap-add',
    `CAP_${name.toUpperCase()}`,
  ]);
  const proxy = hasNetwork && proxyVariables(proxySettingsOf(userEnvironment()));
  const shown = [
    ...programDirectories,
    ...(hasNetwork ? networkPaths.map((name) => `/etc/${name}`) : []),
  ];
  const options = [
    ...(isRoot
      ? ['--cap-drop', 'ALL', ...capabilities]
      : ['--unshare-user', '--cap-add', setsOwners ? 'CAP_DAC_OVERRIDE' : 'CAP_DAC_READ_SEARCH']),
    ...[
      '--unshare-pid',
      '--unshare-ipc',
      '--unshare-uts',
      ...(hasNetwork ? [] : ['--unshare-net']),
    ],
    ...['--hostname', hostName, '--die-with-parent'],
    ...['--dir', '/etc', ...shown.flatMap((it) => ['--ro-bind-try', it, it])],
    // A link in a hostile archive must not let the command change the owner of a device of the host.
    ...(setsOwners ? [] : ['--dev', '/dev']),
    ...['--proc', '/proc', '--remount-ro', '/proc', '--tmpfs', '/tmp'],
    ...[...mounts, '--remount-ro', '/', '--chdir', '/', '--seccomp', String(seccompFd)],
    ...Object.entries({ ...proxy, ...env }).flatMap(([name, value]) => ['--setenv', name, value]),
  ];
  const { uid, gid } = user ?? { uid: serviceUids.files, gid: serviceUids.files };
  const list = kept.map((name) => `+${name}`).join();
  const groups = hasAllIds() ? [copyOwner.gid, ...copyOwner.groups] : [];
  const wrapper = confinedTo
    ? [...setprivTo(confinedTo), '--inh-caps=-all', '--']
    : [
        ...setprivTo({ uid, gid, groups }),
        `--inh-caps=-all,${list}`,
        `--ambient-caps=${list}`,
        '--',
      ];
  // Before version 0.5, bubblewrap cannot set the mode of a tmpfs.
  const openTmp = ['sh', '-c', 'chmod 1777 /tmp && exec "$@"', 'sh'];
  return { options, wrapper: isRoot ? [...openTmp, ...wrapper] : [] };
}

function missingProgram(name: string, title = name): MusterError {
  return new MusterError('UNSATISFIABLE', `${title} is not installed on the node`, {
    details: `install it there: apt install ${name}, or sudo muster setup`,
  });
}

/** The sandbox hides `trusted.*` attributes from its programs, so they cannot report the omission. */
export async function warnOfTrustedXattrs(
  directory: string,
  { warn, meter, signal }: JobStreams,
): Promise<void> {
  using files = warn && process.getuid?.() === 0 ? Directory.open(directory) : null;
  const scan = files?.changeTree('', (_stats, _depth, path) => {
    signal.throwIfAborted();
    meter?.touch();
    const found = pathIfTrustedXattr(path);
    if (found) warn?.(`./${relative(files.realPath(), found)}: trusted.* attributes omitted`);
    return {};
  });
  await scan?.catch(() => warn?.('not all files were checked for trusted.* attributes'));
}
