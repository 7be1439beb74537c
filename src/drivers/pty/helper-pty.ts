/** The daemon's side of pseudo-terminals: starts and controls one helper process per terminal. */

import type { ChildProcess } from 'node:child_process';
import type { Readable, Writable } from 'node:stream';
import { MusterError } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { subprocessArguments } from '../../lib/subprocess.ts';
import { searchPath, startProgram } from '../../lib/system/programs.ts';
import { currentUnixAccount } from '../unix-accounts.ts';
import type { FromHelper, ToHelper } from './helper-protocol.ts';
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
      const name = await pty.run({ kind: 'run', command, size, mark: this.#deps.newMark() });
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
  readonly #started = Promise.withResolvers<string>();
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
        stdio: ['pipe', 'pipe', 'ignore', 'ipc'],
      },
    );
    this.#child = child;
    this.#gone = new Promise((resolve) => child.once('close', () => resolve()));
    const { stdin, stdout } = child;
    if (stdin === null || stdout === null)
      throw new Error('the terminal helper has no stdio pipes');
    this.input = stdin;
    this.output = stdout;
    for (const stream of [stdin, stdout]) stream.on('error', () => {});
    // Messages come only from our own helper process.
    child.on('message', (message) => this.#onMessage(message as FromHelper));
    child.once('error', (error) => this.#fail(error.message));
    child.once('exit', () => this.#fail('the terminal helper exited'));
  }

  get ended(): Promise<PtyExit> {
    return this.#exit.promise;
  }

  /** Resolves with the name of the terminal. Rejects with UNAVAILABLE. */
  run(message: Extract<ToHelper, { kind: 'run' }>): Promise<string> {
    this.#send(message);
    return this.#started.promise;
  }

  resize(size: TerminalSize): void {
    this.#send({ kind: 'resize', size });
  }

  async close(): Promise<void> {
    this.input.end();
    // Discard unread output, so that backpressure cannot block the helper's exit.
    this.output.resume();
    const cancel = this.#clock.after(closeMs, () => this.#child.kill('SIGKILL'));
    await this.#gone;
    cancel();
  }

  #send(message: ToHelper): void {
    // Messages to a helper that has exited can be dropped.
    if (this.#child.connected) this.#child.send(message, () => {});
  }

  #onMessage(message: FromHelper): void {
    if (message.kind === 'started') this.#started.resolve(message.terminal);
    else if (message.kind === 'ended') this.#exit.resolve(message.exit);
    else this.#fail(message.problem);
  }

  /** Settles any promises that are still pending. Earlier results are unaffected. */
  #fail(problem: string): void {
    const error = new MusterError('UNAVAILABLE', 'cannot open a terminal on this node', {
      details: problem.slice(0, 500),
      suggestion: 'see docs/guides/terminal.md for the requirements',
    });
    this.#started.reject(error);
    this.#exit.resolve({ exitCode: null, signal: 'SIGKILL' });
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
