import { setTimeout as delay } from 'node:timers/promises';
import type { Cli } from '../../../cli/cli.ts';
import type { RemoteTerminal, TerminalTarget } from '../../../client/terminal-client.ts';
import { MusterError, toMusterError } from '../../../lib/errors.ts';
import { showCut, signalExitCode } from '../../cli/notices.ts';
import type { RunOptions } from '../../cli/spec.ts';

/** Between two tries to get back to a terminal. */
const againMs = 1000;

/** What the end of the input is on a terminal: Ctrl-D. */
const endOfInput = Uint8Array.of(4);

/** A terminal in the running attempt of a task; ends with the exit code of its command. */
export async function attach(
  cli: Cli,
  [task = '', ...command]: readonly string[],
): Promise<number> {
  return await sitAt(cli, { task }, command);
}

/** A terminal on a node. */
export async function openShell(
  cli: Cli,
  [node = '', ...command]: readonly string[],
): Promise<number> {
  return await sitAt(cli, { node }, command);
}

/** A task without a terminal is passed its input and output as they are. */
export function requireTerminal({ detach, array, each, every }: RunOptions): void {
  if (array || each || every !== undefined) {
    throw new MusterError('INVALID_ARGUMENT', '-t is for one task, at which somebody sits');
  }
  if (detach || process.stdin.isTTY) return;
  throw new MusterError('INVALID_ARGUMENT', '-t needs a terminal, and stdin is none', {
    suggestion: 'leave -t out: what comes through a pipe or of a file is sent to the task as it is',
  });
}

/**
 * Sits at the terminal that the task is for until the task is over, however often the connection is cut.
 * Resolves with false when the controller says that it has been idle too long.
 */
export async function sitAtTask(cli: Cli, task: string, over: AbortSignal): Promise<boolean> {
  const show = showCut(cli);
  while (!over.aborted) {
    try {
      await sitAt(cli, { task }, [], over);
      return true;
    } catch (error) {
      const known = toMusterError(error);
      if (known.code === 'TIMEOUT') return false;
      // Another attempt of it is on its way, or it is just ending.
      if (known.code !== 'CONFLICT') show(known);
    }
    await delay(againMs, undefined, { signal: over }).catch(() => {});
  }
  return true;
}

async function sitAt(
  cli: Cli,
  target: TerminalTarget['target'],
  command: readonly string[],
  over?: AbortSignal,
): Promise<number> {
  const { stdout } = process;
  // What stands after the first argument is handed on as it was typed, with the `--` before it.
  const words = command[0] === '--' ? command.slice(1) : command;
  const client = await cli.client();
  const terminal = await client.terminals.open({
    target,
    command: words,
    ...size(),
    shown: (bytes) => cli.out.write(bytes),
  });
  const letGo = takeKeyboard(terminal);
  const resized = () => {
    const { columns, rows } = size();
    terminal.resize(columns, rows);
  };
  stdout.on('resize', resized);
  const close = () => terminal.close();
  over?.addEventListener('abort', close);
  try {
    const { exit_code: exitCode, signal } = await terminal.ended;
    return exitCode ?? signalExitCode(signal ?? '');
  } finally {
    stdout.off('resize', resized);
    over?.removeEventListener('abort', close);
    letGo();
    terminal.close();
  }
}

/** No terminal has none, and one that nobody gave a size has 0 by 0. */
function size(): { readonly columns: number; readonly rows: number } {
  const { columns, rows } = process.stdout;
  return { columns: columns || 80, rows: rows || 24 };
}

/** Every key goes to the terminal, also Ctrl-C. Returns how to get the keyboard back. */
function takeKeyboard(terminal: RemoteTerminal): () => void {
  const { stdin } = process;
  const isTty = stdin.isTTY;
  if (isTty) stdin.setRawMode(true);
  const typed = (bytes: Buffer) => {
    stdin.pause();
    void terminal.type(bytes).then(() => stdin.resume());
  };
  const ended = () => void terminal.type(endOfInput);
  stdin.on('data', typed);
  stdin.once('end', ended);
  return () => {
    stdin.off('data', typed);
    stdin.off('end', ended);
    stdin.pause();
    if (isTty) stdin.setRawMode(false);
  };
}
