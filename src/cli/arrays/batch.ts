/** Submits the items of `muster map` with their files, except those that `--reuse` skips. */
import { posix } from 'node:path';
import type { RecordEntry } from '../../client/delivery/batch-record.ts';
import { contentOf, type FileState, observe } from '../../client/delivery/file-states.ts';
import { scanDirectory } from '../../client/sync/scan.ts';
import {
  type Element,
  fillPath,
  hasPlaceholder,
  parseScript,
} from '../../core/tasks/arrays/model/placeholders.ts';
import { packageSelectionFields } from '../../domain/tasks/packages.ts';
import type { TaskSpec, TreeEntry } from '../../domain/tasks/spec.ts';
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
import { sendInputs } from '../tasks/inputs.ts';
import { taskInputOf } from '../tasks/pipelines.ts';
import { impliedFilesOf, prepareSpec, withInputs } from '../tasks/prepare-spec.ts';
import { commandsOf, commandsOfScript, type SimpleCommand } from '../tasks/shell-commands.ts';
import { type RunOptions, returnedPatterns } from '../tasks/spec.ts';
import { submit } from './actions.ts';
import { confirmSecrets, type ItemSource, itemSources, localFilesOf } from './item-files.ts';
import type { BatchPlan } from './reuse/batch-plan.ts';
import { SkippedItems } from './reuse/skipped-items.ts';
import { syncedTreeOf } from './reuse/synced-tree.ts';
import { EarlierResults, recipeOf } from './reuse/up-to-date.ts';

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
  const { call, isShell, tagOf } = batch;
  const startedAtMs = Date.now();
  const common = await prepareCommon(cli, batch, given);
  const { spec, sourcesOf, scanned, scripts } = common;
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
    ...(scanned && earlier && { synced: syncedTreeOf(scanned, earlier, startedAtMs) }),
  };

  const current = new Map<number, RecordEntry>();
  for (const element of plan && earlier ? call.elements : []) {
    const entry =
      plan && (await earlier?.find(plan, element, () => localFilesOf(sourcesOf(element))));
    if (entry) current.set(element.index, entry);
  }
  await noteUpToDate(cli, current.size, call.elements.length, given.reuse === true);
  const skipped =
    earlier && given.reuse ? new SkippedItems(cli, earlier.record, current, tagOf) : undefined;
  if (skipped) await earlier?.record.append(earlier.refreshed);
  const due = skipped ? call.elements.filter(({ index }) => !current.has(index)) : call.elements;
  if (!given.detach && (due.length === 0 || !given.keepOrder)) await skipped?.printBefore(Infinity);
  if (due.length === 0) return 0;

  const sources = due.map(sourcesOf);
  await confirmSecrets(cli, sources.flat());
  const states = plan
    ? sources.map((all) => localFilesOf(all).map((it) => observe(it, startedAtMs)))
    : [];
  const sent = await sendItemFiles(cli, sources, spec);
  const hasOwnResults = (directory: string) =>
    earlier?.paths.values().some((path) => path.startsWith(`${directory}/`)) ?? false;
  const directories = await directoriesOf(common, due, given, hasOwnResults);
  const whole = withInputs(spec, directoryEntries(directories.common, spec));
  const items = due.map(({ values }, at) => {
    const item = { values: [...values], ...sent[at] };
    const own = directories.ofItems[at] ?? [];
    if (own.length === 0) return item;
    const inputs = [...(whole.inputs ?? []), ...(item.inputs ?? [])];
    return withInputs(item, directoryEntries(own, { ...item, inputs }));
  });
  const inputs: Record<number, readonly FileState[]> = {};
  for (const [at, { index }] of due.entries())
    if (states[at]?.length)
      inputs[index] = withUploadedContent(states[at], sources[at], sent[at]?.inputs);
  const isSubset = due.length < call.elements.length;
  const numbering = isSubset && { item_indexes: due.map(({ index }) => index) };
  return await submit(cli, { spec: whole, items, shell: isShell, ...numbering }, given, {
    tagOf,
    call,
    ...(plan && { plan: { ...plan, inputs } satisfies BatchPlan }),
    ...(skipped && { skipped }),
  });
}

interface Common {
  readonly spec: TaskSpec;
  readonly commands: readonly SimpleCommand[];
  /** The command line, and the texts of the local scripts that it runs. */
  readonly script: string;
  readonly scripts: Words;
}

/** Uploads what all items share. */
async function prepareCommon(cli: Cli, { command, isShell, call }: Batch, given: RunOptions) {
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

async function sendItemFiles(
  cli: Cli,
  sources: readonly (readonly ItemSource[])[],
  spec: TaskSpec,
) {
  const flags = sources.map((all) =>
    all.flatMap(({ local, path, kind }) => (kind === 'present' ? [] : { local, path })),
  );
  if (flags.every(({ length }) => length === 0)) return [];
  const sent = await sendInputs(cli, flags, spec.inputs);
  // A directory that an item names may contain the command's script.
  const keyOf = ({ path, sha256 }: TreeEntry) => `${sha256} ${path}`;
  const common = new Set(spec.inputs?.map(keyOf));
  return sent.map((item) =>
    item.inputs ? { ...item, inputs: item.inputs.filter((it) => !common.has(keyOf(it))) } : item,
  );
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
