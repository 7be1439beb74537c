/** A simulated task process and its runner. */

import type { Signal } from '../../src/core/scheduler/outbox.ts';
import type { Assignment } from '../../src/domain/tasks/assignment.ts';
import type { Machine } from './machine.ts';
import type { World } from './world.ts';

/** Behaviour of a simulated command. It is encoded in the task's command line. */
export interface Behaviour {
  readonly runMs: number;
  readonly exitCode: number;
  /** How the process reacts to SIGTERM. */
  readonly onTerm: 'dies' | 'ignores' | 'exits';
}

export function commandOf({ runMs, exitCode, onTerm }: Behaviour): string[] {
  return ['sim', String(runMs), String(exitCode), onTerm];
}

export function behaviourOf([, runMs, exitCode, onTerm]: readonly string[]): Behaviour {
  // `commandOf` builds every command, so `onTerm` is valid.
  return {
    runMs: Number(runMs),
    exitCode: Number(exitCode),
    onTerm: onTerm as Behaviour['onTerm'],
  };
}

export interface Exit {
  readonly exitCode: number | null;
  readonly signal?: string;
  readonly runMs: number;
  /** Whether the runner killed the process because its lease expired. */
  readonly isLeaseExpired: boolean;
}

/** Time after which a process with ports accepts connections. */
export const listenMs = 3000;
/** Maximum time for a runner to detect lease expiry. */
export const watchdogMs = 1000;
/** Maximum time for a daemon to detect that a process has exited. */
export const detectionMsMax = 20;
/** Maximum time for a daemon to act after lease expiry. */
const daemonMsMax = 100;
/** Allows for rounding in the comparison of times. */
const graceSlackMs = 1;
/** Maximum time for the kernel to kill a process. */
export const killMsMax = 2000;

/**
 * A process and its runner. The runner outlives the daemon, writes the exit status to disk,
 * and kills the process when its lease expires.
 */
export class Process {
  readonly assignment: Assignment;
  readonly machine: Machine;
  /** The work of earlier attempts that the process has read from its checkpoint. */
  readonly restoredMs: number;
  readonly #world: World;
  readonly #behaviour: Behaviour;
  startedMs = -1;
  endedMs = -1;
  /** Null while the process runs, and also if its runner died with it. */
  exit: Exit | null = null;
  /** Lease expiry on the machine's clock, or null if the process needs no lease. */
  #leaseUntilMs: number | null;
  #isDying = false;
  #isSignalled = false;
  /** Time of the first SIGTERM on the machine's clock. */
  #termMs = Number.POSITIVE_INFINITY;
  #waitingSignals: Signal[] = [];

