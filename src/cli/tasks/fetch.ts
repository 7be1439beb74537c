/** Handlers for `muster fetch` and `muster tasks outputs`. */

import { selectionOf, selectOutputs } from '../../client/delivery/selection.ts';
import type { MusterClient } from '../../client/muster-client.ts';
import type { TaskView } from '../../core/tasks/api/tasks.ts';
import { checkpointText } from '../../core/tasks/checkpoints/model/checkpoint-text.ts';
import { outputPatternsOf } from '../../domain/tasks/changed-files.ts';
import { entriesOf } from '../../domain/tasks/file-tree.ts';
import { hasChangesOnNode } from '../../domain/tasks/results.ts';
import type { OutputFile } from '../../domain/tasks/spec.ts';
import { isTerminal } from '../../domain/tasks/states.ts';
import { MusterError } from '../../lib/errors.ts';
import { exactPattern, matchesPatterns } from '../../lib/glob.ts';
import { printable } from '../../lib/printable.ts';
import { formatSize } from '../../lib/size.ts';
import { resolveArrayId } from '../arrays/find-array.ts';
import { type Cli, commandName } from '../cli.ts';
import { localTime, viewOf } from '../render/column.ts';
import { waitFor } from './actions.ts';
import { endNotice, taskExitCode, undeclaredNotice } from './notices.ts';
import { Downloads, fetchHint, prepareDirectory, withDownloads } from './outputs.ts';

interface ListedFile {
  readonly path: string;
  readonly size_bytes: number;
  /** The node that retains the file, or null if it is in the cluster's file store. */
  readonly node: string | null;
}

const outputsView = viewOf<ListedFile>('path', {
  path: {},
  size_bytes: { title: 'size', as: formatSize, align: 'right' },
  node: { title: 'retained on' },
});

/** Lists a task's output files, including those retained only on its node. */
export async function listOutputs(cli: Cli, [id = '']: readonly string[]): Promise<void> {
  const client = await cli.client();
  const task = await client.request('GET /tasks/:id', { id });
  requireReadable(task);
  const { files: saved = [] } =
    task.checkpoint && task.is_owner
      ? await client.request('GET /tasks/:id/checkpoint', { id: task.id })
      : {};
  const stored = new Map([...saved, ...task.outputs].map((file) => [file.path, file]));
  const outputs = [...stored.values()].map((file) => ({ ...file, node: null }));
  const retained = hasRetainedFiles(task) ? await listRetained(cli, client, task.id) : [];
  await cli.showList(
    outputsView,
    [...outputs, ...retained.filter(({ path }) => !stored.has(path))],
    hasRetainedFiles(task) ? '' : noOutputsReason(task),
  );
}

/**
 * Lists the files retained on the task's node. Returns an empty list if the node is unreachable.
 */
async function listRetained(cli: Cli, client: MusterClient, id: string): Promise<ListedFile[]> {
  try {
    const {
      node,
      files,
      files_total: total,
    } = await client.request('GET /tasks/:id/retained-files', { id });
    if (total > files.length)
      await cli.note(`muster: ${node} retains ${total} files; showing the first ${files.length}`);
    return files.map((file) => ({ ...file, node }));
  } catch (error) {
    if (!(error instanceof MusterError)) throw error;
    await cli.note(`muster: cannot list the files retained on the task’s node: ${error.message}`);
    return [];
  }
}

function hasRetainedFiles(task: TaskView): boolean {
  return task.outputs_missing || (task.undeclared_files ?? task.only_on_node?.files) !== undefined;
}

const stillRunningNotice =
  'muster: the task is still running, so files from its node may be incomplete';

interface FetchOptions {
  readonly all?: boolean;
  readonly outputDir?: string;
  readonly follow?: boolean;
}

