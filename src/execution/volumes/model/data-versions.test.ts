/** Tests when a source may replace its copy. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  type DataVersion,
  parseVersions,
  planRound,
  type RoundFacts,
  surplusOf,
} from './data-versions.ts';

const state = { generation: 5, epoch: 0, is_empty: false, is_read_only: false };
const db: DataVersion = { source: 'db', part: 'db', identity: 'a', ...state };
const files: DataVersion = { source: '/shop/files', part: 'files', identity: 'b', ...state };
const plan = (facts: Partial<RoundFacts>) =>
  planRound({
    copied: [db, files],
    current: [db, files],
    restored: [],
    acceptsSource: false,
    ...facts,
  });
const copying = (...setAside: readonly DataVersion[]) => ({ type: 'copy', setAside, rotated: [] });
const rotating = (...rotated: readonly DataVersion[]) => ({ ...copying(), rotated });
const photos = { ...files, generation: 0, is_read_only: true };

test('a source replaces its copy, also after transfers that failed', () => {
  assert.deepEqual(plan({}), copying());
  assert.deepEqual(plan({ current: [{ ...db, generation: 8 }, files] }), copying());
  assert.deepEqual(plan({ acceptsSource: true }), copying());
});

test('any source replaces a copy without files', () => {
  assert.deepEqual(plan({ copied: [] }), copying());
  assert.deepEqual(plan({ copied: [{ ...db, identity: 'c', is_empty: true }] }), copying());
});

test('an empty, new or older source holds the copy until its owner accepts it', () => {
  for (const [change, reason] of [
    [{ identity: 'c', is_empty: true }, 'db is empty'],
    [{ identity: 'c', generation: 9 }, 'db has been replaced or emptied'],
    [{ generation: 4, is_empty: true }, 'db is empty'],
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

test('an emptied directory is set aside next to intact data, and is otherwise held', () => {
  for (const change of [{ epoch: 6, is_empty: true }, { epoch: 6 }]) {
    const emptied = { ...db, ...change };
    assert.deepEqual(plan({ current: [emptied, files] }), rotating(db));
    assert.equal(plan({ current: [emptied, { ...files, ...change }] }).type, 'hold');
    for (const other of [photos, { ...files, is_empty: true }])
      assert.equal(plan({ copied: [db, other], current: [emptied, other] }).type, 'hold');
  }
});

test('a read-only directory that is empty or new is set aside without a hold', () => {
  assert.deepEqual(plan({ copied: [photos], current: [photos] }), copying());
  for (const change of [{ is_empty: true }, { identity: 'c' }])
    assert.deepEqual(
      plan({ copied: [photos], current: [{ ...photos, ...change }] }),
      rotating(photos),
    );
});

test('mounts in one enclosing directory are rotated separately', () => {
  const inbox = { ...db, source: 'db/inbox', identity: 'c' };
  const current = [{ ...db, epoch: 6 }, { ...inbox, epoch: 6 }, files];
  assert.deepEqual(plan({ copied: [db, inbox, files], current }), rotating(db, inbox));
});

test('rotation keeps the first, the newest and the largest other volume', () => {
  assert.deepEqual(surplusOf([1, 2, 3], Number), []);
  assert.deepEqual(surplusOf([1, 4, 90, 3, 2], Number), [4, 3]);
});
