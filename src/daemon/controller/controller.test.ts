/** Tests that closing a controller releases its resources. */
import assert from 'node:assert/strict';
import { readdirSync } from 'node:fs';
import { test } from 'node:test';
import { admitted } from '../../domain/testing.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import { createMemoryStore } from '../../platform/store/testing/memory-store.ts';
import { testControllerDeps } from '../testing/controller-deps.ts';
import { openController } from './controller.ts';

test('opening and closing a controller 200 times leaks no file descriptors or memory', async () => {
  const store = createMemoryStore();
  await store.open();
  const { controllerDeps: deps, release } = await testControllerDeps(store, createSystemClock());
  const openAndClose = async () => {
    const controller = await openController(store, deps);
    const { queue } = controller.modules.scheduler;
    const [task] = await queue.submit('local', [
      admitted({ command: ['true'], queue_if_unsatisfiable: true }),
    ]);
    await queue.cancel(task?.id ?? '', 'it was a test');
    await controller.close();
    return new WeakRef(queue);
  };
  await openAndClose();
  const handles = () => readdirSync('/proc/self/fd').length;
  const before = handles();
  const closed: WeakRef<object>[] = [];
  for (let i = 0; i < 200; i++) closed.push(await openAndClose());
  assert.ok(handles() <= before, `${handles()} open files, ${before} before`);
  await new Promise(setImmediate);
  Bun.gc(true);
  const left = closed.filter((controller) => controller.deref() !== undefined).length;
  // The garbage collector scans the stack conservatively, so a few may survive.
  assert.ok(left <= 5, `${left} of them are still in memory`);
  await store.close();
  await release();
});
