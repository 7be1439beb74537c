/** Prints the output of all attempts of some tasks as one log, with the reason for each restart. */

import { setTimeout as delay } from 'node:timers/promises';
import { isOutage } from '../../client/errors.ts';
import {
  LineBuffer,
  mergeByTime,
  readLastLines,
  readLines,
  type StreamQuery,
  splitLines,
  type TimedLines,
  type TimedSource,
} from '../../client/log-history.ts';
import type { MusterClient } from '../../client/muster-client.ts';
import type { OutputStreamName } from '../../core/tasks/api/logs.ts';
import type { TaskView } from '../../core/tasks/api/tasks.ts';
import { isTerminal } from '../../domain/tasks/states.ts';
import { errorText, MusterError } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
import type { Cli } from '../cli.ts';
import { type LineCount, linesOf } from './log-flags.ts';

export interface LogOptions {
  readonly follow?: boolean;
  readonly stdout?: boolean;
  readonly stderr?: boolean;
  readonly attempt?: number;
  readonly lines?: LineCount;
  /** Alias of `lines`. */
  readonly tail?: LineCount;
  /** An age in ms. */
  readonly since?: Date;
  readonly timestamps?: boolean;
  readonly tag?: boolean;
}

export interface LogSource {
  readonly id: string;
  /** Starts each line. */
  readonly label: string;
}

/** Sources to which `--lines` applies together, such as the replicas of one service. Newest first. */
export type LogGroup = readonly LogSource[];

interface Entry extends TimedLines {
  readonly label: string;
  /** A message from Muster instead of output. */
  readonly isNote?: boolean;
}

/** An attempt that may have output. */
interface Run extends LogSource {
  readonly attempt: number;
  readonly startsAt: number;
  /** Absent while it runs. */
  readonly endsAt?: number;
  readonly notes: readonly Entry[];
}

/** Poll interval for new sources while following. */
const newSourcesMs = 2000;
/** A crash loop can have thousands of attempts, each of which takes requests to read. */
const runsMax = 100;

export function streamsOf({ stdout, stderr }: LogOptions): readonly OutputStreamName[] {
  if (stdout === stderr) return ['stdout', 'stderr'];
  return stdout ? ['stdout'] : ['stderr'];
}

function noteOf(label: string, at: number, text: string): Entry {
  const bytes = Buffer.from(`muster: ${printable(text)}\n`);
  return { label, at, bytes, stream: 'stderr', isNote: true };
}

/** Newest first. */
export function runsOf(source: LogSource, task: TaskView): Run[] {
  const { attempts = [], attempt: current, state, created_at: createdAt } = task;
  const runs: Run[] = attempts.flatMap(({ attempt, ended_at: endedAt, ...end }) => {
    if (endedAt === null) return [];
    const endsAt = Date.parse(endedAt);
    const reason = end.reason ?? end.signal ?? `exit code ${end.exit_code}`;
    const note = noteOf(source.label, endsAt, `attempt ${attempt} on ${end.node} ended: ${reason}`);
    const wasGivenBack = end.state === 'returned' && end.started_at === null;
    const notes =
      wasGivenBack || (end.state === 'completed' && state === 'completed') ? [] : [note];
    return { ...source, attempt, startsAt: Date.parse(end.assigned_at), endsAt, notes };
  });
  if (current > (runs.at(-1)?.attempt ?? 0))
    runs.push({
      ...source,
      attempt: current,
      startsAt: runs.at(-1)?.endsAt ?? Date.parse(createdAt),
      notes: [],
    });
  return runs.reverse();
}

export class LogPrinter {
  readonly #cli: Cli;
  readonly #client: MusterClient;
  readonly #options: LogOptions;
  readonly since: Date;
  /** How far the newest attempt of each task has been printed. Null if the task has ended. */
  readonly #positions = new Map<
    string,
    { attempt: number; stdout: number; stderr: number } | null
  >();
  /** The last attempt of each task whose end has been reported. */
  readonly #reported = new Map<string, number>();
  #isIncomplete = false;

