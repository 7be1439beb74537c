/**
 * Renders the shell script that starts an attempt, and the launch record that is embedded in it.
 */

import { readFile } from 'node:fs/promises';
import type { ImageCheck } from '../../domain/runtimes/image-check.ts';
import {
  type IsolationLevel,
  levelNumber,
  levelOfNumber,
} from '../../domain/runtimes/isolation.ts';
import { MusterError } from '../../lib/errors.ts';
import type { UidMeter } from '../../lib/linux/cgroups.ts';
import { attemptVariable, type ProcessIdentity } from '../../lib/system/process-table.ts';
import type { StopSignal } from '../images/model/documents.ts';
import type { SandboxHost } from './host-types.ts';
import { runnerDirectory, shellQuote } from './runner.ts';

/** The inputs for an attempt's start script. Paths are as the runner sees them. */
export interface LaunchSettings {
  readonly record: LaunchRecord;
  readonly directory: string;
  /** Files or pipes for stdout and stderr. */
  readonly outputs: readonly [string, string];
  readonly command: readonly string[];
  /** The command's complete environment. In a sandbox, bwrap's options set it instead. */
  readonly env: Readonly<Record<string, string>>;
  /**
   * The value of the environment variable `attemptVariable`, which identifies the attempt's
   * processes.
   */
  readonly marker: string;
  /** `cgroup.procs` files of the attempt's control group. */
  readonly joinFiles: readonly string[];
  readonly rlimits: Rlimits;
  /** Path of `taskset`, which pins the attempt to `record.cpuIds`. */
  readonly taskset?: string | undefined;
  /** A command prefix through which the command is executed, such as setsid. */
  readonly wrapper: readonly string[];
  /** The file that sets secret variables, for the shell or for bwrap. See `SecretFormat`. */
  readonly secretsFile?: string | undefined;
  readonly sandbox?: Pick<SandboxHost, 'bwrap' | 'seccompFile' | 'processCountWrapper'>;
}

/** Per-process limits, for resources that no cgroup limits. */
export interface Rlimits {
  readonly fileSizeBytes?: number;
  /**
   * Limit on writable private memory. The address space is not limited, because runtimes such as V8
   * reserve far more than they use.
   */
  readonly dataBytes?: number;
  /** Processes and threads of the user. */
  readonly processes?: number | undefined;
}

/** Descriptors on which bwrap reads its options and filter, and reports that the command runs. */
export const sandboxFds = { secrets: 5, status: 7, seccomp: 8, options: 9 } as const;

/**
 * bwrap accepts at most 9000 arguments. A longer command is passed to an inner shell on this
 * descriptor.
 */
const commandFd = 6;
const sandboxArgsMax = 8000;

/**
 * Renders the `command` file, from which a shell in the sandbox reads a command that has too many
 * arguments for bwrap. Undefined if the command is short enough to pass directly.
 */
export function renderLongCommand(command: readonly string[]): string | undefined {
  if (command.length <= sandboxArgsMax) return undefined;
  return `exec ${commandFd}<&-\nexec ${command.map(shellQuote).join(' ')}\n`;
}

/**
 * Variables that some shells compute, validate or treat as read-only. The script never sets them.
 */
export const shellVariable =
  /^(_|LINENO|OPTIND|PPID|UID|EUID|GROUPS|SHLVL|OLDPWD|RANDOM|SRANDOM|SECONDS|EPOCH\w*|SHELLOPTS|BASH\w*|FUNCNAME|DIRSTACK|HISTCMD|COMP_\w*)$/;

/**
 * Opens a FIFO as stdin. A temporary write descriptor keeps the open from blocking if the daemon
 * has just died.
 */
function openFifo(path: string): string[] {
  return [`exec 4<>${path}`, `exec <${path}`, 'exec 4>&-'];
}

/**
 * Renders a check that the lease is still valid before the command starts. The lease guard runs
 * concurrently, so on its own it would kill the command only after it had begun.
 */
function checkLease(file: (name: string) => string): string[] {
  return [
    `read -r lease <${file('lease')}`,
    'read -r uptime idle </proc/uptime',
    // As in the guard, an unreadable lease counts as expired.
    `[ $((\${lease:-0} - \${uptime%.*}\${uptime#*.})) -gt 0 ] || { echo lease >${file(`${runnerDirectory}/expired`)}; exit 1; }`,
  ];
}

/**
 * Script lines that report the command's pid to the daemon. The pid is taken from the target of
 * /proc/self, because `$$` in a subshell is the runner's pid, and `read` would make one system call
 * per byte. If the daemon is dead, the write fails harmlessly: SIGPIPE is ignored, and the error
 * goes to the runner's stderr.
 */
