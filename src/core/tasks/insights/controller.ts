/** Collects the tasks and job arrays that are connected by dependencies. */
import { taskLimits } from '../../../domain/tasks/limits.ts';
import type { GraphNodeView, GraphView } from './api.ts';

/**
 * Returns the connected component of `start`, searching breadth first.
 * @param dependentsOf Yields the ids of a node's dependents. It is read only until the graph is full.
 * @param find Looks up a dependency. Resolves with undefined if it has been deleted.
 */
export async function connectedGraph(
  start: GraphNodeView,
  dependentsOf: (id: string) => Iterable<string>,
  find: (id: string) => Promise<GraphNodeView | undefined>,
): Promise<GraphView> {
  function* neighboursOf({ id, after }: GraphNodeView): Iterable<string> {
    yield* Object.keys(after);
    yield* dependentsOf(id);
  }
  const nodes = new Map([[start.id, start]]);
  const visited = new Set([start.id]);
  // Breadth-first search: a Map iterator also visits the entries that the loop adds.
  for (const node of nodes.values()) {
    for (const id of neighboursOf(node)) {
      if (visited.has(id)) continue;
      if (visited.size >= taskLimits.graphNodesMax)
        return { nodes: sorted(nodes), is_truncated: true };
      visited.add(id);
      const found = await find(id);
      if (found) nodes.set(id, found);
    }
  }
  return { nodes: sorted(nodes), is_truncated: false };
}

/** Sorts topologically, in an order that does not depend on where the search began. */
function sorted(nodes: ReadonlyMap<string, GraphNodeView>): GraphNodeView[] {
  const result: GraphNodeView[] = [];
  const visited = new Set<string>();
  const visit = (id: string) => {
    const node = nodes.get(id);
    if (node === undefined || visited.has(id)) return;
    visited.add(id);
    for (const dependency of Object.keys(node.after)) visit(dependency);
    result.push(node);
  };
  const nameOf = (id: string) => `${nodes.get(id)?.name ?? ''} ${id}`;
  for (const id of [...nodes.keys()].toSorted((a, b) => (nameOf(a) < nameOf(b) ? -1 : 1)))
    visit(id);
  return result;
}
