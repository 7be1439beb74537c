/** The dependency graph of a task, drawn from top to bottom. */
import type { GraphNodeView, TaskView } from '../../src/client/client.ts';
import { useEndpoint } from '../api/live.ts';
import { LoadingOrError } from '../components/feedback.tsx';
import { State } from '../components/state.tsx';
import { sanitise } from '../model/format.ts';
import { graphRows } from '../model/graph-layout.ts';
import { groupHref } from './groups.tsx';
import './task-insights.css';

/** Sizes in pixels. */
const box = { width: 144, height: 52 };
const gap = { x: 16, y: 44 };
/** The controller searches many tasks for each request. */
const pollMs = 5000;

const conditionTexts = { ok: 'succeeds', any: 'ends', failed: 'fails' } as const;

export function TaskGraph({ task }: { readonly task: TaskView }) {
  const { data, error } = useEndpoint('GET /tasks/:id/graph', { id: task.id }, pollMs);
  if (data.value === null) return <LoadingOrError error={error.value} />;
  const { nodes, is_truncated: isTruncated } = data.value;
  if (nodes.length < 2) {
    return (
      <p class="muted">
        No other task is connected to this one. To start a task when this one succeeds, use{' '}
        <code>muster run --after {task.id.slice(0, 8)}</code>.
      </p>
    );
  }
  const { placed, width, height } = layOut(nodes);
  return (
    <>
      <p class="muted">
        Each task starts after the tasks above it that it is linked to. A solid line requires
        success.
        {isTruncated ? ` Only the nearest ${nodes.length} tasks are shown.` : ''}
      </p>
      <div class="task-graph">
        <svg {...{ width, height }} role="group" aria-label="Dependency graph">
          {[...placed.values()].flatMap((to) =>
            Object.entries(to.node.after).map(([id, condition]) => {
              const from = placed.get(id);
              return from && <Edge key={`${id} ${to.node.id}`} {...{ from, to, condition }} />;
            }),
          )}
          {[...placed.values()].map(({ node, x, y }) => (
            <foreignObject key={node.id} {...{ x, y }} {...box}>
              <a
                href={node.kind === 'task' ? `/tasks/${node.id}?tab=graph` : groupHref(node.id)}
                aria-current={node.id === task.id || node.id === task.group}
                title={labelOf(node)}
              >
                <b>{labelOf(node)}</b>
                <State state={node.state} {...(node.kind === 'job_array' && { note: 'array' })} />
              </a>
            </foreignObject>
          ))}
        </svg>
      </div>
    </>
  );
}

/** A node with the position of its top left corner. */
interface Placed {
  readonly node: GraphNodeView;
  readonly x: number;
  readonly y: number;
}

function layOut(nodes: readonly GraphNodeView[]) {
  const rows = graphRows(nodes);
  const widthOf = ({ length }: readonly unknown[]) => length * (box.width + gap.x) - gap.x;
  const width = Math.max(...rows.map(widthOf));
  const entries = rows.flatMap((row, rowIndex) =>
    row.map((node, column): [string, Placed] => {
      const x = (width - widthOf(row)) / 2 + column * (box.width + gap.x);
      return [node.id, { node, x, y: rowIndex * (box.height + gap.y) }];
    }),
  );
  return { placed: new Map(entries), width, height: rows.length * (box.height + gap.y) - gap.y };
}

function Edge({
  from,
  to,
  condition,
}: {
  readonly from: Placed;
  readonly to: Placed;
  readonly condition: keyof typeof conditionTexts;
}) {
  const [x1, y1, x2, y2] = [
    from.x + box.width / 2,
    from.y + box.height,
    to.x + box.width / 2,
    to.y,
  ];
  const middle = (y1 + y2) / 2;
  const text = conditionTexts[condition];
  return (
    <g>
      <title>{`${labelOf(to.node)} starts when ${labelOf(from.node)} ${text}`}</title>
      <path
        class={`after-${condition}`}
        d={`M${x1} ${y1}C${x1} ${middle} ${x2} ${middle} ${x2} ${y2}`}
      />
      {condition === 'ok' ? null : (
        <text x={x2} y={y2 - 8}>
          when it {text}
        </text>
      )}
    </g>
  );
}

function labelOf({ id, name }: GraphNodeView): string {
  return name === null ? id.slice(0, 8) : sanitise(name);
}
