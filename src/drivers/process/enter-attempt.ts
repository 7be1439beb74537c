import { readFile, readlink } from 'node:fs/promises';
import { join } from 'node:path';
import { MusterError } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { pause } from '../../lib/system/clock.ts';
import {
  attemptVariable,
  readEnvironment,
  readProcessTable,
} from '../../lib/system/process-table.ts';
import type { TerminalCommand } from '../pty/ports.ts';
import { type Attempt, supervisorPid } from './attempt.ts';
import { type ExecHost, enterFilterFile } from './host.ts';
import { directoryName } from './launch-attempt.ts';
import { commandBeside, type Rlimits, renderUlimits, shellVariable } from './launch-script.ts';
import { attemptOomScore, shellQuote } from './runner.ts';

/** Looked in for the programs that lead into the attempt; what runs there has the attempt's own PATH. */
const programPath = '/usr/local/bin:/usr/bin:/bin:/usr/local/sbin:/usr/sbin:/sbin';
const environmentBytesMax = 1 << 20;
/** A command that has just been started may still be on its way into its sandbox. */
const setUpTries = 250;
const setUpRetryMs = 20;
/** For a moment of its start a command looks as if it had no environment; some really have none. */
const emptyLooksMax = 10;
/** What people get who name no command. */
const defaultShell = '[ -x /bin/bash ] && exec /bin/bash -i\nexec sh -i';

/**
 * How to run a command beside the processes of an attempt: as its user, in its control group, with its
 * limits and environment, and with a sandbox in its namespaces, without capabilities and behind its filter
 * of system calls. `wayIntoSandbox` describes how a sandbox is entered safely.
 *
 * @param command empty: a shell, or what the attempt is for
 * @throws NOT_FOUND when the attempt's command does not run, UNSATISFIABLE when a program is missing or
 *   the task is root in its sandbox
 */
export async function enterAttempt(
  host: ExecHost,
  attempt: Attempt,
  command: readonly string[],
  clock: Clock,
): Promise<TerminalCommand> {
  const pid = await runningCommand(host, attempt, clock);
  const isSandboxed = attempt.facts.record.isolationLevel >= 2;
  // Where a sandbox is counted anew its bound holds for all who enter it, and out here it would be too low.
  const isCountedAnew = isSandboxed && host.sandbox?.countedAnew !== undefined;
  const rlimits = { ...(await rlimitsOf(pid)), ...(isCountedAnew && { processes: undefined }) };
  const joinFiles = attempt.facts.group?.joinFiles ?? [];
  const outside = [
    ...joinFiles.map((path) => `echo 0 >${shellQuote(path)} || exit`),
    ...renderUlimits(rlimits),
    `echo ${attemptOomScore} >/proc/self/oom_score_adj`,
    'exec "$@"',
  ].join('\n');
  const sh = programOf(host, 'sh');
  const work = join(host.visibleDirectory, directoryName(host, attempt.facts.directory), 'work');
  const isWhole = command.length === 0 && attempt.facts.record.terminal === true;
  const env = await environmentOf(pid);
  const inside = renderInside({
    // Also of a command that has written over its own, so that what is started here ends with the attempt.
    env: [...env, [attemptVariable, attempt.name]],
    // An image may begin elsewhere.
    directory: isSandboxed ? (new Map(env).get('PWD') ?? '/work') : work,
    command: isWhole ? await commandBeside(pid) : command,
    isSandboxed,
  });
  const way = isSandboxed ? await wayIntoSandbox(host, attempt, pid) : wayToUser(host, attempt);
  const text = { kind: 'text', text: inside } as const;
  return {
    argv: [sh, '-c', outside, 'sh', ...way, '/bin/sh', '-c', 'eval "$(cat <&3)"'],
    env: { PATH: programPath },
    directory: '/',
    ...(isSandboxed && { within: { pid, uid: attempt.facts.uid ?? process.getuid?.() ?? 0 } }),
    ...(isWhole && { isWhole }),
    descriptors: isSandboxed
      ? [
          text,
          { kind: 'parent-user-namespace', pid },
          { kind: 'file', path: join(host.attemptsDirectory, enterFilterFile) },
        ]
      : [text],
  };
}

