/** Tracks which nodes run workloads with `--link`, because only those may reach the linked private ports. */
import type { TaskRecord } from '../../../domain/tasks/records.ts';
import type { PlacedLink } from '../../gateway/model/tunnel-access.ts';

export class PlacedLinks {
  readonly #byTask = new Map<string, readonly PlacedLink[]>();
  #distinct = new Map<string, PlacedLink>();

  /** Each link of a node once, however many of its tasks have it. */
  get all(): readonly PlacedLink[] {
    return [...this.#distinct.values()];
  }

  /** Takes the latest records of tasks. Returns the services whose linked nodes have changed. */
  update(tasks: Iterable<Readonly<TaskRecord>>): ReadonlySet<string> {
    let isAffected = false;
    for (const { id, nodeId, state, spec } of tasks) {
      if (spec.links === undefined) continue;
      isAffected = true;
      const links = Object.entries(spec.links);
      if (nodeId === null || (state !== 'assigned' && state !== 'running')) this.#byTask.delete(id);
      else
        this.#byTask.set(
          id,
          links.map(([service, port]) => ({ nodeId, service, port })),
        );
    }
    if (!isAffected) return new Set();
    const before = this.#distinct;
    const links = [...this.#byTask.values()].flat();
    this.#distinct = new Map(
      links.map((link) => [`${link.nodeId} ${link.service}:${link.port}`, link]),
    );
    const changed = [...before, ...this.#distinct].filter(
      ([key]) => before.has(key) !== this.#distinct.has(key),
    );
    return new Set(changed.map(([, { service }]) => service));
  }
}
