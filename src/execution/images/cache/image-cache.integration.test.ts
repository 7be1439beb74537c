/** Tests for what the image cache requests from registries that are unreliable, private or redirected. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import {
  existsSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { parseImageName } from '../../../domain/runtimes/image-reference.ts';
import { createSystemClock } from '../../../lib/system/clock.ts';
import { tarEnd } from '../../../lib/tar.ts';
import { unusedRetentionMs } from '../image-bounds.ts';
import { ImageStore } from '../image-store.ts';
import { Repository } from '../registry.ts';
import { imageCacheFor } from '../testing/image-cache.ts';
import { rawEntry } from '../testing/raw-tar.ts';
import { digestOf } from '../write-archive.ts';

/** Returns true if it has handled the request. */
type Interceptor = (request: IncomingMessage, response: ServerResponse, body: Buffer) => unknown;

const systemClock = createSystemClock();

function layerWith(file: string): Buffer {
  return Buffer.concat([rawEntry(file, '0', randomBytes(50_000).toString('hex')), tarEnd]);
}

async function startRegistry(t: TestContext, intercept: Interceptor = () => false) {
  const blobs = new Map<string, Buffer>();
  const requested: string[] = [];
  const server = createServer((request, response) => {
    const key = request.url?.split('/').at(-1) ?? '';
    const body = blobs.get(key);
    requested.push(key);
    if (!intercept(request, response, body ?? Buffer.alloc(0)))
      response.writeHead(body ? 200 : 404).end(body);
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.after(() => server.close());
  // A TCP server's address is an AddressInfo.
  const host = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  const add = (bytes: Buffer) => {
    blobs.set(digestOf(bytes), bytes);
    return { digest: digestOf(bytes), size: bytes.length };
  };
  return {
    host,
    blobs,
    downloadsOf: (layer: Buffer) => requested.filter((key) => key === digestOf(layer)).length,
    /** Returns the image's name. */
    push(tag: string, ...layers: Buffer[]): string {
      const config = add(
        Buffer.from(JSON.stringify({ rootfs: { diff_ids: layers.map(digestOf) } })),
      );
      const manifest = Buffer.from(JSON.stringify({ config, layers: layers.map(add) }));
      add(manifest);
      blobs.set(tag, manifest);
      return `${host}/app:${tag}`;
    },
  };
}

function startNode(t: TestContext, plainHttpRegistries: string[] = []) {
  const home = mkdtempSync(join(tmpdir(), 'muster-image-cache-'));
  t.after(() => rmSync(home, { recursive: true, force: true }));
  const time = { aheadMs: 0 };
  const clock = {
    ...systemClock,
    wallNow: () => systemClock.wallNow() + time.aheadMs,
    after: (_: number, run: () => void) => systemClock.after(1, run),
  };
  const cache = join(home, 'cache');
  const store = new ImageStore(join(home, 'images'), systemClock);
  const images = imageCacheFor(store, cache, { clock, plainHttpRegistries });
  return {
    time,
    images,
    files: (kind: string) =>
      readdirSync(cache)
        .filter((file) => file.startsWith(kind))
        .map((file) => join(cache, file)),
    /** Returns the directory of the unpacked image. */
    pull: async (name: string, isPublicOnly = false) =>
      join(
        home,
        'images',
        await images.pull({ name, isolationLevel: 'sandbox', isPublicOnly }, () => {}),
      ),
  };
}

test('images share the download of a layer for as long as the node has one of them', async (t) => {
  const registry = await startRegistry(t);
  const node = startNode(t);
  const base = layerWith('base');
  const first = layerWith('first');
  const second = layerWith('second');
  const [removed] = await Promise.all([
    node.pull(registry.push('1', base, first)),
    node.pull(registry.push('2', base, second)),
  ]);
  rmSync(removed, { recursive: true });
  node.time.aheadMs = 2 * unusedRetentionMs;
  const image = await node.pull(registry.push('3', base, first, second));
  assert.deepEqual([base, first, second].map(registry.downloadsOf), [1, 2, 1]);
  assert.ok(base.includes(readFileSync(join(image, 'root', 'base'))));
});

test('a pull deletes the images that have long been unused, except those of a rollback', async (t) => {
  const registry = await startRegistry(t);
  const node = startNode(t);
  const previous = registry.push('1', layerWith('previous'));
  const old = [
    await node.pull(previous),
    await node.pull(registry.push('other', layerWith('other'))),
  ];
  for (const image of old) utimesSync(join(image, 'config.json'), 1, 1);
  node.images.keep([{ name: previous, account: 'ann' }]);
  await node.pull(registry.push('2', layerWith('next')));
  assert.deepEqual(
    old.map((image) => existsSync(image)),
    [true, false],
  );
});

for (const hasRanges of [true, false]) {
  test(`a download continues after many interruptions, ${hasRanges ? 'with' : 'without'} range requests`, async (t) => {
    const layer = layerWith('file');
    const offsets: number[] = [];
    const registry = await startRegistry(t, ({ headers }, response, body) => {
      if (body !== layer) return false;
      const offset = Number(/\d+/.exec(headers.range ?? '0')?.[0]);
      offsets.push(offset);
      if (offsets.length === 2) return response.writeHead(503).end();
      if (offsets.length === 3) return response.destroy();
      const start = hasRanges ? offset : 0;
      return response.writeHead(start > 0 ? 206 : 200).end(layer.subarray(start, offset + 20_000));
    });
    await startNode(t).pull(registry.push('1', layer));
    assert.deepEqual([...new Set(offsets)], [0, 20_000, 40_000, 60_000, 80_000, 100_000]);
  });
}

test('damaged files in the cache are downloaded again', async (t) => {
  const layer = layerWith('file');
  let isCut = true;
  const registry = await startRegistry(
    t,
    (_, response, body) => isCut && body === layer && response.end(layer.subarray(0, 1000)),
  );
  const node = startNode(t);
  const damage = (kind: string) => {
    const [path = ''] = node.files(kind);
    writeFileSync(path, 'damage', { flag: 'r+' });
  };
  await assert.rejects(node.pull(registry.push('1', layer)), { code: 'UNAVAILABLE' });
  damage('partial');
  isCut = false;
  await node.pull(registry.push('1', layer));
  damage('layer');
  const update = registry.push('2', layer, layerWith('update'));
  await assert.rejects(node.pull(update), { code: 'UNAVAILABLE' });
  await node.pull(update);
});

test('a manifest does not unlock a layer that was downloaded with the login of the node', async (t) => {
  const own = await startRegistry(t);
  const hostile = await startRegistry(t);
  const node = startNode(t);
  const secret = layerWith('secret');
  await node.pull(own.push('1', secret));
  const name = hostile.push('1', secret);
  hostile.blobs.delete(digestOf(secret));
  await assert.rejects(node.pull(name, true), { code: 'NOT_FOUND' });
});

test('a registry behind a redirect gets its own token, and never the login', async (t) => {
  const seen = new Set<string | undefined>();
  const target = await startRegistry(t, ({ url, headers }, response) => {
    seen.add(headers.authorization);
    if (url === '/token') return response.end('{"token":"t"}');
    const challenge = { 'www-authenticate': `Bearer realm="http://${headers.host}/token"` };
    return headers.authorization !== 'Bearer t' && response.writeHead(401, challenge).end();
  });
  const front = await startRegistry(t, ({ url }, response) =>
    response.writeHead(307, { location: `http://${target.host}${url}` }).end(),
  );
  const name = target.push('1', layerWith('file')).replace(target.host, front.host);
  await startNode(t).pull(name);
  await new Repository(parseImageName(name) ?? assert.fail(), systemClock, {
    login: 'c2VjcmV0',
  }).digest();
  assert.deepEqual(seen, new Set([undefined, 'Bearer t']));
});

test('a registry without TLS needs the setting, which the error names', async (t) => {
  const registry = await startRegistry(t);
  // This is 127.0.0.1, in a notation that does not count as a loopback registry.
  const host = registry.host.replace('127', '0x7f');
  const name = registry.push('1', layerWith('file')).replace(registry.host, host);
  await assert.rejects(startNode(t).pull(name), { suggestion: /worker\.insecure_registries/ });
  await startNode(t, [host]).pull(name);
});
