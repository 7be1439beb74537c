/** Parses the JSON that a node or a repository has sent. */

/** The error of `JSON.parse` would quote the text, which may contain secrets. */
export function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}
