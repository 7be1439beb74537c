/** Follows a job array: prints each task's output as it ends, and fetches its files. */

import { setTimeout as delay } from 'node:timers/promises';
import { stdoutReports } from '../../client/consumed-stdout.ts';
import type { MusterClient } from '../../client/muster-client.ts';
import { ResultBatches } from '../../client/result-batches.ts';
import type { FetchedFiles } from '../../core/tasks/api/files.ts';
import type { TaskView } from '../../core/tasks/api/tasks.ts';
import type { JobArrayResultView, JobArrayView } from '../../core/tasks/arrays/api.ts';
import { resultsMax } from '../../core/tasks/arrays/limits.ts';
import { describeNodeTotals } from '../../core/tasks/arrays/model/node-totals.ts';
import { figuresOf } from '../../domain/tasks/figures.ts';
import { shellWords } from '../../lib/command-text.ts';
import { counted } from '../../lib/counted-names.ts';
import { MusterError } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
import { formatSize } from '../../lib/size.ts';
import { type Cli, commandName } from '../cli.ts';
import { type Progress, showProgress } from '../progress.ts';
import { tableHint } from '../sweeps/table-hint.ts';
import { type FailureHints, failureHints, inclusionHint } from '../tasks/failure-hints.ts';
import type { Call } from '../tasks/hints/corrected-command.ts';
import {
  printStatus,
  replacedPackagesNotice,
  signalExitCode,
  taskExitCode,
  undeclaredNotice,
} from '../tasks/notices.ts';
import { fetchHint } from '../tasks/outputs.ts';
import type { ArrayDownload } from './array-download.ts';
import { Departure } from './departure.ts';
import { decisiveRank, followRanks } from './follow-ranks.ts';
import { IdleGpus } from './idle-gpus.ts';
import { printResult, RepeatedErrors, storedStdoutOf } from './item-output.ts';
import { RetryAdvice } from './retry-advice.ts';
import type { SkippedItems } from './reuse/skipped-items.ts';
import type { ItemStream } from './stream/item-stream.ts';

/** Long-poll timeout for the next result. */
const waitMs = 20_000;
/** The same until the CLI has explained a wait, so that it notices promptly if no task is running. */
const explainAfterMs = 1000;
/** The pause between pages while results keep arriving. A request costs about as much as a short task. */
const pageIntervalMs = 100;
const unpacedResults = 16;
/** Number of failures that are reported individually. The final summary counts all of them. */
const reportedFailuresMax = 10;
/** Number of characters of an item that a failure notice shows. */
const itemLengthMax = 200;

export interface FollowArrayOptions {
  /** Print results in index order instead of completion order. */
  readonly keepOrder?: boolean;
  /** Fetches the files as tasks end. */
  readonly files?: ArrayDownload;
  /** Sends the items that the job array still lacks. */
  readonly stream?: ItemStream | undefined;
  /** Returns the prefix for the output lines of the task with an index. */
  readonly tagOf?: (index: number) => string;
  /** The command line of `muster map`, for the hint that corrects it. */
  readonly call?: Call;
  /** The items that are not in the job array. With `keepOrder`, their output is printed in its place. */
  readonly skipped?: SkippedItems;
  /** Do not print the tasks' output. */
  readonly isSilent?: boolean;
  /** Read only the results that exist now, without waiting. */
  readonly isOnce?: boolean;
  /** Called if printing fails. Unless it rejects, the remaining files are fetched without any output. */
  readonly onPrintError?: (error: unknown) => Promise<void>;
  /** Called for each task that has ended. */
  readonly onResult?: (task: TaskView, stdout: JobArrayResultView['stdout']) => void;
}

/**
 * Prints the output of each task of a job array once it has ended, without interleaving, and
 * fetches its files. Resolves with the array's last known state.
 */
