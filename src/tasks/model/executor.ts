import type { ClosingWay } from '../../cluster/lending/model/rules.ts';
import { formatDuration } from '../../lib/duration.ts';
import type { DataOf, LinkMessage, OutgoingMessage } from '../../platform/link/model/messages.ts';
import {
  type AttemptResult,
  attemptResult,
  type Ending,
  plainResult,
  type ResultStatus,
} from './attempt-result.ts';
import type { AttemptOutcome } from './outcome.ts';
import { addResources, noResources, subtractResources } from './placement/candidate.ts';
import { type Demand, demandOf, type Resources } from './placement/demand.ts';
import { type GpuReservation, GpuReservations } from './placement/gpu-reservations.ts';
import type { Signal } from './scheduler/outbox.ts';
import type { TaskSpec } from './spec.ts';
import { defaultTiming, type Timing } from './timing.ts';

type Phase = 'starting' | 'running' | 'exited' | 'ended';

/**
 * Of the time after which an assignment is sent again, a worker waits so much before it accepts it in words,
 * as TCP delays its acknowledgements: most attempts have begun by then, and to tell that says both.
 */
const acceptDelayShare = 1 / 10;

interface Held {
  readonly assignment: Assignment;
  readonly demand: Demand;
  phase: Phase;
  /** Why it is being ended; its result will say so whatever the exit status. */
  ending: Ending | null;
  /** When to say that it was taken; Infinity: that was said, or something that says it, too. */
  acceptAtMs: number;
  /** When to send SIGKILL; Infinity: not being ended. */
  killAtMs: number;
  timeoutAtMs: number;
  /** While it is paused, what is left of its timeout; null: it is not. */
  timeoutLeftMs: number | null;
  /** Not current any more: its end is reported to nobody. */
  stale: boolean;
  result: AttemptResult | null;
  /** The result has been reduced to what every controller can read. */
  isPlain: boolean;
  /** When to send the result again. */
  resendAtMs: number;
}

/** What this worker lends; the last word on what it takes. */
export interface Lending extends LentNow {
  readonly drivers: ReadonlySet<string>;
  readonly isolationLevels: ReadonlySet<number>;
  /** The most that the owner lets a task have between SIGTERM and SIGKILL; absent: what it asks for. */
  readonly graceMsMax?: number;
}

/**
 * The worker's machine: every attempt from its assignment until the controller has acknowledged its
 * result. It does no I/O: feed it with `handle`, call it again at `wakeAt`, carry out `drain`.
 */
export class Executor {
  readonly #timing: Timing;
  #lending: Lending;
  readonly #held = new Map<string, Held>();
  /** A newer attempt of a task that waits for the older one to be gone. */
  readonly #waiting = new Map<string, Assignment>();
  /**
   * Rejections that are not acknowledged: an assignment that comes again meanwhile must not be taken
   * any more, since the controller goes on as soon as it reads the first answer.
   */
  readonly #rejected = new Map<string, DataOf<'task_rejected'>>();
  #reserved: Resources = noResources;
  readonly #gpus = new GpuReservations();
  #leaseUntilMs = Number.NEGATIVE_INFINITY;
  #commands: ExecutorCommand[] = [];

  constructor(lending: Lending, timing: Timing = defaultTiming) {
    this.#lending = lending;
    this.#timing = timing;
  }

  /** For the register message: everything that runs or will, or whose result is not acknowledged. */
  attempts(): DataOf<'register'>['attempts'] {
    const attempts: DataOf<'register'>['attempts'] = [];
    for (const { assignment, phase, stale } of this.#held.values()) {
      const { taskId, attempt, gpus } = assignment;
      const state = phase === 'exited' ? 'running' : phase;
      const held = gpus === undefined ? {} : { gpus: [...gpus] };
      if (!stale) attempts.push({ task_id: taskId, attempt, state, ...held });
    }
    for (const { taskId, attempt } of this.#waiting.values()) {
      attempts.push({ task_id: taskId, attempt, state: 'starting' });
    }
    return attempts;
  }

  /**
   * How long the process of this attempt may run without this daemon, from now on; Infinity: without
   * end, 0 or less: it must not be started any more.
   */
  leaseLeftMs(nowMs: number, ref: { readonly taskId: string; readonly attempt: number }): number {
    const held = this.#current(ref);
    return held ? this.#leaseEndMs(held) - nowMs : 0;
  }

