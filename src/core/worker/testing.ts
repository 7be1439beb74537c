/** A test harness for the executor. */

import type { Assignment } from '../../domain/tasks/assignment.ts';
import type { AttemptOutcome } from '../../domain/tasks/outcome.ts';
import type { TaskSpec } from '../../domain/tasks/spec.ts';
import type { OutgoingMessage } from '../../platform/link/model/messages.ts';
import { assignDraft, cancelDraft, type Signal } from '../scheduler/outbox.ts';
import { defaultPolicy } from '../scheduler/placement/node-policy.ts';
import { failure, message, newRecord, success } from '../scheduler/testing/cluster.ts';
import { Executor } from './model/executor.ts';
import type { ExecutorCommand, ExecutorInput } from './model/executor-protocol.ts';
import type { CurrentLending } from './model/lending.ts';

/** An executor with a fake clock, and helpers for controller and driver events. */
export class TestWorker {
  executor: Executor;
  nowMs = 1000;
  /** The statuses that were saved for a later daemon. */
  readonly savedEndings: string[] = [];
  #done: string[] = [];

  constructor(
    cpus = 4,
    graceMsMax = Number.POSITIVE_INFINITY,
    policy = { ...defaultPolicy, allow_unisolated: true },
  ) {
    this.executor = new Executor({
      capacity: { milliCpus: cpus * 1000, memoryBytes: 2 ** 32 },
      closedReason: null,
      whenClosed: 'finish',
      drivers: new Set(['exec']),
      isolationLevels: new Set(['none', 'limits']),
      policy,
      graceMsMax,
    });
  }

  handle(input: ExecutorInput): void {
    this.executor.handle(this.nowMs, input);
    for (const command of this.executor.drain()) {
      if (command.type === 'save_ending') this.savedEndings.push(command.ending.status);
      else this.#done.push(formatCommand(command));
    }
  }

  /** Returns the commands issued since the last call, as strings. */
  done(): readonly string[] {
    const done = this.#done;
    this.#done = [];
    return done;
  }

  /** Advances time and runs every tick that becomes due. */
  advance(ms: number): void {
    const untilMs = this.nowMs + ms;
    for (let rounds = 0; rounds < 1000; rounds++) {
      const wakeAt = this.executor.wakeAt();
      if (wakeAt === null || wakeAt > untilMs) break;
      this.nowMs = Math.max(this.nowMs, wakeAt);
      this.handle({ type: 'tick' });
    }
    this.nowMs = untilMs;
  }

  assign(
    taskId: string,
    attempt = 1,
    spec: Partial<TaskSpec> = {},
    gpus: readonly string[] = [],
  ): void {
    const draft = assignDraft(
      { ...newRecord(taskId, spec), attempt },
      { leaseMs: 30_000, account: 'ada', gpus },
    );
    this.handle({ type: 'message', message: message(draft) });
  }

  cancel(taskId: string, attempt = 1, signal: Signal = 'SIGTERM', stale = false): void {
    const draft = cancelDraft({ task_id: taskId, attempt }, signal, stale);
    this.handle({ type: 'message', message: message(draft) });
  }

  ack(messageId: string): void {
    const data = { original_message_id: messageId };
    this.handle({ type: 'message', message: message({ message_type: 'ack', data }) });
  }

  /** Changes the lending state. A `closedReason` of null opens lending. */
  lend(
    closedReason: string | null,
    whenClosed: CurrentLending['whenClosed'] = 'finish',
    cpus = 4,
  ): void {
    const capacity = { milliCpus: cpus * 1000, memoryBytes: 2 ** 32 };
    this.handle({ type: 'lent', lent: { capacity, closedReason, whenClosed } });
  }

  /** Simulates the controller's response to a heartbeat that was sent `agoMs` ago. */
  lease(agoMs = 0): void {
    this.handle({ type: 'lease', sentMs: this.nowMs - agoMs });
  }

  start(taskId: string, attempt = 1, runningForMs = 0): void {
    this.handle({ type: 'started', taskId, attempt, startedAtWallMs: 5, runningForMs });
  }

  exit(taskId: string, attempt = 1): void {
    this.handle({ type: 'exited', taskId, attempt });
  }

  end(taskId: string, attempt = 1, outcome: AttemptOutcome = success, interrupted = false): void {
    this.handle({ type: 'ended', taskId, attempt, outcome, interrupted });
  }

  fail(taskId: string, attempt = 1): void {
    this.end(taskId, attempt, failure);
  }

  unprepared(taskId: string, lost: boolean, attempt = 1): void {
    this.handle({ type: 'unprepared', taskId, attempt, reason: 'no input', lost });
  }

  adopt(taskId: string, attempt = 1, spec: Partial<TaskSpec> = {}): void {
    const fullSpec = { command: ['true'], ...spec };
    const assignment: Assignment = { taskId, attempt, spec: fullSpec, leaseMs: 30_000 };
    this.handle({ type: 'adopted', assignment });
  }

  /** Returns the attempts as a registration would list them, such as `t/1 running`. */
  attempts(): readonly string[] {
    return this.executor
      .attempts()
      .map(({ task_id, attempt, state }) => `${task_id}/${attempt} ${state}`);
  }
}

function formatCommand(command: ExecutorCommand): string {
  if (command.type === 'send') return formatMessage(command.draft);
  if (command.type === 'launch') {
    return `launch ${command.assignment.taskId}/${command.assignment.attempt}`;
  }
  const key = `${command.taskId}/${command.attempt}`;
  if (command.type === 'signal') return `${command.signal} ${key}`;
  return command.type === 'renew'
    ? `renew ${key} ${command.remainingMs}`
    : `${command.type} ${key}`;
}

function formatMessage({ message_type, data }: OutgoingMessage): string {
  switch (message_type) {
    case 'task_accepted':
      return `accepted ${data.task_id}/${data.attempt}`;
    case 'task_rejected':
      return `rejected ${data.task_id}/${data.attempt}: ${data.reason}`;
    case 'task_progress':
      if (data.started_at === undefined) return `prepared ${data.task_id}/${data.attempt}`;
      return `started ${data.task_id}/${data.attempt} at ${data.started_at}`;
    case 'task_result': {
      const reason = data.result.reason === undefined ? '' : `: ${data.result.reason}`;
      return `${data.status} ${data.task_id}/${data.attempt}${reason}`;
    }
    default:
      return message_type;
  }
}
