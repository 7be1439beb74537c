/** Conformance tests for shared stores: the leader lease, fencing, and commits with an unknown outcome. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { SharedStore } from '../../src/platform/store/ports.ts';
import {
  finishedTask,
  insert,
  newAudit,
  newTask,
  put,
  taskId,
} from '../../src/platform/store/testing/records.ts';
import type { FaultyProxy } from '../support/faulty-proxy.ts';
import { until } from '../support/until.ts';
import { sharedEngines } from './shared-store-engines.ts';

/** A lease that outlasts every test. */
const longMs = 3_600_000;
/** A lease whose expiry a test waits for. */
const shortMs = 500;
/** A deadline that a test waits for. A call that is expected to succeed within it is retried. */
const deadlineMs = 700;
const unavailable = { code: 'UNAVAILABLE' };
const keepNothing = { finishedTasksMax: 0, auditMax: 0 };

interface Controllers {
  open(this: void): Promise<SharedStore>;
  /** Opens a store that reaches the engine through a proxy. */
  openProxied(this: void, deadlineMs?: number): Promise<{ store: SharedStore; proxy: FaultyProxy }>;
  readonly commitMarker: string;
}

function sharedTest(name: string, body: (controllers: Controllers) => Promise<void>): void {
  for (const engine of sharedEngines) {
    test(`${engine.name}: ${name}`, async (context) => {
      const backend = await engine.create();
      const stores: SharedStore[] = [];
      context.after(async () => {
        await Promise.all(stores.map((store) => store.close()));
        await backend.remove();
      });
      const opened = async (store: SharedStore) => {
        stores.push(store);
        await store.open();
        return store;
      };
      await body({
        commitMarker: engine.commitMarker,
        open: () => opened(backend.connect()),
        async openProxied(ms) {
          const { store, proxy } = await backend.connectThroughProxy(ms);
          return { store: await opened(store), proxy };
        },
      });
    });
  }
}

function untilAcquired(store: SharedStore, nodeId: string, durationMs = longMs): Promise<number> {
  return until(
    `${nodeId} has the lease`,
    async () => (await store.lease.acquire(nodeId, durationMs)) ?? false,
  );
}

sharedTest(
  'exactly one of several controllers that start together acquires the lease',
  async ({ open }) => {
    const stores = await Promise.all([open(), open(), open()]);
    assert.equal(await stores[0].lease.holder(), null);
    const epochs = await Promise.all(
      stores.map((store, n) => store.lease.acquire(`node${n}`, longMs)),
    );
    const winner = epochs.findIndex((epoch) => epoch !== null);
    assert.equal(epochs.filter((epoch) => epoch !== null).length, 1);
    for (const [n, store] of stores.entries()) {
      assert.deepEqual(await store.lease.holder(), {
        nodeId: `node${winner}`,
        epoch: epochs[winner],
      });
      assert.equal(await store.lease.renew(), n === winner);
      assert.equal(await store.lease.acquire(`node${winner}`, longMs), null);
    }
  },
);

sharedTest(
  'only the leader writes, and a release hands over its commits at once',
  async ({ open }) => {
    const a = await open();
    const b = await open();
    await assert.rejects(a.commit([put('settings', 'early', 1)]), unavailable);
    const first = await untilAcquired(a, 'a');
    await a.commit([insert(finishedTask(1))]);
    await until('the standby reads the commit', () => b.task(taskId(1)));
    await assert.rejects(b.commit([put('settings', 'standby', 1)]), unavailable);
    await assert.rejects(b.prune(keepNothing), unavailable);
    await b.lease.release();
    await a.commit([insert(newTask(2))]);

    await a.lease.release();
    assert.equal(await b.lease.holder(), null);
    assert.equal(await a.lease.renew(), false);
    await assert.rejects(a.commit([put('settings', 'late', 1)]), unavailable);
    assert.ok(((await b.lease.acquire('b', longMs)) ?? 0) > first);
    assert.deepEqual(await b.activeTasks(), [newTask(2)]);
    assert.deepEqual(await b.documents('settings'), []);
    assert.equal(await b.prune(keepNothing), 1);
  },
);

sharedTest(
  'an expired lease can be neither renewed nor used, but can be acquired again',
  async ({ open }) => {
    const a = await open();
    const b = await open();
    const isFree = async () => (await b.lease.holder()) === null;
    const first = await untilAcquired(a, 'a', shortMs);
    await until('the lease has expired', isFree);
    await assert.rejects(a.commit([insert(newTask(1))]), unavailable);
    assert.ok((await untilAcquired(a, 'a', shortMs)) > first);
    await until('the lease has expired again', isFree);
    await until('the renewal fails', async () => !(await a.lease.renew()));
    assert.equal(await b.lease.holder(), null);
    await untilAcquired(a, 'a');
    await a.commit([insert(newTask(1))]);
  },
);

