/** A test harness for the dispatcher, and fixtures for tasks, nodes and link messages. */

import assert from 'node:assert/strict';
import type { Gpu } from '../../../domain/nodes/inventory.ts';
import { unrestrictedLending } from '../../../domain/nodes/lending-rules.ts';
import type { Shares } from '../../../domain/nodes/shares.ts';
import { type IsolationLevel, levelNumber } from '../../../domain/runtimes/isolation.ts';
import type { AttemptOutcome } from '../../../domain/tasks/outcome.ts';
import {
  type AttemptRecord,
  completingAttempt,
  newTask,
  type TaskRecord,
} from '../../../domain/tasks/records.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { isTerminal, type TaskState } from '../../../domain/tasks/states.ts';
import type { Moment } from '../../../domain/tasks/timing.ts';
import { makeTaskId } from '../../../lib/ids.ts';
import type {
  DataOf,
  LinkMessage,
  OutgoingMessage,
} from '../../../platform/link/model/messages.ts';
import type { ArrayTerms } from '../active-task.ts';
import { Dispatcher } from '../dispatcher.ts';
import type { Batch, ImmediateEvent, StoredEvent } from '../outbox.ts';
import { priorityOf } from '../placement/demand.ts';
import type { EnrolledNode } from '../scheduler-node.ts';
import { openVotes } from '../votes.ts';

/** Overrides for a test node's registration. */
export interface Registration {
  readonly session?: number;
  /** The daemon's boot id. By default it is omitted, so registrations do not look like restarts. */
  readonly boot?: string;
  readonly gatewayPort?: number;
  readonly lending?: DataOf<'register'>['lending'];
  readonly platform?: string;
  readonly cpus?: number;
  /** The value of `worker.speed`. */
  readonly speed?: number;
  readonly memoryBytes?: number;
  readonly gpus?: number;
  readonly diskBytes?: number;
  readonly tags?: readonly string[];
  readonly drivers?: readonly string[];
  readonly features?: readonly string[];
  readonly isolationLevels?: readonly IsolationLevel[];
  readonly policy?: DataOf<'register'>['policy'];
  readonly attempts?: DataOf<'register'>['attempts'];
}

export function registration(overrides: Registration = {}): DataOf<'register'> {
  return {
    device_info: {
      hostname: 'host',
      platform: overrides.platform ?? 'linux',
      architecture: 'x64',
      role: 'worker',
      version: '0.1.0',
    },
    hardware_specs: {
      cpu_cores: overrides.cpus ?? 4,
      memory_total: overrides.memoryBytes ?? 2 ** 33,
      disk_space: overrides.diskBytes ?? 2 ** 40,
      network_interfaces: [],
      gpus: Array.from({ length: overrides.gpus ?? 0 }, (_, id) => testGpu(id)),
    },
    ...(overrides.speed && { speed: { value: overrides.speed, is_measured: false } }),
    capabilities: [...(overrides.tags ?? [])],
    drivers: [...(overrides.drivers ?? ['exec'])],
    ...(overrides.features && { features: [...overrides.features] }),
    isolation_levels: overrides.isolationLevels?.map(levelNumber) ?? [0, 1, 2],
    ...(overrides.policy && { policy: overrides.policy }),
    attempts: overrides.attempts ?? [],
    heartbeat_ms: 5000,
    addresses: [],
    https_port: 0,
    ...(overrides.gatewayPort && { gateway_port: overrides.gatewayPort }),
    ...(overrides.lending && { lending: overrides.lending }),
    ...(overrides.boot !== undefined && { boot: overrides.boot }),
  };
}

/** Returns a GPU with 8 GiB of memory, all of it free. */
export function testGpu(id: number, overrides: Partial<Gpu> = {}): Gpu {
  const memory = { memory_total_bytes: 2 ** 33, memory_free_bytes: 2 ** 33 };
  return {
    id,
    model: 'model',
    uuid: `GPU-${id}`,
    compute_capability: '8.6',
    ...memory,
    ...overrides,
  };
}

