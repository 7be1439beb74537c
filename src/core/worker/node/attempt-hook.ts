/**
 * The interface through which features take part in an attempt on its node.
 *
 *     reserve ─► prepare ─► launched ─┐
 *                                     ├─► started ─► (stopping) ─► exited
 *     adopt (after a daemon restart) ─┘
 *
 * At each step, the worker calls the hooks one at a time, in the order of `src/daemon/node/attempt-hooks.ts`.
 * An attempt outlives the daemon, so a later step must not rely on the memory of an earlier one.
 */

import type { IsolationLevel } from '../../../domain/runtimes/isolation.ts';
import type { NetworkMode } from '../../../domain/runtimes/network-mode.ts';
import type { Assignment } from '../../../domain/tasks/assignment.ts';
import type { AttemptReasonCode, Readiness } from '../../../domain/tasks/outcome.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import type { SmallInput } from '../../../execution/model/small-files.ts';
import type { DriverExit, Login } from '../../../execution/ports.ts';
import { type ErrorReason, MusterError } from '../../../lib/errors.ts';
import type { Ending } from '../../scheduler/attempt-result.ts';
import type { UnfinishedAttempt } from '../../task-files/ports/attempt-directories.ts';
import type { Fetched } from '../model/local-restart.ts';
import type { AttemptReport } from './attempt-report.ts';
import type { TransferTimer } from './transfer-timer.ts';

/**
 * One feature's part in every attempt. If `reserve`, `prepare` or `adopt` rejects, the attempt fails, or is
 * retried if the error is not the task's fault. An error in any other step is only logged.
 */
export interface AttemptHook {
  /** Identifies the hook in the log. */
  readonly name: string;
  /** Claims resources of the node. The returned assignment is stored in the attempt's directory. */
  reserve?(assignment: Assignment, reservation: Reservation): Promise<Assignment>;
  /** Fills the directory, or resolves with values for later hooks and for the launch. */
  prepare?(attempt: PreparingAttempt, prepared: Prepared): Promise<Prepared | undefined>;
  /** The driver has accepted the launch. The process may not exist yet. */
  launched?(attempt: LiveAttempt): void;
  /** Takes over an attempt of a previous daemon. A rejection kills its process. */
  adopt?(attempt: Attempt, found: UnfinishedAttempt): Promise<void>;
  /** The task's command is running. A command that exits immediately may skip this step. */
  started?(attempt: StartedAttempt): void;
  /** The node is about to stop the command gracefully. The signal waits briefly for a returned promise. */
  stopping?(attempt: Attempt, ending: Ending): Promise<unknown> | undefined;
  /** All processes have exited. Resolves with the report, to which the hook may have added. */
  exited?(attempt: ExitedAttempt, report: AttemptReport): Promise<AttemptReport>;
}

export interface Reservation {
  readonly network: NetworkMode;
  /** The assignments of the other tasks on the node. */
  others(): readonly Assignment[];
}

/** The results of the `prepare` steps so far. A restarted replica begins with those of its last launch. */
export interface Prepared extends Fetched {
  /** The cached trees of the synced directory and of the setup command's environment. */
  readonly syncTree?: string;
  readonly environment?: string;
  /** See `Launch.packageTree` and `Launch.installsPackages`. */
  readonly packageTree?: string;
  readonly installsPackages?: boolean;
  /** The variables that activate the packages. Those of Muster override them. */
  readonly packageEnv?: Readonly<Record<string, string>>;
  /** The directories that precede the task's PATH. */
  readonly path?: readonly string[];
  /** See `Launch.trees`. */
  readonly trees?: readonly string[];
  /** See `Launch.watchedTree`. */
  readonly watchedTree?: string;
  /** See `Launch.inputs`. */
  readonly inputs?: readonly SmallInput[];
  /** See `Launch.login`. Such an attempt gets no rank variables, because it starts its own processes. */
  readonly login?: Login;
  /** See `Launch.hasProgram`. */
  readonly hasProgram?: boolean;
  /** Environment variables, which those of the spec override. */
  readonly env?: Readonly<Record<string, string>>;
  /** Whether the directory is being filled for the setup command. */
  readonly isForSetup?: boolean;
}

export interface Attempt {
  readonly assignment: Assignment;
  readonly directory: string;
  readonly timer: TransferTimer;
  /** Resolves when the attempt has a result. */
  readonly ended: Promise<void>;
  /** Sends a line for the task's status to the controller. The line is lost if the link is down. */
  reportProgress(this: void, message: string): void;
}

export interface PreparingAttempt extends Attempt {
  readonly isolationLevel: IsolationLevel;
  /** Aborted when the attempt is stopped, or recalled for another node. A hook must then stop waiting. */
  readonly abort: AbortSignal;
  /**
   * Runs an init command in the attempt's directory, like an init container in Kubernetes, and resolves with
   * its exit. The attempt's timeout and lease apply to it. Hooks are not called for its start and exit.
   */
  runInit(spec: TaskSpec, prepared: Prepared): Promise<DriverExit>;
}

export interface LiveAttempt extends Attempt {
  /** Aborted when the command exits or the worker stops. Background work must end then. */
  readonly finished: AbortSignal;
}

export interface StartedAttempt extends LiveAttempt {
  /** Wall-clock time in ms. */
  readonly startedAt: number;
  /** How long the command has been running. Positive for an adopted attempt. */
  readonly ageMs: number;
  /** Gateways send requests to the attempt only while it is ready. */
  reportReadiness(this: void, readiness: Readiness): void;
  /** Stops the attempt, which then counts as failed. */
  fail(this: void, reason: string): void;
}

export interface ExitedAttempt extends Attempt {
  readonly exit: DriverExit;
  /** The attempt was stopped, so an exit status of 0 is not a success. */
  readonly isUnfinished: boolean;
  /** Aborted when the task is cancelled or the worker stops. A hook must then stop waiting for uploads. */
  readonly abort: AbortSignal;
}

/** Thrown by a `prepare` step to make the exit and the output of an init command the attempt's result. */
export class InitFailure extends Error {
  readonly exit: DriverExit;
  readonly reasonCode: AttemptReasonCode;

  constructor(exit: DriverExit, reasonCode: AttemptReasonCode, reason: string) {
    super(reason);
    this.reasonCode = reasonCode;
    this.exit = { ...exit, reason };
  }
}

/** Thrown by a `prepare` step if other nodes may succeed. `log` becomes the attempt's stderr. */
export class PreparationFailure extends MusterError {
  readonly log: string;

  constructor(reasonCode: AttemptReasonCode & ErrorReason['code'], reason: string, log: string) {
    super('UNSATISFIABLE', reason, { reason: { code: reasonCode } });
    this.log = log;
  }
}
