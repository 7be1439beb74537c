/** The request loop of the store's thread. */
import { parentPort } from 'node:worker_threads';
import { MusterError, toErrorData } from '../../../lib/errors.ts';
import { createSystemClock } from '../../../lib/system/clock.ts';
import { returnIdleMemory } from '../../../lib/system/current-process.ts';
import { fromSqliteError } from './database.ts';
import type { ThreadReply, ThreadRequest } from './thread-client.ts';

/**
 * Serves requests in a thread started by `ThreadClient`. The thread owns the database and handles
 * requests in order, so that fsyncs, checkpoints, long queries and backups never block the main
 * event loop.
 */
export function serveThread(path: string, open: () => object): void {
  let engine: object | undefined;

  /** Never rejects. */
  const respond = async ({ id, method, args }: ThreadRequest): Promise<ThreadReply> => {
    try {
      if (method === 'open') {
        engine = open();
        returnIdleMemory(createSystemClock());
        return { id, result: undefined };
      }
      if (engine === undefined) throw new MusterError('UNAVAILABLE', 'the store is not open');
      const run: unknown = Reflect.get(engine, method);
      if (typeof run !== 'function')
        throw new MusterError('INTERNAL', `unknown store method ${method}`);
      // The signature of `ThreadClient.call` guarantees the argument types.
      return { id, result: await Reflect.apply(run, engine, args) };
    } catch (error) {
      return { id, error: toErrorData(fromSqliteError(error, path)) };
    }
  };
  parentPort?.on('message', (request: ThreadRequest) => {
    void respond(request).then((reply) => parentPort?.postMessage(reply));
  });
}