export function message(draft: OutgoingMessage): LinkMessage {
  const { message_type, message_id = 'm-1', data } = draft;
  const envelope = { sender_id: 'a', target_id: 'b', message_id, timestamp: '' };
  // The cast is safe because the type and the data come from the same draft.
  return { ...envelope, message_type, data } as LinkMessage;
}

export function newRecord(id: string, spec: Partial<TaskSpec> = {}): TaskRecord {
  const fullSpec: TaskSpec = { command: ['true'], ...spec };
  const priority = priorityOf(fullSpec);
  return newTask({
    id,
    owner: 'local',
    ownerId: 'local/0',
    spec: fullSpec,
    priority,
    createdAt: 0,
  });
}

/** The terms of an array without limits, all of whose items have tasks. */
export function arrayTerms(id: string, spec: Partial<TaskSpec> = {}): ArrayTerms {
  return {
    id,
    maxRunning: null,
    failFast: false,
    spec: { command: ['true'], ...spec },
    generation: 0,
    isPinned: false,
    backlog: () => 0,
    hasUnsizedOutputs: () => false,
    tallies: () => ({}),
    onLimited: () => {},
  };
}

export const success: AttemptOutcome = { exit_code: 0, execution_ms: 10 };
export const failure: AttemptOutcome = { exit_code: 1, execution_ms: 10 };

type DispatcherEvent = ImmediateEvent | StoredEvent;

/** A dispatcher with fake clocks, an in-memory store, and helpers for node and user events. */
export class TestCluster {
  readonly #arrays = new Map<string, ArrayTerms>();
  readonly #ownNodeId: string | null;
  dispatcher: Dispatcher;
  nowMs = 10_000;
  readonly enrolledNodes = new Map<string, EnrolledNode>();
  readonly stored = new Map<string, TaskRecord>();
  readonly attempts: AttemptRecord[] = [];
  /** The dispatcher's events of both kinds, oldest first. */
  readonly events: DispatcherEvent[] = [];
  readonly lookups: TaskRecord[] = [];
  /** Messages sent since the last call of `sent`, as `node: type task/attempt …`. */
  #sent: string[] = [];
  #sessions = new Map<string, number>();
  #count = 0;

  /** @param ownNodeId The node on which the controller runs. */
  constructor(ownNodeId: string | null = null) {
    this.#ownNodeId = ownNodeId;
    this.dispatcher = this.#newDispatcher();
  }

  get at(): Moment {
    return { nowMs: this.nowMs, wallMs: 1_700_000_000_000 + this.nowMs };
  }

  handle(input: Parameters<Dispatcher['handle']>[1]): void {
    this.events.push(...this.dispatcher.handle(this.at, input));
  }

  /** Drains the dispatcher and stores the batch. See `failCommit` for a failing store. */
  commit(): Batch {
    const batch = this.dispatcher.drain(this.at);
    for (const task of [...batch.inserts, ...batch.updates]) this.stored.set(task.id, task);
    this.attempts.push(...endedAttempts(batch));
    this.events.push(...batch.immediateEvents, ...batch.events);
    this.lookups.push(...batch.lookups);
    for (const send of [...batch.immediateSends, ...batch.sends]) {
      if (this.dispatcher.isCurrent(send))
        this.#sent.push(`${send.nodeId}: ${formatMessage(send.draft)}`);
    }
    return batch;
  }

  /** Removes all events, and returns those of one type. */
  takeEvents<Type extends DispatcherEvent['type']>(type: Type) {
    const isOfType = (event: DispatcherEvent): event is DispatcherEvent & { type: Type } =>
      event.type === type;
    return this.events.splice(0).filter(isOfType);
  }

  failCommit(): void {
    this.dispatcher.requeueBatch(this.dispatcher.drain(this.at));
  }

  /** Commits, and returns the messages sent since the last call. */
  sent(): readonly string[] {
    this.commit();
    const sent = this.#sent;
    this.#sent = [];
    return sent;
  }

