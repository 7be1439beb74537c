/** Records the durations of tasks for Prometheus, and exports the spans of finished tasks. */

import type { TaskObserver } from '../../core/tasks/controller/task-announcer.ts';
import {
  type AttemptRecord,
  completingAttempt,
  type TaskRecord,
} from '../../domain/tasks/records.ts';
import { errorText } from '../../lib/errors.ts';
import type { Log } from '../../lib/ports/log.ts';
import type { Telemetry } from '../../lib/ports/telemetry.ts';
import { Histogram, type Sample } from '../metrics/model.ts';
import { taskSpans } from './model/task-spans.ts';

/** Upper bounds of the buckets in seconds, from an interactive command to a training run. */
const bounds = [0.01, 0.1, 0.5, 1, 5, 15, 60, 300, 900, 3600, 14_400, 86_400];

interface TaskTelemetryDeps {
  readonly exportSpans: Telemetry['exportSpans'];
  readonly log: Log;
  attemptsOf(task: TaskRecord): Promise<readonly AttemptRecord[]>;
  nodeNameOf(this: void, nodeId: string): string;
}

export class TaskTelemetry implements TaskObserver {
  readonly #deps: TaskTelemetryDeps;
  readonly #waits = new Histogram(bounds);
  /** By final state. All series exist from the start, so that `rate` counts their first observation. */
  readonly #durations = new Map<string, Histogram>(
    ['completed', 'failed', 'timeout', 'cancelled'].map((state) => [state, new Histogram(bounds)]),
  );
  readonly isTracing: boolean;

  constructor(deps: TaskTelemetryDeps) {
    this.#deps = deps;
    this.isTracing = deps.exportSpans !== null;
  }

  onAssigned(waitMs: number): void {
    this.#waits.observe(waitMs / 1000);
  }

  onEnded(task: TaskRecord): void {
    const { state, spec, startedAt, outcome, origin } = task;
    const hasRun = startedAt !== null && outcome !== null && outcome.reused_from === undefined;
    if (hasRun && spec.lifetime !== 'service')
      this.#durations.get(state)?.observe(outcome.execution_ms / 1000);
    if (origin?.span === undefined || !this.isTracing) return;
    this.#export(task).catch((error: unknown) => {
      const fields = { taskId: task.id, problem: errorText(error) };
      this.#deps.log.warn('failed to export the spans of a task', fields);
    });
  }

  async #export(task: TaskRecord): Promise<void> {
    const { exportSpans, attemptsOf, nodeNameOf } = this.#deps;
    // Most tasks complete in their first attempt, and need no read from the store.
    const last = completingAttempt(task);
    const known = last === null ? [] : [last];
    const attempts = known.length === task.attempt ? known : await attemptsOf(task);
    exportSpans?.(taskSpans(task, attempts, nodeNameOf));
  }

  samples(): readonly Sample[] {
    return [
      { name: 'muster_task_queue_wait_seconds', value: this.#waits.value, labels: {} },
      ...[...this.#durations].map(([state, { value }]): Sample => {
        return { name: 'muster_task_duration_seconds', value, labels: { state } };
      }),
    ];
  }
}
