import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { Readable } from 'node:stream';
import { setTimeout as delay } from 'node:timers/promises';
import { type Cli, commandName } from '../../../cli/cli.ts';
import { onInterrupt } from '../../../cli/environment.ts';
import { type Output, OutputClosed } from '../../../cli/output.ts';
import { showProgress } from '../../../cli/progress.ts';
import { ask, isAttended } from '../../../cli/prompt.ts';
import type { MusterClient } from '../../../client/muster-client.ts';
import { MusterError, toMusterError } from '../../../lib/errors.ts';
import { printable } from '../../../lib/printable.ts';
import type { TaskView } from '../../api/tasks.ts';
import { endNotice, showCut, signalExitCode, tell } from '../../cli/notices.ts';
import { fetchOutputs, plainGlob, prepareDirectory, selectOutputs } from '../../cli/outputs.ts';
import { notStarted } from '../../model/states.ts';
import type { GroupResultView, GroupView } from '../api.ts';

/** One question waits so long for the next result. */
const waitMs = 20_000;
/** Between two tries while no controller answers. */
const againMs = 1000;
/** Failures that are told each; all of them are counted at the end. */
const noticesMax = 10;

export interface FilesWanted {
  /** None: what was asked for when it was submitted. */
  readonly patterns: readonly string[];
  readonly directory: string;
  /** Told how many have come with each task. */
  readonly onFiles?: (count: number) => void;
}

export interface GroupFollowing {
  /** In the order of the elements, not in that in which they end. */
  readonly keepOrder?: boolean;
  /** Fetches these as they come; absent: none. */
  readonly files?: FilesWanted;
  /** Prints nothing of what they wrote. */
  readonly isSilent?: boolean;
  /** Only what there is now. */
  readonly isOnce?: boolean;
}

/**
 * Prints what the elements of a group wrote, each in one piece once it has ended, and fetches their files.
 * Resolves with the group as it was then.
 */
export async function readGroup(
  cli: Cli,
  client: MusterClient,
  id: string,
  options: GroupFollowing,
  signal?: AbortSignal,
): Promise<GroupView> {
  const { keepOrder = false, isOnce = false, isSilent = false, files } = options;
  const order = keepOrder ? 'index' : 'ended';
  const show = showCut(cli);
  let after: number | undefined;
  let bar: { readonly count: ReturnType<typeof showProgress>; shown: number } | undefined;
  let noticesLeft = noticesMax;
  try {
    for (;;) {
      const timeout_ms = isOnce ? 0 : waitMs;
      const answer = await client
        .request('GET /groups/:id/results', { id, order, after, timeout_ms })
        .catch((error: unknown) => {
          const { code } = toMusterError(error);
          if (isOnce || (code !== 'UNAVAILABLE' && code !== 'TIMEOUT')) throw error;
          show(toMusterError(error));
          return null;
        });
      if (signal?.aborted) throw new MusterError('UNAVAILABLE', 'left');
      if (answer === null) {
        await delay(againMs);
        continue;
      }
      const { group, results } = answer;
      bar ??= { count: showProgress(cli, id, group.count, String), shown: 0 };
      for (const result of results) {
        await bar.count.end();
        if (!isSilent) await printResult(cli, client, result, group.outputs_keyed_by === 'node');
        if (files) await fetchFilesOf(cli, client, result.task, group.outputs_keyed_by, files);
        after = keepOrder ? (result.task.index ?? 0) : result.rank;
        const notice = result.task.state === 'failed' ? endNotice(result.task) : undefined;
        if (notice !== undefined && noticesLeft-- > 0) await cli.note(notice);
      }
      const ended = group.done + group.failed + group.cancelled;
      bar.count.add(ended - bar.shown);
      bar.shown = ended;
      if (results.length === 0 && (isOnce || group.ended_at !== null)) return group;
    }
  } finally {
    await bar?.count.end().catch(() => {});
  }
}

/**
 * Stays with a group until it ends. Ctrl-C asks a person whether to cancel it or to leave it running; where
 * nobody can be asked it cancels, and a second one does not wait for the end. Resolves with the exit code: 1
 * unless all have completed.
 */
