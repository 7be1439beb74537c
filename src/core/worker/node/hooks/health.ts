/**
 * Health checks for running attempts.
 *
 * `src/domain/tasks/health.ts` decides when to probe and what a result means. At most one probe runs at
 * a time.
 */

import type { Assignment } from '../../../../domain/tasks/assignment.ts';
import {
  applyProbe,
  awaitingProbe,
  firstProbeMs,
  type Health,
  healthSettings,
  type Settings,
  servesWhileStarting,
  unknownHealth,
} from '../../../../domain/tasks/health.ts';
import { taskLimits } from '../../../../domain/tasks/limits.ts';
import { type Listeners, listenersText } from '../../../../domain/tasks/listeners.ts';
import { firstTcpPortName, reportsReadiness } from '../../../../domain/tasks/port-spec.ts';
import {
  hasSecretWords,
  type SecretValues,
  withSecretWords,
} from '../../../../domain/tasks/secret-words.ts';
import type { Driver } from '../../../../execution/ports.ts';
import type { Clock } from '../../../../lib/ports/clock.ts';
import type { LocalPorts } from '../../../../lib/ports/network.ts';
import type { FrozenAttempts } from '../../model/frozen-attempts.ts';
import type { AttemptHook, StartedAttempt } from '../attempt-hook.ts';

interface Deps {
  readonly clock: Clock;
  readonly ports: LocalPorts;
  readonly driver: Pick<Driver, 'check' | 'imageCheck'>;
  readonly frozen?: FrozenAttempts;
  fetchSecrets(assignment: Assignment): Promise<SecretValues | undefined>;
}

export function healthHook(deps: Deps): AttemptHook {
  /** The secrets of the launches, because a replica can restart without the controller. */
  const launched = new WeakMap<Assignment, SecretValues>();
  return {
    name: 'health',
    async prepare({ assignment }, { secrets }) {
      if (secrets) launched.set(assignment, secrets);
      return undefined;
    },
    started(attempt) {
      const { assignment } = attempt;
      if (reportsReadiness(assignment.spec))
        new HealthWatch(deps, attempt, launched.get(assignment)).start();
    },
  };
}

/** Delay before the health check of the image, or the secrets, are requested again after a failure. */
const requestRetryMs = 1000;
const frozenRetryMs = 250;
/** The frequent probes of a normal start do not read the kernel's socket tables, which takes milliseconds. */
const listenersAfterMs = 3000;

/** Probes an attempt's health by TCP, HTTP or command, for as long as it runs. */
class HealthWatch {
  readonly #deps: Deps;
  readonly #attempt: StartedAttempt;
  /**
   * When this watch began. An attempt adopted from a previous daemon thus gets a full startup
   * period again.
   */
  readonly #startedMs: number;
  #settings: Settings;
  /** Undefined for an adopted attempt, until its check needs them. */
  #secrets: SecretValues | undefined;
  #lacksCheck = false;
  #health: Health = unknownHealth;
  #listening: Listeners | undefined;
  #cancelProbe: () => void = () => {};

  constructor(deps: Deps, attempt: StartedAttempt, secrets: SecretValues | undefined) {
    this.#deps = deps;
    this.#secrets = secrets;
    this.#attempt = attempt;
    this.#startedMs = deps.clock.now();
    this.#settings = healthSettings(attempt.assignment.spec);
  }

