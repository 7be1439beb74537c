/** Arranges a dependency graph in rows, with each node below all of its dependencies. */

interface GraphNode {
  readonly id: string;
  readonly after: Readonly<Record<string, string>>;
}

/** @param nodes In topological order. Dependencies that are not in the list are ignored. */
export function graphRows<Node extends GraphNode>(nodes: readonly Node[]): Node[][] {
  const rowOf = new Map<string, number>();
  const rows: Node[][] = [];
  for (const node of nodes) {
    const row = 1 + Math.max(-1, ...Object.keys(node.after).map((id) => rowOf.get(id) ?? -1));
    rowOf.set(node.id, row);
    rows[row] = [...(rows[row] ?? []), node];
  }
  // Placing each node near the mean position of its dependencies avoids most crossing edges.
  const offsetOf = new Map<string, number>();
  const meanOffset = ({ after }: Node) => {
    const offsets = Object.keys(after).map((id) => offsetOf.get(id) ?? 0);
    return offsets.reduce((sum, offset) => sum + offset, 0) / Math.max(1, offsets.length);
  };
  return rows.map((row) => {
    const sorted = row.toSorted((a, b) => meanOffset(a) - meanOffset(b));
    for (const [at, { id }] of sorted.entries()) offsetOf.set(id, at - (row.length - 1) / 2);
    return sorted;
  });
}
