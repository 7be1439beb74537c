/** Collects the outcome of an attempt that has exited or could not start, and passes it to the executor. */

import type { Assignment } from '../../../domain/tasks/assignment.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import {
  attemptReasonCodes,
  type OutputTail,
  suggestionLengthMax,
} from '../../../domain/tasks/outcome.ts';
import { givenBack } from '../../../execution/model/bundle-queue.ts';
import type { AttemptKey, DriverExit } from '../../../execution/ports.ts';
import type { ErrorCode, MusterError } from '../../../lib/errors.ts';
import { type ActiveAttempt, type ActiveAttempts, keyOf, logFieldsOf } from './active-attempts.ts';
import { type InitFailure, PreparationFailure } from './attempt-hook.ts';
import {
  type AttemptReport,
  readReport,
  reasonLengthMax,
  retainedPartsOf,
} from './attempt-report.ts';
import type { ExecutorLoop } from './executor-loop.ts';
import type { HookRunner } from './hook-runner.ts';
import type { WorkerDeps } from './worker-deps.ts';

/**
 * Launch errors that are not the task's fault: an unreachable controller, a full disk, too many
 * open files. The attempt counts as lost, and the task is retried, on another node if possible.
 */
const retryableCodes: ReadonlySet<ErrorCode> = new Set([
  'UNAVAILABLE',
  'TIMEOUT',
  'STORAGE_FULL',
  'RESOURCE_EXHAUSTED',
]);

/** Without a reason, each abort would create an exception with a stack trace. */
const exitedReason = new DOMException('the attempt has exited', 'AbortError');

type Deps = Pick<
  WorkerDeps,
  'clock' | 'directories' | 'workFiles' | 'log' | 'failureDelayMs' | 'onDiskUnwritable'
>;

interface Parts {
  readonly attempts: Pick<
    ActiveAttempts,
    'find' | 'ofTask' | 'viewOf' | 'setServing' | 'recordActivity'
  >;
  readonly loop: Pick<ExecutorLoop, 'handle' | 'executor' | 'isStopped' | 'stopping'>;
  readonly hooks: Pick<HookRunner, 'exited'>;
  readonly isHandingBack: () => boolean;
}

export class OutcomeCollector {
  readonly #deps: Deps;
  readonly #attempts: Parts['attempts'];
  readonly #loop: Parts['loop'];
  readonly #hooks: Parts['hooks'];
  readonly #isHandingBack: Parts['isHandingBack'];

  constructor(deps: Deps, parts: Parts) {
    this.#deps = deps;
    this.#attempts = parts.attempts;
    this.#loop = parts.loop;
    this.#hooks = parts.hooks;
    this.#isHandingBack = parts.isHandingBack;
  }

