/** Submits the items of `muster map` with their files, except those that `--reuse` skips. */
import type { RecordEntry } from '../../client/delivery/batch-record.ts';
import { observe } from '../../client/delivery/file-states.ts';
import { type ScannedDirectory, scanDirectory } from '../../client/sync/scan.ts';
import {
  type Element,
  fillArgument,
  hasPlaceholder,
  parseScript,
} from '../../core/tasks/arrays/model/placeholders.ts';
import { packageSelectionFields } from '../../domain/tasks/packages.ts';
import type { TaskSpec } from '../../domain/tasks/spec.ts';
import { counted } from '../../lib/counted-names.ts';
import { pick } from '../../lib/pick.ts';
import type { Cli } from '../cli.ts';
import type { Call } from '../tasks/hints/corrected-command.ts';
import {
  directoryEntries,
  earlierResultsMax,
  isFile,
  localPrograms,
  scriptTextOf,
  statOf,
  withInputs,
} from '../tasks/implied-inputs.ts';
import { taskInputOf } from '../tasks/pipelines.ts';
import { prepareSpec } from '../tasks/prepare-spec.ts';
import { commandsOf, commandsOfScript } from '../tasks/shell-commands.ts';
import { runsLocalCode } from '../tasks/snapshot/runs-local-code.ts';
import { type Snapshot, scopeOf, takeSnapshot, withSnapshot } from '../tasks/snapshot/snapshot.ts';
import { type RunOptions, returnedPatterns } from '../tasks/spec.ts';
import { submit } from './actions.ts';
import { Collection } from './collection.ts';
import { type ItemFiles, itemFiles, localFilesOf, plainItemTest } from './item-files.ts';
import type { BatchPlan } from './reuse/batch-plan.ts';
import { SkippedItems } from './reuse/skipped-items.ts';
import { syncedTreeOf } from './reuse/synced-tree.ts';
import { EarlierResults, recipeOf } from './reuse/up-to-date.ts';
import { DueItems } from './stream/due-items.ts';
import { uploadFirstPage } from './stream/first-page.ts';

type Words = readonly string[];

/** The number of items that show whether the items are files or code. */
const sampledItemsMax = 100;

export interface Batch {
  /** With placeholders. */
  readonly command: Words;
  /** Whether the command is a shell with `call.script`. */
  readonly isShell: boolean;
  readonly call: Call;
  /** Returns the prefix for the output lines of the item with an index. */
  tagOf(this: void, index: number): string;
}

/** Resolves with the exit code. */
export async function runBatch(cli: Cli, batch: Batch, given: RunOptions): Promise<number> {
  const common = await prepareCommon(cli, batch, given);
  const planned = await planBatch(cli, batch, common, given);
  if (planned.due.length === 0) return 0;
  const { selection, ...files } = await planned.upload(planned.due);
  return await submit(cli, selection, given, { tagOf: batch.tagOf, call: batch.call, ...files });
}

