/** Requests the files that exist only on a task's node, and decides when a download includes them. */
import { fetchCommand, hasChangesOnNode } from '../../domain/tasks/results.ts';
import { MusterError } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
import type { SavedFile } from '../files.ts';
import type { Download, MusterClient } from '../muster-client.ts';
import type { EndedTask } from './task-changes.ts';

export interface RetainedArchive {
  readonly file: SavedFile;
  readonly body: Download;
  /** Describes the entries that no archive can hold, such as sockets. */
  readonly omitted: string | undefined;
  /** Set if the node could not read some files. */
  readonly failure: MusterError | undefined;
}

export async function openRetained(
  client: Pick<MusterClient, 'readRetainedFiles'>,
  id: string,
  glob = '*',
): Promise<RetainedArchive> {
  const body = await client.readRetainedFiles(id, glob);
  const { 'muster-omitted': omitted, 'muster-unreadable': unreadable } = body.headers;
  const failure = unreadable
    ? new MusterError('CONFLICT', 'some of the task’s files could not be downloaded', {
        details: printable(String(unreadable)),
      })
    : undefined;
  const file = { path: glob, size_bytes: Number(body.headers['content-length']), packed_files: 1 };
  return { file, body, omitted: omitted ? printable(String(omitted)) : undefined, failure };
}

/**
 * Returns an error if the patterns request the changes of a task that ran on an untrusted node. Such files
 * are saved only on a request for all files.
 * @param id What to fetch: the task, or its job array.
 */
export function untrustedChangesError(
  task: EndedTask,
  patterns: readonly string[],
  id = task.id,
): MusterError | undefined {
  if (!task.is_untrusted || !hasChangesOnNode(task) || !patterns.includes('.')) return undefined;
  return new MusterError('CONFLICT', 'the files of a task on an untrusted node were not saved', {
    suggestion: `name them as outputs, or download them with: ${fetchCommand('retained', id)}`,
  });
}
