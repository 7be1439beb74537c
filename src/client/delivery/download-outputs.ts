/** The library's function for saving the outputs of a task. */
import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { outputPatternsOf } from '../../domain/tasks/changed-files.ts';
import { MusterError } from '../../lib/errors.ts';
import type { MusterClient } from '../muster-client.ts';
import { type Delivered, Delivery, describeWithheld } from './delivery.ts';
import { selectionOf } from './selection.ts';

export interface DownloadOptions {
  /** Default: the current directory. */
  readonly directory?: string;
  /** Selects among the outputs. Default: those of the task's spec. */
  readonly patterns?: readonly string[];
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
  { directory = '.', patterns }: DownloadOptions = {},
): Promise<Downloaded> {
  const task = await client.request('GET /tasks/:id', { id });
  await mkdir(directory, { recursive: true });
  const delivery = new Delivery(directory, task.id);
  const {
    missing,
    present: _present,
    appended: _appended,
    ...delivered
  } = await delivery.saveTask(task, {
    selection: selectionOf(task, patterns ?? outputPatternsOf(task.spec ?? {})),
    read: (path) => client.readOutput(task.id, path),
  });
  await delivery.confirm(client);
  if (missing.length > 0) throw missing[0];
  const failed = delivered.withheld.filter(({ isFailure }) => isFailure);
  if (failed[0])
    throw new MusterError('CONFLICT', describeWithheld(failed[0], failed.length, directory), {
      suggestion: 'download the files into another directory',
    });
  const replacedIn = delivery.directory.replaced.directories.map((path) => join(directory, path));
  return { ...delivered, replacedIn };
}
