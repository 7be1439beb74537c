/** Finds, signals and enters the processes of a running OCI container. */

import { randomUUID } from 'node:crypto';
import { readlinkSync } from 'node:fs';
import { MusterError } from '../../../lib/errors.ts';
import { freezerOf } from '../../../lib/linux/cgroup-freezer.ts';
import { Directory } from '../../../lib/linux/directory.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { pause } from '../../../lib/system/clock.ts';
import {
  descendants,
  isAlive,
  type ProcessStat,
  readProcessStat,
  sendSignal,
} from '../../../lib/system/process-table.ts';
import { helperEnvironment } from '../../../lib/system/programs.ts';
import { type Attempt, pidOfRunner } from '../../exec-driver/attempt.ts';
import type { ExecHost, OciPrograms } from '../../exec-driver/host/host-types.ts';
import { readTerminalCommand } from '../../exec-driver/launch/terminal-placeholder.ts';
import { attemptOomScore, shellQuote } from '../../exec-driver/runner/runner.ts';
import { signalBelowWrapper } from '../../exec-driver/signal-attempt.ts';
import { type StopSignal, signalNumber } from '../../images/model/documents.ts';
import { writableCopiesDirectory } from '../../images/model/image-paths.ts';
import { fillToolboxFor } from '../../mounts/toolbox.ts';
import type { Entry, TerminalCommand } from '../../pty/ports.ts';
import { reopenableTextScript } from '../../pty/run-command.ts';
import { execProcess } from './exec-process.ts';
import { bundleDirectory } from './model/mount-plan.ts';
import { enterNamespaces } from './namespaces.ts';

/**
 * The name of every container for runc. It need not be unique, because each has its own state
 * directory.
 */
export const containerName = 'container';
export const stateDirectory = `${bundleDirectory}/state`;
/** The file in which runc records the container's first process, once it has found the command. */
const pidFile = `${writableCopiesDirectory}/pid`;

const startPollMs = 20;
const startPollsMax = 1500;
const ancestorsMax = 8;
const defaultShell = ['/bin/sh', '-c', '[ -x /bin/bash ] && exec /bin/bash -i; exec sh -i'];

/** runc exits with 255 if it cannot start a command. Prints a shell's status for the error in the log $0. */
const execStatusScript = `case $(grep 'level=error' "$0"; rm "$0") in
*'not found'* | *'no such file'*) echo 127 ;; ?*) echo 126 ;; esac`;

export function runcCommand(
  { runc }: OciPrograms,
  isPrivileged: boolean,
  log = '/dev/null',
): string[] {
  // Warnings would appear in the task's output. runc still writes a fatal error to stderr.
  return [runc, '--log', log, '--root', stateDirectory, `--rootless=${!isPrivileged}`];
}

/** Renders the shell commands that join a cgroup. */
export function joinGroupScript(joinFiles: readonly string[]): string {
  return joinFiles.map((path) => `echo 0 >${shellQuote(path)} || exit`).join('\n');
}

/** Whether runc created the container, as opposed to failing before the command could run. */
export function wasCreated(attemptDirectory: Directory): boolean {
  return attemptDirectory.stat(pidFile) !== undefined;
}

/** Returns the container's first process, or undefined if it is not running. */
export async function firstProcess(
  host: ExecHost,
  attempt: Attempt,
): Promise<ProcessStat | undefined> {
  const { directory, record } = attempt.facts;
  const launcher = record.container?.launcher;
  if (launcher && !isAlive(launcher, host.bootId)) return undefined;
  const top = launcher?.pid ?? pidOfRunner(attempt, host.bootId);
  using files = Directory.find(directory);
  const first = readProcessStat(Number((await files?.read(pidFile, 16))?.bytes ?? Number.NaN));
  // Accept the pid only if it descends from the attempt's process. It may have been reused, and the pid
  // file is untrusted because an unprivileged runc wrote it.
  let ancestor = first;
  for (let depth = 0; ancestor && depth < ancestorsMax; depth++) {
    if (ancestor.parentPid === top) return first;
    ancestor = readProcessStat(ancestor.parentPid);
  }
  return undefined;
}

function linkOf(pid: number, name: string): string | undefined {
  try {
    return readlinkSync(`/proc/${pid}/${name}`);
  } catch {
    return undefined;
  }
}

/** Like `firstProcess`, but waits until runc has executed the command. */
async function startedProcess(host: ExecHost, attempt: Attempt, clock: Clock) {
  for (let polls = 0; polls < startPollsMax && !attempt.hasEnded; polls++) {
    const first = await firstProcess(host, attempt);
    using status = first && Directory.find(`/proc/${first.pid}`);
    await using file = await status?.openFile('comm').catch(() => undefined);
    const name = await file?.readFile('latin1').catch(() => undefined);
    if (name !== undefined && name !== 'runc:[2:INIT]\n') return first;
    await pause(clock, startPollMs);
  }
  return undefined;
}

