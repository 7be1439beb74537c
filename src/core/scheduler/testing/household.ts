/** Runs job arrays on the real dispatcher and on simulated machines of unequal speed and equipment. */
import assert from 'node:assert/strict';
import { type AttemptOutcome, shortageOf } from '../../../domain/tasks/outcome.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { isTerminal } from '../../../domain/tasks/states.ts';
import type { ArrayTerms } from '../active-task.ts';
import type { Batch } from '../outbox.ts';
import { TestCluster } from './cluster.ts';

export interface Machine {
  readonly id: string;
  readonly cpus: number;
  /** How many times longer than its size an item really takes. Default: 1. */
  readonly slowness?: number;
  /** The speed that the machine reports. Default: the true one. */
  readonly speed?: number;
  /** With `missing`, no command starts. With `broken`, every command fails at once. */
  readonly program?: 'missing' | 'broken';
  /** `program` applies only to items that start this many seconds after the household's creation. */
  readonly breaksAfter?: number;
  /** The time that it needs to download the inputs of an item, in seconds. Default: 0. */
  readonly downloadSeconds?: number;
  /** Default: 8192. When its items need more, it kills the youngest. */
  readonly memoryMb?: number;
}

/** The machines of the scheduling guide's example. */
export const desktop: Machine = { id: 'desktop', cpus: 4 };
export const laptop: Machine = { id: 'laptop', cpus: 2, slowness: 2.5 };
export const pi: Machine = { id: 'pi', cpus: 4, slowness: 8 };

/**
 * An item's time on a machine of slowness 1, in seconds, and its memory if that matters. A bad item fails on
 * every machine.
 */
export type Item = number | 'bad' | { readonly seconds: number; readonly mb: number };

export interface BatchResult {
  readonly ids: readonly string[];
  readonly seconds: number;
  readonly failed: number;
  /** The number of attempts that were killed for lack of memory. */
  readonly kills: number;
  /** The number of completed items, by machine. */
  readonly done: Readonly<Record<string, number>>;
}

export const notStarted: AttemptOutcome = {
  exit_code: 127,
  execution_ms: 0,
  reason: 'command not found: encode',
  reason_code: 'not_started',
};

export const packagesFailed: AttemptOutcome = {
  exit_code: null,
  execution_ms: 0,
  reason: 'cannot install the packages: no jq',
  reason_code: 'packages_failed',
  never_launched: true,
};

export const givenBack: AttemptOutcome = {
  exit_code: null,
  execution_ms: 0,
  reason_code: 'given_back',
  never_launched: true,
};

export const outOfMemory: AttemptOutcome = {
  exit_code: null,
  signal: 'SIGKILL',
  execution_ms: 300,
  reason: 'OOM killed: the machine had no memory left',
  reason_code: 'out_of_memory',
};

const memoryMbDefault = 8192;
/** Nodes measure the memory of an item only after this time. */
const measuredMsMin = 1000;
const failureMs = 50;
const heartbeatMs = 5000;

interface Running {
  readonly taskId: string;
  /** Infinity once the command has started. */
  startMs: number;
  endMs: number;
  outcome: AttemptOutcome;
  readonly nodeId: string;
  /** The memory that it holds or will hold. 0 once it is being killed. */
  mb: number;
}

export class Household extends TestCluster {
  readonly #machines: ReadonlyMap<string, Machine>;
  readonly #items = new Map<string, Item>();
  /** The current attempts, by task id. */
  readonly #running = new Map<string, Running>();
  readonly #createdMs = this.nowMs;
  /** The tasks for which a recall has been sent, and has not been handled yet. */
  readonly #recalled: string[] = [];
  #heartbeatMs = this.nowMs + heartbeatMs;

  constructor(machines: readonly Machine[]) {
    super();
    this.#machines = new Map(machines.map((machine) => [machine.id, machine]));
    for (const {
      id,
      cpus,
      slowness = 1,
      speed = 1 / slowness,
      memoryMb = memoryMbDefault,
    } of machines)
      this.join(id, { cpus, speed, memoryBytes: memoryMb * 2 ** 20 });
  }

  override commit(): Batch {
    const batch = super.commit();
    for (const { draft } of batch.sends)
      if (draft.message_type === 'task_recall') this.#recalled.push(draft.data.task_id);
    return batch;
  }

  /** Submits a job array, whose items `runUntil` then runs. */
  submitBatch(
    items: readonly Item[],
    spec: Partial<TaskSpec> = {},
    terms: Partial<ArrayTerms> = {},
  ) {
    const ids = this.addArray(items.length, spec, terms);
    for (const [index, id] of ids.entries()) this.#items.set(id, items[index] ?? 0);
    return ids;
  }

