/**
 * Stores summaries of node metrics as `WEEK/NODE_ID.jsonl`, one line per summary. Files are only appended
 * to and old weeks are deleted whole, which keeps the writes small on SD cards. Nothing is synced,
 * because losing the last summary in a power cut is acceptable.
 */
import { appendFile, mkdir, readdir, readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { errorText } from '../../../lib/errors.ts';
import type { Lifecycle } from '../../../lib/lifecycle.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Log } from '../../../lib/ports/log.ts';
import { type Repeater, repeat } from '../../../lib/repeat.ts';
import { Type } from '../../../lib/schema.ts';
import { matches } from '../../../lib/validate.ts';
import { WallMs } from '../../../lib/wall-time.ts';
import { historyRanges, type Summary, storedStepMs } from '../inventory/model/node-history.ts';

const weekMs = historyRanges['7d'];
const Values = Type.Record(Type.String(), Type.Number());
const SummaryLine = Type.Object({ at_ms: WallMs, mean: Values, max: Values });

/** Holds the current and the previous week, and so always at least seven days. */
export class MetricsArchive {
  readonly #directory: string;

  constructor(directory: string) {
    this.#directory = directory;
  }

  /** Appends summaries, which are given by node id. Rejects with the first error after trying every file. */
  async append(summaries: ReadonlyMap<string, Summary>, nowMs: number): Promise<void> {
    const [, current] = weeksAt(nowMs);
    await mkdir(join(this.#directory, current), { recursive: true, mode: 0o700 });
    const errors: unknown[] = [];
    for (const [nodeId, summary] of summaries) {
      // The line break comes first, so that a line cut short by a crash does not damage the next one.
      await appendFile(this.#path(current, nodeId), `\n${JSON.stringify(summary)}`, {
        mode: 0o600,
      }).catch((error: unknown) => errors.push(error));
    }
    if (errors.length > 0) throw errors[0];
  }

  /** Deletes the weeks before the previous one. Does nothing if the directory does not exist. */
  async deleteExpired(nowMs: number): Promise<void> {
    const [previous] = weeksAt(nowMs);
    for (const week of await readdir(this.#directory).catch(ifMissing([]))) {
      if (Number(week) < Number(previous))
        await rm(join(this.#directory, week), { recursive: true });
    }
  }

  /** Returns the summaries of a node in the order of storage. Damaged lines are skipped. */
  async read(nodeId: string, nowMs: number): Promise<readonly Summary[]> {
    const texts = await Promise.all(
      weeksAt(nowMs).map((week) => readFile(this.#path(week, nodeId), 'utf8').catch(ifMissing(''))),
    );
    return texts.flatMap((text) => text.split('\n')).flatMap(parseLine);
  }

  #path(week: string, nodeId: string): string {
    return join(this.#directory, week, `${nodeId}.jsonl`);
  }
}

/**
 * Deletes expired weeks at startup and then every hour. Every node runs this module, because a former
 * leader or a removed controller still has an archive but no longer appends to it.
 */
export function metricsRetentionModule(
  { clock, log }: { readonly clock: Clock; readonly log: Pick<Log, 'warn'> },
  archive: MetricsArchive,
): Lifecycle {
  let loop: Repeater | undefined;
  async function step(): Promise<number> {
    await archive.deleteExpired(clock.wallNow());
    return storedStepMs;
  }
  function onError(error: unknown): number {
    log.warn('cannot delete the expired metrics history', { error: errorText(error) });
    return storedStepMs;
  }
  return {
    start() {
      loop = repeat(clock, step, onError);
    },
    stop: () => loop?.stop(),
  };
}

/** The directory names of the previous and the current week, counted from the Unix epoch. */
function weeksAt(nowMs: number): readonly [string, string] {
  const week = Math.floor(nowMs / weekMs);
  return [String(week - 1), String(week)];
}

function ifMissing<T>(fallback: T): (error: unknown) => T {
  return (error) => {
    if (error instanceof Error && 'code' in error && error.code === 'ENOENT') return fallback;
    throw error;
  };
}

function parseLine(line: string): Summary[] {
  try {
    const value: unknown = JSON.parse(line);
    return matches(SummaryLine, value) ? [value] : [];
  } catch {
    return [];
  }
}
