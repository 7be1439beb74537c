/** A simulated worker machine. */
import type { Assignment } from '../../src/tasks/model/assignment.ts';
import type { Resources } from '../../src/tasks/model/placement/resources.ts';
import type { Timing } from '../../src/tasks/model/timing.ts';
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
  readonly controller: Controller;
  readonly timing: Timing;
  faults: Faults;
}

/** A machine with clocks, a disk, processes, a network and a daemon that may be restarted. */
export class Machine {
  readonly id: string;
  readonly capacity: Resources;
  readonly tags: readonly string[];
  readonly clock: Clock;
  readonly up: Lane;
  readonly down: Lane;
  readonly directories = new Map<string, Directory>();
  readonly surroundings: SimEnvironment;
  kernel: Host;
  daemon: Daemon | null = null;
  isOn = true;
  /** True time at which the machine last resumed from suspend. */
  wokeMs = Number.NEGATIVE_INFINITY;
  readonly #processes = new Set<Process>();

  constructor(
    surroundings: SimEnvironment,
    id: string,
    shape: { capacity: Resources; tags: string[] },
  ) {
    const { random } = surroundings.world;
    this.surroundings = surroundings;
    this.id = id;
    this.capacity = shape.capacity;
    this.tags = shape.tags;
    const { clockError, delayMs } = surroundings.faults;
    this.clock = new Clock(surroundings.world, 1 + (2 * random.float() - 1) * clockError);
    this.kernel = new Host(surroundings.world, this.clock);
    const slowestMs = random.logarithmic(0.2, Math.max(0.3, delayMs));
    this.up = this.#lane(slowestMs * random.float());
    this.down = this.#lane(slowestMs * random.float());
  }

  get processes(): Iterable<Process> {
    return this.#processes;
  }

  get isAsleep(): boolean {
    return this.kernel.isPaused;
  }

  startDaemon(): void {
    if (!this.isOn || this.daemon) return;
    this.surroundings.world.note(this.id, 'daemon starts');
    this.daemon = new Daemon(this);
    this.daemon.start();
  }

  /** Kills the daemon. Its connection closes, so the controller detects this immediately. */
  crashDaemon(): void {
    if (!this.daemon) return;
    this.surroundings.world.note(this.id, 'daemon is killed');
    this.daemon.kill();
    this.daemon = null;
  }

  stopDaemon(): void {
    if (!this.daemon) return;
    this.surroundings.world.note(this.id, 'daemon stops gracefully');
    this.daemon.stop();
    this.daemon = null;
  }

  /** Simulates a power failure. Connections are dropped without being closed. */
  crash(): void {
    if (!this.isOn) return;
    this.surroundings.world.note(this.id, 'loses power');
    this.isOn = false;
    this.daemon?.link?.cut(true);
    this.daemon?.kill();
    this.daemon = null;
    this.kernel.kill();
    for (const process of this.#processes) process.vanish();
  }

  boot(): void {
    if (this.isOn) return;
    this.surroundings.world.note(this.id, 'boots');
    this.isOn = true;
    this.kernel = new Host(this.surroundings.world, this.clock);
    this.startDaemon();
  }

  /** Suspends the machine and returns a function that resumes it. */
  sleep(): () => void {
    const { world } = this.surroundings;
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
  launch(assignment: Assignment, leaseMs: number): Process {
    this.surroundings.oracle.launches(this, keyOf(assignment));
    const process = new Process(this.surroundings.world, this, assignment, leaseMs);
    this.#processes.add(process);
    return process;
  }

  processStarts(process: Process): void {
    this.surroundings.oracle.processStarts(process);
    this.daemon?.processStarts(process);
  }

  processIsOver(process: Process): void {
    this.#processes.delete(process);
    this.surroundings.oracle.processIsOver(process);
    this.daemon?.processIsOver(process);
  }

  #lane(meanMs: number): Lane {
    const { random } = this.surroundings.world;
    return { delayMs: () => random.exponential(meanMs), extraMs: 0, stalledUntilMs: 0 };
  }
}
