/** Detects excessively nested JSON before it is parsed. */

/** Legitimate documents never nest this deeply. */
const depthMax = 200;
/** Documents up to this length parse quickly at any depth. */
const shortLength = 32 << 10;

const quote = 34;
const backslash = 92;
const opening = new Set([91, 123]);
const closing = new Set([93, 125]);

/**
 * Returns whether JSON is nested too deeply to parse safely. Parsing and garbage-collecting
 * millions of nested brackets can block the process for half a minute.
 */
export function isTooDeep(json: string): boolean {
  if (json.length <= shortLength) return false;
  let depth = 0;
  for (let at = 0; at < json.length; at++) {
    const code = json.charCodeAt(at);
    if (code === quote) at = endOfString(json, at + 1);
    else if (opening.has(code)) depth += 1;
    else if (closing.has(code)) depth -= 1;
    if (depth > depthMax) return true;
  }
  return false;
}

function endOfString(json: string, start: number): number {
  let at = start;
  while (at < json.length && json.charCodeAt(at) !== quote) {
    at += json.charCodeAt(at) === backslash ? 2 : 1;
  }
  return at;
}
