/** Controller module that predicts the effects of a node's failure on tasks and services. */

import type { VolumeBackups } from '../../apps/backups/controller/backups.ts';
import type { Services } from '../../apps/services/controller/services.ts';
import type { ServiceRecord } from '../../apps/services/model/service.ts';
import { isTiedToNode } from '../../apps/services/projects/model/coordination.ts';
import type { ReplicationView } from '../../apps/volumes/api.ts';
import type { Applications } from '../../apps/volumes/controller/applications.ts';
import type { VolumeReplications } from '../../apps/volumes/controller/replications.ts';
import { obstaclesTo } from '../../apps/volumes/controller/standby.ts';
import {
  applicationOf,
  hasLocalData,
  withoutLocalData,
} from '../../apps/volumes/model/application.ts';
import type { ControllersView } from '../../core/high-availability/api.ts';
import type { NodeDirectory } from '../../core/nodes/controller/directory.ts';
import { tieToNode } from '../../core/scheduler/after-attempt.ts';
import { pinned, pinOf } from '../../core/scheduler/placement/selector.ts';
import type { SchedulerNode } from '../../core/scheduler/scheduler-node.ts';
import type { DispatcherView } from '../../core/scheduler/view.ts';
import { publicTitle, type TaskRecord } from '../../domain/tasks/records.ts';
import { freezerFeature } from '../../execution/volumes/model/jobs.ts';
import type { ControllerModule } from '../../platform/controller.ts';
import { type FailurePlanView, failurePlans, type SurvivalView } from './api.ts';
import { predict, type Workload } from './model/plan.ts';
import { survivalOf } from './model/survival.ts';

interface Deps {
  readonly nodeDirectory: NodeDirectory;
  readonly dispatcher: DispatcherView;
  readonly services: Pick<Services, 'all'>;
  readonly replications: Pick<VolumeReplications, 'list'>;
  readonly applications: Pick<Applications, 'nodesOf'>;
  readonly backups: Pick<VolumeBackups, 'newestElsewhere'>;
  controllerStates(): ControllersView;
}

