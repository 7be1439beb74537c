/** Builds the command line that runs a command inside a running attempt, like `docker exec`. */

import { readFile, readlink } from 'node:fs/promises';
import { join } from 'node:path';
import { isSandboxed } from '../../domain/runtimes/isolation.ts';
import type { ExecSettings } from '../../domain/tasks/exec-settings.ts';
import { MusterError } from '../../lib/errors.ts';
import { groupsOption } from '../../lib/linux/credentials.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { pause } from '../../lib/system/clock.ts';
import {
  attemptVariable,
  type ProcessStat,
  readEnvironment,
  readProcessTable,
} from '../../lib/system/process-table.ts';
import { helperEnvironment } from '../../lib/system/programs.ts';
import type { CommandDescriptor, Entry, EntryMode, TerminalCommand } from '../pty/ports.ts';
import { helperRootOptions } from '../runtimes/bubblewrap/system-view.ts';
import {
  confinementCommand,
  confinementFiles,
  isHelperCommand,
} from '../runtimes/host/confinement.ts';
import { type Attempt, directoryName, pidOfRunner } from './attempt.ts';
import { KnownProcesses } from './attempt-processes.ts';
import { enterFilterFile, namespacesFilterFile } from './host/host.ts';
import type { ExecHost } from './host/host-types.ts';
import { type Rlimits, renderUlimits, shellVariable } from './launch/launch-script.ts';
import { readTerminalCommand } from './launch/terminal-placeholder.ts';
import { attemptOomScore, shellQuote } from './runner/runner.ts';

const environmentBytesMax = 1 << 20;
/**
 * How often to look for the command's process. An attempt that was just launched may still be
 * setting up its sandbox.
 */
const setUpTries = 250;
const setUpRetryMs = 20;
/**
 * A process's environment briefly appears empty during exec. After this many polls it is assumed to
 * be really empty.
 */
const emptyPollsMax = 10;
/** The script that runs when no command is given. */
const defaultShell = '[ -x /bin/bash ] && exec /bin/bash -i\nexec sh -i';

const commands = new KnownProcesses();

/**
 * Returns how to run a command with an attempt's user, cgroup, limits and environment. For a
 * sandboxed attempt, the command also joins its namespaces, has no capabilities and is subject to
 * its seccomp filter. `sandboxEntry` describes how a sandbox is entered safely.
 *
 * @throws NOT_FOUND if the attempt's command is not running, or UNSATISFIABLE if a program is
 *   missing or the task is root in its sandbox
 */
