/** The node's side of terminals: opens a PTY on request and connects it to a channel to the controller. */

import { constants } from 'node:os';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import type { AttemptKey, Driver, TerminalRequest, Terminals } from '../../../execution/ports.ts';
import type { Pty, PtyExit, TerminalSize } from '../../../execution/pty/ports.ts';
import { MusterError, toMusterError } from '../../../lib/errors.ts';
import { lookUp } from '../../../lib/pick.ts';
import type { Log } from '../../../lib/ports/log.ts';
import type { Channel } from '../../../lib/ports/network.ts';
import type { DataOf } from '../../../platform/link/model/messages.ts';
import { errorControl, messagesOf, parseControl, type TerminalControl } from '../model/control.ts';

/** A shell's exit status for a command that cannot be executed. */
const cannotExecuteStatus = 126;

const sessionsMax = {
  terminal: taskLimits.terminalsPerNodeMax,
  command: taskLimits.pipedCommandsPerNodeMax,
};

type Request = DataOf<'terminal_request'>;

interface NodeTerminalsDeps {
  readonly terminals: Terminals;
  readonly driver: Pick<Driver, 'stdin'>;
  /** Opens a channel back to the requesting controller. */
  dial(terminalId: string): Promise<Channel>;
  /** Whether the machine offers shells. `closeRefusedShells` repeats this check. */
  offersShell(): boolean;
  readonly log: Log;
}

/**
 * This node's terminals. Each opens on a controller's request and, unless it is a `TaskTerminal`,
 * ends with its channel.
 */
export class NodeTerminals {
  readonly #deps: NodeTerminalsDeps;
  readonly #open = new Map<Channel, Request>();
  /**
   * The terminals of tasks that were started with `-t`, by attempt. An entry remains briefly after
   * its command exits.
   */
  readonly #taskTerminals = new Map<string, Promise<TaskTerminal>>();
  readonly #counts = { terminal: 0, command: 0 };
  readonly #sessions = new Set<Promise<void>>();
  #isStopped = false;

  constructor(deps: NodeTerminalsDeps) {
    this.#deps = deps;
  }

  /** Handles a `terminal_request`. Errors are sent to the client over the channel. */
  serve(request: Request): void {
    if (this.#isStopped) return;
    const work = this.#serve(request).catch((error: unknown) => {
      this.#deps.log.warn('terminal failed', { problem: toMusterError(error).message });
    });
    this.#sessions.add(work);
    void work.finally(() => this.#sessions.delete(work));
  }

