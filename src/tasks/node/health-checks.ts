/**
 * Health checks and progress polling for running attempts.
 *
 * An attempt starts unready and becomes ready at its first successful probe. It fails if it is not
 * ready within `start_ms`, or if three consecutive probes fail after it was ready. At most one
 * probe runs at a time.
 */
import type { Driver } from '../../drivers/ports.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { LocalPorts } from '../../lib/ports/network.ts';
import type { Assignment } from '../model/assignment.ts';
import type { Readiness } from '../model/outcome.ts';
import type { TaskSpec } from '../model/spec.ts';
import type { AttemptDirectories } from '../ports/attempt-directories.ts';

interface HealthWatchDeps {
  readonly clock: Clock;
  readonly ports: LocalPorts;
  readonly driver: Pick<Driver, 'check'>;
  /** The attempt's directory. */
  readonly directory: string;
  /** Called when readiness or its reason changes. */
  changed(readiness: Readiness): void;
  /** Called when the attempt is unhealthy and must be restarted. */
  failed(reason: string): void;
}

/** Probes an attempt's health by TCP, HTTP or command, for as long as it runs. */
export class HealthWatch {
  readonly #deps: HealthWatchDeps;
  readonly #assignment: Assignment;
  /**
   * When this watch began. An attempt adopted from a previous daemon thus gets a full startup
   * period again.
   */
  readonly #startedMs: number;
  #health: Health = unknownHealth;
  #cancelProbe: () => void = () => {};
  #isStopped = false;

  constructor(deps: HealthWatchDeps, assignment: Assignment) {
    this.#deps = deps;
    this.#assignment = assignment;
    this.#startedMs = deps.clock.now();
    void this.#probe();
  }

  /** Null until the first probe completes. */
  get readiness(): Readiness | null {
    if (this.#health === unknownHealth) return null;
    const { isReady, problem } = this.#health;
    const { ports = {} } = this.#assignment;
    return {
      is_ready: isReady,
      ports: { ...ports },
      ...(problem !== null && { reason: problem.slice(0, 1000) }),
    };
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancelProbe();
  }

  /** Runs one probe and schedules the next. Never rejects. */
  async #probe(): Promise<void> {
    const { taskId, attempt, spec, ports = {} } = this.#assignment;
    const settings = healthSettings(spec);
    const [[name, port] = ['', 0]] = Object.entries(ports);
    const { ports: ownPorts, driver, directory } = this.#deps;
    const { command, http, timeout_ms: timeoutMs } = settings;
    const found =
      (await ownPorts.findPortConflict(Object.values(ports), directory)) ??
      (command
        ? await driver.check({ taskId, attempt }, command, timeoutMs)
        : await ownPorts.probe(port, timeoutMs, http));
    // Report the port number that the program listens on, not the mapped host port.
    const programPort = spec.ports?.[name]?.number ?? port;
    const problem = found?.replace(`port ${port}`, `port ${programPort}`) ?? null;
    if (this.#isStopped) return;
    const { clock, changed, failed } = this.#deps;
    const before = this.#health;
    const verdict = applyProbe(before, problem, clock.now() - this.#startedMs, settings);
    this.#health = verdict;
    const isNew = before === unknownHealth || verdict.isReady !== before.isReady;
    const { readiness } = this;
    if (readiness && (isNew || verdict.problem !== before.problem)) changed(readiness);
    if (verdict.stopReason !== null) return failed(verdict.stopReason);
    this.#cancelProbe = clock.after(verdict.nextProbeMs, () => void this.#probe());
  }
}

/** Bounds of the progress poll interval. It doubles after each poll that finds no change. */
const pollMsMin = 5000;
const pollMsMax = 60_000;

/** Polls a task's progress file and reports its last line whenever that changes. */
export class ProgressWatch {
  readonly #clock: Clock;
  readonly #read: () => Promise<string | null>;
  readonly #changed: (line: string) => void;
  #line: string | null = null;
  #pollMs = pollMsMin;
  #cancelPoll: () => void = () => {};
  #isStopped = false;

  constructor(
    { clock, directories }: { readonly clock: Clock; readonly directories: AttemptDirectories },
    directory: string,
    changed: (line: string) => void,
  ) {
    this.#clock = clock;
    this.#read = () => directories.progressOf(directory);
    this.#changed = changed;
    this.#schedulePoll();
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancelPoll();
  }

  #schedulePoll(): void {
    if (this.#isStopped) return;
    this.#cancelPoll = this.#clock.after(this.#pollMs, () => void this.#poll());
  }

  /** Reads the progress file once and schedules the next poll. Never rejects. */
  async #poll(): Promise<void> {
    const line = await this.#read().catch(() => null);
    const isNew = line !== null && line !== this.#line && !this.#isStopped;
    this.#pollMs = isNew ? pollMsMin : Math.min(pollMsMax, this.#pollMs * 2);
    if (isNew) {
      this.#line = line;
      this.#changed(line);
    }
    this.#schedulePoll();
  }
}

/** The health of an attempt after the probes so far. */
interface Health {
  readonly isReady: boolean;
  /** Number of consecutive failed probes. */
  readonly failures: number;
  /** Why the last probe failed, or null if it succeeded. */
  readonly problem: string | null;
}

/** The new health and the action that follow from a probe result. */
export interface Verdict extends Health {
  /** Why the attempt must be stopped, or null if it may continue. */
  readonly stopReason: string | null;
  /** Delay before the next probe. */
  readonly nextProbeMs: number;
}

const unknownHealth: Health = { isReady: false, failures: 0, problem: null };

const defaults = { interval_ms: 5000, timeout_ms: 5000, start_ms: 120_000 } as const;

/** Consecutive failed probes after which a ready attempt becomes unready and is restarted. */
const failuresMax = 3;
/** The minimum probe interval during startup. */
const startupProbeMsMin = 100;

function healthSettings({ health }: TaskSpec) {
  return { ...defaults, ...health };
}

/**
 * Applies a probe result.
 * @param problem Why the probe failed, or null if it succeeded.
 * @param ageMs How long the attempt has been running.
 */
function applyProbe(
  before: Health,
  problem: string | null,
  ageMs: number,
  settings: ReturnType<typeof healthSettings>,
): Verdict {
  const { interval_ms: intervalMs, start_ms: startMs } = settings;
  if (problem === null) {
    return { isReady: true, failures: 0, problem, stopReason: null, nextProbeMs: intervalMs };
  }
  const failures = before.failures + 1;
  const isReady = before.isReady && failures < failuresMax;
  const isLate = !before.isReady && ageMs >= startMs;
  const becameUnhealthy = before.isReady && !isReady;
  const stopReason = becameUnhealthy
    ? `health check failed: ${problem}`
    : `health check did not pass within ${startMs / 1000} s: ${problem}`;
  return {
    isReady,
    failures,
    problem,
    stopReason: becameUnhealthy || isLate ? stopReason : null,
    // During startup, probe often at first and back off in proportion to the attempt's age.
    nextProbeMs: before.isReady
      ? intervalMs
      : Math.min(intervalMs, Math.max(startupProbeMsMin, ageMs / 4)),
  };
}
