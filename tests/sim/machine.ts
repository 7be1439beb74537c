/** A simulated worker machine. */

import type { Gpu } from '../../src/domain/nodes/inventory.ts';
import type { Resources } from '../../src/domain/nodes/resources.ts';
import type { Assignment } from '../../src/domain/tasks/assignment.ts';
import type { Timing } from '../../src/domain/tasks/timing.ts';
import type { Controller } from './controller.ts';
import { Daemon } from './daemon.ts';
import type { Faults } from './faults.ts';
import { Clock, Host } from './host.ts';
import type { Lane } from './link.ts';
import type { Oracle } from './oracle.ts';
import { Process } from './process.ts';
import { keyOf } from './store.ts';
import type { World } from './world.ts';

/** The on-disk state of an attempt. */
export interface Directory {
  readonly assignment: Assignment;
  /** The attempt's process, or null until it is launched. Its exit status is stored on disk too. */
  process: Process | null;
}

export interface SimEnvironment {
  readonly world: World;
  readonly oracle: Oracle;
  readonly controller: Pick<Controller, 'accept'> & Partial<Pick<Controller, 'checkpoints'>>;
  readonly timing: Timing;
  faults: Faults;
}

/** A machine with clocks, a disk, processes, a network and a daemon that may be restarted. */
export class Machine {
  readonly id: string;
  readonly capacity: Resources;
  readonly tags: readonly string[];
  readonly gpus: Gpu[];
  readonly clock: Clock;
  readonly uplink: Lane;
  readonly downlink: Lane;
  readonly directories = new Map<string, Directory>();
  readonly environment: SimEnvironment;
  kernel: Host;
  daemon: Daemon | null = null;
  isOn = true;
  /** True time at which the machine last resumed from suspend. */
  wokeMs = Number.NEGATIVE_INFINITY;
  readonly #processes = new Set<Process>();

  constructor(
    environment: SimEnvironment,
    id: string,
    shape: { capacity: Resources; tags: string[]; gpus?: Gpu[] },
  ) {
    const { random } = environment.world;
    this.environment = environment;
    this.id = id;
    this.capacity = shape.capacity;
    this.tags = shape.tags;
    this.gpus = shape.gpus ?? [];
    const { clockError, delayMs } = environment.faults;
    this.clock = new Clock(environment.world, 1 + (2 * random.float() - 1) * clockError);
    this.kernel = new Host(environment.world, this.clock);
    const slowestMs = random.logarithmic(0.2, Math.max(0.3, delayMs));
    this.uplink = this.#lane(slowestMs * random.float());
    this.downlink = this.#lane(slowestMs * random.float());
  }

  get processes(): Iterable<Process> {
    return this.#processes;
  }

  get isAsleep(): boolean {
    return this.kernel.isPaused;
  }

  startDaemon(): void {
    if (!this.isOn || this.daemon) return;
    this.environment.world.note(this.id, 'daemon starts');
    this.daemon = new Daemon(this);
    this.daemon.start();
  }

  /** Kills the daemon. Its connection closes, so the controller detects this immediately. */
  crashDaemon(): void {
    if (!this.daemon) return;
    this.environment.world.note(this.id, 'daemon is killed');
    this.daemon.kill();
    this.daemon = null;
  }

  stopDaemon(): void {
    if (!this.daemon) return;
    this.environment.world.note(this.id, 'daemon stops gracefully');
    this.daemon.stop();
    this.daemon = null;
  }

  /** Simulates a power failure. Connections are dropped without being closed. */
  crash(): void {
    if (!this.isOn) return;
    this.environment.world.note(this.id, 'loses power');
    this.isOn = false;
    this.daemon?.link?.cut(true);
    this.daemon?.kill();
    this.daemon = null;
    this.kernel.kill();
    for (const process of this.#processes) process.vanish();
  }

  boot(): void {
    if (this.isOn) return;
    this.environment.world.note(this.id, 'boots');
    this.isOn = true;
    this.kernel = new Host(this.environment.world, this.clock);
    this.startDaemon();
  }

  /** Suspends the machine and returns a function that resumes it. */
  sleep(): () => void {
    const { world } = this.environment;
    const { kernel, daemon } = this;
    const sinceMs = world.nowMs;
    world.note(this.id, 'is suspended');
    kernel.pause();
    daemon?.pause();
    return () => {
      world.note(this.id, 'resumes from suspend');
      this.wokeMs = world.nowMs;
      kernel.resume(world.nowMs - sinceMs);
      daemon?.resume(world.nowMs - sinceMs);
    };
  }

  /**
   * Starts a process as the driver would. From then on, the process is independent of the daemon.
   */
  launch(assignment: Assignment, leaseMs: number, restoredMs: number): Process {
    this.environment.oracle.launches(this, keyOf(assignment));
    const process = new Process(this.environment.world, this, assignment, leaseMs, restoredMs);
    this.#processes.add(process);
    return process;
  }

  processStarted(process: Process): void {
    this.environment.oracle.processStarted(process);
    this.daemon?.processStarted(process);
  }

  processEnded(process: Process): void {
    this.#processes.delete(process);
    this.environment.oracle.processEnded(process);
    this.daemon?.processEnded(process);
  }

  #lane(meanMs: number): Lane {
    const { random } = this.environment.world;
    return { delayMs: () => random.exponential(meanMs), extraMs: 0, stalledUntilMs: 0 };
  }
}
