/** Tests the retention of backups, and the reading of untrusted manifests. */

import assert from 'node:assert/strict';
import { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import {
  incompleteSnapshots,
  readManifest,
  recordedSets,
  setsOf,
  tagsOf,
  targetOf,
} from './backup-format.ts';
import { expiredSets, retentionOf } from './retention.ts';

const snapshotsOf = (set: number, day: number, paths = ['/data', '/manifest']) =>
  paths.map((path) => ({
    id: `${set}${path}`,
    time: `2020-01-0${day}`,
    hostname: 'own',
    paths: [path],
    tags: [`set=0000000${set}`],
  }));

test('the tags of a set keep the spelling that existing repositories have', () => {
  for (const before of ['update', 'repair'] as const) {
    const set = {
      name: 'shop',
      id: '00000001',
      owner: 'YW5u',
      bytes: 7,
      isShrunk: true,
      live: ['ab'],
      before,
    };
    const tags =
      `muster=shop set=00000001 owner=YW5u bytes=7 shrunk before=${before} live=ab`.split(' ');
    assert.deepEqual(tagsOf(set), tags);
    assert.partialDeepStrictEqual(setsOf(snapshotsOf(1, 1).map((it) => ({ ...it, tags }))), [set]);
  }
});

test('recorded backups keep their order even if a clock was wrong', () => {
  const all = [
    ...snapshotsOf(1, 2),
    ...snapshotsOf(2, 3),
    ...snapshotsOf(3, 4, ['/data']),
    ...snapshotsOf(4, 1),
  ];
  const sets = recordedSets(all, ['1/data', '1/manifest', '4/data', '4/manifest']);
  assert.deepEqual(
    sets.map(({ data }) => data),
    ['1/data', '4/data'],
  );
  assert.deepEqual(incompleteSnapshots(all), ['3/data']);
});

test('each rule keeps the last backup of its periods, in the time zone of the schedule', () => {
  const retention = retentionOf({
    keep_last: 1,
    keep_daily: 2,
    keep_weekly: 3,
    keep_monthly: 3,
    keep_yearly: 2,
  });
  let sets: readonly { atMs: number; before: null }[] = [];
  for (let day = 0; day < 100; day++) {
    const all = [...sets, { atMs: Date.UTC(2029, 11, 31 + day, 20), before: null }];
    const expired = expiredSets(all, retention, 'Asia/Tokyo');
    sets = all.filter((it) => !expired.includes(it));
  }
  assert.deepEqual(
    sets.map(({ atMs }) => new Date(atMs).toISOString().slice(5, 10)),
    ['02-27', '03-30', '04-06', '04-08', '04-09'],
  );
});

test('a manifest is read in any chunks, and rejected if it is truncated or names a path', async () => {
  const blobs = [3, 0, 2].map((size_bytes) => ({ sha256: 'a'.repeat(64), size_bytes }));
  const manifest = {
    format: 1,
    owner: { name: 'user:anna', id: 'user:anna/1', role: 'admin' },
    kind: 'project',
    node: 'n',
    directories: [],
    parts: [],
    definition: null,
    secrets: [],
    blobs,
  };
  const read = async (...chunks: readonly string[]) => {
    const stored: string[] = [];
    await readManifest(Readable.from(chunks.map((it) => Buffer.from(it))), async (_hash, content) =>
      stored.push(await text(Readable.from(content))),
    );
    return stored;
  };
  const whole = `${JSON.stringify(manifest)}\na\nbcd`;
  for (const chunks of [[whole], whole.split('')])
    assert.deepEqual(await read(...chunks), ['a\nb', '', 'cd']);
  const parts = [
    {
      name: '../x',
      is_file: false,
      mounts: [],
      source: 'x',
      bytes: 0,
      consistent_bytes: 0,
      live: [],
      excluded: [],
    },
  ];
  for (const bad of ['', whole.slice(0, -1), `${JSON.stringify({ ...manifest, parts })}\nabcde`])
    await assert.rejects(read(bad), /damaged/);
});

test('a part goes only to storage that an admitted service mounts', () => {
  const mounts = [
    { source: '/srv/db', target: '/db', writable: true },
    { source: '/srv/share', target: '/share' },
  ];
  const at = (target: string) =>
    targetOf(
      {
        name: 'victim',
        is_file: false,
        mounts: [{ service: 'db', replica: 0, target, subpath: '' }],
      },
      [{ name: 'db', command: [], mounts, volumes: { own: '/v' } }],
    );
  assert.deepEqual(['/v', '/db', '/share', '/etc'].map(at), [
    { part: 'victim', service: 'db', volume: 'own' },
    { part: 'victim', service: 'db', mount: mounts[0], isFile: false },
    undefined,
    undefined,
  ]);
});
