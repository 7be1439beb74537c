/** The interface between the queue and the reconcilers for services, job arrays and schedules. */
import type { RequestContext } from '../../lib/request-context.ts';
import type { Step } from '../../platform/store/controller/collection.ts';
import type { TaskGroup } from '../model/records.ts';
import type { QueueSlotBudget } from '../model/scheduler/active-tasks.ts';
import type { Dispatcher } from '../model/scheduler/dispatcher.ts';
import type { Batch } from '../model/scheduler/outbox.ts';
import type { TaskSpec } from '../model/spec.ts';
import type { TaskState } from '../model/states.ts';
import type { Moment } from '../model/timing.ts';

/** The read-only methods of the dispatcher. */
export type DispatcherView = Pick<
  Dispatcher,
  | 'accountOf'
  | 'activeTasks'
  | 'dependentsOf'
  | 'waitingDemands'
  | 'membersOf'
  | 'node'
  | 'nodes'
  | 'task'
  | 'explain'
  | 'plan'
  | 'nodesFor'
  | 'demandFor'
  | 'votersOf'
  | 'estimate'
>;

/** A task that a reconciler creates. */
export interface NewMember {
  readonly owner: string;
  readonly spec: TaskSpec;
  readonly group: TaskGroup;
  readonly request?: RequestContext | undefined;
}

/**
 * The tasks to start and stop, and the other store changes, that a reconciler requests in one
 * iteration of the queue's commit loop. All of them are stored in one commit.
 */
export interface ReconcileResult {
  readonly start: NewMember[];
  readonly stop: { readonly taskId: string; readonly reason: string }[];
  readonly steps: Step[];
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
  readonly isFleetChanged: boolean;
  /** Ids of the groups in which a task has changed. */
  readonly changedGroups: ReadonlySet<string>;
  /** The remaining queue capacity for new tasks. */
  readonly slotBudget: QueueSlotBudget;
}

/**
 * Starts and stops tasks to reach a desired state. Runs in every iteration of the queue's commit
 * loop.
 */
export interface Reconciler {
  reconcile(at: Moment, tasks: Dispatcher, changed: ReconcileChanges): ReconcileResult;
  /**
   * Returns further store changes that follow from the task changes in `batch`. Both are committed
   * together.
   */
  stepsForBatch?(at: Moment, batch: Batch): readonly Step[];
  /** When to reconcile even if nothing changes, on the monotonic clock, or Infinity. */
  wakeAt(): number;
}
