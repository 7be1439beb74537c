/** The handler for `muster tasks retry`. */
import type { GpuMemory } from '../../domain/tasks/gpu-memory.ts';
import type { TreeEntry } from '../../domain/tasks/spec.ts';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { elementOf, isArrayId, isTaskId } from '../../lib/ids.ts';
import { printable } from '../../lib/printable.ts';
import { endOfArray } from '../arrays/actions.ts';
import { resolveArrayId, withWholeArrays } from '../arrays/find-array.ts';
import { forgetPlan } from '../arrays/reuse/batch-plan.ts';
import { type Cli, commandName } from '../cli.ts';
import { retryAndCompare } from '../receipts/actions.ts';
import { forEach } from './actions.ts';
import {
  changedInputs,
  describeChanges,
  lostInputs,
  namesOf,
  uploadsOf,
} from './changed-inputs.ts';
import { uploadInputs } from './inputs.ts';
import { resourcesOf } from './spec.ts';
import { type TaskEnd, taskEndView } from './views.ts';

type RetryOptions = Partial<
  Record<'cpus' | 'memory' | 'disk' | 'gpus' | 'timeout', number> &
    Record<'gpuMemory', GpuMemory> &
    Record<'command', string[]> &
    Record<'elsewhere' | 'compare' | 'updateInputs', boolean>
>;

export async function retryTasks(
  cli: Cli,
  ids: readonly string[],
  options: RetryOptions,
): Promise<number> {
  const { elsewhere, compare, timeout, command } = options;
  if (command && (command.length === 0 || ids.length > 1 || compare))
    throw new MusterError(
      'INVALID_ARGUMENT',
      'a retry with a command takes one task, then -- and the command',
      {
        suggestion: `for example: ${commandName()} retry g13.23 -- python3 train.py --trees 200`,
      },
    );
  if (ids.length > 1) await assertAllExist(cli, ids);
  const resources = resourcesOf(options);
  const changes = {
    ...(resources && { resources }),
    ...(timeout !== undefined && { timeout_ms: timeout }),
    ...(command && { command }),
  };
  if (compare) {
    const [id, ...others] = ids;
    if (id === undefined || others.length > 0)
      throw new MusterError('INVALID_ARGUMENT', `--compare takes one task, not ${ids.length}`, {
        suggestion: 'run the command once for each task',
      });
    return await retryAndCompare(cli, id, changes);
  }
  const client = await cli.client();
  const retry = async (id: string): Promise<TaskEnd> => {
    if (elsewhere) return await client.retryTask(id, { ...changes, elsewhere });
    const array = await resolveArrayId(client, id);
    if (command && array !== null)
      throw new MusterError(
        'INVALID_ARGUMENT',
        `${id} is a job array, and a command applies to one of its items`,
        {
          suggestion: `name the item as ${array}.INDEX; to list them, run: ${commandName()} show ${array} --table`,
        },
      );
    const parent = elementOf(id)?.array;
    if (parent && !command)
      await cli.note(
        `muster: this retry is a separate task; to complete ${parent} and its later steps, run: muster retry ${parent}`,
      );
    const inputs = options.updateInputs ? await uploadChanges(cli, id, array) : undefined;
    await restoreInputs(cli, id, array, inputs ?? []);
    const request = { ...changes, ...(inputs && { inputs }) };
    const stale = inputs || command ? undefined : await staleInputs(cli, id, array);
    const retried =
      array === null
        ? await client.retryTask(id, request)
        : await client.request('POST /arrays/:id/retry', { id: array, ...request });
    if (stale !== undefined)
      await cli.note(
        `muster: warning: ${stale}, but this retry uses the uploaded files; to use yours instead, run:\n  ${commandName()} stop ${retried.id}; ${commandName()} wait ${retried.id}; ${commandName()} tasks retry ${retried.id} --update-inputs`,
      );
    if (command)
      await cli.note(
        `muster: get its results with: ${commandName()} fetch ${retried.id} --follow --into DIRECTORY`,
      );
    if ('outputs' in retried) return retried;
    // The results no longer come from the files that the batch was submitted with.
    if (inputs) await forgetPlan(cli, retried);
    await cli.note(
      `muster: when it has ended, download its files with: muster fetch ${retried.id}`,
    );
    return endOfArray(retried);
  };
  const { done, failure } = await forEach(
    elsewhere || command ? ids : await withWholeArrays(client, ids),
    retry,
  );
  if (cli.format === 'table') await cli.out.write(done.map(({ id }) => `${id}\n`).join(''));
  else await cli.showList(taskEndView, done, '');
  if (failure) throw failure;
  return 0;
}

/** Nothing starts if a name is wrong, because the words may be a command that lacks its `--`. */
async function assertAllExist(cli: Cli, ids: readonly string[]): Promise<void> {
  for (const id of ids.filter((it) => !isTaskId(it) && !isArrayId(it) && !elementOf(it)))
    await cli.request('GET /tasks/:id', { id }).catch((error: unknown) => {
      if (!['NOT_FOUND', 'INVALID_ARGUMENT'].includes(toMusterError(error).code)) throw error;
      throw new MusterError(
        'NOT_FOUND',
        `there is no task '${printable(id)}', so nothing was retried`,
        {
          suggestion: `to run another command, put -- before it: ${commandName()} retry ${ids[0]} -- COMMAND`,
        },
      );
    });
}

/** Never rejects, because the retry itself reports a wrong id or a missing permission. */
async function staleInputs(cli: Cli, id: string, array: string | null) {
  const uploads = uploadsOf(cli, array ?? id, array === null ? 'task' : 'array');
  return await uploads.then(describeChanges, () => undefined);
}

/**
 * Uploads the inputs that the cluster has deleted. Rejects with NOT_FOUND if the current directory lacks one.
 * @param replaced The inputs that get a new version.
 */
async function restoreInputs(
  cli: Cli,
  id: string,
  array: string | null,
  replaced: readonly TreeEntry[],
): Promise<void> {
  // The retry itself reports a wrong id or a missing permission.
  const uploads = await uploadsOf(cli, array ?? id, array === null ? 'task' : 'array', true).catch(
    () => undefined,
  );
  const paths = new Set(replaced.map(({ path }) => path));
  const { local, gone } = await lostInputs(
    cli,
    uploads?.files.filter(({ path }) => !paths.has(path)) ?? [],
  );
  if (gone.length > 0)
    throw new MusterError('NOT_FOUND', `the cluster no longer has the inputs of ${id}`, {
      details: `${printable(gone[0] ?? '')} is missing or different in the current directory`,
      suggestion:
        'retry in the directory of the original command, or add --update-inputs to use changed files',
    });
  if (local.length === 0) return;
  await cli.note(`muster: uploading ${namesOf(local)} again`);
  await uploadInputs(cli, await cli.client(), local);
}

/** Uploads the inputs that differ in the current directory. Rejects with INVALID_ARGUMENT if none does. */
async function uploadChanges(cli: Cli, id: string, array: string | null): Promise<TreeEntry[]> {
  const { files } = await uploadsOf(cli, array ?? id, array === null ? 'task' : 'array');
  const changed = await changedInputs(files);
  if (changed.length === 0)
    throw new MusterError('INVALID_ARGUMENT', `--update-inputs found no changed input of ${id}`, {
      details:
        'it compares each input file of your own work with the same path in the current directory, except those from --sync or a large directory',
      suggestion:
        'omit the flag to retry with the uploaded files, or run the original command again',
    });
  await cli.note(`muster: uploading the current version of ${namesOf(changed)}`);
  return await uploadInputs(cli, await cli.client(), changed);
}
