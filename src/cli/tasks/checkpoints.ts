/** Downloads checkpoints for `muster fetch`, and reports them at the end of `muster run`. */
import { isDeepStrictEqual } from 'node:util';
import { selectOutputs } from '../../client/delivery/selection.ts';
import type { MusterClient } from '../../client/muster-client.ts';
import { entriesOf } from '../../domain/tasks/file-tree.ts';
import type { FileRef } from '../../domain/tasks/spec.ts';
import { printable } from '../../lib/printable.ts';
import { type Cli, commandName } from '../cli.ts';
import { printStatus } from './notices.ts';
import { type Downloads, fetchHint } from './outputs.ts';

/** How often a download starts again because a save has replaced the checkpoint. */
const restartsMax = 5;

/** Downloads the matching files of the stored checkpoint, all from the same save, and returns them. */
export async function fetchCheckpoint(
  client: MusterClient,
  downloads: Downloads,
  id: string,
  patterns: readonly string[],
): Promise<readonly FileRef[]> {
  const list = () => client.request('GET /tasks/:id/checkpoint', { id });
  const read = (path: string) => client.readCheckpointFile(id, path);
  for (let restarts = 0; ; restarts++) {
    const content = await list();
    const { files } = selectOutputs(entriesOf(content.files, content), { patterns });
    try {
      await downloads.files(files, { selection: { patterns }, read });
    } catch (error) {
      if (restarts === restartsMax || isDeepStrictEqual(content, await list())) throw error;
      continue;
    }
    return files;
  }
}

/** Prints how to use the checkpoint of a task that has ended, and why its last save failed. */
export async function printCheckpointNotice(
  cli: Cli,
  client: MusterClient,
  id: string,
): Promise<void> {
  const { checkpoint, state, reason } = await client.request('GET /tasks/:id', { id });
  if (checkpoint?.problem && !reason?.includes(checkpoint.problem))
    await cli.note(`muster: ${printable(checkpoint.problem)}`);
  if (checkpoint?.omitted)
    await cli.note(`muster: omitted from the checkpoint: ${printable(checkpoint.omitted)}`);
  if (checkpoint?.saved_at === null && checkpoint.problem === null)
    await cli.note(`muster: no checkpoint was saved: the task wrote no file to $MUSTER_CHECKPOINT`);
  if (!checkpoint?.saved_at) return;
  const resume =
    state === 'completed' ? '' : `, or resume with: ${commandName()} tasks retry ${id}`;
  printStatus(cli, `muster: download the checkpoint with: ${fetchHint(id)}${resume}`);
}
