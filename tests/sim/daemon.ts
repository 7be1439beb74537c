/** The simulated worker daemon, which wraps the production executor. */

import { features } from '../../src/core/scheduler/placement/demand.ts';
import { defaultPolicy } from '../../src/core/scheduler/placement/node-policy.ts';
import { Executor } from '../../src/core/worker/model/executor.ts';
import type {
  ExecutorCommand,
  ExecutorInput,
} from '../../src/core/worker/model/executor-protocol.ts';
import type { NodePolicy } from '../../src/domain/nodes/policy.ts';
import type { Assignment } from '../../src/domain/tasks/assignment.ts';
import type { Readiness } from '../../src/domain/tasks/outcome.ts';
import { BundleQueue } from '../../src/execution/model/bundle-queue.ts';
import type {
  DataOf,
  LinkMessage,
  OutgoingMessage,
} from '../../src/platform/link/model/messages.ts';
import { restoreCheckpoint, saveCheckpoint } from './checkpoints.ts';
import { Host } from './host.ts';
import type { Directory, Machine } from './machine.ts';
import { detectionMsMax, type Process } from './process.ts';
import type { Session } from './session.ts';
import { type AttemptKey, keyOf } from './store.ts';
import type { Timer, World } from './world.ts';

/** Bounds of the reconnection backoff. */
const backOffMinMs = 500;
const backOffMaxMs = 30_000;
const healthCheckMs = 1000;
const policy: NodePolicy = { ...defaultPolicy, network_features: ['ports'] };

/** State of an attempt from its assignment until it is retired. */
interface TrackedAttempt {
  readonly assignment: Assignment;
  directory: Directory | null;
  readiness: Readiness | null;
  isAborted: boolean;
  hasEnded: boolean;
  inputsMs: number;
}

/**
 * Drives the production executor in the same way as the real worker and its control link client.
 */
