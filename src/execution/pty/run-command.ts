/**
 * Opens a `TerminalCommand`'s extra descriptors, and runs such commands without a terminal for
 * health checks.
 */

import type { ChildProcess } from 'node:child_process';
import { closeSync, openSync } from 'node:fs';
import { Socket } from 'node:net';
import { clearTimeout, setTimeout } from 'node:timers';
import { sendSignal } from '../../lib/system/process-table.ts';
import { startProgram } from '../../lib/system/programs.ts';
import { parentOfNamespace } from './libc.ts';
import type { CommandDescriptor, TerminalCommand } from './ports.ts';

/** Number of trailing output characters to keep. */
export const outputLengthMax = 2000;

/**
 * Returns the command's stdio entries from descriptor 3 onwards. The caller must close the numeric
 * ones after spawning.
 */
export function openDescriptors({ descriptors = [] }: TerminalCommand): (number | 'pipe')[] {
  return descriptors.map(openDescriptor);
}

function openDescriptor(descriptor: CommandDescriptor): number | 'pipe' {
  if (descriptor.kind === 'text') return 'pipe';
  if (descriptor.kind === 'file') return openSync(descriptor.path, 'r');
  const namespaceFd = openSync(`/proc/${descriptor.pid}/ns/user`, 'r');
  try {
    return parentOfNamespace(namespaceFd);
  } finally {
    closeSync(namespaceFd);
  }
}

/** Writes the content of each text descriptor to its pipe. */
export function writeTextDescriptors(
  { descriptors = [] }: TerminalCommand,
  child: ChildProcess,
): void {
  descriptors.forEach((descriptor, index) => {
    const stream = child.stdio[index + 3];
    if (descriptor.kind !== 'text' || !(stream instanceof Socket)) return;
    stream.on('error', () => undefined).end(descriptor.text);
  });
}

/**
 * Runs a command without a terminal. Resolves with null if it exits with status 0, and otherwise
 * with a reason that includes its last line of output. Background processes that it leaves behind
 * keep running.
 *
 * @throws A system error if the command cannot be started.
 */
export async function runCommand(
  command: TerminalCommand,
  timeoutMs: number,
): Promise<string | null> {
  const [program, ...args] = command.argv;
  const opened = openDescriptors(command);
  const { promise, resolve, reject } = Promise.withResolvers<string | null>();
  const child = startProgram(program, args, {
    cwd: command.directory,
    env: command.env,
    // A new session keeps the command from signalling the daemon's process group or opening its terminal.
    detached: true,
    stdio: ['ignore', 'pipe', 'pipe', ...opened],
  });
  for (const fd of opened) if (typeof fd === 'number') closeSync(fd);
  let output = '';
  const onOutput = (text: Buffer) => {
    output = `${output}${text}`.slice(-outputLengthMax);
  };
  child.stdout?.on('data', onOutput);
  child.stderr?.on('data', onOutput);
  child.on('error', reject).on('exit', (status, signal) => {
    resolve(commandProblem(status ?? String(signal), output));
  });
  writeTextDescriptors(command, child);
  const timeout = setTimeout(() => {
    resolve(timeoutProblem(timeoutMs));
    if (child.pid !== undefined) sendSignal(-child.pid, 'SIGKILL');
  }, timeoutMs);
  return await promise.finally(() => {
    clearTimeout(timeout);
    child.stdout?.destroy();
    child.stderr?.destroy();
  });
}

/**
 * Describes how a command failed, with its last line of output. Null if it succeeded.
 * @param ending An exit status, or the name of a signal.
 */
export function commandProblem(ending: number | string, output: string): string | null {
  if (ending === 0) return null;
  const [line = ''] = output.trimEnd().split('\n').slice(-1);
  const outcome =
    typeof ending === 'string' ? `was killed by ${ending}` : `exited with status ${ending}`;
  return `the command ${outcome}${line === '' ? '' : `: ${line.trim().slice(-200)}`}`;
}

export function timeoutProblem(timeoutMs: number): string {
  return `the command timed out after ${timeoutMs / 1000} s`;
}

/**
 * A script that executes its arguments with the text of descriptor 3 available as `/dev/fd/3`. The
 * descriptor itself is a socket, which a program cannot open by name.
 */
export const reopenableTextScript = 'text=$(cat <&3) && exec "$@" 3<<END\n$text\nEND';
