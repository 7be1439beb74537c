/** Polls a task's progress file, and reports its last line whenever that changes. */

import { reportsReadiness } from '../../../../domain/tasks/port-spec.ts';
import type { Clock } from '../../../../lib/ports/clock.ts';
import type { AttemptDirectories } from '../../../task-files/ports/attempt-directories.ts';
import type { AttemptHook } from '../attempt-hook.ts';

/** Bounds of the poll interval. It doubles after each poll that finds no change. */
const pollMsMin = 5000;
const pollMsMax = 60_000;

interface Deps {
  readonly clock: Clock;
  readonly directories: Pick<AttemptDirectories, 'progressOf'>;
}

export function progressHook({ clock, directories }: Deps): AttemptHook {
  return {
    name: 'progress',
    started({ assignment, directory, finished, reportProgress }) {
      if (reportsReadiness(assignment.spec)) return;
      let reported: string | null = null;
      let pollMs = pollMsMin;
      let cancel = clock.after(pollMs, () => void poll());
      finished.addEventListener('abort', () => cancel());

      /** Never rejects. */
      async function poll(): Promise<void> {
        const line = await directories.progressOf(directory).catch(() => null);
        if (finished.aborted) return;
        const isNew = line !== null && line !== reported;
        if (isNew) {
          reported = line;
          reportProgress(line);
        }
        pollMs = isNew ? pollMsMin : Math.min(pollMsMax, pollMs * 2);
        cancel = clock.after(pollMs, () => void poll());
      }
    },
  };
}