export class Daemon {
  readonly machine: Machine;
  readonly host: Host;
  readonly executor: Executor;
  readonly #world: World;
  readonly #activeAttempts = new Map<string, TrackedAttempt>();
  readonly #bundles = new BundleQueue({
    after: (delayMs, run) => {
      const timer = this.host.after(delayMs, run);
      return () => void (timer.cancelled = true);
    },
  });
  readonly #rejected = new Set<string>();
  /** Send time of each unacknowledged registration and heartbeat, by message ID. */
  readonly #unacknowledged = new Map<string, number>();
  link: Session | null = null;
  /**
   * Time since which the daemon has been able to enforce lease expiry. Infinity until it first has
   * a lease.
   */
  enforcesLeaseSinceMs = Number.POSITIVE_INFINITY;
  #failures = 0;
  #timer: Timer = { cancelled: false };
  #consecutiveTicks = 0;

  constructor(machine: Machine) {
    const { world, timing } = machine.environment;
    this.machine = machine;
    this.#world = world;
    this.host = new Host(world, machine.clock);
    const lending = {
      capacity: machine.capacity,
      closedReason: null,
      whenClosed: 'finish' as const,
      drivers: new Set(['exec']),
      isolationLevels: new Set(['none', 'sandbox'] as const),
      policy,
    };
    this.executor = new Executor(lending, timing);
  }

  start(): void {
    for (const directory of this.machine.directories.values()) this.#adopt(directory);
    this.#dial();
    this.#scheduleHeartbeat();
  }

  pause(): void {
    this.host.pause();
  }

  resume(sleptMs: number): void {
    if (Number.isFinite(this.enforcesLeaseSinceMs)) this.enforcesLeaseSinceMs = this.#world.nowMs;
    this.host.resume(sleptMs);
  }

  kill(): void {
    this.host.kill();
    this.link?.closeByWorker();
    this.link = null;
  }

  stop(): void {
    this.#heartbeat('stopping');
    this.kill();
  }

  processStarted(process: Process): void {
    if (this.#activeAttempts.has(process.key)) this.#deliverInput(1, () => this.#started(process));
  }

  processEnded(process: Process): void {
    if (!this.#activeAttempts.has(process.key)) return;
    this.#deliverInput(this.#world.random.integer(1, detectionMsMax), () => this.#exited(process));
  }

  /** Delivers a process event as external input, not as a timer of the daemon. */
  #deliverInput(delayMs: number, run: () => void): void {
    this.#world.after(delayMs, () => this.host.whenAwake(run));
  }

  #handle(input: ExecutorInput): void {
    this.executor.handle(this.machine.clock.now(), input);
    for (const command of this.executor.drain()) this.#perform(command);
    this.#arm();
  }

  #arm(): void {
    this.#timer.cancelled = true;
    const wakeAt = this.executor.wakeAt();
    if (wakeAt === null) return;
    const delayMs = wakeAt - this.machine.clock.now();
    this.#consecutiveTicks = delayMs <= 0 ? this.#consecutiveTicks + 1 : 0;
    if (this.#consecutiveTicks > 100)
      this.#world.fail(`the executor of ${this.machine.id} never becomes idle`);
    this.#timer = this.host.after(Math.max(0, delayMs), () => this.#handle({ type: 'tick' }));
  }

  #perform(command: ExecutorCommand): void {
    switch (command.type) {
      case 'save_ending':
        // A restarted daemon forgets the reason, as after a crash just before this write.
        return;
      case 'keep_stopped':
        // The simulation has no local restarts of replicas.
        return;
      case 'send':
        return this.#send(command.draft);
      case 'launch':
        return this.#launch(command.assignment);
      case 'signal':
        return this.#signal(command);
      case 'give_back':
        return this.#bundles.giveBack(keyOf(command));
      case 'renew':
        return this.#renew(command);
      case 'retire':
        return this.#retire(command);
      case 'pause':
      case 'resume':
        return this.#world.fail(
          `${this.machine.id} got a pause or resume command, but lending is not simulated`,
        );
    }
  }

  #send(draft: OutgoingMessage): void {
    if (draft.message_type === 'task_rejected') this.#reportRejection(draft.data);
    this.link?.toController(draft);
  }

  #reportRejection(data: DataOf<'task_rejected'>): void {
    const key = `${data.task_id}/${data.attempt}`;
    if (this.#rejected.has(key) || !/^not enough free |in use$/.test(data.reason)) return;
    this.#rejected.add(key);
    const activeAttempts = [...this.#activeAttempts.values()].filter(({ hasEnded }) => !hasEnded);
    const slots = new Map(
      activeAttempts.map(({ assignment }) => [
        assignment.bundle ?? keyOf(assignment),
        assignment.spec,
      ]),
    );
    this.machine.environment.oracle.rejects(this.machine, data, [...slots.values()]);
  }

  #track(assignment: Assignment): TrackedAttempt {
    const activeAttempts: TrackedAttempt = {
      assignment,
      directory: null,
      readiness: null,
      isAborted: false,
      hasEnded: false,
      inputsMs: 0,
    };
    this.#activeAttempts.set(keyOf(assignment), activeAttempts);
    return activeAttempts;
  }

  #launch(assignment: Assignment): void {
    const { random } = this.#world;
    const activeAttempts = this.#track(assignment);
    const { unprepared } = this.machine.environment.faults;
    const prepareMs = this.#filesMs();
    activeAttempts.inputsMs = Math.round(prepareMs);
    this.host.after(random.integer(0, 3), () => {
      activeAttempts.directory = { assignment, process: null };
      this.machine.directories.set(keyOf(assignment), activeAttempts.directory);
      const start = (restoredMs = 0) => {
        const leaseMs = this.executor.leaseLeftMs(this.machine.clock.now(), assignment);
        if (leaseMs <= 0) return this.#unprepared(assignment, true);
        const failure = activeAttempts.isAborted || random.chance(unprepared);
        if (failure) this.#unprepared(assignment, !activeAttempts.isAborted && random.chance(0.5));
        else if (activeAttempts.directory) {
          activeAttempts.directory.process = this.machine.launch(assignment, leaseMs, restoredMs);
        }
      };
      const giveBack = () => this.#unprepared(assignment, true, true);
      this.host.after(prepareMs, () => {
        if (assignment.spec.checkpoint) restoreCheckpoint(this, assignment, start);
        else if (assignment.bundle === undefined) start();
        else
          this.#bundles.enter(
            assignment.bundle,
            keyOf(assignment),
            { start, giveBack },
            assignment.bundleWaitMs,
          );
      });
    });
  }

  #started(process: Process): void {
    const runningForMs = (this.#world.nowMs - process.startedMs) * this.machine.clock.rate;
    const { taskId, attempt } = process.assignment;
    const startedAtWallMs = this.machine.clock.wallNow() - runningForMs;
    this.#handle({ type: 'started', taskId, attempt, startedAtWallMs, runningForMs });
    if (process.assignment.spec.ports) this.#checkHealth(process);
  }

  /** Reports each change of a process's readiness, until the process is ready. */
  #checkHealth(process: Process): void {
    const tracked = this.#activeAttempts.get(process.key);
    if (!tracked || !process.isAlive) return;
    const readiness = { is_ready: process.hasListened, ports: { http: 8080 } };
    if (readiness.is_ready !== tracked.readiness?.is_ready) {
      tracked.readiness = readiness;
      const { taskId, attempt } = process.assignment;
      this.#send({ message_type: 'task_progress', data: { task_id: taskId, attempt, readiness } });
    }
    if (!readiness.is_ready) this.host.after(healthCheckMs, () => this.#checkHealth(process));
  }

  #unprepared({ taskId, attempt }: Assignment, lost: boolean, isGivenBack = false): void {
    const reason = 'it could not be prepared';
    this.#markEnded({ taskId, attempt });
    this.#handle({ type: 'unprepared', taskId, attempt, reason, lost, isGivenBack });
    this.#bundles.leave(keyOf({ taskId, attempt }));
  }

  #adopt(directory: Directory): void {
    const activeAttempts = this.#track(directory.assignment);
    activeAttempts.directory = directory;
    const { bundle } = directory.assignment;
    if (bundle !== undefined) this.#bundles.adopt(bundle, keyOf(directory.assignment));
    this.#handle({ type: 'adopted', assignment: directory.assignment });
    this.host.after(this.#world.random.integer(1, 20), () => {
      if (!directory.process) return this.#unprepared(directory.assignment, true);
      if (directory.process.startedMs >= 0) this.#started(directory.process);
      if (directory.process.hasEnded) this.#exited(directory.process);
    });
  }

  #exited(process: Process): void {
    const { taskId, attempt } = process.assignment;
    this.#handle({ type: 'exited', taskId, attempt });
    this.#bundles.leave(process.key);
    this.host.after(this.#filesMs(), () => {
      if (process.assignment.spec.checkpoint)
        saveCheckpoint(this, process, () => this.#ended(process));
      else this.#ended(process);
    });
  }

  /** Returns a random duration for fetching inputs or storing outputs. */
  #filesMs(): number {
    const { random } = this.#world;
    const { filesMs } = this.machine.environment.faults;
    return random.chance(0.3) ? random.logarithmic(10, filesMs) : random.integer(0, 30);
  }

  #ended({ assignment, exit }: Process): void {
    const { taskId, attempt } = assignment;
    const reason = exit === null ? 'its runner was lost' : 'the lease of the attempt expired';
    const interrupted = exit?.isLeaseExpired ?? true;
    const outcome = {
      exit_code: exit?.exitCode ?? null,
      ...(exit?.signal === undefined ? {} : { signal: exit.signal }),
      execution_ms: exit?.runMs ?? 0,
      transfers: { inputs: { ms: this.#activeAttempts.get(keyOf(assignment))?.inputsMs ?? 0 } },
      ...(interrupted ? { reason } : {}),
    };
    this.#markEnded({ taskId, attempt });
    this.#handle({ type: 'ended', taskId, attempt, outcome, interrupted });
  }

  #markEnded(key: AttemptKey): void {
    const activeAttempts = this.#activeAttempts.get(keyOf(key));
    if (activeAttempts) activeAttempts.hasEnded = true;
  }

  #signal(command: Extract<ExecutorCommand, { type: 'signal' }>): void {
    const activeAttempts = this.#activeAttempts.get(keyOf(command));
    if (!activeAttempts) return;
    activeAttempts.isAborted = true;
    this.#bundles.giveBack(keyOf(command));
    activeAttempts.directory?.process?.signal(command.signal);
  }

  #renew(command: Extract<ExecutorCommand, { type: 'renew' }>): void {
    const process = this.#activeAttempts.get(keyOf(command))?.directory?.process;
    if (!process)
      this.#world.fail(`the lease of ${keyOf(command)} is renewed before its process exists`);
    process.renewLease(this.machine.clock.now() + command.remainingMs);
  }

  #retire(command: Extract<ExecutorCommand, { type: 'retire' }>): void {
    const { oracle } = this.machine.environment;
    oracle.retired(this.machine, command);
    this.#activeAttempts.delete(keyOf(command));
    const { random } = this.#world;
    this.host.after(random.chance(0.1) ? 2000 : random.integer(0, 30), () => {
      this.machine.directories.delete(keyOf(command));
    });
  }

  #dial(): void {
    const { controller, world } = this.machine.environment;
    const isBlocked = Math.max(
      this.machine.uplink.stalledUntilMs,
      this.machine.downlink.stalledUntilMs,
    );
    const roundTripMs = this.machine.uplink.delayMs() + this.machine.downlink.delayMs();
    const waitMs = isBlocked > world.nowMs ? 10_000 : roundTripMs;
    this.host.after(waitMs, () => {
      if (isBlocked > world.nowMs) return this.#retry();
      const session = controller.accept(this.machine, {
        host: this.host,
        message: (message) => this.#receive(session, message),
        closed: () => this.#closed(session),
      });
      if (!session) return this.#retry();
      this.#opened(session);
    });
  }

  #opened(session: Session): void {
    this.#world.note(this.machine.id, `link ${session.id} is open`);
    this.link = session;
    this.#unacknowledged.clear();
    const { tags, capacity, environment } = this.machine;
    const sentMs = this.machine.clock.now();
    const messageId = session.toController({
      message_type: 'register',
      data: {
        device_info: {
          hostname: this.machine.id,
          platform: 'linux',
          architecture: 'x64',
          role: 'worker',
          version: '0.1.0',
        },
        hardware_specs: {
          cpu_cores: capacity.milliCpus / 1000,
          memory_total: capacity.memoryBytes,
          disk_space: 2 ** 40,
          network_interfaces: [],
          gpus: this.machine.gpus,
        },
        capabilities: [...tags],
        drivers: ['exec'],
        features: [...features],
        policy,
        isolation_levels: [0, 2],
        attempts: this.executor.attempts().map((one) => {
          const { readiness } = this.#activeAttempts.get(`${one.task_id}/${one.attempt}`) ?? {};
          return readiness ? { ...one, readiness } : one;
        }),
        heartbeat_ms: environment.timing.heartbeatMs,
        addresses: [],
        https_port: 0,
      },
    });
    this.#unacknowledged.set(messageId, sentMs);
  }

  #closed(session: Session | null): void {
    if (!session || session !== this.link) return;
    this.#world.note(this.machine.id, `link ${session.id} is closed`);
    session.closeByWorker();
    this.link = null;
    this.#retry();
  }

  #retry(): void {
    const ceilingMs = Math.min(backOffMaxMs, backOffMinMs * 2 ** Math.min(this.#failures, 10));
    this.#failures += 1;
    this.host.after(ceilingMs / 2 + (this.#world.random.float() * ceilingMs) / 2, () =>
      this.#dial(),
    );
  }

  #scheduleHeartbeat(): void {
    this.host.after(this.machine.environment.timing.heartbeatMs, () => {
      this.#heartbeat('online');
      this.#scheduleHeartbeat();
    });
  }

  #heartbeat(status: 'online' | 'stopping'): void {
    const sentMs = this.machine.clock.now();
    const messageId = this.link?.toController({
      message_type: 'heartbeat',
      data: {
        system_metrics: { disk_free_bytes: 2 ** 40 },
        gpus: this.machine.gpus,
        status,
        active_tasks: this.executor.activeCount,
        last_activity: null,
      },
    });
    if (messageId !== undefined) this.#unacknowledged.set(messageId, sentMs);
  }

  /** Handles a message from the controller. Messages from an abandoned session are ignored. */
  #receive(session: Session | null, message: LinkMessage): void {
    if (!session || session !== this.link) return;
    if (message.message_type === 'ack') {
      const sentMs = this.#unacknowledged.get(message.data.original_message_id);
      if (sentMs !== undefined) {
        this.#unacknowledged.delete(message.data.original_message_id);
        this.#failures = 0;
        this.enforcesLeaseSinceMs = Math.min(this.enforcesLeaseSinceMs, this.#world.nowMs);
        this.#handle({ type: 'lease', sentMs });
        if (isRegistration(message)) this.#handle({ type: 'connected' });
        return;
      }
    }
    if (message.message_type === 'task_cancel') {
      this.machine.environment.oracle.cancelDelivered(this, message.data);
    }
    if (message.message_type === 'task_recall')
      this.#bundles.giveBack(
        keyOf({ taskId: message.data.task_id, attempt: message.data.attempt }),
      );
    this.#handle({ type: 'message', message });
  }
}

function isRegistration(message: Extract<LinkMessage, { message_type: 'ack' }>): boolean {
  const { result } = message.data;
  return typeof result === 'object' && result !== null && 'registered' in result;
}
