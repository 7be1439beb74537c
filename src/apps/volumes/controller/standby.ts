/** Checks that a node could take over an application. */

import { fitsWithout } from '../../../core/scheduler/placement/fits-without.ts';
import { rules } from '../../../core/scheduler/placement/rules.ts';
import { jobsOn } from '../../../core/scheduler/vacancies.ts';
import type { DispatcherView } from '../../../core/scheduler/view.ts';
import { overlaps } from '../../../domain/nodes/shares.ts';
import { hostMountsOf } from '../../../domain/tasks/storage-spec.ts';
import { replicaSpec, type ServiceRecord } from '../../services/model/service.ts';
import { type Application, tieOf, withoutLocalData } from '../model/application.ts';

/** Why the application could not run on the node `toId`, even with a copy of its data. */
export function obstaclesTo(
  { services, paths }: Application,
  { fromId, toId }: { readonly fromId: string; readonly toId: string },
  tasks: DispatcherView,
): readonly string[] {
  const node = tasks.node(toId);
  if (node === undefined) return ['the node of the copy has been removed'];
  const demandOf = (service: ServiceRecord) =>
    tasks.demandFor(withoutLocalData(replicaSpec(service)), service.owner);
  const unfit = services.flatMap((service) => {
    const demand = demandOf(service);
    const rule = rules.find((one) => one.isPermanent && !one.passes(node, demand));
    const selector = service.spec.requirements?.node;
    const hint = selector === undefined ? '' : ` (it was deployed with --on ${selector})`;
    return (
      tieOf(service) ??
      (rule
        ? `${service.name} cannot run on ${node.name}: ${rule.describe(node, demand)}${hint}`
        : [])
    );
  });
  const isTooLarge = (['milliCpus', 'memoryBytes'] as const).some(
    (kind) =>
      services.reduce(
        (sum, it) => sum + demandOf(it).resources[kind] * Math.min(1, it.replicas),
        0,
      ) > node.capacity[kind],
  );
  const others = [...(tasks.node(fromId)?.allocation.tasks.keys() ?? [])].flatMap((id) => {
    const { spec, group } = tasks.task(id) ?? {};
    if (spec?.lifetime !== 'service' || services.some((one) => one.id === group?.id)) return [];
    const shared = hostMountsOf(spec).find(({ source, writable }) =>
      paths.some((path) => (writable || path.writable) && overlaps(source, path.source)),
    );
    return shared ? `${spec.name} also uses ${shared.source}, and would stay behind` : [];
  });
  const size =
    isTooLarge && unfit.length === 0
      ? [`the services reserve more CPUs or memory than ${node.name} has`]
      : [];
  return [...unfit, ...size, ...others];
}

/** Whether the running replicas fit on a node now, after its jobs have ended, or not beside its services. */
export function roomOn(
  nodeId: string,
  { services }: Pick<Application, 'services'>,
  tasks: DispatcherView,
): 'now' | 'later' | 'never' {
  const demands = services
    .flatMap(({ id }) => tasks.tasksInGroup(id))
    .flatMap(({ isPlaced, record, demand }) =>
      isPlaced && record.nodeId !== nodeId ? demand : [],
    );
  if (demands.length === 0) return 'now';
  const node = tasks.node(nodeId);
  if (!node?.online) return 'never';
  const jobs = jobsOn(node, (id) => tasks.activeTask(id));
  const preemptible = jobs.filter(({ record }) => record.spec.preemptible);
  if (fitsWithout(node, preemptible, demands)) return 'now';
  return fitsWithout(node, jobs, demands) ? 'later' : 'never';
}
