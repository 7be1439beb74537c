import assert from 'node:assert/strict';
import type { Gpu } from '../../cluster/inventory/model/schemas.ts';
import { makeTaskId } from '../../lib/ids.ts';
import type { DataOf, LinkMessage, OutgoingMessage } from '../../platform/link/model/messages.ts';
import type { AttemptOutcome } from '../model/outcome.ts';
import { priorityOf } from '../model/placement/demand.ts';
import {
  type AttemptRecord,
  completingAttempt,
  newTask,
  type TaskRecord,
} from '../model/records.ts';
import { Dispatcher } from '../model/scheduler/dispatcher.ts';
import type { Member } from '../model/scheduler/fleet-node.ts';
import type { Batch } from '../model/scheduler/outbox.ts';
import type { TaskSpec } from '../model/spec.ts';
import { isTerminal, type TaskState } from '../model/states.ts';
import type { Moment } from '../model/timing.ts';

/** What a node says of itself when it registers; the rest is the same for all. */
export interface Registration {
  readonly session?: number;
  /** Of its daemon; default: always the same. */
  readonly boot?: string;
  readonly cpus?: number;
  readonly memoryBytes?: number;
  readonly gpus?: number;
  readonly diskBytes?: number;
  readonly tags?: readonly string[];
  readonly drivers?: readonly string[];
  readonly isolationLevels?: readonly number[];
  readonly attempts?: DataOf<'register'>['attempts'];
}

export function registration(of: Registration = {}): DataOf<'register'> {
  return {
    device_info: {
      hostname: 'host',
      platform: 'linux',
      architecture: 'x64',
      role: 'worker',
      version: '0.1.0',
    },
    hardware_specs: {
      cpu_cores: of.cpus ?? 4,
      memory_total: of.memoryBytes ?? 2 ** 33,
      disk_space: of.diskBytes ?? 2 ** 40,
      network_interfaces: [],
      gpus: Array.from({ length: of.gpus ?? 0 }, (_, id) => testGpu(id)),
    },
    capabilities: [...(of.tags ?? [])],
    drivers: [...(of.drivers ?? ['exec'])],
    isolation_levels: [...(of.isolationLevels ?? [0, 1, 2])],
    attempts: of.attempts ?? [],
    heartbeat_ms: 5000,
    addresses: [],
    https_port: 0,
    ...(of.boot !== undefined && { boot: of.boot }),
  };
}

/** A GPU of 8 GiB, all of it free. */
export function testGpu(id: number, of: Partial<Gpu> = {}): Gpu {
  const memory = { memory_total_bytes: 2 ** 33, memory_free_bytes: 2 ** 33 };
  return { id, model: 'model', uuid: `GPU-${id}`, compute_capability: '8.6', ...memory, ...of };
}

export function message(draft: OutgoingMessage): LinkMessage {
  const { message_type, message_id = 'm-1', data } = draft;
  const envelope = { sender_id: 'a', target_id: 'b', message_id, timestamp: '' };
  // Type and data come from one draft, so that they belong together.
  return { ...envelope, message_type, data } as LinkMessage;
}

export function newRecord(id: string, spec: Partial<TaskSpec> = {}): TaskRecord {
  const whole: TaskSpec = { command: ['true'], ...spec };
  const priority = priorityOf(whole);
  return newTask({ id, owner: 'local', spec: whole, priority, createdAt: 0 });
}

export const success: AttemptOutcome = { exit_code: 0, execution_ms: 10 };
export const failure: AttemptOutcome = { exit_code: 1, execution_ms: 10 };

/** A dispatcher with its clocks, a disk, and shorthand for what nodes and people say. */
export class TestCluster {
  dispatcher = new Dispatcher();
  nowMs = 10_000;
  readonly members = new Map<string, Member>();
  readonly stored = new Map<string, TaskRecord>();
  readonly attempts: AttemptRecord[] = [];
  /** Everything that was sent and not looked at, as `node: type task/attempt …`. */
  #sent: string[] = [];
  #sessions = new Map<string, number>();
  #count = 0;

  get at(): Moment {
    return { nowMs: this.nowMs, wallMs: 1_700_000_000_000 + this.nowMs };
  }

  handle(input: Parameters<Dispatcher['handle']>[1]): void {
    this.dispatcher.handle(this.at, input);
  }

  /** Drains, and stores the batch unless told that the disk is full. */
  commit(): Batch {
    const batch = this.dispatcher.drain(this.at);
    for (const task of [...batch.inserts, ...batch.updates]) this.stored.set(task.id, task);
    this.attempts.push(...endedAttempts(batch));
    for (const send of [...batch.promptSends, ...batch.sends]) {
      if (this.dispatcher.isCurrent(send)) this.#sent.push(`${send.nodeId}: ${shown(send.draft)}`);
    }
    return batch;
  }

  failCommit(): void {
    this.dispatcher.undrain(this.dispatcher.drain(this.at));
  }

  /** What was sent since this was asked last. */
  sent(): readonly string[] {
    this.commit();
    const sent = this.#sent;
    this.#sent = [];
    return sent;
  }

  /** Lets time pass, with every tick that is due. */
  advance(ms: number): void {
    const untilMs = this.nowMs + ms;
    for (let rounds = 0; ; rounds++) {
      assert.ok(rounds < 10_000, 'the dispatcher never rests');
      const wakeAt = this.dispatcher.wakeAt();
      if (wakeAt === null || wakeAt > untilMs) break;
      this.nowMs = Math.max(this.nowMs, wakeAt);
      this.handle({ type: 'tick' });
      this.commit();
    }
    this.nowMs = untilMs;
  }

