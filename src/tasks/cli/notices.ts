import { constants } from 'node:os';
import { posix } from 'node:path';
import { type Cli, commandName } from '../../cli/cli.ts';
import { shellWords } from '../../lib/command-text.ts';
import type { MusterError } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
import type { TaskView } from '../api/tasks.ts';

/** Words to the person at the terminal while a task is followed; scripts see none of them. */
export function tell(cli: Cli, text: string): void {
  if (!cli.err.isTty || cli.quiet) return;
  // A terminal that is gone ends the command at its next output.
  cli.err.write(`${printable(text)}\n`).catch(() => {});
}

/** Tells of the first of several cuts in a row. */
export function showCut(cli: Cli): (error: MusterError) => void {
  let toldAt = -Infinity;
  const quietMs = 10_000;
  return (error) => {
    const now = performance.now();
    if (now - toldAt > quietMs) tell(cli, `muster: ${error.message}; connecting again …`);
    toldAt = now;
  };
}

/** Words of a command that are looked at. */
const wordsMax = 100;

/**
 * Files of the current folder that a command names and that were not sent: what is most often forgotten.
 * @param sent their places in the work folder
 */
export function forgottenFiles(
  command: readonly string[],
  sent: readonly string[],
  isFile: (path: string) => boolean,
): readonly string[] {
  const words = command.flatMap((word) => word.split(/[\s;&|<>()'"=]+/)).slice(0, wordsMax);
  const paths = words.map((word) => posix.normalize(word));
  const isMeant = (path: string) =>
    /\w[./]\w/.test(path) && !/^(\/|\.\.\/)/.test(path) && !sent.includes(path) && isFile(path);
  return [...new Set(paths.filter(isMeant))];
}

/** Why a task ended as it did, where its own output does not tell. */
export function endNotice(task: TaskView): string | undefined {
  const { id, state, reason, signal, exit_code } = task;
  if (state === 'completed' || (state === 'failed' && exit_code && !reason)) return undefined;
  const because = reason ? printable(reason) : signal && `ended by ${signal}`;
  // Some reasons say it all: `cancelled by key:ci`.
  if (because?.startsWith(state)) return `muster: task ${id}: ${because}`;
  return `muster: task ${id}: ${state}${because ? ` (${because})` : ''}`;
}

/** For `muster run 'ls | wc -l'`, which no machine has as a program; undefined: it is none of these. */
export function shellHint([program = '', ...more]: readonly string[]): string | undefined {
  if (more.length > 0 || !/[\s|&;<>]/.test(program.trim())) return undefined;
  return `muster: this needs a shell: ${commandName()} run -- sh -c ${shellWords([program])}`;
}

const timeoutExitCode = 8;

/** 128 and the number of the signal, as shells have it. */
export function signalExitCode(signal: string): number {
  const numbers: Readonly<Record<string, number>> = constants.signals;
  return 128 + (numbers[signal] ?? 0);
}

/**
 * What `muster run` ends with: the exit status of the command, 128 + n for signal n, 8 for a timeout; 1
 * for what has no status of its own (lost, cancelled before it ran, outputs that could not be stored).
 */
export function taskExitCode(task: Pick<TaskView, 'state' | 'exit_code' | 'signal'>): number {
  if (task.state === 'completed') return 0;
  if (task.state === 'timeout') return timeoutExitCode;
  if (task.exit_code) return task.exit_code;
  return task.signal ? signalExitCode(task.signal) : 1;
}
