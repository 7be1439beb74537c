/** Placement constraints in the simulation: policies, untrusted nodes and volumes, with their invariants. */

import { rule } from '../../src/core/policy/testing.ts';
import type { NodeRecord } from '../../src/domain/nodes/node-record.ts';
import type { TaskSpec } from '../../src/domain/tasks/spec.ts';
import type { Process } from './process.ts';
import type { SimStore } from './store.ts';
import type { World } from './world.ts';

/** A policy file, and an independent statement of the placements that it allows. */
export interface SimPolicy {
  readonly source: string;
  allows(spec: TaskSpec, node: NodeRecord): boolean;
}

export const policies: readonly SimPolicy[] = [
  {
    source: rule('place', 'node.name != "n1"'),
    allows: (_spec, { name }) => name !== 'n1',
  },
  {
    source: rule('place', 'task.name != "blue" || node.labels.zone == "a"'),
    allows: ({ name }, { labels }) => name !== 'blue' || labels?.['zone'] === 'a',
  },
  {
    source: rule('admit', 'task.name != "green"'),
    allows: ({ name }) => name !== 'green',
  },
  {
    // This rule depends on the load, so it excludes no node permanently.
    source: rule('place', 'node.labels.zone == "a" || node.tasks_running < 0'),
    allows: (_spec, { labels }) => labels?.['zone'] === 'a',
  },
];

/** The names of tasks and services, to which the policies refer. */
export const workloadNames = ['red', 'green', 'blue'] as const;

export function needsTrust({ allow_untrusted: isAllowed, secrets, volumes }: TaskSpec): boolean {
  return isAllowed !== true || secrets !== undefined || volumes !== undefined;
}

export function volumeNamesOf({ volumes = {} }: TaskSpec): readonly string[] {
  return Array.isArray(volumes) ? volumes.map(({ name }) => name) : Object.keys(volumes);
}

/** Whether one of the volumes is on a node that was removed or is lost permanently. */
export function hasLostVolume(
  store: SimStore,
  names: readonly string[],
  goneNodeId: string | null,
): boolean {
  const nodeIds = names.flatMap((name) => store.volumeNode(name) ?? []);
  return nodeIds.some((id) => id === goneNodeId || !store.nodes.has(id));
}

/** Checks that each volume stays on one machine, and has one writer at a time. */
export class VolumeOracle {
  readonly #world: World;
  readonly #store: SimStore;
  /** The last process that has started with each volume. */
  readonly #writers = new Map<string, Process>();

  constructor(world: World, store: SimStore) {
    this.#world = world;
    this.#store = store;
  }

  processStarted(process: Process): void {
    const { key, machine, assignment } = process;
    for (const name of volumeNamesOf(assignment.spec)) {
      const fail = (problem: string) =>
        this.#world.fail(`${key} starts on ${machine.id}, but its volume ${name} ${problem}`);
      const nodeId = this.#store.volumeNode(name);
      if (nodeId !== machine.id) fail(`is stored as being on ${nodeId ?? 'no node'}`);
      const last = this.#writers.get(name);
      if (last && last.machine !== machine) fail(`has its files on ${last.machine.id}`);
      if (last?.isAlive) fail(`is in use by ${last.key}`);
      this.#writers.set(name, process);
    }
  }
}
