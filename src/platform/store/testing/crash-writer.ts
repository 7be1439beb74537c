/**
 * A process that commits until it is killed: `crash-writer.ts PATH FIRST`. Each commit inserts a
 * task and a document with the same number, which is printed once the commit is acknowledged.
 */

import { createSqliteStore } from '../sqlite/store.ts';
import { insert, newTask, update } from './records.ts';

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
      { kind: 'document.put', collection: 'array-numbers', id: String(n), body: n },
    ]);
    process.stdout.write(`${n}\n`);
    await store.commit([update({ ...task, state: 'running' })]);
  }
}
await Promise.all(Array.from({ length: 100 }, writeForEver));
