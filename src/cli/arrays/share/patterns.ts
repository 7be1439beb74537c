/** Expands the patterns of a batch in the current directory, like a shell with `globstar` and `nullglob`. */
import { type Dirent, readdirSync } from 'node:fs';
import { isOwnDirectory } from '../../../client/own-directory.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { isPattern } from '../../../domain/tasks/share-batch.ts';
import { errorText, MusterError } from '../../../lib/errors.ts';
import {
  followPatterns,
  isFullyMatched,
  literalNames,
  matchesPatterns,
  type PatternState,
  startPatterns,
} from '../../../lib/glob.ts';
import { statOf } from '../../tasks/implied-inputs.ts';

/** The thumbnails, recycle bins and snapshots of Synology, QNAP and Windows. No wildcard matches them. */
const systemDirectories = new Set([
  ...['@eaDir', '#recycle', '#snapshot'],
  ...['@Recycle', '@Recently-Snapshot', 'lost+found'],
  ...['$RECYCLE.BIN', '$Recycle.Bin', 'RECYCLER', 'System Volume Information'],
]);

export interface Exclusions {
  /** Called for each directory that has Muster's own, before its entries are tested. */
  load(directory: string): void;
  /** @param path A directory has a final slash. */
  has(path: string): boolean;
}

export interface Expansion {
  readonly values: readonly string[];
  /** Describes the entries that may match, but cannot be items. */
  readonly problems: readonly string[];
}

/**
 * Replaces each pattern with the files that it matches, in the order of their names. A pattern with a final
 * slash matches directories instead. A file that several patterns match is listed once.
 */
export function expandWords(words: readonly string[], excluded: Exclusions): Expansion {
  const problems = new Set<string>();
  const matched = new Set<string>();
  const nearMisses = new Set<string>();
  const values = words.flatMap((word) => {
    if (!isPattern(word)) return word;
    const paths = findMatches(word, excluded, problems, nearMisses);
    return words.length === 1 ? paths : paths.filter((it) => !matched.has(it) && matched.add(it));
  });
  const [first, ...others] = nearMisses.size > 0 ? nearMisses.difference(new Set(values)) : [];
  const subject =
    others.length > 0 ? `${first} and ${others.length} more files differ` : `${first} differs`;
  if (first !== undefined)
    problems.add(
      `${subject} from the pattern only in letter case; to include such files, write a pattern like *.{jpg,JPG}`,
    );
  return { values, problems: [...problems] };
}

function findMatches(
  pattern: string,
  excluded: Exclusions,
  problems: Set<string>,
  nearMisses: Set<string>,
): string[] {
  const wantsDirectories = pattern.endsWith('/');
  const found: string[] = [];
  const effort = { steps: 0 };
  // `startPatterns` drops a final `**`, because a directory among the outputs includes its content.
  const patterns = expandBraces(pattern).map((it) => it.replace(/(?<=^|\/)\*\*\/?$/, '**/*'));
  // The literal end of a pattern rules out most other files, at a fraction of the cost of a match.
  const endings = patterns.map((it) => it.split(/[*?\]/]/).at(-1) ?? '');

  const folded = patterns.map((it) => it.toLowerCase());
  const foldedEndings = endings.map((it) => it.toLowerCase());
  function noteIfNear(path: string): void {
    const lower = path.toLowerCase();
    if (wantsDirectories || !foldedEndings.some((it) => lower.endsWith(it))) return;
    if (matchesPatterns(folded, lower) && !matchesPatterns(patterns, path) && !excluded.has(path))
      nearMisses.add(path);
  }

  function visit(directory: string, states: readonly PatternState[]): void {
    const entries = entriesOf(directory, problems);
    if (entries.some(({ name }) => isOwnDirectory(name))) excluded.load(directory);
    const literals = new Set(states.flatMap((it) => [...(literalNames([it]) ?? [])]));
    for (const entry of entries) {
      const { name } = entry;
      const path = directory + name;
      const mayMatch = !entry.isFile() || endings.some((it) => name.endsWith(it));
      const next = mayMatch && !isOwnDirectory(name) ? followPatterns(states, name, effort) : [];
      const isMatch = next.some(isFullyMatched);
      if (!isMatch && entry.isFile()) noteIfNear(path);
      if (next.length === 0 || (!isMatch && entry.isFile())) continue;
      const target = entry.isSymbolicLink() || name.includes('\uFFFD') ? statOf(path) : entry;
      if (target === undefined) {
        const cause = entry.isSymbolicLink() ? 'a link to a missing file' : 'not named in UTF-8';
        if (isMatch || entry.isDirectory()) problems.add(`${path} is ${cause}`);
      } else if (target.isFile()) {
        if (isMatch && !wantsDirectories && !excluded.has(path)) found.push(path);
      } else if (target.isDirectory() && !excluded.has(`${path}/`)) {
        if (systemDirectories.has(name) && !literals.has(name)) continue;
        if (isMatch && wantsDirectories) found.push(path);
        const open = next.flatMap(withoutEnd);
        // A link could lead back to its own directory.
        if (open.length > 0 && (entry.isDirectory() || literals.has(name))) visit(`${path}/`, open);
      }
    }
  }

  visit('', startPatterns(patterns));
  // A command would take such a name for an option.
  return found.sort().map((path) => (path.startsWith('-') ? `./${path}` : path));
}

function withoutEnd({ parts, at }: PatternState): PatternState | [] {
  const open = at.filter((index) => index < parts.length);
  return open.length > 0 ? { parts, at: open } : [];
}

function entriesOf(directory: string, problems: Set<string>): readonly Dirent[] {
  try {
    return readdirSync(directory || '.', { withFileTypes: true });
  } catch (error) {
    if (directory === '')
      throw new MusterError('PERMISSION_DENIED', 'cannot read the directory of the batch', {
        details: errorText(error),
        suggestion: 'check its Unix permissions; see docs/guides/storage.md',
      });
    problems.add(`${directory} cannot be read`);
    return [];
  }
}

/** Turns `*.{jpg,png}` into two patterns. */
function expandBraces(pattern: string): readonly string[] {
  const patterns = new Set([pattern]);
  // The loop also visits the patterns that it adds.
  for (const text of patterns) {
    const [, before, choices, after] = /^(.*?)\{([^{}]*,[^{}]*)\}(.*)$/s.exec(text) ?? [];
    if (choices === undefined) continue;
    patterns.delete(text);
    for (const choice of choices.split(',')) patterns.add(`${before}${choice}${after}`);
    if (patterns.size > taskLimits.batchWordsMax)
      throw new MusterError(
        'INVALID_ARGUMENT',
        `the braces in ${pattern} give more than ${taskLimits.batchWordsMax} patterns`,
      );
  }
  return [...patterns];
}
