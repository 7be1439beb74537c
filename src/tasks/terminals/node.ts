import { constants } from 'node:os';
import type { Duplex } from 'node:stream';
import { finished } from 'node:stream/promises';
import type { AttemptKey, Driver } from '../../drivers/ports.ts';
import type {
  Pty,
  PtyExit,
  PtyOpener,
  TerminalCommand,
  TerminalSize,
} from '../../drivers/pty/ports.ts';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { limits } from '../../lib/limits.ts';
import type { Log } from '../../lib/ports/log.ts';
import type { Channel } from '../../lib/ports/network.ts';
import type { DataOf } from '../../platform/link/model/messages.ts';
import { endOfBytes, errorControl, parseControl, type TerminalControl } from './model/control.ts';

/** The exit status of what could not be started, as shells have it. */
const cannotRun = 126;

type Request = DataOf<'terminal_request'>;

interface NodeTerminalsDeps {
  readonly ptys: PtyOpener;
  readonly driver: Pick<Driver, 'enter' | 'stdin'>;
  /** A command, or with none a shell, of the node itself. Null: its owner does not allow that. */
  nodeCommand(command: readonly string[]): TerminalCommand | null;
  /** Calls the controller that asked. */
  dial(terminalId: string): Promise<Channel>;
  readonly log: Log;
}

/** The terminals of this node: opened when a controller asks, ended with their connections. */
export class NodeTerminals {
  readonly #deps: NodeTerminalsDeps;
  readonly #open = new Set<Channel>();
  /** Those that tasks are for, by attempt. Who has just ended is still here. */
  readonly #ofTasks = new Map<string, Promise<TaskTerminal>>();
  #count = 0;
  readonly #ending = new Set<Promise<void>>();
  #isStopped = false;

  constructor(deps: NodeTerminalsDeps) {
    this.#deps = deps;
  }

  /** Answers a controller. What goes wrong, the person at the terminal is told. */
  serve(request: Request): void {
    if (this.#isStopped) return;
    const work = this.#serve(request).catch((error: unknown) => {
      this.#deps.log.warn('a terminal failed', { problem: toMusterError(error).message });
    });
    this.#ending.add(work);
    void work.finally(() => this.#ending.delete(work));
  }

  /** Resolves when all of them are gone. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    for (const channel of this.#open) channel.close();
    const close = (terminal: TaskTerminal) => terminal.close();
    await Promise.allSettled([...this.#ofTasks.values()].map((opened) => opened.then(close)));
    await Promise.all(this.#ending);
  }

  async #serve(request: Request): Promise<void> {
    const channel = await this.#deps.dial(request.terminal_id);
    this.#open.add(channel);
    try {
      const exit = await this.#carry(request, channel);
      if (exit) await say(channel, { type: 'exit', exit_code: exit.exitCode, signal: exit.signal });
    } catch (error) {
      await say(channel, errorControl(toMusterError(error)));
    } finally {
      this.#open.delete(channel);
      channel.close();
    }
  }

  /** Null: whoever sat there has gone, and it goes on. */
  async #carry(request: Request, channel: Channel): Promise<PtyExit | null> {
    const { task_id: taskId, attempt = 0 } = request;
    const target = taskId === undefined ? null : { taskId, attempt };
    const ask = () => this.#commandFor(target, request.command);
    const command = await ask();
    if (command.isWhole && target !== null) {
      const terminal = await this.#ofTask(target, () => this.#openPty(request, command, ask));
      return await terminal.serve(channel, request);
    }
    const pty = await this.#openPty(request, command, ask);
    try {
      await carry(pty, channel);
    } finally {
      await pty.close();
    }
    return await pty.ended;
  }

  async #openPty(
    { actor, source, columns, rows, task_id: task }: Request,
    command: TerminalCommand,
    askAgain: () => Promise<unknown>,
  ): Promise<Pty> {
    if (this.#isStopped) throw new MusterError('UNAVAILABLE', 'this node is stopping');
    if (this.#count >= limits.terminalsPerNodeMax) throw tooMany();
    const free = () => {
      this.#count -= 1;
    };
    this.#count += 1;
    const pty = await this.#deps.ptys.open(command, { columns, rows }).catch((error: unknown) => {
      free();
      throw error;
    });
    void pty.ended.then(free);
    this.#deps.log.info('a terminal was opened', { actor, source, task });
    try {
      // The user of an attempt that has ended meanwhile may soon be that of another one.
      await askAgain();
      return pty;
    } catch (error) {
      await pty.close();
      throw error;
    }
  }

  /** The one that the attempt is for: opened for who comes first. */
  async #ofTask(key: AttemptKey, open: () => Promise<Pty>): Promise<TaskTerminal> {
    const name = `${key.taskId}/${key.attempt}`;
    const known = this.#ofTasks.get(name);
    if (known) return await known;
    const opened = this.#begin(key, name, open);
    this.#ofTasks.set(name, opened);
    return await opened;
  }

  /** What the attempt waits for is said on its stdin: see `Launch.terminal`. */
  async #begin(key: AttemptKey, name: string, open: () => Promise<Pty>): Promise<TaskTerminal> {
    const stdin = await this.#deps.driver.stdin(key);
    stdin.once('close', () => this.#ofTasks.delete(name));
    try {
      const terminal = new TaskTerminal(await open());
      stdin.write('\n');
      void terminal.ended.then(({ exitCode, signal }) => {
        stdin.end(`${exitCode ?? signalStatus(signal)}\n`);
      });
      return terminal;
    } catch (error) {
      // It could wait for ever.
      stdin.end(`\n${cannotRun}\n`);
      throw error;
    }
  }

  async #commandFor(
    target: AttemptKey | null,
    command: readonly string[],
  ): Promise<TerminalCommand> {
    if (target !== null) return await this.#deps.driver.enter(target, command);
    const allowed = this.#deps.nodeCommand(command);
    if (allowed !== null) return allowed;
    throw new MusterError('PERMISSION_DENIED', 'the owner of this node allows no shell on it', {
      suggestion:
        'on that machine: write shell = "on" under [worker] in muster.toml, and restart it',
    });
  }
}