export async function enterAttempt(
  host: ExecHost,
  attempt: Attempt,
  { command, mode, ...settings }: Entry,
  clock: Clock,
): Promise<TerminalCommand> {
  const overrides = settingsScript(settings);
  const pid = await runningCommand(host, attempt, clock);
  const hasSandbox = isSandboxed(attempt.facts.record.isolationLevel);
  // If the sandbox has its own process count, do not copy its process limit. The entering command
  // would get the limit while still on the host, where it is too low. The sandbox enforces it after
  // entry.
  const hasOwnProcessCount = hasSandbox && host.sandbox?.processCountWrapper !== undefined;
  const rlimits = {
    ...(await rlimitsOf(pid)),
    ...(hasOwnProcessCount && { processes: undefined }),
  };
  // The confinement helper needs more memory than the command's limit may allow.
  const { isConfined = false } = attempt.facts.record;
  const joinFiles = attempt.facts.group?.joinFiles ?? [];
  const outside = [
    ...joinFiles.map((path) => `echo 0 >${shellQuote(path)} || exit`),
    ...(isConfined ? [] : renderUlimits(rlimits)),
    `echo ${attemptOomScore} >/proc/self/oom_score_adj`,
    'exec "$@"',
  ].join('\n');
  const sh = programOf(host, 'sh');
  const directory = join(host.visibleDirectory, directoryName(host, attempt.facts.directory));
  const work = join(directory, 'work');
  const isMainCommand = command.length === 0 && attempt.facts.record.terminal === true;
  const env = await environmentOf(pid);
  const inside = renderInside({
    // Always set `attemptVariable`, even if the attempt's command overwrote it, so that the new
    // process is found and killed when the attempt ends.
    env: [...env, [attemptVariable, attempt.name]],
    // An image may specify a different working directory.
    directory: hasSandbox ? (new Map(env).get('PWD') ?? '/work') : work,
    command: isMainCommand ? await readTerminalCommand(pid, clock) : command,
    overrides: [...(isConfined ? renderUlimits(rlimits) : []), ...overrides],
    hasSandbox,
    mode,
  });
  const entry = hasSandbox
    ? await sandboxEntry(host, attempt, pid)
    : { command: userEntryCommand(host, attempt), descriptors: [] };
  const confinement = isConfined ? confinementCommand(directory) : [];
  return {
    argv: [
      sh,
      '-c',
      outside,
      'sh',
      ...entry.command,
      ...confinement,
      '/bin/sh',
      '-c',
      'eval "$(cat <&3)"',
    ],
    // For the programs that enter the attempt. The command itself gets the attempt's PATH.
    env: helperEnvironment,
    directory: '/',
    ...(hasSandbox && { within: { pid, uid: attempt.facts.uid ?? process.getuid?.() ?? 0 } }),
    ...(isMainCommand && { isMainCommand }),
    descriptors: [{ kind: 'text', text: inside }, ...entry.descriptors],
  };
}

/** Returns the shell commands that apply the settings. Throws UNSATISFIABLE if they name a user. */
function settingsScript({ user, workdir, env = [] }: ExecSettings): readonly string[] {
  if (user !== undefined) {
    throw new MusterError('UNSATISFIABLE', `cannot run as ${user}: this task has only one user`, {
      suggestion: 'omit --user; it needs an image that runs under runc, Docker or Podman',
    });
  }
  return [
    ...(workdir === undefined ? [] : [`cd ${shellQuote(workdir)} || exit 126`]),
    ...env.map((variable) => `export ${shellQuote(variable)}`),
  ];
}

/**
 * Returns the pid of the command itself, inside its sandbox if it has one. Waits for setup to
 * finish.
 */
async function runningCommand(host: ExecHost, attempt: Attempt, clock: Clock): Promise<number> {
  let emptyPolls = 0;
  for (let tries = 0; tries < setUpTries && !attempt.hasEnded; tries++) {
    const runnerPid = pidOfRunner(attempt, host.bootId);
    if (runnerPid === undefined) break;
    const found = await commands.pidOf(attempt, () => commandProcess(attempt, runnerPid));
    if (found !== undefined) {
      if ((await readEnvironment(found)) !== '' || emptyPolls === emptyPollsMax) return found;
      emptyPolls += 1;
    }
    await pause(clock, setUpRetryMs);
  }
  throw new MusterError('NOT_FOUND', 'the attempt is no longer running', {
    suggestion: `see: muster tasks show ${attempt.facts.key.taskId}`,
  });
}

async function commandProcess(
  attempt: Attempt,
  runnerPid: number,
): Promise<ProcessStat | undefined> {
  const table = await readProcessTable();
  const childrenOf = (parent: number) =>
    table.filter((it) => it.parentPid === parent && !it.isZombie);
  // Skip the lease guard, a sibling of the command that is forked from the runner and never
  // calls exec.
  const outermost = await firstThatExecuted(childrenOf(runnerPid), runnerPid);
  if (attempt.facts.record.isConfined && outermost !== undefined) {
    const commandLineOf = ({ pid }: ProcessStat) =>
      readFile(`/proc/${pid}/cmdline`, 'utf8').catch(() => '');
    // The supervisor's other children are orphans that it has adopted.
    const [command] = isHelperCommand(await commandLineOf(outermost))
      ? childrenOf(outermost.pid).toSorted((a, b) => a.startTicks - b.startTicks)
      : [outermost];
    const commandLine = command ? await commandLineOf(command) : '';
    const isStarting = commandLine === '' || commandLine.endsWith(`/${confinementFiles.script}\0`);
    return isStarting ? undefined : command;
  }
  if (!isSandboxed(attempt.facts.record.isolationLevel) || outermost === undefined)
    return outermost;
  const [init] = childrenOf(outermost.pid);
  return init && firstThatExecuted(childrenOf(init.pid).slice(0, 1), init.pid);
}

