/** The dependency graph of a task, drawn from top to bottom. */

import type { GraphNodeView, TaskView } from '../../../src/client/client.ts';
import { useEndpoint } from '../../api/live.ts';
import { LoadingOrError } from '../../components/feedback.tsx';
import { State } from '../../components/state.tsx';
import { sanitise } from '../../model/format.ts';
import { box, layOutGraph } from '../../model/graph-layout.ts';
import { arrayHref } from './task-columns.tsx';
import './task-insights.css';

/** The controller searches many tasks for each request. */
const pollMs = 5000;
/** A wide graph shrinks to this scale, and then scrolls. */
const scaleMin = 0.7;

const conditionTexts = {
  ok: 'succeeds',
  any: 'ends',
  failed: 'fails',
  not_ok: 'does not succeed',
} as const;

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
  const { slots, edges, width, height } = layOutGraph(nodes);
  return (
    <>
      <p class="muted">
        A task starts after each linked task above it.
        {isTruncated ? ` Only the nearest ${nodes.length} tasks are shown.` : ''}
      </p>
      <ul class="chart-legend" aria-label="Legend">
        {Object.entries(conditionTexts).map(([condition, text]) => (
          <li key={condition}>
            <svg width="24" height="8" aria-hidden="true">
              <path class={`graph-edge after-${condition}`} d="M0 4h24" />
            </svg>{' '}
            dependency {text}
          </li>
        ))}
      </ul>
      <div class="task-graph">
        <svg
          viewBox={`0 0 ${width} ${height}`}
          style={{ maxWidth: `${width}px`, minWidth: `${width * scaleMin}px` }}
          role="group"
          aria-label="Dependency graph"
        >
          {edges.map(({ from, to, condition }) => {
            const top = from.y + box.height;
            const middle = (top + to.y) / 2;
            const curve = `M${from.x} ${top}C${from.x} ${middle} ${to.x} ${middle} ${to.x} ${to.y}`;
            return (
              <path
                key={`${from.id} ${to.id}`}
                class={`graph-edge after-${condition}`}
                d={to.node ? curve : `${curve}v${box.height}`}
              />
            );
          })}
          {slots.map(
            ({ node, x, y }) =>
              node && (
                <foreignObject key={node.id} x={x - box.width / 2} y={y} {...box}>
                  <a
                    href={node.kind === 'task' ? `/tasks/${node.id}?tab=graph` : arrayHref(node.id)}
                    aria-current={node.id === task.id || node.id === task.array}
                    title={describe(node, nodes)}
                  >
                    <b>{labelOf(node)}</b>
                    <State
                      state={node.state}
                      {...(node.kind === 'job_array' && { note: 'array' })}
                    />
                  </a>
                </foreignObject>
              ),
          )}
        </svg>
      </div>
    </>
  );
}

/** Describes the edges that end at a node, for its tooltip and for screen readers. */
function describe(node: GraphNodeView, nodes: readonly GraphNodeView[]): string {
  const conditions = nodes.flatMap((other) => {
    const condition = node.after[other.id];
    return condition === undefined ? [] : [`${labelOf(other)} ${conditionTexts[condition]}`];
  });
  return (
    labelOf(node) + (conditions.length === 0 ? '' : ` starts when ${conditions.join(' and ')}`)
  );
}

function labelOf({ id, name }: GraphNodeView): string {
  return name === null ? id.slice(0, 8) : sanitise(name);
}
