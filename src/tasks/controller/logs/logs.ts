import { MusterError } from '../../../lib/errors.ts';
import { limits } from '../../../lib/limits.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { type Caller, type KnownCaller, requireNode } from '../../../platform/http/api/caller.ts';
import type { CallerQuota } from '../../../platform/http/controller/caller-quota.ts';
import type { Links } from '../../../platform/link/controller/links.ts';
import type { StateEventView } from '../../api/logs.ts';
import type { TaskView } from '../../api/tasks.ts';
import type { TaskRecord } from '../../model/records.ts';
import type { Queue } from '../queue.ts';
import type { TaskOperations } from '../tasks.ts';
import { type Emit, type LogWanted, readFollowing, readPresent } from './log-reader.ts';
import { NodeStreams, type StreamCall } from './node-streams.ts';
import { TaskWatch } from './task-watch.ts';

/** The output of tasks, wherever its bytes are. */
export class Logs {
  readonly #queue: Queue;
  readonly #clock: Clock;
  readonly #nodeStreams: NodeStreams;
  #readers = 0;

  constructor(queue: Queue, links: Links, clock: Clock) {
    this.#queue = queue;
    this.#clock = clock;
    this.#nodeStreams = new NodeStreams(links);
  }

  /**
   * Emits the output (and when following, the states) of the task; resolves with the task as it is then,
   * early when the signal aborts. Rejects with RESOURCE_EXHAUSTED (too many readers), NOT_FOUND (no such
   * attempt), UNAVAILABLE (only the node has it, and it cannot be reached), and as `emit` does.
   */
  async read(
    task: TaskRecord,
    wanted: LogWanted,
    emit: Emit,
    signal: AbortSignal,
  ): Promise<TaskRecord> {
    this.#begin();
    const watch = new TaskWatch(task, this.#queue, this.#clock, signal);
    try {
      await watch.refresh();
      const parts = { watch, nodeStreams: this.#nodeStreams, emit, signal };
      await (wanted.follow ? readFollowing(parts, wanted) : readPresent(parts, wanted));
      return watch.task;
    } finally {
      watch.close();
      this.#readers -= 1;
    }
  }

  /** Bytes that a node has: see `NodeStreams.receive`. Rejects with RESOURCE_EXHAUSTED, too. */
  async receive(...asked: Parameters<NodeStreams['receive']>): Promise<void> {
    this.#begin();
    try {
      await this.#nodeStreams.receive(...asked);
    } finally {
      this.#readers -= 1;
    }
  }

  #begin(): void {
    if (this.#readers >= limits.logFollowersMax) throw tooManyReaders();
    this.#readers += 1;
  }

  /** A node's call with the output it was asked for; see `NodeStreams.deliver`. */
  async deliver(streamId: string, nodeId: string, call: StreamCall): Promise<void> {
    await this.#nodeStreams.deliver(streamId, nodeId, call);
  }
}

function tooManyReaders(): MusterError {
  return new MusterError('RESOURCE_EXHAUSTED', 'too many logs are being read', {
    details: `at most ${limits.logFollowersMax} at once`,
    suggestion: 'try again in a few seconds',
  });
}

/** Reading the output of tasks. */
export class LogOperations {
  readonly #logs: Logs;
  readonly #tasks: TaskOperations;
  readonly #places: CallerQuota;

  /** @param places for all who read logs */
  constructor(logs: Logs, tasks: TaskOperations, places: CallerQuota) {
    this.#logs = logs;
    this.#tasks = tasks;
    this.#places = places;
  }

  /** The task whose log is to be read. */
  async find(taskId: string, caller: KnownCaller): Promise<TaskRecord> {
    return await this.#tasks.find(taskId, caller);
  }

  /** See `Logs.read`; resolves with the task as it is at the end. */
  async read(
    caller: KnownCaller,
    task: TaskRecord,
    wanted: LogWanted,
    emit: Emit,
    signal: AbortSignal,
  ): Promise<TaskView> {
    return await this.#places.during(caller, async () =>
      this.#tasks.view(await this.#logs.read(task, wanted, emit, signal)),
    );
  }

  stateView(task: TaskRecord): StateEventView {
    const { state, attempt, node, reason } = this.#tasks.view(task);
    return { state, attempt, node, reason };
  }

  /** A node sends output that it was asked for. */
  async deliver(caller: Caller, streamId: string, call: StreamCall): Promise<void> {
    await this.#logs.deliver(streamId, requireNode(caller), call);
  }
}
