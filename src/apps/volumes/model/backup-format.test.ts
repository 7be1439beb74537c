/** Tests the retention of backups, and the reading of untrusted manifests. */

import assert from 'node:assert/strict';
import { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { readManifest, receiverOf } from './backup-format.ts';
import { snapshotsOf as idsOf, planPruning } from './retention.ts';

const snapshotsOf = (set: number, day: number, paths = ['/data', '/manifest']) =>
  paths.map((path) => ({
    id: `${set}${path}`,
    time: `2020-01-0${day}`,
    hostname: 'own',
    paths: [path],
    tags: [`set=0000000${set}`],
  }));

test('retention counts complete backups, and spares the latest one', () => {
  const all = [
    ...snapshotsOf(1, 2),
    ...snapshotsOf(2, 3),
    ...snapshotsOf(3, 4, ['/data']),
    ...snapshotsOf(4, 1),
  ];
  const expired = (latest: string) => {
    const plan = planPruning(all, { last: 2 }, latest);
    return [...plan.expired.flatMap(idsOf), ...plan.incomplete];
  };
  assert.deepEqual(expired('00000004'), ['1/data', '1/manifest', '3/data']);
  assert.deepEqual(expired('00000003'), []);
});

test('a manifest is read in any chunks, and rejected if it is truncated or names a path', async () => {
  const blobs = [3, 0, 2].map((size_bytes) => ({ sha256: 'a'.repeat(64), size_bytes }));
  const manifest = {
    format: 1,
    owner: { name: 'user:anna', id: 'user:anna/1', role: 'admin' },
    kind: 'project',
    node: 'n',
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
  const parts = [{ name: '../x', is_file: false, mounts: [] }];
  for (const bad of ['', whole.slice(0, -1), `${JSON.stringify({ ...manifest, parts })}\nabcde`])
    await assert.rejects(read(bad), /damaged/);
});

test('a part goes only to storage that an admitted service mounts', () => {
  const mounts = [
    { source: '/srv/db', target: '/db', writable: true },
    { source: '/srv/share', target: '/share' },
  ];
  const at = (target: string) =>
    receiverOf(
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
