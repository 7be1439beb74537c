/**
 * Passes the resources of a replica on to its replacement. A *vacancy* is the room that a replica has left on
 * a node while its service still needs it: during a restart, an update, a backoff, or a stop for a backup.
 *
 * While a service changes its reservation, a running replica also has a *margin*: the room that its
 * successor, or a rollback, needs beyond its own. A margin holds back only jobs.
 *
 * Invariant: no other task is placed on the resources of a vacancy. The exception is a replica that has a
 * vacancy of its own on that node, so that two services never wait for each other.
 */

import type { TaskSpec } from '../../domain/tasks/spec.ts';
import type { ActiveTask } from './active-task.ts';
import { noResources } from './placement/candidate.ts';
import type { Demand } from './placement/demand.ts';
import { fitsWithout } from './placement/fits-without.ts';
import type { SchedulerNode } from './scheduler-node.ts';

/** All vacancies of one service, as its reconciler reports them. */
export interface ServiceVacancies {
  readonly serviceId: string;
  readonly name: string;
  readonly owner: string;
  /** The specs that a replacement may have. A node keeps room for the largest one that it could run. */
  readonly specs: readonly TaskSpec[];
  /** One element for each vacancy. */
  readonly nodeIds: readonly string[];
  /** The task ids of the placed replicas that another version may replace. */
  readonly changingIds: readonly string[];
}

interface Vacancy {
  readonly serviceId: string;
  readonly name: string;
  readonly account: string;
  readonly node: SchedulerNode;
  readonly demand: Demand;
  readonly isMargin: boolean;
}

/** A waiting task, or a spec that has not been submitted. */
export interface Applicant {
  readonly demand: Demand;
  readonly serviceId?: string | undefined;
}

interface Deps {
  taskOf(this: void, id: string): ActiveTask | undefined;
  nodeOf(id: string): SchedulerNode | undefined;
  accountOf(owner: string): string;
  demandOf(spec: TaskSpec, owner: string): Demand;
  exceedsQuota(account: string, demand: Demand): boolean;
  /** Called when a vacancy ends, so that the tasks that it blocked are tried again. */
  onReleased(node: SchedulerNode): void;
}

export class Vacancies {
  readonly #deps: Deps;
  #all: readonly Vacancy[] = [];

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  /** Replaces the vacancies of a service. */
  set({ serviceId, name, owner, specs, nodeIds, changingIds }: ServiceVacancies): void {
    const { taskOf } = this.#deps;
    this.#release(this.#all.filter((one) => one.serviceId === serviceId));
    const vacancyOn = (nodeId: string, holder?: ActiveTask): Vacancy[] => {
      const node = this.#deps.nodeOf(nodeId);
      if (node === undefined) return [];
      const demands = specs
        .map((spec) => this.#deps.demandOf(spec, owner))
        .map((demand) => (holder ? excessOf(demand, holder.demand) : demand))
        .filter((demand) => this.#fitsBesideServices(node, demand));
      if (demands.length === 0) return [];
      const demand = demands.reduce(largerOf);
      if (holder && isEmpty(demand)) return [];
      const account = this.#deps.accountOf(owner);
      return [{ serviceId, name, account, node, demand, isMargin: holder !== undefined }];
    };
    this.#all = [
      ...this.#all,
      ...nodeIds.flatMap((id) => vacancyOn(id)),
      ...changingIds
        .map(taskOf)
        .flatMap((one) => (one?.record.nodeId ? vacancyOn(one.record.nodeId, one) : [])),
    ];
  }

  /** Room for a replica that cannot start even after all jobs have ended would only keep the node idle. */
  #fitsBesideServices(node: SchedulerNode, demand: Demand): boolean {
    const jobs = jobsOn(node, this.#deps.taskOf);
    // The last measurement of free memory may still include the predecessor.
    const { capacity, reserved, attemptCount, gpus } = node;
    const unmeasured = { capacity, reserved, attemptCount, gpus, memoryFreeBytes: Infinity };
    return !node.hasRegistered || fitsWithout(unmeasured, jobs, [{ ...demand, gpus: null }]);
  }

  /** Records that a task has been placed on a node. */
  fill(task: Applicant, node: SchedulerNode): void {
    const own = this.#ownOf(task, node);
    if (own === undefined) return;
    this.#release([own]);
    const demand = excessOf(own.demand, task.demand);
    if (!isEmpty(demand)) this.#all = [...this.#all, { ...own, demand, isMargin: true }];
  }

  #release(ended: readonly Vacancy[]): void {
    this.#all = this.#all.filter((one) => !ended.includes(one));
    for (const { node } of ended) this.#deps.onReleased(node);
  }

