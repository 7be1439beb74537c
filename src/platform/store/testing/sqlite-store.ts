/** Test helpers that create temporary SQLite stores and clean them up. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import type { Store } from '../ports.ts';
import { createSqliteStore } from '../sqlite/store.ts';

const cleanups = new WeakMap<TestContext, (() => unknown)[]>();

/**
 * Like `context.after`, but runs cleanups in reverse order: a store closes before its directory is
 * removed.
 */
export function afterTest(context: TestContext, cleanup: () => unknown): void {
  const stack = cleanups.get(context) ?? [];
  if (stack.length === 0) {
    cleanups.set(context, stack);
    context.after(async () => {
      for (const one of stack.toReversed()) await one();
    });
  }
  stack.push(cleanup);
}

/** Creates a directory that is removed after the test. */
export function temporaryDirectory(context: TestContext): string {
  const directory = mkdtempSync(join(tmpdir(), 'store-sqlite-'));
  afterTest(context, () => rmSync(directory, { recursive: true }));
  return directory;
}

/** Creates an unopened store that is closed after the test. */
export function storeAt(context: TestContext, path: string): Store {
  const store = createSqliteStore({ path });
  afterTest(context, () => store.close());
  return store;
}

/** Opens a store in a new temporary directory. */
export async function temporaryStore(
  context: TestContext,
): Promise<{ store: Store; path: string }> {
  const path = join(temporaryDirectory(context), 'muster.db');
  const store = storeAt(context, path);
  await store.open();
  return { store, path };
}