/** The process of the command itself, in its sandbox if it has one; waits while it is being set up. */
async function runningCommand(host: ExecHost, attempt: Attempt, clock: Clock): Promise<number> {
  let emptyLooks = 0;
  for (let tries = 0; tries < setUpTries && !attempt.hasEnded; tries++) {
    const supervisor = supervisorPid(attempt, host.bootId);
    if (supervisor === undefined) break;
    const found = await commandProcess(attempt, supervisor);
    if (found !== undefined) {
      if ((await readEnvironment(found)) !== '' || emptyLooks === emptyLooksMax) return found;
      emptyLooks += 1;
    }
    await pause(clock, setUpRetryMs);
  }
  throw new MusterError('NOT_FOUND', 'the attempt does not run any more', {
    suggestion: `see: muster tasks show ${attempt.facts.key.taskId}`,
  });
}

async function commandProcess(attempt: Attempt, supervisor: number): Promise<number | undefined> {
  const table = await readProcessTable();
  const childrenOf = (parent: number | undefined) =>
    table.filter((it) => it.parentPid === parent && !it.isZombie).map(({ pid }) => pid);
  // The guard of a lease stands beside the command, and stays a copy of the supervisor.
  const outermost = await firstThatExecuted(childrenOf(supervisor), supervisor);
  if (attempt.facts.record.isolationLevel < 2 || outermost === undefined) return outermost;
  const [init] = childrenOf(outermost);
  return init === undefined ? undefined : firstThatExecuted(childrenOf(init).slice(0, 1), init);
}

async function firstThatExecuted(
  children: readonly number[],
  parent: number,
): Promise<number | undefined> {
  for (const child of children) if (!(await isStillCopy(child, parent))) return child;
  return undefined;
}

/**
 * Has the process been forked from the other one, and executed nothing since? While it gives up its rights
 * nobody but root may look at it.
 */
async function isStillCopy(pid: number, parent: number): Promise<boolean> {
  const [its, parents] = await Promise.all([pid, parent].map(programAndEnvironment));
  return its === undefined || its === parents;
}

async function programAndEnvironment(pid: number): Promise<string | undefined> {
  const program = await readlink(`/proc/${pid}/exe`).catch(() => undefined);
  const environment = await readEnvironment(pid);
  if (program === undefined || environment === undefined) return undefined;
  return `${program}\0${environment}`;
}

/**
 * The programs that enter a sandbox. They expect the script on descriptor 3, the user namespace that owns
 * the sandbox's other namespaces on 4, and the seccomp filter on 5.
 *
 * The task controls its whole file system, including /proc, and can inspect processes in its PID namespace.
 * Every step therefore runs a host executable from the host's file system, and only the last step joins the
 * sandbox's mount and PID namespaces:
 *
 * 1. Switch to the attempt's uid, set no_new_privs, join the owning user namespace and close descriptor 4.
 * 2. bwrap loads the seccomp filter and closes descriptor 5. Only the script and the standard streams remain.
 * 3. nsenter joins the sandbox's namespaces, which replaces its root and working directory. It joins the
 *    task's nested user namespace last, and so loses all capabilities over the others. It closes each
 *    namespace descriptor before it forks into the PID namespace and executes the task's shell. That execve
 *    drops the remaining capabilities, because the task's uid is not 0.
 *
 * Do not add a step after the last nsenter: it would be loaded from the task's file system.
 */
async function wayIntoSandbox(host: ExecHost, attempt: Attempt, pid: number): Promise<string[]> {
  await rejectRootTask(pid);
  const nsenter = programOf(host, 'nsenter');
  const sh = programOf(host, 'sh');
  const others = await otherNamespaces(pid);
  // A network that its runner lives in belongs to root, and is entered before anything is given up.
  const isRoots = attempt.facts.uid !== undefined && others.includes('net');
  const network = isRoots ? [nsenter, '--target', String(pid), '--net', '--'] : [];
  const namespaces = others.filter((name) => name !== 'net' || !isRoots);
  return [
    ...network,
    ...asUser(host, attempt),
    ...[nsenter, '--preserve-credentials', '--user=/proc/self/fd/4', '--'],
    ...[sh, '-c', 'exec 4<&-; exec "$@"', 'sh'],
    ...[programOf(host, 'bwrap'), '--ro-bind', '/', '/', '--cap-add', 'ALL'],
    ...['--die-with-parent', '--seccomp', '5', '--'],
    ...[nsenter, '--preserve-credentials', '--target', String(pid), '--mount', '--pid'],
    ...[...namespaces.map((name) => `--${name}`), '--user', '--'],
  ];
}

