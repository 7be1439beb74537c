/** Builds the part of the routing table that describes project networks. */

import type { DispatcherView } from '../../../core/scheduler/view.ts';
import { driverLimits } from '../../../domain/runtimes/limits.ts';
import type { ProjectRoute, RoutedMember } from '../../../domain/runtimes/project-network.ts';
import { replicaAddress, serviceKey } from '../../../execution/network/projects/model/topology.ts';
import { MusterError } from '../../../lib/errors.ts';
import { serviceLimits } from '../limits.ts';
import type { ServiceRecord } from './service.ts';

/** The approximate size of one replica in the routing table. */
const replicaBytes = 200;
/** Project routes may take half of the table. */
const membersMax = serviceLimits.routedReplicasMax / 4;
const namesBytesMax = membersMax * replicaBytes;

/**
 * Lists every placed replica, because one that is starting or stopping still opens connections. The names
 * of a service with `share` belong to the service whose namespace it joins.
 */
export function projectRoutesOf(
  services: readonly ServiceRecord[],
  tasks: Pick<DispatcherView, 'tasksInGroup' | 'node'>,
  gatewayOf: (nodeId: string) => Pick<RoutedMember, 'gateway'>,
): ProjectRoute[] {
  const oldestFirst = services.toSorted((a, b) => a.createdAt - b.createdAt);
  const inProjects = oldestFirst.flatMap(({ id, name, spec: { project_network: network } }) =>
    network && !network.engine ? [{ id, name, ...network }] : [],
  );
  const sharers = inProjects.filter(({ share }) => share !== undefined);
  // Give each service an equal share of the member limit, so that one large service cannot displace the
  // others.
  const fairShare = Math.min(driverLimits.projectReplicasMax, membersMax / inProjects.length);
  return inProjects.flatMap(({ id, name, project, names, networks, share, addresses }) => {
    if (share !== undefined) return [];
    const members = tasks.tasksInGroup(id).flatMap((task) => {
      const { nodeId, attempt, spec, cancelReason } = task.record;
      if (!task.isPlaced || nodeId === null || spec.project_network?.project !== project) return [];
      if (tasks.node(nodeId)?.isUntrusted !== false) return [];
      const isReady = task.isServing && cancelReason === null && !task.isUnreachable;
      const place = { node_id: nodeId, ...gatewayOf(nodeId) };
      const [address] = spec.project_network.addresses ?? [];
      return {
        task_id: task.record.id,
        attempt,
        ...place,
        is_ready: isReady,
        ...(address && { address }),
      };
    });
    const aliases = sharers.filter((one) => one.project === project && one.share === names[0]);
    const allNames = [names, ...aliases.map((one) => one.names)].flat();
    return {
      name,
      project,
      names: allNames.slice(0, driverLimits.networkNamesPerTaskMax),
      networks,
      ...(addresses && { addresses }),
      members: members.slice(0, fairShare),
    };
  });
}

/**
 * Returns a function that reserves the address of a new replica with this task id. That function returns
 * false if another replica of the project has the address.
 */
export function addressReservations(
  services: readonly {
    readonly id: string;
    readonly spec: Pick<ServiceRecord['spec'], 'project_network'>;
  }[],
  tasks: { tasksInGroup(id: string): readonly { readonly record: { readonly id: string } }[] },
): (project: string, taskId: string) => boolean {
  const byProject = new Map<string, Set<string>>();
  const inUse = (project: string) =>
    services
      .filter(({ spec }) => spec.project_network?.project === project)
      .flatMap(({ id }) => tasks.tasksInGroup(id).map(({ record }) => replicaAddress(record.id)));
  return (project, taskId) => {
    const taken = byProject.get(project) ?? new Set(inUse(project));
    const isFree = !taken.has(replicaAddress(taskId));
    byProject.set(project, taken.add(replicaAddress(taskId)));
    return isFree;
  };
}

/** The number of replicas that would take as much of the routing table as these entries. */
export function replicaEquivalents(entries: readonly object[]): number {
  const count = Math.floor(JSON.stringify(entries).length / replicaBytes);
  return Math.min(count, serviceLimits.routedReplicasMax);
}

/** Throws if another service of the project has the same address, or if the routing table is full. */
export function checkProjectAddress(
  { spec: { project_network: network }, replicas, isEach }: ServiceRecord,
  others: readonly ServiceRecord[],
): void {
  if (network === undefined) return;
  const networks = others.flatMap(({ name, spec }) =>
    spec.project_network ? [{ name, ...spec.project_network }] : [],
  );
  for (const address of network.addresses ?? []) {
    const user = networks.find(
      (one) => one.project === network.project && one.addresses?.includes(address),
    );
    if (user === undefined && replicas <= 1 && !isEach) continue;
    throw new MusterError('CONFLICT', `only one replica can have the fixed address ${address}`, {
      details: user ? `the service ${user.name} has it` : 'the service has several replicas',
      suggestion: 'remove or change the address',
    });
  }
  const conflict = networks.find((other) => serviceKey(other) === serviceKey(network));
  if (conflict !== undefined) {
    const name = network.names[0];
    throw new MusterError(
      'CONFLICT',
      `the address of ${name} is in use in the project ${network.project}`,
      {
        details: `the address is derived from the first host name, and the service ${conflict.name} has the same one`,
        suggestion: `give the service another name, and keep ${name} as an alias`,
      },
    );
  }
  if (JSON.stringify([network, ...networks]).length <= namesBytesMax) return;
  throw new MusterError('RESOURCE_EXHAUSTED', 'the project networks have too many host names', {
    details: `the limit for the cluster is ${namesBytesMax} bytes`,
    suggestion: 'remove unused projects or aliases',
  });
}
