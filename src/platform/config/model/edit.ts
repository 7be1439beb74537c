/** Changes settings in the text of `muster.toml`, and keeps its comments and layout. */
import { parse, stringify, type TomlTable } from 'smol-toml';
import { MusterError } from '../../../lib/errors.ts';
import type { SettingKey } from './settings.ts';

/** Throws INVALID_CONFIG if the change would affect anything else, as with a multi-line value. */
export function withSetting(text: string, key: SettingKey, value: string): string {
  const [name = '', table] = key.split('.').toReversed();
  const lines = text.split('\n');
  // The setting goes below the header of its table. Without a header, it goes first, under its full name.
  const header = lines.findIndex((one) => one.replaceAll(/\s|#.*/g, '') === `[${table}]`);
  const written = header === -1 ? key : name;
  const line = stringify({ value }).trim().replace('value', written);
  const assignment = new RegExp(`^\\s*["']?${written}["']?\\s*=`);
  const end = lines.findIndex((one, at) => at > header && /^\s*\[/.test(one));
  const index = lines.findIndex(
    (one, at) => at > header && (end === -1 || at < end) && assignment.test(one),
  );
  const edited = (
    index === -1 ? lines.toSpliced(header + 1, 0, line) : lines.with(index, line)
  ).join('\n');
  if (hasOnlyThisChange(text, edited, key, value)) return edited;
  throw new MusterError('INVALID_CONFIG', `cannot update ${key} in the configuration file`, {
    suggestion: `write the setting on a single line, such as: ${key} = "VALUE"`,
  });
}

function hasOnlyThisChange(text: string, edited: string, key: string, value: string): boolean {
  try {
    const expected = settingsIn(parse(text)).set(key, value);
    const actual = settingsIn(parse(edited));
    return (
      actual.size === expected.size &&
      [...expected].every(([each, was]) => JSON.stringify(was) === JSON.stringify(actual.get(each)))
    );
  } catch {
    return false;
  }
}

/** Returns the values by their dotted keys. No setting is nested more than one level. */
function settingsIn(file: TomlTable): Map<string, unknown> {
  return new Map(
    Object.entries(file).flatMap(([name, value]): [string, unknown][] =>
      typeof value === 'object' && !Array.isArray(value)
        ? Object.entries(value).map(([inner, each]) => [`${name}.${inner}`, each])
        : [[name, value]],
    ),
  );
}
