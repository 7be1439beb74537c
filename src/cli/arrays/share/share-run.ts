/**
 * One attempt of a batch in a share. It finishes the job arrays of earlier attempts, finds the items, and
 * submits those that remain. Items whose files are still changing follow in further job arrays.
 */
import { appendFileSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { confineReads } from '../../../client/confined-reads.ts';
import { createOwnDirectory } from '../../../client/delivery/local-directory.ts';
import type { MusterClient } from '../../../client/muster-client.ts';
import { describeNodeTotals } from '../../../core/tasks/arrays/model/node-totals.ts';
import type { Element } from '../../../core/tasks/arrays/model/placeholders.ts';
import { outputPatternsOf } from '../../../domain/tasks/changed-files.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import type { BatchSummary } from '../../../domain/tasks/outcome.ts';
import { describeBatch, itemSpecOf, mountPointOf } from '../../../domain/tasks/share-batch.ts';
import type { ShareBatch, TaskSpec } from '../../../domain/tasks/spec.ts';
import { shellWords } from '../../../lib/command-text.ts';
import { counted } from '../../../lib/counted-names.ts';
import { errorText, MusterError } from '../../../lib/errors.ts';
import { printable } from '../../../lib/printable.ts';
import type { Cli } from '../../cli.ts';
import { localPrograms, scriptTextOf } from '../../tasks/implied-inputs.ts';
import { commandsOf, commandsOfScript } from '../../tasks/shell-commands.ts';
import { scopeOf } from '../../tasks/snapshot/snapshot.ts';
import type { RunOptions } from '../../tasks/spec.ts';
import { resumedStream, startArray } from '../actions.ts';
import { ArrayDownload, type ArrayFetchOptions } from '../array-download.ts';
import { type Common, planBatch } from '../batch.ts';
import { readArray } from '../follow-array.ts';
import { itemFiles, localFilesOf, plainItemTest } from '../item-files.ts';
import { readTable } from '../lists.ts';
import { loadPlan } from '../reuse/batch-plan.ts';
import type { ItemStream } from '../stream/item-stream.ts';
import { assertInside } from './confinement.ts';
import { OwnResults } from './own-results.ts';
import { expandWords } from './patterns.ts';
import { examineItems, type Unsettled } from './readiness.ts';
import { Tally } from './tally.ts';

/** The number of failed items, and of entries that cannot be items, that the log names. */
const namedMax = 100;

export class ShareRun {
  readonly #cli: Cli;
  readonly #client: MusterClient;
  readonly #spec: TaskSpec;
  readonly #batch: ShareBatch;
  readonly #signal: AbortSignal;
  readonly #options: RunOptions & { readonly outputDir: string };
  readonly #own: OwnResults;
  readonly #tally: Tally;
  #elements: readonly Element[] = [];
  /** After a cancellation, or a failure with `fail_fast`, no further job array is submitted. */
  #isStopped = false;

  constructor(
    cli: Cli,
    client: MusterClient,
    spec: TaskSpec,
    batch: ShareBatch,
    signal: AbortSignal,
  ) {
    const { directory, destination = directory, max_running: maxRunning } = batch;
    this.#cli = cli;
    this.#client = client;
    this.#spec = spec;
    this.#batch = batch;
    this.#signal = signal;
    this.#options = {
      outputDir: destination === directory ? '.' : mountPointOf(destination),
      reuse: spec.reuse === true,
      keepOrder: batch.keep_order === true,
      failFast: batch.fail_fast === true,
      ...(maxRunning && { maxRunning }),
      ...(spec.workdir !== undefined && { workdir: spec.workdir }),
    };
    this.#own = new OwnResults(spec, this.#options.outputDir);
    this.#tally = new Tally(this.#own);
  }

  /** Resolves with the exit code. */
  async run(): Promise<number> {
    const cli = this.#cli;
    const tally = this.#tally;
    const common = await this.#enterDirectory();
    // A writer of the share could otherwise send this process's own files to a task.
    using _ = confineReads('.', this.#options.outputDir);
    await this.#finishEarlierArrays();
    const all = await this.#findItems();
    this.#elements = all;
    const open = tally.isEmpty ? all : all.filter(({ values }) => !tally.outcomeOf(values));
    const { command } = this.#spec;
    const call = { words: [], script: common.script, elements: open, readsStdin: false };
    const batch = { command, isShell: this.#batch.shell === true, call, tagOf: this.#tagOf };
    const { due, upload } = await this.#client.outlastOutage(() =>
      planBatch(cli, batch, common, this.#options),
    );
    const gone = await this.#runWhenReady(due, common, async (ready) => {
      const { selection, list, ...files } = await upload(ready);
      const { array, stream } = await startArray(cli, selection, this.#options, { ...files, list });
      await cli.note(`muster: ${array.id} has ${counted(array.count, 'task')}`);
      await this.#follow(array.id, stream, files);
    });
    const upToDate = open.length - due.length;
    const skipped = new Set(open).difference(new Set(due));
    const ran = all.filter((it) => !skipped.has(it) && !gone.has(it));
    return await this.#report(ran, upToDate);
  }

  readonly #tagOf = (index: number): string =>
    this.#batch.tag ? `${this.#elements[index - 1]?.values.join(' ') ?? ''}\t` : '';

  /** Reads the user's scripts, which are inputs of this task, and then moves to the share. */
  async #enterDirectory(): Promise<Common> {
    const { command, inputs = [], input_directories: directories = [] } = this.#spec;
    const { directory, shell: isShell, item_inputs: templates = [] } = this.#batch;
    const script = isShell ? (command[2] ?? '') : command.join(' ');
    const commands = isShell ? commandsOfScript(script) : commandsOf(command);
    const scripts = localPrograms(commands).map(scriptTextOf);
    process.chdir(mountPointOf(directory));
    await createOwnDirectory(this.#options.outputDir).catch((error: unknown) => {
      throw new MusterError('PERMISSION_DENIED', 'cannot write to the directory for the results', {
        details: errorText(error),
        suggestion: 'check its Unix permissions, or choose another with --output-share',
      });
    });
    const given = [...inputs, ...directories].map(({ path }) => path);
    const options = {
      ...this.#options,
      sync: false,
      input: given.map((path) => `${path}:${path}`),
    };
    const scope = scopeOf(this.#cli, commands, options, { hasTaskInputs: false });
    const { files, directories: named, parents } = scope.named;
    const sources = [...files, ...named].map((local) => ({
      local,
      path: local,
      isDirectory: named.includes(local),
      kind: 'implied' as const,
    }));
    assertInside(sources);
    // `#own` must read its lists only after the job arrays of earlier attempts have added to them.
    const known = new OwnResults(this.#spec, this.#options.outputDir);
    known.load('');
    // The batch's own results are not inputs of every item, however many of them a named directory has.
    const others = localFilesOf(sources.filter(({ isDirectory }) => isDirectory)).filter(
      (it) => !known.has(it),
    );
    const isListed = others.length <= taskLimits.filesPerTaskMax / 2;
    const { output_changes: _changes, ...spec } = itemSpecOf(this.#spec);
    return {
      spec: { ...spec, outputs: [...outputPatternsOf(this.#spec)] },
      script,
      scripts,
      templates,
      scanned: undefined,
      startedAtMs: Date.now(),
      filesOf: itemFiles({ templates, options, scope, synced: undefined, isCode: false }),
      isPlain: plainItemTest({ templates, scope, isCode: false }),
      takeSnapshot: async () => ({
        tree: undefined,
        isWhole: false,
        scannedAtMs: Date.now(),
        listed: [...files, ...(isListed ? others : named)],
        directories: [...parents, ...named],
        confirmed: new Set(),
      }),
    };
  }

  /** The controller lists only the job arrays of this batch. */
  async #finishEarlierArrays(): Promise<void> {
    const client = this.#client;
    for (const array of (
      await client.outlastOutage(() => client.all('GET /arrays'))
    ).toReversed()) {
      const { id } = array;
      await this.#cli.note(`muster: continuing ${id}`);
      const plan = await loadPlan(this.#cli, array);
      const stream = await resumedStream(this.#cli, client, { ...array, is_owner: true }, plan);
      // The list of its remaining items was lost, so they go into the next job array.
      const isStuck = array.awaited_items && array.ended_at === null && stream === undefined;
      if (isStuck) await client.request('POST /arrays/:id/cancel', { id }).catch(() => {});
      await this.#follow(id, stream, { plan });
      // An earlier attempt may have cancelled the job array for that reason.
      if (isStuck || array.state === 'cancelled') this.#isStopped = false;
    }
  }

  async #findItems(): Promise<readonly Element[]> {
    const { lists, max_args: maxArgs = 1, directory } = this.#batch;
    const expanded = lists.map(({ words }) => expandWords(words, this.#own));
    await this.#name(
      expanded.flatMap(({ problems }) => problems),
      (problem) => `warning: ${problem}`,
    );
    const empty = lists.find((_, at) => expanded[at]?.values.length === 0);
    if (empty) {
      await this.#cli.note(
        printable(`muster: nothing in ${directory} matches ${shellWords(empty.words)}`),
      );
      return [];
    }
    const sources = expanded.map(({ values }, at) => {
      const isLinked = lists[at]?.linked === true;
      // One missing file would shift all later pairs.
      if (isLinked && values.length !== expanded[at - 1]?.values.length)
        throw new MusterError(
          'INVALID_ARGUMENT',
          `the paired lists ${at} and ${at + 1} differ in length`,
          {
            suggestion: 'use one pattern, and name the second file of each item with --input',
          },
        );
      return { isLinked, words: values };
    });
    const { rows } = await readTable(this.#cli, sources, { null: true, maxArgs });
    return rows.map((values, at) => ({ values, index: at + 1 }));
  }

  /** Resolves with the items whose files have disappeared meanwhile. */
  async #runWhenReady(
    due: readonly Element[],
    { filesOf }: Common,
    runItems: (ready: readonly Element[]) => Promise<void>,
  ): Promise<ReadonlySet<Element>> {
    const gone = new Set<Element>();
    let ready: Element[] = [];
    const examine = async (items: Parameters<typeof examineItems>[1]) => {
      const found = await examineItems(this.#cli, items, (it) => filesOf(it).sources, Date.now);
      for (const element of found.gone) gone.add(element);
      for (const { element } of found.refused) this.#tally.fail(element.values);
      await this.#name(found.refused, ({ reason }) => `cannot send an item: ${reason}`);
      ready = [...ready, ...found.ready].sort((a, b) => a.index - b.index);
      return found.unsettled;
    };
    let unsettled = await examine(due.map((element) => ({ element })));
    if (unsettled.length > 0)
      await this.#cli.note(
        `muster: waiting for ${counted(unsettled.length, 'item')} whose files have just changed`,
      );
    for (let waitedMs = 0; !this.#isStopped;) {
      if (unsettled.length > 0) {
        waitedMs += await this.#untilQuiet(unsettled);
        unsettled = await examine(unsettled);
      }
      if (ready.length > 0) await runItems(ready.splice(0));
      if (unsettled.length === 0 || waitedMs >= taskLimits.batchSettleMsMax) break;
    }
    await this.#name(unsettled, ({ element }) => `${shellWords(element.values)} is still changing`);
    return gone;
  }

  /** Waits until these items have settled unless they change again. Resolves with the duration. */
  async #untilQuiet(items: readonly Unsettled[]): Promise<number> {
    const latestMs = items.reduce((most, it) => Math.max(most, it.quietSinceMs), 0);
    const waitMs = Math.max(0, Math.ceil(latestMs + taskLimits.batchQuietMs - Date.now()) + 10);
    await delay(waitMs, undefined, { signal: this.#signal });
    return waitMs;
  }

  async #follow(
    id: string,
    stream: ItemStream | undefined,
    local: Pick<ArrayFetchOptions, 'plan' | 'skipped'>,
  ): Promise<void> {
    const { outputDir: directory, keepOrder = false, failFast } = this.#options;
    const fetching = { ...local, patterns: [], directory, observer: this.#tally, isShared: true };
    const files = new ArrayDownload(this.#cli, this.#client, id, fetching);
    const { skipped } = local;
    const options = { files, stream, keepOrder, tagOf: this.#tagOf, ...(skipped && { skipped }) };
    this.#setProgress(`the items run as job array ${id}`);
    const array = await readArray(this.#cli, this.#client, id, options, this.#signal);
    this.#tally.saveContents();
    await files.noteEnd(array);
    const nodes = describeNodeTotals(array.nodes);
    if (nodes !== null) await this.#cli.note(`muster: ${printable(nodes)}`);
    this.#isStopped ||= array.state === 'cancelled' || (failFast === true && array.failed > 0);
  }

  /** @param ran The items that were not up to date. */
  async #report(ran: readonly Element[], upToDate: number): Promise<number> {
    const failed = ran.filter(({ values }) => this.#tally.outcomeOf(values) !== 'completed');
    await this.#name(failed, ({ values }) => `not done: ${shellWords(values)}`);
    const summary: BatchSummary = {
      items: ran.length + upToDate,
      up_to_date: upToDate,
      completed: ran.length - failed.length,
      failed: failed.length,
      cpu_ms: Math.round(this.#tally.cpuMs),
    };
    await this.#cli.note(`muster: ${describeBatch(summary)}`);
    // The node's attempt hook reads the last line.
    this.#setProgress(JSON.stringify(summary));
    return failed.length > 0 ? 1 : 0;
  }

  async #name<Entry>(entries: readonly Entry[], textOf: (entry: Entry) => string): Promise<void> {
    const lines = entries.slice(0, namedMax).map(textOf);
    if (entries.length > namedMax) lines.push(`and ${entries.length - namedMax} more`);
    for (const line of lines) await this.#cli.note(printable(`muster: ${line}`));
  }

  #setProgress(line: string): void {
    const { MUSTER_PROGRESS: path } = this.#cli.env;
    if (path !== undefined) appendFileSync(path, `${line}\n`);
  }
}
