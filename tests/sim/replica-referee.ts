/** Checks in the simulation that jobs never keep a service down. */

import type { ServiceRecord } from '../../src/apps/services/model/service.ts';
import type { Batch } from '../../src/core/scheduler/outbox.ts';
import { demandOf } from '../../src/core/scheduler/placement/demand.ts';
import { rules } from '../../src/core/scheduler/placement/rules.ts';
import type { DispatcherView } from '../../src/core/scheduler/view.ts';
import type { World } from './world.ts';

/** Observes the placements of one dispatcher, without reading its reservation or its vacancies. */
export class ReplicaReferee {
  readonly #world: World;
  readonly #view: DispatcherView;
  readonly #services: () => readonly ServiceRecord[];
  /** By the id of a service with one replica, the node on which that replica last ran. */
  readonly #homes = new Map<string, string>();

  constructor(world: World, view: DispatcherView, services: () => readonly ServiceRecord[]) {
    this.#world = world;
    this.#view = view;
    this.#services = services;
  }

  drained(batch: Batch): void {
    for (const service of this.#services()) {
      this.#checkNoneWaits(service);
      this.#checkInheritance(service, batch);
    }
  }

  /** A replica that fits is placed, unless another replica or an urgent task may have a claim to the room. */
  #checkNoneWaits({ id, name }: ServiceRecord): void {
    const waiting = this.#view.tasksInGroup(id).find(({ isReady }) => isReady);
    if (waiting === undefined) return;
    const node = [...this.#view.nodes()].find((one) =>
      rules.every((rule) => rule.passes(one, waiting.demand)),
    );
    if (node === undefined) return;
    const hasRival =
      this.#services().some((other) => other.id !== id && this.#mayLackReplica(other)) ||
      [...this.#view.activeTasks()].some(
        ({ state, spec, group }) =>
          state === 'queued' &&
          group?.id !== id &&
          (spec.priority === 'urgent' || spec.lifetime === 'service'),
      );
    if (!hasRival) this.#world.fail(`a replica of ${name} waits although it fits on ${node.id}`);
  }

  #mayLackReplica({ id, replicas, isEach = false }: ServiceRecord): boolean {
    const staying = this.#placed(id).filter(({ cancelReason }) => cancelReason === null);
    return isEach || staying.length < replicas;
  }

  #placed(serviceId: string) {
    return this.#view.tasksInGroup(serviceId).flatMap((one) => (one.isPlaced ? one.record : []));
  }

  /** While a service lacks its only replica, no new job takes the CPUs that the replica had. */
  #checkInheritance(service: ServiceRecord, { changed }: Batch): void {
    const { id, name, replicas, isEach, isStopped, isAsleep, spec } = service;
    const [replica, second] = this.#placed(id);
    if (replicas !== 1 || isEach || isStopped || isAsleep || second) this.#homes.delete(id);
    else if (replica && replica.state !== 'running') this.#homes.delete(id);
    // A stopping replica may be the surplus of a scale-down, whose other replica has its volume elsewhere.
    else if (replica?.cancelReason === null) this.#homes.set(id, replica.nodeId ?? '');
    const home = replica ? undefined : this.#view.node(this.#homes.get(id) ?? '');
    if (home === undefined) return;
    const job = changed.find(
      (task) =>
        task.state === 'assigned' && task.nodeId === home.id && task.spec.lifetime !== 'service',
    );
    const needs = [spec, service.earlier[0]?.spec ?? spec].map(
      (version) => demandOf(version).resources.milliCpus,
    );
    if (job && home.capacity.milliCpus - home.reserved.milliCpus < Math.min(...needs))
      this.#world.fail(`${job.id} takes the CPUs that ${name} had on ${home.id}`);
  }
}