  /** Time passes, and these nodes are alive all the while. */
  advanceWith(nodeIds: readonly string[], ms: number): void {
    for (let left = ms; left > 0; left -= 5000) {
      this.advance(Math.min(left, 5000));
      for (const nodeId of nodeIds) this.heartbeat(nodeId);
    }
  }

  join(id: string, of: Registration = {}): void {
    const member = { id, name: `name-${id}`, draining: false };
    this.members.set(id, member);
    this.handle({ type: 'member', member });
    this.register(id, of);
  }

  drain(nodeId: string, enabled: boolean): void {
    const known = this.members.get(nodeId);
    if (!known) return;
    const member = { ...known, draining: enabled };
    this.members.set(nodeId, member);
    this.handle({ type: 'member', member });
  }

  register(nodeId: string, of: Registration = {}): void {
    const session = of.session ?? (this.#sessions.get(nodeId) ?? 0) + 1;
    this.#sessions.set(nodeId, Math.max(session, this.#sessions.get(nodeId) ?? 0));
    this.handle({ type: 'register', nodeId, session, data: registration(of) });
    this.commit();
  }

  disconnect(nodeId: string): void {
    this.handle({ type: 'disconnect', nodeId, session: this.#session(nodeId) });
    this.commit();
  }

  say(nodeId: string, draft: OutgoingMessage, session = this.#session(nodeId)): void {
    this.handle({ type: 'message', nodeId, session, message: message(draft) });
    this.commit();
  }

  heartbeat(nodeId: string, status: 'online' | 'stopping' = 'online', diskBytes?: number): void {
    const system_metrics = diskBytes === undefined ? {} : { disk_free_bytes: diskBytes };
    const data = { system_metrics, status, active_tasks: 0, last_activity: null };
    this.say(nodeId, { message_type: 'heartbeat', data });
  }

  submit(spec: Partial<TaskSpec> = {}): string {
    this.#count += 1;
    const id = makeTaskId(this.at.wallMs, this.#count, 0);
    this.handle({ type: 'submit', tasks: [newRecord(id, spec)] });
    return id;
  }

  /** Submits and stores. */
  add(spec: Partial<TaskSpec> = {}): string {
    const id = this.submit(spec);
    this.commit();
    return id;
  }

  cancel(taskId: string): void {
    this.handle({ type: 'cancel', taskId, reason: 'by a test' });
    this.commit();
  }

  /** The node of the task's current attempt says that its process runs. */
  start(taskId: string): void {
    const data = { ...this.#ref(taskId), started_at: 0 };
    this.say(this.task(taskId).nodeId ?? '', { message_type: 'task_progress', data });
  }

  accept(taskId: string): void {
    const data = this.#ref(taskId);
    this.say(this.task(taskId).nodeId ?? '', { message_type: 'task_accepted', data });
  }

  reject(taskId: string, reason = 'no'): void {
    const data = { ...this.#ref(taskId), reason };
    this.say(this.task(taskId).nodeId ?? '', { message_type: 'task_rejected', data });
  }

  end(
    taskId: string,
    status: DataOf<'task_result'>['status'] = 'completed',
    result: AttemptOutcome = status === 'completed' ? success : failure,
  ): void {
    const data = { ...this.#ref(taskId), status, execution_time: 0.01, result };
    const message_id = `${taskId}/${data.attempt}/result`;
    this.say(this.task(taskId).nodeId ?? '', { message_type: 'task_result', message_id, data });
  }

  /** As stored last. */
  task(taskId: string): TaskRecord {
    const task = this.stored.get(taskId);
    assert.ok(task, `${taskId} is stored`);
    return task;
  }

  state(taskId: string): TaskState {
    return this.task(taskId).state;
  }

  /** The controller is killed and starts again after a while with what is stored. */
  restart(awayMs = 0): void {
    this.nowMs += awayMs;
    this.dispatcher = new Dispatcher();
    this.#sessions = new Map();
    const active = [...this.stored.values()].filter(({ state }) => !isTerminal(state));
    this.dispatcher.restore(this.at, [...this.members.values()], structuredClone(active));
    this.commit();
  }

  /** Millis of CPU reserved on the node. */
  reserved(nodeId: string): number | undefined {
    return this.dispatcher.node(nodeId)?.reserved.milliCpus;
  }

  #session(nodeId: string): number {
    return this.#sessions.get(nodeId) ?? 0;
  }

  #ref(taskId: string): { readonly task_id: string; readonly attempt: number } {
    return { task_id: taskId, attempt: this.task(taskId).attempt };
  }
}

function shown({ message_type, data }: OutgoingMessage): string {
  if (message_type === 'task_assign') return `assign ${data.task.task_id}/${data.task.attempt}`;
  if (message_type === 'task_cancel') {
    return `${data.stale ? 'stale ' : ''}${data.signal} ${data.task_id}/${data.attempt}`;
  }
  return message_type === 'ack' ? `ack ${data.original_message_id}` : message_type;
}

/** All that ended in a batch, with those that their tasks tell. */
export function endedAttempts({ attempts, inserts, updates }: Batch): readonly AttemptRecord[] {
  return [
    ...attempts,
    ...[...inserts, ...updates].flatMap((task) => completingAttempt(task) ?? []),
  ];
}
