import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import type { Store } from '../../src/platform/store/ports.ts';
import { createSqliteStore } from '../../src/platform/store/sqlite/store.ts';
import { createMemoryStore } from '../../src/platform/store/testing/memory-store.ts';

/** One engine under test. */
export interface StoreEngine {
  readonly name: string;
  /** Does it keep its state in a place that a backup can be taken of? */
  readonly hasBackup: boolean;
  /** A store, not open yet, whose state is empty. */
  create(): Promise<StoreUnderTest>;
}

export interface StoreUnderTest {
  readonly store: Store;
  /** Deletes whatever the store has left, after it was closed. */
  remove(): Promise<void>;
}

const memory: StoreEngine = {
  name: 'memory',
  hasBackup: false,
  create: async () => ({ store: createMemoryStore(), remove: async () => {} }),
};

const sqlite: StoreEngine = {
  name: 'sqlite',
  hasBackup: true,
  create: async () => {
    const directory = await mkdtemp(join(tmpdir(), 'store-sqlite-'));
    return {
      store: createSqliteStore({ path: join(directory, 'muster.db') }),
      remove: () => rm(directory, { recursive: true }),
    };
  },
};

export const engines: readonly StoreEngine[] = [memory, sqlite];

/** One test per engine, with a store that is open and empty, and gone afterwards. */
export function storeTest(
  name: string,
  body: (store: Store, context: TestContext, engine: StoreEngine) => Promise<void>,
): void {
  for (const engine of engines) {
    test(`${engine.name}: ${name}`, async (context) => {
      const { store, remove } = await engine.create();
      context.after(async () => {
        await store.close();
        await remove();
      });
      await store.open();
      await body(store, context, engine);
    });
  }
}
