/** The live log of a task. */

import { type Signal, useSignal } from '@preact/signals';
import { Download } from 'lucide-preact';
import { useEffect, useRef } from 'preact/hooks';
import { followLog } from '../../api/follow-stream.ts';
import { readPreference, savePreference } from '../../api/preferences.ts';
import { withProof } from '../../api/session-proof.ts';
import { LogView } from '../../components/log-view.tsx';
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
  const { log, version, progress, problem } = useTaskLog(taskId, attempt);
  const search = useSignal('');
  const isWrapped = useSignal(readPreference('log.wrap') === 'yes');
  // Reading `version` subscribes this component to new output.
  const lines = version.value >= 0 ? log.includingPartial() : [];
  const toggleWrap = () => {
    isWrapped.value = !isWrapped.value;
    savePreference('log.wrap', isWrapped.value ? 'yes' : '');
  };
  const [level, label] = progressLabels[progress.value];
  return (
    <section class="log" aria-label="Log">
      <LogView
        lines={lines}
        dropped={log.dropped}
        search={search.value}
        isWrapped={isWrapped.value}
      >
        <input
          type="search"
          placeholder="Search"
          aria-label="Search logs"
          value={search}
          onInput={(event) => {
            search.value = event.currentTarget.value;
          }}
        />
        <button type="button" aria-pressed={isWrapped.value} onClick={toggleWrap}>
          Wrap
        </button>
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
      </LogView>
    </section>
  );
}

type LogProgress = 'connecting' | 'live' | 'lost' | 'ended' | 'failed';

/** Streams a task's log. `version` is incremented whenever the log needs to be rendered again. */
function useTaskLog(
  taskId: string,
  attemptNumber: string | null,
): {
  readonly log: LogLines;
  readonly version: Signal<number>;
  readonly progress: Signal<LogProgress>;
  /** Why loading failed, if the controller has reported it. */
  readonly problem: Signal<string | undefined>;
} {
  const transcript = useRef(new Transcript());
  const version = useSignal(0);
  const progress = useSignal<LogProgress>('connecting');
  const problem = useSignal<string | undefined>(undefined);
  useEffect(() => {
    let frame = 0;
    // Render at most once per animation frame, however fast the output arrives.
    const scheduleRender = () => {
      frame ||= requestAnimationFrame(() => {
        frame = 0;
        version.value += 1;
      });
    };
    const stop = followLog(taskId, attemptNumber, {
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
    return () => {
      stop();
      cancelAnimationFrame(frame);
    };
  }, [taskId, attemptNumber]);
  return { log: transcript.current.lines, version, progress, problem };
}
