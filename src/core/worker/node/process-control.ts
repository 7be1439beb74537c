/** Follows the start of an attempt's processes, and signals, pauses and resumes them. */

import type { AttemptKey } from '../../../execution/ports.ts';
import { errorText, MusterError } from '../../../lib/errors.ts';
import type { ExecutorCommand } from '../model/executor-protocol.ts';
import { type ActiveAttempts, keyOf } from './active-attempts.ts';
import type { ExecutorLoop } from './executor-loop.ts';
import type { HookRunner } from './hook-runner.ts';
import type { IdleServices } from './idle-services.ts';
import type { WorkerDeps } from './worker-deps.ts';

/** How long `stopping` hooks can delay a signal. The time is part of the grace period. */
const stoppingMsMax = 5000;

type Deps = Pick<WorkerDeps, 'clock' | 'directories' | 'driver' | 'frozen'>;

interface Parts {
  readonly attempts: Pick<
    ActiveAttempts,
    'find' | 'ofTask' | 'directoryOf' | 'viewOf' | 'setServing' | 'sendProgress' | 'logErrors'
  >;
  readonly loop: Pick<ExecutorLoop, 'handle' | 'executor'>;
  readonly hooks: Pick<HookRunner, 'started' | 'stopping'>;
  readonly idleServices: Pick<IdleServices, 'has'>;
}

export class ProcessControl {
  readonly #deps: Deps;
  readonly #attempts: Parts['attempts'];
  readonly #loop: Parts['loop'];
  readonly #hooks: Parts['hooks'];
  readonly #idleServices: Parts['idleServices'];

  constructor(deps: Deps, parts: Parts) {
    this.#deps = deps;
    this.#attempts = parts.attempts;
    this.#loop = parts.loop;
    this.#hooks = parts.hooks;
    this.#idleServices = parts.idleServices;
  }

  started(key: AttemptKey, startedAt: number, ageMs: number): void {
    const attempt = this.#attempts.find(key);
    if (!attempt) return;
    const { assignment, directory, started: earlier, pauses } = attempt;
    const { spec } = assignment;
    const isInit = attempt.onInitExit !== null;
    attempt.started = isInit ? 'init' : 'main';
    const isPaused = pauses.ranMs !== null;
    if (earlier === 'none') attempt.startedMs = this.#deps.clock.now() - ageMs;
    // The attempt may have been paused between an init command and its own command.
    else if (isPaused) void this.#attempts.logErrors(key, this.#applyPause(key, true));
    this.#loop.handle({
      type: 'started',
      ...key,
      startedAtWallMs: startedAt,
      runningForMs: pauses.ranMs ?? Math.max(0, ageMs - pauses.totalMs),
      isPaused,
      isInit,
      // Do not report a service or terminal as started during an init command, or it would receive
      // requests or input too early.
      isConcealed: isInit && (spec.terminal === true || spec.lifetime === 'service'),
    });
    if (isInit || earlier === 'main' || directory === null) return;
    this.#hooks.started({
      ...this.#attempts.viewOf(attempt, directory),
      startedAt,
      ageMs,
      finished: attempt.finished.signal,
      reportReadiness: (readiness) => {
        attempt.readiness = readiness;
        const isEarly = readiness.serves_while_starting && !this.#idleServices.has(spec.name);
        this.#attempts.setServing(
          attempt,
          readiness.is_ready ? 'ready' : isEarly ? 'starting' : 'no',
        );
        this.#attempts.sendProgress(key, { readiness });
      },
      fail: (reason) => this.#loop.handle({ type: 'unhealthy', ...key, reason }),
    });
  }

  async signal(command: Extract<ExecutorCommand, { type: 'signal' }>): Promise<void> {
    const { signal, ending } = command;
    const attempt = this.#attempts.find(command);
    const work =
      ending && signal !== 'SIGKILL' && attempt?.directory && attempt.started === 'main'
        ? this.#hooks.stopping(this.#attempts.viewOf(attempt, attempt.directory), ending)
        : [];
    if (work.length > 0) {
      const timeout = Promise.withResolvers<void>();
      const cancel = this.#deps.clock.after(stoppingMsMax, timeout.resolve);
      await Promise.race([timeout.promise, Promise.all(work)]).finally(cancel);
    }
    await this.#deps.driver.signal(keyOf(command), signal);
  }

  setPaused(key: AttemptKey, isPaused: boolean, report: (error: unknown) => void): void {
    const { clock, directories } = this.#deps;
    const attempt = this.#attempts.ofTask(key.taskId);
    if (!attempt || attempt.directory === null) return;
    const { directory, pauses } = attempt;
    const ageMs = clock.now() - attempt.startedMs;
    const totalMs = pauses.ranMs === null ? pauses.totalMs : Math.max(0, ageMs - pauses.ranMs);
    const next = { ...pauses, totalMs, ranMs: isPaused ? Math.max(0, ageMs - totalMs) : null };
    attempt.pauses = next;
    attempt.resumeHealthChecks?.();
    if (isPaused)
      attempt.resumeHealthChecks = this.#deps.frozen?.add([`${key.taskId}.${key.attempt}`]);
    // Persist first, because a daemon that adopts a stopped process must know that it is paused.
    attempt.pausing = attempt.pausing
      .then(() => directories.savePauses(directory, next).catch(report))
      .then(() => this.#applyPause(key, isPaused))
      .catch(report);
  }

  async #applyPause(key: AttemptKey, isPaused: boolean): Promise<void> {
    try {
      await this.#deps.driver.setPaused(key, isPaused);
    } catch (error) {
      const reason = `the node could not ${isPaused ? 'pause' : 'resume'} it: ${errorText(error)}`;
      this.#loop.handle({ type: 'pause_failed', ...keyOf(key), reason });
      throw error;
    }
  }

  /** Resolves when the next daemon would also apply the timeout. Rejects with CONFLICT. */
  async extendTimeout(key: AttemptKey, extendedTimeoutMs: number): Promise<void> {
    const attempt = this.#attempts.find(key);
    const directory = this.#attempts.directoryOf(key);
    if (
      !attempt ||
      directory === undefined ||
      !this.#loop.executor?.extendTimeout(key, extendedTimeoutMs)
    )
      throw new MusterError(
        'CONFLICT',
        'the task is still starting, or is already being stopped; try again once it is running',
      );
    attempt.assignment = { ...attempt.assignment, extendedTimeoutMs };
    const pauses = { ...attempt.pauses, extendedTimeoutMs };
    attempt.pauses = pauses;
    const saved = attempt.pausing.then(() => this.#deps.directories.savePauses(directory, pauses));
    attempt.pausing = saved.catch(() => {});
    await saved;
  }
}
