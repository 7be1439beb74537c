/** Saves the outputs of one task or job array in a local directory. README.md lists the rules. */

import { join } from 'node:path/posix';
import type { FetchedFiles } from '../../core/tasks/api/files.ts';
import type { TaskView } from '../../core/tasks/api/tasks.ts';
import { isByProduct } from '../../domain/tasks/changed-files.ts';
import { entriesOf, isRegularFile, unchangedTest } from '../../domain/tasks/file-tree.ts';
import { localPath } from '../../lib/byte-names.ts';
import { toMusterError } from '../../lib/errors.ts';
import { matchesPatterns } from '../../lib/glob.ts';
import {
  directoryFor,
  hashFile,
  LayoutWriter,
  type OnBytes,
  type Place,
  type SavedFile,
  saveOutput,
  saveOutputs,
} from '../files.ts';
import type { Download, MusterClient } from '../muster-client.ts';
import { isOwnDirectory } from '../own-directory.ts';
import { Clashes } from './clashes.ts';
import { LocalDirectory } from './local-directory.ts';
import { type Selection, selectOutputs } from './selection.ts';

export interface DeliveryOptions {
  readonly selection: Selection;
  /** Requests the content of a file or an archive. */
  readonly read: (path: string) => Promise<Download>;
  /** Receives all files of this task. */
  readonly subdirectory?: string | undefined;
  /** The task's index in its job array. Without a `subdirectory`, its files may clash with other items'. */
  readonly index?: number | undefined;
  /** The files that the item has appended to. They clash with those of other items even if equal. */
  readonly appended?: readonly string[] | undefined;
  /** Leaves out a file that has been saved in another way. */
  readonly except?: ((path: string) => boolean) | undefined;
  readonly onBytes?: OnBytes | undefined;
  readonly signal?: AbortSignal | undefined;
}

/** Paths are relative to the directory, and escaped as in byte-names.ts. */
export interface Delivered {
  readonly files: { readonly path: string; readonly sha256: string }[];
  /** The outputs that were not saved, although the selection covers them. */
  readonly withheld: { readonly path: string; readonly reason: string }[];
  /** Describes the symbolic links that were not created. */
  readonly skippedLinks: string[];
  /** A NOT_FOUND error for each output that neither the cluster nor the directory has. */
  readonly missing: unknown[];
}

/** Whether a file, or the entry at a position of an archive, equals an input of the task. */
type IsUnchanged = (entry: SavedFile, position?: number) => boolean;

export class Delivery {
  readonly directory: LocalDirectory;
  readonly clashes: Clashes;
  readonly #unconfirmed: FetchedFiles[] = [];

  /** @param directory It must exist. */
  constructor(directory: string, id: string) {
    this.directory = new LocalDirectory(directory, id);
    this.clashes = new Clashes(this.directory, id);
  }

