/** Salvages the valid part of a response. */
import type { JsonSchema, TSchema } from './schema.ts';
import { findViolation, isObject, type Violation } from './validate.ts';

/**
 * Removes the invalid entries from the lists and maps that are direct properties of an object, so that one
 * invalid entry does not invalidate the rest. Returns a copy, which still has to be checked with `matches`,
 * and the JSON Pointer of the violation in each removed entry.
 */
export function dropInvalidEntries(
  objectSchema: TSchema,
  value: unknown,
): { readonly value: unknown; readonly dropped: readonly string[] } {
  if (!isObject(value)) return { value, dropped: [] };
  const { properties = {} }: JsonSchema = objectSchema;
  const copy = { ...value };
  const dropped: string[] = [];
  for (const [name, schema] of Object.entries(properties)) {
    const entries = value[name];
    const { items, patternProperties } = schema;
    const keep = (pointer: string, violation: Violation | null) => {
      if (violation) dropped.push(pointer + violation.path);
      return violation === null;
    };
    if (items && Array.isArray(entries)) {
      copy[name] = entries.filter((entry, index) =>
        keep(`/${name}/${index}`, findViolation(items, entry)),
      );
    } else if (patternProperties && isObject(entries)) {
      copy[name] = Object.fromEntries(
        Object.entries(entries).filter(([key, entry]) =>
          keep(`/${name}`, findViolation(schema, { [key]: entry })),
        ),
      );
    }
  }
  return { value: copy, dropped };
}
