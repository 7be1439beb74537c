/** Opens terminals and runs commands in attempts and on nodes over a WebSocket. */

import type { WebSocket } from 'ws';
import {
  errorOfControl,
  messagesOf,
  parseControl,
  type TerminalEnd,
} from '../core/terminals/model/control.ts';
import type { ExecSettings } from '../domain/tasks/exec-settings.ts';
import { MusterError } from '../lib/errors.ts';
import { FrameDecoder, type OutputChunk } from '../lib/output-frames.ts';
import { apiPath, type Transport } from './transport.ts';
import { keepAlive, waitUntilOpen } from './websocket.ts';

export interface TerminalTarget {
  /** `console` selects the serial console of the task's microVM. */
  readonly target:
    | { readonly task: string; readonly console?: boolean; readonly settings?: ExecSettings }
    | { readonly node: string };
  /** Program and arguments. An empty list starts a shell. */
  readonly command: readonly string[];
  readonly columns: number;
  readonly rows: number;
  /** Receives terminal output. Resolve the promise when ready for more (backpressure). */
  shown(bytes: Uint8Array): Promise<void>;
}

/** A command without a terminal, whose input and output arrive unchanged. */
export interface ExecOptions {
  readonly target:
    | { readonly task: string; readonly settings?: ExecSettings }
    | { readonly node: string };
  /** Program and arguments. An empty list starts `sh`, which reads its commands from `stdin`. */
  readonly command: readonly string[];
  /** Default: no input. If it fails, the command is terminated before it sees the end of its input. */
  readonly stdin?: AsyncIterable<Uint8Array> | Iterable<Uint8Array>;
  /** Terminates the command. */
  readonly signal?: AbortSignal;
  /** Receives the output. Resolve the promise when ready for more (backpressure). */
  output(chunk: OutputChunk): Promise<void> | void;
}

/** An open terminal session. */
export interface RemoteTerminal {
  /** Sends input. Resolves once it has been written to the socket. */
  type(bytes: Uint8Array): Promise<void>;
  resize(columns: number, rows: number): void;
  /** Resolves with the command's exit status. Rejects if the connection closes first. */
  readonly ended: Promise<Extract<TerminalEnd, { type: 'exit' }>>;
  /** Closes the session. */
  close(): void;
}

/** Opens terminals in attempts and on nodes. */
export class TerminalClient {
  readonly #transport: Transport;

  constructor(transport: Transport) {
    this.#transport = transport;
  }

  /**
   * Opens a terminal. Rejects with `MusterError` if the connection fails; later errors reject
   * `ended`.
   */
  async open({ target, command, columns, rows, shown }: TerminalTarget): Promise<RemoteTerminal> {
    const { socket, ended } = await this.#connect(
      { ...queryOf(target), columns, rows },
      command,
      shown,
    );
    return {
      ended,
      type: (bytes) => sendData(socket, bytes),
      resize: (width, height) =>
        void send(socket, JSON.stringify({ type: 'resize', columns: width, rows: height })),
      close: () => socket.close(),
    };
  }

  /**
   * Runs a command with pipes. Resolves with its exit status once all output has been delivered. Rejects
   * with `MusterError` if the connection ends first.
   */
  async exec({
    target,
    command,
    stdin = [],
    output,
    signal,
  }: ExecOptions): RemoteTerminal['ended'] {
    const decoder = new FrameDecoder();
    const receive = async (bytes: Uint8Array) => {
      for (const chunk of decoder.decode(bytes)) await output(chunk);
    };
    const { socket, ended } = await this.#connect(
      { ...queryOf(target), pipes: true },
      command,
      receive,
    );
    const abort = () => socket.terminate();
    signal?.addEventListener('abort', abort);
    try {
      signal?.throwIfAborted();
      return await Promise.race([ended, sendInput(socket, stdin).then(() => ended)]);
    } finally {
      signal?.removeEventListener('abort', abort);
      // A closing handshake would wait behind input that the command has not read.
      socket.terminate();
    }
  }

  async #connect(
    query: Readonly<Record<string, string | number | boolean>>,
    command: readonly string[],
    receive: TerminalTarget['shown'],
  ) {
    const argv = command.length > 0 && { command: JSON.stringify(command) };
    const socket = await this.#transport.webSocket(apiPath('attach'), { ...query, ...argv });
    const open = waitUntilOpen(this.#transport, socket);
    const ended = endOf(socket, receive);
    // If opening fails, the caller never gets `ended`, so avoid an unhandled rejection.
    ended.catch(() => undefined);
    keepAlive(await open);
    return { socket, ended };
  }
}

function queryOf(target: TerminalTarget['target']): Readonly<Record<string, string | boolean>> {
  if ('node' in target) return target;
  const { settings = {}, ...query } = target;
  return Object.keys(settings).length === 0
    ? query
    : { ...query, settings: JSON.stringify(settings) };
}

function endOf(
  socket: WebSocket,
  shown: TerminalTarget['shown'],
): Promise<Extract<TerminalEnd, { type: 'exit' }>> {
  const { promise, resolve, reject } =
    Promise.withResolvers<Extract<TerminalEnd, { type: 'exit' }>>();
  let drawn = Promise.resolve();
  socket.on('message', (data: Buffer, isBinary: boolean) => {
    if (isBinary) {
      // Apply backpressure: pause the socket until the output has been displayed.
      socket.pause();
      const latest = drawn.then(() => shown(data)).catch(reject);
      drawn = latest;
      return void latest.then(() => drawn === latest && socket.resume());
    }
    const control = parseControl(data.toString('utf8'));
    if (control?.type === 'exit') void drawn.then(() => resolve(control));
    if (control?.type === 'error') reject(errorOfControl(control));
  });
  socket.on('close', () => void drawn.then(() => reject(connectionLost())));
  return promise;
}

function send(socket: WebSocket, message: string | Uint8Array): Promise<void> {
  return new Promise((resolve) => {
    if (socket.readyState !== socket.OPEN) return resolve();
    socket.send(message, { binary: typeof message !== 'string' }, () => resolve());
  });
}

async function sendData(socket: WebSocket, bytes: Uint8Array): Promise<void> {
  for (const message of messagesOf(bytes)) await send(socket, message);
}

async function sendInput(socket: WebSocket, stdin: NonNullable<ExecOptions['stdin']>) {
  for await (const bytes of stdin) {
    if (socket.readyState !== socket.OPEN) return;
    await sendData(socket, bytes);
  }
  await send(socket, JSON.stringify({ type: 'eof' }));
}

function connectionLost(): MusterError {
  return new MusterError('UNAVAILABLE', 'the connection to the terminal was lost', {
    suggestion:
      "open the terminal again; only a task's own terminal (muster run -t) survives a disconnect",
  });
}
