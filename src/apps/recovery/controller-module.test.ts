/** Tests that a promotion from a backup revives no access that ended after that backup. */
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { until } from '../../../tests/support/until.ts';
import type { CollectionName } from '../../domain/cluster/collection-names.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import type { Store, Write } from '../../platform/store/ports.ts';
import { createMemoryStore } from '../../platform/store/testing/memory-store.ts';
import { recoveryModule } from './controller-module.ts';
import type { SealedState } from './model/link-messages.ts';

const write = (key: string, body?: object): Write => {
  const [collection, id] = key.split('/') as [CollectionName, string];
  return body
    ? { kind: 'document.put', collection, id, body }
    : { kind: 'document.delete', collection, id };
};

const backup = {
  'users/ann': { role: 'admin' },
  'users/bob': { role: 'admin' },
  'users/eve': { role: 'admin' },
  'api_keys/kept': { name: 'kept', expiresAt: null },
  'api_keys/ci': { name: 'ci', role: 'admin', createdAt: 1, expiresAt: null },
  'api_keys/laptop': { isLogin: true, expiresAt: null },
  [`sessions/${'a'.repeat(64)}`]: { expiresAt: 9 },
};

async function restored(): Promise<Store> {
  const store = createMemoryStore();
  await store.open();
  await store.commit(Object.entries(backup).map(([key, body]) => write(key, body)));
  return store;
}

/** Starts a controller with one connected worker, which has the state `kept`. */
async function startController(
  t: TestContext,
  store: Store,
  generation: number,
  kept?: SealedState,
) {
  const sent: SealedState[] = [];
  let onCommit: (writes: readonly Write[]) => void = () => {};
  const context = {
    store,
    clock: createSystemClock(),
    log: { warn() {} },
    secretBox: { seal: (_: string, text: string) => text, open: (_: string, text: string) => text },
    archiver: { onCommit: (listener: typeof onCommit) => ((onCommit = listener), () => {}) },
    backupSettings: { isEnabled: true },
    leadership: { knownSet: () => ({ generation }) },
    stateFile: { read: async () => kept ?? null },
  };
  const deps = {
    links: { get: () => ({ send: ({ data }: { data: SealedState }) => sent.push(data) }) },
    nodeDirectory: { live: () => ({ registration: { service_state: {} } }) },
    volumes: { all: [] },
    trustedWorkers: () => [{ id: 'worker' }],
    caState: () => ({ caFingerprint: 'ca' }),
  };
  const module = recoveryModule(Object(context), Object(deps));
  await module.start?.();
  t.after(() => module.stop?.());
  /** Resolves with the state that the worker receives. */
  return async (...writes: Write[]) => {
    await store.commit(writes);
    onCommit(writes);
    return await until('the worker has a state', () => sent.at(-1));
  };
}

async function revokeAfterBackup(t: TestContext): Promise<SealedState> {
  const commit = await startController(t, await restored(), 1);
  return await commit(
    write('users/eve'),
    write('users/bob', { role: 'viewer' }),
    write('api_keys/ci'),
    write('api_keys/laptop', { isLogin: true, expiresAt: 5 }),
    write(`sessions/${'a'.repeat(64)}`),
  );
}

async function contentsOf(store: Store, name: CollectionName) {
  return Object.fromEntries((await store.documents(name)).map(({ id, body }) => [id, body]));
}

test('removals, demotions and logouts after the backup survive a promotion', async (t) => {
  const store = await restored();
  await startController(t, store, 2, await revokeAfterBackup(t));
  assert.deepEqual(await contentsOf(store, 'users'), {
    ann: { role: 'admin' },
    bob: { role: 'viewer' },
  });
  assert.deepEqual(await contentsOf(store, 'api_keys'), {
    kept: backup['api_keys/kept'],
    laptop: { isLogin: true, expiresAt: 5 },
  });
  assert.deepEqual(await contentsOf(store, 'sessions'), {});
  assert.deepEqual(await contentsOf(store, 'former_keys'), { ci: { role: 'admin', createdAt: 1 } });
});

test('a state that arrives late keeps the keys and the changes since the promotion', async (t) => {
  const store = await restored();
  await startController(t, store, 2);
  await store.commit([
    write('api_keys/new', { expiresAt: null }),
    write('users/bob', { role: 'guest' }),
  ]);
  await startController(t, store, 2, await revokeAfterBackup(t));
  assert.deepEqual(await contentsOf(store, 'users'), {
    ann: { role: 'admin' },
    bob: { role: 'guest' },
  });
  assert.deepEqual(Object.keys(await contentsOf(store, 'api_keys')).toSorted(), [
    'kept',
    'laptop',
    'new',
  ]);
});