  /** @param leaseMs Remaining lease time, or Infinity if the process needs no lease. */
  constructor(
    world: World,
    machine: Machine,
    assignment: Assignment,
    leaseMs: number,
    restoredMs: number,
  ) {
    this.#world = world;
    this.machine = machine;
    this.assignment = assignment;
    this.restoredMs = restoredMs;
    this.#behaviour = behaviourOf(assignment.spec.command);
    this.#leaseUntilMs = Number.isFinite(leaseMs) ? machine.clock.now() + leaseMs : null;
    machine.kernel.after(world.random.integer(1, 20), () => this.#start());
  }

  get isAlive(): boolean {
    return this.startedMs >= 0 && this.endedMs < 0;
  }

  /** Whether the process has run long enough to accept connections. It may have ended since. */
  get hasListened(): boolean {
    const untilMs = this.hasEnded ? this.endedMs : this.#world.nowMs;
    return this.startedMs >= 0 && untilMs - this.startedMs >= listenMs;
  }

  get hasEnded(): boolean {
    return this.endedMs >= 0;
  }

  get key(): string {
    return `${this.assignment.taskId}/${this.assignment.attempt}`;
  }

  signal(signal: Signal): void {
    if (this.hasEnded) return;
    this.#checkGracePeriod(signal);
    this.#isSignalled = true;
    if (this.startedMs < 0) {
      this.#waitingSignals.push(signal);
      return;
    }
    const { onTerm } = this.#behaviour;
    if (signal === 'SIGKILL') this.#die('SIGKILL', killMsMax);
    else if (onTerm === 'dies') this.#die(signal, 50);
    else if (onTerm === 'exits') this.#exitSoon(0);
  }

  /** Only an exclusive attempt may be killed without SIGTERM and a grace period. */
  #checkGracePeriod(signal: Signal): void {
    const nowMs = this.machine.clock.now();
    if (signal === 'SIGTERM') this.#termMs = Math.min(this.#termMs, nowMs);
    if (signal !== 'SIGKILL' || this.assignment.spec.on_disconnect === 'exclusive') return;
    if (this.machine.environment.oracle.mayEvict(this.machine.id, this.assignment.spec)) return;
    if (nowMs - this.#termMs >= this.machine.environment.timing.killGraceMs - graceSlackMs) return;
    this.#world.fail(`${this.key} is killed without its grace period`);
  }

  renewLease(untilMs: number): void {
    this.#leaseUntilMs = untilMs;
  }

  /**
   * Ends the process without an exit status, as when its runner is killed or the machine loses
   * power.
   */
  vanish(): void {
    if (this.hasEnded) return;
    this.endedMs = this.#world.nowMs;
    this.#world.note(this.machine.id, `process ${this.key} vanished`);
    this.machine.processEnded(this);
  }

  /** Time since the lease expired. Negative while the lease is valid. */
  get #overdueMs(): number {
    return this.machine.clock.now() - (this.#leaseUntilMs ?? Number.POSITIVE_INFINITY);
  }

  #start(): void {
    if (this.hasEnded) return;
    if (this.#overdueMs >= 0) {
      return this.#end({ exitCode: null, signal: 'SIGKILL', runMs: 0, isLeaseExpired: true });
    }
    if (this.#leaseUntilMs !== null) this.#watch();
    this.startedMs = this.#world.nowMs;
    this.#world.note(this.machine.id, `process ${this.key} starts`);
    this.machine.processStarted(this);
    this.machine.kernel.after(this.#behaviour.runMs - this.restoredMs, () => {
      this.#end({
        exitCode: this.#behaviour.exitCode,
        runMs: this.#ranMs(),
        isLeaseExpired: false,
      });
    });
    for (const signal of this.#waitingSignals) this.signal(signal);
  }

  /**
   * The runner's watchdog, which checks the lease every second, and thus soon after a resume.
   */
  #watch(): void {
    if (this.hasEnded) return;
    if (this.#overdueMs >= 0) {
      if (!this.#isSignalled && this.#overdueMs > daemonMsMax)
        this.machine.environment.oracle.runnerKilled(this);
      this.#die('SIGKILL', killMsMax, true);
    }
    this.machine.kernel.after(watchdogMs, () => this.#watch());
  }

  #die(signal: string, slowestMs: number, isLeaseExpired = false): void {
    if (this.#isDying && signal !== 'SIGKILL') return;
    this.#isDying = true;
    const delayMs = this.#world.random.logarithmic(1, slowestMs);
    this.machine.kernel.after(delayMs, () => {
      this.#end({ exitCode: null, signal, runMs: this.#ranMs(), isLeaseExpired });
    });
  }

  #exitSoon(exitCode: number): void {
    if (this.#isDying) return;
    this.#isDying = true;
    const delayMs = this.#world.random.integer(1, 1000);
    this.machine.kernel.after(delayMs, () =>
      this.#end({ exitCode, runMs: this.#ranMs(), isLeaseExpired: false }),
    );
  }

  #ranMs(): number {
    return Math.round((this.#world.nowMs - this.startedMs) * this.machine.clock.rate);
  }

  #end(exit: Exit): void {
    if (this.hasEnded) return;
    this.endedMs = this.#world.nowMs;
    this.exit = exit;
    this.#world.note(
      this.machine.id,
      `process ${this.key} ends with ${exit.exitCode ?? exit.signal}`,
    );
    this.machine.processEnded(this);
  }
}