/**
 * bwrap may run a task with uid 0 directly in the owning user namespace, and uid 0 keeps its capabilities
 * across execve. `userOf` never selects uid 0; this check keeps entering safe if that changes.
 */
async function rejectRootTask(pid: number): Promise<void> {
  if (/^\s*[1-9]/.test(await readFile(`/proc/${pid}/uid_map`, 'latin1'))) return;
  throw new MusterError('UNSATISFIABLE', 'cannot enter a sandbox whose task runs as uid 0', {
    suggestion: "set the image's user to a uid between 1 and 65534, or use --isolation container",
  });
}

/**
 * Without a sandbox: its user, where the attempts' folder is seen. Not where the attempt is itself: there it
 * may have mounted its own programs over those that still run with the rights of the daemon. Descriptor 3:
 * script.
 */
function wayToUser(host: ExecHost, attempt: Attempt): string[] {
  return [...(attempt.facts.uid === undefined ? [] : host.showAttempts), ...asUser(host, attempt)];
}

function asUser(host: ExecHost, { facts: { uid } }: Attempt): string[] {
  const { setpriv } = host.programs;
  if (uid === undefined) return setpriv ? [setpriv, '--no-new-privs', '--'] : [];
  const ids = ['--reuid', String(uid), '--regid', String(uid), '--clear-groups'];
  return [programOf(host, 'setpriv'), ...ids, '--no-new-privs', '--'];
}

function programOf({ programs }: ExecHost, name: keyof ExecHost['programs']): string {
  const program = programs[name];
  if (program !== undefined) return program;
  throw new MusterError('UNSATISFIABLE', `attempts cannot be entered: ${name} is not installed`, {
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

/** The kinds of namespaces in which the process is elsewhere than this one, by nsenter's names. */
async function otherNamespaces(pid: number): Promise<string[]> {
  const others: string[] = [];
  for (const [name, file] of Object.entries(namespaceFiles)) {
    const [its, ours] = await Promise.all(
      [pid, 'self'].map((whose) => readlink(`/proc/${whose}/ns/${file}`).catch(() => '')),
    );
    if (its !== ours) others.push(name);
  }
  return others;
}

/** The variables that the command was started with, or has put in their place: only it is concerned. */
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

/** What the process is limited to, so that a command beside it is, too. */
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

/** What a shell inside is told: to let go of what led it there, and to become the command. */
function renderInside(settings: {
  readonly env: readonly (readonly [string, string])[];
  readonly directory: string;
  readonly command: readonly string[];
  readonly isSandboxed: boolean;
}): string {
  const { env, directory, command, isSandboxed } = settings;
  return [
    'exec 3<&-',
    ...(isSandboxed ? ['cd /work'] : []),
    `cd ${shellQuote(directory)}`,
    ...env.map(([name, value]) => `export ${name}=${shellQuote(value)}`),
    'export TERM=xterm-256color',
    ...commandLines(command.map(shellQuote).join(' '), isSandboxed),
    '',
  ].join('\n');
}

/**
 * Ctrl-C is for the foreground. bwrap would end by it, and take the command along: so a shell gives that a
 * group of its own. That shell cannot give the terminal back to who is outside, and fails at it as it ends:
 * so another one is told how the command ended. With Ctrl-Z there is nowhere to go back to.
 */
function commandLines(command: string, isSandboxed: boolean): readonly string[] {
  if (command === '') return [defaultShell];
  if (!isSandboxed) return [`exec ${command}`];
  const ownGroup = [
    'exec 7>&1 >&8 8>&-',
    waitOn,
    'set -m',
    `${command} 7>&-`,
    'status=$?',
    'while [ $status -ge 147 ] && [ $status -le 150 ] && kill -0 %% 2>/dev/null',
    'do fg >/dev/null; status=$?; done',
    'echo $status >&7',
    'exec 2>/dev/null',
  ].join('\n');
  // Whatever the command calls a shell.
  const told = `status=$(/bin/sh -c ${shellQuote(ownGroup)})`;
  return [waitOn, 'exec 8>&1', told, 'exit ${status:-137}'];
}

/** A signal for the attempt comes to all that is in the sandbox: these have to tell how the command ends. */
const waitOn = 'trap : TERM INT HUP';
