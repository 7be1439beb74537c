/**
 * Health checks and progress polling for running attempts.
 *
 * `../model/health.ts` decides when to probe and what a result means. At most one probe runs at a time.
 */

import type { Driver } from '../../drivers/ports.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { LocalPorts } from '../../lib/ports/network.ts';
import type { Assignment } from '../model/assignment.ts';
import {
  applyProbe,
  awaitingProbe,
  firstProbeMs,
  type Health,
  healthSettings,
  type Settings,
  unknownHealth,
} from '../model/health.ts';
import type { Readiness } from '../model/outcome.ts';
import { firstTcpPortName } from '../model/port-spec.ts';
import type { AttemptDirectories } from '../ports/attempt-directories.ts';

interface HealthWatchDeps {
  readonly clock: Clock;
  readonly ports: LocalPorts;
  readonly driver: Pick<Driver, 'check' | 'imageCheck'>;
  /** The attempt's directory. */
  readonly directory: string;
  /** Called when readiness or its reason changes. */
  changed(readiness: Readiness): void;
  /** Called when the attempt is unhealthy and must be restarted. */
  failed(reason: string): void;
}

/** Delay before the health check of the image is requested again from a driver that failed. */
const imageCheckRetryMs = 1000;

/** Probes an attempt's health by TCP, HTTP or command, for as long as it runs. */
export class HealthWatch {
  readonly #deps: HealthWatchDeps;
  readonly #assignment: Assignment;
  /**
   * When this watch began. An attempt adopted from a previous daemon thus gets a full startup
   * period again.
   */
  readonly #startedMs: number;
  #settings: Settings;
  #lacksCheck = false;
  #health: Health = unknownHealth;
  #cancelProbe: () => void = () => {};
  #isStopped = false;

  /** @param ageMs How long the attempt has already run. */
  constructor(deps: HealthWatchDeps, assignment: Assignment, ageMs = 0) {
    this.#deps = deps;
    this.#assignment = assignment;
    this.#startedMs = deps.clock.now();
    this.#settings = healthSettings(assignment.spec);
    const { from_image: fromImage, disable } = assignment.spec.health ?? {};
    if (fromImage === undefined || disable) this.#scheduleFirstProbe(ageMs);
    else void this.#useImageCheck(ageMs);
  }

  /** Adds the health check of the image to the settings, and starts probing. Never rejects. */
  async #useImageCheck(ageMs: number): Promise<void> {
    const { taskId, attempt, spec } = this.#assignment;
    const { driver, clock } = this.#deps;
    const check = await driver.imageCheck({ taskId, attempt }).catch(() => undefined);
    if (this.#isStopped) return;
    if (check === undefined) {
      this.#cancelProbe = clock.after(imageCheckRetryMs, () => void this.#useImageCheck(ageMs));
      return;
    }
    this.#settings = healthSettings(spec, check);
    this.#lacksCheck = check === null;
    this.#scheduleFirstProbe(ageMs);
  }

  #scheduleFirstProbe(ageMs: number): void {
    const delayMs = firstProbeMs(this.#settings) - ageMs;
    if (delayMs <= 0) void this.#probe();
    else {
      this.#health = awaitingProbe;
      this.#cancelProbe = this.#deps.clock.after(delayMs, () => void this.#probe());
      // The caller stores this watch before the first report.
      queueMicrotask(() => this.#report());
    }
  }

  #report(): void {
    const { readiness } = this;
    if (readiness && !this.#isStopped) this.#deps.changed(readiness);
  }

  /** Null until the first probe completes. */
  get readiness(): Readiness | null {
    if (this.#health === unknownHealth) return null;
    const { isReady, isUnhealthy, problem } = this.#health;
    const { ports = {} } = this.#assignment;
    return {
      is_ready: isReady,
      ...(isUnhealthy && { is_unhealthy: true }),
      ...(this.#lacksCheck && { lacks_check: true }),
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
    const settings = this.#settings;
    const name = firstTcpPortName(spec) ?? '';
    const port = ports[name] ?? 0;
    const { ports: ownPorts, driver, directory } = this.#deps;
    const { command, http, timeout_ms: timeoutMs } = settings;
    const check = () =>
      command
        ? driver.check({ taskId, attempt }, command, timeoutMs)
        : ownPorts.probe(port, timeoutMs, http);
    const found =
      settings.problem ??
      (await ownPorts.findPortConflict(Object.values(ports), directory)) ??
      (settings.disable || (!command && port === 0) ? null : await check());
    // Report the port number that the program listens on, not the mapped host port.
    const programPort = spec.ports?.[name]?.number ?? port;
    const problem = found?.replace(`port ${port}`, `port ${programPort}`) ?? null;
    if (this.#isStopped) return;
    const { clock, failed } = this.#deps;
    const before = this.#health;
    const verdict = applyProbe(before, problem, clock.now() - this.#startedMs, settings);
    this.#health = verdict;
    const isNew = (['isReady', 'isUnhealthy', 'problem'] as const).some(
      (field) => verdict[field] !== before[field],
    );
    if (isNew) this.#report();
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
