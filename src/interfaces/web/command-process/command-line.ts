/** Runs each remote command in a process of its own, so that it cannot exhaust the daemon's memory. */
import { type Duplex, PassThrough } from 'node:stream';
import { toMusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { CommandLine } from '../../../lib/ports/process.ts';
import { dispatchTo } from '../../../lib/rpc/operations.ts';
import { startLimited } from '../../../lib/system/confined-process.ts';
import { webLimits } from '../limits.ts';
import { type commandProtocol, daemonProtocol } from './protocol.ts';

/** An interrupted command that has not exited after this time is killed. It has ten seconds to clean up. */
const killAfterMs = 15_000;

export function commandProcesses(
  clock: Clock,
  memoryBytesMax: number = webLimits.commandMemoryBytesMax,
): CommandLine {
  return {
    async run({ argv, columns, connect, interrupted, stopping, print }) {
      const connections = new Set<Duplex>();
      const dispatch = dispatchTo(daemonProtocol, {
        connect({ body: requests }) {
          const connection = connect();
          connections.add(connection.once('close', () => connections.delete(connection)));
          const responses = connection.pipe(new PassThrough());
          responses.once('close', () => connection.destroy());
          requests.on('error', () => connection.destroy()).pipe(connection);
          return { body: responses };
        },
        print: ({ stream, text }) => print(stream, text),
      });
      const settings = { name: 'the command', memoryBytesMax, clock, dispatch };
      await using child = startLimited<typeof commandProtocol>('__command', settings);
      using cleanup = new DisposableStack();
      cleanup.defer(() => {
        for (const connection of connections) connection.destroy();
      });
      const forward = (signal: AbortSignal, call: 'interrupt' | 'stop') => {
        const send = () => {
          // The call fails if the process has already exited.
          child.call(call, {}).catch(() => undefined);
          cleanup.defer(clock.after(killAfterMs, () => child.kill()));
        };
        if (signal.aborted) return send();
        signal.addEventListener('abort', send, { once: true });
        cleanup.defer(() => signal.removeEventListener('abort', send));
      };
      const running = child.call('run', { argv, columns });
      forward(interrupted, 'interrupt');
      forward(stopping, 'stop');
      try {
        return await running;
      } catch (error) {
        const { message } = toMusterError(error);
        await print('stderr', `error: ${message}; run it with the muster CLI instead\n`);
        return 1;
      }
    },
  };
}