  /** Ends the shells on the machine if it no longer offers any. Terminals in tasks end with their tasks. */
  closeRefusedShells(): void {
    if (this.#deps.offersShell()) return;
    for (const [channel, request] of this.#open) if (request.task_id === undefined) channel.close();
  }

  /** Closes all terminals and waits for them to end. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    for (const channel of this.#open.keys()) channel.close();
    const close = (terminal: TaskTerminal) => terminal.close();
    await Promise.allSettled([...this.#taskTerminals.values()].map((opened) => opened.then(close)));
    await Promise.all(this.#sessions);
  }

  async #serve(request: Request): Promise<void> {
    const channel = await this.#deps.dial(request.terminal_id);
    this.#open.set(channel, request);
    try {
      const exit = await this.#runSession(request, channel);
      if (exit)
        await sendControl(channel, { type: 'exit', exit_code: exit.exitCode, signal: exit.signal });
      // Closing first could discard output that a slow client has not read yet.
      if (request.pipes) await channel.closed;
    } catch (error) {
      await sendControl(channel, errorControl(toMusterError(error)));
    } finally {
      this.#open.delete(channel);
      channel.close();
    }
  }

  /**
   * Resolves with the command's exit, or null if the client detached while the command keeps
   * running.
   */
  async #runSession(request: Request, channel: Channel): Promise<PtyExit | null> {
    const { task_id: taskId, attempt = 0 } = request;
    const key = taskId === undefined ? undefined : { taskId, attempt };
    const target = {
      command: request.command,
      ...(key && { attempt: key }),
      ...(request.settings && { settings: request.settings }),
      ...(request.console && { isConsole: true }),
      ...(request.pipes && { hasPipes: true }),
    };
    if (key && target.command.length === 0 && (await this.#deps.terminals.isMainCommand(target))) {
      if (request.pipes || request.settings) throw needsTerminal(key);
      const terminal = await this.#taskTerminal(key, () => this.#openPty(request, target));
      return await terminal.serve(channel, request);
    }
    const pty = await this.#openPty(request, target);
    try {
      await relay(pty, channel);
    } finally {
      await pty.close();
    }
    return await pty.ended;
  }

  async #openPty(
    { actor, source, columns, rows, task_id: task }: Request,
    target: TerminalRequest,
  ): Promise<Pty> {
    if (this.#isStopped) throw new MusterError('UNAVAILABLE', 'this node is stopping');
    const kind = target.hasPipes ? 'command' : 'terminal';
    if (this.#counts[kind] >= sessionsMax[kind]) throw tooManySessions(kind);
    const free = () => {
      this.#counts[kind] -= 1;
    };
    this.#counts[kind] += 1;
    const pty = await this.#deps.terminals
      .open(target, { columns, rows })
      .catch((error: unknown) => {
        free();
        throw error;
      });
    void pty.ended.then(free);
    this.#deps.log.info('terminal opened', { actor, source, task });
    return pty;
  }

  /** The attempt's shared terminal, which is opened when the first client attaches. */
  async #taskTerminal(key: AttemptKey, open: () => Promise<Pty>): Promise<TaskTerminal> {
    const name = `${key.taskId}/${key.attempt}`;
    const known = this.#taskTerminals.get(name);
    if (known) return await known;
    const opened = this.#openTaskTerminal(key, name, open);
    this.#taskTerminals.set(name, opened);
    return await opened;
  }

  /**
   * Opens the terminal for a task that was started with `-t`. The attempt's own process only waits
   * on its stdin, so write a line there when the command starts, and then its exit status. See
   * `Launch.terminal`.
   */
  async #openTaskTerminal(
    key: AttemptKey,
    name: string,
    open: () => Promise<Pty>,
  ): Promise<TaskTerminal> {
    const stdin = await this.#deps.driver.stdin(key);
    stdin.once('close', () => this.#taskTerminals.delete(name));
    try {
      const terminal = new TaskTerminal(await open());
      stdin.write('\n');
      void terminal.ended.then(({ exitCode, signal }) => {
        stdin.end(`${exitCode ?? signalStatus(signal)}\n`);
      });
      return terminal;
    } catch (error) {
      // Without an exit status, the attempt would wait forever.
      stdin.end(`\n${cannotExecuteStatus}\n`);
      throw error;
    }
  }
}

/**
 * Resolves when the command has exited and all of its output is sent, or when the channel closes.
 */
async function relay(pty: Pty, channel: Channel): Promise<void> {
  forwardInput(pty, channel);
  await Promise.race([sendOutput(pty, channel), channel.closed]);
}

async function sendOutput(pty: Pty, channel: Channel): Promise<void> {
  // A pipe without an encoding yields buffers.
  for await (const bytes of pty.output as AsyncIterable<Buffer>)
    for (const message of messagesOf(bytes)) await channel.send(message);
}

async function sendControl(channel: Channel, control: TerminalControl): Promise<void> {
  await channel.send(JSON.stringify(control));
}

/** The exit status that shells report for a signal: 128 plus its number. */
function signalStatus(signal: string | null): number {
  const numbers: Readonly<Record<string, number>> = constants.signals;
  return 128 + (lookUp(numbers, signal) ?? 0);
}

function needsTerminal({ taskId }: AttemptKey): MusterError {
  return new MusterError('INVALID_ARGUMENT', 'the program of this task runs on a terminal', {
    suggestion: `name a command to run, or attach to that terminal: muster exec --tty ${taskId}`,
  });
}

function tooManySessions(kind: keyof typeof sessionsMax): MusterError {
  return new MusterError('RESOURCE_EXHAUSTED', `too many ${kind}s on this node`, {
    details: `the limit is ${sessionsMax[kind]}`,
    suggestion: `close a ${kind} and try again`,
  });
}

/**
 * The terminal that runs the command of a task started with `-t`. It keeps running while no client
 * is attached, replays recent output to each new client, and supports several clients at once.
 */
class TaskTerminal {
  readonly #pty: Pty;
  readonly #clients = new Set<Channel>();
  readonly #recent: Buffer[] = [];
  #recentBytes = 0;
  /** Resolves when the command has exited and all of its output is sent. Never rejects. */
  readonly ended: Promise<PtyExit>;

  constructor(pty: Pty) {
    this.#pty = pty;
    this.ended = this.#broadcastOutput().then(async () => await pty.ended);
  }

  /** Attaches a client. Resolves with the command's exit, or null if the channel closes first. */
  async serve(channel: Channel, size: TerminalSize): Promise<PtyExit | null> {
    this.#pty.resize(size);
    // Send the replay first, so that it precedes newer output on the channel. `send` never rejects.
    const recent = channel.send(Buffer.concat(this.#recent));
    this.#clients.add(channel);
    forwardInput(this.#pty, channel);
    try {
      const exit = await Promise.race([this.ended, channel.closed.then(() => null)]);
      await recent;
      return exit;
    } finally {
      this.#clients.delete(channel);
    }
  }

  close(): Promise<void> {
    return this.#pty.close();
  }

  async #broadcastOutput(): Promise<void> {
    // A pipe without an encoding yields buffers.
    for await (const bytes of this.#pty.output as AsyncIterable<Buffer>) {
      this.#remember(bytes);
      await Promise.all([...this.#clients].map((channel) => channel.send(bytes)));
    }
  }

  #remember(bytes: Buffer): void {
    this.#recent.push(bytes);
    this.#recentBytes += bytes.length;
    while (this.#recentBytes - (this.#recent[0]?.length ?? 0) >= taskLimits.terminalReplayBytes) {
      this.#recentBytes -= this.#recent.shift()?.length ?? 0;
    }
  }
}

/** Forwards the client's input and window size changes to the terminal. */
function forwardInput(pty: Pty, channel: Channel): void {
  channel.receive(async (message) => {
    if (typeof message !== 'string') return await write(pty, message);
    const control = parseControl(message);
    if (control?.type === 'resize') pty.resize(control);
    if (control?.type === 'eof') pty.input.end();
  });
}

/** Resolves when the terminal can take more input. Input to a closed terminal is discarded. */
function write(pty: Pty, bytes: Uint8Array): Promise<void> {
  const { input } = pty;
  if (!input.writable) return Promise.resolve();
  return new Promise((resolve) => {
    input.once('close', resolve).write(bytes, () => {
      input.off('close', resolve);
      resolve();
    });
  });
}