/** Finds the items that must run, and prints the output of the others. */
export async function planBatch(cli: Cli, batch: Batch, common: Common, given: RunOptions) {
  const { call, isShell, tagOf } = batch;
  const { spec, scanned, scripts, startedAtMs } = common;
  const recipe = spec.outputs && recipeOf(spec, common.templates);
  const earlier = recipe
    ? new EarlierResults(given.outputDir ?? '.', recipe, await currentPackages(cli, spec))
    : undefined;
  const texts = [call.script, ...(spec.outputs ?? []), ...common.templates];
  const usesIndex =
    texts.some((text) => text.includes('{#}')) ||
    [call.script, ...scripts].some((text) => text.includes('MUSTER_INDEX'));
  const entries = new Map<Element, RecordEntry>();
  /** The items that still get only the files that are their values, as most do. */
  const plain = new Set<Element>();
  if (recipe && earlier)
    for (const element of call.elements) {
      const entry = earlier.entryOf({ recipe, usesIndex }, element);
      if (entry === undefined) continue;
      entries.set(element, entry);
      const { values } = element;
      const hadValues =
        entry.inputs.length === values.length &&
        entry.inputs.every(([path], at) => path === values[at]);
      if (hadValues && common.isPlain(element, earlier.resultsOf(entry))) plain.add(element);
    }
  const resultsOf = (element: Element) => {
    const entry = entries.get(element);
    return (entry && earlier?.resultsOf(entry)) ?? [];
  };
  const filesOf = (element: Element) => {
    const results =
      given.outputDir === undefined || given.outputDir === '.' ? resultsOf(element) : [];
    return common.filesOf(element, results.length <= earlierResultsMax ? results : []);
  };
  const snapshot = await common.takeSnapshot(resultsOf, plain, earlier);
  const listed = snapshot.listed.map((local) => ({
    local,
    path: local,
    isDirectory: !isFile(local),
    kind: 'implied' as const,
  }));
  const named = recipe ? localFilesOf(listed).map((path) => observe(path, startedAtMs)) : [];
  const { entries: synced = [] } = scanned ?? snapshot.tree ?? {};
  const plan = recipe &&
    earlier && {
      recipe,
      usesIndex,
      synced: syncedTreeOf({ entries: synced, named }, earlier, startedAtMs, [
        call.script,
        ...scripts,
      ]),
    };

  const current = new Map<number, RecordEntry>();
  if (plan)
    for (const [element, entry] of entries) {
      const inputs = plain.has(element) ? undefined : localFilesOf(common.filesOf(element).sources);
      const isCurrent = earlier.isCurrent(plan, entry, inputs);
      if (isCurrent === true || (await isCurrent)) current.set(element.index, entry);
    }
  await noteUpToDate(cli, current.size, call.elements.length, given.reuse === true);
  const skipped =
    earlier && given.reuse ? new SkippedItems(cli, earlier.record, current, tagOf) : undefined;
  if (skipped) await earlier?.record.append(earlier.refreshed);
  const due = skipped ? call.elements.filter(({ index }) => !current.has(index)) : call.elements;
  if (!given.detach && (due.length === 0 || !given.keepOrder)) await skipped?.printBefore(Infinity);

  let sent: TaskSpec | undefined;
  /** Uploads the first files of the chosen items, and resolves with what their job array needs. */
  async function upload(chosen: readonly Element[]) {
    sent ??= await withSnapshot(cli, spec, snapshot);
    // The items of most batches write into the same directories.
    const ends = [chosen[0], chosen.at(-1)].map((it) => (it ? filesOf(it).directories : []));
    const shared = ends[0]?.filter((it) => ends[1]?.includes(it)) ?? [];
    const whole = withInputs(sent, directoryEntries(shared, sent));
    const list = await DueItems.survey(
      cli,
      whole.inputs ?? [],
      chosen.length,
      chosen.values().map((element) => {
        const { sources, directories } = filesOf(element);
        return {
          ...element,
          sources,
          directories: directories.filter((it) => !shared.includes(it)),
        };
      }),
    );
    const { items, inputs } = await uploadFirstPage(cli, list, {
      isDetached: given.detach === true,
      isRecorded: Boolean(plan),
    });
    const selection = {
      spec: whole,
      items,
      shell: isShell,
      ...(items.length < chosen.length && { item_count: chosen.length }),
      ...(chosen.some(({ index }, at) => index !== at + 1) && {
        item_indexes: chosen.map(({ index }) => index),
      }),
    };
    return {
      selection,
      list,
      ...(plan && { plan: { ...plan, inputs } satisfies BatchPlan }),
      ...(skipped && { skipped }),
    };
  }
  return { due, upload };
}

/** What all items share. */
export interface Common {
  /** Without the snapshot. */
  readonly spec: TaskSpec;
  /** The command line, and the texts of the local scripts that it runs. */
  readonly script: string;
  readonly scripts: Words;
  /** The `--input` flags with placeholders. */
  readonly templates: Words;
  /** The synced directory, and a time before its scan. */
  readonly scanned: ScannedDirectory | undefined;
  readonly startedAtMs: number;
  filesOf(this: void, element: Element, results?: Words): ItemFiles;
  /** See `plainItemTest`. */
  isPlain(element: Element, results: Words): boolean;
  /**
   * @param resultsOf Returns the earlier results of an item.
   * @param plain The items for which `isPlain` holds.
   */
  takeSnapshot(
    resultsOf: (element: Element) => Words,
    plain: ReadonlySet<Element>,
    earlier: EarlierResults | undefined,
  ): Promise<Snapshot>;
}

