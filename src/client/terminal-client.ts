/** Opens interactive terminals in attempts and on nodes over a WebSocket. */
import type { WebSocket } from 'ws';
import { MusterError } from '../lib/errors.ts';
import { limits } from '../lib/limits.ts';
import {
  errorOfControl,
  parseControl,
  type TerminalEnd,
} from '../tasks/terminals/model/control.ts';
import { apiPath, type Transport } from './transport.ts';
import { waitUntilOpen } from './websocket.ts';

export interface TerminalTarget {
  /** `console` selects the serial console of the task's microVM. */
  readonly target:
    | { readonly task: string; readonly console?: boolean }
    | { readonly node: string };
  /** Program and arguments. An empty list starts a shell. */
  readonly command: readonly string[];
  readonly columns: number;
  readonly rows: number;
  /** Receives terminal output. Resolve the promise when ready for more (backpressure). */
  shown(bytes: Uint8Array): Promise<void>;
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
    const query = {
      ...target,
      columns,
      rows,
      ...(command.length === 0 ? {} : { command: JSON.stringify(command) }),
    };
    const socket = await this.#transport.webSocket(apiPath('attach'), query);
    const open = waitUntilOpen(this.#transport, socket);
    const ended = endOf(socket, shown);
    // If opening fails, the caller never gets `ended`, so avoid an unhandled rejection.
    ended.catch(() => undefined);
    return terminalOn(await open, ended);
  }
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
      drawn = drawn.then(() => shown(data)).catch(reject);
      return void drawn.then(() => socket.resume());
    }
    const control = parseControl(data.toString('utf8'));
    if (control?.type === 'exit') void drawn.then(() => resolve(control));
    if (control?.type === 'error') reject(errorOfControl(control));
  });
  socket.on('close', () => void drawn.then(() => reject(connectionLost())));
  return promise;
}

function terminalOn(socket: WebSocket, ended: RemoteTerminal['ended']): RemoteTerminal {
  const send = (message: string | Uint8Array): Promise<void> =>
    new Promise((resolve) => {
      if (socket.readyState !== socket.OPEN) return resolve();
      socket.send(message, { binary: typeof message !== 'string' }, () => resolve());
    });
  return {
    ended,
    async type(bytes) {
      for (let offset = 0; offset < bytes.length; offset += chunkBytes) {
        await send(bytes.subarray(offset, offset + chunkBytes));
      }
    },
    resize: (columns, rows) => void send(JSON.stringify({ type: 'resize', columns, rows })),
    close: () => socket.close(),
  };
}

/** Pasted input is split into chunks well below the message size limit. */
const chunkBytes = limits.terminalMessageBytesMax >> 4;

function connectionLost(): MusterError {
  return new MusterError('UNAVAILABLE', 'the connection to the terminal was lost', {
    suggestion:
      "open the terminal again; only a task's own terminal (muster run -t) survives a disconnect",
  });
}
