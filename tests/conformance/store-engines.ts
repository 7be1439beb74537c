/** The store implementations under test, and a helper that runs a test against each of them. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import type { SharedStore, Store } from '../../src/platform/store/ports.ts';
import { createSqliteStore } from '../../src/platform/store/sqlite/store.ts';
import { createMemoryStore } from '../../src/platform/store/testing/memory-store.ts';
import { type SharedEngine, sharedEngines } from './shared-store-engines.ts';

/** A store implementation under test. */
export interface StoreEngine {
  readonly name: string;
  /** Whether the store persists its state and supports backups. */
  readonly hasBackup: boolean;
  /** Creates an empty store without opening it. */
  create(): Promise<StoreUnderTest>;
}

export interface StoreUnderTest {
  readonly store: Store;
  /** Deletes the store's files. Call it after closing the store. */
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

/** Runs a shared store as the only controller, which holds the lease while the store is open. */
function asLeader(engine: SharedEngine): StoreEngine {
  return {
    name: engine.name,
    hasBackup: true,
    create: async () => {
      const backend = await engine.create();
      return { store: acquiringOnOpen(backend.connect()), remove: () => backend.remove() };
    },
  };
}

function acquiringOnOpen(store: SharedStore): Store {
  const open = store.open.bind(store);
  return Object.assign(store, {
    async open() {
      await open();
      await store.lease.acquire('leader', 3_600_000);
    },
  });
}

export const engines: readonly StoreEngine[] = [memory, sqlite, ...sharedEngines.map(asLeader)];

/** Registers one test per engine. Each gets an open, empty store that is removed afterwards. */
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
