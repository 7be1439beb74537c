/** Arranges a dependency graph in rows, with each node below all of its dependencies. */

interface GraphNode {
  readonly id: string;
  readonly after: Readonly<Record<string, string>>;
}

/** @param nodes In topological order. Dependencies that are not in the list are ignored. */
function graphRows<Node extends GraphNode>(nodes: readonly Node[]): Node[][] {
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

/** Sizes in pixels. */
export const box = { width: 144, height: 52 };
const gap = { x: 16, y: 44 };

/**
 * Positions the nodes, and returns the edges between adjacent rows. An edge that skips a row passes through
 * a lane between that row's boxes, because behind a box it would look like a dependency of that box.
 * A lane is a slot without a node or a width. `x` is the centre of a slot, and `y` its top.
 * @param nodes In topological order.
 */
export function layOutGraph<Node extends GraphNode>(nodes: readonly Node[]) {
  const rows = graphRows(withLanes(nodes));
  const stepOf = ({ node }: Slot<Node>) => (node ? box.width : 0) + gap.x;
  const widthOf = (row: readonly Slot<Node>[]) => row.reduce((sum, slot) => sum + stepOf(slot), 0);
  const width = Math.max(...rows.map(widthOf));
  const slots = rows.flatMap((row, rowIndex) =>
    row.map((slot, column) => ({
      ...slot,
      x: (width - widthOf(row) + stepOf(slot)) / 2 + widthOf(row.slice(0, column)),
      y: rowIndex * (box.height + gap.y),
    })),
  );
  const byId = new Map(slots.map((slot) => [slot.id, slot]));
  const edges = slots.flatMap((to) =>
    Object.entries(to.after).flatMap(([id, condition]) => {
      const from = byId.get(id);
      return from ? [{ from, to, condition }] : [];
    }),
  );
  return { slots, edges, width, height: rows.length * (box.height + gap.y) - gap.y };
}

type Slot<Node> = GraphNode & { readonly node?: Node };

/** Splits edges that skip rows. Edges with the same source and condition share their lanes. */
function withLanes<Node extends GraphNode>(nodes: readonly Node[]): Slot<Node>[] {
  const rowOf = new Map(
    graphRows(nodes).flatMap((row, at) => row.map(({ id }) => [id, at] as const)),
  );
  const slots = new Map<string, Slot<Node>>();
  for (const node of nodes) {
    const end = rowOf.get(node.id) ?? 0;
    const after: Record<string, string> = {};
    for (const [source, condition] of Object.entries(node.after)) {
      let previous = source;
      for (let row = (rowOf.get(source) ?? end) + 1; row < end; row += 1) {
        const id = `${source} ${condition} ${row}`;
        slots.set(id, { id, after: { [previous]: condition } });
        previous = id;
      }
      after[previous] = condition;
    }
    slots.set(node.id, { id: node.id, after, node });
  }
  return [...slots.values()];
}
