/** Saves the outputs of one task or job array in a local directory. README.md lists the rules. */

import { hash } from 'node:crypto';
import { rmSync } from 'node:fs';
import { dirname, join } from 'node:path/posix';
import { Readable } from 'node:stream';
import type { FetchedFiles } from '../../core/tasks/api/files.ts';
import { resultsMax } from '../../core/tasks/arrays/limits.ts';
import { isByProduct, isMachineLocal, isProtected } from '../../domain/tasks/changed-files.ts';
import {
  entriesOf,
  isRegularFile,
  type Link,
  unchangedTest,
} from '../../domain/tasks/file-tree.ts';
import { directoryFingerprint, fingerprintOf } from '../../domain/tasks/originals.ts';
import { fetchCommand, hasChangesOnNode } from '../../domain/tasks/results.ts';
import { isRelativePath } from '../../domain/tasks/spec.ts';
import { localPath } from '../../lib/byte-names.ts';
import { counted } from '../../lib/counted-names.ts';
import { reworded, toMusterError } from '../../lib/errors.ts';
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
import { Additions } from './additions.ts';
import { Clashes } from './clashes.ts';
import { DeliveredFiles } from './delivered-files.ts';
import { LocalDirectory } from './local-directory.ts';
import { merge } from './merge.ts';
import type { RetainedArchive } from './retained-files.ts';
import { type Selection, selectOutputs } from './selection.ts';
import { type EndedTask, type InputAt, TaskChanges } from './task-changes.ts';

export interface DeliveryOptions {
  readonly selection: Selection;
  /** Requests the content of a file or an archive. */
  readonly read: (path: string) => Promise<Download>;
  /** Receives all files of this task. */
  readonly subdirectory?: string | undefined;
  /** The task's index in its job array. Without a `subdirectory`, its files may clash with other items'. */
  readonly index?: number | undefined;
  /** The values of the task's item. */
  readonly values?: readonly string[] | undefined;
  /** Follows no symbolic link, because other users can write to the directory. */
  readonly isShared?: boolean | undefined;
  /** The files that the item has appended to. The additions of all items are joined. */
  readonly appended?: readonly string[] | undefined;
  /** Leaves out a file that has been saved in another way. */
  readonly except?: ((path: string) => boolean) | undefined;
  readonly onBytes?: OnBytes | undefined;
  readonly signal?: AbortSignal | undefined;
}

interface TaskOptions extends DeliveryOptions {
  /** Requests all files that the task's node retains. */
  readonly readRetained: () => Promise<RetainedArchive>;
}

/** A change that was not applied, although the selection covers it. */
export interface Withheld {
  readonly path: string;
  readonly reason: string;
  /** False for a by-product, and for a result that is not meant to replace the local file. */
  readonly isFailure: boolean;
  /** The directory in which the result was set aside, if it was. */
  readonly savedIn?: string;
}

/** Paths are relative to the directory, and escaped as in byte-names.ts. */
export interface Delivered {
  readonly files: { readonly path: string; readonly sha256: string }[];
  /** The outputs that equal what the task received, and so were not written. */
  readonly present: { readonly path: string; readonly sha256: string }[];
  readonly removed: string[];
  /** The files to which the item's addition is written by the next `confirm`. */
  readonly appended: string[];
  readonly withheld: Withheld[];
  /** Describes the symbolic links that were not created. */
  readonly skippedLinks: string[];
  /** An error for each result that the directory lacks and that the cluster could not send. */
  readonly missing: unknown[];
}

export const nothingDelivered = (): Delivered => ({
  files: [],
  present: [],
  removed: [],
  appended: [],
  withheld: [],
  skippedLinks: [],
  missing: [],
});

/** Describes some changes that were withheld for the same reason, by the first of them. */
export function describeWithheld(
  { path, reason, savedIn }: Withheld,
  count: number,
  directory: string,
): string {
  const others = count > 1 ? ` and ${counted(count - 1, 'other file')}` : '';
  const place =
    savedIn === undefined ? '' : `; the task’s version is in ${join(directory, savedIn)}`;
  return `did not update ${path}${others}, because ${reason}${place}`;
}

