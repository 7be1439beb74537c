import { readFile } from 'node:fs/promises';
import { MusterError } from '../../lib/errors.ts';
import type { UidMeter } from '../../lib/linux/cgroups.ts';
import { attemptVariable } from '../../lib/system/process-table.ts';
import type { StopSignal } from '../images/model/documents.ts';
import type { SandboxHost } from './host.ts';
import { runnerDirectory, shellQuote } from './runner.ts';
import { secretFiles } from './secret-files.ts';

/** Everything the start script of one attempt says. Paths as the runner sees them. */
export interface LaunchSettings {
  readonly record: LaunchRecord;
  readonly directory: string;
  /** Files or pipes for stdout and stderr. */
  readonly outputs: readonly [string, string];
  readonly command: readonly string[];
  /** Environment of the command, complete. In a sandbox it comes from bwrap's options instead. */
  readonly env: Readonly<Record<string, string>>;
  /** Value of `attemptVariable`. */
  readonly marker: string;
  /** `cgroup.procs` files of the attempt's control group. */
  readonly joinFiles: readonly string[];
  readonly rlimits: Rlimits;
  /** Path of the program that keeps it on `record.cpuIds`. */
  readonly taskset?: string | undefined;
  /** Programs and options that the command is executed through, e.g. setsid. */
  readonly wrapper: readonly string[];
  readonly sandbox?: Pick<SandboxHost, 'bwrap' | 'seccompFile' | 'countedAnew'>;
}

/** Limits of one process, for what no control group enforces. */
export interface Rlimits {
  readonly fileSizeBytes?: number;
  /** Writable private memory. Not the address space: V8 and others reserve far more than they use. */
  readonly dataBytes?: number;
  /** Processes and threads of the user. */
  readonly processes?: number | undefined;
}

/** Descriptors on which bwrap reads its options and filter, and reports that the command runs. */
export const sandboxFds = { secrets: 5, status: 7, seccomp: 8, options: 9 } as const;

/** bwrap takes 9000 words and no more. A longer command is told to a shell inside, on this descriptor. */
const commandFd = 6;
const sandboxWordsMax = 8000;

/** What that shell reads from the file `command`; undefined when the command is no longer than others. */
export function renderLongCommand(command: readonly string[]): string | undefined {
  if (command.length <= sandboxWordsMax) return undefined;
  return `exec ${commandFd}<&-\nexec ${command.map(shellQuote).join(' ')}\n`;
}

/** Variables that one shell or another computes, checks or refuses to set: never set by the script. */
export const shellVariable =
  /^(_|LINENO|OPTIND|PPID|UID|EUID|GROUPS|SHLVL|OLDPWD|RANDOM|SRANDOM|SECONDS|EPOCH\w*|SHELLOPTS|BASH\w*|FUNCNAME|DIRSTACK|HISTCMD|COMP_\w*)$/;

/** Without a writer the open would wait; if the daemon has just died there is none, but for this one. */
function openFifo(path: string): string[] {
  return [`exec 4<>${path}`, `exec <${path}`, 'exec 4>&-'];
}

/** The guard looks at the lease, too, but beside the command: it could begin and be ended at once. */
function checkLease(file: (name: string) => string): string[] {
  return [
    `read -r lease <${file('lease')}`,
    'read -r uptime idle </proc/uptime',
    // As in the guard: a lease that cannot be read has ended.
    `[ $((\${lease:-0} - \${uptime%.*}\${uptime#*.})) -gt 0 ] || { echo lease >${file(`${runnerDirectory}/expired`)}; exit 1; }`,
  ];
}

/**
 * Tells the daemon the process, which `$$` does not know in a forked shell; `read` would take a system
 * call for each byte of a file. If the daemon is dead that fails, and makes no difference: neither by a
 * signal, nor by a complaint, as stderr is still the runner's.
 */
const announcement = [
  'cd -P /proc/self',
  "trap '' PIPE",
  'echo "started ${PWD#/proc/}" >&3',
  'trap - PIPE',
];

