/** Connects the user's standard streams to a remote command, for `exec`, `shell` and `run -t`. */

import { setTimeout as delay } from 'node:timers/promises';
import type { ExecOptions, RemoteTerminal, TerminalTarget } from '../../client/terminal-client.ts';
import { findConnectableTask } from '../../client/workloads.ts';
import type { ExecSettings } from '../../domain/tasks/exec-settings.ts';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import type { Cli } from '../cli.ts';
import { OutputClosed } from '../output.ts';
import { disconnectReporter, signalExitCode } from '../tasks/notices.ts';
import type { RunOptions } from '../tasks/spec.ts';
import { detachFilter } from './detach-keys.ts';

/** Delay between attempts to reconnect to a terminal. */
const reconnectDelayMs = 1000;

/** Ctrl-D, which signals end of input on a terminal. */
const endOfInput = Uint8Array.of(4);
/**
 * Ctrl-D is delayed and repeated, because a single one may not end the input. After an incomplete line it
 * only sends that line, and it is lost if a container runtime has not yet put the terminal in raw mode.
 */
const endOfInputRepeat = { intervalMs: 1000, countMax: 30 };

const detachScript = `command -v "$1" >/dev/null || { echo "$1: not found" >&2; exit 127; }
"$@" </dev/null >/dev/null 2>&1 &`;

export interface StreamOptions {
  readonly tty?: boolean;
  readonly stdin?: boolean;
  readonly detachKeys?: string;
}

/** Runs a command in a running task or service, and returns its exit code. */
export async function exec(
  cli: Cli,
  [name = '', ...words]: readonly string[],
  options: StreamOptions & {
    readonly console?: boolean;
    readonly detach?: boolean;
    readonly privileged?: boolean;
  } = {},
  settings: ExecSettings = {},
): Promise<number> {
  // commander passes everything after the name through, including options.
  const isLate = words[0] === '--console';
  const command = commandOf(isLate ? words.slice(1) : words);
  const isConsole = options.console ?? isLate;
  if (isConsole && command.length > 0)
    throw new MusterError('INVALID_ARGUMENT', '--console cannot be combined with a command');
  const task = await findConnectableTask(await cli.client(), name);
  if (options.privileged) await requirePrivileged(cli, task);
  if (isConsole) return await runTerminal(cli, { task, settings, console: true }, [], options);
  if (!options.detach) return await connect(cli, { task, settings }, command, options);
  if (command.length === 0) throw new MusterError('INVALID_ARGUMENT', '--detach needs a command');
  return await runWithPipes(
    cli,
    { task, settings },
    ['sh', '-c', detachScript, 'sh', ...command],
    false,
  );
}

/** A command has the capabilities of its container. More would bypass the approval and policies for them. */
async function requirePrivileged(cli: Cli, id: string): Promise<void> {
  const { spec, name, is_replica: isReplica } = await cli.request('GET /tasks/:id', { id });
  if (spec?.container?.privileged) return;
  throw new MusterError('PERMISSION_DENIED', '--privileged needs a privileged container', {
    details: 'the programs of this unprivileged task would gain control of its node',
    suggestion: `for root in the container, use --user root; for more, ${isReplica ? `run: muster services update ${name} --privileged` : 'start the task with --privileged'}`,
  });
}

/** Runs a command on a node, and returns its exit code. */
export async function openShell(
  cli: Cli,
  [node = '', ...words]: readonly string[],
  options: StreamOptions = {},
): Promise<number> {
  return await connect(cli, { node }, commandOf(words), options);
}

/** A terminal alters the data that passes through it, so it is the default only for interactive use. */
async function connect(
  cli: Cli,
  target: ExecOptions['target'],
  command: readonly string[],
  { tty, stdin = true, detachKeys = '' }: StreamOptions,
): Promise<number> {
  const isInteractive = stdin && process.stdin.isTTY && cli.out.isTty && cli.err.isTty;
  if (!(tty ?? isInteractive)) return await runWithPipes(cli, target, command, stdin);
  if (!cli.out.isTty || !process.stdin.isTTY)
    await cli.note(
      'muster: --tty changes line ends and corrupts binary data; omit it for a file or a pipe',
    );
  return await runTerminal(cli, target, command, { detachKeys });
}

/** commander passes everything after the first argument through, including `--` and misplaced options. */
export function commandOf(words: readonly string[]): readonly string[] {
  const [first = ''] = words;
  if (first === '--') return words.slice(1);
  if (!first.startsWith('-')) return words;
  throw new MusterError('INVALID_ARGUMENT', `the option ${first} must come before the name`);
}

async function runWithPipes(
  cli: Cli,
  target: ExecOptions['target'],
  command: readonly string[],
  hasStdin: boolean,
): Promise<number> {
  const { terminals } = await cli.client();
  try {
    const { exit_code: exitCode, signal } = await terminals.exec({
      target,
      command,
      ...(hasStdin && { stdin: process.stdin }),
      output: ({ stream, bytes }) =>
        (stream === 'stdout' ? cli.out : cli.err).writeTaskOutput(bytes),
    });
    return exitCode ?? signalExitCode(signal ?? '');
  } catch (error) {
    if (error instanceof OutputClosed && !error.failure) return signalExitCode('SIGPIPE');
    throw error;
  } finally {
    if (hasStdin) process.stdin.destroy();
  }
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
      // A node that crashes reports the terminal as killed, and the task then starts again.
      if ((await runTerminal(cli, { task }, [], { abortSignal })) !== signalExitCode('SIGKILL'))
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
  { abortSignal, detachKeys = '' }: StreamOptions & { readonly abortSignal?: AbortSignal },
): Promise<number> {
  const { stdout } = process;
  const client = await cli.client();
  const terminal = await client.terminals.open({
    target,
    command,
    ...size(),
    shown: (bytes) => cli.out.write(bytes),
  });
  const detached = Promise.withResolvers<void>();
  const releaseKeyboard = captureKeyboard(terminal, detachKeys, detached.resolve);
  const resized = () => {
    const { columns, rows } = size();
    terminal.resize(columns, rows);
  };
  stdout.on('resize', resized);
  const close = () => terminal.close();
  abortSignal?.addEventListener('abort', close);
  try {
    const exit = await Promise.race([terminal.ended, detached.promise]);
    if (exit) return exit.exit_code ?? signalExitCode(exit.signal ?? '');
    await cli.note(
      `\r\nmuster: disconnected${command.length > 0 ? '; the command gets SIGHUP' : ''}\r`,
    );
    return 0;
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
function captureKeyboard(
  terminal: RemoteTerminal,
  detachKeys: string,
  detach: () => void,
): () => void {
  const { stdin } = process;
  const isTty = stdin.isTTY;
  if (isTty) stdin.setRawMode(true);
  const filter = detachFilter(detachKeys);
  const typed = (keys: Buffer) => {
    const { bytes, detaches } = filter(keys);
    stdin.pause();
    void terminal.type(bytes).then(() => (detaches ? detach() : stdin.resume()));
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
  // An earlier session has paused stdin.
  stdin.on('data', typed).resume();
  stdin.once('end', ended);
  return () => {
    clearInterval(timer);
    stdin.off('data', typed);
    stdin.off('end', ended);
    stdin.pause();
    if (isTty) stdin.setRawMode(false);
  };
}
