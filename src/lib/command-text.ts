/** A command line that a POSIX shell would split into these words again. */
export function shellWords(words: readonly string[]): string {
  return words.map(quote).join(' ');
}

function quote(word: string): string {
  if (/^[A-Za-z0-9_@%+=:,./-]+$/.test(word)) return word;
  return `'${word.replaceAll("'", "'\\''")}'`;
}

/** Splits a command line as a shell does, but for what only a shell can do. Null: a quote has no end. */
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

/**
 * A command as people typed it: a line for the shell without the shell around it, and with the item in the
 * places that `muster map` gave a variable.
 */
export function commandText(command: readonly string[]): string {
  const [program = '', flag, script = '', name = 'sh', ...items] = command;
  if (flag !== '-c' || name !== 'sh' || !shell.test(program)) return shellWords(command);
  const itemsAt = /'"\$\{(\d+)\}"'|"\$\{(\d+)\}"|\$\{(\d+)\}/g;
  return script.replace(
    itemsAt,
    (all: string, ...[a, b, c]: readonly (string | undefined)[]) =>
      items[Number(a ?? b ?? c) - 1] ?? all,
  );
}