/**
 * The script that a runner sources in a forked shell: it opens the standard streams, enters the
 * control group, sets limits and environment, and becomes the command. Whatever fails before that
 * leaves the file `failed`, so that it is not taken for the command's own exit status.
 */
export function renderLaunchScript(settings: LaunchSettings): string {
  const { directory, record, sandbox, outputs, rlimits } = settings;
  const [stdout, stderr] = outputs;
  const file = (name: string) => shellQuote(`${directory}/${name}`);
  const shellEnv = sandbox ? {} : settings.env;
  return [
    renderLaunchRecord(record).trimEnd(),
    `trap ${shellQuote(`echo "$?" >${file(`${runnerDirectory}/failed`)}`)} EXIT`,
    ...(record.stdin ? openFifo(file('stdin')) : ['exec </dev/null']),
    `exec 3>&1 >>${shellQuote(stdout)}`,
    ...announcement,
    ...pinned(settings),
    `exec 3>&- 2>>${shellQuote(stderr)}`,
    ...settings.joinFiles.map((path) => `echo 0 >${shellQuote(path)} || exit`),
    ...renderUlimits(sandbox?.countedAnew ? { ...rlimits, processes: undefined } : rlimits),
    `cd ${file('work')} || exit`,
    ...(record.leased ? checkLease(file) : []),
    'unset PWD OLDPWD SHLVL',
    ...Object.entries(shellEnv)
      .filter(([name]) => !shellVariable.test(name))
      .map(([name, value]) => `export ${name}=${shellQuote(value)}`),
    `export ${attemptVariable}=${shellQuote(settings.marker)}`,
    ...(sandbox ? [] : secretVariables(record).map((path) => `. ${path}`)),
    `exec ${executed(settings).map(shellQuote).join(' ')}${sandbox ? sandboxRedirects(settings, sandbox.seccompFile) : ''}`,
    '',
  ].join('\n');
}

/** In the folder that the announcement has entered. Where it fails, the attempt may use all processors. */
function pinned({ record: { cpuIds }, taskset }: LaunchSettings): string[] {
  if (cpuIds === undefined || taskset === undefined) return [];
  return [`${shellQuote(taskset)} -cp ${cpuIds.join()} "\${PWD#/proc/}" >/dev/null`];
}

/**
 * Units of POSIX sh: 512-byte blocks for -f, KiB for -d. Processes are -u in bash, -p in dash. Where a
 * stricter limit is already in force, it stays and the shell's complaint goes nowhere.
 */
export function renderUlimits({ fileSizeBytes, dataBytes, processes }: Rlimits): string[] {
  const lines = ['ulimit -c 0'];
  const limit = (option: string, value: number) => `ulimit -${option} ${value} 2>/dev/null`;
  if (fileSizeBytes !== undefined) lines.push(limit('f', Math.ceil(fileSizeBytes / 512)));
  if (dataBytes !== undefined) lines.push(limit('d', Math.ceil(dataBytes / 1024)));
  if (processes !== undefined) lines.push(`${limit('u', processes)} || ${limit('p', processes)}`);
  return lines;
}

/** The file that sets them, for the shell; none when there are no secrets. */
function secretVariables({ secretsFolder }: LaunchRecord): string[] {
  return secretsFolder === undefined
    ? []
    : [shellQuote(`${secretsFolder}/${secretFiles.variables}`)];
}

function executed({ sandbox, command, wrapper, record, rlimits }: LaunchSettings): string[] {
  const isLong = command.length > sandboxWordsMax;
  const inside = isLong ? ['/bin/sh', '-c', `. /proc/self/fd/${commandFd}`] : command;
  const secrets = record.secretsFolder === undefined ? [] : [sandboxFds.secrets];
  const options = [sandboxFds.options, ...secrets].flatMap((fd) => ['--args', String(fd)]);
  if (!sandbox) return [...wrapper, ...command];
  const { bwrap, countedAnew } = sandbox;
  const { processes } = rlimits;
  const counted =
    countedAnew && processes !== undefined
      ? [...countedAnew, [...renderUlimits({ processes }), 'exec "$@"'].join('\n'), 'sh']
      : [];
  return [...counted, bwrap, ...options, '--', ...inside];
}