  async exited(key: AttemptKey, exit: DriverExit): Promise<void> {
    const { failureDelayMs = 0, clock } = this.#deps;
    if (failureDelayMs > 0 && exit.exitCode !== 0 && !this.#isHandingBack())
      await new Promise<void>((resolve) => clock.after(failureDelayMs, resolve));
    const attempt = this.#attempts.find(key);
    if (attempt && exit.isGivenBack) return this.launchFailed(attempt.assignment, givenBack());
    if (attempt?.onInitExit) return attempt.onInitExit(exit);
    attempt?.finished.abort(exitedReason);
    attempt?.resumeHealthChecks?.();
    if (!attempt || attempt.directory === null || this.#loop.isStopped) return;
    const { assignment, directory, timer } = attempt;
    this.#attempts.setServing(attempt, 'no');
    // With a failure delay, the system may have signalled the process before it signalled the daemon.
    const wasUnsignalled =
      exit.wasUnsignalled === true && (exit.exitCode === 0 || failureDelayMs === 0);
    this.#loop.handle({ type: 'exited', ...key, wasUnsignalled });
    attempt.uploadAbort = new AbortController();
    const exited = {
      ...this.#attempts.viewOf(attempt, directory),
      exit,
      isUnfinished: this.#loop.executor?.isUnfinished(key, exit.endedAt - exit.startedAt) ?? false,
      abort: AbortSignal.any([this.#loop.stopping, attempt.uploadAbort.signal]),
    };
    const report = await this.#hooks.exited(exited, await readReport(this.#deps, exited));
    const { transfers } = timer;
    const isItem = (assignment.series ?? assignment.ownInputs) !== undefined;
    const isTimed = (isItem && Object.keys(transfers).length > 0) || assignment.trace?.isSampled;
    const outcome = { ...report.outcome, ...(isTimed && { transfers }) };
    await this.#ended(attempt, directory, { ...report, outcome }, exit);
  }

  /** Reports the exit and the output of an init command as the attempt's result. */
  async initFailed(attempt: ActiveAttempt, { exit, reasonCode }: InitFailure): Promise<void> {
    const { directory } = attempt;
    if (directory === null || this.#loop.isStopped) return;
    this.#loop.handle({ type: 'exited', ...attempt.assignment });
    // The task's own command, network and outputs have no part in this failure.
    const assignment = { ...attempt.assignment, spec: { command: ['sh'], network: true } };
    const exited = { assignment, directory, exit, isUnfinished: false };
    const report = await readReport(this.#deps, exited);
    const outcome = { ...report.outcome, ...(!exit.hasLostShare && { reason_code: reasonCode }) };
    await this.#ended(attempt, directory, { ...report, outcome }, exit);
  }

  launchFailed(assignment: Assignment, problem: MusterError): void {
    const { taskId, attempt } = assignment;
    const isGivenBack = problem.reason?.code === 'given_back';
    this.#deps.log[isGivenBack ? 'debug' : 'info']('an attempt did not start', {
      ...logFieldsOf(assignment),
      problem: problem.message,
    });
    const lost = retryableCodes.has(problem.code);
    const reason = [problem.message, problem.details]
      .filter(Boolean)
      .join(': ')
      .slice(0, reasonLengthMax);
    // Report a full or read-only disk immediately. Otherwise the node would keep receiving tasks
    // until its next heartbeat.
    if (problem.code === 'STORAGE_FULL' || !this.#deps.directories.isWritable)
      this.#deps.onDiskUnwritable();
    this.#attempts.ofTask(taskId)?.ended.resolve();
    const volumePaths = problem.reason?.paths;
    const wasNeverLaunched = this.#attempts.find(assignment)?.isUnlaunched ?? false;
    this.#loop.handle({
      type: 'unprepared',
      taskId,
      attempt,
      reason,
      reasonCode: attemptReasonCodes.find((code) => code === problem.reason?.code),
      suggestion: problem.suggestion?.slice(0, suggestionLengthMax),
      stderr: problem instanceof PreparationFailure ? tailOf(problem.log) : undefined,
      volumePaths,
      lost,
      wasNeverLaunched,
      isGivenBack,
    });
  }

  async #ended(
    attempt: ActiveAttempt,
    directory: string,
    report: AttemptReport,
    { interrupted }: DriverExit,
  ): Promise<void> {
    const { directories, log } = this.#deps;
    const { assignment } = attempt;
    const { outcome, keepsWork, hasRoom } = report;
    // If the disk is nearly full, delete the working directory now, because storing the result may
    // need space on the same disk.
    if (outcome.outputs === undefined && !keepsWork && !hasRoom)
      await directories.clearWork(directory);
    attempt.retained = retainedPartsOf(report);
    this.#attempts.recordActivity();
    attempt.ended.resolve();
    const { exit_code: exitCode, signal } = outcome;
    log[assignment.bundle && exitCode === 0 ? 'debug' : 'info']('an attempt ended', {
      ...logFieldsOf(assignment),
      ...(signal === undefined ? { exitCode } : { signal }),
    });
    this.#loop.handle({ type: 'ended', ...keyOf(assignment), outcome, interrupted });
  }
}

function tailOf(log: string): OutputTail {
  const tail = Buffer.from(log.replace(/(?<=.)\n?$/, '\n')).subarray(
    -taskLimits.outputTailBytesMax,
  );
  return { size_bytes: tail.length, tail_base64: tail.toString('base64') };
}
