/** Stores what the words of `--exclude`, `--live` and `--include` meant, and finds what a backup saves. */
import { isInside } from '../../../domain/nodes/shares.ts';
import {
  isPattern,
  isPlainPath,
  literalPattern,
} from '../../../execution/volumes/model/patterns.ts';
import { canonicalJson } from '../../../lib/canonical-json.ts';
import { type Application, partsOf } from '../../volumes/model/application.ts';
import {
  type Located,
  locate,
  type PartNames,
  requireLocated,
} from '../../volumes/model/part-names.ts';

/** A host path outside the project belongs to other programs too. */
export const isLibrary = (source: string, directories: readonly string[]): boolean =>
  source.startsWith('/') && !directories.some((it) => isInside(source, it));

export const below = (top: string, path: string): string => (path ? `${top}/${path}` : top);

/** The paths in one part, without those inside another. `['']` is the whole part. */
export function subpathsIn(source: string, all: readonly Located[]): readonly string[] {
  const own = [...new Set(all.flatMap((it) => (it.source === source ? it.subpath : [])))];
  if (own.includes('')) return [''];
  return own.filter((path) => !own.some((other) => path.startsWith(`${other}/`)));
}

/** What a word meant when it was saved. */
export interface SavedPath {
  /** Only for display, because it can come to name other data. */
  readonly word: string;
  /** A volume, a host path or `*`. A path in the project's directory is relative, and so moves with it. */
  readonly part: string;
  /** For an exclusion, a pattern. */
  readonly subpath: string;
}

/** `include` has the read-only libraries that are saved. */
type Field = 'exclude' | 'live' | 'include';
export type SelectionWords = Readonly<Record<Field, readonly string[]>>;
export type SelectionSettings = Readonly<Record<Field, readonly SavedPath[]>>;

/** Its first name needs a wildcard, so that a mistyped or removed volume does not become a pattern. */
const appliesAnywhere = (word: string) => /^(?!!)[^/]*[*?[]/.test(word) && isPattern(word);

function meaningOf(field: Field, word: string, names: PartNames): SavedPath {
  if (word === '*') return { word, part: '*', subpath: '' };
  if (field === 'exclude' && appliesAnywhere(word))
    return { word, part: '*', subpath: word.replace(/^(\*\*\/)*/, '**/') };
  const [found] =
    field === 'exclude'
      ? requireLocated(word, names, isPattern, "; or use a pattern such as '*.tmp' or '**/cache'")
      : requireLocated(word, names, field === 'live' ? isPlainPath : undefined);
  const { path = '' } = names.parts.find(({ source }) => source === found?.source) ?? {};
  const directory = names.directories.find((it) => isInside(path, it));
  const part = directory === undefined ? path : `.${path.slice(directory.length)}`;
  return { word, part, subpath: found?.subpath ?? '' };
}

/** Where a saved path is now. Its directory can have become a part, or be inside a new one. */
function placesOf(field: Field, { part, subpath }: SavedPath, names: PartNames): Located[] {
  if (part === '*') return names.parts.map(({ source }) => ({ source, subpath }));
  const tops = part.startsWith('.') ? names.directories.map((it) => it + part.slice(1)) : [part];
  const quoted = field === 'exclude' ? literalPattern : (path: string) => path;
  return tops.flatMap((top) => {
    const whole = below(quoted(top), subpath);
    return names.parts.flatMap(({ source, path }) =>
      isInside(whole, quoted(path))
        ? { source, subpath: whole.slice(quoted(path).length + 1) }
        : [],
    );
  });
}

/** The word that the user has typed, unless it now means something else. */
function wordOf(field: Field, saved: SavedPath, names: PartNames): string {
  const { word, part, subpath } = saved;
  return part === '*' ||
    canonicalJson(locate(word, names)) === canonicalJson(placesOf(field, saved, names))
    ? word
    : below(part, subpath);
}

const byField = <Value>(of: (field: Field) => Value): Record<Field, Value> => ({
  exclude: of('exclude'),
  live: of('live'),
  include: of('include'),
});

export const wordsOf = (settings: SelectionSettings, names: PartNames): SelectionWords =>
  byField((field) => settings[field].map((it) => wordOf(field, it, names)));

/**
 * Throws INVALID_ARGUMENT unless each word names one part, or a path in one.
 * @param known The settings that are replaced. Their words keep their meaning, even if their part is gone.
 */
export const resolveWords = (
  words: SelectionWords,
  names: PartNames,
  known?: SelectionSettings,
): SelectionSettings =>
  byField((field) =>
    words[field].map(
      (word) =>
        known?.[field].find((it) => wordOf(field, it, names) === word) ??
        meaningOf(field, word, names),
    ),
  );

/** What a backup saves. */
export function selectionOf(
  application: Application,
  names: PartNames,
  settings: SelectionSettings,
) {
  const { directories } = names;
  const located = (field: Field, paths = settings[field]) =>
    paths.flatMap((it) => placesOf(field, it, names));
  const excluded = located('exclude');
  const live = located('live');
  const named = [
    ...located('include'),
    ...located(
      'live',
      settings.live.filter(({ part }) => part !== '*'),
    ),
  ];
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
  return {
    data,
    directories,
    omittedLibraries,
    liveIn: (source: string) => subpathsIn(source, live),
    excludedIn: (source: string) => [...subpathsIn(source, excluded)],
  };
}
export type Selection = ReturnType<typeof selectionOf>;

/**
 * The fields of the restore that undoes an update. It returns all that was saved at one instant, which can be
 * a database, and keeps the live data. Undefined if that would restore nothing.
 */
export function undoScopeOf({ data, directories, liveIn }: Selection) {
  const libraries = data.paths.flatMap(({ source }) =>
    isLibrary(source, directories) ? source : [],
  );
  const written = [...data.volumes, ...data.paths.flatMap((it) => (it.writable ? it.source : []))];
  const consistent = written.filter((source) => !liveIn(source).includes(''));
  if (consistent.length === 0 && written.length + libraries.length > 0) return undefined;
  const include = consistent.filter((source) => libraries.includes(source));
  const hasLive = partsOf(data).some((source) => liveIn(source).length > 0);
  return { ...(include.length > 0 && { include }), ...(hasLive && { skip_live: true }) };
}
