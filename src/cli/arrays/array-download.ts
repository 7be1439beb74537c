/** Downloads the files of a job array's results. It continues after an item whose files are missing. */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Delivered } from '../../client/delivery/delivery.ts';
import { hashIn } from '../../client/delivery/file-states.ts';
import { untrustedChangesError } from '../../client/delivery/retained-files.ts';
import {
  expectedOutputs,
  normalizeGlob,
  type Selection,
  selectionOf,
} from '../../client/delivery/selection.ts';
import { fileError } from '../../client/errors.ts';
import type { MusterClient } from '../../client/muster-client.ts';
import type { ExpectedResult, ResultBatches } from '../../client/result-batches.ts';
import type { TaskView } from '../../core/tasks/api/tasks.ts';
import type { JobArrayResultView, JobArrayView } from '../../core/tasks/arrays/api.ts';
import { hasChangesOnNode } from '../../domain/tasks/results.ts';
import { shellWords } from '../../lib/command-text.ts';
import { counted } from '../../lib/counted-names.ts';
import { errorText, MusterError } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
import type { Cli } from '../cli.ts';
import { appendedPaths } from '../tasks/implied-inputs.ts';
import { Downloads, fetchHint } from '../tasks/outputs.ts';
import { commandsOf } from '../tasks/shell-commands.ts';
import type { RetryAdvice } from './retry-advice.ts';
import { type BatchPlan, forgetPlan } from './reuse/batch-plan.ts';
import { Recorder } from './reuse/recorder.ts';
import type { SkippedItems } from './reuse/skipped-items.ts';

/** Number of items with missing files that are reported individually. */
const reportedItemsMax = 10;
/** Errors that would recur for every item. */
const fatalCodes: readonly MusterError['code'][] = ['STORAGE_FULL', 'UNAUTHENTICATED'];

export interface ArrayFetchOptions {
  /** Globs to fetch. If empty, the outputs declared at submission. */
  readonly patterns: readonly string[];
  readonly directory: string;
  /** Also fetch the files that the nodes retain. */
  readonly all?: boolean;
  /** The user has not asked for files, and the items may write none. */
  readonly isImplicit?: boolean;
  /** With it, the results are recorded for `--reuse`. */
  readonly plan?: BatchPlan | undefined;
  readonly skipped?: SkippedItems | undefined;
  readonly observer?: DownloadObserver;
  /** The directory is in a share, so other users can put links in it. */
  readonly isShared?: boolean;
}

export interface DownloadObserver {
  /** Called before any file of these results is saved. */
  expect(results: readonly JobArrayResultView[]): void;
  /** @param saved Undefined if some of the files are missing. */
  add(result: JobArrayResultView, saved: Delivered | undefined): void;
}

export class ArrayDownload {
  readonly #cli: Cli;
  readonly #options: ArrayFetchOptions;
  readonly #downloads: Downloads;
  readonly #recorder: Recorder | undefined;
  /** For each completed item, whether all of its files have arrived. */
  readonly #isDelivered = new Map<number, boolean>();
  /** The values of the items that have files. */
  readonly #values = new Map<number, readonly string[]>();
  /** The items that have appended to a common file. */
  readonly #appenders: number[] = [];
  #batches: ResultBatches | undefined;
  #unclaimed: SkippedItems | undefined;
  #noticesLeft = reportedItemsMax;
  #hasExpired = false;
  #hasItemDirectories = false;
  /** The number of items that did not complete, but have left files. */
  #partialCount = 0;
  /** Whether any file has been saved. */
  hasFiles = false;
  /** The size of the stored outputs that have been saved. */
  savedBytes = 0;

  constructor(cli: Cli, client: MusterClient, id: string, options: ArrayFetchOptions) {
    const { directory, plan, skipped, patterns } = options;
    this.#cli = cli;
    this.#options = options;
    this.#downloads = new Downloads(cli, client, id, directory);
    this.#unclaimed = skipped;
    if (plan && patterns.length === 0)
      this.#recorder = new Recorder(client, plan, directory, Boolean(skipped?.entries.size));
  }

  /** Whether the job array is known to have files. */
  get isExpected(): boolean {
    return this.hasFiles || !this.#options.isImplicit;
  }

  /** The command that repeats this download. */
  commandFor(id: string): string {
    const { directory, patterns, all } = this.#options;
    const into = directory === '.' ? [] : ['--into', directory];
    return `${fetchHint(id)} ${shellWords([...patterns, ...into, ...(all ? ['--all'] : [])])}`.trim();
  }

