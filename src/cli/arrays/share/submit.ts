/** Submits or schedules the batch of `muster map --share`, and uploads the user's own files for it. */
import { posix } from 'node:path';
import { hasPlaceholder } from '../../../core/tasks/arrays/model/placeholders.ts';
import { isInside } from '../../../domain/nodes/shares.ts';
import { isPattern } from '../../../domain/tasks/share-batch.ts';
import type { ShareBatch, TaskSpec } from '../../../domain/tasks/spec.ts';
import { MusterError, reworded, toMusterError } from '../../../lib/errors.ts';
import { type Cli, commandName } from '../../cli.ts';
import type { PlanFlags } from '../../plan.ts';
import { createSchedule } from '../../schedules/actions.ts';
import { TaskFollower } from '../../tasks/follow-task.ts';
import { statOf } from '../../tasks/implied-inputs.ts';
import {
  endNotice,
  printPolicyWarnings,
  signalExitCode,
  taskExitCode,
} from '../../tasks/notices.ts';
import { impliedFilesOf, prepareSpec } from '../../tasks/prepare-spec.ts';
import { printId } from '../../tasks/run.ts';
import { commandsOf, commandsOfScript } from '../../tasks/shell-commands.ts';
import { localFlags, type RunOptions } from '../../tasks/spec.ts';
import type { Batch } from '../batch.ts';
import type { ListOptions, Source } from '../lists.ts';

export interface ShareOptions {
  readonly share?: string;
  readonly outputShare?: string;
}

type Options = RunOptions & ListOptions & ShareOptions & PlanFlags;

interface ShareCall extends Pick<Batch, 'command' | 'isShell'> {
  readonly script: string;
  readonly sources: readonly Source[];
  readonly isTagged: boolean;
}

/** Resolves with the exit code. */
export async function mapShare(cli: Cli, call: ShareCall, options: Options): Promise<number> {
  const batch = batchOf(call, options);
  const words = batch.lists.flatMap((list) => list.words);
  if (cli.remoteCaller === null && !words.some(isPattern) && words.every((it) => statOf(it)))
    await cli.note(
      `muster: warning: the items are files of this machine; to match those in ${batch.directory}, put the pattern in quotes`,
    );
  const commands = call.isShell ? commandsOfScript(call.script) : commandsOf(call.command);
  const own = { ...options, input: (options.input ?? []).filter((it) => !hasPlaceholder(it)) };
  const impliedFiles = cli.remoteCaller === null ? impliedFilesOf(commands, own) : [];
  const outputs = options.output?.length ? localFlags(options.output) : ['.'];
  const spec: TaskSpec = {
    ...(await prepareSpec(cli, call.command, { ...own, impliedFiles }, false)),
    // Pass the patterns unchanged: they are not paths until their placeholders are filled in.
    ...(outputs.length > 0 && { outputs: [...outputs] }),
    share_batch: batch,
  };
  try {
    if (options.every === undefined) return await runOnce(cli, spec, options);
    const exitCode = await createSchedule(cli, spec, own);
    if (!options.reuse && exitCode === 0)
      await cli.note(
        'muster: each run repeats all items; to process only new and changed files, add --reuse',
      );
    return exitCode;
  } catch (error) {
    throw await explained(cli, batch, error);
  }
}

function batchOf({ sources, isShell, isTagged }: ShareCall, options: Options): ShareBatch {
  const { share = '', outputShare, outputDir, maxArgs, maxRunning } = options;
  const unsupported = Object.entries({
    '--sync': options.sync,
    '--csv': options.csv,
    '--colsep': options.colsep !== undefined,
    '--xapply': options.xapply,
    '--max-args 0': maxArgs === 0,
    '--dry-run without --every': options.dryRun && options.every === undefined,
  }).find(([, isGiven]) => isGiven);
  if (unsupported) throw invalid(`--share cannot be used with ${unsupported[0]}`);
  const lists = sources.flatMap((source) =>
    'words' in source && source.words.length > 0
      ? { words: [...source.words], ...(source.isLinked && { linked: true }) }
      : [],
  );
  if (lists.length === 0 || lists.length < sources.length)
    throw invalid(
      '--share takes its items after :::',
      "give a pattern in quotes, as in: ::: '**/*.jpg'",
    );
  if (outputDir !== undefined && /^\/|(^|\/)\.\.(\/|$)/.test(outputDir))
    throw invalid(
      'with --share, --output-dir must be inside the directory of the batch',
      'name any other place with --output-share NAME[/PATH]',
    );
  const directory = normalised(share);
  const destination = normalised(posix.join(outputShare ?? directory, outputDir ?? ''));
  const templates = options.input?.filter(hasPlaceholder) ?? [];
  return {
    directory,
    lists,
    ...(destination !== directory && { destination }),
    ...(templates.length > 0 && { item_inputs: templates }),
    ...(isShell && { shell: true }),
    ...(maxArgs && { max_args: maxArgs }),
    ...(maxRunning && { max_running: maxRunning }),
    ...(options.failFast && { fail_fast: true }),
    ...(options.keepOrder && { keep_order: true }),
    ...(isTagged && { tag: true }),
  };
}

const normalised = (path: string) => posix.normalize(path).replace(/(?<=.)\/$/, '');

async function runOnce(cli: Cli, spec: TaskSpec, options: Options): Promise<number> {
  const client = await cli.client();
  const following = options.detach ? undefined : new TaskFollower(cli, client);
  const { idempotencyKey = crypto.randomUUID() } = options;
  const task = await client.submitTask(spec, { idempotencyKey });
  await printPolicyWarnings(cli, task);
  if (following === undefined) {
    await printId(cli, task);
    return 0;
  }
  await cli.note(
    `muster: the batch keeps running if you close this terminal; follow it with: ${commandName()} logs ${task.id} --follow`,
  );
  const end = await following.untilEnd(task.id, undefined);
  if (end === 'left') return signalExitCode('SIGINT');
  if (end === 'unread') return signalExitCode('SIGPIPE');
  const notice = end.batch ? undefined : endNotice(end);
  if (notice) await cli.note(notice);
  return following.interrupted ? signalExitCode('SIGINT') : taskExitCode(end);
}

/** Replaces the scheduler's list of nodes if the share is missing, or cannot receive the results. */
async function explained(cli: Cli, batch: ShareBatch, error: unknown): Promise<unknown> {
  const { code, suggestion } = toMusterError(error);
  const { directory, destination = directory } = batch;
  const elsewhere = 'or save the results in another share with --output-share NAME[/PATH]';
  if (code === 'PERMISSION_DENIED' && suggestion?.endsWith('--write'))
    return reworded(error, { suggestion: `${suggestion}, ${elsewhere}` });
  if (code !== 'UNSATISFIABLE') return error;
  const shares = await cli.request('GET /shares').catch(() => undefined);
  const around = (source: string) =>
    shares?.filter(({ name, path }) => [name, path].some((it) => it && isInside(source, it)));
  const missing = [directory, destination].find((source) => around(source)?.length === 0);
  if (missing !== undefined)
    return new MusterError('NOT_FOUND', `no node shares ${missing}`, {
      suggestion:
        'see muster shares list, or run on the node: muster shares create DIR --as NAME --write',
    });
  if (!around(destination)?.every((share) => !share.is_writable)) return error;
  return new MusterError('UNSATISFIABLE', `the share of ${destination} is read-only`, {
    suggestion: `share it again with --write, ${elsewhere}`,
  });
}

function invalid(message: string, suggestion?: string): MusterError {
  return new MusterError('INVALID_ARGUMENT', message, { suggestion });
}
