/** Tests what a backup saves, what a restore leaves alone, and what fits on a disk. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Manifest } from './backup-format.ts';
import { leftAlone } from './restore-plan.ts';
import {
  checkWords,
  consistentLibrariesOf,
  type SelectionWords,
  selectionOf,
} from './selection.ts';
import { oversizedParts, planSpace, withDirectParts } from './space.ts';

const directories = ['/srv/shop'];
const application = {
  services: [],
  volumes: ['db'],
  paths: [
    { source: '/srv/shop/media', target: '/a' },
    { source: '/srv/media', target: '/b' },
    { source: '/srv/inbox', target: '/c', writable: true },
  ],
};

function select(given: Partial<SelectionWords>) {
  const words = { exclude: [], live: [], include: [], ...given };
  checkWords(application, directories, words);
  return selectionOf(application, directories, words);
}

test('a read-only library is saved only if it is named', () => {
  assert.deepEqual(select({ live: ['*'] }).omittedLibraries, ['/srv/media']);
  for (const field of ['include', 'live'])
    assert.equal(select({ [field]: ['/srv/media'] }).data.paths.length, 3);
});

test('the undo of an update names a library only if it is written and has no live path', () => {
  assert.deepEqual(consistentLibrariesOf(select({ include: ['/srv/media'] })), ['/srv/inbox']);
  assert.deepEqual(consistentLibrariesOf(select({ live: ['/srv/inbox/photos'] })), []);
});

test('words name parts, subdirectories and patterns, and a mistyped one is rejected', () => {
  const { data, excludedIn, liveIn } = select({
    exclude: ['/srv/inbox/', './media/*/cache', '*.tmp'],
    live: ['db/a', 'db/a/b'],
  });
  assert.deepEqual(
    data.paths.map(({ source }) => excludedIn(source)),
    [['*/cache', '**/*.tmp']],
  );
  assert.deepEqual(liveIn('db'), ['a']);
  assert.deepEqual(select({ live: ['media/a'] }).liveIn('/srv/shop/media'), ['a']);
  for (const word of ['cahce', './meida/*', 'db/../x', '!*.jpg', 'db/[z-a]', 'db/[a'])
    assert.throws(() => select({ exclude: [word] }), { code: 'INVALID_ARGUMENT' }, word);
});

test('a restore leaves a library and live data alone, unless they are empty', () => {
  // `leftAlone` reads no other field.
  const manifest = { kind: 'project', directories } as Manifest;
  const part = {
    name: 'p',
    is_file: false,
    bytes: 0,
    consistent_bytes: 0,
    live: ['a'],
    excluded: [],
    mounts: [],
  };
  const left = (is_empty: boolean, skipsLive: boolean) =>
    ['/srv/media', '/srv/shop/media'].map((source) =>
      leftAlone(manifest, { ...part, source }, { is_empty }, skipsLive).map(({ path }) => path),
    );
  assert.deepEqual(left(false, false), [[''], []]);
  assert.deepEqual(left(false, true), [[''], ['a']]);
  assert.deepEqual(left(true, true), [[], []]);
});

test('on a full disk, the database gets a stage and is set aside, and only the photos do not', () => {
  const factsOf = (bytes: number, disk = 'hdd') =>
    ({
      name: 'p',
      bytes,
      linked_bytes: 0,
      disk,
      can_snapshot: false,
      free_bytes: 125,
      workspace: '',
      is_file: false,
      is_empty: false,
      method: 'rename',
    }) as const;
  const all = [factsOf(500), factsOf(50), factsOf(50, 'ssd')];
  assert.deepEqual(oversizedParts(all), [factsOf(500)]);
  const plan = (method: 'rename' | 'copy') =>
    planSpace(all.map((facts) => ({ bytes: facts.bytes, facts: { ...facts, method } }))).map(
      ({ fits, inPlace }) => fits && inPlace.map(({ bytes }) => bytes),
    );
  assert.deepEqual(plan('rename'), [[500], []]);
  assert.deepEqual(plan('copy'), [false, []]);

  const direct = { disk: 'pool', can_snapshot: false, free_bytes: 100 };
  const onPool = (bytes: number, present = bytes) => ({
    bytes,
    facts: { ...factsOf(present, 'ssd'), method: 'copy between disks' as const, direct },
  });
  const planned = (...parts: readonly ReturnType<typeof onPool>[]) =>
    planSpace(withDirectParts(parts)).map(({ fits, inPlace }) => fits && inPlace.length);
  assert.deepEqual(planned(onPool(500), onPool(50)), [1, 0]);
  assert.deepEqual(planned(onPool(500, 300)), [false]);
});

test('without a project directory, an unknown word selects nothing', () => {
  const volume = { services: [], volumes: ['data'], paths: [] };
  const words = { exclude: ['typo', '*.tmp'], live: ['./photos'], include: [] };
  assert.deepEqual(selectionOf(volume, [], words).data, volume);
  assert.throws(() => checkWords(volume, [], words), /typo does not identify/);
});
