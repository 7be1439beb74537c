/** Escapes untrusted text for safe display in terminals and logs. */

const shortEscapes: Readonly<Record<string, string>> = { '\n': '\\n', '\r': '\\r', '\t': '\\t' };

/**
 * Characters that do not display as themselves: control characters (which start escape sequences),
 * format characters (invisible, or changing text direction), lone surrogates, private-use and
 * unassigned characters, and line and paragraph separators.
 */
const unprintable = /[\p{C}\p{Zl}\p{Zp}]/gu;

function escape(character: string): string {
  const code = character.codePointAt(0) ?? 0;
  const hex = code.toString(16);
  return shortEscapes[character] ?? (code < 0x100 ? `\\x${hex.padStart(2, '0')}` : `\\u{${hex}}`);
}

/**
 * Returns the text as one line that cannot move the cursor, change colours or reorder nearby text.
 * Unprintable characters are escaped (`\n`, `\x1b`, `\u{202e}`). Idempotent.
 */
export function printable(text: string): string {
  return text.replace(unprintable, escape);
}

/** Escapes the control characters of a text, except newlines, tabs and the sequences that set a colour. */
export function withoutControls(text: string): string {
  // oxlint-disable-next-line eslint/no-control-regex -- a colour sequence starts with ESC
  return text.replace(/(?!\x1b\[[\d;]*m)[^\P{Cc}\n\t]/gu, escape);
}
