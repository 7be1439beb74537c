/** What JSON can say. */
export type Json =
  | null
  | boolean
  | number
  | string
  | readonly Json[]
  | { readonly [key: string]: Json };
export type JsonObject = { readonly [key: string]: Json };

/**
 * The one way of writing a value that is signed: RFC 8785. Keys in the order of their UTF-16 code units, no
 * white space, numbers and strings as `JSON.stringify` writes them. The caller vouches for the depth.
 */
export function canonicalJson(value: Json): string {
  if (isList(value)) return `[${value.map(canonicalJson).join(',')}]`;
  if (!isObject(value)) return JSON.stringify(value);
  const parts = Object.entries(value)
    .toSorted(([a], [b]) => (a < b ? -1 : 1))
    .map(([key, part]) => `${JSON.stringify(key)}:${canonicalJson(part)}`);
  return `{${parts.join(',')}}`;
}

/** The value of JSON text; undefined when it is none, or nested deeper than `depthMax`. Never throws. */
export function parseJson(text: string, depthMax: number): Json | undefined {
  try {
    // `JSON.parse` makes nothing else.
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

/** Readers of single fields from the network: the value when it is as it should be, else undefined. */

/** Text of at most `lengthMax` characters, none of them NUL. */
export function textField(value: Json | undefined, lengthMax: number): string | undefined {
  if (typeof value !== 'string' || value.length > lengthMax) return undefined;
  return value.includes('\0') ? undefined : value;
}

/** Lower-case hex of exactly so many bytes. */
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

/** A list of at most `lengthMax` items, each as `read` wants it. */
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
