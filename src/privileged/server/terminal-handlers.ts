/** The privileged process's handlers for the `terminal.*` operations. */
import { PassThrough } from 'node:stream';
import type { Pty } from '../../execution/pty/ports.ts';
import { MusterError } from '../../lib/errors.ts';
import type { HandlerGroup, SessionContext } from './session-context.ts';

/** A terminal is closed when the daemon closes it or disconnects. */
export function terminalHandlers({ workloads, daemon }: SessionContext): HandlerGroup<'terminal'> {
  const open = new Map<number, Pty>();
  let lastId = 0;
  const close = async (id: number) => {
    await open.get(id)?.close();
    open.delete(id);
  };
  void daemon.closed.then(() => Promise.allSettled([...open.keys()].map(close)));
  return {
    'terminal.isMainCommand': (request) => workloads.terminals.isMainCommand(request),
    async 'terminal.open'({ body: keyboard, size, ...request }) {
      const pty = await workloads.terminals.open(request, size);
      const id = ++lastId;
      open.set(id, pty);
      if (daemon.isClosed) await close(id);
      keyboard.on('error', () => {}).pipe(pty.input, { end: request.hasPipes === true });
      // Send the output through a separate stream. The RPC channel destroys a body that the daemon
      // abandons, but `close` must still be able to drain the terminal's output.
      const screen = pty.output.pipe(new PassThrough());
      screen.once('close', () => pty.output.resume());
      return { id, name: pty.name, body: screen };
    },
    async 'terminal.connect'({ key, port, body: input }) {
      const socket = await workloads.terminals.connect(key, port);
      const output = new PassThrough();
      input.on('error', () => socket.destroy()).pipe(socket);
      socket.on('error', (error) => output.destroy(error)).pipe(output);
      output.on('error', () => {}).once('close', () => output.readableEnded || socket.destroy());
      socket.once('close', () => input.destroy());
      return { body: output };
    },
    'terminal.resize': ({ id, size }) => open.get(id)?.resize(size),
    'terminal.wait'({ id }) {
      const pty = open.get(id);
      if (pty === undefined) throw new MusterError('NOT_FOUND', 'the terminal is closed');
      return pty.ended;
    },
    'terminal.close': ({ id }) => close(id),
  };
}
