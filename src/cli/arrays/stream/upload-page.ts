/** Uploads the files of some items of a batch, and describes those items for the controller. */
import { posix } from 'node:path';
import type { InputOf } from '../../../client/api.ts';
import { contentOf, type FileState, observe } from '../../../client/delivery/file-states.ts';
import type { OnBytes } from '../../../client/files.ts';
import type { TreeEntry } from '../../../domain/tasks/spec.ts';
import { printable } from '../../../lib/printable.ts';
import type { Cli } from '../../cli.ts';
import { clearProgress } from '../../progress.ts';
import { directoryEntries, statOf, withInputs } from '../../tasks/implied-inputs.ts';
import { sendInputs } from '../../tasks/inputs.ts';
import { type ItemSource, localFilesOf } from '../item-files.ts';
import type { BatchPlan } from '../reuse/batch-plan.ts';
import { assertInside } from '../share/confinement.ts';
import type { DueItem, DueItems } from './due-items.ts';

export interface UploadedPage {
  readonly items: InputOf<'POST /arrays/:id/items'>['items'];
  readonly inputs: BatchPlan['inputs'];
}

interface PageOptions {
  /** Whether to observe the files for `--reuse`. */
  readonly isRecorded: boolean;
  /** Replaces the progress bar. */
  readonly onBytes?: OnBytes;
}

export async function uploadPage(
  cli: Cli,
  list: DueItems,
  page: readonly DueItem[],
  { isRecorded, onBytes }: PageOptions,
): Promise<UploadedPage> {
  const { common } = list.header;
  const nowMs = Date.now();
  const sources = page.map((item) => item.sources.filter(({ local }) => statOf(local)));
  // The command then finds the file missing, as it would locally.
  const gone = page.flatMap((item, at) => item.sources.filter((it) => !sources[at]?.includes(it)));
  if (gone[0])
    await cli.note(`${clearProgress(cli)}muster: ${printable(gone[0].local)} no longer exists`);
  // A file can have become a link since its item was examined.
  if (list.header.isShared) for (const all of sources) assertInside(all);
  const states = isRecorded
    ? sources.map((all) => localFilesOf(all).map((path) => observe(path, nowMs)))
    : [];
  const flags = sources.map((all) =>
    all.flatMap(({ local, path, kind }) => (kind === 'present' ? [] : { local, path, kind })),
  );
  const sent = flags.some(({ length }) => length > 0)
    ? await sendInputs(cli, flags, {
        common,
        taskCount: list.count,
        confirmed: list.confirmed,
        onBytes,
      })
    : [];
  // A directory that an item names may contain the command's script.
  const keyOf = ({ path, sha256 }: TreeEntry) => `${sha256} ${path}`;
  const commonKeys = new Set(common.map(keyOf));
  const inputs: BatchPlan['inputs'] = {};
  const items = page.map(({ index, values, directories }, at) => {
    const own = sent[at]?.inputs?.filter((entry) => !commonKeys.has(keyOf(entry)));
    if (states[at]?.length) inputs[index] = withUploadedContent(states[at], sources[at], own);
    const item = { values: [...values], ...sent[at], ...(own && { inputs: own }) };
    if (directories.length === 0) return item;
    const all = { ...item, inputs: [...common, ...(own ?? [])] };
    return withInputs(item, directoryEntries(directories, all));
  });
  return { items, inputs };
}

/** Takes the hashes from the upload, so that recording a result need not read its inputs again. */
function withUploadedContent(
  states: readonly FileState[],
  sources: readonly ItemSource[] = [],
  uploaded: readonly TreeEntry[] = [],
): readonly FileState[] {
  // Only a file that keeps its path can be matched with its upload.
  if (sources.some(({ local, path }) => posix.normalize(local) !== posix.normalize(path)))
    return states;
  const entries = new Map(uploaded.map((entry) => [entry.path, entry]));
  return states.map(([path, version, content]) => {
    const { size_bytes: sizeBytes = 0, mode = 0, sha256 } = entries.get(path) ?? {};
    return [path, version, sha256 === undefined ? content : contentOf(sizeBytes, mode, sha256)];
  });
}
