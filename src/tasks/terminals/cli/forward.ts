/** Handler for `muster forward`, which forwards a local port to a service or task. */
import { once } from 'node:events';
import { createServer, type Socket } from 'node:net';
import type { Cli } from '../../../cli/cli.ts';
import type { MusterClient } from '../../../client/muster-client.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { errorText, MusterError, toMusterError } from '../../../lib/errors.ts';
import { signalExitCode } from '../../cli/notices.ts';

const host = '127.0.0.1';

/**
 * Listens on loopback and forwards connections to the replicas in round-robin order, until Ctrl-C.
 */
export async function forward(
  cli: Cli,
  [name = '', local = '0']: readonly string[],
  { port }: { readonly port?: string },
): Promise<number> {
  const localPort = /^\d{1,5}$/.test(local) ? Number(local) : Number.NaN;
  if (!(localPort <= 65_535)) {
    throw new MusterError('INVALID_ARGUMENT', `invalid port '${local.slice(0, 64)}'`, {
      suggestion: `muster forward ${name} 8080`,
    });
  }
  const client = await cli.client();
  // Fail immediately if the service or task does not exist.
  await targetsOf(client, name);
  let turn = 0;
  const forwardConnection = async (connection: Socket) => {
    connection.on('error', () => {});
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
  const server = createServer(
    { allowHalfOpen: true },
    (connection) => void forwardConnection(connection),
  );
  server.maxConnections = taskLimits.connectionsMax / 2;
  server.listen(localPort, host);
  await once(server, 'listening').catch((error: unknown) => {
    throw new MusterError('UNAVAILABLE', `cannot listen on local port ${localPort}`, {
      details: toMusterError(error).details ?? '',
      suggestion: `choose another port: muster forward ${name} 8080`,
    });
  });
  const address = server.address();
  const boundPort = typeof address === 'object' && address !== null ? address.port : localPort;
  await cli.out.write(`${host}:${boundPort}\n`);
  await cli.note(`forwarding to ${name}; press Ctrl-C to stop`);
  await once(process, 'SIGINT');
  server.close();
  return signalExitCode('SIGINT');
}

/**
 * Returns the task IDs of a service's ready replicas, or the named task's ID. Rejects with
 * NOT_FOUND.
 */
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