  /** Attempts that are not ended. */
  get activeCount(): number {
    let count = 0;
    for (const held of this.#held.values()) if (held.phase !== 'ended') count += 1;
    return count;
  }

  /** Attempts that were given back and do not run, and of which the controller has not said that it knows. */
  get returned(): readonly Assignment[] {
    return [...this.#held.values()]
      .filter(({ phase }) => phase === 'exited' || phase === 'ended')
      .filter(({ result, ending }) => (result ?? ending)?.status === 'returned')
      .map(({ assignment }) => assignment);
  }

  /** Those of them that end with their lease. */
  get exclusiveCount(): number {
    return [...this.#held.values()].filter((it) => it.phase !== 'ended' && isExclusive(it)).length;
  }

  handle(nowMs: number, input: ExecutorInput): void {
    switch (input.type) {
      case 'adopted':
        return this.#adopt(input.assignment);
      case 'message':
        return this.#message(nowMs, input.message);
      case 'lease':
        // A lease that has ended meanwhile is not revived: the controller counts on that.
        this.#tick(nowMs);
        return this.#renew(nowMs, input.sentMs);
      case 'started':
        return this.#started(nowMs, input);
      case 'unprepared': {
        const outcome = { exit_code: null, execution_ms: 0, reason: input.reason };
        return this.#ended(nowMs, { ...input, outcome, interrupted: input.lost });
      }
      case 'unhealthy': {
        const held = this.#current(input);
        if (held?.phase !== 'running' || held.ending) return;
        return this.#end(nowMs, held, 'failed', input.reason, 'SIGTERM');
      }
      case 'exited':
        return this.#exited(input);
      case 'ended':
        return this.#ended(nowMs, input);
      case 'connected':
        // What is missing in the registration is over for the controller.
        this.#rejected.clear();
        for (const held of this.#held.values()) if (held.result) this.#sendResult(nowMs, held);
        return;
      case 'lent':
        return this.#lent(nowMs, input.lent);
      case 'tick':
        return this.#tick(nowMs);
    }
  }

  wakeAt(): number | null {
    let wake = Number.POSITIVE_INFINITY;
    for (const held of this.#held.values()) wake = Math.min(wake, this.#wakeOf(held));
    return Number.isFinite(wake) ? wake : null;
  }

  drain(): readonly ExecutorCommand[] {
    const commands = this.#commands;
    this.#commands = [];
    return commands;
  }

  #wakeOf(held: Held): number {
    if (held.phase === 'ended') return held.resendAtMs;
    if (held.phase === 'exited') return held.acceptAtMs;
    const leaseEndMs = held.ending ? Number.POSITIVE_INFINITY : this.#leaseEndMs(held);
    return Math.min(held.acceptAtMs, held.timeoutAtMs, held.killAtMs, leaseEndMs);
  }

  /** When it must be gone if nothing is heard; Infinity: it need not. */
  #leaseEndMs(held: Held): number {
    // Without a lease yet (a restarted daemon) the supervisor keeps watch by itself.
    const isLeased = isExclusive(held) && Number.isFinite(this.#leaseUntilMs);
    return isLeased ? this.#leaseUntilMs : Number.POSITIVE_INFINITY;
  }

  #message(nowMs: number, message: LinkMessage): void {
    switch (message.message_type) {
      case 'task_assign':
        return this.#assigned(nowMs, message);
      case 'task_cancel':
        return this.#cancelled(nowMs, message.data);
      case 'ack':
        return this.#acknowledged(nowMs, message.data.original_message_id);
      case 'error':
        return this.#refused(nowMs, message.data);
      default:
        return;
    }
  }

  #assigned(nowMs: number, message: Extract<LinkMessage, { message_type: 'task_assign' }>): void {
    const { task } = message.data;
    // The controller validated the spec at submission; the link proves that it is the sender.
    const spec = { ...(task.payload as TaskSpec), env: task.environment };
    const assignment = {
      taskId: task.task_id,
      attempt: task.attempt,
      spec,
      leaseMs: task.lease_ms,
      ...(task.gpus === undefined ? {} : { gpus: task.gpus }),
      ...(task.account === undefined ? {} : { account: task.account }),
    };
    const rejected = this.#rejected.get(assignment.taskId);
    if (rejected?.attempt === assignment.attempt) return this.#sendRejection(rejected);
    const older = this.#held.get(assignment.taskId);
    if (older && older.assignment.attempt > assignment.attempt) return;
    if (older?.assignment.attempt === assignment.attempt) return this.#accept(nowMs, older);
    if (older) {
      // Never two attempts of one task side by side, whatever the controller has given up on.
      this.#waiting.set(assignment.taskId, assignment);
      return this.#abandon(nowMs, older);
    }
    this.#take(nowMs, assignment);
  }

  #take(nowMs: number, assignment: Assignment): void {
    const demand = demandOf(assignment.spec);
    const refusal = this.#refusal(nowMs, demand, assignment);
    if (refusal !== null) return this.#reject(assignment, refusal);
    this.#hold(assignment, demand).acceptAtMs = nowMs + this.#timing.resendMs * acceptDelayShare;
    this.#commands.push({ type: 'launch', assignment });
  }

  #reject({ taskId, attempt }: Assignment, reason: string): void {
    const rejection = { task_id: taskId, attempt, reason };
    this.#rejected.set(taskId, rejection);
    this.#sendRejection(rejection);
  }

