/**
 * Lets a lookup take a key that may be absent, and then find nothing. Without these overloads, a caller would
 * have to substitute a key that is meant to miss, such as the empty string.
 */

interface ReadonlyMap<K, V> {
  get(key: K | null | undefined): V | undefined;
  has(key: K | null | undefined): boolean;
}

interface Map<K, V> {
  get(key: K | null | undefined): V | undefined;
  has(key: K | null | undefined): boolean;
}

interface ReadonlySet<T> {
  has(value: T | null | undefined): boolean;
}

interface Set<T> {
  has(value: T | null | undefined): boolean;
}

interface ReadonlyArray<T> {
  includes(value: T | null | undefined): boolean;
}

interface Array<T> {
  includes(value: T | null | undefined): boolean;
}
