/** Parses the files that `--env-from` names. */
import { parseEnv } from 'node:util';
import { MusterError } from '../../lib/errors.ts';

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
  const text = textOf(bytes, path);
  const rest = text.replace(environmentLine, (known) => known.replace(/[^\n]/g, ''));
  const wrong = rest.split('\n').findIndex((line) => line.trim() !== '');
  if (wrong === -1) return parseEnv(text.replace(environmentLine, keepHash));
  // Report only the line number, because these files contain secrets.
  throw new MusterError('INVALID_ARGUMENT', '--env-from: invalid line in the file', {
    details: `${path} line ${wrong + 1}`,
    suggestion: 'use NAME=VALUE, or start a comment with #',
  });
}

/** Decodes UTF-8 and strips a byte order mark. */
function textOf(bytes: Uint8Array, path: string): string {
  try {
    return new TextDecoder('utf-8', { fatal: true }).decode(bytes);
  } catch {
    const isUtf16 = [0xfffe, 0xfeff].includes(((bytes[0] ?? 0) << 8) | (bytes[1] ?? 0));
    throw new MusterError('INVALID_ARGUMENT', '--env-from: the file is not valid UTF-8', {
      details: `${path} ${isUtf16 ? 'is UTF-16' : 'uses another encoding, perhaps Latin-1'}`,
      suggestion: `convert the file: iconv -f ${isUtf16 ? 'UTF-16' : 'LATIN1'} -t UTF-8 FILE`,
    });
  }
}