export async function readArray(
  cli: Cli,
  client: MusterClient,
  id: string,
  options: FollowArrayOptions,
  signal?: AbortSignal,
): Promise<JobArrayView> {
  const { keepOrder = false, isOnce = false, files, stream } = options;
  const order = keepOrder ? 'index' : 'ended';
  let after: number | undefined;
  let bar: { readonly count: ReturnType<typeof showProgress>; shown: number } | undefined;
  let resultCount = 0;
  const explainer = waitExplainer(cli, options);
  const receiver = resultReceiver(cli, client, options, signal);
  using cleanup = new DisposableStack();
  const reading = cleanup.adopt(new AbortController(), (it) => it.abort());
  void stream?.run(AbortSignal.any([reading.signal, ...(signal ? [signal] : [])]));
  try {
    for (;;) {
      const timeout_ms = isOnce ? 0 : explainer.timeoutMs();
      const query = { id, order, after, timeout_ms, ...(files && { files: true }) } as const;
      const { array, results } = await client.outlastOutage(() =>
        client.request('GET /arrays/:id/results', query),
      );
      if (signal?.aborted) throw new MusterError('UNAVAILABLE', 'stopped following the job array');
      bar ??= {
        count: showProgress(cli, id, array.count, String, () => transfersOf(options)),
        shown: 0,
      };
      await stream?.untilPlanned();
      receiver.expect(results.filter((result) => !result.is_replaced));
      for (const result of results) {
        after = keepOrder ? (result.task.index ?? 0) : result.rank;
        if (result.is_replaced) continue;
        resultCount += 1;
        await bar.count.end();
        await receiver.add(result, array);
      }
      await receiver.confirm();
      if (results.length === 0) await explainer.explain(array, bar.count);
      const ended = array.done + array.failed + array.cancelled;
      bar.count.add(ended - bar.shown);
      bar.shown = ended;
      // The items that were sent before an error are delivered first.
      if (stream?.failure && results.length === 0 && isStarved(array)) throw stream.failure;
      const hasReadAll = results.length === 0 && array.ended_at !== null;
      // A download counts the deleted results as missing.
      if (hasReadAll && resultCount < array.done && !files?.isExpected)
        throw resultsDeleted(array, resultCount);
      if (hasReadAll || (results.length === 0 && isOnce)) {
        await receiver.end();
        return array;
      }
      const hasCaughtUp = results.length < resultsMax;
      // Do not delay the last results.
      if (!isOnce && hasCaughtUp && array.count - ended > unpacedResults + results.length)
        await delay(pageIntervalMs);
    }
  } finally {
    await bar?.count.end().catch(() => {});
    await files?.finish();
  }
}

/** Whether all items that the job array has received have ended, and it waits for more. */
function isStarved({ count, done, failed, cancelled, ...array }: JobArrayView): boolean {
  const awaitedCount = array.awaited_items?.count;
  return array.ended_at === null && count - done - failed - cancelled === awaitedCount;
}

function transfersOf({ stream, files }: FollowArrayOptions): readonly string[] {
  const percent = stream?.totalBytes ? (100 * stream.sentBytes) / stream.totalBytes : undefined;
  return [
    ...(percent === undefined ? [] : [`uploaded ${Math.floor(percent)} %`]),
    ...(files?.savedBytes ? [`downloaded ${formatSize(files.savedBytes)}`] : []),
  ];
}

/** Returns a clause with the command that continues an upload, unless the controller has all items. */
export function continuationOf(
  stream: ItemStream | undefined,
  command: string,
): string | undefined {
  const count = stream?.awaitedCount ?? 0;
  const subject = count === 1 ? '1 item waits for its' : `${count} items wait for their`;
  return count > 0
    ? `${subject} files; continue in this directory with: ${command} --follow`
    : undefined;
}

