/** The process that stands in for a command that runs on a terminal. */

import { readFile } from 'node:fs/promises';
import { MusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { pause } from '../../../lib/system/clock.ts';
import { readProcessStat } from '../../../lib/system/process-table.ts';

const execPollMs = 50;
const execPollsMax = 200;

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
 * arguments. Waits for that line: an engine reports a container as running before its first exec, and
 * during every exec, a process already has its new name but no arguments.
 *
 * @throws NOT_FOUND if the process ends, or does not become a placeholder
 */
export async function readTerminalCommand(pid: number, clock: Clock): Promise<readonly string[]> {
  for (let polls = 0; polls < execPollsMax && readProcessStat(pid); polls++) {
    const args = (await readFile(`/proc/${pid}/cmdline`, 'utf8').catch(() => '')).split('\0');
    const at = args.indexOf(script);
    if (at >= 0) return args.slice(at + 2, -1);
    await pause(clock, execPollMs);
  }
  throw new MusterError('NOT_FOUND', 'this attempt is not waiting for a terminal');
}
