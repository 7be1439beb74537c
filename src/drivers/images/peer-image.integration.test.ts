import assert from 'node:assert/strict';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { gzipSync } from 'node:zlib';
import { archiveOf, digestOf, provenParts } from './peer-image.ts';

test('what another machine sends is unpacked once, and only while somebody waits for it', async (context) => {
  const directory = await mkdtemp(join(tmpdir(), 'muster-member-image-'));
  context.after(() => rm(directory, { recursive: true, force: true }));
  const layer = Buffer.alloc(1 << 20);
  const packed = gzipSync(layer);
  await writeFile(join(directory, 'layer'), packed);
  const config = JSON.stringify({ rootfs: { diff_ids: [digestOf(layer)] } });
  const layers = [{ file: 'layer', start: 0, size: packed.length }];
  const pieces = await Array.fromAsync(archiveOf({ documents: [], config, layers }, directory));
  const archive = join(directory, 'archive');
  const twice = join(directory, 'twice');
  await writeFile(archive, Buffer.concat(pieces));
  await writeFile(twice, gzipSync(Buffer.concat(pieces)));
  assert.equal((await provenParts(archive, digestOf(config))).layers.length, 1);
  // A few bytes of it could keep this machine busy for hours.
  await assert.rejects(provenParts(twice, digestOf(config)), /archive/);
  await assert.rejects(provenParts(archive, digestOf(config), AbortSignal.abort()), /abort/i);
});
