/** Tests for verifying an image that another node sent. */
import assert from 'node:assert/strict';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { gzipSync } from 'node:zlib';
import { Directory } from '../../../lib/linux/directory.ts';
import { archiveOf, digestOf } from '../write-archive.ts';
import { verifyArchive } from './verify-image.ts';

test('verification decompresses a peer’s image only once', async (context) => {
  const directory = await mkdtemp(join(tmpdir(), 'muster-member-image-'));
  context.after(() => rm(directory, { recursive: true, force: true }));
  const layer = Buffer.alloc(1 << 20);
  const packed = gzipSync(layer);
  await writeFile(join(directory, 'layer'), packed);
  const config = JSON.stringify({ rootfs: { diff_ids: [digestOf(layer)] } });
  const layers = [{ file: 'layer', start: 0, size: packed.length }];
  using handle = Directory.open(directory);
  const archive = Buffer.concat(
    await Array.fromAsync(archiveOf({ documents: [], config, layers }, handle)),
  );
  await writeFile(join(directory, 'packed'), archive);
  assert.equal((await verifyArchive(directory, digestOf(config))).layers.length, 1);
  // A few bytes of nested compression could keep the node busy for hours.
  await writeFile(join(directory, 'packed'), gzipSync(archive));
  await assert.rejects(verifyArchive(directory, digestOf(config)), /archive/);
  const beyondEnd = [{ file: 'layer', start: 1, size: packed.length }];
  await assert.rejects(
    Array.fromAsync(archiveOf({ documents: [], config, layers: beyondEnd }, handle)),
    /truncated/,
  );
});

test('a compromised registry client cannot substitute content for a digest', async (context) => {
  const directory = await mkdtemp(join(tmpdir(), 'muster-registry-image-'));
  context.after(() => rm(directory, { recursive: true, force: true }));
  using handle = Directory.open(directory);
  await writeFile(join(directory, 'blobs'), 'layerother');
  const config = JSON.stringify({ rootfs: { diff_ids: [digestOf('decompressed')] } });
  const manifest = JSON.stringify({
    config: { digest: digestOf(config), size: config.length },
    layers: [{ digest: digestOf('layer'), size: 5 }],
  });
  const image = { documents: [manifest], config, layers: [{ file: 'blobs', start: 0, size: 5 }] };
  const verify = async (parts: typeof image) => {
    await writeFile(join(directory, 'packed'), archiveOf(parts, handle));
    await verifyArchive(directory, digestOf(manifest));
  };
  await verify(image);
  for (const change of [
    { documents: [`${manifest} `] },
    { config: `${config} ` },
    { layers: [{ file: 'blobs', start: 5, size: 5 }] },
    { layers: [] },
  ])
    await assert.rejects(verify({ ...image, ...change }), /match|lacks/);
});