export function failurePlanModule({
  nodeDirectory,
  dispatcher,
  services,
  replications,
  applications,
  backups,
  controllerStates,
}: Deps): ControllerModule {
  function workloadOf(
    node: Readonly<SchedulerNode>,
    task: Readonly<TaskRecord>,
    replicated: readonly ReplicationView[],
  ): Workload {
    const service = services.all.find(({ id }) => id === task.group?.id);
    // Use the service's requirements. A replacement replica is a new task, which is not pinned to this
    // replica's node.
    const spec = service
      ? { ...task.spec, requirements: service.spec.requirements ?? {} }
      : task.spec;
    const replication = replicated.find((one) => one.services.includes(service?.name));
    if (
      service &&
      replication?.to &&
      replication.failover === 'auto' &&
      replication.state === 'ok'
    ) {
      const moved = { ...withoutLocalData(spec), requirements: pinned(spec, replication.to) };
      return {
        taskId: task.id,
        name: service.name,
        demand: dispatcher.demandFor(moved, task.owner),
        tie: null,
        project: replication.name,
      };
    }
    const demand = dispatcher.demandFor(spec, task.owner);
    const isColocated =
      service?.project !== undefined && !service.isEach && pinOf(task.spec) === node.id;
    return {
      taskId: task.id,
      name: service?.name ?? publicTitle(spec),
      demand: { ...demand, group: service?.id ?? null, voters: dispatcher.votersOf(task.id) },
      tie: service?.isEach
        ? 'each node has its own replica'
        : (tieToNode(node, { record: { ...task, spec }, demand }) ??
          (isColocated && isTiedToNode(spec) ? 'it uses a path or device of the node' : null)),
      project: isColocated ? service.project.name : null,
    };
  }

  function plan(nameOrId: string): FailurePlanView {
    const { id, name } = nodeDirectory.find(nameOrId);
    const node = dispatcher.node(id);
    const replicated = replications.list();
    const workloads = [...(node?.allocation.tasks.keys() ?? [])]
      .flatMap((taskId) => dispatcher.task(taskId) ?? [])
      // A task that is being cancelled gets no replacement.
      .filter(({ cancelReason }) => cancelReason === null)
      .toSorted((a, b) => b.priority - a.priority || a.createdAt - b.createdAt)
      .flatMap((task) => (node ? [workloadOf(node, task, replicated)] : []));
    const others = [...dispatcher.nodes()].filter((other) => other.id !== id && !other.removed);
    const keepsController = outlasts(controllerStates(), id);
    const predictions = predict(workloads, others).map(({ workload, ...prediction }) => ({
      task_id: workload.taskId,
      name: workload.name,
      ...(keepsController || prediction.effect === 'stops' ? prediction : withoutController),
    }));
    return { node: name, keeps_controller: keepsController, workloads: predictions };
  }

  function survival(): readonly SurvivalView[] {
    const replicated = replications.list();
    const states = controllerStates();
    const nodes = [...dispatcher.nodes()].filter(({ removed }) => !removed);
    const trusted = nodes.filter(({ online, isUntrusted }) => online && !isUntrusted);
    const missing = Math.max(1, 3 - states.controllers.length);
    const spare = trusted.filter(({ id }) => !states.controllers.some((one) => one.id === id));
    const cluster = {
      hasOtherWorker: nodes.length > 1,
      hasRedundantControllers: states.survives_failure,
      spareNodes: spare.length < missing ? [] : spare.slice(0, missing).map(({ name }) => name),
    };
    const active = services.all.filter(({ isStopped, replicas }) => !isStopped && replicas > 0);
    return [...Map.groupBy(active, ({ project, name }) => project?.name ?? name)].map(
      ([name, members]) => {
        const stateful = members.find((it) => it.dataVolume ?? hasLocalData(it.spec));
        const application =
          stateful && applicationOf({ kind: 'service', name: stateful.name }, services.all);
        const replication = replicated.find((one) => one.services.includes(stateful?.name));
        const [fromId] = application ? applications.nodesOf(application) : [];
        const [standby] = trusted
          .filter(
            (node) =>
              node.id !== fromId &&
              !node.draining &&
              (!replication || node.name === replication.to),
          )
          .flatMap((node) =>
            application && fromId
              ? { node, obstacles: obstaclesTo(application, { fromId, toId: node.id }, dispatcher) }
              : [],
          )
          .toSorted((a, b) => a.obstacles.length - b.obstacles.length);
        const ofData =
          fromId &&
          (standby
            ? standby.obstacles[0]
            : `${replication?.to ?? 'every other node'} is offline, drained or untrusted`);
        const isMovable = (service: ServiceRecord) =>
          (replication?.failover === 'auto' && replication.state === 'ok') ||
          !application?.services.includes(service);
        const byNode = Map.groupBy(
          members.filter(isMovable).flatMap(replicasOnOneNode),
          ({ nodeId }) => nodeId ?? '',
        );
        const stuck = [...byNode].flatMap(([nodeId, tasks]) => {
          const node = dispatcher.node(nodeId);
          const workloads = node ? tasks.map((task) => workloadOf(node, task, replicated)) : [];
          return predict(
            workloads,
            nodes.filter((other) => other !== node),
          ).flatMap(({ reason }) => reason ?? []);
        });
        const facts = {
          ...cluster,
          name,
          replication,
          keepsController: [...byNode.keys(), fromId ?? ''].every((id) => outlasts(states, id)),
          backup: application && backups.newestElsewhere(name, application, fromId ?? ''),
          obstacle: ofData ?? stuck[0] ?? null,
          isSourceLost: fromId !== undefined && !dispatcher.node(fromId)?.online,
          nodeWithoutFreezer: [dispatcher.node(fromId), standby?.node].find(
            (node) => node?.registration && !node.features.has(freezerFeature),
          )?.name,
          data: standby
            ? {
                node: dispatcher.node(fromId)?.name ?? 'a removed node',
                standby: standby.node.name,
              }
            : null,
        };
        return { name, ...survivalOf(facts) };
      },
    );
  }

  /** Returns nothing for a service that runs on several nodes, because it outlasts each of them. */
  function replicasOnOneNode({ id }: ServiceRecord): readonly Readonly<TaskRecord>[] {
    const placed = dispatcher
      .tasksInGroup(id)
      .flatMap(({ isPlaced, record }) => (isPlaced && record.cancelReason === null ? record : []));
    return new Set(placed.map(({ nodeId }) => nodeId)).size > 1 ? [] : placed;
  }

  return {
    addEndpoints: (endpoints) =>
      endpoints.add(failurePlans, { survival, show: ({ id }) => plan(id) }),
  };
}

const withoutController = {
  effect: 'stops',
  to: null,
  reason: 'no controller would be left to move it',
} as const;

/** Whether the cluster would have a controller after the loss of this node. */
function outlasts(
  { controllers, survives_failure: survives }: ControllersView,
  nodeId: string,
): boolean {
  return survives || !controllers.some((one) => one.id === nodeId && isNeeded(one));
}

/** Whether a cluster without redundancy depends on this controller. */
function isNeeded({ leader, voter, online }: ControllersView['controllers'][number]): boolean {
  return leader || (online && voter);
}