  #sendRejection(data: DataOf<'task_rejected'>): void {
    const message_id = `${data.task_id}/${data.attempt}/rejected`;
    this.#send({ message_type: 'task_rejected', message_id, data });
  }

  /** Of two attempts of one task the older has ended: the newer is only started after that. */
  #adopt(assignment: Assignment): void {
    const other = this.#held.get(assignment.taskId);
    if (other && other.assignment.attempt > assignment.attempt) return this.#dispose(assignment);
    if (other) {
      this.#reserved = subtractResources(this.#reserved, other.demand.resources);
      this.#gpus.release(assignment.taskId);
      this.#dispose(other.assignment);
    }
    this.#hold(assignment, demandOf(assignment.spec));
  }

  #hold(assignment: Assignment, demand: Demand): Held {
    const held: Held = {
      assignment,
      demand,
      phase: 'starting',
      ending: null,
      acceptAtMs: Number.POSITIVE_INFINITY,
      killAtMs: Number.POSITIVE_INFINITY,
      timeoutAtMs: Number.POSITIVE_INFINITY,
      timeoutLeftMs: null,
      stale: false,
      result: null,
      isPlain: false,
      resendAtMs: Number.POSITIVE_INFINITY,
    };
    this.#held.set(assignment.taskId, held);
    this.#reserved = addResources(this.#reserved, demand.resources);
    this.#gpus.reserve(assignment.taskId, gpuReservation(assignment, demand));
    return held;
  }

  #refusal(nowMs: number, demand: Demand, assignment: Assignment): string | null {
    const { spec, gpus = [] } = assignment;
    const { resources, driver, isolationLevels: needed } = demand;
    const { capacity, closedBecause, drivers, isolationLevels } = this.#lending;
    if (closedBecause !== null) return closedBecause;
    const total = addResources(this.#reserved, resources);
    if (total.milliCpus > capacity.milliCpus) return 'its CPUs are in use';
    if (total.memoryBytes > capacity.memoryBytes) return 'its memory is in use';
    if (gpus.length < (demand.gpus?.count ?? 0)) return 'it was given too few GPUs';
    if (this.#gpus.conflictsWith(gpuReservation(assignment, demand))) return 'its GPUs are in use';
    if (!drivers.has(driver)) return `it has no driver ${driver}`;
    if (isolationLevels.size === 0) return 'it cannot run commands now';
    if (needed && !needed.some((level) => isolationLevels.has(level))) {
      return `it has no isolation level ${needed.join(' or ')}`;
    }
    if (spec.on_disconnect === 'exclusive' && this.#leaseUntilMs <= nowMs) {
      return 'it holds no lease';
    }
    return null;
  }

  /** What runs keeps what it has, also when less is lent from now on. */
  #lent(nowMs: number, lent: LentNow): void {
    this.#lending = { ...this.#lending, ...lent };
    for (const held of this.#held.values()) this.#follow(nowMs, held);
  }

  /** Does with an attempt what the owner of this machine wants just now. */
  #follow(nowMs: number, held: Held): void {
    const { closedBecause, whenClosed } = this.#lending;
    if (held.ending || !mayRun(held)) return;
    // Whoever uses a service would wait for hours for one that stands still.
    const isService = held.assignment.spec.lifetime === 'service';
    if (closedBecause !== null && (whenClosed === 'return' || (isService && this.#isToPause))) {
      return this.#end(nowMs, held, 'returned', closedBecause, 'SIGTERM');
    }
    if (!this.#isToPause) return this.#resume(nowMs, held);
    if (held.phase === 'running') this.#pause(nowMs, held);
  }

  get #isToPause(): boolean {
    const { closedBecause, whenClosed } = this.#lending;
    return closedBecause !== null && whenClosed === 'pause';
  }

  #pause(nowMs: number, held: Held): void {
    if (held.timeoutLeftMs !== null) return;
    const { taskId, attempt } = held.assignment;
    this.#commands.push({ type: 'pause', taskId, attempt });
    held.timeoutLeftMs = held.timeoutAtMs - nowMs;
    held.timeoutAtMs = Number.POSITIVE_INFINITY;
  }

  /** The time in between does not count for its timeout. */
  #resume(nowMs: number, held: Held): void {
    if (held.timeoutLeftMs === null) return;
    const { taskId, attempt } = held.assignment;
    this.#commands.push({ type: 'resume', taskId, attempt });
    held.timeoutAtMs = nowMs + held.timeoutLeftMs;
    held.timeoutLeftMs = null;
  }

  #accept(nowMs: number, held: Held): void {
    held.acceptAtMs = Number.POSITIVE_INFINITY;
    if (held.result) return this.#sendResult(nowMs, held);
    const { taskId, attempt } = held.assignment;
    this.#send({ message_type: 'task_accepted', data: { task_id: taskId, attempt } });
  }

  #current(ref: { readonly taskId: string; readonly attempt: number }): Held | undefined {
    const held = this.#held.get(ref.taskId);
    return held?.assignment.attempt === ref.attempt ? held : undefined;
  }

  #started(nowMs: number, input: Extract<ExecutorInput, { type: 'started' }>): void {
    const held = this.#current(input);
    if (held?.phase !== 'starting') return;
    held.phase = 'running';
    held.acceptAtMs = Number.POSITIVE_INFINITY;
    const timeoutMs = held.assignment.spec.timeout_ms ?? Number.POSITIVE_INFINITY;
    const leftMs = timeoutMs - input.runningForMs;
    held.timeoutAtMs = nowMs + leftMs;
    // If it is to stand still it is paused again: the earlier daemon may have died while it did that.
    if (input.isPaused && !this.#isToPause) held.timeoutLeftMs = leftMs;
    // Its supervisor has the lease of the moment of its launch; there may be a newer one.
    this.#renewOne(nowMs, held);
    this.#follow(nowMs, held);
    if (held.stale) return;
    const data = {
      task_id: input.taskId,
      attempt: input.attempt,
      started_at: input.startedAtWallMs,
    };
    this.#send({ message_type: 'task_progress', data });
  }

  #exited(input: { readonly taskId: string; readonly attempt: number }): void {
    const held = this.#current(input);
    if (held && mayRun(held)) held.phase = 'exited';
  }

  #ended(nowMs: number, input: Omit<Extract<ExecutorInput, { type: 'ended' }>, 'type'>): void {
    const held = this.#current(input);
    if (!held || held.phase === 'ended') return;
    held.phase = 'ended';
    this.#reserved = subtractResources(this.#reserved, held.demand.resources);
    this.#gpus.release(held.assignment.taskId);
    if (held.stale) return this.#retire(nowMs, held);
    const { assignment, ending } = held;
    held.result = attemptResult(assignment, ending, input.outcome, input.interrupted);
    this.#sendResult(nowMs, held);
  }

  #sendResult(nowMs: number, held: Held): void {
    if (!held.result) return;
    held.resendAtMs = nowMs + this.#timing.resendMs;
    const { task_id: taskId, attempt } = held.result;
    this.#send({
      message_type: 'task_result',
      message_id: `${taskId}/${attempt}/result`,
      data: held.result,
    });
  }

  /** The controller could not read a message. A result that it will never read must not be its last word. */
  #refused(nowMs: number, error: DataOf<'error'>): void {
    const [taskId = '', attempt, kind] = error.original_message_id?.split('/') ?? [];
    const held = this.#current({ taskId, attempt: Number(attempt) });
    if (kind !== 'result' || !held?.result || held.isPlain) return;
    held.isPlain = true;
    held.result = plainResult(held.result, error.detail ?? error.message);
    this.#sendResult(nowMs, held);
  }

  /** The controller has stored what the message with this id said. */
  #acknowledged(nowMs: number, messageId: string): void {
    const [taskId = '', attempt, kind] = messageId.split('/');
    const held = this.#current({ taskId, attempt: Number(attempt) });
    if (kind === 'result' && held?.result) this.#retire(nowMs, held);
    const isRejected = this.#rejected.get(taskId)?.attempt === Number(attempt);
    if (kind === 'rejected' && isRejected) this.#rejected.delete(taskId);
  }

  /** Forgets an attempt that has ended, and starts the newer one that waited for it. */
  #retire(nowMs: number, held: Held): void {
    const { taskId } = held.assignment;
    this.#held.delete(taskId);
    this.#dispose(held.assignment);
    const next = this.#waiting.get(taskId);
    if (!next) return;
    this.#waiting.delete(taskId);
    this.#take(nowMs, next);
  }

  #dispose({ taskId, attempt }: Assignment): void {
    this.#commands.push({ type: 'retire', taskId, attempt });
  }

  #cancelled(nowMs: number, data: DataOf<'task_cancel'>): void {
    const waiting = this.#waiting.get(data.task_id);
    if (waiting?.attempt === data.attempt) {
      this.#waiting.delete(data.task_id);
      return data.stale ? undefined : this.#reject(waiting, 'cancelled before it was started');
    }
    const held = this.#current({ taskId: data.task_id, attempt: data.attempt });
    if (!held) return;
    if (data.stale) return this.#abandon(nowMs, held);
    if (!mayRun(held)) return;
    this.#end(nowMs, held, 'cancelled', 'cancelled', data.signal);
  }

  /** The controller has moved on: end it without a word. */
  #abandon(nowMs: number, held: Held): void {
    held.stale = true;
    held.acceptAtMs = Number.POSITIVE_INFINITY;
    if (held.phase === 'ended') return this.#retire(nowMs, held);
    if (mayRun(held)) this.#end(nowMs, held, 'lost', 'replaced by a newer attempt', 'SIGKILL');
  }

  #end(nowMs: number, held: Held, status: ResultStatus, reason: string, signal: Signal): void {
    held.ending ??= { status, reason };
    const { taskId, attempt } = held.assignment;
    this.#commands.push({ type: 'signal', taskId, attempt, signal });
    // A stopped process takes no other signal than SIGKILL.
    this.#resume(nowMs, held);
    const graceEndMs =
      nowMs + (signal === 'SIGKILL' ? this.#timing.killGraceMs : this.#graceMs(held));
    // No grace past the lease.
    const killAtMs = Math.min(graceEndMs, Math.max(nowMs, this.#leaseEndMs(held)));
    // After SIGKILL too: a process in an uninterruptible wait may need it again.
    held.killAtMs = signal === 'SIGKILL' ? graceEndMs : Math.min(held.killAtMs, killAtMs);
    held.timeoutAtMs = Number.POSITIVE_INFINITY;
  }

  #graceMs({ assignment: { spec } }: Held): number {
    const { graceMsMax = Number.POSITIVE_INFINITY } = this.#lending;
    return Math.min(spec.grace_ms ?? this.#timing.killGraceMs, graceMsMax);
  }

  #renew(nowMs: number, sentMs: number): void {
    this.#leaseUntilMs = Math.max(this.#leaseUntilMs, sentMs + this.#timing.leaseMs);
    for (const held of this.#held.values()) this.#renewOne(nowMs, held);
  }

  #renewOne(nowMs: number, held: Held): void {
    const leaseEndMs = this.#leaseEndMs(held);
    if (held.phase !== 'running' || held.ending || !Number.isFinite(leaseEndMs)) return;
    const { taskId, attempt } = held.assignment;
    const remainingMs = Math.max(0, leaseEndMs - nowMs);
    this.#commands.push({ type: 'renew', taskId, attempt, remainingMs });
  }

  #tick(nowMs: number): void {
    for (const held of [...this.#held.values()]) {
      if (held.phase !== 'ended' && held.acceptAtMs <= nowMs) this.#accept(nowMs, held);
      if (this.#wakeOf(held) > nowMs) continue;
      if (held.phase === 'ended') this.#sendResult(nowMs, held);
      else if (held.killAtMs <= nowMs) this.#end(nowMs, held, 'lost', '', 'SIGKILL');
      else if (held.timeoutAtMs <= nowMs) {
        const limit = `timed out after ${formatDuration(held.assignment.spec.timeout_ms ?? 0)}`;
        this.#end(nowMs, held, 'timeout', limit, 'SIGTERM');
      } else
        this.#end(nowMs, held, 'lost', 'its lease ended while the node was cut off', 'SIGKILL');
    }
  }

  #send(draft: OutgoingMessage): void {
    this.#commands.push({ type: 'send', draft });
  }
}

