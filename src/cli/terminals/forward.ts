/** Handler for `muster forward`, which forwards a local port to a service or task. */

import { once } from 'node:events';
import { createServer, type Socket } from 'node:net';
import { Duplex } from 'node:stream';
import type { MusterClient } from '../../client/muster-client.ts';
import { connectableTasks, findWorkload } from '../../client/workloads.ts';
import type { TaskView } from '../../core/tasks/api/tasks.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import { declaredTcpPort, firstTcpPortName, portNumberOf } from '../../domain/tasks/port-spec.ts';
import { isTerminal } from '../../domain/tasks/states.ts';
import { shellWords } from '../../lib/command-text.ts';
import { errorText, MusterError, toMusterError } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
import type { Cli } from '../cli.ts';
import { qualifiedName } from '../compose/current-project.ts';
import { signalExitCode } from '../tasks/notices.ts';

const host = '127.0.0.1';

interface PortMapping {
  /** 0 selects a free port. */
  readonly local: number;
  /** A name or a number. Undefined if the command line gives none. */
  readonly remote: string | undefined;
}

/** Parses `PORT`, `LOCAL:REMOTE` or `:REMOTE`. With `--port`, the argument is the local port. */
function parseMapping(text: string, flag: string | undefined): PortMapping {
  const [first = '', remote = flag, ...rest] = text.split(':');
  const local = first === '' || first === '0' ? 0 : portNumberOf(first);
  if (local !== undefined && rest.length === 0 && (flag ?? remote) === remote)
    return { local, remote };
  throw new MusterError('INVALID_ARGUMENT', `invalid port '${text.slice(0, 64)}'`, {
    suggestion: 'write PORT, LOCAL:REMOTE or :REMOTE, as in 8080:80',
  });
}

/** Listens on loopback and forwards connections to the replicas in round-robin order, until Ctrl-C. */
export async function forward(
  cli: Cli,
  [name = '', ports = '']: readonly string[],
  options: { readonly port?: string },
): Promise<number> {
  const mapping = parseMapping(ports, options.port);
  const client = await cli.client();
  const workload = await findWorkload(client, await qualifiedName(cli, name), 'active');
  const [id] = await connectableTasks(client, workload);
  const port = await remotePort(cli, await client.request('GET /tasks/:id', { id }), mapping);
  let turn = 0;
  const forwardConnection = async (connection: Socket) => {
    connection.on('error', () => {});
    try {
      const targets = await connectableTasks(client, workload);
      await client.forwardConnection(targets[turn++ % targets.length] ?? id, port, connection);
    } catch (error) {
      await cli.note(`muster: ${printable(errorText(error))}`);
    } finally {
      connection.destroy();
    }
  };
  const server = createServer(
    { allowHalfOpen: true },
    (connection) => void forwardConnection(connection),
  );
  server.maxConnections = taskLimits.connectionsMax / 2;
  server.listen(mapping.local, host);
  await once(server, 'listening').catch((error: unknown) => {
    throw new MusterError('UNAVAILABLE', `cannot listen on local port ${mapping.local}`, {
      details: toMusterError(error).details ?? '',
      suggestion: `use any free port: muster forward ${shellWords([name])} :${port}`,
    });
  });
  const address = server.address();
  const boundPort = typeof address === 'object' && address !== null ? address.port : mapping.local;
  await cli.out.write(`${host}:${boundPort}\n`);
  await cli.note(`forwarding to port ${port} of ${name}; press Ctrl-C to stop`);
  await once(process, 'SIGINT');
  server.close();
  return signalExitCode('SIGINT');
}

/** Selects the task's port, and reports at once what would make every connection fail. */
async function remotePort(
  cli: Cli,
  task: TaskView,
  { local, remote }: PortMapping,
): Promise<string> {
  const { id, state, spec = {} } = task;
  if (isTerminal(state)) throw new MusterError('CONFLICT', `cannot connect: the task is ${state}`);
  if (task.is_summary)
    throw new MusterError('PERMISSION_DENIED', `the task belongs to ${task.owner}`);
  const first = firstTcpPortName(spec);
  const port = remote ?? (local === 0 ? first : String(local)) ?? '';
  if (declaredTcpPort(spec, port) !== undefined) return port;
  if (portNumberOf(port) === undefined) {
    throw new MusterError('INVALID_ARGUMENT', `the task declares no port ${port}`.trim(), {
      suggestion: `give a port number: muster forward ${id} 8080`,
    });
  }
  // Probe only if the number could also be the local end of a declared port. A debugger may accept just
  // one connection.
  if (remote !== undefined || first === undefined) return port;
  const problem = await probe(await cli.client(), id, port);
  if (problem === null) return port;
  await cli.err.write(
    `muster: ${printable(problem)}, so the declared port is used; to wait for it, write ${port}:${port}\n`,
  );
  return first;
}

/** Opens and closes one connection. Resolves with null, or with the reason why that failed. */
function probe(client: MusterClient, id: string, port: string): Promise<string | null> {
  const connection = new Duplex({ read() {}, write: (_bytes, _encoding, done) => done() });
  return client
    .forwardConnection(id, port, connection, { onConnect: () => connection.destroy() })
    .then(
      () => null,
      (error: unknown) => toMusterError(error).details ?? errorText(error),
    );
}
