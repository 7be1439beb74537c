/** Canonical JSON for signing, and validators for fields of untrusted JSON. */

/** Any JSON value. */
export type Json =
  null | boolean | number | string | readonly Json[] | { readonly [key: string]: Json };
export type JsonObject = { readonly [key: string]: Json };

/**
 * Serialises a value for signing, according to RFC 8785: keys sorted by UTF-16 code unit, no
 * whitespace, and numbers and strings as in `JSON.stringify`. The caller must bound the nesting
 * depth.
 */
export function canonicalJson(value: Json): string {
  if (isList(value)) return `[${value.map(canonicalJson).join(',')}]`;
  if (!isObject(value)) return JSON.stringify(value);
  const parts = Object.entries(value)
    .toSorted(([a], [b]) => (a < b ? -1 : 1))
    .map(([key, part]) => `${JSON.stringify(key)}:${canonicalJson(part)}`);
  return `{${parts.join(',')}}`;
}

/**
 * Parses JSON. Returns undefined if it is invalid or nested deeper than `depthMax`. Never throws.
 */
export function parseJson(text: string, depthMax: number): Json | undefined {
  try {
    // `JSON.parse` returns only JSON values.
    const value = JSON.parse(text) as Json;
    return isShallow(value, depthMax) ? value : undefined;
  } catch {
    return undefined;
  }
}

export function isObject(value: Json | undefined): value is JsonObject {
  return typeof value === 'object' && value !== null && !isList(value);
}

export function isList(value: Json | undefined): value is readonly Json[] {
  return Array.isArray(value);
}

function isShallow(value: Json, depthLeft: number): boolean {
  if (typeof value !== 'object' || value === null) return true;
  if (depthLeft === 0) return false;
  return Object.values(value).every((part) => isShallow(part, depthLeft - 1));
}

// Each field validator below returns the value if it is valid, and undefined otherwise.

/** A string of at most `lengthMax` characters without NUL. */
export function textField(value: Json | undefined, lengthMax: number): string | undefined {
  if (typeof value !== 'string' || value.length > lengthMax) return undefined;
  return value.includes('\0') ? undefined : value;
}

/** A lower-case hex string that encodes exactly `bytes` bytes. */
export function hexField(value: Json | undefined, bytes: number): string | undefined {
  if (typeof value !== 'string' || value.length !== 2 * bytes) return undefined;
  return /^[0-9a-f]*$/.test(value) ? value : undefined;
}

export function integerField(
  value: Json | undefined,
  min: number,
  max: number,
): number | undefined {
  if (typeof value !== 'number' || !Number.isInteger(value)) return undefined;
  return value >= min && value <= max ? value : undefined;
}

export function numberField(value: Json | undefined, min: number, max: number): number | undefined {
  return typeof value === 'number' && value >= min && value <= max ? value : undefined;
}

/** An array of at most `lengthMax` items, all of which `read` accepts. */
export function listField<Item>(
  value: Json | undefined,
  lengthMax: number,
  read: (item: Json) => Item | undefined,
): readonly Item[] | undefined {
  if (!isList(value) || value.length > lengthMax) return undefined;
  const items: Item[] = [];
  for (const part of value) {
    const item = read(part);
    if (item === undefined) return undefined;
    items.push(item);
  }
  return items;
}
