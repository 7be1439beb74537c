/** Tests the commit of an operation, its outcome after a restart, and its progress. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { waitForOperation } from '../../../client/operations.ts';
import { MusterError } from '../../../lib/errors.ts';
import { commitWith } from '../../../platform/store/controller/collection.ts';
import { createMemoryStore } from '../../../platform/store/testing/memory-store.ts';
import { progressText } from '../model/progress.ts';
import { DataOperations, type OperationContext, type Remainder } from './operations.ts';

const store = createMemoryStore();
await store.open();
let nowMs = 0;
const clock = { now: () => nowMs, wallNow: () => nowMs, after: () => () => {} };
const { signal } = new AbortController();
// Only the name of the caller is read.
const caller = { principal: { actor: 'user:ann' } } as never;
const newController = () =>
  new DataOperations({
    store,
    clock,
    access: { require() {}, may: () => true },
    log: { warn() {} },
    stopping: signal,
    asides: () => [],
    canUndoRestore: () => true,
  });

/** Starts a restore that never ends by itself. */
function startRestore(operations: DataOperations, name: string): Promise<OperationContext> {
  const subject = {
    name,
    by: { owner: 'user:ann', ownerId: '1' },
    covers: { services: [], volumes: [] },
  };
  return new Promise((resolve) => {
    operations.start(
      { kind: 'restore', ...subject },
      (context) => new Promise(() => resolve(context)),
    );
  });
}

test('an operation is either cancelled or committed, and only a committed one survives a restart', async () => {
  const first = newController();
  const early = await startRestore(first, 'early');
  const late = await startRestore(first, 'late');
  first.cancel(caller, 'early');
  assert.throws(() => early.stepToCommit(), /cancelled by user:ann/);
  await commitWith().commit(store, [], [late.stepToCommit({ activationId: 'copy' })]);
  assert.throws(() => first.cancel(caller, 'late'), /can only finish/);

  let second: DataOperations | undefined;
  const request = async (_route: string, { id }: { id: string }) => {
    if (!second) throw new MusterError('UNAVAILABLE', 'connection refused');
    return await second.wait(id, signal);
  };
  // The client sends only this request.
  const outcomes = first.list(caller).map(({ id }) => waitForOperation({ request } as never, id));
  const finished: Remainder[] = [];
  second = newController();
  await second.load(async (remainder) => {
    finished.push(remainder);
    return [];
  });
  assert.deepEqual(
    (await Promise.all(outcomes)).map(({ state }) => state),
    ['failed', 'succeeded'],
  );
  assert.deepEqual(finished, [{ activationId: 'copy' }]);
});

test('the rate and the time left are those of the current step', async () => {
  const operations = newController();
  const { begin, report } = await startRestore(operations, 'shop');
  const text = () => progressText(operations.show('shop').progress ?? assert.fail());
  nowMs += 60_000;
  begin('reading');
  report({ total_bytes: 8 << 20 });
  report({ bytes: 2 << 20 });
  nowMs += 2000;
  assert.equal(text(), 'reading, 2 MiB of 8 MiB, 1 MiB/s, 6s left');
  report({ bytes: 10 << 20 });
  assert.equal(text(), 'reading, 10 MiB, 5 MiB/s');
  begin('stopping');
  assert.equal(text(), 'stopping');
});

test("an operation on another user's volume does not block the service of that name", () => {
  const operations = newController();
  const start = (owner: string, volume: string) => {
    const subject = {
      name: 'db',
      by: { owner, ownerId: owner },
      covers: { services: [], volumes: [volume] },
    };
    operations.start({ kind: 'backup', ...subject }, () => new Promise(() => {}));
  };
  start('user:eve', 'db');
  start('user:ann', 'db-data');
  assert.throws(() => start('user:ben', 'db-data'), /still running/);
});
