/** Tests for signatures, signing keys, the pinned key and the pinned runtimes, with real files. */
import assert from 'node:assert/strict';
import { generateKeyPairSync } from 'node:crypto';
import { once } from 'node:events';
import {
  chmodSync,
  chownSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { after, test } from 'node:test';
import { gzipSync } from 'node:zlib';
import { pack } from 'tar-stream';
import { pinnedKeyPath } from '../../lib/executable.ts';
import { serviceUids } from '../../lib/system/service-users.ts';
import { pinKey, readPinnedKey } from './pinned-key.ts';
import { runtimeFor, runtimePackages } from './runtimes.ts';
import { verifyExecutable } from './signed-file.ts';
import { publicKeyOf, readSigningKey } from './signing-keys.ts';
import { forgeries, writeRelease } from './testing.ts';

const directory = mkdtempSync(join(tmpdir(), 'muster-signing-'));
after(() => rmSync(directory, { recursive: true, force: true }));

const key = generateKeyPairSync('ed25519').privateKey;
const otherKey = publicKeyOf(generateKeyPairSync('ed25519').privateKey);
const release = { key, platform: 'linux-x64', version: '1.2.3' } as const;
const expected = { key: publicKeyOf(key), platform: 'linux-x64' } as const;

async function installed(name: string): Promise<string> {
  const path = join(directory, name);
  await writeRelease(path, release);
  return path;
}

test('verification returns the signed version', async () => {
  assert.equal((await verifyExecutable(await installed('valid'), expected)).version, '1.2.3');
});

for (const [name, { write, error }] of Object.entries(forgeries)) {
  test(`verification rejects ${name}`, async () => {
    const path = join(directory, 'forgery');
    await write(path, release);
    await assert.rejects(verifyExecutable(path, expected), {
      code: 'INVALID_ARGUMENT',
      message: error,
    });
  });
}

test('a signing key must be an Ed25519 private key', async () => {
  const path = join(directory, 'key.pem');
  await assert.rejects(readSigningKey(path), { code: 'INVALID_CONFIG' });
  await assert.rejects(readSigningKey('/dev/zero'), { details: /regular file/ });
  const format = { type: 'pkcs8', format: 'pem' } as const;
  writeFileSync(path, generateKeyPairSync('ec', { namedCurve: 'P-256' }).privateKey.export(format));
  await assert.rejects(readSigningKey(path), { details: /Ed25519/ });
  writeFileSync(path, key.export(format));
  assert.equal(publicKeyOf(await readSigningKey(path)), expected.key);
});

test('the signer of the installed executable is pinned until the owner pins another key', async () => {
  const path = await installed('pinned');
  await assert.rejects(pinKey(path, 'ed25519:short'), { code: 'INVALID_ARGUMENT' });
  assert.deepEqual(await readPinnedKey(path), { key: expected.key, source: path });
  await pinKey(path, otherKey);
  assert.deepEqual(await readPinnedKey(path), { key: otherKey, source: pinnedKeyPath(path) });
});

test('a pinned key that another user could have written is rejected', async () => {
  const path = await installed('planted');
  const pin = pinnedKeyPath(path);
  const attacks = [
    () => chmodSync(pin, 0o664),
    () => writeFileSync(pin, ''),
    () => {
      writeFileSync(`${pin}.target`, otherKey, { mode: 0o644 });
      rmSync(pin);
      symlinkSync(`${pin}.target`, pin);
    },
    ...(process.getuid?.() === 0 ? [() => chownSync(pin, serviceUids.daemon, 0)] : []),
  ];
  for (const attack of attacks) {
    await pinKey(path, otherKey);
    attack();
    await assert.rejects(readPinnedKey(path), { code: 'INVALID_CONFIG' });
  }
});

test('the hashes of the runtimes match package-lock.json', () => {
  const lock = JSON.parse(
    readFileSync(join(import.meta.dirname, '../../../package-lock.json'), 'utf8'),
  );
  for (const { name, integrity } of Object.values(runtimePackages))
    assert.equal(integrity, lock.packages[`node_modules/${name}`].integrity, name);
});

test('a runtime that the registry has replaced is rejected', async (context) => {
  const archive = pack();
  archive.entry({ name: 'package/package.json' }, '{}');
  archive.entry({ name: 'package/bin/bun' }, 'malicious');
  archive.finalize();
  const tarball = gzipSync(await buffer(archive));
  const registry = createServer((_, response) => response.end(tarball)).listen(0, '127.0.0.1');
  await once(registry, 'listening');
  context.after(() => registry.close());
  // `address()` returns an `AddressInfo` for a listening TCP server.
  const { port } = registry.address() as AddressInfo;
  const env = { BUN_CONFIG_REGISTRY: `http://127.0.0.1:${port}/` };
  await assert.rejects(runtimeFor('android-arm64', join(directory, 'runtime'), env), /integrity/i);
});
