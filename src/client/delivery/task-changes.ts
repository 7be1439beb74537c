/** Collects what `merge` needs to know about the changes of one task, and about the local files they meet. */
import { posix } from 'node:path';
import type { TaskView } from '../../core/tasks/api/tasks.ts';
import { isRestricted } from '../../domain/tasks/changed-files.ts';
import type { Original } from '../../domain/tasks/file-tree.ts';
import { directoryFingerprint, unpackOriginals } from '../../domain/tasks/originals.ts';
import { isRelativePath } from '../../domain/tasks/spec.ts';
import { textOfPath } from '../../lib/byte-names.ts';
import { matchesPatterns } from '../../lib/glob.ts';
import { type DeliveredFile, type DeliveredFiles, keyOf } from './delivered-files.ts';
import type { LocalDirectory } from './local-directory.ts';
import { merge, type Verdict } from './merge.ts';

export type EndedTask = Pick<TaskView, 'id' | 'outputs' | 'output_metadata'> &
  Partial<
    Pick<
      TaskView,
      | 'state'
      | 'command'
      | 'spec'
      | 'array'
      | 'index'
      | 'created_at'
      | 'ended_at'
      | 'is_untrusted'
      | 'is_owner'
      | 'changed_files'
      | 'only_on_node'
    >
  >;

/** Resolves with the fingerprint of the input that a task has received at a path, if there is one. */
export type InputAt = (path: string) => Promise<string | undefined>;

export interface Decision {
  readonly verdict: Verdict;
  /** The local file is an earlier result, of which only the last version is worth keeping. */
  readonly isSuperseded: boolean;
  /** Why the verdict is `conflict` or `set-aside`. */
  readonly reason: string;
}

export class TaskChanges {
  /** By path. Undefined if the task's node has not reported them. */
  readonly originals: ReadonlyMap<string, Original> | undefined;
  /** The id of the task, or `ARRAY.INDEX`. */
  readonly source: string;
  readonly #task: EndedTask;
  readonly #items: readonly string[];
  readonly #keys: readonly string[];
  readonly #directory: LocalDirectory;
  readonly #delivered: DeliveredFiles;
  readonly #inputAt: InputAt | undefined;

  /**
   * @param values The values of the task's item, if it has one.
   * @param inputAt Needed for files that are not outputs, because the node reports no originals for those.
   */
  constructor(
    directory: LocalDirectory,
    delivered: DeliveredFiles,
    task: EndedTask,
    values: readonly string[] | undefined,
    inputAt?: InputAt,
  ) {
    const { id, array, index, command = [], spec, output_metadata: metadata } = task;
    const packed = metadata?.originals;
    this.originals =
      packed === undefined
        ? undefined
        : new Map(unpackOriginals(packed).map((it) => [it.path, it]));
    this.source = array ? `${array}.${index}` : id;
    this.#task = task;
    this.#items = (values ?? []).map((it) => textOfPath(posix.normalize(it)).replace(/\/$/, ''));
    const input = spec?.inputs?.[0]?.path;
    const subject = values?.length ? values : input && [command[0] ?? '', input];
    this.#keys = [keyOf(command), ...(subject ? [keyOf(subject)] : [])];
    this.#directory = directory;
    this.#delivered = delivered;
    this.#inputAt = inputAt;
  }

  get isPartial(): boolean {
    return (this.#task.state ?? 'completed') !== 'completed';
  }

  /**
   * @param path Relative to the directory. It differs from `taskPath` if the task has a directory of its own.
   * @param result Undefined for a removal.
   */
  async decide(
    { path, taskPath = path }: { readonly path: string; readonly taskPath?: string },
    result: string | undefined,
    isNamed: boolean,
  ): Promise<Decision> {
    const directory = this.#directory;
    const { output_metadata: metadata, is_untrusted: isUntrusted = false } = this.#task;
    // Any other place is one that the user has chosen for the results, and the task has nothing from it.
    const isOrigin =
      directory.isCurrent && path === taskPath && (this.originals ?? this.#inputAt) !== undefined;
    const reported = isOrigin ? this.originals?.get(path)?.fingerprint : undefined;
    const isLink = (result ?? reported)?.startsWith('>') ?? false;
    const local = await directory.fingerprintAt(path, { followsLink: !isLink });
    const differs = local !== undefined && local !== result;
    const original = reported ?? (isOrigin && differs ? await this.#inputAt?.(path) : undefined);
    const earlier = differs ? this.#earlierResult(path, local) : undefined;
    const isItem = isOrigin && this.#items.some((it) => `${path}/`.startsWith(`${it}/`));
    const verdict = merge({
      original,
      result,
      local,
      isOwnResult: earlier !== undefined,
      isNamed: isNamed || !isOrigin || this.#isDeclared(path),
      isIgnored: differs && (metadata?.omits_ignored === true || directory.isInCache(path)),
      isItem: isItem && original !== undefined,
      isPartial: this.isPartial,
      isUntrusted,
    });
    const conflict =
      original === undefined
        ? 'the task did not receive the local file'
        : 'the local file has changed since it was sent';
    return {
      verdict,
      // The last complete result must outlast any number of failures.
      isSuperseded: earlier !== undefined && (!this.isPartial || earlier.is_partial === true),
      reason:
        verdict === 'set-aside' && isItem && this.isPartial
          ? 'its task did not complete'
          : conflict,
    };
  }

  /** Whether the task has taken access away from a local directory, and that may take effect. */
  restricts({ path, mode = 0o755 }: { readonly path: string; readonly mode?: number }): boolean {
    const original = this.originals?.get(path);
    const mayChange =
      isRelativePath(path) &&
      this.#directory.isCurrent &&
      !this.isPartial &&
      !this.#task.is_untrusted;
    return (
      mayChange &&
      original?.fingerprint === directoryFingerprint &&
      isRestricted(original.mode, mode)
    );
  }

  /** Notes that a result of this task is at a path. */
  remember(path: string, fingerprint: string): void {
    const { array, spec } = this.#task;
    const isNew = !this.originals?.has(path);
    // A declared file may be replaced anyway, so it is no reason to create Muster's own directory.
    if (isNew && !array && !spec?.reuse && this.#isDeclared(path)) return;
    this.#delivered.add({
      path,
      fingerprint,
      source: this.source,
      keys: [...this.#keys],
      ended_at: this.#task.ended_at ?? '',
      ...(isNew && { is_new: true }),
      ...(this.isPartial && { is_partial: true }),
    });
  }

  #isDeclared(path: string): boolean {
    return matchesPatterns(this.#task.spec?.outputs?.filter((it) => it !== '.') ?? [], path);
  }

  /** Returns the entry of a local file that this work, or an earlier run of it, has delivered. */
  #earlierResult(path: string, local: string): DeliveredFile | undefined {
    const entry = this.#delivered.entries.get(path);
    if (entry?.fingerprint !== local) return undefined;
    if (entry.source === this.source) return entry;
    const { array, created_at: createdAt = '', output_metadata: metadata } = this.#task;
    // The result of concurrent work is as new as this one.
    if (entry.ended_at > createdAt || (array && entry.source.startsWith(`${array}.`)))
      return undefined;
    const isRelated =
      metadata?.omits_ignored ||
      this.originals?.get(path)?.fingerprint === local ||
      entry.keys.some((key) => this.#keys.includes(key));
    return isRelated ? entry : undefined;
  }
}
