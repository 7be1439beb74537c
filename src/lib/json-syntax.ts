/** Locates syntax errors in JSON, because the errors of Bun's `JSON.parse` have no position. */

/** The tokens of RFC 8259, after optional white space. The token is empty at the end of the text. */
const tokens =
  /[ \t\r\n]*(?<token>(?<text>"(?:[ !#-[\]-\uFFFF]|\\["\\/bfnrt]|\\u[\da-fA-F]{4})*")|(?<scalar>true|false|null|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?)|[^]?)/gy;

/** Returns the 1-based line of the first syntax error, or null if the text is valid JSON. */
export function jsonErrorLine(source: string): number | null {
  /** The closing brackets of the open arrays and objects. */
  const open: string[] = [];
  let expected: 'value' | 'key' | ':' | ',' = 'value';
  let mayClose = false;
  let offset = 0;
  for (const { 0: match, index, groups: { token, text, scalar } = {} } of source.matchAll(tokens)) {
    if (token === '') {
      if (expected === ',' && open.length === 0) return null;
      break;
    }
    offset = index + match.length;
    if (mayClose && token === open.at(-1)) {
      open.pop();
      expected = ',';
    } else if (expected === 'value' && (token === '[' || token === '{')) {
      open.push(token === '[' ? ']' : '}');
      expected = token === '[' ? 'value' : 'key';
    } else if (expected === 'value' && (text ?? scalar) !== undefined) expected = ',';
    else if (expected === 'key' && text !== undefined) expected = ':';
    else if (expected === ':' && token === ':') expected = 'value';
    else if (expected === ',' && token === ',' && open.length > 0)
      expected = open.at(-1) === ']' ? 'value' : 'key';
    else break;
    mayClose = expected === ',' || token === '[' || token === '{';
  }
  return source.slice(0, offset).split('\n').length;
}
