/** Submits the items of `muster map` with their files, except those that `--reuse` skips. */
import type { RecordEntry } from '../../client/delivery/batch-record.ts';
import { type ScannedDirectory, scanDirectory } from '../../client/sync/scan.ts';
import {
  type Element,
  fillPath,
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
  DirectoryFinder,
  directoryEntries,
  directoryTest,
  localPrograms,
  pathWordsOf,
  scriptTextOf,
} from '../tasks/implied-inputs.ts';
import { taskInputOf } from '../tasks/pipelines.ts';
import { impliedFilesOf, prepareSpec, withInputs } from '../tasks/prepare-spec.ts';
import { commandsOf, commandsOfScript, type SimpleCommand } from '../tasks/shell-commands.ts';
import { type RunOptions, returnedPatterns } from '../tasks/spec.ts';
import { submit } from './actions.ts';
import { type ItemSource, itemSources, localFilesOf } from './item-files.ts';
import type { BatchPlan } from './reuse/batch-plan.ts';
import { SkippedItems } from './reuse/skipped-items.ts';
import { syncedTreeOf } from './reuse/synced-tree.ts';
import { EarlierResults, recipeOf } from './reuse/up-to-date.ts';
import { DueItems } from './stream/due-items.ts';
import { firstPageOf } from './stream/first-page.ts';
import { uploadPage } from './stream/upload-page.ts';

type Words = readonly string[];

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
  const { spec, sourcesOf, scanned, scripts, startedAtMs } = common;
  const recipe = spec.outputs && recipeOf(spec, common.templates);
  const earlier = recipe
    ? new EarlierResults(given.outputDir ?? '.', recipe, await currentPackages(cli, spec))
    : undefined;
  const texts = [call.script, ...(spec.outputs ?? []), ...common.templates];
  const plan = recipe && {
    recipe,
    usesIndex:
      texts.some((text) => text.includes('{#}')) ||
      [call.script, ...scripts].some((text) => text.includes('MUSTER_INDEX')),
    ...(scanned &&
      earlier && {
        synced: syncedTreeOf(scanned, earlier, startedAtMs, [call.script, ...scripts]),
      }),
  };

  const current = new Map<number, RecordEntry>();
  const getsOnlyItsValues =
    common.templates.length === 0 && !spec.sync && !(isShell && parseScript(call.script).isCode);
  if (plan && earlier)
    for (const element of call.elements) {
      const entry =
        (getsOnlyItsValues && earlier.findUntouched(plan, element)) ||
        (await earlier.find(plan, element, () => localFilesOf(sourcesOf(element))));
      if (entry) current.set(element.index, entry);
    }
  await noteUpToDate(cli, current.size, call.elements.length, given.reuse === true);
  const skipped =
    earlier && given.reuse ? new SkippedItems(cli, earlier.record, current, tagOf) : undefined;
  if (skipped) await earlier?.record.append(earlier.refreshed);
  const due = skipped ? call.elements.filter(({ index }) => !current.has(index)) : call.elements;
  if (!given.detach && (due.length === 0 || !given.keepOrder)) await skipped?.printBefore(Infinity);

  const hasOwnResults = (directory: string) =>
    earlier?.paths.values().some((path) => path.startsWith(`${directory}/`)) ?? false;
  /** Uploads the first files of the chosen items, and resolves with what their job array needs. */
  async function upload(chosen: readonly Element[]) {
    const directories = await directoriesOf(common, chosen, given, hasOwnResults);
    const whole = withInputs(spec, directoryEntries(directories.common, spec));
    const list = await DueItems.survey(
      cli,
      whole.inputs ?? [],
      chosen.length,
      chosen.values().map((element, at) => ({
        ...element,
        sources: sourcesOf(element),
        directories: directories.ofItems[at] ?? [],
      })),
    );
    const page = await firstPageOf(await cli.client(), list, given.detach === true);
    const { items, inputs } = await uploadPage(cli, list, page, { isRecorded: Boolean(plan) });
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
  readonly spec: TaskSpec;
  readonly commands: readonly SimpleCommand[];
  /** The command line, and the texts of the local scripts that it runs. */
  readonly script: string;
  readonly scripts: Words;
  /** The `--input` flags with placeholders. */
  readonly templates: Words;
  /** The synced directory, and a time before its scan. */
  readonly scanned: ScannedDirectory | undefined;
  readonly startedAtMs: number;
  sourcesOf(this: void, element: Element): readonly ItemSource[];
}

/** Uploads what all items share. */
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
  const options = {
    ...shared,
    impliedFiles: impliedFilesOf(commands, shared, patterns.length > 0),
  };
  // Before the upload, so that a later change is noticed.
  const scanned = given.sync && isLocal ? scanDirectory('.') : undefined;
  const prepared = await prepareSpec(cli, command, options, false);
  const isCode = isShell && parseScript(call.script).isCode;
  return {
    // Pass the patterns unchanged: they are not paths until their placeholders are filled in.
    spec: { ...prepared, ...(patterns.length > 0 && { outputs: [...patterns] }) },
    commands,
    script: call.script,
    scripts: localPrograms(commands).map(scriptTextOf),
    templates,
    scanned,
    startedAtMs,
    sourcesOf: isLocal ? itemSources({ templates, options, synced: scanned, isCode }) : () => [],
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

/** Finds the local directories that all items write into, and the further ones of each item. */
async function directoriesOf(
  { spec, commands, script, scripts }: Common,
  elements: readonly Element[],
  options: RunOptions,
  hasOwnResults: (directory: string) => boolean,
) {
  const known = new Map<string, boolean>();
  const finder = new DirectoryFinder([script, ...scripts], (directory) => {
    known.set(directory, known.get(directory) ?? hasOwnResults(directory));
    return known.get(directory) === true;
  });
  // An item that is only a word or a file name needs no directory.
  const words = pathWordsOf(commands, scripts).filter(
    ({ text, isDestination }) => isDestination || !/^\{-?\d*\}$/.test(text),
  );
  const isWanted = await directoryTest({ ...spec, inputs: [] }, options);
  const find = (word: (typeof words)[number], text: string) => {
    const directory = finder.find({ ...word, text });
    return directory !== undefined && isWanted(directory) ? directory : [];
  };
  const varying = words.filter(({ text }) => hasPlaceholder(text));
  const ofItems = (varying.length > 0 ? elements : []).map((element) =>
    varying.flatMap((word) => fillPath(word.text, element).flatMap((text) => find(word, text))),
  );
  const fixed = words.flatMap((word) => (varying.includes(word) ? [] : find(word, word.text)));
  const inAll = ofItems[0]?.filter((directory) => ofItems.every((it) => it.includes(directory)));
  return { common: [...fixed, ...(inAll ?? [])], ofItems };
}
