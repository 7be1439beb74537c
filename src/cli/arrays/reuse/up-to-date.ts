/** Finds the items of a batch whose recorded results are still valid. In case of doubt, an item is not. */
import { hash } from 'node:crypto';
import { posix } from 'node:path';
import { BatchRecord, type RecordEntry } from '../../../client/delivery/batch-record.ts';
import { FileChecker, type FileState, hasVersion } from '../../../client/delivery/file-states.ts';
import type { Element } from '../../../core/tasks/arrays/model/placeholders.ts';
import { reuseIdentity, reuseObstacle } from '../../../core/tasks/receipts/model/reuse.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { isArrayId } from '../../../lib/ids.ts';
import { type BatchPlan, keyOf } from './batch-plan.ts';

/**
 * Identifies what the items of a batch have in common, by the controller's rule for identical tasks. Returns
 * undefined if their results can depend on something that is not known here.
 * @param inputTemplates The `--input` flags with placeholders.
 */
export function recipeOf(spec: TaskSpec, inputTemplates: readonly string[]): string | undefined {
  if (reuseObstacle(spec) !== undefined || spec.task_inputs) return undefined;
  // Each item depends only on a part of the synced files.
  const { sync, implicit_sync: isImplicit, ...others } = spec;
  const common = { ...others, ...(sync && !isImplicit && { sync: { archives: [] } }) };
  return hash('sha256', reuseIdentity(JSON.stringify(inputTemplates), common), 'base64url');
}

/** The recorded results of one recipe in one directory. */
export class EarlierResults {
  readonly record: BatchRecord;
  readonly #directory: string;
  readonly #recipe: string;
  readonly #packages: ReadonlySet<string | undefined> | undefined;
  readonly #entries: ReadonlyMap<string, RecordEntry>;
  readonly #checker = new FileChecker();
  readonly #isSharedValid = new Map<string, boolean>();
  /** The valid entries whose files have new metadata. Recording them saves reading those files again. */
  readonly refreshed: RecordEntry[] = [];
  #paths: ReadonlySet<string> | undefined;

  /** @param packages The hashes of the package versions that a new task could get, if it has packages. */
  constructor(directory: string, recipe: string, packages?: ReadonlySet<string>) {
    this.record = new BatchRecord(directory);
    this.#directory = directory;
    this.#recipe = recipe;
    this.#packages = packages;
    this.#entries = this.record.read();
  }

  /** The paths of the results, relative to the current directory. */
  get paths(): ReadonlySet<string> {
    this.#paths ??= new Set(
      this.#entries
        .values()
        .flatMap(({ recipe, results }) => (recipe === this.#recipe ? results : []))
        .map(([path]) => posix.join(this.#directory, path)),
    );
    return this.#paths;
  }

  /** Those of `paths` that were among the synced files before their item ran. */
  get edited(): ReadonlySet<string> {
    const entries = this.#entries.values().filter(({ recipe }) => recipe === this.#recipe);
    return new Set(entries.flatMap(({ edited = [] }) => edited));
  }

  /**
   * The results that belong to single items, also to those of earlier lists: the directories of job arrays,
   * and the files that only one of several items has written. Any other result may be common state.
   */
  itemResults(): ReadonlySet<string> {
    const entries = [...this.#entries.values()].filter(
      ({ recipe, results }) => recipe === this.#recipe && results.length > 0,
    );
    const writers = Map.groupBy(
      entries.flatMap((it) => this.resultsOf(it)),
      (path) => path,
    );
    const tops = entries.flatMap(({ results }) =>
      results.flatMap(([path]) => path.split('/', 2).slice(0, -1)),
    );
    const files = [...writers].flatMap(([path, { length }]) =>
      length === 1 && entries.length > 1 ? path : [],
    );
    return new Set([
      ...files,
      ...tops.filter(isArrayId).map((top) => posix.join(this.#directory, top)),
    ]);
  }

  entryOf(
    plan: Pick<BatchPlan, 'recipe' | 'usesIndex'>,
    element: Element,
  ): RecordEntry | undefined {
    return this.#entries.size > 0 ? this.#entries.get(keyOf(plan, element)) : undefined;
  }

  /** Returns the results of an item that are not synced files, relative to the current directory. */
  resultsOf({ results, edited }: RecordEntry): readonly string[] {
    const directory = this.#directory;
    const paths = results.map(([path]) => (directory === '.' ? path : posix.join(directory, path)));
    return edited ? paths.filter((path) => !edited.includes(path)) : paths;
  }

  /**
   * Returns whether an item is up to date. It needs no promise if the metadata of its files shows that.
   * @param inputs The paths of the local files that the item would get now, unless these are recorded.
   */
  isCurrent(
    plan: Omit<BatchPlan, 'inputs'>,
    entry: RecordEntry,
    inputs: readonly string[] | undefined,
  ): boolean | Promise<boolean> {
    if (this.#packages?.has(entry.packages) === false) return false;
    if (inputs && !this.#hasInputs(entry, inputs)) return false;
    const isUntouched =
      entry.digests === undefined &&
      (entry.uses === undefined || this.#isSharedValid.get(entry.uses)) &&
      entry.results.every((state) => hasVersion(state, this.#directory)) &&
      entry.inputs.every((state) => hasVersion(state));
    const hasStdout = () =>
      entry.stdout === undefined || this.record.readStdout(entry) !== undefined;
    const compare = async () =>
      (entry.uses === undefined || (await this.#isShared(entry.uses, plan))) &&
      (await this.#isValid(entry, plan)) &&
      hasStdout();
    return isUntouched ? hasStdout() : compare();
  }

  #hasInputs(entry: RecordEntry, inputs: readonly string[]): boolean {
    const recorded = new Set(entry.inputs.map(([path]) => path));
    const isKnown = (path: string) =>
      recorded.delete(path) ||
      entry.results.some(([it]) => posix.join(this.#directory, it) === path);
    return inputs.every(isKnown) && recorded.size === 0;
  }

  async #isShared(key: string, plan: Pick<BatchPlan, 'synced'>): Promise<boolean> {
    const entry = this.#entries.get(key);
    const isSynced = ([path]: FileState) => Object.hasOwn(plan.synced?.versions ?? {}, path);
    const isValid =
      this.#isSharedValid.get(key) ??
      (entry !== undefined && entry.inputs.every(isSynced) && (await this.#isValid(entry, plan)));
    this.#isSharedValid.set(key, isValid);
    return isValid;
  }

  async #isValid(entry: RecordEntry, { synced }: Pick<BatchPlan, 'synced'>): Promise<boolean> {
    for (const [part, digest] of Object.entries(entry.digests ?? {}))
      if ((synced?.digests[part] ?? '') !== digest) return false;
    const results = await this.#checked(entry.results, this.#directory, entry.appended);
    const inputs = results && (await this.#checked(entry.inputs, '.'));
    if (inputs === undefined || results === undefined) return false;
    if (inputs !== entry.inputs || results !== entry.results)
      this.refreshed.push({ ...entry, inputs, results });
    return true;
  }

  /** Resolves with the same list if no state is new, and with undefined if a file has changed. */
  async #checked(states: readonly FileState[], directory: string, appended?: readonly string[]) {
    let refreshed: FileState[] | undefined;
    for (const [at, state] of states.entries()) {
      const checked = appended?.includes(state[0])
        ? this.#checker.checkStart(state, directory)
        : this.#checker.check(state, directory);
      const current = checked === state ? state : await checked;
      if (current === undefined) return undefined;
      if (current[1] !== state[1]) (refreshed ??= [...states])[at] = current;
    }
    return refreshed ?? states;
  }
}
