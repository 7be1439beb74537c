/** Keeps a map bounded by evicting its least recently set entry. */

export function setNewest<Value>(
  map: Map<string, Value>,
  key: string,
  value: Value,
  sizeMax: number,
): void {
  map.delete(key);
  map.set(key, value);
  if (map.size > sizeMax) map.delete(map.keys().next().value ?? key);
}