function gpuReservation({ gpus = [] }: Assignment, demand: Demand): GpuReservation {
  return { uuids: gpus, memoryBytes: demand.gpus?.memoryBytes ?? null };
}

/** Is there a process, or will there be one? */
function mayRun({ phase }: Held): boolean {
  return phase === 'starting' || phase === 'running';
}

function isExclusive(held: Held): boolean {
  return held.assignment.spec.on_disconnect === 'exclusive';
}

/** How the owner of this machine lends it just now. */
export interface LentNow {
  readonly capacity: Resources;
  /** Why it takes nothing new; null: it does. */
  readonly closedBecause: string | null;
  /** What becomes of running attempts while it is closed. */
  readonly whenClosed: ClosingWay;
}

/** One assignment as the worker keeps it. */
export interface Assignment {
  readonly taskId: string;
  readonly attempt: number;
  readonly spec: TaskSpec;
  readonly leaseMs: number;
  /** UUIDs of the GPUs reserved for it. */
  readonly gpus?: readonly string[];
  /** Whose it is, and so which caches it finds. */
  readonly account?: string;
  /** Where it listens, by the names of its spec: chosen by the node when it starts. */
  readonly ports?: Readonly<Record<string, number>>;
}

/** What may happen to a worker. Times are monotonic ms. */
export type ExecutorInput =
  /** After a restart of the daemon: an attempt that an earlier one had launched. */
  | { readonly type: 'adopted'; readonly assignment: Assignment }
  | { readonly type: 'message'; readonly message: LinkMessage }
  /** The controller answered a register or heartbeat that left this worker at `sentMs`. */
  | { readonly type: 'lease'; readonly sentMs: number }
  | {
      readonly type: 'started';
      readonly taskId: string;
      readonly attempt: number;
      readonly startedAtWallMs: number;
      /** Since then, without pauses; more than 0 when an earlier daemon started it. */
      readonly runningForMs: number;
      /** An earlier daemon has paused it. */
      readonly isPaused?: boolean;
    }
  /** Inputs could not be fetched, or the process not be started. */
  | {
      readonly type: 'unprepared';
      readonly taskId: string;
      readonly attempt: number;
      readonly reason: string;
      readonly lost: boolean;
    }
  /** It runs, and does not do what it is for. */
  | {
      readonly type: 'unhealthy';
      readonly taskId: string;
      readonly attempt: number;
      readonly reason: string;
    }
  /** The process tree is gone: time, leases and signals matter no more. Its outputs are being stored. */
  | { readonly type: 'exited'; readonly taskId: string; readonly attempt: number }
  /** Its outputs are stored. `interrupted`: how it ended is not known. */
  | {
      readonly type: 'ended';
      readonly taskId: string;
      readonly attempt: number;
      readonly outcome: AttemptOutcome;
      readonly interrupted: boolean;
    }
  | { readonly type: 'connected' }
  | { readonly type: 'lent'; readonly lent: LentNow }
  | { readonly type: 'tick' };

/** What the worker must do. `launch` and `discard` are per attempt and carried out in order. */
export type ExecutorCommand =
  | { readonly type: 'launch'; readonly assignment: Assignment }
  | {
      readonly type: 'signal';
      readonly taskId: string;
      readonly attempt: number;
      readonly signal: Signal;
    }
  /** Its processes are to stop where they are, or to go on. */
  | {
      readonly type: 'pause' | 'resume';
      readonly taskId: string;
      readonly attempt: number;
    }
  /** The controller has the result: the folder becomes history. */
  | { readonly type: 'retire'; readonly taskId: string; readonly attempt: number }
  /** The process may run on for this long without this daemon. */
  | {
      readonly type: 'renew';
      readonly taskId: string;
      readonly attempt: number;
      readonly remainingMs: number;
    }
  | { readonly type: 'send'; readonly draft: OutgoingMessage };
