/** The live log of a task. */

import { type Signal, useSignal } from '@preact/signals';
import { Download } from 'lucide-preact';
import { useEffect, useRef } from 'preact/hooks';
import { followLog } from '../../api/follow-stream.ts';
import { withProof } from '../../api/session-proof.ts';
import { LogView, useRedraw } from '../../components/log-view.tsx';
import { type Level, Verdict } from '../../components/state.tsx';
import { type LogLines, Transcript } from '../../model/log-lines.ts';

const progressLabels: Readonly<Record<LogProgress, readonly [Level, string]>> = {
  connecting: ['off', 'connecting…'],
  live: ['ok', 'live'],
  lost: ['warning', 'connection lost, reconnecting…'],
  ended: ['off', 'ended'],
  failed: ['danger', 'failed to load the log'],
};

/** A task's output, with search, line wrapping and download links. */
export function TaskLog({
  taskId,
  attempt,
}: {
  readonly taskId: string;
  /** Null follows the current attempt and any later ones. */
  readonly attempt: string | null;
}) {
  const tries = useSignal(0);
  const { log, progress, problem } = useTaskLog(taskId, attempt, tries.value);
  const [level, label] = progressLabels[progress.value];
  return (
    <section class="log" aria-label="Log">
      <LogView lines={log.includingPartial()} dropped={log.dropped}>
        {(['stdout', 'stderr'] as const).map((stream) => (
          <a
            key={stream}
            class="button"
            download={`${taskId.slice(0, 8)}.${stream}.txt`}
            href={withProof(
              `/api/v1/tasks/${encodeURIComponent(taskId)}/logs?stream=${stream}${attempt === null ? '' : `&attempt=${encodeURIComponent(attempt)}`}`,
            )}
          >
            <Download aria-label="Download" role="img" /> {stream}
          </a>
        ))}
        <span class="muted" role="status">
          <Verdict level={level}>{label}</Verdict>
          {progress.value === 'failed' && problem.value !== undefined && `: ${problem.value}`}
        </span>
        {progress.value === 'failed' && (
          <button type="button" onClick={() => (tries.value += 1)}>
            Try again
          </button>
        )}
      </LogView>
    </section>
  );
}

type LogProgress = 'connecting' | 'live' | 'lost' | 'ended' | 'failed';

/** Streams a task's log, and begins again when `tries` changes. */
function useTaskLog(
  taskId: string,
  attemptNumber: string | null,
  tries: number,
): {
  readonly log: LogLines;
  readonly progress: Signal<LogProgress>;
  /** Why loading failed, if the controller has reported it. */
  readonly problem: Signal<string | undefined>;
} {
  const transcript = useRef(new Transcript());
  const scheduleRender = useRedraw();
  const progress = useSignal<LogProgress>('connecting');
  const problem = useSignal<string | undefined>(undefined);
  useEffect(() => {
    return followLog(taskId, attemptNumber === null ? {} : { attempt: attemptNumber }, {
      onReset: () => {
        transcript.current = new Transcript();
      },
      onOutput: (event, text) => {
        transcript.current.output(event, text);
        scheduleRender();
      },
      onState: (event) => {
        transcript.current.state(event);
        scheduleRender();
      },
      onEnd: () => {
        transcript.current.end();
        progress.value = 'ended';
        scheduleRender();
      },
      onInterrupted: () => {
        progress.value = 'lost';
      },
      onConnected: () => {
        progress.value = 'live';
      },
      onFailed: (message) => {
        problem.value = message;
        progress.value = 'failed';
      },
    });
  }, [taskId, attemptNumber, tries]);
  return { log: transcript.current.lines, progress, problem };
}
