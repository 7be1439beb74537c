/** Runs volume jobs on nodes, and connects the output of one job to the input of another. */

import { PassThrough, type Readable } from 'node:stream';
import type { NodeDirectory } from '../../../core/nodes/controller/directory.ts';
import type { Logs } from '../../../core/tasks/controller/logs/logs.ts';
import { gossipSuspicionMs } from '../../../domain/nodes/liveness.ts';
import { JobOutputDecoder } from '../../../execution/volumes/model/job-output.ts';
import { hasInput, keepAliveMs, type VolumeJob } from '../../../execution/volumes/model/jobs.ts';
import { MusterError, toMusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { unexpectedCallbackError } from '../../../platform/link/controller/links.ts';
import type { Tracker } from './operations.ts';

export interface PlacedJob {
  readonly nodeId: string;
  readonly job: VolumeJob;
  /** See the message `volume_job`. */
  readonly accounts?: readonly string[];
}

export interface JobStreams {
  readonly input?: Readable;
  readonly output?: (chunk: Buffer) => Promise<void>;
  readonly report?: Tracker['report'] | undefined;
}

/** A node that sends nothing for this long has failed. */
const silenceMsMax = 12 * keepAliveMs;
/** A node loads code and resolves paths before its first job connects, which is slow on a busy board. */
const callbackMsMax = silenceMsMax - keepAliveMs;
const nodeCheckMs = 1000;
const textBytesMax = 8 << 20;

export class NodeJobs {
  readonly #logs: Pick<Logs, 'receive'>;
  readonly #nodes: Pick<NodeDirectory, 'live'>;
  readonly #clock: Clock;
  /** The inputs that nodes have yet to open, by stream id. */
  readonly #inputs = new Map<string, { readonly nodeId: string; readonly input: Readable }>();

  constructor(logs: Pick<Logs, 'receive'>, nodes: Pick<NodeDirectory, 'live'>, clock: Clock) {
    this.#nodes = nodes;
    this.#logs = logs;
    this.#clock = clock;
  }

  /** Resolves with the job's warnings. Rejects with its error, or with UNAVAILABLE if it does not finish. */
  async run(
    { nodeId, job, accounts = [] }: PlacedJob,
    signal: AbortSignal,
    { input, output, report }: JobStreams = {},
  ) {
    signal.throwIfAborted();
    const decoder = new JobOutputDecoder(report);
    const silent = new AbortController();
    const watch = () => this.#clock.after(silenceMsMax, () => silent.abort());
    let cancel = watch();
    // A service may be stopped for this job, so do not wait for the connection to time out.
    const check = () => {
      const node = this.#nodes.live(nodeId);
      if (node && gossipSuspicionMs(node.contact) <= this.#clock.now()) silent.abort();
      else cancelCheck = this.#clock.after(nodeCheckMs, check);
    };
    let cancelCheck = this.#clock.after(nodeCheckMs, check);
    let streamId = '';
    const request = (id: string) => {
      streamId = id;
      if (input) this.#inputs.set(id, { nodeId, input });
      const data = { job, stream_id: id, accounts: [...accounts] };
      return { message_type: 'volume_job', data } as const;
    };
    try {
      await this.#logs.receive(
        nodeId,
        request,
        AbortSignal.any([signal, silent.signal]),
        async (chunk) => {
          cancel();
          for (const data of decoder.push(chunk)) await output?.(data);
          cancel = watch();
        },
        callbackMsMax,
      );
    } catch (error) {
      // Any other error is that of an interrupted connection, which `end` reports.
      if (error instanceof MusterError && !silent.signal.aborted) throw error;
    } finally {
      cancel();
      cancelCheck();
      this.#inputs.delete(streamId);
    }
    decoder.end(this.#nodes.live(nodeId)?.name);
    return decoder.warnings;
  }

  /** Returns the output of a job as text, and appends to `warnings`. */
  async read(
    job: PlacedJob,
    signal: AbortSignal,
    warnings: string[] = [],
    report?: Tracker['report'],
  ): Promise<string> {
    const chunks: Buffer[] = [];
    let bytes = 0;
    const output = async (chunk: Buffer) => {
      bytes += chunk.length;
      if (bytes > textBytesMax)
        throw new MusterError('PAYLOAD_TOO_LARGE', 'the node’s response is too long');
      chunks.push(chunk);
    };
    warnings.push(...(await this.run(job, signal, { output, report })));
    return String(Buffer.concat(chunks));
  }

  /** Passes the output of a job to `read`, and cancels the job when that has ended. */
  async consume<Result>(
    job: PlacedJob,
    signal: AbortSignal,
    read: (output: AsyncIterable<Buffer>) => Promise<Result>,
  ): Promise<Result> {
    const ended = new AbortController();
    const either = AbortSignal.any([signal, ended.signal]);
    const { input, output } = channel(either);
    void this.run(job, either, { output }).then(
      () => input.end(),
      (error: unknown) => input.destroy(toMusterError(error)),
    );
    return await read(input).finally(() => ended.abort());
  }

  /** Returns the sizes of volumes in bytes, by name. Missing volumes are omitted. */
  async measure(
    nodeId: string,
    names: readonly string[],
    signal: AbortSignal,
  ): Promise<ReadonlyMap<string, number>> {
    const text = await this.read({ nodeId, job: { action: 'measure', names } }, signal);
    const lines = text.matchAll(/^(\d{1,12})\t\/volumes\/(.+)$/gm);
    return new Map(lines.map(([, kibibytes, name = '']) => [name, Number(kibibytes) * 1024]));
  }

  /**
   * Passes the output of one job to another, and the reverse too if `from` has an input. An input ends only
   * if the other job has succeeded.
   */
  async pipe(
    from: PlacedJob,
    to: PlacedJob,
    { signal, report }: Tracker,
  ): Promise<readonly string[]> {
    const failed = new AbortController();
    const either = AbortSignal.any([signal, failed.signal]);
    const forward = channel(either);
    const back = hasInput(from.job) ? channel(either) : undefined;
    const run = async (job: PlacedJob, reads: typeof back, writes: typeof back) => {
      const streams = {
        ...(job === from && { report }),
        ...(reads && { input: reads.input }),
        ...(writes && { output: writes.output }),
      };
      const warnings = await this.run(job, either, streams);
      writes?.input.end();
      return warnings;
    };
    const jobs = [run(from, back, forward), run(to, forward, back)];
    const results = await Promise.all(
      jobs.map((job) => job.catch((error: unknown) => failed.abort(error))),
    );
    failed.signal.throwIfAborted();
    // Release the listeners of the channels, which `signal` would otherwise keep alive.
    failed.abort();
    return results.flatMap((warnings) => warnings ?? []);
  }

  /** Returns the input of a job to the node that runs it. Throws NOT_FOUND. */
  openInput(streamId: string, nodeId: string): Readable {
    const pending = this.#inputs.get(streamId);
    if (pending?.nodeId !== nodeId) throw unexpectedCallbackError();
    this.#inputs.delete(streamId);
    return pending.input;
  }
}

/** Connects an output to an input, with backpressure. */
function channel(signal: AbortSignal) {
  const input = new PassThrough();
  let resume = () => {};
  input.on('error', () => {}).on('drain', () => resume());
  signal.addEventListener('abort', () => {
    input.destroy(new Error('the transfer failed'));
    resume();
  });
  const output = async (chunk: Buffer) => {
    if (!signal.aborted && !input.write(chunk))
      await new Promise<void>((resolve) => (resume = resolve));
  };
  return { input, output };
}