  /** Advances time and runs every tick that becomes due. */
  advance(ms: number): void {
    const untilMs = this.nowMs + ms;
    for (let rounds = 0; ; rounds++) {
      assert.ok(rounds < 10_000, 'the dispatcher keeps requesting ticks');
      const wakeAt = this.dispatcher.wakeAt();
      if (wakeAt === null || wakeAt > untilMs) break;
      this.nowMs = Math.max(this.nowMs, wakeAt);
      this.handle({ type: 'tick' });
      this.commit();
    }
    this.nowMs = untilMs;
  }

  /** Advances time while the given nodes send heartbeats. */
  advanceWith(nodeIds: readonly string[], ms: number): void {
    for (let left = ms; left > 0; left -= 5000) {
      this.advance(Math.min(left, 5000));
      for (const nodeId of nodeIds) this.heartbeat(nodeId);
    }
  }

  join(id: string, overrides: Registration = {}): void {
    const enrolled = { id, name: `name-${id}`, draining: false };
    this.enrolledNodes.set(id, enrolled);
    this.handle({ type: 'enrolled', node: enrolled });
    this.register(id, overrides);
  }

  drain(nodeId: string, enabled: boolean): void {
    const known = this.enrolledNodes.get(nodeId);
    if (!known) return;
    const enrolled = { ...known, draining: enabled };
    this.enrolledNodes.set(nodeId, enrolled);
    this.handle({ type: 'enrolled', node: enrolled });
  }

