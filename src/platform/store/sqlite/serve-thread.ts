import { parentPort } from 'node:worker_threads';
import { MusterError, toErrorData } from '../../../lib/errors.ts';
import { createSystemClock } from '../../../lib/system/clock.ts';
import { returnIdleMemory } from '../../../lib/system/current-process.ts';
import { fromSqliteError } from './database.ts';
import type { ThreadReply, ThreadRequest } from './thread-client.ts';

/**
 * In a thread that `ThreadClient` has started: it owns the database and answers one request after the other,
 * so that no sync, checkpoint, long list or backup ever holds up the event loop of its process.
 */
export function serveThread(path: string, open: () => object): void {
  let engine: object | undefined;

  /** Never rejects. */
  const answer = async ({ id, method, args }: ThreadRequest): Promise<ThreadReply> => {
    try {
      if (method === 'open') {
        engine = open();
        returnIdleMemory(createSystemClock());
        return { id, result: undefined };
      }
      if (engine === undefined) throw new MusterError('UNAVAILABLE', 'the store is not open');
      const run: unknown = Reflect.get(engine, method);
      if (typeof run !== 'function') throw new MusterError('INTERNAL', `there is no ${method}`);
      // The arguments fit: `ThreadClient.call` has checked them.
      return { id, result: await Reflect.apply(run, engine, args) };
    } catch (error) {
      return { id, error: toErrorData(fromSqliteError(error, path)) };
    }
  };
  parentPort?.on('message', (request: ThreadRequest) => {
    void answer(request).then((reply) => parentPort?.postMessage(reply));
  });
}
