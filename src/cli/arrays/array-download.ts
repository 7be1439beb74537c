/** Downloads the files of a job array's results. It continues after an item whose files are missing. */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { fileError } from '../../client/errors.ts';
import type { MusterClient } from '../../client/muster-client.ts';
import type { FetchedFiles } from '../../core/tasks/api/files.ts';
import type { TaskView } from '../../core/tasks/api/tasks.ts';
import type { JobArrayResultView, JobArrayView } from '../../core/tasks/arrays/api.ts';
import { isRegularFile } from '../../domain/tasks/file-tree.ts';
import { shellWords } from '../../lib/command-text.ts';
import { counted } from '../../lib/counted-names.ts';
import { errorText, MusterError } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
import type { Cli } from '../cli.ts';
import {
  confirmFetched,
  fetchedFilesOf,
  fetchHint,
  fetchOutputs,
  fetchRetainedFiles,
  normalizeGlob,
  prepareDirectory,
  selectOutputs,
  storedOutputs,
} from '../tasks/outputs.ts';
import { keepReplaced } from './replaced-files.ts';
import type { RetryAdvice } from './retry-advice.ts';

/** Number of items with missing files that are reported individually. */
const reportedItemsMax = 10;
/** Errors that would recur for every item. */
const fatalCodes: readonly MusterError['code'][] = ['STORAGE_FULL', 'UNAUTHENTICATED'];

export interface ArrayFetchOptions {
  /** Globs to fetch. If empty, the outputs declared at submission. */
  readonly patterns: readonly string[];
  readonly directory: string;
  /** Also fetch undeclared files, into a directory for each index. */
  readonly all?: boolean;
}

export class ArrayDownload {
  readonly #cli: Cli;
  readonly #client: MusterClient;
  readonly #options: ArrayFetchOptions;
  /** For each completed item, whether all of its files have arrived. */
  readonly #isDelivered = new Map<number, boolean>();
  readonly #unconfirmed: FetchedFiles[] = [];
  #noticesLeft = reportedItemsMax;
  /** Whether a file has been saved outside the directory for failed items. */
  #hasResults = false;
  #hasExpired = false;
  /** The number of items that did not complete, but have left files. */
  #partialCount = 0;

  constructor(cli: Cli, client: MusterClient, options: ArrayFetchOptions) {
    this.#cli = cli;
    this.#client = client;
    this.#options = options;
  }

  /** Whether any file has been saved. */
  get hasFiles(): boolean {
    return this.#hasResults || this.#partialCount > 0;
  }

  /** The command that repeats this download. */
  commandFor(id: string): string {
    const { directory, patterns, all } = this.#options;
    const into = directory === '.' ? [] : ['--into', directory];
    return `${fetchHint(id)} ${shellWords([...patterns, ...into, ...(all ? ['--all'] : [])])}`.trim();
  }