/** The state of one call that saves files. */
interface Transfer extends DeliveryOptions {
  readonly delivered: Delivered;
  /** Undefined for a checkpoint, and for retained files that the user has named. They replace local ones. */
  readonly changes: TaskChanges | undefined;
  readonly followsLinks: boolean;
}

const hidden = (path: string): Withheld => ({
  path,
  reason: 'the path is hidden',
  isFailure: false,
});

/** Whether a file, or the entry at a position of an archive, equals an input of the task. */
type IsUnchanged = (entry: SavedFile, position?: number) => boolean;

export class Delivery {
  readonly directory: LocalDirectory;
  readonly clashes: Clashes;
  /** By path, the hashes of the joined files that hold all additions which have been confirmed. */
  readonly joinedHashes = new Map<string, string>();
  readonly #id: string;
  readonly #delivered: DeliveredFiles;
  readonly #additions = new Additions();
  /** The fingerprints of the joined files and the links that this object has written. */
  readonly #joined = new Map<string, string>();
  readonly #unconfirmed: FetchedFiles[] = [];

  /** @param directory It must exist. */
  constructor(directory: string, id: string) {
    this.directory = new LocalDirectory(directory, id);
    this.clashes = new Clashes(this.directory, id);
    this.#id = id;
    this.#delivered = new DeliveredFiles(this.directory.root);
  }

  /** Merges the changes of a task into the directory. Call `confirm` afterwards. */
  async saveTask(task: EndedTask, options: TaskOptions): Promise<Delivered> {
    const { id, outputs, output_metadata: metadata } = task;
    const delivered = nothingDelivered();
    const transfer: Transfer = {
      ...options,
      delivered,
      changes: new TaskChanges(this.directory, this.#delivered, task, options.values),
      followsLinks:
        this.directory.isCurrent &&
        !options.isShared &&
        !task.is_untrusted &&
        task.is_owner !== false,
    };
    const isMarked = unchangedTest(metadata?.unchanged);
    const unchanged = new Set(outputs.flatMap(({ path }, at) => (isMarked(at) ? path : [])));
    const { files } = selectOutputs(entriesOf(outputs, metadata), options.selection);
    await this.#remove('displaced', transfer);
    const whole = await this.#save(files, transfer, ({ path }, position) =>
      position === undefined ? unchanged.has(path) : isMarked(position),
    );
    const isMissing = delivered.missing.length > 0;
    const takesFromNode = hasChangesOnNode(task) && options.selection.takesChanges;
    if (takesFromNode) await this.#saveChangesOnNode(task, options, transfer);
    // A removal may be half of a rename.
    const hasArrived =
      delivered.missing.length === 0 && (takesFromNode || !task.changed_files?.problem);
    if (hasArrived && !delivered.withheld.some(({ isFailure }) => isFailure))
      await this.#remove('removed', transfer);
    const positions = outputs.flatMap(({ sha256 }, at) => (whole.has(sha256) ? at : []));
    if (positions.length > 0 || isMissing)
      this.#unconfirmed.push({ id, outputs: positions, ...(isMissing && { is_missing: true }) });
    return delivered;
  }