  /** Returns the stored files of a result that `add` is likely to request, in that order. */
  filesOf(result: JobArrayResultView): readonly ExpectedResult[] {
    const { task } = result;
    return expectedOutputs(task, this.#selectionOf(result)).map((file) => ({
      ...file,
      taskId: task.id,
    }));
  }

  /** Announces the results that will be added next, and the batches that have their files. */
  expect(results: readonly JobArrayResultView[], batches: ResultBatches): void {
    this.#options.observer?.expect(results);
    this.#batches = batches;
  }

  #selectionOf({ task, declared_outputs: declared = [] }: JobArrayResultView): Selection {
    const { patterns } = this.#options;
    return selectionOf(task, patterns.length > 0 ? patterns : declared);
  }

  /** @param signal Stops the download. With it, the caller handles Ctrl-C itself. */
  async add(result: JobArrayResultView, array: JobArrayView, signal?: AbortSignal): Promise<void> {
    const { task, values } = result;
    const index = task.index ?? 0;
    const isOnNode = hasChangesOnNode(task);
    const hasRetained =
      Boolean(task.undeclared_files?.examples.length) || task.outputs_missing || isOnNode;
    // The download of the stored outputs includes such changes.
    const isIncluded = isOnNode && this.#selectionOf(result).takesChanges === true;
    const takesRetained = this.#options.all === true && hasRetained && !isIncluded;
    const hasFiles =
      task.output_metadata !== undefined || task.outputs.length > 0 || takesRetained || isIncluded;
    if (hasFiles) await this.#claimSkipped();
    if (hasFiles && values) this.#values.set(index, values);
    // The batch that has the stdout precedes those of the files.
    const stdout = this.#recorder && (await this.#batches?.take(task.id));
    const place = { index, subdirectory: subdirectoryOf(task, array), signal };
    const stored = await this.#reporting(task, array, signal, () =>
      this.#fetchStored(result, place),
    );
    this.#options.observer?.add(result, stored);
    const paths = new Set(task.outputs.map(({ path }) => path));
    const except = (path: string) => paths.has(path);
    const retained =
      takesRetained &&
      (await this.#reporting(task, array, signal, () =>
        this.#downloads.retained(task, null, { ...place, except }),
      ));
    const hasSaved = [stored, retained].some((it) => it && it.files.length > 0);
    this.hasFiles ||= hasSaved || (hasFiles && stored !== undefined);
    if (stored?.files.length) for (const file of task.outputs) this.savedBytes += file.size_bytes;
    if (hasSaved) await this.#labelDirectories(array, place);
    if (task.state !== 'completed') return void (this.#partialCount += Number(hasSaved));
    const isMerged = stored !== undefined && !stored.withheld.some(({ isFailure }) => isFailure);
    this.#isDelivered.set(index, isMerged && retained !== undefined);
    if (stored?.appended.length) this.#appenders.push(index);
    if (!isMerged || !isInPlace(result, stored)) return;
    // In another directory, a joined file replaces the earlier one, so it needs the additions of all items.
    if (stored.appended.length === 0 || (await this.#downloads.delivery()).directory.isCurrent)
      this.#recorder?.add(result, stored, stdout);
  }

  /** Reports the files that have been saved since the last call to the controller, and records them. */
  async confirm(): Promise<void> {
    if (!(await this.#downloads.confirm()))
      for (const index of this.#appenders.splice(0)) this.#isDelivered.set(index, false);
    await this.#recorder?.save();
  }

  /** Call this when no further result will be added, also after a failure. */
  async finish(): Promise<void> {
    await this.confirm();
    if (this.#appenders.length > 0)
      await this.#recorder?.saveAppenders((await this.#downloads.delivery()).joinedHashes);
    await this.#downloads.finish();
    if (this.#hasItemDirectories)
      await this.#recorder?.move((await this.#downloads.delivery()).clashes.moved);
  }

  /** Counts every item once. `missing` are completed items whose files did not all arrive. */
  totals({ count, done, failed, ended_at: endedAt }: JobArrayView) {
    const fetched = [...this.#isDelivered.values()].filter(Boolean).length;
    // A completed item without a result has left the task history, unless it has only just ended.
    const missing = Math.max(0, (endedAt === null ? this.#isDelivered.size : done) - fetched);
    return {
      fetched,
      failed,
      missing,
      unfinished: Math.max(0, count - fetched - failed - missing),
    };
  }

  /** Returns the totals, and the command that would complete the result. */
  async summary(array: JobArrayView, advice: RetryAdvice): Promise<string> {
    const { id, ended_at: endedAt, done } = array;
    const { fetched, failed, missing, unfinished } = this.totals(array);
    const totals = `${fetched} fetched, ${failed} failed, ${missing} missing, ${unfinished} unfinished`;
    if (fetched === array.count) return totals;
    if (endedAt === null)
      return `${totals}; wait for the rest with: ${this.commandFor(id)} --follow`;
    const needsRetry = this.#hasExpired || failed + unfinished > 0 || this.#isDelivered.size < done;
    return needsRetry
      ? `${totals}; ${await advice.text(this.#cli, array, 'run the rest')}`
      : totals;
  }

  /** Prints which files are not where the user expects whole results. */
  async noteEnd(array: JobArrayView): Promise<void> {
    const cli = this.#cli;
    if (this.#options.plan && this.totals(array).fetched === array.count)
      await forgetPlan(cli, array);
    if (this.#hasItemDirectories) {
      const [path] = (await this.#downloads.delivery()).clashes.paths;
      const where = `in ${join(this.#options.directory, array.id)}, in one directory per task`;
      const subject =
        path === undefined ? 'the results are' : `several tasks wrote ${path}; such files are`;
      await cli.note(printable(`muster: ${subject} ${where}`));
    }
    if (this.#partialCount > 0)
      await cli.note(
        `muster: the files of ${counted(this.#partialCount, 'task')} that did not complete may be incomplete`,
      );
  }

  /** Resolves with undefined after an error that concerns only this item. */
  async #reporting(
    task: TaskView,
    array: JobArrayView,
    signal: AbortSignal | undefined,
    step: () => Promise<Delivered>,
  ): Promise<Delivered | undefined> {
    try {
      return await step();
    } catch (error) {
      if (!(error instanceof MusterError) || fatalCodes.includes(error.code) || signal?.aborted)
        throw error;
      if (this.#noticesLeft-- > 0)
        await this.#cli.note(`muster: ${array.id}.${task.index}: ${printable(errorText(error))}`);
      return undefined;
    }
  }

  async #fetchStored(result: JobArrayResultView, place: Place): Promise<Delivered> {
    const { task } = result;
    const selection = this.#selectionOf(result);
    const appended = task.outputs.length > 0 ? appendedPaths(commandsOf(task.command)) : [];
    const delivered = await this.#downloads
      .outputs(task, {
        ...place,
        selection,
        batches: this.#batches,
        appended,
        values: result.values,
        isShared: this.#options.isShared,
      })
      .catch((error: unknown) => {
        this.#hasExpired ||= error instanceof MusterError && error.code === 'NOT_FOUND';
        throw error;
      });
    const { patterns, all } = this.#options;
    const wanted = patterns.length > 0 ? patterns : (result.declared_outputs ?? []);
    const refusal = all ? undefined : untrustedChangesError(task, wanted, task.array ?? task.id);
    if (refusal) throw refusal;
    return delivered;
  }

  /** A new result can clash with that of a skipped item. */
  async #claimSkipped(): Promise<void> {
    const skipped = this.#unclaimed;
    this.#unclaimed = undefined;
    if (skipped === undefined) return;
    const { clashes } = await this.#downloads.delivery();
    for (const [index, { results, appended }] of skipped.entries)
      for (const state of results)
        if (!appended?.includes(state[0])) clashes.claim(index, state[0], hashIn(state));
  }

  /** Writes the values of each item that has got a directory beside it, where no output has that name. */
  async #labelDirectories(array: JobArrayView, { index, subdirectory }: Place): Promise<void> {
    const { clashes } = await this.#downloads.delivery();
    if (subdirectory === clashes.directoryOf(index)) clashes.separated.add(index);
    for (const separated of clashes.separated) {
      this.#hasItemDirectories = true;
      const values = this.#values.get(separated);
      const path = join(this.#options.directory, array.id, `${separated}.parameters.json`);
      if (values === undefined) continue;
      await writeFile(path, `${JSON.stringify(values)}\n`).catch((error: unknown) => {
        throw fileError(error, path);
      });
    }
    clashes.separated.clear();
  }
}

interface Place {
  readonly index: number;
  readonly subdirectory: string | undefined;
  readonly signal: AbortSignal | undefined;
}

/** Returns the directory of a task whose files are known beforehand to clash with those of the others. */
function subdirectoryOf(task: TaskView, array: JobArrayView): string | undefined {
  const { id, outputs_keyed_by: keyedBy, common_outputs: common = [] } = array;
  if (keyedBy === 'node') return task.node ?? '';
  if (keyedBy === 'rank') return task.index ? `rank-${task.index}` : '';
  // Every item must write a file that `--output` names without a placeholder.
  const names = common.map(normalizeGlob);
  const isCommon =
    names.length > 0 && task.outputs.some((it) => !it.packed_files && names.includes(it.path));
  return isCommon ? `${id}/${task.index}` : undefined;
}

/** Whether the directory now has everything that a local run of the item would have left in it. */
function isInPlace(
  { task, declared_outputs: declared = [] }: JobArrayResultView,
  { withheld }: Delivered,
): boolean {
  const { changed_files: changes, undeclared_files: retained, output_metadata: metadata } = task;
  const isOnNode = changes ? changes.problem !== undefined : Boolean(retained?.examples.length);
  return (
    !(declared.includes('.') && (isOnNode || task.is_untrusted)) &&
    // The record has only regular files.
    metadata?.links === undefined &&
    withheld.every(({ savedIn }) => savedIn === undefined)
  );
}