  /** @param signal Stops the download. With it, the caller handles Ctrl-C itself. */
  async add(result: JobArrayResultView, array: JobArrayView, signal?: AbortSignal): Promise<void> {
    const { task } = result;
    const steps = [
      () => this.#fetchDeclared(result, array, signal),
      () => this.#fetchUndeclared(task, array),
    ];
    let isDelivered = true;
    for (const step of steps) {
      await step().catch(async (error: unknown) => {
        if (!(error instanceof MusterError) || fatalCodes.includes(error.code) || signal?.aborted)
          throw error;
        isDelivered = false;
        if (this.#noticesLeft-- > 0)
          await this.#cli.note(`muster: ${array.id}.${task.index}: ${printable(errorText(error))}`);
      });
    }
    if (task.state === 'completed') this.#isDelivered.set(task.index ?? 0, isDelivered);
  }

  /** Reports the files that have been saved since the last call to the controller. */
  async confirm(): Promise<void> {
    await confirmFetched(this.#client, this.#unconfirmed.splice(0));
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

  /** Prints where the files are, unless the user has chosen their paths. */
  async noteDirectory(array: JobArrayView): Promise<void> {
    if (this.#hasResults && array.outputs_keyed_by === 'index')
      await this.#cli.note(
        `muster: the results are in ${this.#directoryOf(array, true)}, in one directory per task`,
      );
    if (this.#partialCount > 0)
      await this.#cli.note(
        `muster: the files of ${counted(this.#partialCount, 'task')} that did not complete are in ${this.#directoryOf(array, false)}`,
      );
  }

  /**
   * Every job array has the same indexes, so each one gets a directory of its own. The files of a failed item
   * may be incomplete, so they neither replace a result nor look like one.
   */
  #directoryOf({ id, outputs_keyed_by: keyedBy }: JobArrayView, hasCompleted: boolean): string {
    const { directory } = this.#options;
    if (!hasCompleted) return join(directory, `${id}.failed`);
    return keyedBy === 'index' ? join(directory, id) : directory;
  }

  /** Fetches a task's outputs, into a subdirectory if their names could collide with those of other tasks. */
  async #fetchDeclared(
    { task, declared_outputs: declared, files: included = [], values }: JobArrayResultView,
    array: JobArrayView,
    signal: AbortSignal | undefined,
  ): Promise<void> {
    const cli = this.#cli;
    const client = this.#client;
    const { patterns } = this.#options;
    const outputs = await storedOutputs(cli, task);
    if (outputs.length === 0) return;
    const declaredOutputs = async () =>
      declared ?? (await client.request('GET /tasks/:id', { id: task.id })).spec?.outputs;
    const globs = (patterns.length > 0 ? patterns : ((await declaredOutputs()) ?? [])).map(
      normalizeGlob,
    );
    const { files } = selectOutputs(outputs, globs);
    const subdirectories = {
      name: '',
      node: task.node ?? '',
      index: String(task.index ?? ''),
      rank: task.index ? `rank-${task.index}` : '',
    };
    const hasCompleted = task.state === 'completed';
    if (!hasCompleted && !files.some(isRegularFile)) return;
    const directory = join(
      this.#directoryOf(array, hasCompleted),
      subdirectories[array.outputs_keyed_by],
    );
    await prepareDirectory(directory);
    if (values && array.outputs_keyed_by === 'index') {
      // Beside the directory, where no output can have the same name.
      const path = `${directory}.parameters.json`;
      await writeFile(path, `${JSON.stringify(values)}\n`).catch((error: unknown) => {
        throw fileError(error, path);
      });
    }
    const read = async (path: string) => {
      const content = included.find((file) => file.path === path)?.content_base64;
      if (content !== undefined) return Readable.from([Buffer.from(content, 'base64')]);
      return await client.readOutput(task.id, path, cli.openHandover, { willConfirm: true });
    };
    const beforeSave =
      hasCompleted && array.outputs_keyed_by === 'name'
        ? keepReplaced(cli, array.id, directory)
        : undefined;
    const options = { files, directory, globs, read, beforeSave, array: array.id, signal };
    await fetchOutputs(cli, client, task.id, options).catch((error: unknown) => {
      if (error instanceof MusterError && error.code === 'NOT_FOUND') {
        this.#hasExpired = true;
        this.#unconfirmed.push({ id: task.id, outputs: [], is_missing: true });
      }
      throw error;
    });
    if (hasCompleted) this.#hasResults ||= files.some(isRegularFile);
    else this.#partialCount += 1;
    this.#unconfirmed.push(fetchedFilesOf(task, files, patterns.length > 0));
  }

  async #fetchUndeclared(task: TaskView, { id }: JobArrayView): Promise<void> {
    if (!this.#options.all || (!task.undeclared_files?.examples.length && !task.outputs_missing))
      return;
    const directory = join(this.#options.directory, id, String(task.index));
    await prepareDirectory(directory);
    const except = (path: string) => task.outputs.some((file) => file.path === path);
    await fetchRetainedFiles(this.#cli, this.#client, task.id, { glob: null, directory, except });
    this.#hasResults = true;
  }
}
