/**
 * Chooses and uploads the local files that `run` and `map` send without a flag: those that the command names,
 * and the project of the user's own code. docs/guides/tasks.md has the rules.
 */
import { fstatSync, realpathSync, type Stats } from 'node:fs';
import { homedir } from 'node:os';
import { dirname, join, posix } from 'node:path';
import { cacheMarks } from '../../../client/delivery/local-directory.ts';
import { isOwnFile } from '../../../client/partial-files.ts';
import { type ScannedProject, scanProject, workTreeOf } from '../../../client/sync/project.ts';
import { ignoredPartFinder, ownVerdictFinder, textOf } from '../../../client/sync/scan.ts';
import { listOfPaths } from '../../../client/sync/sync-directory.ts';
import { hasPlaceholder } from '../../../core/tasks/arrays/model/placeholders.ts';
import { isMachineLocal } from '../../../domain/tasks/changed-files.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { counted } from '../../../lib/counted-names.ts';
import { printable } from '../../../lib/printable.ts';
import type { Cli } from '../../cli.ts';
import {
  directoryEntries,
  escapedPath,
  localPrograms,
  providedTest,
  statOf,
  withInputs,
} from '../implied-inputs.ts';
import { confirmSecrets, sendInputs, uploadDirectory } from '../inputs.ts';
import { printStatus } from '../notices.ts';
import { commandsOfScript, type SimpleCommand } from '../shell-commands.ts';
import { localFlags, type RunOptions } from '../spec.ts';
import { type Named, NameFinder, type PathWord, pathWordsOf, withinTest } from './named-files.ts';
import { lentMachinesFor, settleProject, sizeProblemOf } from './project-consent.ts';
import { impliesDirectory, runsLocalCode } from './runs-local-code.ts';
import { temporaryPathsOf } from './temporary-paths.ts';

type Words = readonly string[];

/** More named files than this are sent as archives. */
const listedMax = taskLimits.filesPerTaskMax / 2;

/** What a command asks for. Finding it reads no directory that the command does not name. */
export interface Scope {
  /** What the words without placeholders name. */
  readonly named: Named;
  /** The words with placeholders. */
  readonly varying: readonly PathWord[];
  readonly isProject: boolean;
  /** See `temporaryPathsOf`. */
  readonly temporary: Words;
  /** Finds what the task should get of some words. */
  find(this: void, ...query: Parameters<NameFinder['find']>): Named;
  sideFilesOf(this: void, path: string): Words;
}

/** @param items Whether the items of a batch are local files, and whether they are run as code. */
export function scopeOf(
  cli: Pick<Cli, 'env'>,
  commands: readonly SimpleCommand[],
  options: RunOptions,
  items: {
    readonly areFiles?: boolean;
    readonly areCode?: boolean;
    readonly hasTaskInputs?: boolean;
  } = {},
): Scope {
  const setup = commandsOfScript(options.setup ?? '');
  // The outputs of another task can have any path, and an earlier download may have left them here too.
  const isFromTask = (flag: string) =>
    !hasPlaceholder(flag) && !statOf(flag) && !statOf(flag.replace(/:.*/s, ''));
  const words =
    (items.hasTaskInputs ?? localFlags(options.input).some(isFromTask))
      ? localPrograms(commands.length > 1 ? [] : commands).map((text) => ({
          text,
          isPattern: false,
        }))
      : [...pathWordsOf(commands), ...pathWordsOf(setup)];
  const finder = new NameFinder();
  const isProvided = providedTest(options);
  const verdictOn = ownVerdictFinder('.');
  const isWanted = (path: string, end = '') =>
    !isProvided(path) &&
    !isMachineLocal(path) &&
    !isOwnFile(path) &&
    verdictOn(path + end) !== 'ignored';
  const isCache = (path: string) => cacheMarks.some((mark) => statOf(`${path}/${mark}`));
  const find: Scope['find'] = (...query) => {
    const { files, directories, parents } = finder.find(...query);
    const places = files
      .filter((it) => !isWanted(it) && !isProvided(it))
      .map((it) => posix.dirname(it));
    const sent = directories.filter((it) => isWanted(it, '/') && !isCache(it));
    return {
      files: files.filter((it) => isWanted(it) && !statOf(`${it.split('/', 1).join()}/pyvenv.cfg`)),
      directories: sent,
      // A directory whose content stays behind can still receive results.
      parents: [
        ...parents,
        ...places.filter((it) => it !== '.'),
        ...directories.filter((it) => !sent.includes(it)),
      ].filter((it) => !isProvided(it) && !isMachineLocal(it)),
    };
  };
  const named = find(words.filter(({ text }) => !hasPlaceholder(text)));
  const isInWorkTree = () => ![undefined, homeOf(cli)].includes(workTreeOf(process.cwd()));
  const { input, mount, volume, cache, image, checkpoint } = options;
  const hasOwnFiles = [input, mount, volume, cache, image, checkpoint].some((it) => it?.length);
  const isProject =
    options.sync === undefined &&
    options.workdir === undefined &&
    !options.each &&
    (items.areCode === true ||
      runsLocalCode(commands) ||
      runsLocalCode(setup) ||
      (impliesDirectory(commands) && !hasOwnFiles) ||
      ((items.areFiles === true || named.files.length + named.directories.length > 0) &&
        isInWorkTree()));
  const varying = words.filter(({ text }) => hasPlaceholder(text));
  const usesLocalFiles =
    isProject || items.areFiles || named.files.length + named.directories.length > 0;
  const temporary = usesLocalFiles && !options.each ? temporaryPathsOf(commands, options) : [];
  return {
    named,
    varying,
    isProject,
    temporary,
    find,
    sideFilesOf: (path) => finder.sideFilesOf(path),
  };
}