/** Prints the output of each result, and fetches its files. */
function resultReceiver(
  cli: Cli,
  client: MusterClient,
  options: FollowArrayOptions,
  signal: AbortSignal | undefined,
) {
  const { isOnce, files, tagOf, onResult, onPrintError } = options;
  let { isSilent, skipped } = options;
  const repeated = new RepeatedErrors();
  let noticesLeft = reportedFailuresMax;
  let batches = new ResultBatches(client, []);
  const incomplete: string[] = [];
  const printed: FetchedFiles[] = [];
  return {
    expect(results: readonly JobArrayResultView[]): void {
      const expected = results.flatMap((result) => [
        ...(isSilent ? [] : storedStdoutOf(result)),
        ...(files?.filesOf(result) ?? []),
      ]);
      batches = new ResultBatches(client, expected);
      files?.expect(results, batches);
    },
    async add(result: JobArrayResultView, array: JobArrayView): Promise<void> {
      const { task } = result;
      const labels = {
        prefix: array.outputs_keyed_by === 'node' ? `${task.node ?? '?'}: ` : '',
        tag: tagOf?.(task.index ?? 0) ?? '',
      };
      const isRepeated = repeated.has(result, labels);
      const printing = { printsErrors: !isRepeated, waitsForNode: !isOnce, batches };
      try {
        await skipped?.printBefore(task.index ?? 0);
        if (!isSilent && (await printResult(cli, client, result, labels, printing)))
          printed.push(...stdoutReports(task.id, result.stdout.size_bytes));
        else if (!isSilent)
          incomplete.push(`${array.id}.${task.index} on ${task.node ?? 'a removed node'}`);
      } catch (error) {
        if (!files || !onPrintError) throw error;
        await onPrintError(error);
        isSilent = true;
        skipped = undefined;
        noticesLeft = 0;
      }
      await files?.add(result, array, signal);
      onResult?.(task, result.stdout);
      if (namesFailure(task, array, isRepeated) && noticesLeft-- > 0)
        await cli.note(failureNotice(result));
    },
    /** Reports the results of one page as fetched. If the report is lost, the cluster keeps them longer. */
    async confirm(): Promise<void> {
      await files?.confirm();
      if (printed.length > 0) await client.confirmFetched(printed.splice(0)).catch(() => {});
    },
    async end(): Promise<void> {
      await skipped?.printBefore(Infinity);
      if (repeated.count > 0 && !isSilent)
        await cli.note(
          `muster: ${counted(repeated.count, 'more item')} failed with an error shown above`,
        );
      if (incomplete.length > 0) throw stdoutMissing(incomplete);
    },
  };
}

/** A failure to start is not caused by the item, so the first such item stands for all. */
function namesFailure(task: TaskView, array: JobArrayView, isRepeated: boolean): boolean {
  const hasRun = task.reason_code !== 'not_started' && task.reason_code !== 'packages_failed';
  return (
    ['failed', 'timeout'].includes(task.state) && !array.is_multi_node && (hasRun || !isRepeated)
  );
}

/**
 * Prints once why none of the array's tasks is running, as `run` does for one task, and each reason for a
 * pause. A terminal also shows what the nodes are preparing.
 */
function waitExplainer(cli: Cli, { isSilent, isOnce, stream }: FollowArrayOptions) {
  const isDue = { waiting: !isSilent && !isOnce, paused: true, starved: !isOnce };
  const pauseReasons = new Set<string>();
  let preparation: string | null = null;
  return {
    timeoutMs: () =>
      isDue.waiting || preparation !== null || stream?.awaitedCount ? explainAfterMs : waitMs,
    async explain(array: JobArrayView, bar: Progress) {
      if (stream && isStarved(array)) return;
      const { state, reason, is_paused: isPaused } = array;
      const previous = preparation;
      preparation = state === 'running' && !isSilent ? reason : null;
      if (preparation !== null && preparation !== previous) {
        await bar.end();
        printStatus(cli, `muster: ${preparation}`);
      }
      const cause = isPaused ? 'paused' : isStarved(array) ? 'starved' : 'waiting';
      if (state !== 'queued' || reason === null) return;
      // The controller may learn only later what holds the space.
      if (isPaused ? pauseReasons.has(reason) : !isDue[cause]) return;
      if (isPaused) pauseReasons.add(reason);
      isDue[cause] = false;
      await bar.end();
      await cli.note(`muster: ${isPaused ? '' : 'waiting: '}${printable(reason)}`);
    },
  };
}

