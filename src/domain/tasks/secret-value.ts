/** Converts a file or pasted text to the value of a secret. */

/** Removes the newline that `echo` or an editor has added to a single line. Other text stays as it is. */
export function withoutLineEnd(text: string): string {
  return /^([^\r\n]*)\r?\n$/.exec(text)?.[1] ?? text;
}
