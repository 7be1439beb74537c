/** Decides which local files each item of `muster map` gets. */
import { posix } from 'node:path';
import { type ScannedDirectory, scanInputDirectory } from '../../client/sync/scan.ts';
import { type Element, fillPath } from '../../core/tasks/arrays/model/placeholders.ts';
import { escapedPath, innerPath, isWithin, providedTest, statOf } from '../tasks/implied-inputs.ts';
import { splitInput } from '../tasks/inputs.ts';
import { commandsOfScript } from '../tasks/shell-commands.ts';
import { pathWordsOf, withinTest } from '../tasks/snapshot/named-files.ts';
import type { Scope } from '../tasks/snapshot/snapshot.ts';
import type { RunOptions } from '../tasks/spec.ts';
import { pathOfEntry } from './reuse/synced-tree.ts';

type Words = readonly string[];

/** A local file or directory, and its path in the task. */
export interface ItemSource {
  readonly local: string;
  readonly path: string;
  readonly isDirectory: boolean;
  /** `implied`: the item names it. `present`: it arrives with the synced files or the common inputs. */
  readonly kind: 'declared' | 'implied' | 'present';
}

export interface ItemFiles {
  readonly sources: readonly ItemSource[];
  /** The directories that must exist. */
  readonly directories: Words;
}

interface Rules {
  readonly scope: Scope;
  /** The `--input` flags with placeholders. */
  readonly templates: Words;
  /** The flags for all items, including the implied files. */
  readonly options: Pick<RunOptions, 'input' | 'mount' | 'volume' | 'workdir' | 'impliedFiles'>;
  readonly synced: ScannedDirectory | undefined;
  /** Whether the items are commands. */
  readonly isCode: boolean;
}

/** Returns a function that finds the files of an item, and the directories that it may write into. */
export function itemFiles({ templates, options, scope, synced, isCode }: Rules) {
  const isProvided = providedTest(options);
  const syncedPaths = new Set(synced?.entries.map(pathOfEntry));
  const isBehindLink = withinTest(
    new Set(synced?.entries.flatMap((it) => (it.type === 'link' ? pathOfEntry(it) : []))),
  );
  const common = new Set([...scope.named.files, ...(options.impliedFiles ?? [])]);
  const ownWords = [{ text: '{}', isPattern: false }, ...scope.varying];
  /** @param results The item's own earlier results. */
  return (element: Element, results: Words = []): ItemFiles => {
    const declared = declaredSources(templates, element);
    const isDeclared = (path: string) =>
      declared.some((it) => [it.local, it.path].some((other) => overlap(path, innerPath(other))));
    const { values } = element;
    const words = isCode ? pathWordsOf(commandsOfScript(values.join(' '))) : ownWords;
    const named = scope.find(
      [...words, ...results.map((text) => ({ text, isPattern: false }))],
      element,
    );
    // An item is sent even if `.musterignore` lists it.
    const items = isCode ? [] : values.flatMap((value) => innerPath(value) ?? []);
    const paths = new Set([...items, ...named.files, ...named.directories]);
    const sources = [...paths].flatMap((local): ItemSource | [] => {
      const isSent = isDeclared(local) || isProvided(local) || common.has(local);
      const stats = isSent ? undefined : statOf(local);
      if (!stats?.isFile() && !stats?.isDirectory()) return [];
      const path = escapedPath(local);
      const kind = syncedPaths.has(path) || isBehindLink(path) ? 'present' : 'implied';
      return { local, path, isDirectory: stats.isDirectory(), kind };
    });
    const directories = sources.filter(({ isDirectory }) => isDirectory);
    const isInner = (it: ItemSource) =>
      directories.some((top) => top !== it && isWithin(it.local, top.local));
    return {
      sources: [...declared, ...sources.filter((it) => !isInner(it))],
      directories: named.parents.filter(
        (it) => !syncedPaths.has(escapedPath(it)) && !isBehindLink(escapedPath(it)),
      ),
    };
  };
}

/**
 * Returns a function that shows, much faster than `itemFiles`, that an item whose values are files gets no
 * other file than these and its earlier results. It returns false in case of doubt.
 */
export function plainItemTest({
  templates,
  scope,
  isCode,
}: Pick<Rules, 'templates' | 'scope' | 'isCode'>) {
  const words = scope.varying.filter(({ text, isPlace }) => !isPlace && text !== '{}');
  const isPossible = templates.length === 0 && !isCode && !words.some((it) => it.isPattern);
  return (element: Element, results: Words): boolean => {
    const isAlone = (path: string) => scope.sideFilesOf(path).length === 0;
    const addsNothing = (path: string) =>
      element.values.includes(path) ||
      (results.includes(path) ? isAlone(path) : statOf(innerPath(path) ?? '') === undefined);
    return (
      isPossible &&
      element.values.every(isAlone) &&
      words.every(({ text }) => fillPath(text, element).every(addsNothing))
    );
  };
}

const overlap = (path: string, other: string | undefined) =>
  other !== undefined && (isWithin(path, other) || isWithin(other, path));

/** A file without an explicit destination keeps its local path. */
function declaredSources(templates: Words, element: Element): readonly ItemSource[] {
  const pairs = templates.flatMap((template) => {
    const { local, path } = splitInput(template, () => false);
    // NUL is a safe separator, because a value cannot contain it.
    return fillPath(`${local}\0${local === template ? local : path}`, element);
  });
  // A row of a sheet may leave a cell empty.
  return [...new Set(pairs)]
    .filter((pair) => !pair.startsWith('\0'))
    .map((pair) => {
      const [local = '', path = ''] = pair.split('\0');
      const isDirectory = statOf(local)?.isDirectory() ?? false;
      return { local, path: escapedPath(path), isDirectory, kind: 'declared' };
    });
}

/** Returns the local paths of the files in the sources, escaped as in byte-names.ts. */
export function localFilesOf(sources: readonly ItemSource[]): Words {
  const paths = sources.flatMap(({ local, isDirectory, kind }) => {
    const top = escapedPath(posix.normalize(local));
    if (!isDirectory) return top;
    // The node reports what an item reads in a synced directory.
    if (kind === 'present') return [];
    const { entries } = scanInputDirectory(local, true);
    return entries.flatMap((it) => (it.type === 'file' ? posix.join(top, pathOfEntry(it)) : []));
  });
  return paths.length > 1 ? [...new Set(paths)] : paths;
}
