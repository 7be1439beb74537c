/** The inputs that the executor handles, and the commands that it returns. */

import type { Assignment } from '../../../domain/tasks/assignment.ts';
import type {
  AttemptOutcome,
  AttemptReasonCode,
  OutputTail,
} from '../../../domain/tasks/outcome.ts';
import type { LinkMessage, OutgoingMessage } from '../../../platform/link/model/messages.ts';
import type { Ending } from '../../scheduler/attempt-result.ts';
import type { Signal } from '../../scheduler/outbox.ts';
import type { CurrentLending } from './lending.ts';

/** Events that the executor handles. Times are monotonic ms. */
export type ExecutorInput =
  /** An attempt that the previous daemon launched, found after a restart. */
  | {
      readonly type: 'adopted';
      readonly assignment: Assignment;
      /** The restarts so far. Absent if the node has not saved the attempt for a restart. */
      readonly restarts?: number;
      /** The argument of the attempt's `save_ending` command, if there was one. */
      readonly ending?: Ending;
    }
  | { readonly type: 'message'; readonly message: LinkMessage }
  /** The controller responded to a `register` or heartbeat message that was sent at `sentMs`. */
  | { readonly type: 'lease'; readonly sentMs: number }
  | {
      readonly type: 'started';
      readonly taskId: string;
      readonly attempt: number;
      readonly startedAtWallMs: number;
      /**
       * Run time so far, excluding pauses. Greater than 0 if a previous daemon started the process.
       */
      readonly runningForMs: number;
      /** Whether a previous daemon paused the process. */
      readonly isPaused?: boolean;
      /** Whether the process is a setup command. The timeout, the lease and the lending rules apply to it. */
      readonly isInit?: boolean;
      /** Whether that start is not reported to the controller, so that no request or terminal reaches it. */
      readonly isConcealed?: boolean;
    }
  /** The inputs could not be fetched, or the process could not be started. */
  | {
      readonly type: 'unprepared';
      readonly taskId: string;
      readonly attempt: number;
      readonly reason: string;
      readonly reasonCode?: AttemptReasonCode | undefined;
      readonly suggestion?: string | undefined;
      /** The log of the step that has failed. */
      readonly stderr?: OutputTail | undefined;
      /** The `VOLUME` paths of the image that have no storage, if that is the cause. */
      readonly volumePaths?: readonly string[] | undefined;
      /** Whether no command of the attempt has run. Absent if that is unknown, as after a restart. */
      readonly wasNeverLaunched?: boolean;
      /** Whether the driver has taken the attempt out of its bundle's queue. */
      readonly isGivenBack?: boolean;
      readonly lost: boolean;
    }
  /** The controller has sent `task_recall`, and the task's own command has not been launched. */
  | {
      readonly type: 'recalled';
      readonly taskId: string;
      readonly attempt: number;
      readonly reason: string;
    }
  /**
   * The attempt is no longer needed here, but its setup command may finish, so that later tasks find its
   * environment. A slow node would otherwise begin every build again, and never take part.
   */
  | {
      readonly type: 'detached';
      readonly taskId: string;
      readonly attempt: number;
      readonly ending: Ending;
    }
  /** A `pause` or `resume` command has failed. */
  | {
      readonly type: 'pause_failed';
      readonly taskId: string;
      readonly attempt: number;
      readonly reason: string;
    }
  /** The process is running but has failed its health check. */
  | {
      readonly type: 'unhealthy';
      readonly taskId: string;
      readonly attempt: number;
      readonly reason: string;
    }
  /**
   * The process tree has exited and outputs are being stored. Timeouts, leases and signals stop
   * applying.
   */
  | {
      readonly type: 'exited';
      readonly taskId: string;
      readonly attempt: number;
      /** It had exited before the node tried to stop it, so its result stands. */
      readonly wasUnsignalled?: boolean;
    }
  /** The outputs are stored. `interrupted` means that it is not known how the process ended. */
  | {
      readonly type: 'ended';
      readonly taskId: string;
      readonly attempt: number;
      readonly outcome: AttemptOutcome;
      readonly interrupted: boolean;
    }
  | { readonly type: 'connected' }
  /** The control link has closed, or the daemon has started and has not connected yet. */
  | { readonly type: 'disconnected' }
  /** A client needs the last replica of a sleeping service. It starts only while there is no controller. */
  | { readonly type: 'wake'; readonly assignment: Assignment }
  /** Stops a replica that the node has woken. */
  | { readonly type: 'sleep'; readonly taskId: string; readonly attempt: number }
  /** The node is being stopped together with its workloads. */
  | { readonly type: 'shutdown' }
  /** Stops the next attempts before the machine shuts down. Repeat it until `awaited` is null. */
  | { readonly type: 'stop_all'; readonly isOrdered: boolean }
  | { readonly type: 'lent'; readonly lent: CurrentLending }
  | { readonly type: 'tick' };

/** Commands for the worker. Those for one attempt must be executed in order. */
export type ExecutorCommand =
  | {
      readonly type: 'launch';
      readonly assignment: Assignment;
      /** The number of this restart. Absent for the first launch. */
      readonly restarts?: number;
    }
  /** Delete the saved replica, so that it does not start again after a reboot. */
  | { readonly type: 'keep_stopped'; readonly taskId: string; readonly attempt: number }
  | {
      readonly type: 'signal';
      readonly taskId: string;
      readonly attempt: number;
      readonly signal: Signal;
      /** Present with the first signal. */
      readonly ending?: Ending;
    }
  /** Persist why the attempt is stopping, so that a later daemon does not mistake its exit for a success. */
  | {
      readonly type: 'save_ending';
      readonly taskId: string;
      readonly attempt: number;
      readonly ending: Ending;
    }
  /** Give back the attempt if it still waits in its bundle. */
  | { readonly type: 'give_back'; readonly taskId: string; readonly attempt: number }
  /** Pause or resume the attempt's processes. */
  | {
      readonly type: 'pause' | 'resume';
      readonly taskId: string;
      readonly attempt: number;
    }
  /** The executor is finished with the attempt, so its directory moves to the history. */
  | { readonly type: 'retire'; readonly taskId: string; readonly attempt: number }
  /** Extend the time for which the runner lets the process run without the daemon. */
  | {
      readonly type: 'renew';
      readonly taskId: string;
      readonly attempt: number;
      readonly remainingMs: number;
    }
  | { readonly type: 'send'; readonly draft: OutgoingMessage };
