/** Parses the files that `--env-from` names. */
import { parseEnv } from 'node:util';
import { MusterError } from '../../lib/errors.ts';
import { decodeText } from '../../lib/text.ts';

/** Matches a comment, an empty line, or an assignment whose quoted value may span lines. */
const environmentLine =
  /^[ \t]*(#.*|(export[ \t]+)?[A-Za-z_][\w.-]*[ \t]*=[ \t]*("[^"]*".*|'[^']*'.*|`[^`]*`.*|.*))?$/gm;

/**
 * Quotes a value such as `a#b` (perhaps a password), which `parseEnv` would truncate at the `#`.
 */
function keepHash(line: string): string {
  const [, start, rest = ''] = /^([^=]*=[ \t]*)([^"'`\s].*)$/.exec(line) ?? [];
  const comment = rest.search(/\s#/);
  const value = (comment === -1 ? rest : rest.slice(0, comment)).trimEnd();
  const quote = ["'", '`', '"'].find((mark) => !value.includes(mark));
  const isUnchanged = start === undefined || !value.includes('#') || quote === undefined;
  return isUnchanged ? line : `${start}${quote}${value}${quote}`;
}

/** Parses an `--env-from` file. Throws INVALID_ARGUMENT for a line that is not an assignment. */
export function parseVariables(bytes: Uint8Array, path: string): NodeJS.Dict<string> {
  const text = decodeText(bytes, path);
  const rest = text.replace(environmentLine, (known) => known.replace(/[^\n]/g, ''));
  const wrong = rest.split('\n').findIndex((line) => line.trim() !== '');
  if (wrong === -1) return parseEnv(text.replace(environmentLine, keepHash));
  // Report only the line number, because these files contain secrets.
  throw new MusterError('INVALID_ARGUMENT', '--env-from: invalid line in the file', {
    details: `${path} line ${wrong + 1}`,
    suggestion: 'use NAME=VALUE, or start a comment with #',
  });
}
