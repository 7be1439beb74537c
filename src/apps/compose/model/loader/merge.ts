/** Merges normalised Compose documents, as in https://compose-spec.io (chapter 13). */
import type { Value } from './value.ts';

/** Lists that replace the earlier list instead of extending it. */
const replaced = /^services\.[^\0]*\.(command|entrypoint|healthcheck\.test)$/;

const field = (item: Value, key: string) => (item.isMapping ? item.get(key)?.data : undefined);
const target = (item: Value) => field(item, 'target') ?? field(item, 'source');

/** What identifies an item in each list of mappings. A later item replaces one with the same identity. */
const identities = new Map<string, (item: Value) => unknown>([
  ['volumes', target],
  ['devices', target],
  ['configs', target],
  ['secrets', target],
  ['env_file', (item) => field(item, 'path')],
  [
    'ports',
    (item) => ['host_ip', 'published', 'target', 'protocol'].map((key) => field(item, key)),
  ],
]);

/**
 * Merges `later` into `base`. The result contains no `!reset` values and no duplicate list items.
 * @param path The dotted path of both values; empty for documents.
 */
export function merge(base: Value | undefined, later: Value, path = ''): Value {
  const earlier = later.tag === 'override' ? undefined : base;
  if (later.data === null) {
    // A null variable has a meaning of its own: take the value from the environment.
    const isMeaningful = replaced.test(path) || /\.(environment|args)\./.test(path);
    return isMeaningful ? later : (earlier ?? later);
  }
  if (later.isMapping) {
    const entries = new Map(earlier?.isMapping ? earlier.entries() : []);
    for (const [key, value] of later.entries()) {
      if (value.tag === 'reset') entries.delete(key);
      else entries.set(key, merge(entries.get(key), value, path === '' ? key : `${path}.${key}`));
    }
    return (earlier?.isMapping ? earlier : later).with(entries);
  }
  if (!later.isList || replaced.test(path) || /\.x-|^x-|_start$|_stop$/.test(path)) return later;
  const identity = identities.get(path.slice(path.lastIndexOf('.') + 1));
  const items = new Map<string, Value>();
  for (const item of [...(earlier?.isList ? earlier.items() : []), ...later.items()]) {
    if (item.tag !== 'reset') items.set(JSON.stringify(identity?.(item) ?? item), item);
  }
  return later.with([...items.values()]);
}