  start(): void {
    const { assignment, ageMs, finished } = this.#attempt;
    finished.addEventListener('abort', () => this.#cancelProbe());
    const { from_image: fromImage, disable } = assignment.spec.health ?? {};
    if (fromImage === undefined || disable) this.#scheduleFirstProbe(ageMs);
    else void this.#useImageCheck(ageMs);
  }

  /** Adds the health check of the image to the settings, and starts probing. Never rejects. */
  async #useImageCheck(ageMs: number): Promise<void> {
    const { taskId, attempt, spec } = this.#attempt.assignment;
    const { driver, clock } = this.#deps;
    const check = await driver.imageCheck({ taskId, attempt }).catch(() => undefined);
    if (this.#attempt.finished.aborted) return;
    if (check === undefined) {
      this.#cancelProbe = clock.after(requestRetryMs, () => void this.#useImageCheck(ageMs));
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
      this.#report();
    }
  }

  #report(): void {
    const { isReady, isUnhealthy, problem } = this.#health;
    const hasOwnNetwork = this.#hasOwnNetwork();
    this.#attempt.reportReadiness({
      is_ready: isReady,
      ...(servesWhileStarting(this.#health, this.#settings, hasOwnNetwork) && {
        serves_while_starting: true,
      }),
      ...(isUnhealthy && { is_unhealthy: true }),
      ...(this.#lacksCheck && { lacks_check: true }),
      ...(this.#listening && { listening: this.#listening }),
      has_own_network: hasOwnNetwork,
      ports: { ...this.#attempt.assignment.ports },
      ...(problem !== null && { reason: problem.slice(0, 1000) }),
    });
  }

  /**
   * On the host network, a program listens on the host port itself. A container engine maps ports without
   * this node, so only a port with a fixed number shows that mapping.
   */
  #hasOwnNetwork(): boolean {
    const { spec, ports = {} } = this.#attempt.assignment;
    return Object.entries(ports).some(([name, port]) => {
      const number = spec.ports?.[name]?.number;
      return number === undefined ? this.#deps.ports.isMapped(port) : number !== port;
    });
  }

  /** See `Readiness.listening`. */
  async #otherListeners(port: number, programPort: number): Promise<Listeners | undefined> {
    const { ports, clock } = this.#deps;
    if (clock.now() - this.#startedMs < listenersAfterMs) return undefined;
    const all = (await ports.listeners(port)) ?? [];
    if (all.length === 0 || all.some((it) => it.port === programPort)) return undefined;
    return all.slice(0, taskLimits.reportedListenersMax);
  }

  /** Probes once the controller has sent the secrets. Never rejects. */
  async #fetchSecrets(): Promise<void> {
    const { assignment, finished } = this.#attempt;
    this.#secrets = await this.#deps.fetchSecrets(assignment).then(
      (secrets) => secrets ?? {},
      () => undefined,
    );
    if (finished.aborted) return;
    const delayMs = this.#secrets ? 0 : requestRetryMs;
    this.#cancelProbe = this.#deps.clock.after(delayMs, () => void this.#probe());
  }

  /** Runs one probe and schedules the next. Never rejects. */
  async #probe(): Promise<void> {
    const { taskId, attempt, spec, ports = {} } = this.#attempt.assignment;
    const settings = this.#settings;
    const name = firstTcpPortName(spec) ?? '';
    const port = ports[name] ?? 0;
    const { ports: ownPorts, driver, clock } = this.#deps;
    const { command, http, timeout_ms: timeoutMs } = settings;
    if (this.#secrets === undefined && hasSecretWords(command)) return await this.#fetchSecrets();
    using watch = this.#deps.frozen?.watch(`${taskId}.${attempt}`);
    const postponeIfFrozen = () => {
      if (watch?.wasFrozen)
        this.#cancelProbe = clock.after(frozenRetryMs, () => void this.#probe());
      return watch?.wasFrozen;
    };
    if (postponeIfFrozen()) return;
    const check = () =>
      command
        ? driver.check(
            { taskId, attempt },
            withSecretWords(command, this.#secrets ?? {}),
            timeoutMs,
          )
        : ownPorts.probe(port, timeoutMs, http);
    const found =
      settings.problem ??
      (await ownPorts.findPortConflict(Object.values(ports), this.#attempt.directory)) ??
      (settings.disable || (!command && port === 0) ? null : await check());
    // Report the port number that the program listens on, not the mapped host port.
    const programPort = spec.ports?.[name]?.number ?? port;
    this.#listening = found && !command ? await this.#otherListeners(port, programPort) : undefined;
    const where = this.#listening
      ? `; the program listens on ${listenersText(this.#listening)}`
      : '';
    const problem =
      found === null ? null : found.replace(`port ${port}`, `port ${programPort}`) + where;
    if (this.#attempt.finished.aborted) return;
    if (problem !== null && postponeIfFrozen()) return;
    const before = this.#health;
    const verdict = applyProbe(before, problem, clock.now() - this.#startedMs, settings);
    this.#health = verdict;
    const isNew = (['isReady', 'isUnhealthy', 'problem'] as const).some(
      (field) => verdict[field] !== before[field],
    );
    if (isNew) this.#report();
    if (verdict.stopReason !== null) return this.#attempt.fail(verdict.stopReason);
    this.#cancelProbe = clock.after(verdict.nextProbeMs, () => void this.#probe());
  }
}
