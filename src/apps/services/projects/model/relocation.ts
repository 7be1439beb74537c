/** Decides when the colocated services of a project move to another node. */
import { freeMemory } from '../../../../core/scheduler/placement/rules.ts';
import type { DispatcherView } from '../../../../core/scheduler/view.ts';
import { openNodesFor } from '../../model/replicas.ts';
import type { ServiceRecord } from '../../model/service.ts';
import { isTiedToNode } from './coordination.ts';

type Relocation =
  | { readonly type: 'stay' }
  /** Decide again when the nodes have had time to reconnect. */
  | { readonly type: 'wait' }
  | { readonly type: 'move'; readonly nodeId: string };

const stay: Relocation = { type: 'stay' };

/**
 * Moves a project if its own node is unavailable and holds none of its data.
 * @param mayReconnect Whether the controller has started so recently that nodes may not have connected.
 */
export function planRelocation(
  nodeId: string,
  services: readonly ServiceRecord[],
  tasks: DispatcherView,
  mayReconnect: boolean,
): Relocation {
  const together = services.filter(({ member }) => member?.isColocated);
  if (together.length === 0 || together.some(({ spec }) => isTiedToNode(spec))) return stay;
  const home = tasks.node(nodeId);
  const replicas = together
    .flatMap(({ id }) => tasks.tasksInGroup(id))
    .filter(({ isPlaced }) => isPlaced);
  const isLeaving =
    home === undefined || home.removed || home.draining || home.closedReason !== null;
  if (!isLeaving) {
    if (home.online && !replicas.some(({ isUnreachable }) => isUnreachable)) return stay;
    if (replicas.length === 0 && mayReconnect) return { type: 'wait' };
    if (!replicas.every(({ isUnreachable }) => isUnreachable)) return stay;
  }
  const eligible = together.map(({ spec, owner }) => openNodesFor(spec, owner, tasks));
  const [next] = (eligible[0] ?? [])
    .filter((node) => node !== home && eligible.every((nodes) => nodes.includes(node)))
    .toSorted((a, b) => freeMemory(b) - freeMemory(a));
  return next === undefined ? stay : { type: 'move', nodeId: next.id };
}
