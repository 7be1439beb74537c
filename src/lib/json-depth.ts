/** Nobody nests deeper on purpose. */
const depthMax = 200;
/** What is shorter is read in no time, however deep it is. */
const shortLength = 32 << 10;

const quote = 34;
const backslash = 92;
const opening = new Set([91, 123]);
const closing = new Set([93, 125]);

/**
 * Is this JSON nested so deeply that to read it, or to collect what was read, would hold up the process for
 * half a minute? Brackets by the million take that long.
 */
export function isTooDeep(json: string): boolean {
  if (json.length <= shortLength) return false;
  let depth = 0;
  for (let at = 0; at < json.length; at++) {
    const code = json.charCodeAt(at);
    if (code === quote) at = endOfText(json, at + 1);
    else if (opening.has(code)) depth += 1;
    else if (closing.has(code)) depth -= 1;
    if (depth > depthMax) return true;
  }
  return false;
}

function endOfText(json: string, start: number): number {
  let at = start;
  while (at < json.length && json.charCodeAt(at) !== quote) {
    at += json.charCodeAt(at) === backslash ? 2 : 1;
  }
  return at;
}
