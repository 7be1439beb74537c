/**
 * Lets concurrent responses share one copy of a static file. The files need no authentication, so with a copy
 * per response, a client that never reads its responses could exhaust the node's memory.
 */
import { readFile, stat } from 'node:fs/promises';

const loading = new Map<string, Promise<Buffer>>();
/** Weak references, so that an idle node keeps no file in memory. */
const loaded = new Map<string, WeakRef<Buffer>>();
const collected = new FinalizationRegistry<string>((key) => {
  if (loaded.get(key)?.deref() === undefined) loaded.delete(key);
});

/** Calls `load` unless its result for this key is pending or still in memory. Do not modify the result. */
export async function loadShared(key: string, load: () => Promise<Buffer>): Promise<Buffer> {
  const known = loaded.get(key)?.deref() ?? loading.get(key);
  if (known !== undefined) return await known;
  const pending = load();
  loading.set(key, pending);
  try {
    const bytes = await pending;
    loaded.set(key, new WeakRef(bytes));
    collected.register(bytes, key);
    return bytes;
  } finally {
    loading.delete(key);
  }
}

/** Like `readFile`, but callers share the content until the file changes. */
export async function readSharedFile(path: string): Promise<Buffer> {
  const { size, mtimeMs } = await stat(path);
  return await loadShared(`${size} ${mtimeMs} ${path}`, () => readFile(path));
}