/** Downloads a task's output files. With `follow`, returns the task's exit code. */
export async function fetchFiles(
  cli: Cli,
  [id = '', ...patterns]: readonly string[],
  { outputDir, follow = false, all = false }: FetchOptions,
): Promise<number> {
  const directory = outputDir ?? '.';
  await prepareDirectory(directory);
  const client = await cli.client();
  const array = await resolveArrayId(client, id);
  const isExplicit = patterns.length > 0 || outputDir !== undefined;
  if (array !== null) {
    if (!isExplicit) requireOwnTask(await client.request('GET /arrays/:id', { id: array }));
    return (await import('../arrays/actions.ts')).fetchArray(cli, array, patterns, {
      directory,
      follow,
      all,
    });
  }
  const shown = await client.request('GET /tasks/:id', { id });
  requireReadable(shown);
  if (!isExplicit) requireOwnTask(shown);
  const task = follow ? await waitFor(client, shown.id, Infinity) : shown;
  if (isTerminal(task.state) && task.state !== 'completed' && !task.outputs_missing)
    await cli.note(
      `${endNotice(task) ?? `muster: task ${task.id}: failed`}; its files may be incomplete`,
    );
  const downloads = new Downloads(cli, client, task.id, directory);
  await withDownloads(downloads, () => fetchFromTask(cli, downloads, task, { patterns, all }));
  return (follow && taskExitCode(task)) || Number(downloads.hasFailures);
}

export async function fetchFromTask(
  cli: Cli,
  downloads: Downloads,
  task: TaskView,
  { patterns, all }: { patterns: readonly string[]; all: boolean },
): Promise<void> {
  const { checkpoint } = task;
  const declared = [
    ...outputPatternsOf(task.spec ?? {}),
    ...(checkpoint ? [exactPattern(checkpoint.path)] : []),
  ];
  const selection = selectionOf(task, patterns.length > 0 ? patterns : declared);
  const globs = selection.patterns;
  const saved = await fetchSaved(cli, downloads, task, globs);
  const { files } = selectOutputs(entriesOf(task.outputs, task.output_metadata), selection);
  const delivered = await downloads.outputs(task, { selection });
  const { unmatched } = selectOutputs([...files, ...saved], selection);
  const count = files.length + saved.length + Number(Boolean(task.output_metadata?.originals));
  if (task.state === 'running') {
    const missing = await fetchLive(cli, downloads, task, unmatched);
    if (all && (patterns.length === 0 || missing.length === 0)) {
      if (missing.length === unmatched.length) await cli.note(stillRunningNotice);
      const except = (path: string) => matchesPatterns(globs, path);
      return void (await downloads.retained(task, null, { except }));
    }
    if (missing.length === globs.length || (missing.length > 0 && patterns.length > 0))
      throw noSuchOutput(task, missing);
    for (const glob of missing) await cli.note(`muster: no file matches ${printable(glob)} yet`);
    return;
  }
  if (selection.takesChanges && hasChangesOnNode(task) && !task.outputs_missing) return;
  const isPacked = files.some((file) => file.packed_files !== undefined);
  const fetched = new Set([...files, ...saved, ...delivered.files].map(({ path }) => path));
  const except = (path: string) => fetched.has(path) || (isPacked && matchesPatterns(globs, path));
  if (all && hasRetainedFiles(task) && (patterns.length === 0 || unmatched.length === 0))
    return void (await downloads.retained(task, null, { except }));
  // A checkpoint alone is a valid result, because a task that has not completed may have no outputs.
  const isEnough = checkpoint !== undefined && patterns.length === 0 && !task.outputs_missing;
  if ((unmatched.length === 0 || isEnough) && count > 0) {
    const notice = undeclaredNotice(task);
    if (notice) await cli.note(notice);
    downloads.hasFailures ||=
      patterns.length === 0 && hasChangesOnNode(task) && task.is_untrusted === true;
    return;
  }
  if (!hasRetainedFiles(task)) throw noSuchOutput(task, unmatched);
  // Without patterns, fetch all files that the node retained, in case `--output` misspelled a name.
  const retained = patterns.length > 0 && globs.length > 0 ? unmatched : [null];
  for (const glob of retained) await downloads.retained(task, glob, { except });
}

/**
 * Downloads the selected files of the checkpoint. If the last save failed, the node retains newer files than
 * the controller has. They are used if the command succeeded or nothing was stored.
 */
