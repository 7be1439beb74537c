/** Copies some of the properties of an object. */

/** Returns an object with only these properties. A property that the source lacks stays absent. */
export function pick<Source extends object, Key extends keyof Source>(
  source: Source,
  keys: readonly Key[],
): Pick<Source, Key> {
  const entries = keys.filter((key) => key in source).map((key) => [key, source[key]]);
  // The entries are exactly the listed properties of the source.
  return Object.fromEntries(entries) as Pick<Source, Key>;
}

type Defined<Fields> = { [Key in keyof Fields]?: Exclude<Fields[Key], undefined> };

/** Returns a copy without the properties whose value is undefined. */
export function definedFields<Fields extends object>(fields: Fields): Defined<Fields> {
  const entries = Object.entries(fields).filter(([, value]) => value !== undefined);
  // `Object.fromEntries` loses the key types.
  return Object.fromEntries(entries) as Defined<Fields>;
}

/** Returns the record's own value for a key, or undefined if the record, the key or the entry is absent. */
export function lookUp<Value>(
  record: Readonly<Partial<Record<string, Value>>> | undefined,
  key: string | null | undefined,
): Value | undefined {
  return record && typeof key === 'string' && Object.hasOwn(record, key) ? record[key] : undefined;
}
