/** Tests durability and locking with a writer process that is killed. */
import assert from 'node:assert/strict';
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { test } from 'node:test';
import { seed } from '../../../../tests/support/soak.ts';
import { Random } from '../../../lib/testing/random.ts';
import { taskId } from '../testing/records.ts';
import { storeAt, temporaryDirectory } from '../testing/sqlite-store.ts';

const writer = new URL('../testing/crash-writer.ts', import.meta.url).pathname;

function startWriter(path: string, first: number): ChildProcess {
  return spawn(process.execPath, [writer, path, String(first)], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
}

/**
 * Kills a writer after `killAfter` acknowledged commits, and returns all that were acknowledged.
 */
async function writeAndKill(path: string, first: number, killAfter: number): Promise<number[]> {
  const child = startWriter(path, first);
  assert.ok(child.stdout);
  const acknowledged: number[] = [];
  for await (const line of createInterface({ input: child.stdout })) {
    acknowledged.push(Number(line));
    if (acknowledged.length === killAfter) child.kill('SIGKILL');
  }
  return acknowledged;
}

test('kill -9 at any moment loses no acknowledged commit and leaves no partial commit', async (context) => {
  const path = join(temporaryDirectory(context), 'muster.db');
  const acknowledged: number[] = [];
  const random = new Random(seed);
  for (let round = 0; round < 8; round++) {
    const killAfter = random.integer(1, 3000);
    acknowledged.push(...(await writeAndKill(path, round * 1_000_000, killAfter)));

    const store = storeAt(context, path);
    await store.open();
    const tasks = new Set((await store.activeTasks()).map(({ id }) => id));
    const lost = acknowledged.filter((n) => !tasks.has(taskId(n)));
    assert.deepEqual(lost, [], `killed after ${killAfter} in round ${round}`);
    const documents = await store.documents('array-numbers');
    assert.deepEqual(new Set(documents.map(({ body }) => taskId(Number(body)))), tasks);
    await store.close();
  }
});

test('opening a database that another process has open fails and names that process', async (context) => {
  const path = join(temporaryDirectory(context), 'muster.db');
  const child = startWriter(path, 0);
  assert.ok(child.stdout);
  await once(child.stdout, 'data');
  const store = storeAt(context, path);
  await assert.rejects(store.open(), {
    code: 'CONFLICT',
    details: new RegExp(`^${path} is locked by process ${child.pid} .*crash-writer`),
  });
  const exited = once(child, 'exit');
  child.kill('SIGKILL');
  await exited;
  await store.open();
  assert.ok((await store.activeTasks()).length > 0);
});
