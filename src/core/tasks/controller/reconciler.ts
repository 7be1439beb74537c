/** The interface between the queue and the reconcilers for services, job arrays and schedules. */

import type { AdmittedSpec } from '../../../domain/tasks/admitted-spec.ts';
import type { GroupKind, TaskGroup } from '../../../domain/tasks/records.ts';
import type { TaskState } from '../../../domain/tasks/states.ts';
import type { Moment } from '../../../domain/tasks/timing.ts';
import type { RequestContext } from '../../../lib/request-context.ts';
import type { Step } from '../../../platform/store/controller/collection.ts';
import type { ArrayTerms } from '../../scheduler/active-task.ts';
import type { QueueSlotBudget } from '../../scheduler/active-tasks.ts';
import type { Batch } from '../../scheduler/outbox.ts';
import type { ServiceVacancies } from '../../scheduler/vacancies.ts';
import type { DispatcherView } from '../../scheduler/view.ts';

/** A task that a reconciler creates. */
export interface NewGroupTask {
  readonly owner: string;
  readonly spec: AdmittedSpec;
  readonly group: TaskGroup;
  readonly request?: RequestContext | undefined;
  /** The task fails with this reason as soon as it is created. */
  readonly failure?: string | undefined;
  /** Called with random ids until it accepts one, for a task whose address is derived from its id. */
  readonly acceptsId?: (id: string) => boolean;
}

/**
 * The tasks to start and stop, and the other store changes, that a reconciler requests in one
 * iteration of the queue's commit loop. All of them are stored in one commit.
 */
export interface ReconcileResult {
  readonly start: NewGroupTask[];
  readonly stop: { readonly taskId: string; readonly reason: string }[];
  readonly steps: Step[];
  /** Changes of `ActiveTask.gate`. They are not stored, so a restarted controller needs them again. */
  readonly gates?: { readonly taskId: string; readonly reason: string | null }[];
  /** Replaces the vacancies of these services. Like gates, they are not stored. */
  readonly vacancies?: ServiceVacancies[];
  /** Job arrays that have finished, so that tasks that depend on them can proceed. */
  readonly ended?: readonly {
    readonly id: string;
    readonly state: TaskState;
    readonly name: string;
  }[];
}

/** The changes since the previous reconciliation. */
export interface ReconcileChanges {
  /** A node has connected, disconnected, or changed which work it accepts. */
  readonly haveNodesChanged: boolean;
  /** Ids of the groups in which a task has changed, by kind. */
  readonly changedGroups: Readonly<Record<GroupKind, ReadonlySet<string>>>;
  /** The remaining queue capacity for new tasks. */
  readonly slotBudget: QueueSlotBudget;
}

/** Returns an empty value for `ReconcileChanges.changedGroups`. */
export function noChangedGroups(): Record<GroupKind, Set<string>> {
  return { array: new Set(), schedule: new Set(), service: new Set() };
}

/**
 * Starts and stops tasks to reach a desired state. Runs in every iteration of the queue's commit
 * loop.
 */
export interface Reconciler {
  reconcile(at: Moment, tasks: DispatcherView, changed: ReconcileChanges): ReconcileResult;
  /**
   * Returns further store changes that follow from the task changes in `batch`. Both are committed
   * together.
   */
  stepsForBatch?(at: Moment, batch: Batch): readonly Step[];
  /** Returns the settings of a job array that this reconciler manages. */
  termsOf?(arrayId: string): ArrayTerms | undefined;
  /** When to reconcile even if nothing changes, on the monotonic clock, or Infinity. */
  wakeAt(): number;
}