  register(nodeId: string, overrides: Registration = {}): void {
    const session = overrides.session ?? (this.#sessions.get(nodeId) ?? 0) + 1;
    this.#sessions.set(nodeId, Math.max(session, this.#sessions.get(nodeId) ?? 0));
    this.handle({ type: 'register', nodeId, session, data: registration(overrides) });
    this.commit();
  }

  disconnect(nodeId: string): void {
    this.handle({ type: 'disconnect', nodeId, session: this.#session(nodeId) });
    this.commit();
  }

  receiveFrom(nodeId: string, draft: OutgoingMessage, session = this.#session(nodeId)): void {
    this.handle({ type: 'message', nodeId, session, message: message(draft) });
    this.commit();
  }

  heartbeat(nodeId: string, status: 'online' | 'stopping' = 'online', diskBytes?: number): void {
    const system_metrics = diskBytes === undefined ? {} : { disk_free_bytes: diskBytes };
    const data = { system_metrics, status, active_tasks: 0, last_activity: null };
    this.receiveFrom(nodeId, { message_type: 'heartbeat', data });
  }

  submit(spec: Partial<TaskSpec> = {}): string {
    this.#count += 1;
    const id = makeTaskId(this.at.wallMs, this.#count, 0);
    this.handle({ type: 'submit', tasks: [newRecord(id, spec)] });
    return id;
  }

  /** Submits a task and commits. */
  add(spec: Partial<TaskSpec> = {}): string {
    const id = this.submit(spec);
    this.commit();
    return id;
  }

  /** Submits a job array with one task for each item, and commits. */
  addArray(
    count: number,
    spec: Partial<TaskSpec> = {},
    terms: Partial<ArrayTerms> = {},
    ownSpecOf: (index: number) => Partial<TaskSpec> = () => ({}),
  ): readonly string[] {
    const id = `g${this.#arrays.size + 1}`;
    this.#arrays.set(id, { ...arrayTerms(id, spec), ...terms });
    const tasks = Array.from({ length: count }, (_, index) => ({
      ...newRecord(makeTaskId(this.at.wallMs, ++this.#count, 0), { ...spec, ...ownSpecOf(index) }),
      group: { kind: 'array', id, generation: 0, index } as const,
    }));
    this.handle({ type: 'submit', tasks });
    this.commit();
    return tasks.map((task) => task.id);
  }

  cancel(taskId: string): void {
    this.handle({ type: 'cancel', taskId, reason: 'by a test' });
    this.commit();
  }

  /** Reports from the task's node that the current attempt has started. */
  start(taskId: string): void {
    const data = { ...this.#ref(taskId), started_at: 0 };
    this.receiveFrom(this.task(taskId).nodeId ?? '', { message_type: 'task_progress', data });
  }

  accept(taskId: string): void {
    const data = this.#ref(taskId);
    this.receiveFrom(this.task(taskId).nodeId ?? '', { message_type: 'task_accepted', data });
  }

  reject(taskId: string, reason = 'no'): void {
    const data = { ...this.#ref(taskId), reason };
    this.receiveFrom(this.task(taskId).nodeId ?? '', { message_type: 'task_rejected', data });
  }

  end(
    taskId: string,
    status: DataOf<'task_result'>['status'] = 'completed',
    result: AttemptOutcome = status === 'completed' ? success : failure,
  ): void {
    const data = { ...this.#ref(taskId), status, execution_time: 0.01, result };
    const message_id = `${taskId}/${data.attempt}/result`;
    this.receiveFrom(this.task(taskId).nodeId ?? '', {
      message_type: 'task_result',
      message_id,
      data,
    });
  }

  /** Returns the task as it was last stored. */
  task(taskId: string): TaskRecord {
    const task = this.stored.get(taskId);
    assert.ok(task, `${taskId} is stored`);
    return task;
  }

  state(taskId: string): TaskState {
    return this.task(taskId).state;
  }

  /** Simulates a controller crash and, after `downtimeMs`, a restart from the stored state. */
  restart(downtimeMs = 0): void {
    this.nowMs += downtimeMs;
    this.dispatcher = this.#newDispatcher();
    this.#sessions = new Map();
    this.lookups.length = 0;
    const active = [...this.stored.values()].filter(({ state }) => !isTerminal(state));
    const votes = active.map(({ id, spec }) => {
      const attempts = this.attempts.filter(({ taskId }) => taskId === id);
      return [id, spec.verify === undefined ? [] : openVotes(attempts, spec.verify)] as const;
    });
    const enrolledNodes = [...this.enrolledNodes.values()];
    this.dispatcher.restore(this.at, enrolledNodes, structuredClone(active), new Map(votes));
    this.commit();
  }

  /** Returns the thousandths of a CPU that are reserved on the node. */
  reserved(nodeId: string): number | undefined {
    return this.dispatcher.view.node(nodeId)?.reserved.milliCpus;
  }

  #newDispatcher(): Dispatcher {
    const dispatcher = new Dispatcher(undefined, undefined, undefined, this.#ownNodeId);
    dispatcher.useArrays((id) => this.#arrays.get(id));
    return dispatcher;
  }

  #session(nodeId: string): number {
    return this.#sessions.get(nodeId) ?? 0;
  }

  #ref(taskId: string): { readonly task_id: string; readonly attempt: number } {
    return { task_id: taskId, attempt: this.task(taskId).attempt };
  }
}

function formatMessage({ message_type, data }: OutgoingMessage): string {
  if (message_type === 'task_assign') return `assign ${data.task.task_id}/${data.task.attempt}`;
  if (message_type === 'task_cancel') {
    return `${data.stale ? 'stale ' : ''}${data.signal} ${data.task_id}/${data.attempt}`;
  }
  if (message_type === 'task_preempt') return `preempt ${data.task_id}/${data.attempt}`;
  if (message_type === 'task_recall') return `recall ${data.task_id}/${data.attempt}`;
  return message_type === 'ack' ? `ack ${data.original_message_id}` : message_type;
}

/** Returns all attempts that ended in a batch, including those derived from completed tasks. */
export function endedAttempts({
  attempts,
  inserts,
  updates,
}: Pick<Batch, 'attempts' | 'inserts' | 'updates'>): readonly AttemptRecord[] {
  return [
    ...attempts,
    ...[...inserts, ...updates].flatMap((task) => completingAttempt(task) ?? []),
  ];
}

/** The lending state of a node that is open, and has these shared directories. */
export function lendingWith(shares: Shares) {
  const limits = { cpus: 2, memory_bytes: 2 ** 33 };
  const rules = { ...unrestrictedLending, ...shares };
  return { is_open: true, reasons: [], next_change_at: null, ...limits, rules };
}
