const shortEscapes: Readonly<Record<string, string>> = { '\n': '\\n', '\r': '\\r', '\t': '\\t' };

/**
 * Everything that is not shown as itself: control characters (an escape sequence begins with one),
 * format characters (they turn the direction of text, or are invisible), lone surrogates, private and
 * unassigned characters, line and paragraph separators.
 */
const unprintable = /[\p{C}\p{Zl}\p{Zp}]/gu;

function escape(character: string): string {
  const code = character.codePointAt(0) ?? 0;
  const hex = code.toString(16);
  return shortEscapes[character] ?? (code < 0x100 ? `\\x${hex.padStart(2, '0')}` : `\\u{${hex}}`);
}

/**
 * The text as one line that cannot move a cursor, change a colour, or turn its neighbours around:
 * what is unprintable is written as an escape (`\n`, `\x1b`, `\u{202e}`). Idempotent.
 */
export function printable(text: string): string {
  return text.replace(unprintable, escape);
}
