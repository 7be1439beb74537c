/**
 * The patterns of restic, relative to a directory. `*`, `?` and `[a-z]` match within a name, `**` matches any
 * number of directories, and a backslash escapes a character.
 */

/** Directories with this prefix belong to Muster, so no copy or backup includes or replaces them. */
export const workspacePrefix = '.muster-work-';

const token = /\\[^/]|\[\^?(?:[a-z]-[a-z]|[A-Z]-[A-Z]|\d-\d|[\w ~#@+,])+\]|[^\\[]/gsu;
/** The further bytes of a character in UTF-8. find(1) compares bytes, because names can be invalid text. */
const continuation = String.raw`\0200-\0277`;

export const literalPattern = (path: string): string => path.replace(/[\\*?[]/g, '\\$&');

/** Whether the path is relative, and has no empty name, `.` or `..`. */
export const isPlainPath = (path: string): boolean =>
  path.split('/').every((name) => !/^\.{0,2}$|\0/.test(name));

export function isPattern(text: string): boolean {
  const tokens: readonly string[] = text.match(token) ?? [];
  const ranges = tokens.flatMap((it) => it.match(/.-./g) ?? []);
  return (
    isPlainPath(text) &&
    tokens.join('') === text &&
    ranges.every((range) => range.charAt(0) <= range.charAt(2))
  );
}

function translate(text: string): string {
  if (text === '*') return '[^/]*';
  if (text === '?' || text.startsWith('[^'))
    return `[^/${text.slice(2, -1)}${continuation}][${continuation}]*`;
  if (text.startsWith('[')) return text;
  return text
    .replace(/^\\/, '')
    .replace(/[\\.*+?^$(){}|[]/, '\\$&')
    .replaceAll('\\', '\\\\');
}

/** An extended regular expression for the matching paths, from their first slash. `printf %b` decodes it. */
export function regexOf(patterns: readonly string[]): string {
  const ofName = (name: string) =>
    name === '**' ? '(/[^/]+)*' : `/${name.replace(token, translate)}`;
  // No path has an empty name.
  return `(${patterns.map((it) => it.split('/').map(ofName).join('')).join('|') || '//'})`;
}
