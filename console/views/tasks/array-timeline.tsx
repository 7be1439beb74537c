/** The timeline of a job array: one lane for each node, and one bar for each attempt. */
import type { JobArrayActivityView } from '../../../src/client/client.ts';
import { count, duration, plural, sanitise, timestamp } from '../../model/format.ts';
import { axisOf, type Bar, type Lane, lanesOf, type TimeAxis } from '../../model/timeline.ts';

const rowPx = 22;
/** A lower row has no room for the names of its bars. */
const labelledRowPxMin = 16;
/** A node with many concurrent attempts gets thinner rows instead of a higher lane. */
const lanePxMax = 132;

const legend = [
  ['completed', 'Completed'],
  ['running', 'Running'],
  ['failed', 'Failed'],
  ['node-lost', 'Lost with its node'],
  ['stopped', 'Stopped'],
  ['retry', 'Repeated'],
] as const;

/** An attempt in any other state was stopped. */
const classOfState: Readonly<Record<string, string>> = {
  completed: 'completed',
  running: 'running',
  failed: 'failed',
  timeout: 'failed',
  lost: 'node-lost',
};

function classesOf({ state, is_retry: isRetry }: Bar): readonly string[] {
  return [classOfState[state] ?? 'stopped', ...(isRetry ? ['retry'] : [])];
}

export function ArrayTimeline({ activity }: { readonly activity: JobArrayActivityView }) {
  const { attempts, is_partial: isPartial } = activity;
  const fromMs = attempts[0]?.started_ms;
  if (fromMs === undefined) return null;
  const axis = axisOf(attempts);
  const lanes = lanesOf(attempts);
  const used = new Set(lanes.flatMap(({ bars }) => bars.flatMap(classesOf)));
  const pausedMs = axis.pauses.reduce((sum, { ms }) => sum + ms, 0);
  return (
    <section class="card array-timeline" aria-label="Timeline">
      <div class="line-of">
        <h2>Timeline</h2>
        <ul class="plain legend">
          {legend
            .filter(([name]) => used.has(name))
            .map(([name, label]) => (
              <li key={name} class={name}>
                {label}
              </li>
            ))}
          {pausedMs > 0 && <li class="pause">Idle for {duration(pausedMs)}, shortened</li>}
        </ul>
      </div>
      {isPartial && (
        <p class="muted">
          The timeline shows only the latest {plural(attempts.length, 'attempt')}.
        </p>
      )}
      {lanes.map((lane) => (
        <NodeLane key={lane.node} lane={lane} axis={axis} />
      ))}
      <div class="lane muted" aria-hidden="true">
        <span />
        <div class="ticks">
          <span>{timestamp(fromMs, Date.now())}</span>
          {axis.ticks.map(({ ms, place }) => (
            <span
              key={ms}
              class={ms === axis.ticks.at(-1)?.ms ? '' : 'wide'}
              style={{ left: `${place}%`, translate: place > 95 ? '-100%' : '-50%' }}
            >
              +{duration(ms)}
            </span>
          ))}
        </div>
      </div>
    </section>
  );
}

/** The bars are not tab stops, because the table of elements has the same links. */
function NodeLane({
  lane: { node, rows, bars },
  axis,
}: {
  readonly lane: Lane;
  readonly axis: TimeAxis;
}) {
  const height = Math.min(rowPx, lanePxMax / rows);
  const retries = bars.filter(({ is_retry: isRetry }) => isRetry).length;
  const summary = `${sanitise(node)}: ${plural(bars.length, 'attempt')}, ${count(retries)} repeated`;
  return (
    <div class="lane">
      <span>{sanitise(node)}</span>
      <div class="bars" style={{ height: `${rows * height}px` }} role="group" aria-label={summary}>
        {axis.pauses.map(({ ms, left, width }) => (
          <span
            key={left}
            class="pause"
            style={{ left: `${left}%`, width: `${width}%` }}
            title={`No task ran for ${duration(ms)}`}
          />
        ))}
        {bars.map((bar) => {
          const left = axis.placeOf(bar.started_ms);
          const name = bar.item === undefined ? `#${bar.index}` : sanitise(bar.item);
          const title = `${name}: ${bar.state}, ${duration(bar.ended_ms - bar.started_ms)}`;
          const style = {
            left: `${left}%`,
            width: `${axis.placeOf(bar.ended_ms) - left}%`,
            top: `${(bar.row + 0.05) * height}px`,
            height: `${0.9 * height}px`,
          };
          return (
            <a
              key={`${bar.index} ${bar.started_ms}`}
              href={`/tasks/${bar.task_id}`}
              class={classesOf(bar).join(' ')}
              style={style}
              title={title}
              aria-label={title}
              tabIndex={-1}
            >
              {height >= labelledRowPxMin && <span>{name}</span>}
            </a>
          );
        })}
      </div>
    </div>
  );
}
