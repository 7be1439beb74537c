import type { WebSocket } from 'ws';
import { MusterError } from '../lib/errors.ts';
import { limits } from '../lib/limits.ts';
import {
  errorOfControl,
  parseControl,
  type TerminalEnd,
} from '../tasks/terminals/model/control.ts';
import { apiPath, type Transport } from './transport.ts';
import { opened } from './websocket.ts';

export interface TerminalTarget {
  readonly target: { readonly task: string } | { readonly node: string };
  /** Program and arguments; empty: a shell. */
  readonly command: readonly string[];
  readonly columns: number;
  readonly rows: number;
  /** Takes what is shown; resolves when there is room for more. */
  shown(bytes: Uint8Array): Promise<void>;
}

/** A terminal somewhere in the cluster. */
export interface RemoteTerminal {
  /** Resolves when it has left. */
  type(bytes: Uint8Array): Promise<void>;
  resize(columns: number, rows: number): void;
  /** Resolves with how its command ended; rejects when it was closed without that. */
  readonly ended: Promise<Extract<TerminalEnd, { type: 'exit' }>>;
  /** Hangs up. */
  close(): void;
}

/** Terminals in attempts and on nodes. */
export class TerminalClient {
  readonly #transport: Transport;

  constructor(transport: Transport) {
    this.#transport = transport;
  }

  /** Rejects as every call does when there can be no connection; what comes later, `ended` says. */
  async open({ target, command, columns, rows, shown }: TerminalTarget): Promise<RemoteTerminal> {
    const query = {
      ...target,
      columns,
      rows,
      ...(command.length === 0 ? {} : { command: JSON.stringify(command) }),
    };
    const socket = await this.#transport.webSocket(apiPath('attach'), query);
    const open = opened(this.#transport, socket);
    const ended = endOf(socket, shown);
    // Who never opens it never asks.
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
      // A slow screen holds up the connection, and so what is shown.
      socket.pause();
      drawn = drawn.then(() => shown(data)).catch(reject);
      return void drawn.then(() => socket.resume());
    }
    const control = parseControl(data.toString('utf8'));
    if (control?.type === 'exit') void drawn.then(() => resolve(control));
    if (control?.type === 'error') reject(errorOfControl(control));
  });
  socket.on('close', () => void drawn.then(() => reject(cut())));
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
      for (let at = 0; at < bytes.length; at += pieceBytes) {
        await send(bytes.subarray(at, at + pieceBytes));
      }
    },
    resize: (columns, rows) => void send(JSON.stringify({ type: 'resize', columns, rows })),
    close: () => socket.close(),
  };
}

/** What is pasted travels in pieces that both ends take. */
const pieceBytes = limits.terminalMessageBytesMax >> 4;

function cut(): MusterError {
  return new MusterError('UNAVAILABLE', 'the connection to the terminal was cut', {
    suggestion: 'open it again; only what a task is for has gone on: muster run -t',
  });
}
