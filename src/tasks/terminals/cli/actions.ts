/** Connects the user's terminal to a remote one, for `attach`, `shell` and `run -t`. */
import { setTimeout as delay } from 'node:timers/promises';
import type { Cli } from '../../../cli/cli.ts';
import type { RemoteTerminal, TerminalTarget } from '../../../client/terminal-client.ts';
import { MusterError, toMusterError } from '../../../lib/errors.ts';
import { disconnectReporter, signalExitCode } from '../../cli/notices.ts';
import type { RunOptions } from '../../cli/spec.ts';

/** Delay between attempts to reconnect to a terminal. */
const reconnectDelayMs = 1000;

/** Ctrl-D, which signals end of input on a terminal. */
const endOfInput = Uint8Array.of(4);
/**
 * Ctrl-D is delayed and repeated, because a single one may not end the input. After an incomplete line it
 * only sends that line, and it is lost if a container runtime has not yet put the terminal in raw mode.
 */
const endOfInputRepeat = { intervalMs: 1000, countMax: 30 };

/** Opens a terminal in a task's running attempt. Returns the exit code of its command. */
export async function attach(
  cli: Cli,
  [task = '', ...words]: readonly string[],
  options: { readonly console?: boolean } = {},
): Promise<number> {
  // commander passes everything after the task through, including options.
  const command = words[0] === '--console' ? words.slice(1) : words;
  if (!options.console && command === words) return await runTerminal(cli, { task }, command);
  if (command.length > 0)
    throw new MusterError('INVALID_ARGUMENT', '--console cannot be combined with a command');
  return await runTerminal(cli, { task, console: true }, []);
}

/** Opens a terminal on a node. */
export async function openShell(
  cli: Cli,
  [node = '', ...command]: readonly string[],
): Promise<number> {
  return await runTerminal(cli, { node }, command);
}

/** Validates `-t`: it needs a single task and, unless detached, a terminal on stdin. */
export function requireTerminal({ detach, array, each, every }: RunOptions): void {
  if (array || each || every !== undefined) {
    throw new MusterError('INVALID_ARGUMENT', '-t cannot be used with job arrays or schedules');
  }
  if (detach || process.stdin.isTTY) return;
  throw new MusterError('INVALID_ARGUMENT', '-t requires stdin to be a terminal', {
    suggestion: 'omit -t to send a pipe or file to the task as its stdin',
  });
}

/**
 * Stays attached to the task's terminal until the task ends, reconnecting as needed. Resolves with
 * false if the controller closes the session for being idle.
 */
export async function stayAttachedToTask(
  cli: Cli,
  task: string,
  abortSignal: AbortSignal,
): Promise<boolean> {
  const show = disconnectReporter(cli);
  while (!abortSignal.aborted) {
    try {
      await runTerminal(cli, { task }, [], abortSignal);
      return true;
    } catch (error) {
      const known = toMusterError(error);
      if (known.code === 'TIMEOUT') return false;
      // CONFLICT means that the task is between attempts or is ending.
      if (known.code !== 'CONFLICT') show(known);
    }
    await delay(reconnectDelayMs, undefined, { signal: abortSignal }).catch(() => {});
  }
  return true;
}

async function runTerminal(
  cli: Cli,
  target: TerminalTarget['target'],
  command: readonly string[],
  abortSignal?: AbortSignal,
): Promise<number> {
  const { stdout } = process;
  // commander passes everything after the first argument through, including a leading `--`.
  const words = command[0] === '--' ? command.slice(1) : command;
  const client = await cli.client();
  const terminal = await client.terminals.open({
    target,
    command: words,
    ...size(),
    shown: (bytes) => cli.out.write(bytes),
  });
  const releaseKeyboard = captureKeyboard(terminal);
  const resized = () => {
    const { columns, rows } = size();
    terminal.resize(columns, rows);
  };
  stdout.on('resize', resized);
  const close = () => terminal.close();
  abortSignal?.addEventListener('abort', close);
  try {
    const { exit_code: exitCode, signal } = await terminal.ended;
    return exitCode ?? signalExitCode(signal ?? '');
  } finally {
    stdout.off('resize', resized);
    abortSignal?.removeEventListener('abort', close);
    releaseKeyboard();
    terminal.close();
  }
}

/** The terminal size, or 80 × 24 if there is no terminal or its size is unset. */
function size(): { readonly columns: number; readonly rows: number } {
  const { columns, rows } = process.stdout;
  return { columns: columns || 80, rows: rows || 24 };
}

/**
 * Forwards every key, including Ctrl-C, to the remote terminal. Returns a function that stops this.
 */
function captureKeyboard(terminal: RemoteTerminal): () => void {
  const { stdin } = process;
  const isTty = stdin.isTTY;
  if (isTty) stdin.setRawMode(true);
  const typed = (bytes: Buffer) => {
    stdin.pause();
    void terminal.type(bytes).then(() => stdin.resume());
  };
  let timer: NodeJS.Timeout | undefined;
  const ended = () => {
    let count = 0;
    timer = setInterval(() => {
      void terminal.type(endOfInput);
      count += 1;
      if (count === endOfInputRepeat.countMax) clearInterval(timer);
    }, endOfInputRepeat.intervalMs);
  };
  stdin.on('data', typed);
  stdin.once('end', ended);
  return () => {
    clearInterval(timer);
    stdin.off('data', typed);
    stdin.off('end', ended);
    stdin.pause();
    if (isTty) stdin.setRawMode(false);
  };
}