export async function followGroup(
  cli: Cli,
  client: MusterClient,
  { id }: Pick<GroupView, 'id'>,
  options: GroupFollowing,
): Promise<number> {
  const left = new AbortController();
  let interrupted: NodeJS.Signals | undefined;
  const cancel = () => client.request('POST /groups/:id/cancel', { id }).catch(() => {});
  const leaving = Promise.withResolvers<'left'>();
  const leave = () => {
    left.abort();
    leaving.resolve('left');
  };
  const release = watchInterrupts(cli, id, leave, (signal) => {
    interrupted = signal;
    void cancel();
  });
  try {
    const reading = readGroup(cli, client, id, options, left.signal);
    const group = await Promise.race([reading, leaving.promise]);
    if (group === 'left') {
      reading.catch(() => {});
      const what = interrupted === undefined ? 'left; it goes on' : 'left, while it is cancelled';
      await cli.note(`muster: ${what}; follow it with: ${commandName()} tasks logs ${id} --follow`);
      return signalExitCode('SIGINT');
    }
    await tellEnd(cli, group);
    if (interrupted !== undefined) return signalExitCode(interrupted);
    return group.state === 'completed' ? 0 : 1;
  } catch (error) {
    if (!(error instanceof OutputClosed)) throw error;
    await cancel();
    if (error.failure) throw error;
    return signalExitCode('SIGPIPE');
  } finally {
    release();
  }
}

/** Returns how to stop that. */
function watchInterrupts(
  cli: Cli,
  id: string,
  leave: () => void,
  cancel: (signal: NodeJS.Signals) => void,
): () => void {
  const over = new AbortController();
  let isAsking = false;
  let isCancelled = false;
  const stop = (signal: NodeJS.Signals) => {
    isCancelled = true;
    tell(cli, `muster: cancelling ${id}; once more not to wait for its end`);
    cancel(signal);
  };
  const askWhat = async () => {
    isAsking = true;
    const question = `\nmuster: cancel all of ${id}? [Y/n] (n: it goes on without you) `;
    const answer = await ask(question, over.signal);
    isAsking = false;
    if (over.signal.aborted) return;
    if (/^n/i.test(answer)) leave();
    else stop('SIGINT');
  };
  const release = onInterrupt(cli.guest, (signal) => {
    if (isCancelled) leave();
    else if (signal !== 'SIGINT' || !isAttended(cli)) stop(signal);
    else if (!isAsking) void askWhat();
  });
  return () => {
    over.abort();
    release();
  };
}

async function tellEnd(cli: Cli, { id, state, count, done, failed }: GroupView): Promise<void> {
  if (state === 'completed') return;
  const rest = count - done - failed;
  const others = rest > 0 ? `, ${rest} did not run to their end` : '';
  await cli.note(
    `muster: ${failed} of ${count} failed${others}; run them again with: ${commandName()} tasks retry ${id}`,
  );
}

async function printResult(
  cli: Cli,
  client: MusterClient,
  { task, stdout, stderr }: GroupResultView,
  isPrefixed: boolean,
): Promise<void> {
  const prefix = isPrefixed ? `${task.node ?? '?'}: ` : '';
  // What its sandbox has written says less.
  if (task.reason?.startsWith(notStarted)) {
    return await cli.err.write(`${prefix}${printable(task.reason)}\n`);
  }
  const streams = [
    ['stdout', stdout, cli.out],
    ['stderr', stderr, cli.err],
  ] as const;
  for (const [stream, { size_bytes: size, tail_base64: tail }, output] of streams) {
    const bytes = Buffer.from(tail, 'base64');
    // Of a long one only the end travels with the result.
    const content =
      bytes.length >= size ? Readable.from([bytes]) : await client.readLog(task.id, { stream });
    await copy(content, output, prefix);
  }
}

async function copy(content: Readable, output: Output, prefix: string): Promise<void> {
  if (prefix === '') {
    // A body without an encoding yields buffers.
    for await (const chunk of content) await output.writeOfTask(chunk as Buffer);
    return;
  }
  for await (const line of createInterface({ input: content })) {
    await output.writeOfTask(Buffer.from(`${prefix}${line}\n`));
  }
}

/** Into a folder of its own, where those of others may have the same names. */
async function fetchFilesOf(
  cli: Cli,
  client: MusterClient,
  task: TaskView,
  filesBy: GroupView['outputs_keyed_by'],
  { patterns, directory, onFiles }: FilesWanted,
): Promise<void> {
  if (task.outputs.length === 0) return;
  const asked = async () => (await client.request('GET /tasks/:id', { id: task.id })).spec?.outputs;
  const globs = (patterns.length > 0 ? patterns : ((await asked()) ?? [])).map(plainGlob);
  const { files } = selectOutputs(task.outputs, globs);
  const own = { name: '', node: task.node ?? '', index: String(task.index ?? '') };
  const into = join(directory, own[filesBy]);
  await prepareDirectory(into);
  await fetchOutputs(cli, client, task.id, { files, directory: into, globs });
  onFiles?.(files.length);
}
