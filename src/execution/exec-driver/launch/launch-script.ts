/** Renders the shell scripts that start an attempt. */

import { attemptVariable } from '../../../lib/system/process-table.ts';
import type { SandboxHost } from '../host/host-types.ts';
import { oomScoreOf, shellQuote } from '../runner/runner.ts';
import type { LaunchRecord } from './launch-record.ts';

/** The inputs for an attempt's start script. Paths are as the runner sees them. */
export interface LaunchSettings {
  readonly record: Pick<LaunchRecord, 'stdin' | 'leased' | 'cpuIds' | 'isService' | 'memoryBytes'>;
  readonly directory: string;
  readonly journal: string;
  /**
   * Files or pipes for stdout and stderr. Undefined for a shared sandbox, which keeps the runner's stdin and
   * stdout and gets the journal as descriptor 4.
   */
  readonly outputs: readonly [string, string] | undefined;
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
  /** Runs the result of `renderConfinedScript`. It gets neither the command's variables nor its rlimits. */
  readonly confinement?: readonly string[];
  readonly sandbox?: Pick<SandboxHost, 'bwrap' | 'seccompFile' | 'processCountWrapper'>;
}

/** Per-process limits, for resources that no cgroup limits. */
export interface Rlimits {
  /** Whether the command may turn core dumps on, as many batch scripts do. */
  readonly mayDumpCore?: boolean | undefined;
  readonly fileSizeBytes?: number | undefined;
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
  /^(_|LINENO|OPTIND|PPID|UID|EUID|GROUPS|SHLVL|OLDPWD|RANDOM|SRANDOM|SECONDS|EPOCH\w*|SHELLOPTS|BASH(?!_ENV$)\w*|FUNCNAME|DIRSTACK|HISTCMD|COMP_\w*)$/;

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
function checkLease(file: (name: string) => string, journal: string): string[] {
  return [
    `read -r lease <${file('lease')}`,
    'read -r uptime idle </proc/uptime',
    // As in the guard, an unreadable lease counts as expired.
    `[ $((\${lease:-0} - \${uptime%.*}\${uptime#*.})) -gt 0 ] || { echo expired >>${journal}; exit 1; }`,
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
 * cgroup, sets limits and environment, and executes the command. A failure before the exec adds
 * `failed` to the journal, so that it is not mistaken for the command's exit status.
 */
export function renderLaunchScript(settings: LaunchSettings): string {
  const { directory, record, sandbox, outputs, rlimits, secretsFile } = settings;
  const [stdout, stderr] = outputs?.map(shellQuote) ?? [];
  const journal = shellQuote(settings.journal);
  const file = (name: string) => shellQuote(`${directory}/${name}`);
  const stdin = record.stdin ? openFifo(file('stdin')) : ['exec </dev/null'];
  const opening = [
    `trap ${shellQuote(`echo failed >>${journal}`)} EXIT`,
    ...(outputs ? [...stdin, `exec 3>&1 >>${stdout}`] : [`exec 3>&1 4>>${journal}`]),
    ...reportPidScript,
    ...(outputs ? pinned(settings) : []),
    `exec 3>&- 2>>${stderr ?? journal}`,
    ...settings.joinFiles.map((path) => `echo 0 >${shellQuote(path)} || exit`),
    `echo ${oomScoreOf(record)} 2>/dev/null >/proc/self/oom_score_adj`,
  ];
  if (settings.confinement)
    return [
      ...opening,
      ...(record.leased ? checkLease(file, journal) : []),
      ...renderEnvironment({ [attemptVariable]: settings.marker }),
      `exec ${settings.confinement.map(shellQuote).join(' ')}`,
      '',
    ].join('\n');
  return [
    ...opening,
    ...renderUlimits(sandbox?.processCountWrapper ? { ...rlimits, processes: undefined } : rlimits),
    `cd ${file('work')} || exit`,
    ...(record.leased ? checkLease(file, journal) : []),
    ...renderEnvironment({ ...(!sandbox && settings.env), [attemptVariable]: settings.marker }),
    ...(secretsFile === undefined || sandbox ? [] : [`. ${shellQuote(secretsFile)}`]),
    `exec ${executed(settings).map(shellQuote).join(' ')}${sandbox ? sandboxRedirects(settings, sandbox.seccompFile) : ''}`,
    '',
  ].join('\n');
}

/** Renders the part of the start script that runs inside `LaunchSettings.confinement`. */
export function renderConfinedScript(
  settings: Pick<
    LaunchSettings,
    'directory' | 'rlimits' | 'env' | 'secretsFile' | 'wrapper' | 'command'
  >,
): string {
  const { directory, rlimits, env, secretsFile, wrapper, command } = settings;
  return [
    ...renderUlimits(rlimits),
    `cd ${shellQuote(`${directory}/work`)} || exit 126`,
    ...renderEnvironment(env),
    ...(secretsFile === undefined ? [] : [`. ${shellQuote(secretsFile)}`]),
    `exec ${[...wrapper, ...command].map(shellQuote).join(' ')}`,
    '',
  ].join('\n');
}

/** The inputs for the script of an item in a shared sandbox. Paths are as the sandbox sees them. */
export interface ItemSettings
  extends Pick<LaunchSettings, 'record' | 'command' | 'env' | 'taskset' | 'secretsFile'> {
  readonly outputs: readonly [string, string];
  readonly workdir: string;
  readonly fileSizeBytes: number | undefined;
}

/** Renders the script that an item runner sources in a subshell. The other limits are the sandbox's. */
export function renderItemScript(settings: ItemSettings): string {
  const { outputs, workdir, fileSizeBytes, env, command, secretsFile } = settings;
  const [stdout, stderr] = outputs.map(shellQuote);
  const pinning = pinned(settings);
  return [
    ...(pinning.length > 0 ? ['cd -P /proc/self', ...pinning] : []),
    `exec </dev/null >>${stdout} 2>>${stderr}`,
    ...(fileSizeBytes === undefined ? [] : renderUlimits({ fileSizeBytes, mayDumpCore: true })),
    `cd ${shellQuote(workdir)} || exit 126`,
    ...renderEnvironment(env),
    ...(secretsFile === undefined ? [] : [`. ${shellQuote(secretsFile)}`]),
    `exec ${command.map(shellQuote).join(' ')}`,
    '',
  ].join('\n');
}

function renderEnvironment(env: Readonly<Record<string, string>>): string[] {
  const exports = Object.entries(env)
    .filter(([name]) => !shellVariable.test(name))
    .map(([name, value]) => `export ${name}=${shellQuote(value)}`);
  return ['unset PWD OLDPWD SHLVL', ...exports];
}

/**
 * Renders the command that pins the attempt to its CPUs. It takes the pid from the working
 * directory, /proc/PID, which `reportPidScript` entered. If pinning fails, the attempt may use all
 * CPUs.
 */
function pinned({
  record: { cpuIds },
  taskset,
}: Pick<LaunchSettings, 'record' | 'taskset'>): string[] {
  if (cpuIds === undefined || taskset === undefined) return [];
  return [`${shellQuote(taskset)} -cp ${cpuIds.join()} "\${PWD#/proc/}" >/dev/null`];
}

/**
 * Renders `ulimit` commands. The units are 512-byte blocks for -f and KiB for -d. The process limit
 * is -u in bash and -p in dash. If a stricter limit is already in force, it stays and the error is
 * discarded.
 */
export function renderUlimits({
  fileSizeBytes,
  dataBytes,
  processes,
  mayDumpCore,
}: Rlimits): string[] {
  const lines = [mayDumpCore ? 'ulimit -S -c 0' : 'ulimit -c 0'];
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
  const { processes, mayDumpCore } = rlimits;
  const counted =
    processCountWrapper && processes !== undefined
      ? [
          ...processCountWrapper,
          [...renderUlimits({ processes, mayDumpCore }), 'exec "$@"'].join('\n'),
          'sh',
        ]
      : [];
  return [...counted, bwrap, ...options, '--', ...inside];
}

function sandboxRedirects(
  { directory, journal, command, secretsFile }: LaunchSettings,
  seccompFile: string,
): string {
  const { status, seccomp, options } = sandboxFds;
  const secrets =
    secretsFile === undefined ? '' : ` ${sandboxFds.secrets}<${shellQuote(secretsFile)}`;
  const path = (name: string) => shellQuote(`${directory}/${name}`);
  const long = command.length > sandboxArgsMax ? ` ${commandFd}<${path('command')}` : '';
  return `${long}${secrets} ${status}>>${shellQuote(journal)} ${seccomp}<${shellQuote(seccompFile)} ${options}<${path('sandbox-options')}`;
}
