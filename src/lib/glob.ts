/**
 * Patterns for files as shells have them: `*`, `?` and `[a-z]` for letters of one name, `**` for any number
 * of folders. They come from others, so the time to match grows with the lengths of pattern and name alone,
 * and who matches is told what it took. A name that begins with a dot is only found by its dot.
 */

/** Counts comparisons, so that who asks can pause or give up. */
export interface Effort {
  steps: number;
}

type Letter = (code: number) => boolean;
interface Glob {
  readonly letters: readonly (Letter | '*')[];
  readonly hasDot: boolean;
}
/** What one name of a path must be: `**`, exactly this text, or like this. */
type Part = string | Glob;

/** Patterns that are being followed from folder to folder. */
export interface PatternPlace {
  readonly parts: readonly Part[];
  /** The parts that the next name may match, in order, each once. */
  readonly at: readonly number[];
}

/** The pattern that matches this path alone, and what is in it if it is a folder. */
export function exactPattern(path: string): string {
  return path.replace(/[*?[]/g, '[$&]');
}

/** Where patterns stand in the folder that they begin in; `..` leads nowhere. */
export function startPatterns(patterns: readonly string[]): readonly PatternPlace[] {
  return patterns.flatMap((pattern) => {
    const names = pattern.split('/').filter((name) => name !== '' && name !== '.');
    if (pattern.startsWith('/') || names.includes('..')) return [];
    // A folder stands for all that is in it.
    while (names.at(-1) === '**') names.pop();
    const parts = names.map(toPart);
    return [{ parts, at: skipping(parts, [0]) }];
  });
}

/** Is everything from here on meant? */
export function isReached({ parts, at }: PatternPlace): boolean {
  return at.includes(parts.length);
}

/** The only names that can match here; undefined when others can, too. */
export function plainNames(places: readonly PatternPlace[]): ReadonlySet<string> | undefined {
  const names = new Set<string>();
  for (const { parts, at } of places) {
    for (const index of at) {
      const part = parts[index];
      if (typeof part !== 'string' || part === '**') return undefined;
      names.add(part);
    }
  }
  return names;
}

/** Where the patterns stand behind this name; those that it does not match are gone. */
export function followPatterns(
  places: readonly PatternPlace[],
  name: string,
  effort: Effort,
): readonly PatternPlace[] {
  const next: PatternPlace[] = [];
  const codes = Array.from(name, codeOf);
  for (const { parts, at } of places) {
    const reached: number[] = [];
    for (const index of at) {
      const part = parts[index];
      effort.steps += 1;
      if (part === '**') {
        if (!name.startsWith('.')) reached.push(index);
      } else if (typeof part === 'object' ? matchesGlob(part, codes, effort) : part === name) {
        reached.push(index + 1);
      }
    }
    if (reached.length > 0) next.push({ parts, at: skipping(parts, reached) });
  }
  return next;
}

/** Does a pattern match the path, or a folder that it is in? */
export function matchesPatterns(patterns: readonly string[], path: string): boolean {
  const effort = { steps: 0 };
  let places = startPatterns(patterns);
  for (const name of path.split('/')) {
    if (places.some(isReached)) return true;
    places = followPatterns(places, name, effort);
  }
  return places.some(isReached);
}

/** `**` may also stand for no folder at all. */
function skipping(parts: readonly Part[], at: readonly number[]): readonly number[] {
  const all = new Set<number>();
  for (let index of at) {
    all.add(index);
    while (parts[index] === '**') all.add(++index);
  }
  return [...all];
}

function toPart(name: string): Part {
  if (name === '**' || !/[*?[]/.test(name)) return name;
  const codes = Array.from(name, codeOf);
  const letters: (Letter | '*')[] = [];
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

/** `[a-z_]` or `[!a-z_]`, a `]` first being one of the letters; undefined when it has no end. */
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

/** Of all `*` only the last ever has to take one letter more: so there is no way back to earlier ones. */
function matchesGlob({ letters, hasDot }: Glob, codes: readonly number[], effort: Effort): boolean {
  if (codes[0] === dot && !hasDot) return false;
  let at = 0;
  let place = 0;
  let star = -1;
  let taken = 0;
  for (let code = codes[0]; code !== undefined; code = codes[place]) {
    effort.steps += 1;
    const letter = letters[at];
    if (letter === '*') {
      star = at++;
      taken = place;
    } else if (letter?.(code)) {
      at++;
      place++;
    } else if (star >= 0) {
      at = star + 1;
      place = ++taken;
    } else return false;
  }
  while (letters[at] === '*') at++;
  return at === letters.length;
}
