/** Runs a remote caller's command line, in the process that the daemon starts for it. */
import { type Duplex, Writable } from 'node:stream';
import { StringDecoder } from 'node:string_decoder';
import { MusterError } from '../lib/errors.ts';
import { runCommandLine } from './command-line.ts';
import type { OutputStream, RemoteCaller } from './environment.ts';

/** Time that an interrupted command has to clean up before its connections are closed. */
const cleanUpMs = 10_000;

/** A command line from a remote caller. */
export interface RemoteCommand {
  readonly argv: readonly string[];
  /** Width of the caller's terminal, or null if the output is not a terminal. */
  readonly columns: number | null;
  /** Aborted when the caller presses Ctrl-C or disconnects. */
  readonly interrupted: AbortSignal;
  /** Aborted when the daemon stops. A task that is being followed keeps running. */
  readonly stopping: AbortSignal;
  connect(): Duplex;
  print(stream: 'stdout' | 'stderr', text: string): Promise<void>;
}

const interruption = new MusterError('CONFLICT', 'the command was interrupted');
const stopped = new MusterError('CONFLICT', 'this node is stopping', {
  suggestion: 'a task that you were following keeps running; see: muster tasks list',
});

/**
 * Runs the command line in this process, isolated from the local machine. Resolves with the exit
 * code.
 */
export async function runRemoteCommand(line: RemoteCommand): Promise<number> {
  const { interrupted, stopping } = line;
  const connections = new Set<Duplex>();
  const listeners = new Set<() => void>();
  /** Once set, new connections fail with this error. */
  let disconnectError: MusterError | null = null;
  const remoteCaller: RemoteCaller = {
    connect() {
      if (disconnectError !== null) throw disconnectError;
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
  const disconnect = (reason: MusterError) => {
    // Also reject new connections, or a command that follows a stream would reconnect forever.
    disconnectError = reason;
    for (const connection of connections) connection.destroy();
  };
  const stop = () => disconnect(stopped);
  const interrupt = () => {
    // If the command has no interrupt handler, disconnect now, so that it fails at its next API
    // call.
    if (listeners.size === 0) return disconnect(interruption);
    timer = setTimeout(() => disconnect(interruption), cleanUpMs);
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
      remoteCaller,
      daemonCode: null,
    });
  } finally {
    interrupted.removeEventListener('abort', interrupt);
    stopping.removeEventListener('abort', stop);
    clearTimeout(timer);
  }
}

function outputOf({ columns, print }: RemoteCommand, name: 'stdout' | 'stderr'): OutputStream {
  // Task output can be split anywhere, even inside a UTF-8 character.
  const decoder = new StringDecoder('utf8');
  const stream = new Writable({
    write(bytes: Buffer, _encoding, callback) {
      print(name, decoder.write(bytes)).then(
        () => callback(),
        // Report a disconnected caller as a broken pipe.
        () => callback(Object.assign(new Error('broken pipe'), { code: 'EPIPE' })),
      );
    },
  });
  // Ignore the `error` event, because the writer receives the same error through its `write`
  // callback.
  stream.on('error', () => {});
  return columns === null ? stream : Object.assign(stream, { isTTY: true, columns });
}
