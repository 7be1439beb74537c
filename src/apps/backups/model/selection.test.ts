/** Tests what a backup saves, and what fits on a disk. The model-based test covers whole histories. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Application } from '../../volumes/model/application.ts';
import { partNamesIn } from '../../volumes/model/part-names.ts';
import {
  resolveWords,
  type SelectionWords,
  selectionOf,
  undoScopeOf,
  wordsOf,
} from './selection.ts';
import { oversizedParts, planSpace, withDirectParts } from './space.ts';

const namesOf = (data: Application, deployedFrom = '/srv/shop') =>
  partNamesIn(data, [{ name: 'shop', deployedFrom }]);
const noWords = { exclude: [], live: [], include: [] };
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
  const names = namesOf(application);
  return selectionOf(application, names, resolveWords({ ...noWords, ...given }, names));
}

test('a read-only library is saved only if it is named', () => {
  assert.deepEqual(select({ live: ['*'] }).omittedLibraries, ['/srv/media']);
  for (const field of ['include', 'live'])
    assert.equal(select({ [field]: ['/srv/media'] }).data.paths.length, 3);
});

test('the undo of an update includes each written library that is not wholly live', () => {
  const undoFor = (...live: string[]) => undoScopeOf(select({ live, include: ['/srv/media'] }));
  assert.deepEqual(undoFor(), { include: ['/srv/inbox'] });
  assert.deepEqual(undoFor('/srv/inbox/photos'), { include: ['/srv/inbox'], skip_live: true });
  assert.deepEqual(undoFor('/srv/inbox'), { skip_live: true });
  assert.equal(undoFor('*'), undefined);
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

test('a saved path follows its directory, and never another one of the same name', () => {
  const mounting = (...sources: string[]) => ({
    services: [],
    volumes: [],
    paths: sources.map((source) => ({ source, target: source, writable: true })),
  });
  const words = { ...noWords, exclude: ['./data', './a[1]/*.log'] };
  const settings = resolveWords(words, namesOf(mounting('/srv/shop/data', '/srv/shop/a[1]')));
  const excludedIn = (source: string, directory?: string) =>
    selectionOf(mounting(source), namesOf(mounting(source), directory), settings).excludedIn(
      source,
    );
  assert.deepEqual(excludedIn('/srv/shop/postgres/data'), []);
  assert.deepEqual(excludedIn('/srv/shop/data/postgres'), []);
  assert.deepEqual(excludedIn('/srv/shop'), ['data', 'a\\[1]/*.log']);
  assert.deepEqual(excludedIn('/mnt/new/a[1]', '/mnt/new'), ['*.log']);
  const later = namesOf(mounting('/srv/shop/postgres/data'));
  assert.deepEqual(resolveWords(wordsOf(settings, later), later, settings), settings);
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