sharedTest('renewals keep the lease beyond its duration', async ({ open }) => {
  const a = await open();
  const b = await open();
  // A busy machine may miss a renewal, so try again with a new lease.
  await until('a lease has lasted for twice its duration', async () => {
    const epoch = await untilAcquired(a, 'a', shortMs);
    const endMs = performance.now() + 2 * shortMs;
    while (performance.now() < endMs) if (!(await a.lease.renew())) return false;
    return (await b.lease.holder())?.epoch === epoch;
  });
});

sharedTest(
  'a deposed leader changes nothing, even if its successor has the same node id',
  async ({ open }) => {
    const a = await open();
    const b = await open();
    const first = await untilAcquired(a, 'a', shortMs);
    const second = await untilAcquired(b, 'a');
    assert.ok(second > first);
    await b.commit([insert(finishedTask(1))]);
    await assert.rejects(a.prune(keepNothing), unavailable);
    await assert.rejects(a.commit([insert(newTask(2))]), unavailable);
    assert.equal(await a.lease.renew(), false);
    await a.lease.release();
    assert.deepEqual(await b.lease.holder(), { nodeId: 'a', epoch: second });
    assert.deepEqual(await b.taskCounts(), { completed: 1 });
  },
);

sharedTest(
  'a commit whose response is lost is acknowledged and stored once',
  async ({ openProxied, commitMarker }) => {
    const { store, proxy } = await openProxied();
    await untilAcquired(store, 'a');
    let faults = 0;
    proxy.plan(commitMarker, 'close-after-request', () => faults++);
    await store.commit([insert(newTask(1)), { kind: 'audit.append', audit: newAudit(1) }]);
    // An invalid commit reports its own error, whether or not it reaches the engine.
    proxy.plan(commitMarker, 'close-after-request');
    await assert.rejects(store.commit([insert(newTask(1))]), { code: 'CONFLICT' });
    await store.commit([insert(newTask(2))]);
    assert.equal(faults, 1);
    assert.equal((await store.audit({ offset: 0, limit: 1, isCounted: true })).total, 1);
    assert.equal(await store.lease.renew(), true);
  },
);

sharedTest(
  'a commit that reaches the engine late matches its reported outcome',
  async ({ openProxied, commitMarker }) => {
    const { store, proxy } = await openProxied();
    await untilAcquired(store, 'a');
    proxy.plan(commitMarker, 'hold-request');
    const [outcome] = await Promise.allSettled([
      store.commit([{ kind: 'audit.append', audit: newAudit(1) }]),
    ]);
    await proxy.deliverHeld();
    await store.commit([insert(newTask(1))]);
    const { total } = await store.audit({ offset: 0, limit: 1, isCounted: true });
    assert.equal(total, outcome.status === 'fulfilled' ? 1 : 0);
  },
);

sharedTest(
  'a commit from an old epoch that reaches the engine late is not stored',
  async ({ open, openProxied, commitMarker }) => {
    const { store, proxy } = await openProxied(deadlineMs);
    await untilAcquired(store, 'a', 4 * shortMs);
    proxy.plan(commitMarker, 'hold-request', () => {
      proxy.isPartitioned = true;
    });
    await assert.rejects(store.commit([insert(newTask(1))]), unavailable);
    const next = await open();
    await untilAcquired(next, 'b');
    await proxy.deliverHeld();
    await next.commit([insert(newTask(2))]);
    assert.deepEqual(await next.activeTasks(), [newTask(2)]);
  },
);

sharedTest(
  'a leader that cannot determine the outcome of a commit gives up the lease',
  async ({ open, openProxied, commitMarker }) => {
    const { store, proxy } = await openProxied(deadlineMs);
    const next = await open();
    await until('the engine has stored a commit without a response', async () => {
      await untilAcquired(store, 'a', 4 * shortMs);
      proxy.plan(commitMarker, 'drop-response', () => {
        proxy.isPartitioned = true;
      });
      await assert.rejects(store.commit([put('settings', 'unknown', 1)]), unavailable);
      return proxy.isPartitioned;
    });
    await assert.rejects(store.lease.holder(), unavailable);
    proxy.isPartitioned = false;
    assert.equal(await store.lease.renew(), false);
    await assert.rejects(store.commit([put('settings', 'later', 1)]), unavailable);
    await untilAcquired(next, 'b');
    assert.deepEqual(await next.documents('settings'), [{ id: 'unknown', body: 1 }]);
  },
);
