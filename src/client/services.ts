/** The operations that stop or remove services and then wait for their replicas to exit. */

import type { ProjectView } from '../apps/compose/api.ts';
import type { ServiceView } from '../apps/services/api.ts';
import { isTerminal } from '../domain/tasks/states.ts';
import type { LossAcceptance } from '../platform/removals/model.ts';
import type { MusterClient } from './muster-client.ts';

type Client = Pick<MusterClient, 'request'>;
type Replica = Pick<NonNullable<ServiceView['tasks']>[number], 'state' | 'node'>;

const pollMs = 300;

/**
 * Polls `read` until the replicas of its result have exited, and returns the last result. Replicas on nodes
 * that are not online cannot report their exit, so they are ignored.
 */
async function untilReplicasExit<View>(
  client: Client,
  read: () => Promise<View>,
  replicasOf: (view: View) => readonly Replica[],
): Promise<View> {
  const mayExit = async (node: string | null) => {
    if (node === null) return true;
    const view = await client.request('GET /nodes/:id', { id: node }).catch(() => null);
    return view?.state === 'online';
  };
  for (;;) {
    const view = await read();
    const active = replicasOf(view).filter(({ state }) => !isTerminal(state));
    const nodes = [...new Set(active.map(({ node }) => node))];
    if (!(await Promise.all(nodes.map(mayExit))).includes(true)) return view;
    await new Promise((resolve) => setTimeout(resolve, pollMs));
  }
}

/** The replicas of a service, unless another client has started the service again. */
function stoppingReplicas({ state, tasks = [] }: ServiceView): readonly Replica[] {
  return state === 'stopped' ? tasks : [];
}

/** Waits for the replicas of a stopped service to exit, and returns the service. */
export function untilStopped(client: Client, id: string): Promise<ServiceView> {
  const read = () => client.request('GET /services/:id', { id });
  return untilReplicasExit(client, read, stoppingReplicas);
}

/** Removes a service, and waits for its replicas to exit, which releases their volumes and ports. */
export async function deleteService(
  client: Client,
  id: string,
  acceptance: LossAcceptance = {},
): Promise<ServiceView> {
  const { tasks = [] } = await client.request('GET /services/:id', { id });
  const removed = await client.request('DELETE /services/:id', { id, ...acceptance });
  const active = tasks.filter(({ state }) => !isTerminal(state));
  const read = () =>
    Promise.all(active.map((replica) => client.request('GET /tasks/:id', { id: replica.id })));
  await untilReplicasExit(client, read, (replicas) => replicas);
  return { ...removed, ready: 0, reason: null };
}

/** Stops a project, and waits for its replicas to end unless their nodes are offline. */
export async function stopProjectAndWait(client: Client, id: string): Promise<ProjectView> {
  await client.request('POST /projects/:id/stop', { id });
  return await untilReplicasExit(
    client,
    () => client.request('GET /projects/:id', { id }),
    ({ services }) => services.flatMap(({ service }) => stoppingReplicas(service)),
  );
}
