/** Records what made the results of a batch, as they arrive. */
import { hash } from 'node:crypto';
import { posix } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { BatchRecord, type RecordEntry } from '../../../client/delivery/batch-record.ts';
import type { Delivered } from '../../../client/delivery/delivery.ts';
import { FileChecker, type FileState, resultState } from '../../../client/delivery/file-states.ts';
import type { MusterClient } from '../../../client/muster-client.ts';
import type { JobArrayResultView } from '../../../core/tasks/arrays/api.ts';
import { appendedPaths } from '../../tasks/implied-inputs.ts';
import { commandsOf } from '../../tasks/shell-commands.ts';
import { type BatchPlan, keyOf } from './batch-plan.ts';
import { allFiles, allLinks, mentionedPaths, namedPaths } from './synced-tree.ts';

/** An item with more output is not recorded, so it always runs. */
const stdoutBytesMax = 16 << 20;
/** Items without files are held until the batch has a result, so that it leaves nothing otherwise. */
const heldMax = 10_000;

interface Pending {
  readonly result: JobArrayResultView;
  readonly results: readonly FileState[];
  readonly appended: readonly string[];
  readonly printed: Buffer | undefined;
}

export class Recorder {
  readonly #client: MusterClient;
  readonly #plan: BatchPlan;
  readonly #directory: string;
  readonly #record: BatchRecord;
  readonly #checker = new FileChecker();
  readonly #sharedKeys = new Set<string>();
  readonly #pending: Pending[] = [];
  /** The entries of items that have appended to a file, whose state is known only at the end. */
  readonly #appenders: RecordEntry[] = [];
  readonly #unlisted: ReadonlySet<string>;
  #hasResults: boolean;

  /** @param hasResults Whether skipped items of the batch have results in the directory. */
  constructor(client: MusterClient, plan: BatchPlan, directory: string, hasResults = false) {
    this.#client = client;
    this.#plan = plan;
    this.#unlisted = new Set(plan.synced?.unlisted);
    this.#directory = directory;
    this.#record = new BatchRecord(directory);
    this.#hasResults = hasResults;
  }

