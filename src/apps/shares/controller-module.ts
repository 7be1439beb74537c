/** Controller module that lists shares, authorises mounts of served ones, and reports their ends. */

import type { NodeDirectory } from '../../core/nodes/controller/directory.ts';
import {
  isRemote,
  servedShareRefusal,
  serversOf,
} from '../../core/scheduler/placement/remote-mounts.ts';
import type { DispatcherView } from '../../core/scheduler/view.ts';
import type { Schedules } from '../../core/tasks/schedules/controller.ts';
import { remoteAccessOf } from '../../domain/nodes/served-shares.ts';
import type { Shares } from '../../domain/nodes/shares.ts';
import type { AttemptReasonCode } from '../../domain/tasks/outcome.ts';
import type { TaskRecord } from '../../domain/tasks/records.ts';
import { taskSpecOf } from '../../domain/tasks/share-batch.ts';
import type { TaskSpec } from '../../domain/tasks/spec.ts';
import { hostMountsOf } from '../../domain/tasks/storage-spec.ts';
import { MusterError } from '../../lib/errors.ts';
import type { ControllerModule } from '../../platform/controller.ts';
import type { Links } from '../../platform/link/controller/links.ts';
import type { DataOf } from '../../platform/link/model/messages.ts';
import { dependantsOf } from '../../platform/removals/controller.ts';
import type { Store } from '../../platform/store/ports.ts';
import type { Services } from '../services/controller/services.ts';
import type { GrantedAccess } from '../services/grants/controller.ts';
import { gatewayOf } from '../services/model/routes.ts';
import { shares as endpoints, type ShareView } from './api.ts';
import { needsShare, onlySharesOf } from './model.ts';

interface SharesDeps {
  readonly nodeDirectory: Pick<NodeDirectory, 'list' | 'addressOf'>;
  readonly links: Pick<Links, 'request'>;
  readonly store: Pick<Store, 'task' | 'attempts'>;
  readonly services: Pick<Services, 'all'>;
  readonly schedules: Pick<Schedules, 'all'>;
  tasks(this: void): DispatcherView;
  granted(this: void): Pick<GrantedAccess, 'hostPathRefusal' | 'shareUserOf'>;
}

/** A serving node needs an entry within seconds. A missing entry only interrupts other writers. */
const deletedMax = 10_000;

const isCurrent = ({ state, attempt }: Readonly<TaskRecord>, number: number) =>
  attempt === number && (state === 'assigned' || state === 'running');

