import { once } from 'node:events';
import { createServer, type Socket } from 'node:net';
import type { Cli } from '../../../cli/cli.ts';
import type { MusterClient } from '../../../client/muster-client.ts';
import { errorText, MusterError, toMusterError } from '../../../lib/errors.ts';
import { limits } from '../../../lib/limits.ts';
import { signalExitCode } from '../../cli/notices.ts';

const host = '127.0.0.1';

/** Listens here, and carries each connection to a replica, in turns, until Ctrl-C. */
export async function forward(
  cli: Cli,
  [name = '', local = '0']: readonly string[],
  { port }: { readonly port?: string },
): Promise<number> {
  const wanted = /^\d{1,5}$/.test(local) ? Number(local) : Number.NaN;
  if (!(wanted <= 65_535)) {
    throw new MusterError('INVALID_ARGUMENT', `'${local.slice(0, 64)}' is no port`, {
      suggestion: `muster forward ${name} 8080`,
    });
  }
  const client = await cli.client();
  // Whether there is such a thing at all is said at once.
  await targetsOf(client, name);
  let turn = 0;
  const carry = async (connection: Socket) => {
    try {
      const targets = await targetsOf(client, name);
      const target = targets[turn++ % targets.length] ?? name;
      await client.forwardConnection(target, port, connection);
    } catch (error) {
      await cli.note(`muster: ${errorText(error)}`);
    } finally {
      connection.destroy();
    }
  };
  const server = createServer({ allowHalfOpen: true }, (connection) => void carry(connection));
  server.maxConnections = limits.connectionsMax / 2;
  server.listen(wanted, host);
  await once(server, 'listening').catch((error: unknown) => {
    throw new MusterError('UNAVAILABLE', `port ${wanted} of this machine cannot be opened`, {
      details: toMusterError(error).details ?? '',
      suggestion: `choose another one: muster forward ${name} 8080`,
    });
  });
  const address = server.address();
  const opened = typeof address === 'object' && address !== null ? address.port : wanted;
  await cli.out.write(`${host}:${opened}\n`);
  await cli.note(`leads to ${name} until ctrl-c`);
  await once(process, 'SIGINT');
  server.close();
  return signalExitCode('SIGINT');
}

/** The replicas of a service that are ready; of a task, itself. Rejects with NOT_FOUND. */
async function targetsOf(client: MusterClient, name: string): Promise<readonly string[]> {
  try {
    const { tasks = [] } = await client.request('GET /services/:id', { id: name });
    const ready = tasks.filter((task) => task.is_ready).map(({ id }) => id);
    if (ready.length > 0) return ready;
    throw new MusterError('UNAVAILABLE', 'no replica is ready', {
      suggestion: `see: muster services show ${name}`,
    });
  } catch (error) {
    if (toMusterError(error).code !== 'NOT_FOUND') throw error;
    return [(await client.request('GET /tasks/:id', { id: name })).id];
  }
}
