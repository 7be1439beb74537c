/** Prints the output of a multi-node job as it is written, with the rank in front of each line. */
import { setTimeout as delay } from 'node:timers/promises';
import type { MusterClient } from '../../client/muster-client.ts';
import { retryWhileUnavailable } from '../../client/reconnecting.ts';
import type { OutputStreamName } from '../../core/tasks/api/logs.ts';
import type { TaskView } from '../../core/tasks/api/tasks.ts';
import type { JobArrayView } from '../../core/tasks/arrays/api.ts';
import { isTerminal } from '../../domain/tasks/states.ts';
import { succeeds } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
import type { Cli } from '../cli.ts';
import { disconnectReporter } from '../tasks/notices.ts';

/** Interval at which the CLI checks why a job is waiting. */
const explainIntervalMs = 1000;
/** Most jobs are prepared within this number of intervals, which needs no explanation. */
const silentPreparationChecks = 2;
/** Interval at which the CLI checks whether the controller has created the tasks. */
const pollMs = 50;
/** A longer line is printed in pieces. */
const lineBytesMax = 64 << 10;

const streams = ['stdout', 'stderr'] as const;

/** Prefixes the lines of one stream. It returns only whole lines, so that the ranks do not mix in a line. */
export class LineLabeller {
  readonly #label: string;
  /** The unfinished line, with one character for each byte. */
  #rest = '';

  constructor(rank: number) {
    this.#label = `[${rank}] `;
  }

  /** A carriage return also ends a line, so that progress bars appear. */
  push(bytes: Uint8Array): Buffer {
    const text = this.#rest + Buffer.from(bytes).toString('latin1');
    // A final carriage return may be the first half of CRLF.
    const end = Math.max(text.lastIndexOf('\n'), text.slice(0, -1).lastIndexOf('\r')) + 1;
    this.#rest = text.slice(end);
    const lines = text.slice(0, end).replace(/[^\r\n]*(\r\n|\r|\n)/g, `${this.#label}$&`);
    const whole = Buffer.from(lines, 'latin1');
    return this.#rest.length < lineBytesMax ? whole : Buffer.concat([whole, this.flush()]);
  }

  /** Returns the unfinished line, if there is one. */
  flush(): Buffer {
    const line = this.#rest === '' ? '' : `${this.#label}${this.#rest}\n`;
    this.#rest = '';
    return Buffer.from(line, 'latin1');
  }
}

/** Returns the tasks of the job's latest run in rank order. Empty if it ended before it had any. */
export async function ranksOf(client: MusterClient, id: string): Promise<readonly TaskView[]> {
  for (;;) {
    const { count, ended_at: endedAt } = await client.request('GET /arrays/:id', { id });
    const { items } = await client.first('GET /tasks', { array: id }, count);
    // The controller creates the tasks shortly after a submission or a retry.
    if (endedAt !== null || items.some(({ state }) => !isTerminal(state)))
      return items.toSorted((a, b) => (a.index ?? 0) - (b.index ?? 0));
    await delay(pollMs);
  }
}

async function write(cli: Cli, stream: OutputStreamName, bytes: Buffer): Promise<void> {
  if (bytes.length > 0) await (stream === 'stderr' ? cli.err : cli.out).writeTaskOutput(bytes);
}

/** Prints the output that the ranks have written so far. */
export async function printRanks(cli: Cli, client: MusterClient, id: string): Promise<void> {
  for (const task of await ranksOf(client, id)) {
    for (const stream of streams) {
      const lines = new LineLabeller(task.index ?? 0);
      // Without an encoding, the body yields buffers.
      const body: AsyncIterable<Buffer> = await client.readLog(task.id, { stream });
      for await (const chunk of body) await write(cli, stream, lines.push(chunk));
      await write(cli, stream, lines.flush());
    }
  }
}

/** Prints the output of all ranks until the job ends. Resolves with the ended tasks in rank order. */
export async function followRanks(
  cli: Cli,
  client: MusterClient,
  { id }: Pick<JobArrayView, 'id'>,
  detached?: AbortSignal,
): Promise<readonly TaskView[]> {
  const finished = new AbortController();
  const signal = AbortSignal.any([finished.signal, ...(detached ? [detached] : [])]);
  const onDisconnect = disconnectReporter(cli);
  const follow = async (task: TaskView): Promise<TaskView> => {
    const rank = task.index ?? 0;
    const lines = { stdout: new LineLabeller(rank), stderr: new LineLabeller(rank) };
    const flush = async () => {
      for (const stream of streams) await write(cli, stream, lines[stream].flush());
    };
    let attempt = Math.max(1, task.attempt);
    for await (const event of client.followLog(task.id, { signal, onDisconnect })) {
      if (event.type === 'end') {
        await flush();
        await reportCheckpoint(cli, client, event.task);
        return event.task;
      }
      if (event.attempt > attempt) {
        attempt = event.attempt;
        await flush();
        if (rank === 0) await reportRestart(cli, client, id, attempt);
      }
      if (event.type === 'log')
        await write(cli, event.stream, lines[event.stream].push(event.bytes));
    }
    return task;
  };
  void explainWaiting(cli, client, id, signal);
  try {
    const ranks = await retryWhileUnavailable(() => ranksOf(client, id), id, Infinity);
    return await Promise.all(ranks.map(follow));
  } finally {
    finished.abort();
  }
}

/** Prints why the last save of a rank's checkpoint failed, if it did. */
async function reportCheckpoint(cli: Cli, client: MusterClient, { id, index }: TaskView) {
  const { checkpoint } = await client.request('GET /tasks/:id', { id });
  if (checkpoint?.problem)
    await cli.note(`muster: rank ${index}: ${printable(checkpoint.problem)}`);
}

async function reportRestart(cli: Cli, client: MusterClient, id: string, attempt: number) {
  const lostNodesOf = async (rank: TaskView) => {
    const { attempts = [] } = await client.request('GET /tasks/:id', { id: rank.id });
    const lost = attempts.filter((it) => it.attempt === attempt - 1 && it.state === 'lost');
    return lost.map(({ node, node_id: nodeId }) => printable(node ?? nodeId));
  };
  const lost = await ranksOf(client, id)
    .then(async (ranks) => (await Promise.all(ranks.map(lostNodesOf))).flat())
    .catch(() => []);
  const cause = lost.length > 0 ? `, after the loss of ${lost.join(', ')}` : '';
  await cli.note(`muster: restarting all ranks of ${id} (attempt ${attempt})${cause}`);
}

/** Prints why the job is queued at first, and each set of nodes that delays its start. Never rejects. */
async function explainWaiting(cli: Cli, client: MusterClient, id: string, signal: AbortSignal) {
  let shown: string | null = null;
  let preparingChecks = 0;
  for (let check = 0; await succeeds(delay(explainIntervalMs, null, { signal })); check++) {
    const job = await client.request('GET /arrays/:id', { id }).catch(() => undefined);
    preparingChecks = job?.preparing_nodes ? preparingChecks + 1 : 0;
    const isQueued = check === 0 && job?.state === 'queued';
    if (!job?.reason || job.reason === shown) continue;
    if (!isQueued && preparingChecks <= silentPreparationChecks) continue;
    shown = job.reason;
    await succeeds(cli.note(`muster: waiting: ${printable(shown)}`));
  }
}

/** Returns the rank that determines the exit status of an ended job, or undefined if all completed. */
export function decisiveRank(ranks: readonly TaskView[]): TaskView | undefined {
  const unfinished = ranks.filter(({ state }) => state !== 'completed');
  return unfinished.find(({ state }) => state !== 'cancelled') ?? unfinished[0];
}