const homeOf = ({ env }: Pick<Cli, 'env'>) => realPathOf(env['HOME'] || homedir());

function realPathOf(path: string): string | undefined {
  return statOf(path) && realpathSync.native(path);
}

export interface Snapshot {
  /** The files that travel as archives. Undefined if the command names no directory and has no project. */
  readonly tree: ScannedProject | undefined;
  /** Whether it is the whole project. */
  readonly isWhole: boolean;
  /** A time before the scan. */
  readonly scannedAtMs: number;
  /** The files and directories that are sent like `--input`. */
  readonly listed: Words;
  /** The directories that must exist. */
  readonly directories: Words;
  readonly confirmed: Set<string>;
}

/**
 * Lists the files, and settles every doubt with the user. It uploads nothing.
 * @param isLeftOut Selects what must not be part of the project or of a named directory.
 */
export async function takeSnapshot(
  cli: Cli,
  { named, isProject, temporary }: Pick<Scope, 'named' | 'isProject' | 'temporary'>,
  options: RunOptions,
  isLeftOut: (path: string, stats: Stats) => boolean = () => false,
): Promise<Snapshot> {
  if (temporary.length > 0)
    await cli.note(
      `muster: neither sending nor returning temporary files of the node: ${printable(listOfPaths(temporary))}; use a path in this directory`,
    );
  const scannedAtMs = Date.now();
  const all = [...named.files, ...named.directories];
  const confirmed = new Set<string>();
  if (options.sync) {
    const ignoredPartOf =
      all.length + named.parents.length > 0 ? ignoredPartFinder('.') : () => undefined;
    const isMissing = (path: string) =>
      ignoredPartOf(path) !== undefined || placeOf(path) === 'outside';
    const listed = all.filter(isMissing);
    await confirmSecrets(cli, listed, confirmed);
    return {
      tree: undefined,
      isWhole: false,
      scannedAtMs,
      listed,
      directories: named.parents.filter(isMissing),
      confirmed,
    };
  }
  await confirmSecrets(cli, named.files, confirmed);
  const isOwn = ownFileTest(cli);
  const isProvided = providedTest({ ...options, input: [] });
  // A setup command sees the archives, but few of the listed files.
  const packsFiles = named.files.length > listedMax || (isProject && options.setup !== undefined);
  const scan = (isWhole: boolean, hasBudget = true) => {
    const isListed = (path: string) => {
      const place = placeOf(path);
      if (place !== 'plain') return place === 'outside' || !isWhole;
      return !packsFiles && !named.directories.includes(path);
    };
    const listed = new Set(all.filter(isListed));
    const packed = new Set(all).difference(listed);
    const directories = named.parents.filter((it) => !isWhole || placeOf(it) !== 'inside');
    if (!isWhole && packed.size === 0)
      return { tree: undefined, isWhole, listed: [...listed], directories };
    const tree = scanProject('.', {
      isWhole,
      named: packed,
      hasBudget,
      isLeftOut: (path, stats) =>
        listed.has(path) ||
        isOwn(stats) ||
        isProvided(path) ||
        (!packed.has(path) && isLeftOut(path, stats)),
    });
    return { tree, isWhole, listed: [...listed], directories };
  };

  const isHome = process.cwd() === homeOf(cli) || dirname(process.cwd()) === process.cwd();
  const homeProblem = `the command may read any file of this directory, but ${process.cwd()} is not a project`;
  const isWhole = isProject && (!isHome || (await settleProject(cli, 'size', homeProblem)));
  let found = scan(isWhole, !isHome);
  if (found.tree?.largest)
    found = scan(await settleProject(cli, 'size', sizeProblemOf(found.tree.largest)), false);
  const lent = found.tree?.hasUnnamed ? (await lentMachinesFor(cli, options)).join(', ') : '';
  const lentProblem = `the files of this directory could be sent to a lent machine: ${lent}`;
  if (lent !== '' && !(await settleProject(cli, `lent ${lent}`, lentProblem))) found = scan(false);

  const { likelySecrets = [], skipped = [] } = found.tree ?? {};
  const isNamedElsewhere = withinTest(new Set([...found.listed, ...found.directories]));
  for (const [paths, what] of [
    [likelySecrets, 'likely secrets, and hidden files that Git ignores'],
    [
      skipped.filter((it) => !isNamedElsewhere(it)),
      'links that leave this directory, and unreadable or special files',
    ],
  ] as const)
    if (paths.length > 0)
      await cli.note(
        `muster: not sending ${what}: ${printable(listOfPaths(paths))}; add one with --input`,
      );
  return { ...found, scannedAtMs, confirmed };
}