/** Resolves when the command has ended and all it showed has left, or nobody looks any more. */
async function carry(pty: Pty, channel: Channel): Promise<void> {
  typeInto(pty, channel);
  await Promise.race([show(pty, channel), channel.closed]);
}

async function show(pty: Pty, channel: Channel): Promise<void> {
  // A pipe without an encoding yields buffers.
  for await (const bytes of pty.output as AsyncIterable<Buffer>) await channel.send(bytes);
}

async function say(channel: Channel, control: TerminalControl): Promise<void> {
  await channel.send(JSON.stringify(control));
}

/** As shells have it. */
function signalStatus(signal: string | null): number {
  const numbers: Readonly<Record<string, number>> = constants.signals;
  return 128 + (numbers[signal ?? ''] ?? 0);
}

function tooMany(): MusterError {
  return new MusterError('RESOURCE_EXHAUSTED', 'there are too many terminals on this node', {
    details: `at most ${limits.terminalsPerNodeMax}`,
    suggestion: 'close one of them',
  });
}

/**
 * Carries a connection over a channel, both directions each by itself, until both have ended or the channel
 * is closed. Never rejects.
 */
async function carryConnection(socket: Duplex, channel: Channel): Promise<void> {
  channel.receive(async (message) => {
    // Text says that nothing more comes.
    if (typeof message === 'string') return void socket.end();
    await new Promise<void>((resolve) => socket.write(message, () => resolve()));
  });
  const sent = (async () => {
    // A socket without an encoding yields buffers.
    for await (const bytes of socket as AsyncIterable<Buffer>) await channel.send(bytes);
    await channel.send(endOfBytes);
  })().catch(() => undefined);
  const over = Promise.all([sent, finished(socket).catch(() => undefined)]);
  await Promise.race([over, channel.closed]);
  socket.destroy();
  channel.close();
}

/** Opens what a controller asks for. What goes wrong, the person at the other end is told. */
export async function serveConnection(
  dial: () => Promise<Channel>,
  connect: () => Promise<Duplex>,
): Promise<void> {
  const channel = await dial();
  try {
    await carryConnection(await connect(), channel);
  } catch (error) {
    await channel.send(toMusterError(error).message);
    channel.close();
  }
}

/**
 * The terminal that an attempt is for. It goes on while nobody looks: whoever opens it sees what it has shown
 * last, and several may sit there at once.
 */
class TaskTerminal {
  readonly #pty: Pty;
  readonly #watchers = new Set<Channel>();
  readonly #recent: Buffer[] = [];
  #recentBytes = 0;
  /** Resolves when its command has ended, and all that it showed has left. Never rejects. */
  readonly ended: Promise<PtyExit>;

  constructor(pty: Pty) {
    this.#pty = pty;
    this.ended = this.#show().then(async () => await pty.ended);
  }

  /** Resolves with the end of the command; null: the channel was closed before. */
  async serve(channel: Channel, size: TerminalSize): Promise<PtyExit | null> {
    this.#pty.resize(size);
    // Before anything newer, which goes the same way.
    // Never rejects.
    const recent = channel.send(Buffer.concat(this.#recent));
    this.#watchers.add(channel);
    typeInto(this.#pty, channel);
    try {
      const exit = await Promise.race([this.ended, channel.closed.then(() => null)]);
      await recent;
      return exit;
    } finally {
      this.#watchers.delete(channel);
    }
  }

  close(): Promise<void> {
    return this.#pty.close();
  }

  async #show(): Promise<void> {
    // A pipe without an encoding yields buffers.
    for await (const bytes of this.#pty.output as AsyncIterable<Buffer>) {
      this.#remember(bytes);
      await Promise.all([...this.#watchers].map((channel) => channel.send(bytes)));
    }
  }

  #remember(bytes: Buffer): void {
    this.#recent.push(bytes);
    this.#recentBytes += bytes.length;
    while (this.#recentBytes - (this.#recent[0]?.length ?? 0) >= limits.terminalRecentBytes) {
      this.#recentBytes -= this.#recent.shift()?.length ?? 0;
    }
  }
}

/** From now on the terminal gets what is typed at the other end, and the size of the window there. */
function typeInto(pty: Pty, channel: Channel): void {
  channel.receive(async (message) => {
    if (typeof message !== 'string') return await write(pty, message);
    const control = parseControl(message);
    if (control?.type === 'resize') pty.resize(control);
  });
}

/** Resolves when there is room for more; a terminal that is gone takes everything. */
function write(pty: Pty, bytes: Uint8Array): Promise<void> {
  return new Promise((resolve) => pty.input.write(bytes, () => resolve()));
}
