/** Turns the placeholders of `--header`, such as `{sample/.}`, into positions, such as `{2/.}`. */

import { MusterError } from '../../lib/errors.ts';

type Words = readonly string[];

/** The column names of all lists, in the order of the values. */
export interface Header {
  readonly names: Words;
  /** The lines that the names were read from, such as `line 1 of samples.csv`. */
  readonly origin: string;
}

/** `${name}` is a variable of the shell. */
const braces = /(?<!\$)\{([^{}]+)\}/g;
const pathPart = /(?:\/\/|\/\.|\/|\.)$/;
const looksLikeName = /^\p{L}[\p{L}\p{M}\p{N}_-]*(?: [\p{L}\p{M}\p{N}_-]+)*$/u;

const folded = (name: string) => name.trim().normalize().toLowerCase();

/**
 * Replaces the column names in a command's word or in a path. Throws INVALID_ARGUMENT for a name that
 * matches no column or several, which GNU parallel would pass on as text.
 */
export function withPositions(template: string, { names, origin }: Header): string {
  const positionsOf = (name: string): readonly number[] => {
    const matching = (matches: (other: string) => boolean) =>
      names.flatMap((other, at) => (matches(other) ? [at + 1] : []));
    const exact = matching((other) => other === name);
    if (exact.length > 0 || name !== name.trim()) return exact;
    return matching((other) => folded(other) === folded(name));
  };
  return template.replace(braces, (word, inner: string) => {
    const name = positionsOf(inner).length > 0 ? inner : inner.replace(pathPart, '');
    if (/^[#./]*$/.test(name)) return word;
    const [position, second] = positionsOf(name);
    if (second !== undefined) {
      throw new MusterError('INVALID_ARGUMENT', `${word} matches several columns in ${origin}`, {
        suggestion: `rename one of them, or write {${position}} or {${second}}`,
      });
    }
    if (position !== undefined) return `{${position}${inner.slice(name.length)}}`;
    if (!looksLikeName.test(name)) return word;
    throw new MusterError('INVALID_ARGUMENT', `${word} matches no column in ${origin}`, {
      details: `the header is: ${names.join(', ').slice(0, 500)}`,
      suggestion: `correct the name, add --csv to split the columns, or remove any title above the header; for literal braces, write { ${inner} }`,
    });
  });
}
