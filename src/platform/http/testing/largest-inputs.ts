/** Derives the largest value of every text field from the schema of a request, for tests. */

/** The parts of JSON Schema that the OpenAPI document uses for requests. */
export interface Schema {
  readonly $ref?: string;
  readonly type?: string | readonly string[];
  readonly anyOf?: readonly Schema[];
  readonly enum?: readonly unknown[];
  readonly maxLength?: number;
  readonly maxItems?: number;
  readonly maxProperties?: number;
  readonly items?: Schema;
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly patternProperties?: Readonly<Record<string, Schema>>;
  readonly additionalProperties?: Schema | boolean;
}

export interface LargestInput {
  /** Such as `spec.env`. */
  readonly field: string;
  readonly value: unknown;
}

/**
 * Returns a copy of `base` for each text field, in which that field is as large as the schema allows, up to
 * `bytes`. A list or map appears twice: with the longest entries, and with the most entries.
 * @param schemas The targets of `$ref`, by name.
 */
export function largestInputs(
  schema: Schema,
  base: unknown,
  bytes: number,
  schemas: Readonly<Record<string, Schema>>,
): LargestInput[] {
  const within = (inner: Schema, value: unknown, size = bytes) =>
    largestInputs(inner, value, size, schemas);
  if (schema.$ref) return within(schemas[schema.$ref.replace(/.*\//, '')] ?? {}, base);
  if (schema.anyOf) return schema.anyOf.flatMap((option) => within(option, base));
  if (schema.properties)
    return Object.entries(schema.properties).flatMap(([name, inner]) =>
      within(inner, Object(base)[name]).map(({ field, value }) => ({
        field: field === '' ? name : `${name}.${field}`,
        value: { ...Object(base), [name]: value },
      })),
    );
  const [entry = schema.items ?? schema.additionalProperties] = Object.values(
    schema.patternProperties ?? {},
  );
  if (typeof entry === 'object') {
    const countMax = Math.min(schema.maxItems ?? schema.maxProperties ?? entriesMax, entriesMax);
    return [bytes / 4, bytes / countMax].flatMap((entryBytes) =>
      within(entry, undefined, entryBytes).map(({ field, value }) => {
        const fitting = Math.floor(bytes / JSON.stringify(value).length);
        const values = Array.from(
          { length: Math.min(countMax, Math.max(1, fitting)) },
          () => value,
        );
        const named = values.map((one, at) => [`a${at}`, one]);
        return { field, value: schema.items ? values : Object.fromEntries(named) };
      }),
    );
  }
  if (![schema.type].flat().includes('string') || schema.enum) return [];
  return [{ field: '', value: 'a'.repeat(Math.min(schema.maxLength ?? bytes, bytes)) }];
}

const entriesMax = 1000;
