import { createSqliteStore } from '../sqlite/store.ts';
import { insert, newTask, update } from './records.ts';

/**
 * A process that is killed while it commits: `node test-crash-writer.ts PATH FIRST`. Each commit
 * inserts a task and puts a document of the same number; the number is printed once acknowledged.
 */
const [, , path = '', first = '0'] = process.argv;
const store = createSqliteStore({ path });
await store.open();

let next = Number(first);
async function writeForEver(): Promise<never> {
  for (;;) {
    const n = next++;
    const task = newTask(n);
    await store.commit([
      insert(task),
      { kind: 'document.put', collection: 'numbers', id: String(n), body: n },
    ]);
    process.stdout.write(`${n}\n`);
    await store.commit([update({ ...task, state: 'running' })]);
  }
}
await Promise.all(Array.from({ length: 100 }, writeForEver));