/** See `Runtime.ownCgroup`. */
export async function privilegedCgroup(
  host: ExecHost,
  clock: Clock,
  attempt: Attempt,
  when: 'now' | 'wait',
): Promise<string | undefined> {
  const first = await (when === 'now'
    ? firstProcess(host, attempt)
    : startedProcess(host, attempt, clock));
  return first && freezerOf(first.pid);
}

/** Returns the container's processes, including those of terminals and health checks. */
export function containerProcesses(table: readonly ProcessStat[], first: number): ProcessStat[] {
  // The mount namespace identifies a container even if it has the host's PID namespace.
  const namespace = linkOf(first, 'ns/mnt');
  const below = new Set(descendants(table, first));
  return table.filter(
    ({ pid }) => below.has(pid) || (namespace !== undefined && linkOf(pid, 'ns/mnt') === namespace),
  );
}

/**
 * Signals the container's first process, as Docker does. For a command on a terminal, that process
 * is a placeholder, so every process is signalled.
 *
 * @returns False if the container is not running, so that SIGKILL must end runc instead.
 */
export async function signalContainer(
  host: ExecHost,
  clock: Clock,
  attempt: Attempt,
  signal: StopSignal,
  processes: () => Promise<readonly ProcessStat[]>,
): Promise<boolean> {
  const isKill = signal === 'SIGKILL';
  const first = await (isKill ? firstProcess(host, attempt) : startedProcess(host, attempt, clock));
  if (!first) return false;
  const { terminal, isService } = attempt.facts.record;
  if (!terminal && !isService && (await signalBelowWrapper(clock, first.pid, signal))) return true;
  const targets = terminal && !isKill ? await processes() : [first];
  for (const { pid } of targets) sendSignal(pid, signalNumber(signal));
  return true;
}

/**
 * Returns the command line that runs `runc exec` in the namespaces in which runc started the
 * container. runc is loaded from the host's file system, and unless the container is privileged, it
 * has already given up all privileges on the host.
 *
 * @throws NOT_FOUND if the container is not running
 */
export async function enterContainer(
  host: ExecHost,
  clock: Clock,
  attempt: Attempt,
  { command, mode, ...settings }: Entry,
): Promise<TerminalCommand> {
  const { record, group, key } = attempt.facts;
  const first = await startedProcess(host, attempt, clock);
  const { oci: programs } = host;
  if (!first || !programs) {
    throw new MusterError('NOT_FOUND', 'the attempt is no longer running', {
      suggestion: `see: muster tasks show ${key.taskId}`,
    });
  }
  await fillToolboxFor(attempt.facts.directory, command);
  const isMainCommand = command.length === 0 && record.terminal === true;
  const hasTerminal = mode === 'terminal';
  const shell = hasTerminal ? defaultShell : ['/bin/sh'];
  const requested = command.length > 0 ? command : shell;
  const args = isMainCommand ? await readTerminalCommand(first.pid, clock) : requested;
  const text =
    Object.keys(settings).length > 0 && (await execProcess(first, args, hasTerminal, settings));
  const isPrivileged = record.container?.launcher !== undefined;
  const enter = enterNamespaces(programs, first.parentPid, !isPrivileged);
  const log =
    mode !== 'check' && command.length > 0 ? `${bundleDirectory}/exec-${randomUUID()}` : undefined;
  const translate =
    log && [...enter, programs.sh, '-c', execStatusScript, log].map(shellQuote).join(' ');
  const script = [
    joinGroupScript(group?.joinFiles ?? []),
    'ulimit -c 0',
    ...(record.fileSizeBytes === undefined
      ? []
      : [`ulimit -f ${Math.ceil(record.fileSizeBytes / 512)}`]),
    `echo ${attemptOomScore} >/proc/self/oom_score_adj`,
    // Keep runc out of this shell's process group. A health check timeout sends the group SIGKILL,
    // which runc could not forward. With `--pdeathsig` below, runc gets SIGTERM instead.
    `${hasTerminal ? (log ? '' : 'exec') : shellQuote(programs.setsid)} "$@"; status=$?`,
    ...(translate
      ? [`own=$(${translate} 2>/dev/null); [ $status != 255 ] || exit "\${own:-255}"`]
      : []),
    'exit $status',
  ].join('\n');
  return {
    argv: [
      programs.sh,
      ...['-c', script, 'sh'],
      // runc joins only the namespaces that it created, which leaves out the runner's network.
      ...[programs.nsenter, '--target', String(first.parentPid), '--net', '--'],
      ...enter,
      ...(text ? [programs.sh, '-c', reopenableTextScript, 'sh'] : []),
      ...[programs.setpriv, '--pdeathsig', 'TERM', '--'],
      ...[...runcCommand(programs, isPrivileged, log), 'exec'],
      ...(hasTerminal ? ['--tty', '--env', 'TERM=xterm-256color'] : []),
      ...(text ? ['--process', '/dev/fd/3', containerName] : [containerName, ...args]),
    ],
    ...(text && { descriptors: [{ kind: 'text', text }] }),
    env: helperEnvironment,
    directory: '/',
    ...(isMainCommand && { isMainCommand }),
  };
}
