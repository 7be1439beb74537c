/** The timeline of a task's attempts, and charts of its resource usage. */
import type { TaskView, UsageSampleView } from '../../../src/client/client.ts';
import { useEndpoint } from '../../api/live.ts';
import { Chart, chartUnits } from '../../components/chart.tsx';
import { LoadingOrError } from '../../components/feedback.tsx';
import { State, shownState } from '../../components/state.tsx';
import { duration, escapeInvisible, sanitise, timestamp } from '../../model/format.ts';
import './task-insights.css';

export function TaskTimeline({ task }: { readonly task: TaskView }) {
  const attempts = [...(task.attempts ?? []), ...currentAttempt(task)];
  if (attempts.length === 0) return <p class="muted">No attempts yet.</p>;
  const nowMs = Date.now();
  const timeOf = (iso: string | null) => (iso === null ? nowMs : Date.parse(iso));
  const fromMs = timeOf(task.created_at);
  const spanMs = Math.max(1, timeOf(task.ended_at) - fromMs);
  const bar = (startMs: number, endMs: number) => ({
    x: `${Math.min(99, (100 * (startMs - fromMs)) / spanMs)}%`,
    width: `${Math.max(1, (100 * (endMs - startMs)) / spanMs)}%`,
  });
  return (
    <>
      <h3>Attempts</h3>
      <ol class="timeline">
        {attempts.map((attempt, index) => {
          const readyMs = timeOf(attempts[index - 1]?.ended_at ?? task.created_at);
          const startMs = timeOf(attempt.started_at ?? attempt.ended_at);
          const endMs = timeOf(attempt.ended_at);
          const hasStarted = attempt.started_at !== null;
          const facts = [
            attempt.started_at && timestamp(attempt.started_at, nowMs),
            `waited ${duration(Math.max(0, startMs - readyMs))}`,
            hasStarted && `ran for ${duration(Math.max(0, endMs - startMs))}`,
            attempt.reason && escapeInvisible(attempt.reason),
          ];
          return (
            <li key={attempt.attempt}>
              <a href={`/tasks/${task.id}?tab=log&attempt=${attempt.attempt}`}>
                Attempt {attempt.attempt}
              </a>{' '}
              <State state={shownState(attempt.state, task.is_replica)} /> on{' '}
              {sanitise(attempt.node ?? attempt.node_id ?? '')}
              <svg width="100%" height="10" aria-hidden="true">
                <rect class="waited" y="4" height="2" {...bar(readyMs, startMs)} />
                {hasStarted && (
                  <rect
                    class={`ran-${attempt.state}`}
                    height="10"
                    rx="2"
                    {...bar(startMs, endMs)}
                  />
                )}
              </svg>
              <span class="muted">{facts.filter(Boolean).join(' · ')}</span>
            </li>
          );
        })}
      </ol>
      <h3>Resource usage</h3>
      <UsageCharts taskId={task.id} />
    </>
  );
}

/** The API lists only ended attempts. The task's own fields describe the current one. */
function currentAttempt(task: TaskView): readonly TaskView[] {
  if (task.state === 'running') return [task];
  return task.state === 'assigned' ? [{ ...task, started_at: null }] : [];
}

export const usageCharts = [
  ['CPU (100 % is one core)', 'cpu_percent', chartUnits.cores],
  ['Memory', 'memory_bytes', chartUnits.bytes],
  ['GPU memory', 'gpu_memory_bytes', chartUnits.bytes],
] as const;

/** Earlier attempts are omitted, because their lines would repeat colours. */
const chartedAttemptsMax = 8;
const spanMsMin = 10_000;

function UsageCharts({ taskId }: { readonly taskId: string }) {
  const { data, error } = useEndpoint('GET /tasks/:id/metrics', { id: taskId });
  if (data.value === null) return <LoadingOrError error={error.value} />;
  const attempts = [...new Set(data.value.map(({ attempt }) => attempt))].slice(
    -chartedAttemptsMax,
  );
  const samples = data.value
    .filter(({ attempt }) => attempts.includes(attempt))
    .toSorted((a, b) => a.at_ms - b.at_ms);
  const atMs = samples.map((sample) => sample.at_ms);
  const [fromMs] = atMs;
  if (fromMs === undefined) {
    return (
      <p class="muted">
        No samples. Nodes sample running tasks every few seconds, and the controller keeps the
        samples of recent attempts until it restarts.
      </p>
    );
  }
  const toMs = Math.max(atMs.at(-1) ?? 0, fromMs + spanMsMin);
  const times = { atMs, fromMs, toMs, gapMs: Number.POSITIVE_INFINITY };
  const linesOf = (field: keyof UsageSampleView) =>
    attempts.map((attempt) => ({
      label: `Attempt ${attempt}`,
      values: samples.map((sample) => (sample.attempt === attempt ? sample[field] : null)),
    }));
  return (
    <div class="charts">
      {usageCharts
        .filter(([, field]) => samples.some((sample) => sample[field] !== null))
        .map(([title, field, unit]) => (
          <Chart key={title} title={title} times={times} unit={unit} lines={linesOf(field)} />
        ))}
    </div>
  );
}