  #ownOf({ serviceId }: Applicant, node: SchedulerNode): Vacancy | undefined {
    return this.#all.find(
      (one) => one.node === node && one.serviceId === serviceId && !one.isMargin,
    );
  }

  /** Whether the task is the replacement of a replica that has left the node. */
  awaits(task: Applicant, node: SchedulerNode): boolean {
    return this.#ownOf(task, node) !== undefined;
  }

  hasAnyFor({ serviceId }: Applicant): boolean {
    return this.#all.some((one) => one.serviceId === serviceId && !one.isMargin);
  }

  /** The vacancies on the node for which the task must leave room. */
  aheadOf(task: Applicant, node: SchedulerNode): readonly Vacancy[] {
    if (this.awaits(task, node)) return [];
    return this.#all.filter(
      (one) =>
        one.node === node &&
        !(one.isMargin && task.demand.isService) &&
        !this.#deps.exceedsQuota(one.account, one.demand),
    );
  }

  /** The demands that will count towards the account's quota again. */
  demandsOf(account: string): readonly Demand[] {
    return this.#all.flatMap((one) => (one.account === account ? one.demand : []));
  }

  /** Returns the name of a service that needs a resource which the task would take, or null. */
  blockerOf(task: Applicant, node: SchedulerNode): string | null {
    if (this.#all.length === 0) return null;
    const ahead = this.aheadOf(task, node);
    // Each resource is checked alone, so that a replica that waits for a GPU keeps no task from idle CPUs.
    for (const partOf of resourceParts) {
      const own = partOf(task.demand);
      const rival = ahead.find(({ demand }) => partOf(demand));
      const kept = ahead.flatMap(({ demand }) => partOf(demand) ?? []);
      if (own && rival && !fitsWithout(node, [], [...kept, own])) return rival.name;
    }
    return null;
  }
}

/** The tasks other than replicas that hold resources of the node. */
export function jobsOn(
  { allocation }: Pick<SchedulerNode, 'allocation'>,
  taskOf: (id: string) => Readonly<ActiveTask> | undefined,
): Readonly<ActiveTask>[] {
  return [...allocation.tasks.keys()]
    .flatMap((id) => taskOf(id) ?? [])
    .filter(({ id, demand }) => !demand.isService && !allocation.waiting.has(id));
}

/** What `demand` needs in addition to the resources of `held`. */
export function excessOf(demand: Demand, held: Demand): Demand {
  const more = (name: keyof Demand['resources']) =>
    Math.max(0, demand.resources[name] - held.resources[name]);
  const count = (demand.gpus?.count ?? 0) - (held.gpus?.count ?? 0);
  return {
    ...demand,
    resources: { milliCpus: more('milliCpus'), memoryBytes: more('memoryBytes') },
    gpus: demand.gpus && count > 0 ? { ...demand.gpus, count } : null,
  };
}

function largerOf(a: Demand, b: Demand): Demand {
  const most = (name: keyof Demand['resources']) => Math.max(a.resources[name], b.resources[name]);
  return {
    ...a,
    resources: { milliCpus: most('milliCpus'), memoryBytes: most('memoryBytes') },
    gpus: excessOf(b, a).gpus ? b.gpus : a.gpus,
  };
}

export const isEmpty = (demand: Demand): boolean => !resourceParts.some((partOf) => partOf(demand));

/** Each function reduces a demand to one kind of resource, or returns null if it needs none of that. */
const resourceParts = [
  ({ resources: { milliCpus } }: Demand) =>
    milliCpus > 0 ? { resources: { ...noResources, milliCpus }, gpus: null } : null,
  ({ resources: { memoryBytes } }: Demand) =>
    memoryBytes > 0 ? { resources: { ...noResources, memoryBytes }, gpus: null } : null,
  ({ gpus }: Demand) => gpus && { resources: noResources, gpus },
];