  constructor(cli: Cli, client: MusterClient, options: LogOptions) {
    this.#cli = cli;
    this.#client = client;
    this.#options = options;
    this.since = options.since ?? new Date(0);
  }

  /**
   * Rejects with UNAVAILABLE, after printing the rest, if the output of a running attempt is unreachable.
   * @param listAgain With `follow`, this is polled for new sources. Default: end with the tasks.
   */
  async print(
    groups: readonly LogGroup[],
    listAgain?: () => Promise<readonly LogGroup[]>,
  ): Promise<void> {
    const { follow = false } = this.#options;
    const lines = linesOf(this.#options);
    const sources: TimedSource<Entry>[] = [];
    for (const group of groups) {
      const runs = await this.#findRuns(group);
      if (lines === undefined)
        sources.push(...runs.toReversed().flatMap((run) => this.#sourcesOf(run)));
      else sources.push({ startsAt: 0, items: (await this.#lastLines(runs, lines)).values() });
    }
    for await (const entry of mergeByTime(sources)) await this.#write(entry);
    if (follow) await this.#followAll(groups.flat(), listAgain);
    else if (this.#isIncomplete) throw new MusterError('UNAVAILABLE', 'the log is incomplete');
  }

  async #findRuns(group: LogGroup): Promise<readonly Run[]> {
    const { since, attempt: only } = this.#options;
    const runs: Run[] = [];
    for (const source of group) {
      const task = await this.#client.request('GET /tasks/:id', { id: source.id });
      const position = { attempt: only ?? Math.max(1, task.attempt), stdout: 0, stderr: 0 };
      const all = runsOf(source, task);
      const ended = all.find(({ endsAt }) => endsAt !== undefined)?.attempt ?? 0;
      if (only === undefined) position.attempt = Math.max(position.attempt, ended + 1);
      this.#positions.set(source.id, isTerminal(task.state) ? null : position);
      this.#reported.set(source.id, ended);
      runs.push(...all.filter((run) => (only ?? run.attempt) === run.attempt));
    }
    const endOf = ({ endsAt = Number.MAX_VALUE }: Run) => endsAt;
    const recent = runs
      .filter((run) => endOf(run) >= this.since.getTime())
      .sort((a, b) => endOf(b) - endOf(a));
    if (since !== undefined || recent.length <= runsMax) return recent;
    await this.#cli.note(
      `muster: showing the last ${runsMax} attempts; for earlier ones, use --since`,
    );
    return recent.slice(0, runsMax);
  }

  #sourcesOf(run: Run): TimedSource<Entry>[] {
    const streams = streamsOf(this.#options).map((stream) =>
      this.#read(run, stream, (query) => readLines(this.#client, query)),
    );
    return [...streams, run.notes.values()].map((items) => ({ startsAt: run.startsAt, items }));
  }

  async #lastLines(runs: readonly Run[], count: number): Promise<readonly Entry[]> {
    let entries: Entry[] = [];
    for (const run of runs) {
      const isFull = entries.filter(({ isNote }) => !isNote).length >= count;
      if (isFull && run.endsAt !== undefined && run.endsAt <= (entries[0]?.at ?? Infinity)) break;
      const streams = streamsOf(this.#options).map((stream) =>
        Array.fromAsync(
          this.#read(run, stream, (query) => readLastLines(this.#client, query, count)),
        ),
      );
      entries = [...(await Promise.all(streams)).flat(), ...run.notes, ...entries].sort(
        (a, b) => a.at - b.at,
      );
      const dropped = entries.filter(({ isNote }) => !isNote).at(-count - 1);
      if (dropped) entries = entries.slice(entries.indexOf(dropped) + 1);
    }
    return entries;
  }

  /** A stream that cannot be read becomes a note, so that one dead node does not hide the other output. */
  async *#read(
    { id, label, attempt, startsAt, endsAt }: Run,
    stream: OutputStreamName,
    read: (query: StreamQuery) => AsyncIterable<TimedLines> | Promise<TimedLines[]>,
  ): AsyncGenerator<Entry> {
    const { since } = this.#options;
    const lines = linesOf(this.#options);
    const position = this.#positions.get(id);
    let skippedBytes: number | undefined;
    const onChunk = (startBytes: number, endBytes: number) => {
      skippedBytes ??= (since ?? lines) === undefined ? startBytes : 0;
      if (position?.attempt === attempt) position[stream] = endBytes;
    };
    try {
      for await (const part of await read({
        taskId: id,
        attempt,
        stream,
        since: this.since,
        onChunk,
      })) {
        if (skippedBytes)
          yield noteOf(label, part.at, `the start of ${stream} is no longer available`);
        skippedBytes = 0;
        yield { ...part, label };
      }
    } catch (error) {
      if (!(error instanceof MusterError) || error.code !== 'UNAVAILABLE') throw error;
      this.#isIncomplete ||= endsAt === undefined;
      yield noteOf(
        label,
        startsAt,
        `cannot read ${stream} of attempt ${attempt}: ${errorText(error)}`,
      );
    }
  }

  async #followAll(first: LogGroup, listAgain?: () => Promise<readonly LogGroup[]>): Promise<void> {
    if (listAgain === undefined)
      return void (await Promise.all(first.map((one) => this.#follow(one))));
    const failed = Promise.withResolvers<never>();
    // The streams reconnect after an outage, and decide when to give up.
    const list = () =>
      listAgain().catch((error: unknown) => {
        if (isOutage(error)) return [];
        throw error;
      });
    for (let sources = first; ; sources = (await list()).flat()) {
      for (const source of sources) this.#follow(source).catch(failed.reject);
      await Promise.race([delay(newSourcesMs), failed.promise]);
    }
  }

  /** Does nothing if the task has ended or is already being followed. */
  async #follow(source: LogSource): Promise<void> {
    const { id, label } = source;
    const from = this.#positions.get(id);
    if (from === null) return;
    this.#positions.set(id, null);
    const buffers = { stdout: new LineBuffer(), stderr: new LineBuffer() };
    const [only, second] = streamsOf(this.#options);
    const { attempt } = this.#options;
    const events = this.#client.followLog(id, {
      since: this.since,
      from: from ?? { attempt: 1, stdout: 0, stderr: 0 },
      ...(only && !second && { stream: only }),
      ...(attempt !== undefined && { attempt }),
    });
    for await (const event of events) {
      const parts =
        event.type === 'log'
          ? buffers[event.stream].push(event)
          : [...buffers.stdout.flush(), ...buffers.stderr.flush()];
      for (const part of parts) await this.#write({ ...part, label });
      if (event.type !== 'log') await this.#reportEnds(source);
    }
  }

  async #reportEnds(source: LogSource): Promise<void> {
    const task = await this.#client
      .request('GET /tasks/:id', { id: source.id })
      .catch(() => undefined);
    for (const { attempt, notes } of task ? runsOf(source, task).reverse() : []) {
      if (notes.length === 0 || attempt <= (this.#reported.get(source.id) ?? 0)) continue;
      this.#reported.set(source.id, attempt);
      for (const note of notes) await this.#write(note);
    }
  }

  async #write(entry: Entry): Promise<void> {
    const { at, label, stream, isNote } = entry;
    if (isNote && this.#cli.quiet) return;
    const { timestamps = this.#options.since !== undefined } = this.#options;
    const prefix = Buffer.from(`${label}${timestamps ? `${new Date(at).toISOString()} ` : ''}`);
    const parts =
      prefix.length === 0
        ? [entry.bytes]
        : splitLines(entry).flatMap(({ bytes }) => [prefix, bytes]);
    if (prefix.length > 0 && entry.bytes.at(-1) !== 10) parts.push(Buffer.from('\n'));
    await (stream === 'stderr' ? this.#cli.err : this.#cli.out).writeTaskOutput(
      Buffer.concat(parts),
    );
  }
}