function stdoutMissing(items: readonly string[]): MusterError {
  const names = items.slice(0, reportedFailuresMax).join(', ');
  const more = items.length > reportedFailuresMax ? ' and more' : '';
  return new MusterError('DATA_LOSS', `the stdout of ${counted(items.length, 'item')} is missing`, {
    details: `it was evicted after an earlier read, or is on an unreachable node: ${printable(names)}${more}; the other items were printed`,
    suggestion: 'start the node if it is down, or submit these items again',
  });
}

function resultsDeleted({ id, count }: JobArrayView, foundCount: number): MusterError {
  return new MusterError(
    'DATA_LOSS',
    `only ${foundCount} of the ${count} results of ${id} remain`,
    {
      details: 'the other tasks were removed, or have left the task history',
      suggestion:
        'run the job array again without --detach, which receives each result when its task ends',
    },
  );
}

/**
 * Follows a job array until it ends or the user leaves; see `Departure`. Resolves with the exit code, which
 * is 1 unless all tasks completed. A multi-node job has that of the rank that failed first.
 */
export async function followArray(
  cli: Cli,
  client: MusterClient,
  { id, is_multi_node: isMultiNode }: Pick<JobArrayView, 'id' | 'is_multi_node'>,
  options: Omit<FollowArrayOptions, 'onResult' | 'onPrintError'>,
): Promise<number> {
  const { files } = options;
  const follow = `follow it with: ${commandName()} tasks logs ${id} --follow`;
  const comeBack = () => {
    const upload = continuationOf(options.stream, files?.commandFor(id) ?? fetchHint(id));
    if (upload !== undefined || files === undefined) return upload ?? follow;
    const fetch = `fetch its outputs with: ${files.commandFor(id)} --follow`;
    return files.isExpected ? fetch : `${follow}, and ${fetch}`;
  };
  using departure = new Departure(cli, client, {
    id,
    isMultiNode,
    comeBack,
    isUploading: () => Boolean(options.stream?.awaitedCount),
  });
  const { signal } = departure;
  let reusedCount = 0;
  let replaced: string | undefined;
  let undeclared: string | undefined;
  let firstFailure: TaskView | undefined;
  let lastResult: TaskView | undefined;
  const advice = new RetryAdvice();
  const idleGpus = new IdleGpus();
  let figure: string | undefined;
  const onResult: FollowArrayOptions['onResult'] = (task, stdout) => {
    figure ??= figuresOf(stdout)?.keys().next().value;
    advice.add(task);
    idleGpus.add(task);
    lastResult = task;
    if (task.state === 'failed') firstFailure ??= task;
    if (task.reused_from !== undefined) reusedCount += 1;
    undeclared ??= undeclaredNotice(task, id);
    replaced ??= replacedPackagesNotice(task);
  };
  try {
    let ranks: readonly TaskView[] = [];
    const onPrintError = (error: unknown) => departure.cancelIfUnread(error);
    const read = async () => {
      if (isMultiNode)
        ranks = (await followRanks(cli, client, { id }, signal).catch(onPrintError)) ?? [];
      const isSilent = isMultiNode || options.isSilent === true;
      return await readArray(
        cli,
        client,
        id,
        { ...options, isSilent, onResult, onPrintError },
        signal,
      );
    };
    const array = await departure.unlessLeft(read());
    if (typeof array === 'number') return array;
    if (reusedCount > 0) await cli.note(`muster: reused ${reusedCount} of ${array.count} results`);
    await files?.noteEnd(array);
    if (departure.cancelledBy === 'SIGPIPE') return signalExitCode('SIGPIPE');
    if (undeclared) await cli.note(undeclared);
    if (replaced) await cli.note(replaced);
    const totals = describeNodeTotals(array.nodes);
    if (totals !== null) await cli.note(`muster: ${printable(totals)}`);
    const idle = await idleGpus.notice(async () => {
      // The task may have left the history.
      const request = client.request('GET /tasks/:id', { id: lastResult?.id ?? '' });
      return (await request.catch(() => undefined))?.spec;
    });
    if (idle) await cli.note(idle);
    const culprit = decisiveRank(ranks);
    const hints = await hintsFor(
      cli,
      client,
      array,
      culprit ?? firstFailure ?? lastResult,
      options,
    );
    // The hint is a guess, which the success of another task refutes.
    const needsChange =
      hints?.needsChange || ['not_started', 'packages_failed'].includes(firstFailure?.reason_code);
    const mayRetry = !needsChange || array.done > 0;
    const isIncomplete = files !== undefined && files.totals(array).missing > 0;
    if (culprit) await cli.note(await rankNotice(client, id, culprit, mayRetry));
    else if (isIncomplete) await cli.note(`muster: ${await files.summary(array, advice)}`);
    else await printSummary(cli, array, mayRetry ? advice : undefined);
    for (const hint of hints?.lines ?? []) await cli.note(hint);
    if (figure !== undefined && array.count > 1 && !isMultiNode)
      await cli.note(tableHint(array, figure));
    if (departure.cancelledBy) return signalExitCode(departure.cancelledBy);
    if (culprit) return taskExitCode(culprit);
    return array.state === 'completed' && !isIncomplete ? 0 : 1;
  } catch (error) {
    return await departure.afterFailure(error);
  }
}

