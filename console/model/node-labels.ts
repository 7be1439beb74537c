/** Converts the edited labels of a node to the changes that the API takes. */
import { MusterError } from '../../src/lib/errors.ts';

/**
 * Returns `NAME=VALUE` for each label that is new or changed, and `NAME=` for each that was removed.
 * @throws INVALID_ARGUMENT if a value contains a space
 */
export function labelChanges(
  before: Readonly<Record<string, string>>,
  text: string,
): readonly string[] {
  const [spaced] = /[^\s,=]+=[^\s,=]+(?:[ \t]+[^\s,=]+)+(?=[ \t]*(?:[,\r\n]|$))/.exec(text) ?? [];
  if (spaced !== undefined)
    throw new MusterError('INVALID_ARGUMENT', `a label cannot contain a space: ${spaced}`, {
      suggestion: `write ${spaced.replaceAll(/\s+/g, '-')}`,
    });
  const words = text
    .replaceAll(/[ \t]*=[ \t]*/g, '=')
    .split(/[\s,]+/)
    .filter(Boolean);
  const names = new Set(words.map((word) => word.split('=')[0]));
  const present = new Set(Object.entries(before).map((label) => label.join('=')));
  return [
    ...Object.keys(before).flatMap((name) => (names.has(name) ? [] : `${name}=`)),
    ...words.filter((word) => !present.has(word)),
  ];
}
