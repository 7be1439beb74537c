/**
 * Model-based property test: random command sequences must leave each store equal to `StoreModel`.
 */
import assert from 'node:assert/strict';
import type { TaskRecord } from '../../src/domain/tasks/records.ts';
import type { Retention, Store, Write } from '../../src/platform/store/ports.ts';
import { newAttempt, newAudit, newTask, taskId } from '../../src/platform/store/testing/records.ts';
import * as fc from '../support/properties.ts';
import { storeTest } from './store-engines.ts';
import { collections, contentOf, contentOfModel, StoreModel } from './store-model.ts';

/**
 * A small id range makes commands collide, producing duplicate inserts and updates of missing
 * tasks.
 */
const number = fc.integer({ min: 0, max: 11 });
const time = fc.option(fc.integer({ min: 0, max: 2 ** 42 }));
const count = fc.integer({ min: 0, max: 100 });
const words = fc
  .string({ unit: 'binary', maxLength: 20 })
  .map((text) => text.replaceAll('\0', ' ').toWellFormed());
const outcome = fc.option(
  fc.record({
    exit_code: fc.option(fc.integer({ min: 0, max: 255 })),
    execution_ms: fc.double({ min: 0, max: 1e9, noNaN: true }).map(Math.abs),
    reason: fc.string({ unit: 'binary' }),
  }),
);
const state = fc.constantFrom<TaskRecord['state']>('queued', 'running', 'completed', 'failed');

const task = fc
  .record({
    n: number,
    owner: words,
    state,
    reason: fc.option(words),
    cancelReason: fc.option(words),
    attempt: count,
    nodeId: fc.option(words),
    retries: count,
    losses: count,
    notBefore: time,
    startedAt: time,
    endedAt: time,
    outcome,
  })
  .map(({ n, ...changes }) => newTask(n, changes));
const body = fc.jsonValue().map((value): unknown => JSON.parse(JSON.stringify(value)));
const collection = fc.constantFrom(...collections);
const attempt = fc
  .record({ n: number, number: fc.integer({ min: 1, max: 4 }), reason: fc.option(words), outcome })
  .map(({ n, number: epoch, ...changes }) => newAttempt(n, epoch, changes));

const write: fc.Arbitrary<Write> = fc.oneof(
  fc.record({ kind: fc.constant('task.insert' as const), task }),
  fc.record({ kind: fc.constant('task.update' as const), task }),
  fc.record({ kind: fc.constant('task.delete' as const), id: number.map(taskId) }),
  fc.record({ kind: fc.constant('attempt.put' as const), attempt }),
  fc.record({ kind: fc.constant('document.put' as const), collection, id: words, body }),
  fc.record({ kind: fc.constant('document.delete' as const), collection, id: words }),
  fc.record({ kind: fc.constant('audit.append' as const), audit: number.map((n) => newAudit(n)) }),
);

type Command =
  | { readonly kind: 'commits'; readonly calls: readonly (readonly Write[])[] }
  | { readonly kind: 'prune'; readonly retention: Retention }
  | { readonly kind: 'reopen' };

const command: fc.Arbitrary<Command> = fc.oneof(
  {
    weight: 10,
    arbitrary: fc.record({
      kind: fc.constant('commits' as const),
      calls: fc.array(fc.array(write, { maxLength: 6 }), { minLength: 1, maxLength: 8 }),
    }),
  },
  {
    weight: 2,
    arbitrary: fc.record({
      kind: fc.constant('prune' as const),
      retention: fc.record({ finishedTasksMax: number, auditMax: number }),
    }),
  },
  { weight: 1, arbitrary: fc.constant({ kind: 'reopen' as const }) },
);

async function runBoth(store: Store, model: StoreModel, one: Command): Promise<void> {
  if (one.kind === 'commits') {
    const results = await Promise.allSettled(one.calls.map((call) => store.commit(call)));
    assert.deepEqual(
      results.map(({ status }) => status === 'fulfilled'),
      one.calls.map((call) => model.commit(call)),
    );
  } else if (one.kind === 'prune') {
    while ((await store.prune(one.retention)) > 0);
    model.prune(one.retention);
  } else {
    await store.close();
    await store.open();
  }
}

/** Empties a store, so that all runs can share one instance. */
async function empty(store: Store): Promise<void> {
  const writes: Write[] = [];
  for (const { id } of await store.activeTasks()) {
    writes.push({ kind: 'task.update', task: { ...newTask(0, { state: 'failed' }), id } });
  }
  for (const name of collections) {
    for (const { id } of await store.documents(name)) {
      writes.push({ kind: 'document.delete', collection: name, id });
    }
  }
  await store.commit(writes);
  while ((await store.prune({ finishedTasksMax: 0, auditMax: 0 })) > 0);
}

storeTest('the store matches the model after any sequence of commands', async (store) => {
  const commands = fc.array(command, { maxLength: 12 });
  await fc.assert(
    fc.property(commands, async (sequence) => {
      await empty(store);
      const model = new StoreModel();
      for (const one of sequence) {
        await runBoth(store, model, one);
        assert.deepEqual(await contentOf(store), contentOfModel(model));
      }
    }),
    { numRuns: 60 },
  );
});