async function firstThatExecuted(
  children: readonly ProcessStat[],
  parent: number,
): Promise<ProcessStat | undefined> {
  for (const child of children) if (!(await isUnexecutedFork(child.pid, parent))) return child;
  return undefined;
}

/**
 * Whether the process is a fork of `parent` that has not called exec yet. Also true if the process
 * cannot be inspected: while a process is dropping privileges, only root can inspect it.
 */
async function isUnexecutedFork(pid: number, parent: number): Promise<boolean> {
  const [theirs, parents] = await Promise.all([pid, parent].map(programAndEnvironment));
  return theirs === undefined || theirs === parents;
}

async function programAndEnvironment(pid: number): Promise<string | undefined> {
  const program = await readlink(`/proc/${pid}/exe`).catch(() => undefined);
  const environment = await readEnvironment(pid);
  if (program === undefined || environment === undefined) return undefined;
  return `${program}\0${environment}`;
}

/**
 * The programs that enter a sandbox. They expect the script on descriptor 3, the user namespace that owns
 * the sandbox's other namespaces on 4, and the seccomp filter on 5. Without root, the user namespace that
 * owns the runner's network namespace is on 6.
 *
 * The task controls its whole file system, including /proc, and can inspect processes in its PID namespace.
 * Every step therefore runs a host executable from the host's file system, and only the last step joins the
 * sandbox's mount and PID namespaces:
 *
 * 1. Join the runner's network namespace, switch to the attempt's uid, set no_new_privs, join the owning user
 *    namespace and close descriptors 4 and 6.
 * 2. bwrap loads the seccomp filter and closes descriptor 5. Only the script and the standard streams remain.
 * 3. nsenter joins the sandbox's namespaces, which replaces its root and working directory. It joins the
 *    task's nested user namespace last, and so loses all capabilities over the others. It closes each
 *    namespace descriptor before it forks into the PID namespace and executes the task's shell. That execve
 *    drops the remaining capabilities, because the task's uid is not 0.
 *
 * Do not add a step after the last nsenter: it would be loaded from the task's file system.
 */
async function sandboxEntry(
  host: ExecHost,
  attempt: Attempt,
  pid: number,
): Promise<{ command: string[]; descriptors: CommandDescriptor[] }> {
  await rejectRootTask(pid);
  const nsenter = programOf(host, 'nsenter');
  const sh = programOf(host, 'sh');
  const others = await otherNamespaces(pid);
  const hasNamespaces =
    attempt.facts.record.hasNamespaces && host.sandbox?.login.namespacesFilterFile;
  const filterFile = hasNamespaces ? namespacesFilterFile : enterFilterFile;
  const descriptors: CommandDescriptor[] = [
    { kind: 'parent-user-namespace', pid },
    { kind: 'file', path: join(host.attemptsDirectory, filterFile) },
  ];
  // The sandbox has no capabilities over its runner's network namespace, so join that one first.
  const runner = pidOfRunner(attempt, host.bootId) ?? pid;
  const isOfRunner = (await otherNamespaces(runner)).includes('net');
  const isRootless = isOfRunner && attempt.facts.uid === undefined;
  if (isRootless) descriptors.push({ kind: 'parent-user-namespace', pid: runner });
  const owner = isRootless ? ['--preserve-credentials', '--user=/proc/self/fd/6'] : [];
  const network = isOfRunner ? [nsenter, '--target', String(runner), '--net', ...owner, '--'] : [];
  const namespaces = others.filter((name) => name !== 'net' || !isOfRunner);
  const command = [
    ...network,
    ...asUser(host, attempt),
    ...[nsenter, '--preserve-credentials', '--user=/proc/self/fd/4', '--'],
    ...[sh, '-c', 'exec 4<&- 6<&-; exec "$@"', 'sh'],
    ...[programOf(host, 'bwrap'), ...helperRootOptions(nsenter), '--cap-add', 'ALL'],
    ...['--die-with-parent', '--seccomp', '5', '--'],
    ...[nsenter, '--preserve-credentials', '--target', String(pid), '--mount', '--pid'],
    ...[...namespaces.map((name) => `--${name}`), '--user', '--'],
  ];
  return { command, descriptors };
}

