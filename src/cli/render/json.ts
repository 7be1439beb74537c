/** JSON output that is safe to print to a terminal. */

/**
 * Renders indented JSON. Control characters become `\u` escapes, which does not change the data.
 */
export function renderJson(data: unknown): string {
  return `${escapeControls(JSON.stringify(data, null, 2))}\n`;
}

/** Like `renderJson`, but on one line, for streams. */
export function renderJsonLine(data: unknown): string {
  return `${escapeControls(JSON.stringify(data))}\n`;
}

function escapeControls(text: string): string {
  return text.replace(/[\p{C}\p{Zl}\p{Zp}]/gu, (character) =>
    character === '\n' ? character : character.split('').map(unicodeEscape).join(''),
  );
}

function unicodeEscape(unit: string): string {
  return `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`;
}
