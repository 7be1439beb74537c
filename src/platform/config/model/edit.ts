/** Changes settings in the text of `muster.toml`, and keeps its comments and layout. */
import { parse, stringify } from 'smol-toml';
import { MusterError } from '../../../lib/errors.ts';
import type { SettingKey } from './settings.ts';

/** A setting that is not inside a table. */
type TopLevelKey = Exclude<SettingKey, `${string}.${string}`>;

/** Throws INVALID_CONFIG if the change would affect anything else, as with a multi-line value. */
export function withSetting(text: string, key: TopLevelKey, value: string): string {
  const line = stringify({ [key]: value }).trim();
  const lines = text.split('\n');
  const assignment = new RegExp(`^\\s*["']?${key}["']?\\s*=`);
  const index = key in parse(text) ? lines.findIndex((one) => assignment.test(one)) : -1;
  const edited = (index === -1 ? [line, ...lines] : lines.with(index, line)).join('\n');
  if (hasOnlyThisChange(text, edited, key, value)) return edited;
  throw new MusterError('INVALID_CONFIG', `cannot update ${key} in the configuration file`, {
    suggestion: `write the setting on a single line, such as: ${key} = "VALUE"`,
  });
}

function hasOnlyThisChange(text: string, edited: string, key: string, value: string): boolean {
  try {
    const { [key]: _old, ...before } = parse(text);
    const { [key]: written, ...after } = parse(edited);
    return written === value && stringify(before) === stringify(after);
  } catch {
    return false;
  }
}
