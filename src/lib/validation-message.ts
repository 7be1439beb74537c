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

/** Describes common patterns in words instead of showing the regular expression. */
function describePattern(pattern: string): string {
  if (pattern === '^[^\\u0000]*$') return 'must not contain a NUL character';
  if (pattern.includes('\\.\\.')) {
    return 'must be a path inside the work directory: relative, without "..", backslash or NUL';
  }
  if (pattern.startsWith('^[A-Za-z0-9][A-Za-z0-9._-]*')) {
    return 'must begin with a letter or digit and have only letters, digits, ".", "_" and "-"';
  }
  if (pattern === '^/[^\\u0000]+$') return 'must be an absolute path, such as /data';
  if (pattern.startsWith('^[0-9a-f]{')) return `must be lower-case hex of the form ${pattern}`;
  return `must match ${pattern}`;
}

function article(type: string): string {
  return /^[aeio]/.test(type) ? `an ${type}` : type === 'null' ? 'null' : `a ${type}`;
}
