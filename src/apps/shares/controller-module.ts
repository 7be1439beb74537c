/** Controller module that lists shares, and authorises and revokes the tunnels to served ones. */

import type { NodeDirectory } from '../../core/nodes/controller/directory.ts';
import {
  isRemote,
  servedShareRefusal,
  serversOf,
} from '../../core/scheduler/placement/remote-mounts.ts';
import type { DispatcherView } from '../../core/scheduler/view.ts';
import type { Reconciler } from '../../core/tasks/controller/reconciler.ts';
import { servesShares, servingOf } from '../../domain/nodes/served-shares.ts';
import type { Shares } from '../../domain/nodes/shares.ts';
import type { TaskRecord } from '../../domain/tasks/records.ts';
import { hostMountsOf } from '../../domain/tasks/storage-spec.ts';
import { MusterError } from '../../lib/errors.ts';
import type { ControllerModule } from '../../platform/controller.ts';
import type { Links } from '../../platform/link/controller/links.ts';
import type { DataOf, OutgoingMessage } from '../../platform/link/model/messages.ts';
import { serviceLimits } from '../services/limits.ts';
import { gatewayOf } from '../services/model/routes.ts';
import { shares as endpoints, type ShareView } from './api.ts';

interface SharesDeps {
  readonly nodeDirectory: Pick<NodeDirectory, 'list' | 'addressOf'>;
  readonly links: Pick<Links, 'get' | 'request'>;
  tasks(this: void): DispatcherView;
}

/** The attempts that may have tunnels to one node, by `TASK/ATTEMPT`. */
type Clients = Map<string, { readonly taskId: string; tickets: number }>;

/** Returns `TASK/ATTEMPT` if the task has a current attempt. */
function attemptOf(task: Readonly<TaskRecord> | undefined): string | undefined {
  const isPlaced = task?.state === 'assigned' || task?.state === 'running';
  return isPlaced ? `${task.id}/${task.attempt}` : undefined;
}

const listOf = (clients: Clients): OutgoingMessage => ({
  message_type: 'share_attempts',
  data: { attempts: [...clients.keys()] },
});

export function sharesModule({ nodeDirectory, links, tasks }: SharesDeps) {
  const servers = new Map<string, Clients>();

  async function authorise(request: DataOf<'share_mount_request'>, nodeId: string) {
    const [task, node] = [tasks().task(request.task_id), tasks().node(nodeId)];
    const attempt = `${request.task_id}/${request.attempt}`;
    if (!task || !node || task.nodeId !== nodeId || attemptOf(task) !== attempt)
      throw new MusterError('CONFLICT', 'the attempt is not assigned to this node');
    const mount = hostMountsOf(task.spec).find(
      ({ source, writable = false, create = false, project }) =>
        !project &&
        source === request.source &&
        writable === request.writable &&
        (create || !request.create),
    );
    if (!mount || !isRemote(node, mount))
      throw new MusterError('PERMISSION_DENIED', 'the task has no such remote mount');
    const demand = tasks().demandFor(task.spec, task.owner);
    const [server] = serversOf(node, mount);
    const refusal = servedShareRefusal(node, demand, mount);
    if (!server || refusal !== null)
      throw new MusterError('UNAVAILABLE', refusal ?? `no node serves ${mount.source}`);
    const { gateway } = gatewayOf(
      { tasks: tasks(), addressOf: (id) => nodeDirectory.addressOf(id) },
      server.id,
    );
    if (gateway === undefined)
      throw new MusterError(
        'UNAVAILABLE',
        `the gateway of ${server.name} is not running: see the log of that node`,
      );
    const clients: Clients = servers.get(server.id) ?? new Map<string, never>();
    const client = clients.get(attempt) ?? { taskId: task.id, tickets: 0 };
    servers.set(server.id, clients.set(attempt, client));
    if (++client.tickets > serviceLimits.shareTicketsMax)
      throw new MusterError('PERMISSION_DENIED', 'the attempt has requested too many tunnels');
    const exported = await links.request(server.id, 'share_export_request', {
      ...request,
      node_id: nodeId,
      account: demand.account,
    });
    // The revocation may have reached the serving node before it had created the export.
    if (attemptOf(tasks().task(task.id)) !== attempt)
      throw new MusterError('CONFLICT', 'the attempt has ended');
    return { ...exported, node_id: server.id, node: server.name, gateway };
  }

  /** Runs before placement, so a revocation is sent before the assignment of the next attempt. */
  const reconciler: Reconciler = {
    wakeAt: () => Number.POSITIVE_INFINITY,
    reconcile(_at, view) {
      for (const [serverId, clients] of servers) {
        const { size } = clients;
        for (const [attempt, { taskId }] of clients)
          if (attemptOf(view.task(taskId)) !== attempt) clients.delete(attempt);
        if (clients.size < size) links.get(serverId)?.send(listOf(clients));
        if (clients.size === 0) servers.delete(serverId);
      }
      return { start: [], stop: [], steps: [] };
    },
  };

  const module: ControllerModule = {
    addEndpoints: (handlers) =>
      handlers.add(endpoints, {
        list: () =>
          nodeDirectory
            .list()
            .flatMap(({ id, name, lending }) => viewsOf(id, name, lending?.rules ?? {})),
      }),
    linkHandlers: { share_mount_request: authorise },
    // Tunnels outlive a controller, so the list is derived from the tasks.
    onRegister(nodeId, { lending }) {
      if (!lending || !servesShares(lending.rules)) return [];
      const clients: Clients = new Map();
      for (const task of tasks().activeTasks()) {
        const attempt = attemptOf(task);
        if (
          attempt &&
          hostMountsOf(task.spec).some(({ source }) => servingOf(lending.rules, source))
        )
          clients.set(attempt, { taskId: task.id, tickets: 0 });
      }
      servers.set(nodeId, clients);
      return [listOf(clients)];
    },
  };
  return { ...module, reconciler };
}

function viewsOf(nodeId: string, node: string, shares: Shares): ShareView[] {
  const named = Object.entries(shares.named_directories ?? {});
  return (shares.directories ?? []).map((path) => {
    const serving = shares.served_directories?.[path];
    const isWritable = shares.writable_directories?.includes(path) === true;
    return {
      node_id: nodeId,
      node,
      path,
      name: named.find(([, it]) => it === path)?.[0] ?? null,
      is_writable: isWritable,
      has_single_writer: shares.single_writer_directories?.includes(path) === true,
      is_served: serving !== undefined,
      is_remote_writable: isWritable && serving?.no_locks === true,
      users: serving?.users ?? null,
    };
  });
}