  /** Saves files that are not outputs, such as those of a checkpoint. An archive has `packed_files`. */
  async save(entries: readonly SavedFile[], options: DeliveryOptions): Promise<Delivered> {
    const delivered = nothingDelivered();
    await this.#save(
      entries,
      { ...options, delivered, changes: undefined, followsLinks: false },
      () => false,
    );
    return delivered;
  }

  /** A failure is added to `missing`, so that the stored outputs are still confirmed. */
  async #saveChangesOnNode(task: EndedTask, { readRetained }: TaskOptions, transfer: Transfer) {
    const { delivered, selection, signal, changes } = transfer;
    const except = (path: string) =>
      isNamed(selection, path) || (isByProduct(path) && !changes?.originals?.has(path));
    try {
      await this.#saveArchive(task, await readRetained(), {
        ...transfer,
        except,
        onBytes: undefined,
      });
    } catch (error) {
      if (signal?.aborted) throw error;
      const suggestion = `the changed files are on the task’s node: ${fetchCommand('retained', task.id)}`;
      delivered.missing.push(reworded(error, { suggestion }));
    }
  }

  /** Saves files that the task's node retains. With a `glob` of null, the archive has all of them. */
  async saveRetained(
    task: EndedTask,
    archive: RetainedArchive,
    {
      glob,
      inputAt,
      ...options
    }: Omit<DeliveryOptions, 'read' | 'selection'> & {
      readonly glob: string | null;
      readonly inputAt?: InputAt;
    },
  ): Promise<Delivered> {
    // The controller marks only the result of an untrusted node, so a running task has no mark.
    const takesChanges = task.ended_at !== null && !task.is_untrusted;
    const selection =
      glob === null ? { patterns: [], takesChanges, takesNew: true } : { patterns: [glob] };
    const delivered = nothingDelivered();
    const changes =
      glob === null
        ? new TaskChanges(this.directory, this.#delivered, task, options.values, inputAt)
        : undefined;
    const transfer = { ...options, selection, delivered, changes, followsLinks: false };
    await this.#saveArchive(glob === null ? task : undefined, archive, transfer);
    return delivered;
  }

  /** @param task Given if the archive has all files of its node, which then count as fetched. */
  async #saveArchive(
    task: Pick<EndedTask, 'id' | 'only_on_node'> | undefined,
    { file, body, failure }: RetainedArchive,
    transfer: Omit<Transfer, 'read'>,
  ): Promise<void> {
    const { withheld, skippedLinks, missing } = transfer.delivered;
    await this.#save([file], { ...transfer, read: async () => body }, () => false);
    if (failure) throw failure;
    const isWhole =
      !withheld.some((it) => it.isFailure) && skippedLinks.length + missing.length === 0;
    if (isWhole && task?.only_on_node?.files)
      this.#unconfirmed.push({ id: task.id, outputs: [], retained_files: true });
  }

  /**
   * Flushes the saved files, and then reports their results as fetched. If the report is
   * lost, the cluster only keeps them longer. Resolves with the joined files that met a conflict.
   */
  async confirm(client: Pick<MusterClient, 'confirmFetched'>): Promise<readonly Withheld[]> {
    const tasks = this.#unconfirmed.splice(0);
    const conflicts = await this.#saveAdditions();
    await this.directory.flush();
    await this.#delivered.save();
    // A task can have two reports: one for its stored outputs, and one for the files on its node.
    while (tasks.length > 0 && conflicts.length === 0)
      await client.confirmFetched(tasks.splice(0, resultsMax)).catch(() => {});
    return conflicts;
  }

  async #saveAdditions(): Promise<readonly Withheld[]> {
    const { directory } = this;
    const conflicts: Withheld[] = [];
    for (const { path, content, original } of this.#additions.grown()) {
      const sha256 = hash('sha256', content);
      const result = fingerprintOf({ sha256 });
      this.joinedHashes.delete(path);
      const place: Place = async (downloaded, target) => {
        const local = await directory.fingerprintAt(path, { followsLink: true });
        const earlier = this.#delivered.entries.get(path);
        const isOwnResult = earlier?.source === this.#id && earlier.fingerprint === local;
        const change = { original: original?.fingerprint, result, local, isOwnResult };
        if (merge(directory.isCurrent ? change : { ...change, original: local }) !== 'write') {
          const savedIn = await directory.setAside(downloaded, path, this.#id);
          const reason = 'the local file has changed since it was sent';
          return void conflicts.push({ path, reason, isFailure: true, savedIn });
        }
        const isSuperseded = local !== undefined && this.#joined.get(path) === local;
        await directory.replace(downloaded, target, path, sha256, { isSuperseded });
        this.#joined.set(path, result);
        this.joinedHashes.set(path, sha256);
        this.#delivered.add({
          path,
          fingerprint: result,
          source: this.#id,
          keys: [],
          ended_at: '',
        });
      };
      const file = { path, sha256, size_bytes: content.length };
      // `#verdictOn` has refused any link that must not be followed.
      await saveOutput(async () => Readable.from([content]), file, directory.root, {
        place,
        followsLinks: true,
      });
    }
    return conflicts;
  }

  /** Applies the removals of one kind, children first. */
  async #remove(fate: 'removed' | 'displaced', transfer: Transfer): Promise<void> {
    const { changes, selection, subdirectory = '', followsLinks, delivered } = transfer;
    const { directory } = this;
    if (!changes?.originals || !directory.isCurrent || subdirectory !== '') return;
    const originals = [...changes.originals.values()].filter((it) => it.fate === fate);
    for (const { path, fingerprint } of originals.sort((a, b) => (a.path < b.path ? 1 : -1))) {
      const isSelected = selection.takesChanges || isNamed(selection, path);
      if (!isSelected || !isRelativePath(path) || isMachineLocal(path)) continue;
      const isDirectory = fingerprint === directoryFingerprint;
      const { verdict, reason } = await changes.decide({ path }, undefined, false);
      // The entry that has displaced the original is in place after an earlier download.
      if (verdict === 'skip' || (verdict === 'conflict' && (isDirectory || fate === 'displaced')))
        continue;
      const parent = { path: dirname(path), size_bytes: 0, directory: true };
      const refusal =
        verdict === 'conflict'
          ? reason
          : directory.refusalOf(parent.path, parent, { followsLinks });
      if (refusal !== undefined) {
        delivered.withheld.push({
          path,
          reason: `the task removed it, but ${refusal}`,
          isFailure: true,
        });
        continue;
      }
      await directory.remove(path);
      if (!isDirectory) delivered.removed.push(path);
    }
  }

  /** Resolves with the hashes of the outputs of which the directory now has a complete copy. */
  async #save(entries: readonly SavedFile[], transfer: Transfer, isUnchanged: IsUnchanged) {
    const {
      selection,
      subdirectory = '',
      onBytes,
      signal,
      delivered,
      followsLinks,
      changes,
    } = transfer;
    const { directory } = this;
    const whole = new Set<string | undefined>();
    let omittedCount = 0;
    const isWanted = (entry: SavedFile, position?: number) => {
      const verdict = this.#verdictOn(entry, isUnchanged(entry, position), transfer);
      if (typeof verdict === 'object' && !entry.directory) delivered.withheld.push(verdict);
      if (verdict === 'present') {
        const path = join(subdirectory, entry.path);
        directory.touch(path, entry.modified_at_ms ?? 0);
        if (isRegularFile(entry) && entry.sha256)
          delivered.present.push({ path, sha256: entry.sha256 });
      }
      if (verdict === 'save' && entry.directory && subdirectory === '' && changes?.restricts(entry))
        directory.restrict(entry, followsLinks);
      if (verdict !== 'save' && verdict !== 'present' && !entry.directory) omittedCount += 1;
      return verdict === 'save';
    };
    if (subdirectory !== '' && entries.length > 0)
      await directoryFor(directory.root, `${subdirectory}/entry`);
    const root = join(directory.root, subdirectory);
    const place = this.#placer(transfer, () => (omittedCount += 1));
    const layout = new LayoutWriter(
      root,
      (path) => isNamed(selection, path) || (takesOthers(selection) && !isByProduct(path)),
      { followsLinks, beforeLink: (link, at) => this.#beforeLink(link, at, transfer) },
    );
    for (const entry of entries)
      if (!isRegularFile(entry) && isWanted(entry)) await layout.add(entry);
    for (const file of entries.filter(isRegularFile)) {
      const open = () => transfer.read(file.path);
      const omittedBefore = omittedCount;
      const options = { place, onBytes, signal, followsLinks };
      try {
        if (file.packed_files !== undefined)
          await saveOutputs(open, file, root, { ...options, isWanted, layout });
        else if (isWanted(file)) await saveOutput(open, file, root, options);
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
    return whole;
  }

  /** Decides whether an entry may be saved at its path at all, whatever the content of the local file. */
  #verdictOn(
    entry: SavedFile,
    isUnchanged: boolean,
    { selection, subdirectory = '', except, changes, followsLinks, appended }: Transfer,
  ): 'save' | 'present' | 'unselected' | Withheld {
    const { directory } = this;
    // `join` would resolve a `..` from a hostile node, which the step that saves the file rejects.
    const path = subdirectory === '' ? entry.path : `${subdirectory}/${entry.path}`;
    const isOther = !isNamed(selection, entry.path);
    if (except?.(entry.path) || (isOther && !takesOthers(selection))) return 'unselected';
    if (isOwnDirectory(path.split('/', 1).join())) return hidden(path);
    // The user may have edited the local file since it was sent.
    if (isUnchanged && directory.isCurrent && directory.has(path)) return 'present';
    if (!isOther && !appended?.includes(path)) return 'save';
    const isSent = Boolean(changes?.originals?.has(path)) && directory.has(path);
    const isNew = selection.takesNew && !isProtected(entry.path) && !directory.has(path);
    if (isOther && !isNew && (isSent ? isMachineLocal : isByProduct)(entry.path))
      return hidden(path);
    const reason =
      selection.takesChanges || !isOther
        ? directory.refusalOf(path, entry, { followsLinks, isSent: isSent || !isOther })
        : 'it exists already';
    return reason === undefined || isNew ? 'save' : { path, reason, isFailure: true };
  }

  async #beforeLink(link: Link, place: string | Buffer, transfer: Transfer): Promise<boolean> {
    const { changes, selection, subdirectory = '', delivered } = transfer;
    const path = join(subdirectory, link.path);
    const result = fingerprintOf({ link: link.target });
    const decision = await changes?.decide(
      { path, taskPath: link.path },
      result,
      isNamed(selection, link.path),
    );
    // The items of a job array may all move one link, such as `latest`.
    if (decision && decision.verdict !== 'write' && !this.#joined.has(path)) {
      delivered.withheld.push({
        path,
        reason: decision.reason,
        isFailure: decision.verdict === 'conflict',
      });
      return false;
    }
    await this.directory.keep(path, place);
    this.#joined.set(path, result);
    if (this.directory.isCurrent) changes?.remember(path, result);
    return true;
  }

  /** @param onConflict Called for a file that the cluster must keep, because it is only set aside. */
  #placer(transfer: Transfer, onConflict: () => void): Place {
    const { subdirectory, index, appended = [], selection, changes, delivered } = transfer;
    const { directory, clashes } = this;
    const isItem = index !== undefined && subdirectory === undefined;
    return async (downloaded, target, file) => {
      const sha256 = file.sha256 ?? (await hashFile(downloaded)).sha256;
      const result = fingerprintOf({ sha256 });
      let path = join(subdirectory ?? '', file.path);
      const original = changes?.originals?.get(file.path);
      const isAppended = appended.includes(path);
      if (
        isItem &&
        isAppended &&
        changes?.originals &&
        this.#additions.add(index, downloaded, file, original)
      ) {
        rmSync(downloaded);
        return void delivered.appended.push(path);
      }
      const decision =
        isItem && clashes.has(path)
          ? undefined
          : await changes?.decide(
              { path, taskPath: file.path },
              result,
              isNamed(selection, file.path),
            );
      if (changes && decision && decision.verdict !== 'write') {
        const isFailure = decision.verdict === 'conflict';
        const savedIn = await directory.setAside(
          downloaded,
          path,
          isFailure ? changes.source : 'latest',
        );
        if (isFailure) onConflict();
        return void delivered.withheld.push({ path, reason: decision.reason, isFailure, savedIn });
      }
      const replacement = {
        modes: { original: original?.mode ?? 0o644, result: file.mode ?? 0o644 },
        isSuperseded: decision?.isSuperseded ?? false,
      };
      if (!isItem) await directory.replace(downloaded, target, path, sha256, replacement);
      else
        path = await clashes.place(
          index,
          downloaded,
          target,
          { path, sha256 },
          { ...replacement, isAppended },
        );
      if (directory.isCurrent || transfer.isShared) changes?.remember(path, result);
      delivered.files.push({ path, sha256 });
    };
  }
}

const isNamed = ({ patterns }: Selection, path: string) => matchesPatterns(patterns, path);
const takesOthers = ({ takesChanges, takesNew }: Selection) => Boolean(takesChanges || takesNew);