/**
 * Throws if the task runs as uid 0 in its sandbox. bwrap may run such a task directly in the user
 * namespace that owns the sandbox, and uid 0 keeps its capabilities across execve, so entering
 * would be unsafe. `userOf` never selects uid 0; this check is a safeguard in case that changes.
 */
async function rejectRootTask(pid: number): Promise<void> {
  if (/^\s*[1-9]/.test(await readFile(`/proc/${pid}/uid_map`, 'latin1'))) return;
  throw new MusterError('UNSATISFIABLE', 'cannot enter a sandbox whose task runs as uid 0', {
    suggestion: "set the image's user to a uid between 1 and 65534, or use --isolation container",
  });
}

/**
 * Returns the command prefix that enters an unsandboxed attempt. It creates a mount namespace in
 * which the attempts directory is accessible, and switches to the attempt's user. The script is
 * expected on descriptor 3. The prefix must not join the attempt's own mount namespace, because the
 * attempt could have mounted its own programs over those that the prefix runs with the daemon's
 * privileges.
 */
function userEntryCommand(host: ExecHost, attempt: Attempt): string[] {
  return [
    ...(attempt.facts.uid === undefined ? [] : host.mountAttemptsPrefix),
    ...asUser(host, attempt),
  ];
}

function asUser(host: ExecHost, { facts: { uid } }: Attempt): string[] {
  const { setpriv } = host.programs;
  if (uid === undefined && process.getuid?.() === 0)
    throw new MusterError(
      'PERMISSION_DENIED',
      'cannot enter an attempt that has no uid of its own',
    );
  if (uid === undefined) return setpriv ? [setpriv, '--no-new-privs', '--'] : [];
  const groups = groupsOption(host.uids?.spareGroupsOf(uid));
  const ids = ['--reuid', String(uid), '--regid', String(uid), groups];
  return [programOf(host, 'setpriv'), ...ids, '--no-new-privs', '--'];
}

function programOf({ programs }: ExecHost, name: keyof ExecHost['programs']): string {
  const program = programs[name];
  if (program !== undefined) return program;
  throw new MusterError('UNSATISFIABLE', `cannot enter the attempt: ${name} is not installed`, {
    suggestion: `install it on that machine: apt install ${name === 'bwrap' ? 'bubblewrap' : 'util-linux'}`,
  });
}

/** The namespaces that a sandbox may share with the host. It always has its own mount and PID namespaces. */
const namespaceFiles = {
  ipc: 'ipc',
  uts: 'uts',
  cgroup: 'cgroup',
  net: 'net',
};

/**
 * Returns the namespaces, by nsenter option name, that the process does not share with this one.
 */
async function otherNamespaces(pid: number): Promise<string[]> {
  const others: string[] = [];
  for (const [name, file] of Object.entries(namespaceFiles)) {
    const [theirs, ours] = await Promise.all(
      [pid, 'self'].map((owner) => readlink(`/proc/${owner}/ns/${file}`).catch(() => '')),
    );
    if (theirs !== ours) others.push(name);
  }
  return others;
}

