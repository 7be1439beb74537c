import type { Duplex } from 'node:stream';
import { MusterError } from '../../lib/errors.ts';
import { limits } from '../../lib/limits.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { CommandLine, CommandStream } from '../../lib/ports/process.ts';
import type { KnownCaller } from '../../platform/http/api/caller.ts';

export interface CommandWanted {
  readonly argv: readonly string[];
  readonly columns: number | null;
}

/** How a command line runs for a caller. */
export interface CommandRun {
  /** A new connection to the API as the caller. */
  connect(): Duplex;
  /** The caller is gone, or wants no more. */
  readonly signal: AbortSignal;
  /** Aborted when this daemon ends: what was begun elsewhere goes on. */
  readonly stopping: AbortSignal;
  /** It is let in: from now on there is something to wait for. */
  begun?(): void;
  print(stream: CommandStream, text: string): Promise<void>;
}

/**
 * The cluster's own command line, for people who have none: it does what the caller could do by the API, as
 * the caller, and nothing on this machine.
 */
export class CommandOperations {
  readonly #commandLine: CommandLine;
  readonly #clock: Clock;
  /** Command lines under way, by who runs them. */
  readonly #running = new Map<string, number>();

  constructor(commandLine: CommandLine, clock: Clock) {
    this.#commandLine = commandLine;
    this.#clock = clock;
  }

  /** Resolves with the exit code. Rejects with RESOURCE_EXHAUSTED; what a command fails with is printed. */
  async run(
    { principal: { actor } }: KnownCaller,
    { argv, columns }: CommandWanted,
    run: CommandRun,
  ): Promise<number> {
    const own = this.#running.get(actor) ?? 0;
    const all = [...this.#running.values()].reduce((sum, count) => sum + count, 0);
    if (own >= limits.commandsPerCallerMax || all >= limits.commandsMax) throw tooMany();
    this.#running.set(actor, own + 1);
    run.begun?.();
    const late = new AbortController();
    const cancel = this.#clock.after(limits.commandMs, () => late.abort());
    let printed = 0;
    try {
      const exitCode = await this.#commandLine.run({
        argv,
        columns,
        connect: run.connect,
        interrupted: AbortSignal.any([run.signal, late.signal]),
        stopping: run.stopping,
        print: async (stream, text) => {
          printed += text.length;
          if (printed > limits.commandOutputLengthMax) throw tooLong();
          await run.print(stream, text);
        },
      });
      if (printed > limits.commandOutputLengthMax) throw tooLong();
      return exitCode;
    } finally {
      cancel();
      const left = (this.#running.get(actor) ?? 1) - 1;
      if (left === 0) this.#running.delete(actor);
      else this.#running.set(actor, left);
    }
  }
}

function tooMany(): MusterError {
  return new MusterError('RESOURCE_EXHAUSTED', 'too many commands run at once', {
    details: `at most ${limits.commandsPerCallerMax} of one caller, ${limits.commandsMax} in all`,
    suggestion: 'end one of them with Ctrl-C',
  });
}

function tooLong(): MusterError {
  return new MusterError('RESOURCE_EXHAUSTED', 'the command prints too much', {
    details: `at most ${limits.commandOutputLengthMax} characters`,
    suggestion: 'ask for less: a filter, a limit, --tail',
  });
}