/** Uploads what the flags name for all items. */
async function prepareCommon(
  cli: Cli,
  { command, isShell, call }: Batch,
  given: RunOptions,
): Promise<Common> {
  const startedAtMs = Date.now();
  const { input = [] } = given;
  const isLocal = cli.remoteCaller === null;
  const templates: string[] = [];
  for (const flag of input.filter(hasPlaceholder))
    if (!(await taskInputOf(cli, flag))) templates.push(flag);
  const commands = !isLocal ? [] : isShell ? commandsOfScript(call.script) : commandsOf(command);
  const patterns = returnedPatterns(cli, given);
  const shared = { ...given, input: input.filter((flag) => !templates.includes(flag)) };
  const isCode = isShell && parseScript(call.script).isCode;
  const sample = isLocal ? call.elements.slice(0, sampledItemsMax) : [];
  const filled = (element: Element) =>
    isCode
      ? commandsOfScript(element.values.join(' '))
      : commands.map((it) => ({
          ...it,
          words: it.words.flatMap((word) => fillArgument(word, element)),
        }));
  const scope = scopeOf(cli, commands, isLocal ? shared : { sync: false }, {
    areFiles: sample.some(({ values }) => values.some((it) => /^[^/]/.test(it) && statOf(it))),
    areCode: sample.some((element) => runsLocalCode(filled(element))),
  });
  // Before the upload, so that a later change is noticed.
  const scanned = given.sync && isLocal ? scanDirectory('.') : undefined;
  const options = { ...shared, impliedFiles: [], isProject: scope.isProject };
  const prepared = await prepareSpec(cli, command, options, false);
  const scripts = localPrograms(commands).map(scriptTextOf);
  const filesOf = isLocal
    ? itemFiles({ templates, options, scope, synced: scanned, isCode })
    : () => ({ sources: [], directories: [] });
  return {
    // Pass the patterns unchanged: they are not paths until their placeholders are filled in.
    spec: { ...prepared, ...(patterns.length > 0 && { outputs: [...patterns] }) },
    script: call.script,
    scripts,
    templates,
    scanned,
    startedAtMs,
    filesOf,
    isPlain: isLocal ? plainItemTest({ templates, scope, isCode }) : () => false,
    async takeSnapshot(resultsOf, plain, earlier) {
      const { elements } = call;
      const collection = new Collection({
        elements,
        sourcesOf: (element) =>
          plain.has(element)
            ? element.values.map((local) => ({ local, isDirectory: false }))
            : filesOf(element).sources,
        resultsOf,
        itemResults: () => earlier?.itemResults(),
        scripts,
        isCode,
        named: scope.named,
      });
      const snapshot = await takeSnapshot(cli, scope, shared, (path) => collection.has(path));
      if (snapshot.isWhole) await collection.noteOthers(cli);
      return snapshot;
    },
  };
}

/** Resolves with the hashes of the versions that nodes would install, or undefined without packages. */
async function currentPackages(cli: Cli, spec: TaskSpec): Promise<ReadonlySet<string> | undefined> {
  if (spec.packages === undefined) return undefined;
  const installations = await (await cli.client()).request('POST /packages/versions', {
    spec: pick(spec, packageSelectionFields),
  });
  return new Set(installations.flatMap((it) => (it.is_current ? it.sha256 : [])));
}

async function noteUpToDate(cli: Cli, count: number, total: number, isSkipping: boolean) {
  if (count === 0) return;
  const state = `${count} of ${counted(total, 'item')} ${count === 1 ? 'is' : 'are'} up to date`;
  await cli.note(`muster: ${state}${isSkipping ? '' : '; --reuse would skip them'}`);
}