const reportPidScript = [
  'cd -P /proc/self',
  "trap '' PIPE",
  'echo "started ${PWD#/proc/}" >&3',
  'trap - PIPE',
];

/**
 * Renders the script that a runner sources in a subshell. It opens the standard streams, joins the
 * cgroup, sets limits and environment, and executes the command. A failure before the exec creates
 * the file `failed`, so that it is not mistaken for the command's exit status.
 */
export function renderLaunchScript(settings: LaunchSettings): string {
  const { directory, record, sandbox, outputs, rlimits, secretsFile } = settings;
  const [stdout, stderr] = outputs;
  const file = (name: string) => shellQuote(`${directory}/${name}`);
  const shellEnv = sandbox ? {} : settings.env;
  return [
    renderLaunchRecord(record).trimEnd(),
    `trap ${shellQuote(`echo "$?" >${file(`${runnerDirectory}/failed`)}`)} EXIT`,
    ...(record.stdin ? openFifo(file('stdin')) : ['exec </dev/null']),
    `exec 3>&1 >>${shellQuote(stdout)}`,
    ...reportPidScript,
    ...pinned(settings),
    `exec 3>&- 2>>${shellQuote(stderr)}`,
    ...settings.joinFiles.map((path) => `echo 0 >${shellQuote(path)} || exit`),
    ...renderUlimits(sandbox?.processCountWrapper ? { ...rlimits, processes: undefined } : rlimits),
    `cd ${file('work')} || exit`,
    ...(record.leased ? checkLease(file) : []),
    'unset PWD OLDPWD SHLVL',
    ...Object.entries(shellEnv)
      .filter(([name]) => !shellVariable.test(name))
      .map(([name, value]) => `export ${name}=${shellQuote(value)}`),
    `export ${attemptVariable}=${shellQuote(settings.marker)}`,
    ...(secretsFile === undefined || sandbox ? [] : [`. ${shellQuote(secretsFile)}`]),
    `exec ${executed(settings).map(shellQuote).join(' ')}${sandbox ? sandboxRedirects(settings, sandbox.seccompFile) : ''}`,
    '',
  ].join('\n');
}

/**
 * Renders the command that pins the attempt to its CPUs. It takes the pid from the working
 * directory, /proc/PID, which `reportPidScript` entered. If pinning fails, the attempt may use all
 * CPUs.
 */
function pinned({ record: { cpuIds }, taskset }: LaunchSettings): string[] {
  if (cpuIds === undefined || taskset === undefined) return [];
  return [`${shellQuote(taskset)} -cp ${cpuIds.join()} "\${PWD#/proc/}" >/dev/null`];
}

/**
 * Renders `ulimit` commands. The units are 512-byte blocks for -f and KiB for -d. The process limit
 * is -u in bash and -p in dash. If a stricter limit is already in force, it stays and the error is
 * discarded.
 */
export function renderUlimits({ fileSizeBytes, dataBytes, processes }: Rlimits): string[] {
  const lines = ['ulimit -c 0'];
  const limit = (option: string, value: number) => `ulimit -${option} ${value} 2>/dev/null`;
  if (fileSizeBytes !== undefined) lines.push(limit('f', Math.ceil(fileSizeBytes / 512)));
  if (dataBytes !== undefined) lines.push(limit('d', Math.ceil(dataBytes / 1024)));
  if (processes !== undefined) lines.push(`${limit('u', processes)} || ${limit('p', processes)}`);
  return lines;
}

function executed({ sandbox, command, wrapper, secretsFile, rlimits }: LaunchSettings): string[] {
  const isLong = command.length > sandboxArgsMax;
  const inside = isLong ? ['/bin/sh', '-c', `. /proc/self/fd/${commandFd}`] : command;
  const secrets = secretsFile === undefined ? [] : [sandboxFds.secrets];
  const options = [sandboxFds.options, ...secrets].flatMap((fd) => ['--args', String(fd)]);
  if (!sandbox) return [...wrapper, ...command];
  const { bwrap, processCountWrapper } = sandbox;
  const { processes } = rlimits;
  const counted =
    processCountWrapper && processes !== undefined
      ? [...processCountWrapper, [...renderUlimits({ processes }), 'exec "$@"'].join('\n'), 'sh']
      : [];
  return [...counted, bwrap, ...options, '--', ...inside];
}

