/** Entry points for reading task logs on the controller, with limits on concurrent readers. */

import { taskLimits } from '../../../../domain/tasks/limits.ts';
import type { TaskRecord } from '../../../../domain/tasks/records.ts';
import { MusterError } from '../../../../lib/errors.ts';
import type { Clock } from '../../../../lib/ports/clock.ts';
import {
  type AuthenticatedCaller,
  type Caller,
  requireNode,
} from '../../../../platform/http/api/caller.ts';
import type { CallerQuota } from '../../../../platform/http/controller/caller-quota.ts';
import type { Links } from '../../../../platform/link/controller/links.ts';
import type { Blobs } from '../../../task-files/ports/blobs.ts';
import type { StateEventView } from '../../api/logs.ts';
import type { TaskView } from '../../api/tasks.ts';
import type { Queue } from '../queue.ts';
import type { TaskReader } from '../task-reader.ts';
import { type Emit, type LogReadOptions, readExistingOutput, readFollowing } from './log-reader.ts';
import { NodeStreams, type StreamCall } from './node-streams.ts';
import { TaskWatch } from './task-watch.ts';

/** Reads task output from stored results and from nodes. */
export class Logs {
  readonly #queue: Queue;
  readonly #clock: Clock;
  readonly #nodeStreams: NodeStreams;
  readonly #blobs: Pick<Blobs, 'get' | 'put'>;
  #readers = 0;

  constructor(queue: Queue, links: Links, clock: Clock, blobs: Pick<Blobs, 'get' | 'put'>) {
    this.#blobs = blobs;
    this.#queue = queue;
    this.#clock = clock;
    this.#nodeStreams = new NodeStreams(links);
  }

  /**
   * Emits the task's output, and its state changes when following. Resolves with the latest task
   * record when the read ends or the signal aborts. Errors from `emit` propagate.
   * @throws RESOURCE_EXHAUSTED (too many readers), NOT_FOUND (no such attempt), UNAVAILABLE (the
   *   output is only on an unreachable node), or DATA_LOSS (verified output is altered or incomplete).
   */
  async read(
    task: TaskRecord,
    options: LogReadOptions,
    emit: Emit,
    signal: AbortSignal,
  ): Promise<TaskRecord> {
    this.#acquireReader();
    const watch = new TaskWatch(task, this.#queue, this.#clock, signal);
    try {
      await watch.refresh();
      const deps = { watch, nodeStreams: this.#nodeStreams, blobs: this.#blobs, emit, signal };
      await (options.follow ? readFollowing(deps, options) : readExistingOutput(deps, options));
      return watch.task;
    } finally {
      watch.close();
      this.#readers -= 1;
    }
  }

  /**
   * Like `NodeStreams.receive`, but counts as a reader, so it can also reject with
   * RESOURCE_EXHAUSTED.
   */
  async receive(...args: Parameters<NodeStreams['receive']>): Promise<void> {
    this.#acquireReader();
    try {
      await this.#nodeStreams.receive(...args);
    } finally {
      this.#readers -= 1;
    }
  }

  #acquireReader(): void {
    if (this.#readers >= taskLimits.logFollowersMax) throw tooManyReaders();
    this.#readers += 1;
  }

  /** Accepts a stream that a node sends in response to a request; see `NodeStreams.deliver`. */
  async deliver(streamId: string, nodeId: string, call: StreamCall): Promise<void> {
    await this.#nodeStreams.deliver(streamId, nodeId, call);
  }
}

function tooManyReaders(): MusterError {
  return new MusterError('RESOURCE_EXHAUSTED', 'too many concurrent log readers', {
    details: `the limit is ${taskLimits.logFollowersMax}`,
    suggestion: 'try again in a few seconds',
  });
}

/** Handlers for the log endpoints. */
export class LogOperations {
  readonly #logs: Logs;
  readonly #tasks: TaskReader;
  readonly #quota: CallerQuota;

  /** @param quota Limits concurrent log reads per caller. */
  constructor(logs: Logs, tasks: TaskReader, quota: CallerQuota) {
    this.#logs = logs;
    this.#tasks = tasks;
    this.#quota = quota;
  }

  /** Finds the task whose log is requested, by id, id prefix or name. Rejects with PERMISSION_DENIED. */
  async find(taskId: string, caller: AuthenticatedCaller): Promise<TaskRecord> {
    return await this.#tasks.findReadable(caller, taskId);
  }

  /** Like `Logs.read`, within the caller's quota. Resolves with the latest view of the task. */
  async read(
    caller: AuthenticatedCaller,
    task: TaskRecord,
    options: LogReadOptions,
    emit: Emit,
    signal: AbortSignal,
  ): Promise<TaskView> {
    return await this.#quota.withSlot(caller, async () =>
      this.#tasks.view(await this.#logs.read(task, options, emit, signal)),
    );
  }

  /**
   * Returns the end of an attempt's output: at most `tailBytes` from each stream.
   * `offsetBytes` is the position of the first returned byte in its stream.
   */
  async readTail(
    caller: AuthenticatedCaller,
    query: Pick<LogReadOptions, 'taskId' | 'streams'> & {
      readonly attempt?: number | undefined;
      readonly tailBytes: number;
    },
    signal: AbortSignal,
  ): Promise<{ readonly taskId: string; readonly bytes: Buffer; readonly offsetBytes: number }> {
    const { streams, attempt = null, tailBytes } = query;
    const task = await this.find(query.taskId, caller);
    const chunks: Buffer[] = [];
    let offsetBytes: number | undefined;
    // The task may still be writing, and the node that sends the output is not trusted to respect the limit.
    let remainingBytes = tailBytes * streams.length;
    const limitReached = new AbortController();
    const reading = this.read(
      caller,
      task,
      { taskId: task.id, streams, attempt, follow: false, tailBytes, resume: null },
      async (event) => {
        if (event.kind !== 'output') return;
        offsetBytes ??= event.offsetBytes;
        chunks.push(event.bytes.subarray(0, remainingBytes));
        remainingBytes = Math.max(0, remainingBytes - event.bytes.length);
        if (remainingBytes === 0) limitReached.abort();
      },
      AbortSignal.any([signal, limitReached.signal]),
    );
    await reading.catch((error: unknown) => {
      if (!limitReached.signal.aborted) throw error;
    });
    return { taskId: task.id, bytes: Buffer.concat(chunks), offsetBytes: offsetBytes ?? 0 };
  }

  stateView(task: TaskRecord): StateEventView {
    const { state, attempt, node, reason } = this.#tasks.view(task);
    return { state, attempt, node, reason };
  }

  /** Accepts requested output from a node. Only nodes may call this. */
  async deliver(caller: Caller, streamId: string, call: StreamCall): Promise<void> {
    await this.#logs.deliver(streamId, requireNode(caller), call);
  }
}