async function fetchSaved(
  cli: Cli,
  downloads: Downloads,
  task: TaskView,
  globs: readonly string[],
): Promise<readonly OutputFile[]> {
  const { id, checkpoint, state, outputs_missing: isRetained, is_owner: isOwn } = task;
  if (checkpoint === undefined) return [];
  await cli.note(`muster: checkpoint ${printable(checkpointText(checkpoint, localTime))}`);
  const { path, problem, saved_at: savedAt } = checkpoint;
  const glob = exactPattern(path);
  if (
    problem !== null &&
    isTerminal(state) &&
    (isRetained || savedAt === null) &&
    globs.includes(glob)
  ) {
    try {
      await downloads.retained(task, glob);
      await cli.note(`muster: downloaded the unsaved ${printable(path)} from the task’s node`);
      return [{ path, sha256: '', size_bytes: 0 }];
    } catch (error) {
      if (!(error instanceof MusterError) || savedAt === null) throw error;
      await cli.note(`muster: downloading the older checkpoint instead: ${error.message}`);
    }
  }
  const { fetchCheckpoint } = await import('./checkpoints.ts');
  return await fetchCheckpoint(await cli.client(), downloads, id, globs).catch(
    async (error: unknown) => {
      // If the caller may not read the checkpoint, print a note and continue with the outputs, which
      // any viewer may download.
      if (isOwn !== false || !(error instanceof MusterError) || error.code !== 'PERMISSION_DENIED')
        throw error;
      await cli.note('muster: only the task’s owner and admins can download its checkpoint');
      return [];
    },
  );
}

/** Downloads files from the directory of a running task. Returns the globs without a match. */
async function fetchLive(
  cli: Cli,
  downloads: Downloads,
  task: TaskView,
  globs: readonly string[],
): Promise<readonly string[]> {
  const missing: string[] = [];
  for (const glob of globs) {
    await downloads.retained(task, glob).catch((error: unknown) => {
      if (!(error instanceof MusterError) || error.code !== 'NOT_FOUND') throw error;
      missing.push(glob);
    });
  }
  if (missing.length < globs.length) await cli.note(stillRunningNotice);
  return missing;
}

/** A summary lists no files, which does not mean that the task has none. */
function requireReadable({ owner, is_summary: isSummary }: TaskView): void {
  if (!isSummary) return;
  throw new MusterError(
    'PERMISSION_DENIED',
    'reading the files of a task requires ownership or the admin role',
    {
      details: `the task belongs to ${owner}`,
      suggestion: 'ask its owner or an admin for the files',
    },
  );
}

/**
 * Rejects fetching another user's files without an explicit destination. That user chooses the file
 * names and could overwrite `.bashrc` or `.ssh/authorized_keys`.
 */
function requireOwnTask({
  id,
  owner,
  is_owner: isOwn = true,
}: Pick<TaskView, 'id' | 'owner' | 'is_owner'>): void {
  if (isOwn) return;
  throw new MusterError('INVALID_ARGUMENT', `specify a destination for the files of ${owner}`, {
    details: 'another user’s files could overwrite files in the current directory',
    suggestion: `${fetchHint(id)} --into DIRECTORY`,
  });
}

function noSuchOutput(task: TaskView, unmatched: readonly string[]): MusterError {
  const hasEnded = isTerminal(task.state);
  return new MusterError('NOT_FOUND', 'the task has no such output file', {
    details:
      task.outputs.length === 0 && (task.state !== 'running' || unmatched.length === 0)
        ? noOutputsReason(task)
        : unmatched.join(' '),
    suggestion: hasEnded
      ? `list its files: ${commandName()} tasks outputs ${task.id}`
      : `wait for the task to end: ${fetchHint(task.id)} --follow`,
  });
}

function noOutputsReason({ state }: TaskView): string {
  if (state === 'running')
    return 'the task is running; name the files to download from its directory';
  return isTerminal(state)
    ? 'no output files: the task left none in its working directory'
    : `the task is ${state}; output files are available after it ends`;
}
