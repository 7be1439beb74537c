/** Controller module that predicts the effects of a node's failure on tasks and services. */

import type { ControllersView } from '../../controllers/api.ts';
import { publicTitle, type TaskRecord } from '../../domain/tasks/records.ts';
import type { NodeDirectory } from '../../nodes/controller/directory.ts';
import type { ControllerModule } from '../../platform/controller/module.ts';
import { tieToNode } from '../../scheduler/after-attempt.ts';
import { pinOf } from '../../scheduler/placement/selector.ts';
import type { SchedulerNode } from '../../scheduler/scheduler-node.ts';
import type { DispatcherView } from '../../scheduler/view.ts';
import type { Services } from '../controller/services.ts';
import { type FailurePlanView, failurePlans } from './api.ts';
import { predict, type Workload } from './model/plan.ts';

interface Deps {
  readonly nodeDirectory: NodeDirectory;
  readonly dispatcher: DispatcherView;
  readonly services: Pick<Services, 'all'>;
  controllerStates(): ControllersView;
}

export function failurePlanModule({
  nodeDirectory,
  dispatcher,
  services,
  controllerStates,
}: Deps): ControllerModule {
  function workloadOf(node: Readonly<SchedulerNode>, task: Readonly<TaskRecord>): Workload {
    const service = services.all.find(({ id }) => id === task.group?.id);
    // Use the service's requirements. A replacement replica is a new task, which is not pinned to this
    // replica's node.
    const spec = service
      ? { ...task.spec, requirements: service.spec.requirements ?? {} }
      : task.spec;
    const demand = dispatcher.demandFor(spec, task.owner);
    const isColocated =
      service?.project !== undefined && !service.isEach && pinOf(task.spec) === node.id;
    return {
      taskId: task.id,
      name: service?.name ?? publicTitle(spec),
      demand: { ...demand, group: service?.id ?? null, voters: dispatcher.votersOf(task.id) },
      tie: service?.isEach
        ? 'each node has its own replica'
        : tieToNode(node, { record: { ...task, spec }, demand }),
      project: isColocated ? service.project.name : null,
    };
  }

  function plan(nameOrId: string): FailurePlanView {
    const { id, name } = nodeDirectory.find(nameOrId);
    const node = dispatcher.node(id);
    const workloads = [...(node?.tasks.keys() ?? [])]
      .flatMap((taskId) => dispatcher.task(taskId) ?? [])
      // A task that is being cancelled gets no replacement.
      .filter(({ cancelReason }) => cancelReason === null)
      .toSorted((a, b) => b.priority - a.priority || a.createdAt - b.createdAt)
      .flatMap((task) => (node ? [workloadOf(node, task)] : []));
    const others = [...dispatcher.nodes()].filter((other) => other.id !== id && !other.removed);
    const { controllers, survives_failure: survives } = controllerStates();
    const keepsController = survives || !controllers.some((one) => one.id === id && isNeeded(one));
    const predictions = predict(workloads, others).map(({ workload, ...prediction }) => ({
      task_id: workload.taskId,
      name: workload.name,
      ...(keepsController || prediction.effect === 'stops' ? prediction : withoutController),
    }));
    return { node: name, keeps_controller: keepsController, workloads: predictions };
  }

  return {
    addEndpoints: (endpoints) => endpoints.add(failurePlans, { show: ({ id }) => plan(id) }),
  };
}

const withoutController = {
  effect: 'stops',
  to: null,
  reason: 'no controller would be left to move it',
} as const;

/** Whether a cluster without redundancy depends on this controller. */
function isNeeded({ leader, voter, online }: ControllersView['controllers'][number]): boolean {
  return leader || (online && voter);
}
