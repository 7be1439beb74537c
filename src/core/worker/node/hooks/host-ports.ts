/** Allocates the host ports of an attempt, and finds them again for gateways and forwarded connections. */
import type { Duplex } from 'node:stream';
import type { Assignment } from '../../../../domain/tasks/assignment.ts';
import { portNumberOf } from '../../../../domain/tasks/port-spec.ts';
import type { AttemptKey, Terminals } from '../../../../execution/ports.ts';
import { MusterError } from '../../../../lib/errors.ts';
import type { LocalPorts } from '../../../../lib/ports/network.ts';
import type { AttemptHook, Reservation } from '../attempt-hook.ts';
import type { Worker } from '../worker.ts';

export function portsHook({ ports: allocator }: { readonly ports: LocalPorts }): AttemptHook {
  return {
    name: 'ports',
    async reserve(assignment, reservation) {
      await checkMasterPort(allocator, assignment, reservation);
      if (!assignment.spec.ports) return assignment;
      return { ...assignment, ports: await choosePorts(allocator, assignment, reservation) };
    },
  };
}

/** Rejects with UNAVAILABLE if a multi-node job's port is taken. The job then starts with another port. */
async function checkMasterPort(
  allocator: LocalPorts,
  { rendezvous }: Assignment,
  reservation: Reservation,
): Promise<void> {
  if (rendezvous?.rank !== 0) return;
  const { port } = rendezvous;
  // Also check the assignments, because rank 0 of another job may have this port but not be listening
  // yet.
  const isPromised = reservation
    .others()
    .some(({ rendezvous: other }) => other?.rank === 0 && other.port === port);
  if (!isPromised && (await allocator.isFree(port))) return;
  throw new MusterError('UNAVAILABLE', `MASTER_PORT ${port} is already in use on this node`);
}

/** A restarted replica keeps its ports if possible, because the routes of all gateways name them. */
async function choosePorts(
  allocator: LocalPorts,
  { spec: { ports = {} }, ports: previous }: Assignment,
  reservation: Reservation,
) {
  // With its own network namespace, the program keeps its port numbers, so any host port will do.
  if (reservation.network !== 'host') {
    const anyPorts = Object.fromEntries(Object.keys(ports).map((name) => [name, {}]));
    const inUse = reservation.others().flatMap((other) => Object.values(other.ports ?? {}));
    return previous ?? (await allocator.choose(anyPorts, new Set(inUse)));
  }
  if (previous === undefined) return await allocator.choose(ports);
  const same = Object.fromEntries(
    Object.entries(previous).map(([name, number]) => [name, { number }]),
  );
  return await allocator.choose(same).catch(() => allocator.choose(ports));
}

/**
 * Returns the host port to use for a route that names `port`, or undefined if the attempt is not
 * ready for requests. The two differ if the port was taken when the node restarted the attempt.
 */
export function servingPort(
  worker: Worker,
  key: AttemptKey,
  port: number,
  mayBeStarting: boolean,
): number | undefined {
  const { assignment: { ports = {} } = {}, serving } = worker.find(key) ?? {};
  const isServing = serving === 'ready' || (serving === 'starting' && mayBeStarting);
  const allocations = [...(worker.savedReplicas.find(key)?.earlierPorts ?? []), ports];
  const [name] = allocations.flatMap(Object.entries).findLast(([, used]) => used === port) ?? [];
  return isServing && name !== undefined ? ports[name] : undefined;
}

/** Connects to a port of a running attempt, by name or number. Rejects with NOT_FOUND or UNAVAILABLE. */
export async function connectToPort(
  worker: Worker,
  { ownPorts, terminals }: { readonly ownPorts: LocalPorts; readonly terminals: Terminals },
  to: { task_id: string; attempt: number; port: string },
): Promise<Duplex> {
  const key = { taskId: to.task_id, attempt: to.attempt };
  const { assignment, directory = null } = worker.find(key) ?? {};
  const { ports = {} } = assignment ?? {};
  const isDeclared = Object.hasOwn(ports, to.port);
  const port = isDeclared ? ports[to.port] : portNumberOf(to.port);
  if (port === undefined || assignment === undefined)
    throw new MusterError('NOT_FOUND', 'the attempt no longer listens on that port');
  if (!isDeclared && !worker.usesHostNetwork(assignment)) return await terminals.connect(key, port);
  if (!isDeclared && ownPorts.isMapped(port))
    throw new MusterError('UNAVAILABLE', `port ${port} is in use by another task`);
  const problem = await ownPorts.findPortConflict([port], directory ?? '');
  if (problem !== null) throw new MusterError('UNAVAILABLE', problem);
  return await ownPorts.connect(port);
}