  /**
   * Call this only for a completed item, all of whose files have been saved.
   * @param printed Its stored stdout, if that has been downloaded.
   */
  add(result: JobArrayResultView, saved: Delivered, printed?: Buffer): void {
    const { appended } = saved;
    const files = [...saved.files, ...saved.present];
    this.#hasResults ||= files.length + appended.length > 0;
    if (result.stdout.size_bytes > stdoutBytesMax || this.#pending.length >= heldMax) return;
    const results = files.map(({ path, sha256 }) => resultState(this.#directory, path, sha256));
    // The stdout of all held items might not fit in memory.
    this.#pending.push({
      result,
      results,
      appended,
      printed: this.#hasResults ? printed : undefined,
    });
  }

  /** Writes the entries. Call this when the files are on the disk. */
  async save(): Promise<void> {
    if (!this.#hasResults) return;
    const entries: RecordEntry[] = [];
    for (const pending of this.#pending.splice(0))
      for (const entry of await this.#entriesOf(pending))
        (entry.appended ? this.#appenders : entries).push(entry);
    await this.#record.append(entries);
  }

  /**
   * Writes the entries of the items that have appended to a file. Call this after the last `save`.
   * @param hashes See `Delivery.joinedHashes`.
   */
  async saveAppenders(hashes: ReadonlyMap<string, string>): Promise<void> {
    const states = new Map(
      [...hashes].map(([path, sha256]) => [path, resultState(this.#directory, path, sha256)]),
    );
    const entries = this.#appenders.splice(0).flatMap((entry) => {
      const joined = entry.appended?.map((path) => states.get(path)) ?? [];
      const isInPlace = joined.every((state) => state !== undefined);
      return isInPlace ? { ...entry, results: [...entry.results, ...joined] } : [];
    });
    await this.#record.append(entries);
  }

  /** Corrects the entries of results that a later clash has moved. Call this after the last `save`. */
  async move(moves: readonly { readonly from: string; readonly to: string }[]): Promise<void> {
    if (moves.length === 0) return;
    const byPath = Map.groupBy(moves, ({ from }) => from);
    const corrected: RecordEntry[] = [];
    for (const entry of this.#record.read().values()) {
      if (entry.recipe !== this.#plan.recipe || !entry.results.some(([it]) => byPath.has(it)))
        continue;
      const results: FileState[] = [];
      for (const state of entry.results) {
        const [path, , content] = state;
        const to = byPath.get(path)?.[0]?.to;
        const moved = to && (await this.#checker.check([to, '', content], this.#directory));
        results.push(moved || state);
      }
      corrected.push({ ...entry, results });
    }
    await this.#record.append(corrected);
  }

  async #entriesOf({ result, results, appended, printed }: Pending) {
    const { task, values = [] } = result;
    const { recipe } = this.#plan;
    const index = task.index ?? 0;
    const stdout = printed ?? (await this.#stdoutOf(result));
    if (stdout === undefined) return [];
    // A file that the item has edited in place is compared as a result.
    const written = new Set([
      ...results.map(([path]) => posix.join(this.#directory, path)),
      ...appended,
    ]);
    const own = (this.#plan.inputs[index] ?? []).filter(([path]) => !written.has(path));
    delete this.#plan.inputs[index];
    // An item that has added nothing to a common file does not depend on the additions of the others.
    const shared = await this.#syncedPartOf(
      result,
      new Set([
        ...written,
        ...appendedPaths(commandsOf(task.command)),
        ...own.map(([path]) => path),
      ]),
    );
    const { versions = {} } = this.#plan.synced ?? {};
    const edited = [...written].filter(
      (it) => Object.hasOwn(versions, it) && !this.#unlisted.has(it),
    );
    const entry: RecordEntry = {
      key: keyOf(this.#plan, { values, index }),
      recipe,
      inputs: await this.#completed(own),
      results,
      ...(edited.length > 0 && { edited }),
      ...(appended.length > 0 && { appended }),
      ...(shared && { uses: shared.key }),
      ...(task.installed_packages && { packages: task.installed_packages.sha256 }),
      ...(stdout.length > 0 && { stdout: await this.#record.saveStdout(stdout) }),
    };
    if (shared === undefined || this.#sharedKeys.has(shared.key)) return [entry];
    this.#sharedKeys.add(shared.key);
    return [shared, entry];
  }

  /** Returns the entry for the synced files that an item depends on, apart from its own. */
  async #syncedPartOf(
    { task }: JobArrayResultView,
    own: ReadonlySet<string>,
  ): Promise<RecordEntry | undefined> {
    const { synced, recipe } = this.#plan;
    if (synced === undefined) return undefined;
    const opened = (!task.is_untrusted && task.opened_paths) || [allFiles];
    const isFile = (path: string) => Object.hasOwn(synced.versions, path);
    const files = [...new Set([...opened, ...(synced.named ?? [])])].filter(
      (path) => isFile(path) && !own.has(path),
    );
    const inputs = await this.#completed(
      files.map((path) => [path, synced.versions[path] ?? '', '']),
    );
    const parts = [
      allLinks,
      mentionedPaths,
      namedPaths,
      ...opened.filter((path) => path === allFiles || /(^|\/)$/.test(path)),
    ];
    const digests = Object.fromEntries(parts.map((part) => [part, synced.digests[part] ?? '']));
    const key = hash('sha256', JSON.stringify([recipe, inputs, digests]), 'base64url');
    return { key, recipe, inputs, results: [], digests };
  }

  async #completed(states: readonly FileState[]): Promise<readonly FileState[]> {
    const completed: FileState[] = [];
    for (const state of states) completed.push(await this.#checker.completed(state));
    return completed;
  }

  /** Resolves with undefined if the output is no longer available. */
  async #stdoutOf({ task, stdout }: JobArrayResultView): Promise<Buffer | undefined> {
    const tail = Buffer.from(stdout.tail_base64, 'base64');
    if (tail.length === stdout.size_bytes) return tail;
    const log = this.#client.readLog(task.id, { stream: 'stdout', confirms: false });
    const whole = await log.then(buffer).catch(() => undefined);
    return whole?.length === stdout.size_bytes ? whole : undefined;
  }
}