/**
 * Reads the command's environment. The command may have overwritten it, but that affects only its
 * own attempt.
 */
async function environmentOf(pid: number): Promise<readonly (readonly [string, string])[]> {
  return ((await readEnvironment(pid)) ?? '')
    .slice(0, environmentBytesMax)
    .split('\0')
    .map((entry): [string, string] => {
      const end = entry.indexOf('=');
      return [entry.slice(0, Math.max(0, end)), entry.slice(end + 1)];
    })
    .filter(([name]) => /^[A-Za-z_]\w*$/.test(name) && !shellVariable.test(name));
}

/** Reads a process's soft rlimits, so that they can be applied to the entering command. */
async function rlimitsOf(pid: number): Promise<Rlimits> {
  const text = await readFile(`/proc/${pid}/limits`, 'latin1').catch(() => '');
  const soft = (name: string) => {
    const value = new RegExp(`^Max ${name}\\s+(\\d+)`, 'm').exec(text)?.[1];
    return value === undefined ? undefined : Number(value);
  };
  const [fileSizeBytes, dataBytes, processes] = ['file size', 'data size', 'processes'].map(soft);
  return {
    ...(fileSizeBytes === undefined ? {} : { fileSizeBytes }),
    ...(dataBytes === undefined ? {} : { dataBytes }),
    ...(processes === undefined ? {} : { processes }),
  };
}

/**
 * Renders the script for the inner shell, which closes the script's descriptor and executes the
 * command.
 */
function renderInside(settings: {
  readonly env: readonly (readonly [string, string])[];
  readonly directory: string;
  readonly command: readonly string[];
  readonly overrides: readonly string[];
  readonly hasSandbox: boolean;
  readonly mode: EntryMode;
}): string {
  const { env, directory, hasSandbox, mode } = settings;
  const command = settings.command.map(shellQuote).join(' ');
  return [
    'exec 3<&-',
    ...(hasSandbox ? ['cd /work'] : []),
    `cd ${shellQuote(directory)}`,
    ...env.map(([name, value]) => `export ${name}=${shellQuote(value)}`),
    ...(mode === 'pipes' ? [] : ['export TERM=xterm-256color']),
    ...settings.overrides,
    ...(mode === 'pipes' ? [`exec ${command || '/bin/sh'}`] : commandLines(command, hasSandbox)),
    '',
  ].join('\n');
}

/**
 * Returns the script lines that run the command.
 *
 * Ctrl-C signals the foreground process group, which would kill bwrap and the command with it. In a
 * sandbox, an inner shell therefore runs the command in its own process group. That shell's own
 * exit status is unusable, because it fails to hand the terminal back to a process outside the
 * sandbox. So it writes the command's status to an outer shell, which exits with it. A command
 * suspended with Ctrl-Z is resumed, because there is no prompt to return to.
 */
function commandLines(command: string, hasSandbox: boolean): readonly string[] {
  if (command === '') return [defaultShell];
  if (!hasSandbox) return [`exec ${command}`];
  const ownGroup = [
    'exec 7>&1 >&8 8>&-',
    surviveSignals,
    'set -m',
    `${command} 7>&-`,
    'status=$?',
    'while [ $status -ge 147 ] && [ $status -le 150 ] && kill -0 %% 2>/dev/null',
    'do fg >/dev/null; status=$?; done',
    'echo $status >&7',
    'exec 2>/dev/null',
  ].join('\n');
  // Use an absolute path, which does not depend on the attempt's PATH.
  const captureStatus = `status=$(/bin/sh -c ${shellQuote(ownGroup)})`;
  return [surviveSignals, 'exec 8>&1', captureStatus, 'exit ${status:-137}'];
}

/**
 * Makes a wrapper shell survive the signals that are sent to every process in the sandbox, so that
 * it can still report the command's exit status.
 */
const surviveSignals = 'trap : TERM INT HUP';
