/** The library's function for saving the outputs of a task. */
import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { outputPatternsOf } from '../../domain/tasks/changed-files.ts';
import { hasChangesOnNode } from '../../domain/tasks/results.ts';
import { MusterError } from '../../lib/errors.ts';
import type { MusterClient } from '../muster-client.ts';
import { type Delivered, Delivery, describeWithheld } from './delivery.ts';
import { openRetained, untrustedChangesError } from './retained-files.ts';
import { selectionOf } from './selection.ts';

export interface DownloadOptions {
  /** Default: the current directory. */
  readonly directory?: string;
  /** Selects among the outputs. Default: those of the task's spec. */
  readonly patterns?: readonly string[];
  /** Also saves the results that only the task's node has, like `muster fetch --all`. */
  readonly all?: boolean;
}

export interface Downloaded extends Omit<Delivered, 'missing' | 'present' | 'appended'> {
  /** The directories that hold the earlier versions of the files that were replaced. */
  readonly replacedIn: readonly string[];
}

/**
 * Saves the outputs of a finished task as `muster fetch` does, and reports them to the cluster as fetched. If
 * an output is no longer stored, this function saves the others and then rejects with NOT_FOUND. If a result
 * meets a local file that its task did not start from, it does the same with CONFLICT.
 */
export async function downloadOutputs(
  client: MusterClient,
  id: string,
  { directory = '.', patterns, all = false }: DownloadOptions = {},
): Promise<Downloaded> {
  const task = await client.request('GET /tasks/:id', { id });
  await mkdir(directory, { recursive: true });
  const delivery = new Delivery(directory, task.id);
  const wanted = patterns ?? outputPatternsOf(task.spec ?? {});
  const selection = selectionOf(task, wanted);
  const readRetained = () => openRetained(client, task.id);
  const stored = await delivery.saveTask(task, {
    selection,
    read: (path) => client.readOutput(task.id, path),
    readRetained,
  });
  const { missing, present: _present, appended: _appended, ...delivered } = stored;
  try {
    if (missing.length > 0) throw missing[0];
    const refusal = all ? undefined : untrustedChangesError(task, wanted);
    if (refusal) throw refusal;
    if (all && task.only_on_node?.files && !(selection.takesChanges && hasChangesOnNode(task))) {
      const except = (path: string) => task.outputs.some((it) => it.path === path);
      const more = await delivery.saveRetained(task, await readRetained(), { glob: null, except });
      delivered.files.push(...more.files);
      delivered.withheld.push(...more.withheld);
      delivered.skippedLinks.push(...more.skippedLinks);
    }
  } finally {
    await delivery.confirm(client);
  }
  const failed = delivered.withheld.filter(({ isFailure }) => isFailure);
  if (failed[0])
    throw new MusterError('CONFLICT', describeWithheld(failed[0], failed.length, directory), {
      suggestion: 'download the files into another directory',
    });
  const replacedIn = delivery.directory.replaced.directories.map((path) => join(directory, path));
  return { ...delivered, replacedIn };
}