function causeOf({ reason, signal, exit_code }: TaskView): string {
  return reason ?? (signal ? `killed by ${signal}` : `exit code ${exit_code}`);
}

/** Names a failed task by its item, or by its index if it has none. */
function failureNotice({ task, values = [] }: JobArrayResultView): string {
  const item = shellWords(values);
  const shown = item.length > itemLengthMax ? `${item.slice(0, itemLengthMax)}…` : item;
  const subject = item === '' ? `index ${task.index}` : `item ${shown}`;
  const where = task.node === null ? '' : ` on ${task.node}`;
  return printable(`muster: ${subject} (task ${task.id}) failed${where}: ${causeOf(task)}`);
}

async function hintsFor(
  cli: Cli,
  client: MusterClient,
  { nodes = [] }: JobArrayView,
  task: TaskView | undefined,
  { call }: FollowArrayOptions,
): Promise<FailureHints | undefined> {
  const avoided = nodes.filter(({ exit_code: status }) => status !== undefined);
  if (task === undefined || cli.quiet || (task.state !== 'failed' && avoided.length === 0))
    return undefined;
  // The task may have left the history.
  const shown = await client.request('GET /tasks/:id', { id: task.id }).catch(() => undefined);
  if (!shown?.spec) return undefined;
  if (task.state === 'failed') return await failureHints(cli, client, shown.spec, task, call);
  const hint = await inclusionHint(cli, shown.spec, avoided, call);
  return { lines: hint === undefined ? [] : [hint], needsChange: false };
}

async function rankNotice(
  client: MusterClient,
  id: string,
  task: TaskView,
  mayRetry: boolean,
): Promise<string> {
  const { index, node, state, reason } = task;
  if (state === 'cancelled') return `muster: job ${id}: ${printable(reason ?? state)}`;
  const retry = mayRetry ? `; retry the job with: ${commandName()} tasks retry ${id}` : '';
  // MPI's launcher on rank 0 exits with the status of a failed process on any node.
  const shown = await client.request('GET /tasks/:id', { id: task.id }).catch(() => undefined);
  const isLauncher = shown?.spec?.mpi === true && index === 0 && reason === null;
  const subject = isLauncher ? 'the MPI program failed' : `rank ${index} failed on ${node}`;
  return printable(`muster: ${subject} (${causeOf(task)})${retry}`);
}

async function printSummary(
  cli: Cli,
  array: JobArrayView,
  advice: RetryAdvice | undefined,
): Promise<void> {
  const { state, count, done, failed } = array;
  if (state === 'completed') return;
  const rest = count - done - failed;
  const others = rest > 0 ? `, ${rest} did not finish` : '';
  const summary =
    failed > 0 ? `${failed} of ${count} failed${others}` : `${rest} of ${count} did not finish`;
  const retry = advice ? `; ${await advice.text(cli, array, 'retry them')}` : '';
  await cli.note(`muster: ${summary}${retry}`);
}