  /** Submits a job array, and runs it to its end. */
  runBatch(...batch: Parameters<Household['submitBatch']>): BatchResult {
    const startMs = this.nowMs;
    const earlierCount = this.attempts.length;
    const ids = this.submitBatch(...batch);
    const limitMs = startMs + 48 * 3_600_000;
    const left = [...ids];
    this.runUntil(() => {
      assert.ok(this.nowMs < limitMs, 'the job array never ends');
      while (left.length > 0 && isTerminal(this.state(left.at(-1) ?? ''))) left.pop();
      return left.length === 0;
    });
    const completed = ids.map((id) => this.task(id)).filter(({ state }) => state === 'completed');
    const byNode = Map.groupBy(completed, ({ nodeId }) => nodeId ?? '');
    return {
      ids,
      seconds: (this.nowMs - startMs) / 1000,
      failed: ids.length - completed.length,
      kills: this.attempts.slice(earlierCount).filter(({ outcome }) => shortageOf(outcome)).length,
      done: Object.fromEntries(byNode.entries().map(([nodeId, { length }]) => [nodeId, length])),
    };
  }

  runUntil(isDone: () => boolean): void {
    for (this.#startAssigned(); !isDone(); this.#startAssigned()) {
      const ends = this.#running.values().map(({ startMs, endMs }) => Math.min(startMs, endMs));
      const wakeMs = this.dispatcher.wakeAt() ?? Infinity;
      this.advance(Math.max(0, Math.min(this.#heartbeatMs, wakeMs, ...ends) - this.nowMs));
      if (this.#heartbeatMs <= this.nowMs) {
        this.#heartbeatMs = this.nowMs + heartbeatMs;
        for (const id of this.#machines.keys()) this.heartbeat(id);
      }
      for (const taskId of this.#recalled.splice(0)) {
        if (!Number.isFinite(this.#running.get(taskId)?.startMs)) continue;
        this.#running.delete(taskId);
        this.end(taskId, 'returned', givenBack);
      }
      for (const running of [...this.#running.values()]) {
        const { taskId, endMs, outcome } = running;
        this.#startIfPrepared(running);
        if (endMs > this.nowMs) continue;
        this.#running.delete(taskId);
        this.end(taskId, outcome.exit_code === 0 ? 'completed' : 'failed', outcome);
      }
    }
  }

  #startAssigned(): void {
    for (const { id: nodeId, allocation } of this.dispatcher.view.nodes()) {
      for (const taskId of allocation.tasks.keys()) {
        const item = this.#items.get(taskId);
        if (item === undefined || this.#running.has(taskId) || allocation.waiting.has(taskId))
          continue;
        const outcome = outcomeOf(
          item,
          (this.nowMs - this.#createdMs) / 1000,
          this.#machines.get(nodeId),
        );
        const startMs = this.nowMs + 1000 * (this.#machines.get(nodeId)?.downloadSeconds ?? 0);
        const endMs = startMs + Math.max(failureMs, outcome.execution_ms);
        const mb = typeof item === 'object' ? item.mb : 0;
        const running = { taskId, nodeId, startMs, endMs, outcome, mb };
        this.#running.set(taskId, running);
        if (startMs > this.nowMs) this.accept(taskId);
        this.#startIfPrepared(running);
      }
    }
  }

  #startIfPrepared(running: Running): void {
    if (running.startMs > this.nowMs) return;
    running.startMs = Number.POSITIVE_INFINITY;
    this.start(running.taskId);
    const { memoryMb = memoryMbDefault } = this.#machines.get(running.nodeId) ?? {};
    const usedMb = this.#running
      .values()
      .filter(({ nodeId, startMs }) => nodeId === running.nodeId && !Number.isFinite(startMs))
      .reduce((sum, { mb }) => sum + mb, 0);
    if (usedMb <= memoryMb) return;
    Object.assign(running, {
      mb: 0,
      outcome: outOfMemory,
      endMs: this.nowMs + outOfMemory.execution_ms,
    });
  }
}

function outcomeOf(item: Item, seconds: number, machine: Partial<Machine> = {}): AttemptOutcome {
  const { slowness = 1, breaksAfter = 0 } = machine;
  const program = seconds >= breaksAfter ? machine.program : undefined;
  if (program === 'missing') return notStarted;
  if (program === 'broken' || item === 'bad') return { exit_code: 1, execution_ms: failureMs };
  const { seconds: size, mb = 0 } = typeof item === 'object' ? item : { seconds: item };
  const ms = Math.round(1000 * size * slowness);
  const usage = mb > 0 && ms >= measuredMsMin && { usage: { anon_peak_bytes: mb * 2 ** 20 } };
  return { exit_code: 0, execution_ms: ms, ...usage };
}

export function repeated(count: number, item: Item): readonly Item[] {
  return Array.from({ length: count }, () => item);
}
