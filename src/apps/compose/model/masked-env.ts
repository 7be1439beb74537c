/** Hides the secret values of an environment file, so that a user can edit its other lines. */
import { MusterError } from '../../../lib/errors.ts';
import { type EnvEntry, entriesOf } from './loader/env-file.ts';

export const hiddenValue = '<hidden>';

/** Each hidden value is searched for in the whole file. A file with more is not shown at all. */
const hiddenValuesMax = 200;

const maskOf = ({ name }: EnvEntry) =>
  name === undefined ? `# ${hiddenValue}` : `${name}=${hiddenValue}`;

/** The entries that set a secret, that a secret is computed from, or that repeat the value of either. */
function secretEntries(entries: readonly EnvEntry[], variables: readonly string[]) {
  const byName = Map.groupBy(entries, ({ name }) => name);
  const names = new Set(variables);
  // The loop also visits the names that it adds.
  for (const name of names) {
    for (const { value } of byName.get(name) ?? [])
      for (const [, other = ''] of value.matchAll(/\$\{?(\w+)/g)) names.add(other);
  }
  const own = new Set([...names].flatMap((name) => byName.get(name) ?? []));
  const values = [...own].flatMap(({ value }) => value || []);
  if (values.length > hiddenValuesMax) return undefined;
  const repeatsValue = ({ name = '', text }: EnvEntry) =>
    values.some((value) => text.includes(value, text.indexOf(name) + name.length));
  return new Set(entries.filter((entry) => own.has(entry) || repeatsValue(entry)));
}

/** @param variables The variables that supply secrets. */
export function maskEnvFile(text: string, variables: readonly string[]): string | undefined {
  const entries = entriesOf(text);
  const hidden = secretEntries(entries, variables);
  return hidden && entries.map((it) => (hidden.has(it) ? maskOf(it) : it.text)).join('\n');
}

/**
 * Puts the hidden entries of `stored` back into an edited result of `maskEnvFile`.
 * @throws INVALID_ARGUMENT if the stored file has no value for a hidden one.
 */
export function unmaskEnvFile(
  edited: string,
  stored: string,
  variables: readonly string[],
): string {
  const hidden = Map.groupBy(secretEntries(entriesOf(stored), variables) ?? [], maskOf);
  const restore = (entry: EnvEntry) => {
    if (entry.value !== hiddenValue && entry.text.trim() !== `# ${hiddenValue}`) return entry.text;
    const original = hidden.get(maskOf(entry))?.shift();
    if (original !== undefined) return original.text;
    throw new MusterError('INVALID_ARGUMENT', `the cluster has no value for ${maskOf(entry)}`, {
      suggestion: 'enter the value, or restore the earlier name of the variable',
    });
  };
  return entriesOf(edited).map(restore).join('\n');
}