function sandboxRedirects(
  { directory, command, record }: LaunchSettings,
  seccompFile: string,
): string {
  const { status, seccomp, options } = sandboxFds;
  const secrets = secretVariables(record).map((path) => ` ${sandboxFds.secrets}<${path}`);
  const path = (name: string) => shellQuote(`${directory}/${name}`);
  const long = command.length > sandboxWordsMax ? ` ${commandFd}<${path('command')}` : '';
  return `${long}${secrets.join('')} ${status}>${path(`${runnerDirectory}/sandbox`)} ${seccomp}<${shellQuote(seccompFile)} ${options}<${path('sandbox-options')}`;
}

/** What a later daemon must know of an attempt; the first line of its start script, as a comment. */
export interface LaunchRecord {
  readonly isolationLevel: number;
  readonly stdin: boolean;
  readonly leased: boolean;
  readonly outputBytes: number;
  readonly losesOldest?: boolean;
  /** What its folder may take of the disk; absent: there is no bound. */
  readonly diskBytes?: number;
  readonly memoryBytes?: number;
  readonly pids?: number;
  readonly fileSizeBytes?: number;
  /** Name of the program that executes the command, e.g. setsid; absent when the shell itself does. */
  readonly wrapper?: string;
  /** See `Launch.terminal`. */
  readonly terminal?: boolean;
  /** What its image wants to be asked to end with. */
  readonly stopSignal?: StopSignal;
  /** Its `OutputPipes`, below the folder of all attempts; absent: it writes to its files itself. */
  readonly pipes?: string;
  /** Where its secrets lie until it has ended; absent: it has none. */
  readonly secretsFolder?: string;
  /** Names of its volumes, by where it finds them. */
  readonly volumes?: Readonly<Record<string, string>>;
  /** The processors it runs on; absent: all. */
  readonly cpuIds?: readonly number[];
  /** Was a control group made for it? */
  readonly grouped: boolean;
  /** When it was launched, in ms since boot; absent where that cannot be known. */
  readonly uptimeMs?: number;
  /** What had been counted for its uid before, where that is metered. */
  readonly meteredBefore?: UidMeter;
}

const prefix = '# muster ';

function renderLaunchRecord(record: LaunchRecord): string {
  return `${prefix}${JSON.stringify(record)}\n`;
}

/** Reads it back from the start script; undefined if that is cut off or not ours. */
export function parseLaunchRecord(script: string): LaunchRecord | undefined {
  const end = script.indexOf('\n');
  if (end < 0 || !script.startsWith(prefix)) return undefined;
  try {
    // Written by `renderLaunchRecord` into a file that only the daemon's user can write.
    return JSON.parse(script.slice(prefix.length, end)) as LaunchRecord;
  } catch {
    return undefined;
  }
}

/**
 * A signal for the attempt is for the command on the terminal, once that has begun: this one goes on until
 * it hears how the other has ended.
 */
const script = [
  'read -r begun',
  "trap '' TERM INT HUP QUIT USR1 USR2",
  'read -r status',
  'exit "${status:-129}"',
].join('; ');

/** What an attempt executes whose own command runs on a terminal beside it. See `Launch.terminal`. */
export function waitBeside(command: readonly string[]): readonly string[] {
  return ['sh', '-c', script, 'sh', ...command];
}

/**
 * The command for which the process waits. Words may still stand before it, of a program that leads there.
 *
 * @throws NOT_FOUND when this process does not wait
 */
export async function commandBeside(pid: number): Promise<readonly string[]> {
  const words = (await readFile(`/proc/${pid}/cmdline`, 'utf8')).split('\0');
  const at = words.indexOf(script);
  if (at < 0) throw new MusterError('NOT_FOUND', 'this attempt waits for nobody at a terminal');
  return words.slice(at + 2, -1);
}
