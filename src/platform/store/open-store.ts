/** Opens the store that the configuration selects. */

import type { Clock } from '../../lib/ports/clock.ts';
import { isPostgresUrl, parsePostgresUrl } from './model.ts';
import type { SharedStore } from './ports.ts';
import type { Replica, SqliteStoreOptions } from './sqlite/store.ts';

/** A local SQLite store, or a store that all controllers share. */
export type ControllerStore = Replica | SharedStore;

export interface OpenStoreOptions extends SqliteStoreOptions {
  /** The `store` setting. `path` applies unless the setting is a PostgreSQL URL. */
  readonly setting: string;
  readonly clock: Clock;
  /** Reads `store_password_file`. It is called only for a PostgreSQL URL without a password. */
  readonly readPassword: () => Promise<string | null>;
  /** The cluster of this node. Undefined if the node is not yet a member. */
  readonly clusterId: string | undefined;
}

/**
 * Opens the store. A PostgreSQL store is a `SharedStore`, which accepts commits only once its lease has
 * been acquired. The engines are loaded lazily, to save memory on nodes that have no store. Rejects with
 * INVALID_CONFIG if the database belongs to another cluster.
 */
export async function openStore({
  setting,
  clock,
  readPassword,
  clusterId,
  ...options
}: OpenStoreOptions): Promise<ControllerStore> {
  if (!isPostgresUrl(setting)) {
    const { createSqliteStore } = await import('./sqlite/store.ts');
    const store = createSqliteStore(options);
    await store.open();
    return store;
  }
  const { createPostgresStore } = await import('./postgres/store.ts');
  const parsed = parsePostgresUrl(setting);
  const address = { ...parsed, password: parsed.password ?? (await readPassword()) };
  const store = createPostgresStore({
    address,
    clock,
    clusterId,
    acceptsLoss: options.acceptsLoss ?? false,
  });
  await store.open();
  return store;
}