export function sharesModule({
  nodeDirectory,
  links,
  store,
  services,
  schedules,
  tasks,
  granted,
}: SharesDeps) {
  /** The settled attempts of deleted tasks, oldest first. */
  const deleted = new Set<string>();

  async function authorise(request: DataOf<'share_mount_request'>, nodeId: string) {
    const task = tasks().task(request.task_id);
    const node = tasks().node(nodeId);
    if (!task || !node || task.nodeId !== nodeId || !isCurrent(task, request.attempt))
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
    // The assignment also carries this refusal, but a hostile node would ignore it.
    const denial = granted().hostPathRefusal(task, task.spec, mount, nodeId);
    if (denial) throw denial;
    const demand = tasks().demandFor(task.spec, task.owner);
    const [server] = serversOf(node, mount);
    const refusal = servedShareRefusal(node, demand, mount);
    if (!server || refusal !== null)
      throw new MusterError(
        mount.optional ? 'NOT_FOUND' : 'UNAVAILABLE',
        refusal ?? `no node serves ${mount.source}`,
      );
    const { gateway } = gatewayOf(
      { tasks: tasks(), addressOf: (id) => nodeDirectory.addressOf(id) },
      server.id,
    );
    if (gateway === undefined)
      throw new MusterError(
        'UNAVAILABLE',
        `the gateway of ${server.name} is not running: see the log of that node`,
      );
    const exported = await links.request(server.id, 'share_export_request', {
      ...request,
      node_id: nodeId,
      account: demand.account,
      user: granted().shareUserOf(task, task.spec, mount, nodeId),
    });
    // The serving node may have admitted a retry before it recorded this attempt.
    const latest = tasks().task(task.id);
    if (!latest || !isCurrent(latest, request.attempt))
      throw new MusterError('CONFLICT', 'the attempt has ended');
    return { ...exported, node_id: server.id, node: server.name, gateway };
  }

  /** Whether the attempt's node has reported a result, which it does only after flushing the writes. */
  async function isSettled(task: TaskRecord, number: number): Promise<boolean> {
    if (task.state === 'completed' && task.attempt === number) return true;
    const { outcome } = (await store.attempts(task.id)).find((it) => it.attempt === number) ?? {};
    return Boolean(outcome) && outcome?.reason_code !== ('share_lost' satisfies AttemptReasonCode);
  }

  /** Reads the store, which has the end of an attempt before any node receives its retry. */
  async function findEnded({ attempts }: DataOf<'share_attempts_request'>) {
    const ended: Record<'settled' | 'abandoned', string[]> = { settled: [], abandoned: [] };
    for (const attempt of attempts) {
      const [taskId = '', digits] = attempt.split('/');
      const active = tasks().task(taskId);
      const number = Number(digits);
      if (active && isCurrent(active, number)) continue;
      const task = await store.task(taskId);
      if (task && isCurrent(task, number)) continue;
      const isFlushed = (task && (await isSettled(task, number))) || deleted.has(attempt);
      ended[isFlushed ? 'settled' : 'abandoned'].push(attempt);
    }
    return ended;
  }

  /** An unknown attempt counts as abandoned, which would end every task that shares its mount. */
  async function beforeDelete(task: TaskRecord): Promise<void> {
    if (hostMountsOf(task.spec).length === 0 || !(await isSettled(task, task.attempt))) return;
    deleted.add(`${task.id}/${task.attempt}`);
    const [oldest = ''] = deleted;
    if (deleted.size > deletedMax) deleted.delete(oldest);
  }

  const sharesOf = (nodeId: string): Shares =>
    nodeDirectory.list().find(({ id }) => id === nodeId)?.lastShares ?? {};

  const activeByGroup = () => Map.groupBy(tasks().activeTasks(), ({ group }) => group?.id);

  const servicesMounting = (nodeId: string, path: string) =>
    usersOf(nodeId, path).map((name) => `service ${name}, which mounts ${path}`);

  /** Names the services, also stopped ones, that could not start again without a share. */
  function usersOf(
    nodeId: string,
    path: string,
    active = activeByGroup(),
    shares = sharesOf(nodeId),
  ): string[] {
    // An untrusted node learns only the names of the services that run on it.
    const isCandidate = tasks().node(nodeId)?.isUntrusted === false;
    return services.all.flatMap(({ id, name, spec }) => {
      const nodeIds = (active.get(id) ?? []).flatMap((task) => task.nodeId ?? []);
      const isOnNode = nodeIds.length === 0 ? isCandidate : nodeIds.includes(nodeId);
      const isAffected = hostMountsOf(spec).some(
        ({ source, project }) => !project && needsShare(shares, path, source, isOnNode),
      );
      return isAffected ? name : [];
    });
  }

  /** Describes the schedules and the running batches that need a share. */
  function jobsUsing(nodeId: string, path: string): readonly string[] {
    if (tasks().node(nodeId)?.isUntrusted !== false) return [];
    const needsIt = (spec: TaskSpec) =>
      [...hostMountsOf(spec), ...hostMountsOf(taskSpecOf(spec))].some(
        ({ source, project }) => !project && needsShare(sharesOf(nodeId), path, source, true),
      );
    const saved = schedules.all.filter(({ spec }) => needsIt(spec));
    const running = [...tasks().activeTasks()].filter(
      ({ spec, group }) => spec.coordinates && group === null && needsIt(spec),
    );
    return [
      ...saved.map(({ id, spec }) => `schedule ${spec.name ?? id}, which uses ${path}`),
      ...running.map(({ id, spec }) => `batch ${spec.name ?? id}, which uses ${path}`),
    ];
  }

  const workUsing = (nodeId: string, path: string) => [
    ...servicesMounting(nodeId, path),
    ...jobsUsing(nodeId, path),
  ];

  const module: ControllerModule = {
    dependants: {
      node({ id }) {
        const others = nodeDirectory.list().filter((it) => it.id !== id && it.state !== 'removed');
        const { directories = [] } = sharesOf(id);
        return [
          ...dependantsOf(
            'loses',
            'share',
            onlySharesOf(
              sharesOf(id),
              others.map((it) => it.lastShares ?? {}),
            ),
          ),
          ...dependantsOf(
            'stops',
            'work',
            directories.flatMap((path) => workUsing(id, path)),
          ),
        ];
      },
      share: ({ id, name: path }) => dependantsOf('stops', 'work', workUsing(id, path)),
    },
    addEndpoints: (handlers) =>
      handlers.add(endpoints, {
        list() {
          const active = activeByGroup();
          return nodeDirectory.list().flatMap(({ id, name, lending }) => {
            const shares = lending?.rules ?? {};
            return viewsOf(id, name, shares).map((it) => ({
              ...it,
              used_by: usersOf(id, it.path, active, shares),
            }));
          });
        },
      }),
    linkHandlers: { share_mount_request: authorise, share_attempts_request: findEnded },
  };
  return { ...module, beforeDelete };
}

function viewsOf(nodeId: string, node: string, shares: Shares): Omit<ShareView, 'used_by'>[] {
  const named = Object.entries(shares.named_directories ?? {});
  return (shares.directories ?? []).map((path) => {
    const serving = shares.served_directories?.[path];
    const access = remoteAccessOf(shares, path);
    const isWritable = shares.writable_directories?.includes(path) === true;
    return {
      node_id: nodeId,
      node,
      path,
      name: named.find(([, it]) => it === path)?.[0] ?? null,
      is_writable: isWritable,
      has_single_writer: shares.single_writer_directories?.includes(path) === true,
      is_served: access !== 'no',
      is_remote_writable: access === 'write',
      ...(serving?.obstacle && { obstacle: serving.obstacle.reason }),
      users: serving?.users ?? null,
    };
  });
}
