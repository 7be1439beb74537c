/** Parses and formats byte sizes such as `512m` and `1.5 GiB`. */
import { MusterError } from './errors.ts';

const prefixes = ['', 'k', 'm', 'g', 't', 'p'];
const binaryNames = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'];

function invalid(text: string, details: string): MusterError {
  return new MusterError('INVALID_ARGUMENT', `'${text.slice(0, 64)}' is not a size`, {
    details,
    suggestion: 'write e.g. 512m, 1g or 1.5GiB (powers of 1024), 500MB (powers of 1000), or bytes',
  });
}

/**
 * Parses a size into whole bytes: `512m`, `1g` or `1.5GiB` (powers of 1024, as in Docker), `500MB`
 * (powers of 1000), or a plain number. Case-insensitive. Throws INVALID_ARGUMENT.
 */
export function parseSize(text: string): number {
  const match = /^(\d{1,16}(?:\.\d{1,16})?)([kmgtp]?)(i?b)?$/.exec(text.toLowerCase());
  if (!match)
    throw invalid(
      text,
      'expected a number and a unit: k, m, g, t or p, optionally followed by iB or B',
    );
  const [, number, prefix = '', suffix = ''] = match;
  if (suffix === 'ib' && prefix === '') throw invalid(text, 'the unit iB needs k, m, g, t or p');
  const base = suffix === 'b' ? 1000 : 1024;
  const bytes = Math.round(Number(number) * base ** prefixes.indexOf(prefix));
  if (!Number.isSafeInteger(bytes)) throw invalid(text, 'the size is too large');
  return bytes;
}

/** Formats a size for display: `0 B`, `512 MiB`, `1.5 GiB`. */
export function formatSize(sizeBytes: number): string {
  let value = Math.max(0, sizeBytes);
  let rank = 0;
  // 1023.95 and above would be shown as 1024 of the smaller unit.
  while (value >= 1023.95 && rank < binaryNames.length - 1) {
    value /= 1024;
    rank++;
  }
  const rounded = rank === 0 ? Math.round(value) : Math.round(value * 10) / 10;
  return `${rounded} ${binaryNames[rank]}`;
}

/** The error for a file that is larger than its reader accepts. */
export function fileTooLarge(name: string, bytesMax: number): MusterError {
  return new MusterError('INVALID_ARGUMENT', `${name} is too large`, {
    details: `the limit is ${formatSize(bytesMax)}`,
    suggestion: 'check that this is the right file, or split it',
  });
}
