import { type ChildProcess, spawn } from 'node:child_process';
import type { Readable, Writable } from 'node:stream';
import { MusterError } from '../../lib/errors.ts';
import { subprocessArguments } from '../../lib/executable.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { ownAccount } from '../../lib/system/unix-accounts.ts';
import type { FromHelper, ToHelper } from './helper-protocol.ts';
import type { Pty, PtyExit, PtyOpener, TerminalCommand, TerminalSize } from './ports.ts';

/** Where `setsid` is, on a Linux and in Termux. */
const environment = { PATH: '/usr/bin:/bin:/usr/local/bin:/data/data/com.termux/files/usr/bin' };
/** What a helper that was told to end may take before it is killed. */
const closeMs = 10_000;

export interface PtyOpenerDeps {
  readonly clock: Clock;
  /** Unguessable and unique: by it the processes of a terminal are found. */
  newMark(): string;
}

/** Terminals that belong to a helper process each: a crash of native code is the end of one terminal. */
export class HelperPtys implements PtyOpener {
  readonly #deps: PtyOpenerDeps;
  readonly #names = new Set<string>();

  constructor(deps: PtyOpenerDeps) {
    this.#deps = deps;
  }

  /** Those that are open, as `pts/5`. */
  get names(): ReadonlySet<string> {
    return this.#names;
  }

  async open(command: TerminalCommand, size: TerminalSize): Promise<Pty> {
    const pty = new HelperPty(this.#deps.clock);
    try {
      const name = await pty.run({ kind: 'run', command, size, mark: this.#deps.newMark() });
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
  readonly output: Readable;
  readonly input: Writable;
  readonly #clock: Clock;
  readonly #child: ChildProcess;
  readonly #gone: Promise<void>;
  readonly #started = Promise.withResolvers<string>();
  readonly #exit = Promise.withResolvers<PtyExit>();

  constructor(clock: Clock) {
    this.#clock = clock;
    const child = spawn(process.execPath, subprocessArguments('__terminal', import.meta.url), {
      cwd: '/',
      // Nothing of the daemon's environment concerns it.
      env: environment,
      // Signals for the daemon's group are not for it.
      detached: true,
      stdio: ['pipe', 'pipe', 'ignore', 'ipc'],
    });
    this.#child = child;
    this.#gone = new Promise((resolve) => child.once('close', () => resolve()));
    const { stdin, stdout } = child;
    if (stdin === null || stdout === null) throw new Error('spawn makes a stream of every pipe');
    this.input = stdin;
    this.output = stdout;
    for (const stream of [stdin, stdout]) stream.on('error', () => {});
    // Only the helper speaks there, which runs our code.
    child.on('message', (message) => this.#heard(message as FromHelper));
    child.once('error', (error) => this.#fail(error.message));
    child.once('exit', () => this.#fail('its helper process ended'));
  }

  get ended(): Promise<PtyExit> {
    return this.#exit.promise;
  }

  /** Resolves with the name of the terminal. Rejects with UNAVAILABLE. */
  run(message: Extract<ToHelper, { kind: 'run' }>): Promise<string> {
    this.#tell(message);
    return this.#started.promise;
  }

  resize(size: TerminalSize): void {
    this.#tell({ kind: 'resize', size });
  }

  async close(): Promise<void> {
    this.input.end();
    // What nobody reads any more must not hold it up.
    this.output.resume();
    const cancel = this.#clock.after(closeMs, () => this.#child.kill('SIGKILL'));
    await this.#gone;
    cancel();
  }

  #tell(message: ToHelper): void {
    // What is told to one that has ended concerns nobody.
    if (this.#child.connected) this.#child.send(message, () => {});
  }

  #heard(message: FromHelper): void {
    if (message.kind === 'started') this.#started.resolve(message.terminal);
    else if (message.kind === 'ended') this.#exit.resolve(message.exit);
    else this.#fail(message.problem);
  }

  /** The last word: what is settled already stays as it is. */
  #fail(problem: string): void {
    const error = new MusterError('UNAVAILABLE', 'there can be no terminal on this node', {
      details: problem.slice(0, 500),
      suggestion: 'docs/terminal.md says what a node needs for that',
    });
    this.#started.reject(error);
    this.#exit.resolve({ exitCode: null, signal: 'SIGKILL' });
  }
}

/** Where programs are; a login shell puts its own in place of it. */
const programPath = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin';

/**
 * A command as the user that this process runs as, with nothing of the daemon's own environment.
 * @param command empty: the user's login shell
 */
export function loginCommand(command: readonly string[]): TerminalCommand {
  const { username, homedir, shell: ownShell } = ownAccount();
  const [program = ownShell, ...args] = command.length === 0 ? [ownShell, '-l'] : command;
  return {
    argv: [program, ...args],
    env: {
      HOME: homedir,
      USER: username,
      LOGNAME: username,
      SHELL: ownShell,
      PATH: programPath,
      LANG: 'C.UTF-8',
      TERM: 'xterm-256color',
    },
    directory: homedir,
  };
}