  /** Saves the stored outputs of a task. Call `confirm` afterwards. */
  async saveTask(
    {
      id,
      outputs,
      output_metadata: metadata,
    }: Pick<TaskView, 'id' | 'outputs' | 'output_metadata'>,
    options: DeliveryOptions,
  ): Promise<Delivered> {
    const isMarked = unchangedTest(metadata?.unchanged);
    const unchanged = new Set(outputs.flatMap(({ path }, at) => (isMarked(at) ? path : [])));
    const { files } = selectOutputs(entriesOf(outputs, metadata), options.selection);
    const { delivered, whole } = await this.#save(files, options, ({ path }, position) =>
      position === undefined ? unchanged.has(path) : isMarked(position),
    );
    const positions = outputs.flatMap(({ sha256 }, at) => (whole.has(sha256) ? at : []));
    const isMissing = delivered.missing.length > 0;
    if (positions.length > 0 || isMissing)
      this.#unconfirmed.push({ id, outputs: positions, ...(isMissing && { is_missing: true }) });
    return delivered;
  }

  /** Saves files that are not outputs, such as those of a checkpoint. An archive has `packed_files`. */
  async save(entries: readonly SavedFile[], options: DeliveryOptions): Promise<Delivered> {
    return (await this.#save(entries, options, () => false)).delivered;
  }

  /**
   * Flushes the saved files, and then reports the outputs of up to 100 tasks as fetched. If the report is
   * lost, the cluster only keeps them longer.
   */
  async confirm(client: Pick<MusterClient, 'confirmFetched'>): Promise<void> {
    const tasks = this.#unconfirmed.splice(0);
    await this.directory.flush();
    if (tasks.length > 0) await client.confirmFetched(tasks).catch(() => {});
  }

  async #save(entries: readonly SavedFile[], options: DeliveryOptions, isUnchanged: IsUnchanged) {
    const { selection, subdirectory = '', onBytes, signal } = options;
    const { directory } = this;
    const delivered: Delivered = { files: [], withheld: [], skippedLinks: [], missing: [] };
    /** The hashes of the outputs of which the directory now has a complete copy. */
    const whole = new Set<string | undefined>();
    let omittedCount = 0;
    const isWanted = (entry: SavedFile, position?: number) => {
      const verdict = this.#verdictOn(entry, isUnchanged(entry, position), options);
      if (typeof verdict === 'object' && !entry.directory) delivered.withheld.push(verdict);
      if (verdict === 'present')
        directory.touch(join(subdirectory, entry.path), entry.modified_at_ms ?? 0);
      if (verdict !== 'save' && verdict !== 'present' && !entry.directory) omittedCount += 1;
      return verdict === 'save';
    };
    if (subdirectory !== '' && entries.length > 0)
      await directoryFor(directory.root, `${subdirectory}/entry`);
    const root = join(directory.root, subdirectory);
    const place = this.#placer(options, delivered);
    const layout = new LayoutWriter(
      root,
      (path) => isNamed(selection, path) || (takesOthers(selection) && !isByProduct(path)),
      (path, at) => directory.keep(join(subdirectory, path), at),
    );
    for (const entry of entries)
      if (!isRegularFile(entry) && isWanted(entry)) await layout.add(entry);
    for (const file of entries.filter(isRegularFile)) {
      const open = () => options.read(file.path);
      const omittedBefore = omittedCount;
      try {
        if (file.packed_files !== undefined)
          await saveOutputs(open, file, root, { isWanted, layout, place, onBytes, signal });
        else if (isWanted(file)) await saveOutput(open, file, root, { place, onBytes, signal });
        if (omittedCount === omittedBefore) whole.add(file.sha256);
      } catch (error) {
        if (toMusterError(error).code !== 'NOT_FOUND') throw error;
        // An earlier download may have let the cluster evict the file.
        const { sha256 } = await hashFile(localPath(root, file.path)).catch(() => ({ sha256: '' }));
        if (sha256 !== file.sha256) delivered.missing.push(error);
        else {
          whole.add(sha256);
          delivered.files.push({ path: join(subdirectory, file.path), sha256 });
        }
      }
    }
    delivered.skippedLinks.push(...(await layout.finish()));
    return { delivered, whole };
  }

  #verdictOn(
    entry: SavedFile,
    isUnchanged: boolean,
    { selection, subdirectory = '', except }: DeliveryOptions,
  ): 'save' | 'present' | 'unselected' | Delivered['withheld'][number] {
    const { directory } = this;
    // `join` would resolve a `..` from a hostile node, which the step that saves the file rejects.
    const path = subdirectory === '' ? entry.path : `${subdirectory}/${entry.path}`;
    const isOther = !isNamed(selection, entry.path);
    if (except?.(entry.path) || (isOther && !takesOthers(selection))) return 'unselected';
    if (isOwnDirectory(path.split('/', 1).join())) return { path, reason: 'the path is hidden' };
    // The user may have edited the local file since it was sent.
    if (isUnchanged && directory.isCurrent && directory.has(path)) return 'present';
    if (!isOther) return 'save';
    const reason = selection.takesChanges ? directory.refusalOf(path, entry) : 'it exists already';
    if (reason === undefined) return 'save';
    const isNew = selection.takesNew && !entry.path.startsWith('.') && !directory.has(path);
    return isNew ? 'save' : { path, reason };
  }

  #placer({ subdirectory, index, appended = [] }: DeliveryOptions, { files }: Delivered): Place {
    return async (downloaded, target, file) => {
      const sha256 = file.sha256 ?? (await hashFile(downloaded)).sha256;
      let path = join(subdirectory ?? '', file.path);
      if (index === undefined || subdirectory !== undefined)
        await this.directory.replace(downloaded, target, path, sha256);
      else
        path = await this.clashes.place(
          index,
          downloaded,
          target,
          { path, sha256 },
          appended.includes(path),
        );
      files.push({ path, sha256 });
    };
  }
}

const isNamed = ({ patterns }: Selection, path: string) => matchesPatterns(patterns, path);
const takesOthers = ({ takesChanges, takesNew }: Selection) => Boolean(takesChanges || takesNew);
