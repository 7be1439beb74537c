/** Resolves the words of `--exclude`, `--live`, `--include` and `--path` to parts, and to paths in them. */
import { isInside } from '../../../domain/nodes/shares.ts';
import { isPattern, isPlainPath } from '../../../execution/volumes/model/patterns.ts';
import { MusterError } from '../../../lib/errors.ts';
import { type Application, selectParts } from '../../volumes/model/application.ts';

/** How the user names the parts of an application or a backup. */
export interface PartNames {
  /** Returns the parts that a word names, or all for `*`. */
  select(this: void, word: string): readonly string[];
  /** The directories of the project. */
  readonly directories: readonly string[];
}

export interface Located {
  readonly source: string;
  /** Empty for the whole part. */
  readonly subpath: string;
}

/** A host path outside the project belongs to other programs too. */
export const isLibrary = (source: string, directories: readonly string[]): boolean =>
  source.startsWith('/') && !directories.some((it) => isInside(source, it));

/** Resolves the `./` or `../` with which a word begins. */
function resolve(directory: string, word: string): string {
  if (word.startsWith('../')) return resolve(directory.replace(/\/[^/]*$/, ''), word.slice(3));
  return `${directory}/${word.replace(/^\.(\/|$)/, '')}`;
}

/** Each beginning of a word is compared with every part, so this bounds the cost of a hostile word. */
const partDepthMax = 32;

/** Splits a word after the longest beginning that names a part. */
function split(word: string, { select, directories }: PartNames): readonly Located[] {
  const absolute = /^\.\.?(\/|$)/.test(word) ? directories.map((it) => resolve(it, word)) : [];
  for (const spelling of [...absolute, word]) {
    const names = spelling.replace(/\/+$/, '').split('/');
    for (let count = Math.min(names.length, partDepthMax); count > 0; count--) {
      const head = names.slice(0, count).join('/');
      const subpath = names.slice(count).join('/');
      const sources = head === '*' && subpath ? [] : select(head);
      if (sources.length > 0) return sources.map((source) => ({ source, subpath }));
    }
  }
  return [];
}

/** `photos` means `./photos`, but a mistyped volume must not become a path in a mount of `.`. */
function locate(word: string, names: PartNames): readonly Located[] {
  const found = split(word, names);
  if (found.length > 0 || /^\.{0,2}(\/|$)/.test(word)) return found;
  return split(`./${word}`, names).filter(({ source }) =>
    names.directories.some((it) => source.startsWith(`${it}/`)),
  );
}

/** Like `locate`, but throws INVALID_ARGUMENT if a word could affect other data than the user means. */
export function requireLocated(
  word: string,
  names: PartNames,
  isValid = isPlainPath,
  hint = '',
): readonly Located[] {
  const found = locate(word, names);
  if (
    word === '*' ||
    (found.length === 1 && found.every((it) => !it.subpath || isValid(it.subpath)))
  )
    return found;
  throw new MusterError(
    'INVALID_ARGUMENT',
    `${word} does not identify one volume or bind mount, or a path in one`,
    {
      suggestion: `begin with one of: ${names.select('*').join(', ')}${hint}`,
    },
  );
}

/** The paths in one part, without those inside another. `['']` is the whole part. */
export function subpathsIn(source: string, all: readonly Located[]): readonly string[] {
  const own = [...new Set(all.flatMap((it) => (it.source === source ? it.subpath : [])))];
  if (own.includes('')) return [''];
  return own.filter((path) => !own.some((other) => path.startsWith(`${other}/`)));
}

export interface SelectionWords {
  readonly exclude: readonly string[];
  readonly live: readonly string[];
  /** The read-only libraries that are saved. */
  readonly include: readonly string[];
}

/** Its first name needs a wildcard, so that a mistyped or removed volume does not become a pattern. */
const appliesAnywhere = (word: string) =>
  word !== '*' && /^(?!!)[^/]*[*?[]/.test(word) && isPattern(word);

const namesOf = (application: Application, directories: readonly string[]): PartNames => ({
  select: (word) => selectParts(application, [word]),
  directories,
});

export function checkWords(
  application: Application,
  directories: readonly string[],
  { exclude, live, include }: SelectionWords,
): void {
  const names = namesOf(application, directories);
  for (const word of exclude.filter((it) => !appliesAnywhere(it)))
    requireLocated(word, names, isPattern, "; or use a pattern such as '*.tmp' or '**/cache'");
  for (const word of live) requireLocated(word, names);
  for (const word of include) requireLocated(word, names, () => false, '; and name all of it');
}

/** What a backup saves. */
export function selectionOf(
  application: Application,
  directories: readonly string[],
  words: SelectionWords,
) {
  const located = (list: readonly string[]) =>
    list.flatMap((word) => locate(word, namesOf(application, directories)));
  const excluded = located(words.exclude);
  const live = located(words.live);
  const named = located([...words.include, ...words.live.filter((word) => word !== '*')]);
  const isSaved = (source: string) => !subpathsIn(source, excluded).includes('');
  const paths = application.paths.filter(({ source }) => isSaved(source));
  const omittedLibraries = paths.flatMap(({ source, writable }) =>
    writable || !isLibrary(source, directories) || named.some((it) => it.source === source)
      ? []
      : source,
  );
  const data: Application = {
    services: application.services,
    volumes: application.volumes.filter(isSaved),
    paths: paths.filter(({ source }) => !omittedLibraries.includes(source)),
  };
  const anywhere = words.exclude
    .filter(appliesAnywhere)
    .map((it) => it.replace(/^(\*\*\/)*/, '**/'));
  return {
    data,
    directories,
    omittedLibraries,
    /** The saved words that have come to name several parts, such as the mount point `/data`. */
    ambiguous: [...words.exclude, ...words.live, ...words.include].filter(
      (word) => word !== '*' && located([word]).length > 1,
    ),
    liveIn: (source: string) => subpathsIn(source, live),
    excludedIn: (source: string) => [...subpathsIn(source, excluded), ...anywhere],
  };
}
export type Selection = ReturnType<typeof selectionOf>;

/** The libraries that the application writes to, and that a backup saves at one instant. */
export const consistentLibrariesOf = ({ data, directories, liveIn }: Selection): string[] =>
  data.paths.flatMap(({ source, writable }) =>
    writable && isLibrary(source, directories) && liveIn(source).length === 0 ? source : [],
  );
