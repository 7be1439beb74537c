/** Tests when a source may replace its copy. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type DataVersion, parseVersions, planRound, type RoundFacts } from './data-versions.ts';

const db: DataVersion = { source: 'db', part: 'db', identity: 'a', generation: 5 };
const files: DataVersion = { source: '/shop/files', part: 'files', identity: 'b', generation: 5 };
const plan = (facts: Partial<RoundFacts>) =>
  planRound({
    copied: [db, files],
    current: [db, files],
    restored: [],
    acceptsSource: false,
    ...facts,
  });
const copying = (...setAside: readonly DataVersion[]) => ({ type: 'copy', setAside });

test('a source replaces its copy, also after transfers that failed', () => {
  assert.deepEqual(plan({}), copying());
  assert.deepEqual(plan({ current: [{ ...db, generation: 8 }, files] }), copying());
  assert.deepEqual(plan({ acceptsSource: true }), copying());
});

test('any source replaces a copy without files', () => {
  assert.deepEqual(plan({ copied: [] }), copying());
  assert.deepEqual(plan({ copied: [{ ...db, identity: null }] }), copying());
});

test('an empty, new or older source holds the copy until its owner accepts it', () => {
  for (const [change, reason] of [
    [{ identity: null }, 'db is empty'],
    [{ identity: 'c', generation: 9 }, 'db has been replaced or emptied'],
    [{ generation: 4 }, 'db is older than its copy'],
  ] as const) {
    const current = [{ ...db, ...change }, files];
    assert.deepEqual(plan({ current }), { type: 'hold', reason });
    assert.deepEqual(plan({ current, acceptsSource: true }), copying(db));
  }
});

test('a restore sets aside the copy of its volume, and accepts no other source', () => {
  const current = [db, files].map((version) => ({ ...version, identity: 'c' }));
  assert.deepEqual(plan({ restored: ['db'] }), copying(db));
  assert.deepEqual(plan({ restored: ['db'], current, copied: [db] }), copying(db));
  assert.equal(plan({ restored: ['db'], current }).type, 'hold');
});

test('data that the application no longer mounts is set aside', () => {
  assert.deepEqual(plan({ current: [db, { ...files, source: '/new/files' }] }), copying(files));
});

test('a node cannot name a part outside its copy', () => {
  assert.deepEqual(parseVersions(JSON.stringify([db])), [db]);
  assert.equal(parseVersions(JSON.stringify([{ ...db, part: '../db' }])), undefined);
});
