/** Turns JSON Schema violations into messages for users. */
import { formatDuration } from './duration.ts';
import { formatSize } from './size.ts';
import type { Violation } from './validate.ts';

/** Describes the requirement that a value violates, for example `must be an integer`. */
export function describeViolation({ keyword, schema, path, name }: Violation): string {
  const limit = schema[keyword];
  switch (keyword) {
    case 'type':
      return `must be ${[schema.type].flat().map(String).map(article).join(' or ')}`;
    case 'enum':
      return `must be one of: ${(schema.enum ?? []).map(String).join(', ')}`;
    case 'const':
      return `must be ${JSON.stringify(limit)}`;
    case 'required':
      return `must have required field ${name}`;
    case 'additionalProperties':
      return `must not have the field ${name}`;
    case 'minLength':
      return limit === 1 ? 'must not be empty' : `must have at least ${limit} characters`;
    case 'maxLength':
      return `may have at most ${limit} characters`;
    case 'minItems':
      return `must have at least ${limit} items`;
    case 'maxItems':
      return `may have at most ${limit} items`;
    case 'uniqueItems':
      return 'must not contain duplicate items';
    case 'maxProperties':
      return `may have at most ${limit} fields`;
    case 'minimum':
      return `must be ${limit}${inUnits(path, limit)} or more`;
    case 'maximum':
      return `must be ${limit}${inUnits(path, limit)} or less`;
    case 'exclusiveMinimum':
      return `must be more than ${limit}`;
    case 'pattern':
      return describePattern(String(limit));
    default:
      return 'has an invalid format';
  }
}

/**
 * Returns a readable duration or size in parentheses for large `_ms` and `_bytes` values, or else
 * ''.
 */
export function inUnits(path: string, value: unknown): string {
  if (typeof value !== 'number' || !Number.isFinite(value)) return '';
  if (path.endsWith('_ms') && value >= 1000) return ` (${formatDuration(value)})`;
  return path.endsWith('_bytes') && value >= 1024 ? ` (${formatSize(value)})` : '';
}

/** The requirements of patterns that are more than a list of characters. */
const patternTexts = new Map([
  ['^[^\\u0000]*$', 'must not contain a NUL character'],
  ['^[^\\u0000]+$', 'must not be empty or contain a NUL character'],
  ['^/[\\x21-\\x7e]*$', 'must be a URL path without spaces, such as /ready'],
  ['^(/\\.?[\\w~@:+-][\\w.~@:+-]*)+/?$', 'must be a URL path, such as /hooks'],
  ['^(ssh|ecdsa)-[\\w-]+ [\\w+/=]+( [ -~]*)?$', 'must be a public key, such as ssh-ed25519 AAAA…'],
  ['^(user|key):[^\\s/,]{1,120}$', 'must be user:NAME or key:NAME'],
  ['^\\w[\\w.@-]{0,63}$', 'must be a Unix user name or id'],
  [
    '^\\w[\\w.@-]{0,63}(:\\w[\\w.@-]{0,63})?$',
    'must be a Unix user name or id, optionally followed by :GROUP',
  ],
  [
    '^[a-z0-9]([a-z0-9-]*[a-z0-9])?$',
    'must have only lower-case letters, digits and "-", and must not begin or end with "-"',
  ],
  [
    '^[A-Za-z0-9][A-Za-z0-9._-]{0,62}=[A-Za-z0-9._-]{0,63}$',
    'must be NAME=VALUE, each with at most 63 letters, digits, ".", "_" and "-"',
  ],
  [
    '^([A-Za-z_][A-Za-z0-9_]*|/run/secrets/[A-Za-z0-9][A-Za-z0-9._-]*|registry:[A-Za-z0-9._:-]+)$',
    'must be the name of a variable, a file in /run/secrets, or registry:HOST',
  ],
]);

/** Describes a pattern in words. Only patterns of values that programs generate are shown as they are. */
function describePattern(pattern: string): string {
  const known = patternTexts.get(pattern) ?? describeNamePattern(pattern);
  if (known !== undefined) return known;
  if (pattern.includes('\\.\\.')) {
    return 'must be a path inside the work directory: relative, without "..", backslash or NUL';
  }
  if (pattern.startsWith('^/')) return 'must be an absolute path, such as /data';
  if (pattern.startsWith('^[0-9a-f]{')) return `must be lower-case hex of the form ${pattern}`;
  return `must match ${pattern}`;
}

/** A class for the first character, and one for the others. Each has letters, digits and punctuation. */
const namePattern = /^\^\[(A-Z)?a-z(0-9)?(_?)\]\[(?:A-Z)?a-z0-9([._:/@+-]*)\](?:\*|\{0,(\d+)\})\$$/;

function describeNamePattern(pattern: string): string | undefined {
  const match = namePattern.exec(pattern);
  if (match === null) return undefined;
  const [, upperCase, digit, underscore, punctuation = '', othersMax] = match;
  const letter = upperCase ? 'letter' : 'lower-case letter';
  const first = [letter, digit && 'digit', underscore && '"_"'];
  const others = [`${letter}s`, 'digits', ...Array.from(punctuation, (sign) => `"${sign}"`)];
  const length = othersMax ? `, at most ${Number(othersMax) + 1} in all` : '';
  return `must begin with a ${listOf(first, 'or')} and have only ${listOf(others, 'and')}${length}`;
}

function listOf(words: readonly (string | undefined)[], conjunction: string): string {
  return words
    .filter(Boolean)
    .join(', ')
    .replace(/, (?!.*, )/, ` ${conjunction} `);
}

function article(type: string): string {
  return /^[aeio]/.test(type) ? `an ${type}` : type === 'null' ? 'null' : `a ${type}`;
}
