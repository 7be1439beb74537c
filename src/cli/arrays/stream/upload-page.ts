/** Uploads the files of some items of a batch, and describes those items for the controller. */
import { posix } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import type { InputOf } from '../../../client/api.ts';
import { contentOf, type FileState, observe } from '../../../client/delivery/file-states.ts';
import type { OnBytes } from '../../../client/files.ts';
import { itemErrorLengthMax } from '../../../core/tasks/arrays/limits.ts';
import type { TreeEntry } from '../../../domain/tasks/spec.ts';
import { shellWords } from '../../../lib/command-text.ts';
import { type ErrorCode, errorText, reworded, toMusterError } from '../../../lib/errors.ts';
import { printable } from '../../../lib/printable.ts';
import { formatSize } from '../../../lib/size.ts';
import type { Cli } from '../../cli.ts';
import { clearProgress } from '../../progress.ts';
import { directoryEntries, statOf, withInputs } from '../../tasks/implied-inputs.ts';
import { sendInputs } from '../../tasks/inputs.ts';
import { type ItemSource, localFilesOf } from '../item-files.ts';
import type { BatchPlan } from '../reuse/batch-plan.ts';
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
  /** The free space in the store, if waiting will not increase it. An item that is too large then fails. */
  readonly finalFreeBytes?: number | undefined;
}

/** How often an item is tried after an error that its own files have caused. */
const triesMax: Partial<Record<ErrorCode, number>> = {
  CONFLICT: 3,
  NOT_FOUND: 2,
  PERMISSION_DENIED: 1,
  PAYLOAD_TOO_LARGE: 1,
};
export const retryPauseMs = 2000;

/** An item whose files cannot be sent gets an `error`, and fails alone. Rejects after any other error. */
export async function uploadPage(
  cli: Cli,
  list: DueItems,
  page: readonly DueItem[],
  options: PageOptions,
): Promise<UploadedPage> {
  const [item, second] = page;
  for (let tries = 1; ; tries++) {
    try {
      return await uploadItems(cli, list, page, options);
    } catch (thrown) {
      const error = toMusterError(thrown);
      if (item && !second && error.code === 'STORAGE_FULL') {
        const { finalFreeBytes: freeBytes = Infinity } = options;
        const need = printable(`item ${shellWords(item.values)} (${formatSize(item.fileBytes)})`);
        if (!list.isTooLarge(item, freeBytes))
          throw reworded(error, {
            details: [error.details ?? [], `no room for ${need}`].flat().join('; '),
          });
        const room = `the controller has room for ${formatSize(freeBytes)}`;
        return failed(item, `they need ${formatSize(item.fileBytes)}, and ${room}`);
      }
      const triesAllowed = triesMax[error.code];
      if (item === undefined || triesAllowed === undefined) throw thrown;
      if (second) break;
      if (tries >= triesAllowed) return failed(item, errorText(error));
      await delay(retryPauseMs);
    }
  }
  const middle = page.length >> 1;
  const head = await uploadPage(cli, list, page.slice(0, middle), options);
  const tail = await uploadPage(cli, list, page.slice(middle), options);
  return { items: [...head.items, ...tail.items], inputs: { ...head.inputs, ...tail.inputs } };
}

function failed({ values }: DueItem, problem: string): UploadedPage {
  const error = printable(`its files could not be sent: ${problem}`).slice(0, itemErrorLengthMax);
  return { items: [{ values: [...values], error }], inputs: {} };
}

async function uploadItems(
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
