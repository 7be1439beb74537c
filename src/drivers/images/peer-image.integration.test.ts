/** Tests for verifying an image that another node sent. */
import assert from 'node:assert/strict';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { gzipSync } from 'node:zlib';
import { archiveOf, digestOf, verifyImageParts } from './peer-image.ts';

test('verification decompresses a peer’s image only once and can be aborted', async (context) => {
  const directory = await mkdtemp(join(tmpdir(), 'muster-member-image-'));
  context.after(() => rm(directory, { recursive: true, force: true }));
  const layer = Buffer.alloc(1 << 20);
  const packed = gzipSync(layer);
  await writeFile(join(directory, 'layer'), packed);
  const config = JSON.stringify({ rootfs: { diff_ids: [digestOf(layer)] } });
  const layers = [{ file: 'layer', start: 0, size: packed.length }];
  const chunks = await Array.fromAsync(archiveOf({ documents: [], config, layers }, directory));
  const archive = join(directory, 'archive');
  const twice = join(directory, 'twice');
  await writeFile(archive, Buffer.concat(chunks));
  await writeFile(twice, gzipSync(Buffer.concat(chunks)));
  assert.equal((await verifyImageParts(archive, digestOf(config))).layers.length, 1);
  // A few bytes of nested compression could keep the node busy for hours.
  await assert.rejects(verifyImageParts(twice, digestOf(config)), /archive/);
  await assert.rejects(verifyImageParts(archive, digestOf(config), AbortSignal.abort()), /abort/i);
});
