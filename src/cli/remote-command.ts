import { type Duplex, Writable } from 'node:stream';
import { StringDecoder } from 'node:string_decoder';
import { MusterError } from '../lib/errors.ts';
import { runCommandLine } from './command-line.ts';
import type { Guest, OutputStream } from './environment.ts';

/** How long a command that was interrupted may take to leave things as they should be. */
const leaveMs = 10_000;

/** A command line of somebody elsewhere. */
export interface GuestLine {
  readonly argv: readonly string[];
  /** Width of their terminal; null: a program reads it. */
  readonly columns: number | null;
  /** Aborted when they press Ctrl-C, or are gone. */
  readonly interrupted: AbortSignal;
  /** Aborted when this process ends: a task that is followed goes on. */
  readonly stopping: AbortSignal;
  connect(): Duplex;
  print(stream: 'stdout' | 'stderr', text: string): Promise<void>;
}

const interruption = new MusterError('CONFLICT', 'the command was interrupted');
const stopped = new MusterError('CONFLICT', 'this node is stopping', {
  suggestion: 'a task that was followed goes on; see: muster tasks list',
});

/** Runs it in this process, with nothing of this machine. Resolves with the exit code. */
export async function runGuestLine(line: GuestLine): Promise<number> {
  const { interrupted, stopping } = line;
  const connections = new Set<Duplex>();
  const listeners = new Set<() => void>();
  /** Why there are no more connections. */
  let cutBecause: MusterError | null = null;
  const guest: Guest = {
    connect() {
      if (cutBecause !== null) throw cutBecause;
      const connection = line.connect();
      connections.add(connection.once('close', () => connections.delete(connection)));
      return connection;
    },
    onInterrupt(interrupt) {
      listeners.add(interrupt);
      return () => listeners.delete(interrupt);
    },
  };
  let timer: NodeJS.Timeout | undefined;
  const cut = (why: MusterError) => {
    // What follows something would connect again, and again.
    cutBecause = why;
    for (const connection of connections) connection.destroy();
  };
  const stop = () => cut(stopped);
  const interrupt = () => {
    // What does not listen is ended by its next call of the API.
    if (listeners.size === 0) return cut(interruption);
    timer = setTimeout(() => cut(interruption), leaveMs);
    for (const listener of listeners) listener();
  };
  interrupted.addEventListener('abort', interrupt, { once: true });
  stopping.addEventListener('abort', stop, { once: true });
  try {
    const stdout = outputOf(line, 'stdout');
    const stderr = outputOf(line, 'stderr');
    return await runCommandLine(line.argv, {
      env: {},
      stdout,
      stderr,
      guest,
      daemonCode: null,
    });
  } finally {
    interrupted.removeEventListener('abort', interrupt);
    stopping.removeEventListener('abort', stop);
    clearTimeout(timer);
  }
}

function outputOf({ columns, print }: GuestLine, name: 'stdout' | 'stderr'): OutputStream {
  // What a task prints is cut anywhere, also within a character.
  const decoder = new StringDecoder('utf8');
  const stream = new Writable({
    write(bytes: Buffer, _encoding, callback) {
      print(name, decoder.write(bytes)).then(
        () => callback(),
        // A reader who is gone, as a pipe says it.
        () => callback(Object.assign(new Error('nobody reads it'), { code: 'EPIPE' })),
      );
    },
  });
  // Failures reach the writer through the callback of `write`.
  stream.on('error', () => {});
  return columns === null ? stream : Object.assign(stream, { isTTY: true, columns });
}
