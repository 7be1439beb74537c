/** Names the values of an item after the flags that receive them, such as `lr` for `--lr {1}`. */

import { commandText } from '../../../../lib/command-text.ts';
import { sweepLimits } from '../limits.ts';

export type Parameters = readonly (readonly [name: string, value: string])[];

/** `--NAME {1}`, `--NAME={1}` or `NAME={1}`. */
const namedPlaceholder =
  /(?:^|[\s'"])(?:--?([a-z][\w.-]{0,63})(?:=|\s+)|([a-z][\w.-]{0,63})=)['"]?\{(\d*)\}(?![^\s'";|&)])/gi;

/** Returns a function that names the values of the items of a command with placeholders. */
export function parametersFor(
  command: readonly string[],
): (values: readonly string[]) => Parameters {
  /** By position, which is empty for `{}`. */
  const flags = new Map<string, string>();
  for (const [, flag, variable = '', position = ''] of commandText(command).matchAll(
    namedPlaceholder,
  )) {
    const name = flag ?? variable;
    if (!flags.has(position) && !flags.values().some((it) => it === name))
      flags.set(position, name);
  }
  const cut = (value: string): string => value.slice(0, sweepLimits.valueLengthMax);
  return (values) => {
    if (values.length === 1 || values.length > sweepLimits.parametersMax)
      return [[flags.get('') ?? flags.get('1') ?? 'value', cut(values.join(' '))]];
    return values.map((value, at) => [flags.get(String(at + 1)) ?? `value${at + 1}`, cut(value)]);
  };
}
