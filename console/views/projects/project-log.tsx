/** The live log of all services of a project. */
import { type Signal, useSignal } from '@preact/signals';
import { useEffect, useMemo } from 'preact/hooks';
import type { ProjectView } from '../../../src/client/client.ts';
import { followLog } from '../../api/follow-stream.ts';
import { LogView, useRedraw } from '../../components/log-view.tsx';
import { Verdict } from '../../components/state.tsx';
import { escapeInvisible, sanitise } from '../../model/format.ts';
import { type LogSource, MergedLog } from '../../model/merged-log.ts';

/** Each replica takes one of the streams of the browser's HTTP/2 connection. */
const sourcesMax = 40;
/** `since` makes the controller add the time to each event. */
const range = { tail_bytes: String(32 << 10), since: new Date(0).toISOString() };
/** ANSI colours, without the red of errors. */
const colors = [4, 2, 5, 3, 14];

function sourcesOf({ services }: ProjectView): readonly LogSource[] {
  const width = Math.max(...services.map(({ key }) => key.length));
  return services.flatMap(({ key, service: { tasks = [] } }, at) => {
    const label = {
      text: `${sanitise(key).padEnd(width)} | `,
      style: { color: colors[at % colors.length] ?? 0 },
    };
    return tasks.map(({ id }) => ({ taskId: id, label }));
  });
}

export function ProjectLog({ project }: { readonly project: ProjectView }) {
  const log = useMemo(() => new MergedLog(), []);
  const redraw = useRedraw();
  const sources = sourcesOf(project);
  const shown = sources.slice(0, sourcesMax);
  const failures = useSignal<Readonly<Record<string, string>>>({});
  const reasons = shown.map(({ taskId }) => failures.value[taskId]);
  const lines = log.lines();
  if (lines.length === 0 && reasons[0] && reasons.every(Boolean))
    return (
      <p class="notice danger-edge" role="alert">
        The log cannot be read: {escapeInvisible(reasons[0])}
      </p>
    );
  return (
    <section class="log" aria-label="Log">
      <LogView lines={lines} dropped={0}>
        {shown.map((source) => (
          <Follower
            key={source.taskId}
            source={source}
            log={log}
            redraw={redraw}
            failures={failures}
          />
        ))}
        {sources.length > sourcesMax && (
          <Verdict level="warning">Only the first {sourcesMax} replicas are shown</Verdict>
        )}
      </LogView>
    </section>
  );
}

/** Adds the output of one replica to the log while it is mounted. It renders only a failure. */
function Follower({
  source,
  log,
  redraw,
  failures,
}: {
  readonly source: LogSource;
  readonly log: MergedLog;
  readonly redraw: () => void;
  /** The permanent errors, by task. */
  readonly failures: Signal<Readonly<Record<string, string>>>;
}) {
  const { taskId, label } = source;
  const problem = useSignal<string | null>(null);
  useEffect(() => {
    const stop = followLog(taskId, range, {
      onReset: () => log.open(source),
      onOutput: (event, text) => {
        log.push(taskId, event, text);
        redraw();
      },
      onState: () => {},
      onEnd: () => log.close(taskId),
      onInterrupted: () => (problem.value = 'reconnecting…'),
      onConnected: () => (problem.value = null),
      onFailed: (message) => {
        problem.value = message;
        failures.value = { ...failures.value, [taskId]: message };
      },
    });
    return () => {
      stop();
      log.close(taskId);
    };
  }, []);
  return problem.value === null ? null : (
    <Verdict level="warning">{label.text + sanitise(problem.value)}</Verdict>
  );
}
