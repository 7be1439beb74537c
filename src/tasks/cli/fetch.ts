import { type Cli, commandName } from '../../cli/cli.ts';
import { groupMeant } from '../../cli/find-array.ts';
import { viewOf } from '../../cli/render/column.ts';
import type { MusterClient } from '../../client/muster-client.ts';
import { MusterError } from '../../lib/errors.ts';
import { formatSize } from '../../lib/size.ts';
import type { TaskView } from '../api/tasks.ts';
import { isTerminal } from '../model/states.ts';
import { waitFor } from './actions.ts';
import {
  fetchHint,
  fetchKept,
  fetchOutputs,
  plainGlob,
  prepareDirectory,
  selectOutputs,
} from './outputs.ts';

interface ListedFile {
  readonly path: string;
  readonly size_bytes: number;
  /** The only node that has it; null: the cluster keeps it. */
  readonly node: string | null;
}

const outputsView = viewOf<ListedFile>('path', {
  path: {},
  size_bytes: { title: 'size', as: formatSize, align: 'right' },
  node: { title: 'kept for a day on' },
});

/** `muster tasks outputs`: the files of a task, also those that only its node has. */
export async function listOutputs(cli: Cli, [id = '']: readonly string[]): Promise<void> {
  const client = await cli.client();
  const task = await client.request('GET /tasks/:id', { id });
  const outputs = task.outputs.map((file) => ({ ...file, node: null }));
  const left = task.outputs_missing ? await listKept(cli, client, task.id) : [];
  await cli.showList(outputsView, [...outputs, ...left], task.outputs_missing ? '' : whyNone(task));
}

/** What it has at the cluster is shown also when its node is away. */
async function listKept(cli: Cli, client: MusterClient, id: string): Promise<ListedFile[]> {
  try {
    const {
      node,
      files,
      files_total: total,
    } = await client.request('GET /tasks/:id/retained-files', { id });
    if (total > files.length)
      await cli.note(`muster: ${node} keeps ${total} files, the first ${files.length} are listed`);
    return files.map((file) => ({ ...file, node }));
  } catch (error) {
    if (!(error instanceof MusterError)) throw error;
    await cli.note(`muster: what its node keeps is not listed: ${error.message}`);
    return [];
  }
}

interface FetchOptions {
  readonly outputDir?: string;
  readonly follow?: boolean;
}

/** `muster fetch`: brings files of a task here. */
export async function fetchFiles(
  cli: Cli,
  [id = '', ...patterns]: readonly string[],
  { outputDir, follow = false }: FetchOptions,
): Promise<void> {
  const directory = outputDir ?? '.';
  await prepareDirectory(directory);
  const client = await cli.client();
  const group = await groupMeant(client, id);
  const isChosen = patterns.length > 0 || outputDir !== undefined;
  if (group !== null) {
    if (!isChosen) refuseForeign(await client.request('GET /groups/:id', { id: group }));
    return (await import('../arrays/cli/actions.ts')).fetchGroup(cli, group, patterns, {
      directory,
      follow,
    });
  }
  const shown = await client.request('GET /tasks/:id', { id });
  if (!isChosen) refuseForeign(shown);
  const task = follow ? await waitFor(client, shown.id, Infinity) : shown;
  const globs = (patterns.length > 0 ? patterns : (task.spec?.outputs ?? [])).map(plainGlob);
  const { files, unmatched } = selectOutputs(task.outputs, globs);
  await fetchOutputs(cli, client, task.id, { files, directory, globs });
  if (unmatched.length === 0 && files.length > 0) return;
  if (!task.outputs_missing) throw noSuchOutput(task, unmatched);
  // Who names none wants all: what was asked for under a wrong name, too.
  const left = patterns.length > 0 ? unmatched : [null];
  for (const glob of left) await fetchKept(cli, client, task.id, { glob, directory });
}

/**
 * Somebody else says what their files are called: at home, `.bashrc` or `.ssh/authorized_keys` would have who
 * fetches them do what that person wants.
 */
function refuseForeign({
  id,
  owner,
  is_owner: isOwn = true,
}: Pick<TaskView, 'id' | 'owner' | 'is_owner'>): void {
  if (isOwn) return;
  throw new MusterError('INVALID_ARGUMENT', `say where the files of ${owner} are to go`, {
    details: 'they may have any names, and would take the place of what is in this folder',
    suggestion: `${fetchHint(id)} --into FOLDER`,
  });
}

function noSuchOutput(task: TaskView, unmatched: readonly string[]): MusterError {
  const isOver = isTerminal(task.state);
  return new MusterError('NOT_FOUND', 'the task has no such output file', {
    details: task.outputs.length === 0 ? whyNone(task) : unmatched.join(' '),
    suggestion: isOver
      ? `see what it has: ${commandName()} tasks outputs ${task.id}`
      : `wait for its end: ${fetchHint(task.id)} --follow`,
  });
}

function whyNone({ state }: TaskView): string {
  return isTerminal(state)
    ? 'it has none: only files named with --output are kept'
    : `it is ${state}: its files are there once it has ended`;
}
