/** Tests of the delta encoding of live tables. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../../tests/support/properties.ts';
import { TableMirror } from '../../../client/table-mirror.ts';
import { LiveTable } from './live-table.ts';

interface Row {
  readonly id: string;
  readonly load: number;
  readonly tags: readonly string[];
}

const newTable = () => new LiveTable<Row>(['id', 'load', 'tags'], ({ id }) => id);
const row = (id: string, load: number, tags: readonly string[] = []): Row => ({ id, load, tags });
const byId = (rows: readonly Row[]) => rows.toSorted((a, b) => (a.id < b.id ? -1 : 1));

test('equal rows produce no update, even if they are new objects', () => {
  const table = newTable();
  table.update([row('a', 1, ['x']), row('b', 2)]);
  assert.equal(table.update([row('b', 2), row('a', 1, ['x'])]), null);
});

test('a few changes list their rows, and many changes send the whole column', () => {
  const table = newTable();
  table.update(['a', 'b', 'c'].map((id) => row(id, 1)));
  assert.deepEqual(table.update([row('a', 1), row('b', 5), row('c', 1)]), {
    changed: { load: { rows: [1], values: [5] } },
  });
  assert.deepEqual(table.update([row('a', 7), row('b', 8), row('c', 1)]), {
    changed: { load: { values: [7, 8, 1] } },
  });
});

test('the number of a removed row is reused', () => {
  const table = newTable();
  table.update([row('a', 1), row('b', 2)]);
  assert.deepEqual(table.update([row('b', 2)]), { removed: [0] });
  assert.deepEqual(table.snapshot().rows, [null, ['b', 2, []]]);
  assert.deepEqual(table.update([row('b', 2), row('c', 3)]), { added: [[0, ['c', 3, []]]] });
});

test('an update is not affected by later changes', () => {
  const table = newTable();
  const update = table.update([row('a', 1)]);
  table.update([row('a', 2)]);
  assert.deepEqual(update, { added: [[0, ['a', 1, []]]] });
});

const someRow = fc
  .tuple(
    fc.constantFrom('a', 'b', 'c', 'd', 'e', 'f'),
    fc.integer({ min: 0, max: 3 }),
    fc.array(fc.constantFrom('x', 'y'), { maxLength: 2 }),
  )
  .map(([id, load, tags]) => row(id, load, tags));
const someList = fc.uniqueArray(someRow, { selector: ({ id }) => id });

test('applying all updates to a snapshot reproduces the list', async () => {
  await fc.assert(
    fc.property(fc.array(someList, { maxLength: 8 }), fc.nat(7), (lists, joinedAt) => {
      const table = newTable();
      let mirror: TableMirror<Row> | undefined;
      for (const [at, list] of lists.entries()) {
        const update = table.update(list);
        // Round-trip through JSON, as on the wire.
        if (mirror && update) mirror.apply(JSON.parse(JSON.stringify(update)));
        if (at === joinedAt) {
          mirror = new TableMirror<Row>(JSON.parse(JSON.stringify(table.snapshot())));
        }
        if (mirror) assert.deepEqual(byId(mirror.rows), byId(list));
      }
    }),
  );
});

test('unchanged rows keep their object identity', () => {
  const table = newTable();
  table.update([row('a', 1), row('b', 2)]);
  const mirror = new TableMirror<Row>(JSON.parse(JSON.stringify(table.snapshot())));
  const [a, b] = mirror.rows;
  const update = table.update([row('a', 1), row('b', 3)]);
  assert.ok(update);
  mirror.apply(update);
  assert.equal(mirror.rows[0], a);
  assert.notEqual(mirror.rows[1], b);
});
