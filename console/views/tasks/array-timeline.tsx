/** The timeline of a job array: one lane for each node, and one bar for each attempt. */
import type { JobArrayActivityView } from '../../../src/client/client.ts';
import { count, duration, plural, sanitise } from '../../model/format.ts';
import { type Bar, lanesOf } from '../../model/timeline.ts';

const rowPx = 16;
/** A node with many concurrent attempts gets thinner rows instead of a higher lane. */
const lanePxMax = 96;
/** Keeps the shortest attempts visible. In percent of the width. */
const barWidthMin = 0.25;
const ticks = [0.25, 0.5, 0.75, 1];

const legend = [
  ['completed', 'Completed'],
  ['running', 'Running'],
  ['failed', 'Failed'],
  ['stopped', 'Stopped'],
  ['retry', 'Retry'],
] as const;

function classOf({ state }: Bar): string {
  if (state === 'completed' || state === 'running') return state;
  return ['failed', 'timeout', 'lost'].includes(state) ? 'failed' : 'stopped';
}

export function ArrayTimeline({ activity }: { readonly activity: JobArrayActivityView }) {
  const { attempts, is_partial: isPartial } = activity;
  const fromMs = attempts[0]?.started_ms;
  if (fromMs === undefined) return null;
  const spanMs = Math.max(1, ...attempts.map(({ ended_ms: endedMs }) => endedMs - fromMs));
  const share = (ms: number) => (100 * ms) / spanMs;
  return (
    <section class="card array-timeline" aria-label="Timeline">
      <div class="line-of">
        <h2>Timeline</h2>
        <ul class="plain legend">
          {legend.map(([name, label]) => (
            <li key={name} class={name}>
              {label}
            </li>
          ))}
        </ul>
      </div>
      {isPartial && (
        <p class="muted">Only the latest {count(attempts.length)} attempts are shown.</p>
      )}
      {lanesOf(attempts).map(({ node, rows, bars }) => {
        const height = Math.min(rowPx, lanePxMax / rows);
        const retries = bars.filter(({ is_retry: isRetry }) => isRetry).length;
        const summary = `${sanitise(node)}: ${plural(bars.length, 'attempt')}, ${count(retries)} repeated`;
        return (
          <div key={node} class="lane">
            <span>{sanitise(node)}</span>
            <svg height={rows * height} role="img" aria-label={summary}>
              {bars.map((bar) => {
                const tookMs = bar.ended_ms - bar.started_ms;
                const width = Math.max(barWidthMin, share(tookMs));
                return (
                  <rect
                    key={`${bar.index} ${bar.started_ms}`}
                    class={bar.is_retry ? `${classOf(bar)} retry` : classOf(bar)}
                    x={`${Math.min(100 - width, share(bar.started_ms - fromMs))}%`}
                    y={(bar.row + 0.1) * height}
                    width={`${width}%`}
                    height={0.8 * height}
                    rx={2}
                  >
                    <title>{`#${bar.index}${bar.is_retry ? ' (retry)' : ''}: ${bar.state}, ${duration(tookMs)}`}</title>
                  </rect>
                );
              })}
            </svg>
          </div>
        );
      })}
      <div class="lane muted">
        <span />
        <svg height={rowPx} aria-hidden="true">
          <text y="80%">{new Date(fromMs).toLocaleTimeString()}</text>
          {ticks.map((part) => (
            <text
              key={part}
              class={part < 1 ? 'wide' : ''}
              x={`${100 * part}%`}
              y="80%"
              text-anchor={part < 1 ? 'middle' : 'end'}
            >
              +{duration(part * spanMs)}
            </text>
          ))}
        </svg>
      </div>
    </section>
  );
}
