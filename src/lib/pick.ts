/** Copies an allow-list of properties. */

/** Returns an object with only these properties. A property that the source lacks stays absent. */
export function pick<Source extends object, Key extends keyof Source>(
  source: Source,
  keys: readonly Key[],
): Pick<Source, Key> {
  const entries = keys.filter((key) => key in source).map((key) => [key, source[key]]);
  // The entries are exactly the listed properties of the source.
  return Object.fromEntries(entries) as Pick<Source, Key>;
}