function sandboxRedirects(
  { directory, command, secretsFile }: LaunchSettings,
  seccompFile: string,
): string {
  const { status, seccomp, options } = sandboxFds;
  const secrets =
    secretsFile === undefined ? '' : ` ${sandboxFds.secrets}<${shellQuote(secretsFile)}`;
  const path = (name: string) => shellQuote(`${directory}/${name}`);
  const long = command.length > sandboxArgsMax ? ` ${commandFd}<${path('command')}` : '';
  return `${long}${secrets} ${status}>${path(`${runnerDirectory}/sandbox`)} ${seccomp}<${shellQuote(seccompFile)} ${options}<${path('sandbox-options')}`;
}

/**
 * The state that a later daemon needs to adopt an attempt. Stored as a comment on the start
 * script's first line.
 */
export interface LaunchRecord {
  readonly isolationLevel: IsolationLevel;
  readonly stdin: boolean;
  readonly leased: boolean;
  readonly outputBytes: number;
  readonly losesOldest?: boolean;
  /** The size of stderr at launch, if an earlier run of the attempt has written to it. */
  readonly stderrOffsetBytes?: number;
  /** Disk usage limit for the attempt directory. Absent: unlimited. */
  readonly diskBytes?: number;
  readonly memoryBytes?: number;
  readonly pids?: number;
  readonly fileSizeBytes?: number;
  /** Name of the program that executes the command, e.g. setsid; absent when the shell itself does. */
  readonly wrapper?: string;
  /** See `Launch.terminal`. */
  readonly terminal?: boolean;
  /**
   * Set if the attempt is an OCI container. `launcher` runs it if it is privileged. Otherwise `rootId` is
   * the host id of its root, which earlier releases derived from the attempt's uid.
   */
  readonly container?: { readonly launcher?: ProcessIdentity; readonly rootId?: number };
  /** The stop signal that the image or the task specifies. */
  readonly stopSignal?: StopSignal;
  /** See `Driver.imageCheck`. */
  readonly imageCheck?: ImageCheck | null;
  /**
   * Name of the attempt's `OutputPipes`, relative to the attempts directory. Absent: it writes
   * directly to files.
   */
  readonly pipes?: string;
  /** The directory that holds the attempt's secrets until it ends. Absent: it has none. */
  readonly secretsFolder?: string;
  /** Mount path → volume name. */
  readonly volumes?: Readonly<Record<string, string>>;
  /** See `PreparedMounts`. */
  readonly writable?: readonly string[];
  /** The processors that the attempt is pinned to. Absent: not pinned. */
  readonly cpuIds?: readonly number[];
  /** Whether a cgroup was created for the attempt. */
  readonly grouped: boolean;
  /** Launch time in ms since boot, if available. */
  readonly uptimeMs?: number;
  /** The cgroup counters of the attempt's uid before the launch, if the uid has any. */
  readonly meteredBefore?: UidMeter;
}

const prefix = '# muster ';

type StoredRecord = Omit<LaunchRecord, 'isolationLevel'> & {
  readonly isolationLevel: number;
};

function renderLaunchRecord(record: LaunchRecord): string {
  const stored: StoredRecord = { ...record, isolationLevel: levelNumber(record.isolationLevel) };
  return `${prefix}${JSON.stringify(stored)}\n`;
}

/** Parses the record from a start script. Undefined if it is truncated or missing. */
export function parseLaunchRecord(script: string): LaunchRecord | undefined {
  const end = script.indexOf('\n');
  if (end < 0 || !script.startsWith(prefix)) return undefined;
  try {
    // Written by `renderLaunchRecord` into a file that only the daemon's user can write.
    const stored = JSON.parse(script.slice(prefix.length, end)) as StoredRecord;
    return { ...stored, isolationLevel: levelOfNumber(stored.isolationLevel) };
  } catch {
    return undefined;
  }
}

/**
 * The placeholder process's script. It first reads a line that marks the start of the terminal's
 * command. It then ignores signals, which are meant for that command, reads the command's exit
 * status, and exits with it.
 */
const script = [
  'read -r begun',
  "trap '' TERM INT HUP QUIT USR1 USR2",
  'read -r status',
  'exit "${status:-129}"',
].join('; ');

/**
 * Returns the placeholder process for an attempt whose command runs on a terminal. See
 * `Launch.terminal`.
 */
export function terminalPlaceholder(command: readonly string[]): readonly string[] {
  return ['sh', '-c', script, 'sh', ...command];
}

/**
 * Recovers the real command from a placeholder's command line, which may start with a wrapper's
 * arguments.
 *
 * @throws NOT_FOUND if the process is not a placeholder
 */
export async function readTerminalCommand(pid: number): Promise<readonly string[]> {
  const args = (await readFile(`/proc/${pid}/cmdline`, 'utf8')).split('\0');
  const at = args.indexOf(script);
  if (at < 0) throw new MusterError('NOT_FOUND', 'this attempt is not waiting for a terminal');
  return args.slice(at + 2, -1);
}
