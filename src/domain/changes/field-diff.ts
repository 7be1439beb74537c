/** Compares two configurations field by field, and formats the result. */
import { printable } from '../../lib/printable.ts';

/** Null means that the field is not set. */
export interface FieldChange {
  readonly field: string;
  readonly before: string | null;
  readonly after: string | null;
}

function flatten(value: unknown, path: string, fields: Map<string, string>): Map<string, string> {
  if (value === undefined || value === null) return fields;
  const entries = typeof value === 'object' && !Array.isArray(value) ? Object.entries(value) : [];
  for (const [key, part] of entries) flatten(part, path === '' ? key : `${path}.${key}`, fields);
  if (entries.length === 0 && path !== '')
    fields.set(path, typeof value === 'string' && value !== '' ? value : JSON.stringify(value));
  return fields;
}

/** Nested fields get dotted names. A list is one value. */
export function diffFields(before: object | undefined, after: object | undefined): FieldChange[] {
  const old = flatten(before, '', new Map());
  const next = flatten(after, '', new Map());
  return [...new Set([...old.keys(), ...next.keys()])]
    .filter((field) => old.get(field) !== next.get(field))
    .toSorted()
    .map((field) => ({ field, before: old.get(field) ?? null, after: next.get(field) ?? null }));
}

export const hiddenValue = '(hidden)';

/** A shorter value of a secret occurs in other texts by chance. */
export const secretLengthMin = 4;

/** Replaces each occurrence of the secret values with `hiddenValue`. */
export function withoutSecrets(
  changes: readonly FieldChange[],
  values: readonly string[],
): FieldChange[] {
  // A value that is part of a longer one must not keep the rest of that one visible.
  const forms = values
    .map((value) => value.trim())
    .filter((value) => value.length >= secretLengthMin)
    .flatMap((value) => [value, JSON.stringify(value).slice(1, -1)])
    .toSorted((a, b) => b.length - a.length);
  const hide = (text: string | null) =>
    text && forms.reduce((result, form) => result.replaceAll(form, hiddenValue), text);
  return changes.map((it) => ({ ...it, before: hide(it.before), after: hide(it.after) }));
}

/** Hides the values that may be passwords, and the hashes from which a file could be guessed. */
export function withoutValues(changes: readonly FieldChange[]): FieldChange[] {
  return changes.map(({ field, before, after }) =>
    /^(env|build\.args|inputs|files|seeds|sync)\./.test(field)
      ? { field, before: before && hiddenValue, after: after && hiddenValue }
      : { field, before, after },
  );
}

export function describeChange({ field, before, after }: FieldChange): string {
  if (before === null) return printable(`+ ${field}: ${after}`);
  return printable(after === null ? `- ${field}: ${before}` : `~ ${field}: ${before} → ${after}`);
}
