/**
 * Shell-style file patterns: `*`, `?` and `[a-z]` within a name, and `**` for any number of
 * directories. A name that starts with a dot matches only an explicit dot.
 *
 * Patterns are untrusted, so matching time is bounded by the lengths of the pattern and the name,
 * and the work done is reported to the caller.
 */

/** Counts comparisons, so that the caller can yield or abort. */
export interface StepCounter {
  steps: number;
}

type CharacterTest = (code: number) => boolean;
interface Glob {
  readonly letters: readonly (CharacterTest | '*')[];
  readonly hasDot: boolean;
}
/** One segment of a pattern: `**`, a literal name or a glob. */
type Segment = string | Glob;

/** The match state of one pattern during a directory walk. */
export interface PatternState {
  readonly parts: readonly Segment[];
  /** Indexes of the segments that the next name may match, in order and without duplicates. */
  readonly at: readonly number[];
}

/** Escapes a path as a pattern that matches only that path and, for a directory, its contents. */
export function exactPattern(path: string): string {
  return path.replace(/[*?[{]/g, '[$&]');
}

/**
 * Returns the initial match states. Absolute patterns and patterns that contain `..` are dropped.
 */
export function startPatterns(patterns: readonly string[]): readonly PatternState[] {
  return patterns.flatMap((pattern) => {
    const names = pattern.split('/').filter((name) => name !== '' && name !== '.');
    if (pattern.startsWith('/') || names.includes('..')) return [];
    // A matched directory includes its contents, so a trailing `**` is redundant.
    while (names.at(-1) === '**') names.pop();
    const parts = names.map(parseSegment);
    return [{ parts, at: expandGlobstars(parts, [0]) }];
  });
}

/** Returns whether the pattern is fully matched, so that everything under this path is included. */
export function isFullyMatched({ parts, at }: PatternState): boolean {
  return at.includes(parts.length);
}

/** Returns the literal names that can match next, or undefined if a wildcard could match others. */
export function literalNames(states: readonly PatternState[]): ReadonlySet<string> | undefined {
  const names = new Set<string>();
  for (const { parts, at } of states) {
    for (const index of at) {
      const segment = parts[index];
      if (typeof segment !== 'string' || segment === '**') return undefined;
      names.add(segment);
    }
  }
  return names;
}

/** Advances the match states past one name and drops the patterns that do not match it. */
export function followPatterns(
  states: readonly PatternState[],
  name: string,
  effort: StepCounter,
): readonly PatternState[] {
  const next: PatternState[] = [];
  const codes = Array.from(name, codeOf);
  for (const { parts, at } of states) {
    const reached: number[] = [];
    for (const index of at) {
      const segment = parts[index];
      effort.steps += 1;
      if (segment === '**') {
        if (!name.startsWith('.')) reached.push(index);
      } else if (
        typeof segment === 'object' ? matchesGlob(segment, codes, effort) : segment === name
      ) {
        reached.push(index + 1);
      }
    }
    if (reached.length > 0) next.push({ parts, at: expandGlobstars(parts, reached) });
  }
  return next;
}

/** Returns whether any pattern matches the path or one of its parent directories. */
export function matchesPatterns(patterns: readonly string[], path: string): boolean {
  const effort = { steps: 0 };
  let states = startPatterns(patterns);
  for (const name of path.split('/')) {
    if (states.some(isFullyMatched)) return true;
    states = followPatterns(states, name, effort);
  }
  return states.some(isFullyMatched);
}

/** Adds the positions after each `**`, which can also match zero directories. */
function expandGlobstars(parts: readonly Segment[], at: readonly number[]): readonly number[] {
  const all = new Set<number>();
  for (let index of at) {
    all.add(index);
    while (parts[index] === '**') all.add(++index);
  }
  return [...all];
}

function parseSegment(name: string): Segment {
  if (name === '**' || !/[*?[]/.test(name)) return name;
  const codes = Array.from(name, codeOf);
  const letters: (CharacterTest | '*')[] = [];
  for (let at = 0; at < codes.length; at++) {
    const code = codes[at];
    const set = code === bracket ? toSet(codes, at) : undefined;
    if (set) at = set.end;
    if (set) letters.push(set.letter);
    else if (code === question) letters.push(() => true);
    else if (code !== asterisk) letters.push((other) => other === code);
    else if (letters.at(-1) !== '*') letters.push('*');
  }
  return { letters, hasDot: name.startsWith('.') };
}

const codeOf = (letter: string) => letter.codePointAt(0) ?? 0;
const [asterisk, question, dash, dot] = Array.from('*?-.', codeOf);
const [bracket, closing, exclamation, caret] = Array.from('[]!^', codeOf);

/**
 * Parses `[a-z_]` or `[!a-z_]`. A leading `]` is literal. Returns undefined if the set is not
 * closed.
 */
function toSet(codes: readonly number[], start: number) {
  const isNegated = codes[start + 1] === exclamation || codes[start + 1] === caret;
  const first = start + (isNegated ? 2 : 1);
  const end = closing === undefined ? -1 : codes.indexOf(closing, first + 1);
  if (end < 0) return undefined;
  const ranges: (readonly [number, number])[] = [];
  for (let at = first; at < end; at++) {
    const low = codes[at] ?? 0;
    if (codes[at + 1] === dash && at + 2 < end) at += 2;
    ranges.push([low, codes[at] ?? 0]);
  }
  const isIn = (code: number) => ranges.some(([low, high]) => code >= low && code <= high);
  return { letter: (code: number) => isIn(code) !== isNegated, end };
}

/**
 * Matches one name. Only the most recent `*` ever needs to backtrack, which avoids exponential
 * time.
 */
function matchesGlob(
  { letters, hasDot }: Glob,
  codes: readonly number[],
  effort: StepCounter,
): boolean {
  if (codes[0] === dot && !hasDot) return false;
  let at = 0;
  let position = 0;
  let star = -1;
  let taken = 0;
  for (let code = codes[0]; code !== undefined; code = codes[position]) {
    effort.steps += 1;
    const letter = letters[at];
    if (letter === '*') {
      star = at++;
      taken = position;
    } else if (letter?.(code)) {
      at++;
      position++;
    } else if (star >= 0) {
      at = star + 1;
      position = ++taken;
    } else return false;
  }
  while (letters[at] === '*') at++;
  return at === letters.length;
}
