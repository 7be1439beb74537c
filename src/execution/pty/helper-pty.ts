/** The daemon's side of pseudo-terminals: starts and controls one helper process per terminal. */

import type { ChildProcess } from 'node:child_process';
import { PassThrough, type Readable, type Writable } from 'node:stream';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { RpcChannel } from '../../lib/rpc/channel.ts';
import { channelTo } from '../../lib/rpc/subprocess.ts';
import { subprocessArguments } from '../../lib/subprocess.ts';
import { searchPath, startProgram } from '../../lib/system/programs.ts';
import { currentUnixAccount } from '../unix-accounts.ts';
import type { TerminalProtocol } from './helper.ts';
import type { Pty, PtyExit, PtyOpener, TerminalCommand, TerminalSize } from './ports.ts';

/** Grace period for a closing helper before it is killed. */
const closeMs = 10_000;

export interface PtyOpenerDeps {
  readonly clock: Clock;
  /** Returns a unique, unguessable marker that identifies a terminal's processes. */
  newMark(): string;
}

/**
 * Opens each terminal in its own helper process, so that a crash in native code affects only that
 * terminal.
 */
export class HelperPtys implements PtyOpener {
  readonly #deps: PtyOpenerDeps;
  readonly #names = new Set<string>();

  constructor(deps: PtyOpenerDeps) {
    this.#deps = deps;
  }

  /** The names of the open terminals, such as `pts/5`. */
  get names(): ReadonlySet<string> {
    return this.#names;
  }

  async open(command: TerminalCommand, size: TerminalSize): Promise<Pty> {
    const pty = new HelperPty(this.#deps.clock);
    try {
      const name = await pty.open(command, size, this.#deps.newMark());
      pty.name = name;
      this.#names.add(name);
      void pty.ended.then(() => this.#names.delete(name));
      return pty;
    } catch (error) {
      await pty.close();
      throw error;
    }
  }
}

class HelperPty implements Pty {
  name = '';
  readonly output: Readable;
  readonly input: Writable;
  readonly #clock: Clock;
  readonly #child: ChildProcess;
  readonly #gone: Promise<void>;
  readonly #channel: RpcChannel<TerminalProtocol>;
  #hasPipes = false;
  readonly #exit = Promise.withResolvers<PtyExit>();

  constructor(clock: Clock) {
    this.#clock = clock;
    const child = startProgram(
      process.execPath,
      subprocessArguments('__terminal', import.meta.url),
      {
        cwd: '/',
        // Keep it out of the daemon's process group, so that it does not receive the group's signals.
        detached: true,
        stdio: ['pipe', 'pipe', 'ignore', 'pipe'],
      },
    );
    this.#child = child;
    this.#gone = new Promise((resolve) => child.once('close', () => resolve()));
    const { stdin, stdout } = child;
    if (stdin === null || stdout === null)
      throw new Error('the terminal helper has no stdio pipes');
    this.input = stdin;
    // Read at once. When a child exits, the runtime discards the output of streams that have no reader yet.
    this.output = stdout.pipe(new PassThrough());
    this.output.once('close', () => stdout.destroy());
    for (const stream of [stdin, stdout]) stream.on('error', () => {});
    this.#channel = channelTo(child, 'the terminal helper', 'descriptor');
    stdin.once('finish', () => void this.#channel.call('endInput', undefined).catch(() => {}));
    // This has no effect if the helper has reported the exit.
    void this.#channel.closed.then(() => this.#exit.resolve({ exitCode: null, signal: 'SIGKILL' }));
  }

  get ended(): Promise<PtyExit> {
    return this.#exit.promise;
  }

  /** Resolves with the name of the terminal. Rejects with UNAVAILABLE. */
  async open(command: TerminalCommand, size: TerminalSize, mark: string): Promise<string> {
    try {
      const name = await this.#channel.call('open', { command, size, mark });
      this.#hasPipes = command.hasPipes === true;
      void this.#awaitExit();
      return name;
    } catch (error) {
      this.#channel.close();
      const { message, details = message } = toMusterError(error);
      throw new MusterError('UNAVAILABLE', 'cannot open a terminal on this node', {
        details: details.slice(0, 500),
        suggestion: 'see docs/guides/terminal.md for the requirements',
      });
    }
  }

  /** Never rejects. */
  async #awaitExit(): Promise<void> {
    const exit = await this.#channel.call('wait', undefined).catch(() => undefined);
    if (exit) this.#exit.resolve(exit);
    this.#channel.close();
  }

  resize(size: TerminalSize): void {
    // The helper may have exited.
    this.#channel.call('resize', size).catch(() => {});
  }

  async close(): Promise<void> {
    // A command with pipes must not mistake the input so far for all of it, so it gets no EOF.
    if (this.#hasPipes) this.#channel.call('abandon', undefined).catch(() => {});
    else this.input.end();
    // Discard unread output, so that backpressure cannot block the helper's exit.
    this.output.resume();
    const cancel = this.#clock.after(closeMs, () => this.#child.kill('SIGKILL'));
    await this.#gone;
    cancel();
  }
}

/**
 * Builds a command that runs as the user that started the node, without inheriting its environment.
 * @param command If empty, the user's login shell.
 */
export function loginCommand(command: readonly string[]): TerminalCommand {
  const { username, homedir, shell: loginShell } = currentUnixAccount();
  const [program = loginShell, ...args] = command.length === 0 ? [loginShell, '-l'] : command;
  return {
    argv: [program, ...args],
    env: {
      HOME: homedir,
      USER: username,
      LOGNAME: username,
      SHELL: loginShell,
      // A login shell replaces this with its own.
      PATH: searchPath,
      LANG: 'C.UTF-8',
      TERM: 'xterm-256color',
    },
    directory: homedir,
  };
}
