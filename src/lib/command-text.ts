/** Quotes, splits and displays POSIX shell command lines. */

/** Joins words into a command line, quoted so that a POSIX shell splits it into the same words. */
export function shellWords(words: readonly string[]): string {
  return words.map(quote).join(' ');
}

function quote(word: string): string {
  if (/^[A-Za-z0-9_@%+=:,./-]+$/.test(word)) return word;
  return `'${word.replaceAll("'", "'\\''")}'`;
}

/**
 * Splits a command line using shell quoting rules, without expansion. Returns null for an unclosed
 * quote.
 */
export function splitWords(line: string): readonly string[] | null {
  const words: string[] = [];
  for (const [text, found] of line.matchAll(word)) {
    if (found !== undefined) words.push(found.replace(quoted, unquote));
    else if (text.trim() !== '') return null;
  }
  return words;
}

const word = /((?:[^\s'"\\]|\\[\s\S]|'[^']*'|"(?:[^"\\]|\\[\s\S])*")+)|\s+|[\s\S]/g;
const quoted = /\\([\s\S])|'([^']*)'|"((?:[^"\\]|\\[\s\S])*)"/g;

function unquote(_: string, escaped?: string, single?: string, double?: string): string {
  return escaped ?? single ?? double?.replace(/\\(["\\$`])/g, '$1') ?? '';
}

const shell = /^(?:.*\/)?(?:ba|da|z)?sh$/;

/** Returns the script of a command such as `sh -c SCRIPT`, without the assignments that `muster map` adds. */
export function scriptOf([program = '', flag, script = '']: readonly string[]): string | undefined {
  if (flag !== '-c' || !shell.test(program)) return undefined;
  return script.replace(/^muster_1=[^;]*; set --; /, '');
}

/**
 * Formats a command as the user typed it. Removes the `sh -c` wrapper and substitutes the items for
 * the variables that `muster map` inserted.
 */
export function commandText(command: readonly string[]): string {
  const [, , , name = 'sh', ...items] = command;
  const script = scriptOf(command);
  if (script === undefined || name !== 'sh') return shellWords(command);
  const itemsAt = /'"\$\{(?:muster_)?(\d+)\}"'|"\$\{(?:muster_)?(\d+)\}"|\$\{(?:muster_)?(\d+)\}/g;
  return script.replace(
    itemsAt,
    (all: string, ...[a, b, c]: readonly (string | undefined)[]) =>
      items[Number(a ?? b ?? c) - 1] ?? all,
  );
}

export type Command = readonly [program: string, ...args: string[]];

/** A change to the machine, and the command that reverses it. */
export interface Reversible {
  readonly apply: Command;
  readonly undo: Command;
}

/** Removes the comments and the indentation of a shell script that every launch copies. */
export function compactScript(script: string): string {
  return script.replace(/^\s*(#.*\n)?/gm, '');
}
