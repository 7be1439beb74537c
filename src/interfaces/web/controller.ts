/**
 * Runs CLI commands for remote callers, with limits on concurrency, time and
 * output.
 */
import type { Duplex } from 'node:stream';
import { MusterError } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { CommandLine, CommandStream } from '../../lib/ports/process.ts';
import type { AuthenticatedCaller } from '../../platform/http/api/caller.ts';
import { webLimits } from './limits.ts';

export interface CommandLineRequest {
  readonly argv: readonly string[];
  readonly columns: number | null;
}

/** The I/O and cancellation of one command. */
export interface CommandRun {
  /** Opens an in-process connection to the API with the caller's identity. */
  connect(): Duplex;
  /** Aborts when the caller disconnects or interrupts the command. */
  readonly signal: AbortSignal;
  /** Aborts when this daemon stops. Tasks that the command started keep running. */
  readonly stopping: AbortSignal;
  /** Called once the command has passed the concurrency limits. */
  onAccepted?(): void;
  print(stream: CommandStream, text: string): Promise<void>;
}

/**
 * Runs the `muster` CLI for callers that have only a browser or an HTTP client. A command can do
 * only what the caller could do through the API, and has no access to this machine.
 */
export class CommandOperations {
  readonly #commandLine: CommandLine;
  readonly #clock: Clock;
  /** The number of running commands, keyed by actor. */
  readonly #running = new Map<string, number>();

  constructor(commandLine: CommandLine, clock: Clock) {
    this.#commandLine = commandLine;
    this.#clock = clock;
  }

  /**
   * Runs a command and resolves with its exit code. If the command itself fails, its error is
   * printed instead of thrown.
   * @throws RESOURCE_EXHAUSTED if the concurrency or output limit is exceeded.
   */
  async run(
    { principal: { actor } }: AuthenticatedCaller,
    { argv, columns }: CommandLineRequest,
    run: CommandRun,
  ): Promise<number> {
    const callerCount = this.#running.get(actor) ?? 0;
    const all = [...this.#running.values()].reduce((sum, count) => sum + count, 0);
    if (callerCount >= webLimits.commandsPerCallerMax || all >= webLimits.commandsMax)
      throw tooMany();
    this.#running.set(actor, callerCount + 1);
    run.onAccepted?.();
    const timeout = new AbortController();
    const cancel = this.#clock.after(webLimits.commandMs, () => timeout.abort());
    let printed = 0;
    try {
      const exitCode = await this.#commandLine.run({
        argv,
        columns,
        connect: run.connect,
        interrupted: AbortSignal.any([run.signal, timeout.signal]),
        stopping: run.stopping,
        print: async (stream, text) => {
          printed += text.length;
          if (printed > webLimits.commandOutputLengthMax) throw tooLong();
          await run.print(stream, text);
        },
      });
      if (printed > webLimits.commandOutputLengthMax) throw tooLong();
      return exitCode;
    } finally {
      cancel();
      const remaining = (this.#running.get(actor) ?? 1) - 1;
      if (remaining === 0) this.#running.delete(actor);
      else this.#running.set(actor, remaining);
    }
  }
}

function tooMany(): MusterError {
  return new MusterError('RESOURCE_EXHAUSTED', 'too many commands are running', {
    details: `the limit is ${webLimits.commandsPerCallerMax} per caller and ${webLimits.commandsMax} in total`,
    suggestion: 'stop a running command with Ctrl-C',
  });
}

function tooLong(): MusterError {
  return new MusterError('RESOURCE_EXHAUSTED', 'the command output is too large', {
    details: `the limit is ${webLimits.commandOutputLengthMax} characters`,
    suggestion: 'reduce the output with a filter, a limit or --tail',
  });
}