/** Whether a path has a symbolic link, and where it then leads. */
function placeOf(path: string): 'plain' | 'inside' | 'outside' {
  const real = realPathOf(path) ?? '';
  if (real === join(process.cwd(), path)) return 'plain';
  return real.startsWith(join(process.cwd(), '/')) ? 'inside' : 'outside';
}

/** Recognises this command's redirected output, its cache, and the data directory of a node. */
function ownFileTest({ env }: Cli): (stats: Stats) => boolean {
  const directories = [env['MUSTER_HOME'], env['XDG_CACHE_HOME']].flatMap(
    (it) => (it && statOf(it)) || [],
  );
  const own = [...directories, ...[1, 2].map((fd) => fstatSync(fd)).filter((it) => it.isFile())];
  return ({ dev, ino }) => own.some((it) => it.ino === ino && it.dev === dev);
}

/** Uploads a snapshot, and resolves with the spec that has it. */
export async function withSnapshot(
  cli: Cli,
  given: TaskSpec,
  snapshot: Snapshot,
): Promise<TaskSpec> {
  const { tree, scannedAtMs, listed, confirmed } = snapshot;
  const { sync: _placeholder, implicit_sync: isImplicit, ...others } = given;
  let spec: TaskSpec = isImplicit ? others : given;
  const inner =
    tree?.entries.filter(({ type }) => type === 'directory').map(({ path }) => textOf(path)) ?? [];
  // Without archives, the items of a batch can share a sandbox.
  const hasArchives =
    tree !== undefined && tree.entries.length > Math.min(inner.length, taskLimits.smallFilesMax);
  if (listed.length > 0) {
    printStatus(cli, `muster: uploading ${listOfPaths(listed)}`);
    const flags = listed.map((local) => ({ local, path: escapedPath(local) }));
    const [sent = {}] = await sendInputs(cli, [flags], { common: spec.inputs ?? [], confirmed });
    const archived = [...(spec.input_directories ?? []), ...(sent.input_directories ?? [])];
    spec = {
      ...withInputs(spec, sent.inputs ?? []),
      ...(archived.length > 0 && { input_directories: archived }),
    };
  }
  if (hasArchives) {
    const sync = await uploadDirectory(cli, tree, scannedAtMs);
    printStatus(cli, `muster: sent ${counted(sync.files ?? 0, 'file')} of this directory`);
    spec = { ...spec, sync, implicit_sync: true };
  }
  // A container without inputs starts in the directory of its image.
  if (spec.image !== undefined && (spec.inputs ?? spec.sync) === undefined) return spec;
  const packed = new Set(hasArchives ? inner : []);
  const directories = [...snapshot.directories, ...inner].filter((it) => !packed.has(it));
  return withInputs(spec, directoryEntries(directories, spec));
}
